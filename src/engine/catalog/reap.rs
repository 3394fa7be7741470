//! Reaping: removes the objects of dropped namespaces after the grace period.
//!
//! A `Reap` entry ends the log permanently. Only that state's manifest and the birth record remain. Without the manifest, a
//! stalled writer would mistake the namespace for a new one. Reaping is idempotent and may run concurrently on any node.
//! Files that branches have pinned stay, and so does the marker, until the last branch releases them. Markers under `dropped/` form the work queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::stream::{self, StreamExt};

use super::lifecycle::drop_unnamed;
use super::name::{self, NameBinding};
use super::registry::begin_empty_log;
use super::remains::Remains;
use super::{Catalog, NAME_ATTEMPTS_MAX};
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::path;
use crate::format::record::{self, Genesis};
use crate::format::retention::RetentionPeriod;
use crate::lsm::erasure::ErasureStep;
use crate::lsm::state::Lifecycle;
use crate::lsm::truncate::age_ms;
use crate::lsm::{Entry, State};
use crate::maintain;
use crate::manifest::pins;
use crate::namespace::{Namespace, NodeState, is_purge, purge_marker_time};
use crate::store::{ListEntry, StoreKind, read_decoded};
use crate::types::{NamespaceId, NamespaceName, Timestamp};

/// Markers per list request.
const MARKERS_PER_REQUEST: usize = 1_000;
/// Namespaces removed at once. Each takes a dozen round trips.
const REAP_CONCURRENCY: usize = 32;

/// The result of a reaper pass.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReapReport {
    /// Namespaces that had objects deleted.
    pub namespaces: u64,
    /// Objects deleted.
    pub objects: u64,
    /// Namespaces deferred because they are in their grace period or otherwise held.
    pub waiting: u64,
}

/// The outcome of reaping one namespace.
enum ReapOutcome {
    /// There is nothing to do any more.
    Nothing,
    /// The namespace is live: the marker is from an earlier delete.
    Alive(Arc<Namespace>),
    /// This many objects were deleted. The next pass checks for late arrivals.
    Deleted(u64),
    /// The namespace cannot be removed yet.
    Held,
}

/// The marker of a dropped incarnation.
struct DropMarker {
    key: String,
    id: NamespaceId,
    /// The time in its key.
    time: Timestamp,
    /// The start of the grace period.
    grace_start: Timestamp,
}

impl DropMarker {
    fn parse(shared: &NodeState, object: &ListEntry) -> Option<Self> {
        let parsed_key = path::parse_dropped(&object.key).inspect_err(|error| {
            tracing::warn!(error = %error.chain(), "skipping unrecognized object");
        });
        let (time, id) = parsed_key.ok()?;
        // A fork dates its marker ahead by the grace period of a claim. Any further lead is that of a wrong clock.
        let written_at = shared.marker_written_at(object, time);
        let latest_start = written_at
            .0
            .saturating_add_unsigned(shared.options.gc.claim_grace_ms);
        Some(Self {
            key: object.key.clone(),
            id,
            time,
            grace_start: time.clamp(written_at, Timestamp(latest_start)),
        })
    }

    /// A marker that is dated ahead has the age 0, and must wait even for a period of no length.
    fn is_grace_over(&self, now: Timestamp, grace_ms: u64) -> bool {
        now >= self.time.min(self.grace_start) && age_ms(self.grace_start, now) >= grace_ms
    }
}

impl Catalog {
    /// Starts a background pass unless one is running.
    pub(crate) fn reap_soon(self: &Arc<Self>) {
        if !self.shared.options.gc.enabled
            || self.shared.shutdown.is_triggered()
            || self.is_reaping.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let catalog = Arc::clone(self);
        self.shared.tasks.spawn(async move {
            let reap_result = catalog.reap(false).await;
            catalog.is_reaping.store(false, Ordering::Release);
            if let Err(error) = reap_result {
                catalog.shared.metrics.gc.failures_total.inc();
                tracing::warn!(error = %error.chain(), "reaper pass failed");
            }
        });
    }

    /// Runs one pass over the markers, oldest first. With `dry_run`, only counts.
    pub(crate) async fn reap(&self, dry_run: bool) -> Result<ReapReport> {
        Ok(self.reap_with_failures(dry_run).await?.0)
    }

