//! Garbage collection of segment files and bitmaps that no state references.
//!
//! Liveness does not depend on clocks. If a state does not reference an object whose claim has ended, no later state does:
//! only commits add references, and only to their own claim's objects or to live ones. Such an object matters only to
//! historical states, so it is kept while any manifest references it. A stalled node may still write a manifest of an old
//! state, so the newest state's manifest is written before anything is deleted, which keeps the late one from being the
//! newest. Passes are idempotent and may run concurrently on any node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::backoff::BackgroundJob;
use super::handle::{Namespace, not_found};
use crate::error::{Code, Error, Fact, Result};
use crate::format::path;
use crate::format::references::{Reachability, References};
use crate::lsm::state::Lifecycle;
use crate::lsm::truncate::{self, MANIFESTS_KEPT};
use crate::lsm::{Entry, State};
use crate::manifest::{self, WriteStatus};
use crate::runtime::{FailPoint, failpoint};
use crate::types::{ObjectRef, Timestamp, WalSeq};

/// Keys per list request.
const KEYS_PER_REQUEST: usize = 1_000;
/// Maximum objects deleted per pass, to bound memory. The next pass continues.
const OBJECTS_PER_PASS_MAX: usize = 10_000;
/// Concurrent manifest reads or object deletes.
const REQUESTS_AT_ONCE: usize = 8;
/// Minimum delay after a pass that left garbage, in milliseconds.
const AGAIN_MS_MIN: u64 = 10_000;

/// This node's garbage collection state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    job: BackgroundJob,
    /// Whether there may be garbage that no pass has seen.
    asked: AtomicBool,
}

/// The result of a garbage collection pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GcReport {
    /// Objects deleted, or deletable in a dry run.
    pub objects: u64,
    /// Total size of those objects.
    pub bytes: u64,
    /// Objects kept for historical states or active claims.
    pub kept: u64,
    /// Keys of the objects counted in `objects`.
    pub keys: Vec<String>,
}

/// Objects that a state does not refer to.
#[derive(Debug, Default)]
struct GcCandidates {
    /// Objects of ended claims, with their sizes.
    orphans: BTreeMap<String, u64>,
    /// Newest write time and object count of each active claim.
    pending: BTreeMap<WalSeq, (Timestamp, u64)>,
}

impl Namespace {
    /// Schedules a delayed pass after objects were replaced.
    pub(super) fn consider_collection(self: &Arc<Self>) {
        let gc = &self.shared.options.gc;
        if !gc.enabled || self.shared.shutdown.is_triggered() {
            return;
        }
        self.collector.asked.store(true, Ordering::Release);
        if !self.collector.job.is_running() {
            let now = self.shared.clock.monotonic_ms();
            let at = now.saturating_add(gc.interval_ms);
            self.collector.job.backoff.until(at);
            self.collect_soon();
        }
    }

    /// Starts a pass as soon as the backoff allows.
    pub(super) fn collect_soon(self: &Arc<Self>) {
        if self.shared.options.gc.enabled && !self.shared.shutdown.is_triggered() {
            self.spawn_job(
                |this| &this.collector.job,
                |this| this.collect_step().boxed(),
            );
        }
    }

    /// Runs one pass under the node-wide permit. Returns `true` if another should follow.
    async fn collect_step(self: &Arc<Self>) -> bool {
        self.collector.asked.store(false, Ordering::Release);
        let shutdown = &self.shared.shutdown;
        let collected = tokio::select! {
            biased;
            turn = self.shared.collections.acquire() => match turn {
                Ok(_turn) => self.collect(false).await,
                Err(_) => return false,
            },
            () = shutdown.triggered() => return false,
        };
        let now = self.shared.clock.monotonic_ms();
        let backoff = &self.collector.job.backoff;
        let more = match collected {
            Ok(collected) => {
                backoff.note_success();
                let again_ms = self.shared.options.gc.interval_ms.max(AGAIN_MS_MIN);
                backoff.until(now.saturating_add(again_ms));
                collected.kept > 0 || self.collector.asked.load(Ordering::Acquire)
            }
            Err(error) if error.code() == Code::NamespaceNotFound => false,
            Err(error) => {
                backoff.note_failure(now);
                self.shared.metrics.gc.failures_total.inc();
                self.shared.note_damage(&error);
                tracing::warn!(namespace = %self.name, error = %error.chain(), "garbage collection failed");
                true
            }
        };
        self.collector
            .job
            .end_step(more && !shutdown.is_triggered())
    }

