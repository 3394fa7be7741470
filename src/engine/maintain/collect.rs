//! Garbage collection of segment files and bitmaps that no state references.
//!
//! Liveness does not depend on clocks. If neither a state nor its snapshots reference an object whose claim has ended, no
//! later state does: only commits add references, and only to their own claim's objects, to live ones or to a snapshot's. Such an
//! object is kept while any manifest, retained state or branch's pin references it. A stalled node may still write a manifest of an old
//! state, so the newest state's manifest is written before anything is deleted, which keeps the late one from being the
//! newest. A branch treats the objects of its source alike, but releases them from its pin instead of deleting them. Passes are
//! idempotent and may run concurrently on any node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::claims::abort_claim;
use super::commit::append_plain;
use super::holders::{borrowed_objects, exclude_snapshots, release_merge_base};
use super::job::spawn_job;
use super::manifests::{
    create_manifest, history_window, list_manifests, load_manifest, put_manifest,
};
use super::orphans::OrphanListing;
use super::replayed::exclude_replayed;
use super::truncate::{finish_log_cleanup, truncate_log};
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::fleet::messages::DelegatedJob;
use crate::lsm::truncate::{HistoryWindow, MANIFESTS_KEPT};
use crate::lsm::{Entry, State};
use crate::manifest::{self, pins};
use crate::namespace::Namespace;
use crate::runtime::{FailPoint, failpoint};
use crate::types::{ObjectRef, Timestamp, WalSeq};

/// A pass stops listing when it has found this much garbage, to bound memory. The next pass continues.
const GARBAGE_PER_PASS: usize = 10_000;
/// Concurrent manifest reads or object deletes.
const REQUEST_CONCURRENCY: usize = 8;
/// Minimum delay after a pass that left garbage, in milliseconds.
const NEXT_PASS_DELAY_MS_MIN: u64 = 10_000;

/// The result of a garbage collection pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GcReport {
    /// Objects deleted, or deletable in a dry run.
    pub objects: u64,
    /// Total size of those objects.
    pub bytes: u64,
    /// Objects kept for historical states or active claims.
    pub kept: u64,
    /// Objects kept for snapshots and branches.
    pub held: u64,
    /// Objects of its source that a branch no longer needs; the source's next pass deletes them.
    pub released: u64,
    /// Keys of the objects counted in `objects`.
    pub keys: Vec<String>,
}

impl GcReport {
    /// Whether the pass has deleted as much as one pass may, so that another pass may find more garbage.
    pub fn has_backlog(&self) -> bool {
        self.objects + self.released >= GARBAGE_PER_PASS as u64
    }
}

/// Schedules a delayed pass after objects were replaced.
pub(crate) fn consider_collection(namespace: &Arc<Namespace>) {
    let gc = &namespace.shared.options.gc;
    if !gc.enabled || namespace.shared.shutdown.is_triggered() {
        return;
    }
    namespace
        .collector
        .is_requested
        .store(true, Ordering::Release);
    if !namespace.collector.job.is_running() {
        let now = namespace.shared.clock.monotonic_ms();
        let next_pass_ms = now.saturating_add(gc.interval_ms);
        namespace.collector.job.backoff.delay_until(next_pass_ms);
        collect_soon(namespace);
    }
}

/// Starts a pass as soon as the backoff allows.
pub(crate) fn collect_soon(namespace: &Arc<Namespace>) {
    if namespace.shared.options.gc.enabled
        && !namespace.shared.shutdown.is_triggered()
        && !namespace.delegate(DelegatedJob::Collect)
    {
        spawn_job(
            namespace,
            |handle| &handle.collector.job,
            |handle| collect_step(handle).boxed(),
        );
    }
}