    /// Like `reap`, and also returns the incarnations that an error has kept from being removed.
    #[boxed]
    pub(crate) async fn reap_with_failures(
        &self,
        dry_run: bool,
    ) -> Result<(ReapReport, Vec<(NamespaceId, Error)>)> {
        let mut failures = Vec::new();
        let bucket = &self.shared.bucket;
        let mut report = ReapReport::default();
        let mut start_after: Option<String> = None;
        loop {
            let listing = bucket.list(
                path::DROPPED,
                start_after.as_deref(),
                Some(MARKERS_PER_REQUEST),
            );
            let listing = listing.await?;
            if listing.is_empty() {
                return Ok((report, failures));
            }
            let grace_ms = self.shared.retention_ms(RetentionPeriod::Undelete).await?;
            let now = self.shared.deletion_time(dry_run).await?;
            let mut due_markers: BTreeMap<NamespaceId, Vec<DropMarker>> = BTreeMap::new();
            for marker in listing
                .iter()
                .filter_map(|object| DropMarker::parse(&self.shared, object))
            {
                if is_purge(marker.time) || marker.is_grace_over(now, grace_ms) {
                    due_markers.entry(marker.id).or_default().push(marker);
                } else {
                    report.waiting += 1;
                }
            }
            let mut outcomes = stream::iter(due_markers)
                .map(|(id, markers)| async move {
                    (id, self.follow_markers(markers, now, dry_run).await)
                })
                .buffer_unordered(REAP_CONCURRENCY);
            while let Some((id, outcome)) = outcomes.next().await {
                match outcome {
                    Ok(own_report) => {
                        report.namespaces += own_report.namespaces;
                        report.objects += own_report.objects;
                        report.waiting += own_report.waiting;
                    }
                    Err(error) => {
                        report.waiting += 1;
                        self.shared.metrics.gc.failures_total.inc();
                        self.shared.report_damage(&error);
                        tracing::warn!(namespace_id = %id, error = %error.chain(), "dropped namespace was not removed");
                        failures.push((id, error));
                    }
                }
            }
            match listing.last() {
                Some(last_marker) if listing.len() == MARKERS_PER_REQUEST => {
                    start_after = Some(last_marker.key.clone())
                }
                _ => return Ok((report, failures)),
            }
        }
    }

    /// Acts on the due markers of one incarnation, oldest first.
    #[boxed]
    async fn follow_markers(
        &self,
        markers: Vec<DropMarker>,
        now: Timestamp,
        dry_run: bool,
    ) -> Result<ReapReport> {
        let mut report = ReapReport::default();
        for marker in markers {
            let outcome = if self.shared.shutdown.is_triggered() {
                ReapOutcome::Held
            } else if dry_run {
                self.count_remaining(marker.id).await?
            } else {
                self.reap_namespace(marker.id, marker.time, now).await?
            };
            match outcome {
                ReapOutcome::Nothing | ReapOutcome::Alive(_) if dry_run => {}
                ReapOutcome::Nothing => self.shared.bucket.delete(&marker.key).await?,
                ReapOutcome::Alive(namespace) => {
                    self.delete_marker(&namespace, &marker.key, marker.time)
                        .await?;
                }
                ReapOutcome::Deleted(objects) => {
                    report.namespaces += 1;
                    report.objects += objects;
                }
                ReapOutcome::Held => report.waiting += 1,
            }
        }
        Ok(report)
    }

    async fn reap_namespace(
        &self,
        id: NamespaceId,
        marker_time: Timestamp,
        now: Timestamp,
    ) -> Result<ReapOutcome> {
        let shared = &self.shared;
        let Some(genesis) = read_genesis(shared, id).await? else {
            return Ok(ReapOutcome::Nothing);
        };
        let name = NamespaceName::parse(genesis.name())?;
        let namespace = self.open_marked(&name, id).await?;
        if let Some(outcome) = self.end_log(&namespace, marker_time).await? {
            return Ok(outcome);
        }
        let state = Arc::clone(&namespace.view().state);
        let tombstone = path::manifest(id, state.seq);
        maintain::create_manifest(shared, id, &state).await?;
        let remains = Remains::list(shared, id, &tombstone).await?;
        let (mut n_deleted, is_pinned) =
            remains.delete_all_but_log(shared, genesis.parent()).await?;
        if state.erasure.is_some() {
            delete_hint(shared, &name, id).await?;
            for folder in [path::all_of(id), path::name_prefix(&name)] {
                shared.bucket.remove_abandoned_writes(&folder).await?;
            }
        }
        if shared.options.erasure_deadline.is_some() {
            erase_slots(shared, id).await?;
        }
        // Nodes with a fresh proof skip the anchor check, so the slots must stay occupied.
        if shared.bucket.kind() == StoreKind::Http && !remains.has_outlived_proofs(shared, now) {
            return Ok(match n_deleted {
                0 => ReapOutcome::Held,
                _ => ReapOutcome::Deleted(n_deleted),
            });
        }
        n_deleted += remains.delete_log(shared).await?;
        let metrics = &shared.metrics.gc;
        metrics.deleted_objects_total.inc_by(n_deleted);
        Ok(match n_deleted {
            0 if is_pinned => ReapOutcome::Held,
            0 => ReapOutcome::Nothing,
            _ => {
                tracing::info!(namespace = %name, namespace_id = %id, objects = n_deleted, "dropped namespace was removed");
                ReapOutcome::Deleted(n_deleted)
            }
        })
    }