    /// Deletes unreferenced objects, or only reports them with `dry_run`.
    ///
    /// Claims idle for longer than the grace period are aborted, and the next pass deletes their files. Errors: `NotFound`;
    /// `Unavailable`; `Corrupted` naming an unreadable manifest, whose references are unknown. Cancel safe: live objects
    /// are never deleted.
    pub(crate) async fn collect(self: &Arc<Self>, dry_run: bool) -> Result<GcReport> {
        let state = Arc::clone(&self.current_view().await?.state);
        if state.life != Lifecycle::Live {
            return Err(not_found(&self.name));
        }
        let GcCandidates {
            mut orphans,
            pending,
        } = self.unreferenced(&state).await?;
        let mut kept: u64 = pending.values().map(|(_, objects)| objects).sum();
        if !dry_run {
            self.clean_rest(&state).await?;
            self.abort_expired_claims(&state, &pending).await?;
        }
        if !orphans.is_empty() {
            let before = orphans.len();
            let named_by = match dry_run {
                true => self.manifests_kept(&state).await?,
                false => {
                    self.renew_manifests(&orphans).await?;
                    self.manifests().await?
                }
            };
            self.exclude_referenced(named_by, &mut orphans).await?;
            kept += (before - orphans.len()) as u64;
        }
        let collected = GcReport {
            objects: orphans.len() as u64,
            bytes: orphans.values().sum(),
            kept,
            keys: orphans.into_keys().collect(),
        };
        if !dry_run {
            if !collected.keys.is_empty() {
                self.ensure_manifest(&state).await?;
            }
            self.delete_all(&collected.keys).await?;
            let metrics = &self.shared.metrics.gc;
            metrics.passes_total.inc();
            metrics.deleted_objects_total.inc_by(collected.objects);
            metrics.deleted_bytes_total.inc_by(collected.bytes);
        }
        Ok(collected)
    }

    /// Lists the objects that `state` does not reference. `state` must be the newest at the time of the call.
    async fn unreferenced(&self, state: &State) -> Result<GcCandidates> {
        let mut references = References::default();
        references.add_state("the newest state", state)?;
        let mut found = GcCandidates::default();
        for prefix in [
            path::segment_prefix(self.id()),
            path::deletions_prefix(self.id()),
        ] {
            let mut start_after: Option<String> = None;
            while found.orphans.len() < OBJECTS_PER_PASS_MAX {
                let bucket = &self.shared.bucket;
                let listed = bucket.list(&prefix, start_after.as_deref(), Some(KEYS_PER_REQUEST));
                let listed = listed.await?;
                start_after = listed.last().map(|last| last.key.clone());
                let is_last = listed.len() < KEYS_PER_REQUEST;
                for object in listed {
                    match references.reachability(self.id(), state, &object.key) {
                        Reachability::Orphan => {
                            found.orphans.insert(object.key, object.size_bytes);
                        }
                        Reachability::Pending(claim) => {
                            let written = (object.last_modified, 0);
                            let of_claim = found.pending.entry(claim).or_insert(written);
                            of_claim.0 = of_claim.0.max(object.last_modified);
                            of_claim.1 += 1;
                        }
                        Reachability::Referenced
                        | Reachability::Newer
                        | Reachability::Unrecognized => {}
                    }
                }
                if is_last {
                    break;
                }
            }
        }
        Ok(found)
    }

    /// Aborts claims with no upload within the grace period.
    async fn abort_expired_claims(
        self: &Arc<Self>,
        state: &State,
        pending: &BTreeMap<WalSeq, (Timestamp, u64)>,
    ) -> Result<()> {
        if pending.is_empty() {
            return Ok(());
        }
        let now = self.store_time_or_own().await?;
        let grace_ms = self.shared.options.gc.claim_grace_ms;
        for (claim, (written, _)) in pending {
            let age_ms = u64::try_from(now.0.saturating_sub(written.0)).unwrap_or(0);
            if let Some(kind) = state.claims.get(claim).filter(|_| age_ms >= grace_ms) {
                tracing::info!(namespace = %self.name, %claim, age_ms, "aborting expired claim");
                self.abort(*kind, *claim).await;
            }
        }
        Ok(())
    }

    /// Writes manifests until the newest two reference no orphan, unless history retention needs them: an idle namespace
    /// would never replace them. Then releases obsolete manifests.
    async fn renew_manifests(self: &Arc<Self>, orphans: &BTreeMap<String, u64>) -> Result<()> {
        for _ in 0..MANIFESTS_KEPT {
            let listed = self.manifests().await?;
            let now = self.store_time_or_own().await?;
            let history_ms = self.shared.options.history_ms;
            if truncate::n_young(&listed, now, history_ms) > 0 {
                break;
            }
            let mut is_named = false;
            for (seq, _) in listed.iter().take(MANIFESTS_KEPT) {
                // A corrupt manifest may reference anything, so replace it.
                let state = self.readable(*seq).await?;
                is_named |= state.is_none_or(|state| names_any(&state, orphans));
            }
            if !is_named {
                break;
            }
            self.put_another_manifest(listed, now).await?;
        }
        self.truncate_log(1).await
    }