/// Runs one pass under the node-wide permit. Returns `true` if another should follow.
async fn collect_step(namespace: &Arc<Namespace>) -> bool {
    namespace
        .collector
        .is_requested
        .store(false, Ordering::Release);
    let shutdown = &namespace.shared.shutdown;
    let report = tokio::select! {
        biased;
        permit = namespace.shared.job_permits.collections.acquire() => match permit {
            Ok(_permit) => collect(namespace, false).await,
            Err(_) => return false,
        },
        () = shutdown.triggered() => return false,
    };
    let now = namespace.shared.clock.monotonic_ms();
    let backoff = &namespace.collector.job.backoff;
    let has_more = match report {
        Ok(report) => {
            backoff.record_success();
            let interval_ms = namespace.shared.options.gc.interval_ms;
            let delay_ms = match report.has_backlog() {
                true => NEXT_PASS_DELAY_MS_MIN,
                false => interval_ms.max(NEXT_PASS_DELAY_MS_MIN),
            };
            backoff.delay_until(now.saturating_add(delay_ms));
            report.has_backlog()
                || report.kept > 0
                || namespace.collector.is_requested.load(Ordering::Acquire)
        }
        Err(error) if error.code() == Code::NamespaceNotFound => false,
        Err(error) => {
            backoff.record_failure(now);
            namespace.shared.metrics.gc.failures_total.inc();
            namespace.shared.report_damage(&error);
            tracing::warn!(namespace = %namespace.name, error = %error.chain(), "garbage collection failed");
            true
        }
    };
    namespace
        .collector
        .job
        .end_step(has_more && !shutdown.is_triggered())
}

/// Deletes unreferenced objects, or only reports them with `dry_run`. A dry run reports even a [backlog](GcReport::has_backlog) whole.
///
/// Claims idle for longer than the grace period are aborted, and the next pass deletes their files. Errors: `NotFound`;
/// `Unavailable`; `Corrupted` naming an unreadable manifest, whose references are unknown. Cancel safe: live objects
/// are never deleted.
#[boxed]
pub(crate) async fn collect(namespace: &Arc<Namespace>, dry_run: bool) -> Result<GcReport> {
    let mut state = Arc::clone(&namespace.live_view().await?.state);
    if !dry_run && state.parent.is_some() {
        release_merge_base(namespace, &state).await?;
        state = Arc::clone(&namespace.view().state);
    }
    let (bucket, id) = (&*namespace.shared.bucket, namespace.id());
    let mut pin = borrowed_objects(namespace, &state).await?;
    let mut listing = OrphanListing::new(namespace, &state, &pin)?;
    let mut report = GcReport::default();
    let mut garbage = BTreeMap::new();
    // Only garbage counts towards the limit, or else the files of snapshots and branches could hide all later files from every pass.
    while !listing.is_complete() && (dry_run || garbage.len() < GARBAGE_PER_PASS) {
        let mut orphans = listing.next_batch().await?;
        if !dry_run {
            finish_log_cleanup(namespace, &state).await?;
            // Until the listing is complete, the newest upload of a claim may be missing.
            if listing.is_complete() {
                abort_expired_claims(namespace, &state, &listing.uploads_by_claim).await?;
            }
        }
        exclude_needed(namespace, &state, &mut orphans, &mut report, dry_run).await?;
        garbage.append(&mut orphans);
    }
    let uploads = listing.uploads_by_claim.values();
    report.kept += uploads.map(|(_, n_objects)| n_objects).sum::<u64>();
    let newest_view = namespace.view();
    let iceberg_files = listing.iceberg_files.into_iter();
    // A manifest that was only thinned out is still within the history.
    let is_before_history = |manifest: &WalSeq| {
        newest_view
            .state
            .retained
            .range(..manifest)
            .next()
            .is_none()
    };
    let released_files = iceberg_files.filter(|(manifest, ..)| {
        newest_view.state.has_released(*manifest) && is_before_history(manifest)
    });
    garbage.extend(released_files.map(|(_, key, bytes)| (key, bytes)));
    let n_borrowed = pin.len();
    garbage.retain(|key, _| !pin.remove(key));
    report.objects = garbage.len() as u64;
    report.bytes = garbage.values().sum();
    report.released = (n_borrowed - pin.len()) as u64;
    report.keys = garbage.into_keys().collect();
    if !dry_run {
        if report.objects + report.released > 0 {
            ensure_manifest(namespace, &state).await?;
        }
        if let Some(parent) = state.parent.as_ref().filter(|_| report.released > 0) {
            pins::shrink(bucket, parent.namespace, id, pin).await?;
        }
        delete_all(namespace, &report.keys).await?;
        let metrics = &namespace.shared.metrics.gc;
        metrics.passes_total.inc();
        metrics.deleted_objects_total.inc_by(report.objects);
        metrics.deleted_bytes_total.inc_by(report.bytes);
    }
    Ok(report)
}