    /// Commits the entry that ends a marked namespace's log, unless it has ended. Returns the reason if the log goes on.
    async fn end_log(
        &self,
        namespace: &Arc<Namespace>,
        marker_time: Timestamp,
    ) -> Result<Option<ReapOutcome>> {
        let shared = &self.shared;
        let mut state = Arc::clone(&namespace.view().state);
        if state.life == Lifecycle::Reaped {
            return Ok(None);
        }
        if let Some(outcome) = self
            .reason_to_skip(&namespace.name, namespace, &state, marker_time)
            .await?
        {
            return Ok(Some(outcome));
        }
        // The last state stays for good, and no later erasure would find it.
        let has_values = !state.segments.is_empty() || shared.options.erasure_deadline.is_some();
        if has_values && state.erasure.is_none() {
            let Some(erased_state) = begin_erasure(namespace, &state).await? else {
                return Ok(Some(ReapOutcome::Held));
            };
            state = erased_state;
        }
        // Any commit since the name was resolved, especially an undelete, defers the reap.
        let reap =
            |newest_state: &State, _| Ok((newest_state.seq == state.seq).then_some(Entry::Reap));
        if maintain::commit_with(namespace, reap).await?.is_none() {
            return Ok(Some(ReapOutcome::Held));
        }
        shared.metrics.gc.reaped_total.inc();
        Ok((namespace.view().state.life != Lifecycle::Reaped).then_some(ReapOutcome::Held))
    }

    /// Ends the log of a namespace that was just purged, since only the log orders that against an undelete.
    ///
    /// Errors: `Unavailable` if the namespace was undeleted first; `OutcomeUnknown`.
    #[boxed]
    pub(super) async fn end_purged_log(
        &self,
        namespace: &Arc<Namespace>,
        marker_time: Timestamp,
    ) -> Result<()> {
        for _ in 0..NAME_ATTEMPTS_MAX {
            let Some(ReapOutcome::Held) = self.end_log(namespace, marker_time).await? else {
                break;
            };
            namespace.refresh().await?;
        }
        if namespace.view().state.life == Lifecycle::Reaped {
            return Ok(());
        }
        Err(Error::unavailable(
            "another request has changed the namespace meanwhile",
        ))
    }

    /// Removes a dropped or reaped incarnation now, with all that its log and its last state hold. Returns `false` if it is live again.
    ///
    /// Errors: `Unavailable`, `OutcomeUnknown`, `Corrupted`.
    pub(crate) async fn erase_dropped(&self, namespace: &Arc<Namespace>) -> Result<bool> {
        let (shared, id) = (&self.shared, namespace.id());
        let state = Arc::clone(&namespace.refresh().await?.state);
        if state.life == Lifecycle::Dropped && state.erasure.is_none() {
            begin_erasure(namespace, &state).await?;
        }
        if state.life != Lifecycle::Live {
            let marker_time = purge_marker_time(&state);
            shared.mark_dropped(id, Some(marker_time)).await?;
            let now = shared.confirmed_time().await?;
            self.reap_namespace(id, marker_time, now).await?;
        }
        let is_reaped = namespace.refresh().await?.state.life == Lifecycle::Reaped;
        if is_reaped {
            delete_hint(shared, &namespace.name, id).await?;
            erase_slots(shared, id).await?;
        }
        Ok(is_reaped)
    }