    /// Appends an entry to advance the seq past all existing manifests, then writes a new manifest.
    async fn put_another_manifest(
        self: &Arc<Self>,
        mut listed: Vec<(WalSeq, Timestamp)>,
        now: Timestamp,
    ) -> Result<()> {
        let state = {
            let mut slot = self.log.lock().await;
            let log = self.take_live_log(&mut slot).await?;
            let next = log.state.seq.next();
            *slot = Some(log);
            // Include the manifest about to be written.
            listed.insert(0, (next, now));
            let mut retained = truncate::retained(&listed, now, self.shared.options.history_ms);
            retained.retain(|seq| *seq != next);
            let entry = Entry::Truncate {
                floor: None,
                retained,
            };
            self.append_plain(&mut slot, entry).await?;
            Arc::clone(&self.view().state)
        };
        self.put_manifest(&state).await;
        Ok(())
    }

    /// Ensures that a manifest of this state or a later one exists.
    async fn ensure_manifest(&self, state: &State) -> Result<()> {
        let newest = self.manifests().await?.first().map(|(seq, _)| *seq);
        if newest >= Some(state.seq) {
            return Ok(());
        }
        let bucket = &*self.shared.bucket;
        match manifest::write(bucket, self.id(), &self.name, state).await? {
            WriteStatus::Done => Ok(()),
            WriteStatus::Diverged => {
                self.shared.metrics.wal.divergence_alarms_total.inc();
                let key = path::manifest(self.id(), state.seq);
                Err(Error::corrupted(format!(
                    "object `{key}` does not match the state replayed from the log"
                ))
                .with_fact(Fact::Object(key)))
            }
        }
    }

    /// Returns the existing manifests that `renew_manifests` would keep.
    async fn manifests_kept(&self, state: &State) -> Result<Vec<(WalSeq, Timestamp)>> {
        let mut listed = self.manifests().await?;
        let now = self.store_time_or_own().await?;
        let history_ms = self.shared.options.history_ms;
        let n_young = truncate::n_young(&listed, now, history_ms);
        // The manifests it would write come first.
        let n_new = match (n_young, history_ms) {
            (0, 0) => MANIFESTS_KEPT,
            (0, _) => 1,
            _ => 0,
        };
        let new = (1..=n_new as u64)
            .rev()
            .map(|n| (WalSeq(state.seq.0 + n), now));
        let all: Vec<_> = new.chain(listed.iter().copied()).collect();
        let retained = truncate::retained(&all, now, history_ms);
        let pinned = |seq: &WalSeq| state.pins.values().any(|pin| pin.at == *seq);
        listed.retain(|(seq, _)| retained.contains(seq) || pinned(seq));
        Ok(listed)
    }

    /// Removes from `orphans` every object that a listed manifest references.
    async fn exclude_referenced(
        &self,
        listed: Vec<(WalSeq, Timestamp)>,
        orphans: &mut BTreeMap<String, u64>,
    ) -> Result<()> {
        let (bucket, id) = (&*self.shared.bucket, self.id());
        let mut states = stream::iter(listed)
            .map(|(seq, _)| manifest::load_at(bucket, id, seq))
            .buffered(REQUESTS_AT_ONCE);
        while let Some(state) = states.next().await {
            // A manifest deleted since the listing was released.
            for object in state?.iter().flat_map(State::objects) {
                orphans.remove(&object.path);
            }
        }
        Ok(())
    }

    async fn delete_all(&self, keys: &[String]) -> Result<()> {
        stream::iter(keys.to_vec())
            .map(|key| self.delete_orphan(key))
            .buffer_unordered(REQUESTS_AT_ONCE)
            .try_collect()
            .await
    }

    async fn delete_orphan(&self, key: String) -> Result<()> {
        let deleting = failpoint::reach(FailPoint::G1);
        if deleting.before().await.is_some() {
            return Err(Error::unavailable("failpoint g1"));
        }
        self.shared.bucket.delete(&key).await?;
        match deleting.after().await {
            Some(_) => Err(Error::outcome_unknown("failpoint g1")),
            None => Ok(()),
        }
    }
}

fn names_any(state: &State, orphans: &BTreeMap<String, u64>) -> bool {
    state
        .objects()
        .any(|object: &ObjectRef| orphans.contains_key(&object.path))
}