/// Removes from `orphans` the objects that a snapshot, a retained state or a branch needs, and counts them in `report`.
async fn exclude_needed(
    namespace: &Arc<Namespace>,
    state: &State,
    orphans: &mut BTreeMap<String, u64>,
    report: &mut GcReport,
    dry_run: bool,
) -> Result<()> {
    let n_unreferenced = orphans.len();
    exclude_snapshots(namespace, state, orphans).await?;
    report.held += (n_unreferenced - orphans.len()) as u64;
    if !orphans.is_empty() {
        let n_before = orphans.len();
        let window = history_window(namespace, dry_run).await?;
        let manifests = if dry_run {
            manifests_to_keep(namespace, state, window).await?
        } else {
            renew_manifests(namespace, window, orphans).await?;
            list_manifests(namespace).await?
        };
        exclude_referenced(namespace, manifests.clone(), orphans).await?;
        exclude_replayed(namespace, state, &manifests, window, orphans).await?;
        report.kept += (n_before - orphans.len()) as u64;
    }
    let pinned_keys = pins::exclude(&*namespace.shared.bucket, namespace.id(), orphans).await?;
    report.held += pinned_keys.len() as u64;
    Ok(())
}

/// Aborts claims with no upload within the grace period.
async fn abort_expired_claims(
    namespace: &Arc<Namespace>,
    state: &State,
    uploads_by_claim: &BTreeMap<WalSeq, (Timestamp, u64)>,
) -> Result<()> {
    if uploads_by_claim.is_empty() {
        return Ok(());
    }
    let now = namespace.shared.store_time_or_own().await?;
    let grace_ms = namespace.shared.options.gc.claim_grace_ms;
    for (claim, (last_upload, _)) in uploads_by_claim {
        let age_ms = u64::try_from(now.0.saturating_sub(last_upload.0)).unwrap_or(0);
        if let Some(kind) = state.claims.get(claim).filter(|_| age_ms >= grace_ms) {
            tracing::info!(namespace = %namespace.name, %claim, age_ms, "aborting expired claim");
            abort_claim(namespace, *kind, *claim).await;
        }
    }
    Ok(())
}

/// Writes manifests until the newest two reference no orphan, unless history retention needs them: an idle namespace
/// would never replace them. Then releases obsolete manifests.
async fn renew_manifests(
    namespace: &Arc<Namespace>,
    window: HistoryWindow,
    orphans: &BTreeMap<String, u64>,
) -> Result<()> {
    for _ in 0..MANIFESTS_KEPT {
        let manifests = list_manifests(namespace).await?;
        if window.n_young(&manifests) > 0 {
            break;
        }
        let mut is_referenced = false;
        for (seq, _) in manifests.iter().take(MANIFESTS_KEPT) {
            // A corrupt manifest may reference anything, so replace it.
            let state = load_manifest(namespace, *seq).await?;
            is_referenced |= state.is_none_or(|state| references_any(&state, orphans));
        }
        if !is_referenced {
            break;
        }
        put_another_manifest(namespace, manifests, window).await?;
    }
    truncate_log(namespace, 1).await
}