    /// Like `erase_dropped`, for a fork that has not got its name: one that was abandoned, or is stopped by this.
    pub(crate) async fn erase_unnamed(&self, name: &NamespaceName, id: NamespaceId) -> Result<()> {
        let namespace = self.open_marked(name, id).await?;
        let state = Arc::clone(&namespace.view().state);
        let marker_time = purge_marker_time(&state);
        match self
            .reason_to_skip(name, &namespace, &state, marker_time)
            .await?
        {
            Some(ReapOutcome::Held) if state.life == Lifecycle::Live => {
                self.erase_dropped(&namespace).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    async fn open_marked(&self, name: &NamespaceName, id: NamespaceId) -> Result<Arc<Namespace>> {
        match self.open_incarnation(name, id, 0).await {
            Err(_) if self.is_unborn(name, id).await? => {
                // Taking the first slot stops a fork that is only slow.
                begin_empty_log(&self.shared, &self.shared.wal(id)).await?;
                self.open_incarnation(name, id, 0).await
            }
            opened => opened,
        }
    }

    /// The incarnations that await the reaper. Errors: `Unavailable`.
    pub(crate) async fn dropped_ids(&self) -> Result<BTreeSet<NamespaceId>> {
        let markers = list_markers(&self.shared).await?;
        Ok(markers.into_iter().map(|marker| marker.id).collect())
    }

    /// Whether an incarnation has neither a name nor a log: its creator stopped after the birth record.
    pub(crate) async fn is_unborn(&self, name: &NamespaceName, id: NamespaceId) -> Result<bool> {
        let bucket = &*self.shared.bucket;
        for prefix in [path::wal_prefix(id), path::manifest_prefix(id)] {
            if !bucket.list(&prefix, None, Some(1)).await?.is_empty() {
                return Ok(false);
            }
        }
        Ok(
            !matches!(name::resolve(bucket, name).await?, NameBinding::Live { id: live, .. } if live == id),
        )
    }

    /// Counts the objects that reaping a namespace would delete.
    async fn count_remaining(&self, id: NamespaceId) -> Result<ReapOutcome> {
        let bucket = &*self.shared.bucket;
        let Some(name) = birth_name(&self.shared, id).await? else {
            return Ok(ReapOutcome::Nothing);
        };
        if matches!(name::resolve(bucket, &name).await?, NameBinding::Live { id: live, .. } if live == id)
        {
            return Ok(ReapOutcome::Nothing);
        }
        let listing = bucket.list(&path::all_of(id), None, None).await?;
        let keys = listing.into_iter().map(|object| (object.key, ()));
        let mut keys: BTreeMap<String, ()> = keys
            .filter(|(key, ())| path::parse_pin(id, key).is_none())
            .collect();
        pins::exclude(bucket, id, &mut keys).await?;
        Ok(match keys.len() as u64 {
            // The birth record and the final manifest.
            0..=2 => ReapOutcome::Nothing,
            n_objects => ReapOutcome::Deleted(n_objects - 1),
        })
    }

    /// Returns the reason not to reap a marked namespace, or `None` to proceed.
    async fn reason_to_skip(
        &self,
        name: &NamespaceName,
        namespace: &Arc<Namespace>,
        state: &State,
        marker_time: Timestamp,
    ) -> Result<Option<ReapOutcome>> {
        if state.life == Lifecycle::Live && state.restored.is_some() {
            return Ok(Some(ReapOutcome::Alive(Arc::clone(namespace))));
        }
        if is_purge(marker_time) && marker_time != purge_marker_time(state) {
            // The marker predates an undelete.
            return Ok(Some(ReapOutcome::Nothing));
        }
        let binding = name::resolve(&*self.shared.bucket, name).await?;
        let is_bound_to_name =
            matches!(binding, NameBinding::Live { id, .. } if id == namespace.id());
        Ok(match (state.life, is_bound_to_name) {
            (Lifecycle::Live, true) => Some(ReapOutcome::Alive(Arc::clone(namespace))),
            // No name will ever resolve to it, so drop it.
            (Lifecycle::Live, false) => {
                drop_unnamed(namespace, state).await?;
                Some(ReapOutcome::Held)
            }
            // A delete or undelete stopped halfway. Opening the name completes it.
            (_, true) => {
                self.peek(name).await?;
                Some(ReapOutcome::Held)
            }
            (_, false) if is_purge(marker_time) => None,
            // The marker may predate the undelete, or be the one that a fork starts with.
            (_, false) if state.restored.is_some() || state.reset_at.is_some() => {
                (!self.is_grace_over(namespace.id()).await?).then_some(ReapOutcome::Held)
            }
            (_, false) => None,
        })
    }

    /// Whether the grace period of the latest delete is over. Its marker exists, since it is written before the name is freed.
    pub(super) async fn is_grace_over(&self, id: NamespaceId) -> Result<bool> {
        let grace_ms = self.shared.retention_ms(RetentionPeriod::Undelete).await?;
        let now = self.shared.confirmed_time().await?;
        let markers = list_markers(&self.shared).await?.into_iter();
        let own_markers = markers.filter(|marker| marker.id == id && !is_purge(marker.time));
        let last_marker = own_markers.max_by_key(|marker| marker.grace_start);
        Ok(last_marker.is_some_and(|marker| marker.is_grace_over(now, grace_ms)))
    }

    /// Deletes a live namespace's marker, unless the namespace was dropped again meanwhile.
    async fn delete_marker(
        &self,
        namespace: &Arc<Namespace>,
        marker: &str,
        marker_time: Timestamp,
    ) -> Result<()> {
        self.shared.bucket.delete(marker).await?;
        // A later delete may have written the same marker, since the clock has one-second resolution.
        match namespace.refresh().await?.state.life {
            Lifecycle::Live => Ok(()),
            Lifecycle::Dropped | Lifecycle::Reaped => {
                self.shared
                    .mark_dropped(namespace.id(), Some(marker_time))
                    .await
            }
        }
    }
}

/// Begins the record of erasures if the log is still at `state`, so that its last state lists no segments. Returns the new state.
async fn begin_erasure(namespace: &Arc<Namespace>, state: &State) -> Result<Option<Arc<State>>> {
    let step = ErasureStep::Begin;
    let begin = |newest_state: &State, _| {
        Ok((newest_state.seq == state.seq).then_some(Entry::Erase { step }))
    };
    let seq = maintain::commit_with(namespace, begin).await?;
    let state = Arc::clone(&namespace.view().state);
    Ok((seq == Some(state.seq)).then_some(state))
}

/// Deletes the hint of a name if it still has a state of this incarnation.
async fn delete_hint(shared: &NodeState, name: &NamespaceName, id: NamespaceId) -> Result<()> {
    let (_, hint) = name::find_newest_record(&*shared.bucket, name).await?;
    if hint.is_some_and(|hint| hint.namespace == id) {
        shared.bucket.delete(&path::name_hint(name)).await?;
    }
    Ok(())
}

/// Empties the slots of a reaped namespace, which a remote store keeps for a while.
async fn erase_slots(shared: &NodeState, id: NamespaceId) -> Result<()> {
    if shared.bucket.kind() == StoreKind::Http {
        maintain::erase_slots_below(shared, id, u64::MAX).await?;
    }
    Ok(())
}

/// Lists the markers of all dropped namespaces, skipping malformed keys.
async fn list_markers(shared: &NodeState) -> Result<Vec<DropMarker>> {
    let mut markers = Vec::new();
    let mut start_after: Option<String> = None;
    loop {
        let bucket = &shared.bucket;
        let listing = bucket.list(
            path::DROPPED,
            start_after.as_deref(),
            Some(MARKERS_PER_REQUEST),
        );
        let listing = listing.await?;
        markers.extend(
            listing
                .iter()
                .filter_map(|object| DropMarker::parse(shared, object)),
        );
        match listing.last() {
            Some(last_marker) if listing.len() == MARKERS_PER_REQUEST => {
                start_after = Some(last_marker.key.clone())
            }
            _ => return Ok(markers),
        }
    }
}

/// Returns the name in an incarnation's birth record, or `None` if there is no record.
pub(crate) async fn birth_name(
    shared: &NodeState,
    id: NamespaceId,
) -> Result<Option<NamespaceName>> {
    read_genesis(shared, id)
        .await?
        .map(|genesis| NamespaceName::parse(genesis.name()))
        .transpose()
}

/// Reads the birth record of an incarnation, if it has one.
pub(crate) async fn read_genesis(shared: &NodeState, id: NamespaceId) -> Result<Option<Genesis>> {
    read_decoded(&*shared.bucket, &path::genesis(id), record::decode).await
}