/// Appends an entry to advance the seq past all existing manifests, then writes a new manifest.
async fn put_another_manifest(
    namespace: &Arc<Namespace>,
    mut manifests: Vec<(WalSeq, Timestamp)>,
    window: HistoryWindow,
) -> Result<()> {
    let state = {
        let mut guard = namespace.lock_log().await;
        let log = guard.get_live().await?;
        let next_seq = log.state.seq.next();
        // Include the manifest about to be written.
        manifests.insert(0, (next_seq, window.end));
        let mut retained_seqs = window.retained(&manifests);
        retained_seqs.retain(|seq| *seq != next_seq);
        let entry = Entry::Truncate {
            floor: None,
            retained: retained_seqs,
        };
        append_plain(namespace, &mut guard, entry).await?;
        Arc::clone(&namespace.view().state)
    };
    put_manifest(namespace, &state).await;
    Ok(())
}

/// Ensures that a manifest of this state or a later one exists.
async fn ensure_manifest(namespace: &Namespace, state: &State) -> Result<()> {
    let newest_seq = list_manifests(namespace)
        .await?
        .first()
        .map(|(seq, _)| *seq);
    if newest_seq >= Some(state.seq) {
        return Ok(());
    }
    create_manifest(&namespace.shared, namespace.id(), state).await?;
    manifest::put_copies(
        &*namespace.shared.bucket,
        namespace.id(),
        &namespace.name,
        state,
    )
    .await
}

/// Returns the existing manifests that `renew_manifests` would keep.
async fn manifests_to_keep(
    namespace: &Namespace,
    state: &State,
    window: HistoryWindow,
) -> Result<Vec<(WalSeq, Timestamp)>> {
    let mut manifests = list_manifests(namespace).await?;
    // The manifests it would write come first.
    let n_new = match (window.n_young(&manifests), window.length_ms) {
        (0, 0) => MANIFESTS_KEPT,
        (0, _) => 1,
        _ => 0,
    };
    let planned_manifests = (1..=n_new as u64)
        .rev()
        .map(|seq_offset| (WalSeq(state.seq.0 + seq_offset), window.end));
    let all_manifests: Vec<_> = planned_manifests.chain(manifests.iter().copied()).collect();
    let retained_seqs = window.retained(&all_manifests);
    manifests.retain(|(seq, _)| retained_seqs.contains(seq) || state.is_pinned(*seq));
    Ok(manifests)
}

/// Removes from `orphans` every object that a listed manifest references.
async fn exclude_referenced(
    namespace: &Namespace,
    manifests: Vec<(WalSeq, Timestamp)>,
    orphans: &mut BTreeMap<String, u64>,
) -> Result<()> {
    let (bucket, id) = (&*namespace.shared.bucket, namespace.id());
    let mut states = stream::iter(manifests)
        .map(|(seq, _)| manifest::load_at(bucket, id, seq))
        .buffered(REQUEST_CONCURRENCY);
    while let Some(state) = states.next().await {
        // A manifest deleted since the listing was released.
        for object in state?.iter().flat_map(State::objects) {
            orphans.remove(&object.path);
        }
    }
    Ok(())
}

async fn delete_all(namespace: &Namespace, keys: &[String]) -> Result<()> {
    stream::iter(keys.to_vec())
        .map(|key| delete_orphan(namespace, key))
        .buffer_unordered(REQUEST_CONCURRENCY)
        .try_collect()
        .await
}

async fn delete_orphan(namespace: &Namespace, key: String) -> Result<()> {
    let delete_failpoint = failpoint::reach(FailPoint::DeleteGarbage);
    if delete_failpoint.before().await.is_some() {
        return Err(Error::unavailable("failpoint g1"));
    }
    namespace.shared.bucket.delete(&key).await?;
    match delete_failpoint.after().await {
        Some(_) => Err(Error::outcome_unknown("failpoint g1")),
        None => Ok(()),
    }
}

fn references_any(state: &State, orphans: &BTreeMap<String, u64>) -> bool {
    state
        .objects()
        .any(|object: &ObjectRef| orphans.contains_key(&object.path))
}
