//! Vector indexes across segments: builds them in the background, and drops damaged and obsolete ones.
//!
//! Owns: when this node builds (`mod.rs`), the build (`build.rs`; then `tree/`), that of a distributed load
//! (`unpublished.rs`), the rows that a merge moves (`moved_rows.rs`). Must not know: which rows are worth an index
//! (`lsm::vector_policy`), what leaves hold.
//!
//! The steps are claim, read the vectors several times, upload, commit. The claim reserves the segments like that of a merge, so
//! one server builds while the others go on flushing and merging new segments. A failure leaves only unreferenced files.

mod build;
mod files;
mod members;
mod moved_rows;
mod tree;
mod unpublished;

use std::sync::Arc;

use futures::FutureExt;

use self::build::{BuildWork, build_claimed};
use super::claims::abort_claim;
use super::claims::expired_compaction_claims;
use super::collect::consider_collection;
use super::commit::commit_with;
use super::index_build::busy_retry_ms;
use super::job::spawn_job;
use super::manifests::put_manifest;
use super::segment_claims::{
    SegmentClaim, claim_segments, exclude_unreadable, unreadable_segments,
};
use super::suspects::consider_repair;
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::fleet::messages::DelegatedJob;
use crate::lsm::entry::ClaimKind;
use crate::lsm::state::Lifecycle;
use crate::lsm::vector_policy::{self, IndexJob};
use crate::lsm::{Entry, SegmentId, State, VectorIndex};
use crate::namespace::{Namespace, View, not_found};
use crate::runtime::clock::sleep_ms;
use crate::runtime::shutdown::Shutdown;
use crate::types::WalSeq;

pub(super) use self::moved_rows::MovedRows;
pub(crate) use self::tree::{run_shared_task, run_task_for_peer};
pub(crate) use self::unpublished::{advance_unpublished, index_unpublished};

/// Quiet periods that a build waits for without progress of the merges, so that steady writes do not put it off forever.
const QUIET_WAITS_MAX: u32 = 20;
/// Maximum builds of one manual request.
const MANUAL_BUILDS_MAX: usize = 1_000;

/// The occasion of a build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BuildReason {
    /// The background job, which gives way to bulk loads.
    Background,
    /// A manual compaction.
    Request,
    /// `fsck`, which runs on a drained engine so that no other work does.
    Repair,
}

/// Starts the job if an index is due to be built or dropped, unless it is running.
pub(super) fn consider_vector_index(namespace: &Arc<Namespace>, view: &View) {
    // Only this server knows which files it found damaged, and that it is loading. The end of a load starts the upkeep.
    let is_deferred = || {
        namespace.vector_builder.damaged_files.lock().is_empty()
            && (namespace.compactor.is_paused() || namespace.delegate(DelegatedJob::Upkeep))
    };
    if is_due(namespace, view) && !is_deferred() {
        spawn_job(
            namespace,
            |this| &this.vector_builder.job,
            |this| step(this).boxed(),
        );
    }
}

fn is_due(namespace: &Namespace, view: &View) -> bool {
    let shared = &namespace.shared;
    view.state.life == Lifecycle::Live
        && (view.needs_vector_index(&shared.options)
            || !namespace.vector_builder.damaged_files.lock().is_empty())
        && !shared.shutdown.is_triggered()
}

/// Drops damaged indexes and runs one build. Returns `true` if more is due.
async fn step(namespace: &Arc<Namespace>) -> bool {
    let (shared, job) = (&namespace.shared, &namespace.vector_builder.job);
    match drop_damaged_and_build(namespace).await {
        Ok(true) => job.backoff.record_success(),
        // Whatever is still due is claimed or unreadable, so check again later.
        Ok(false) => {
            if is_due(namespace, &namespace.view()) {
                let now = shared.clock.monotonic_ms();
                job.backoff
                    .delay_until(now.saturating_add(busy_retry_ms(namespace)));
            }
        }
        Err(error) if error.code() == Code::NamespaceNotFound || shared.shutdown.is_triggered() => {
            return job.end_step(false);
        }
        Err(error) => {
            job.backoff.record_failure(shared.clock.monotonic_ms());
            shared.metrics.index_build.failures_total.inc();
            shared.report_damage(&error);
            tracing::warn!(namespace = %namespace.name, error = %error.chain(), "vector index build failed");
        }
    }
    job.end_step(is_due(namespace, &namespace.view()))
}

/// Returns whether an index was built.
async fn drop_damaged_and_build(namespace: &Arc<Namespace>) -> Result<bool> {
    drop_damaged(namespace).await?;
    if !namespace
        .view()
        .needs_vector_index(&namespace.shared.options)
    {
        return Ok(false);
    }
    let shutdown = &namespace.shared.shutdown;
    if shutdown
        .unless_triggered(wait_until_quiet(namespace))
        .await
        .is_none()
    {
        return Ok(false);
    }
    let _running = namespace.vector_builder.run_lock.lock().await;
    // An append would fail on damage that was found during the wait.
    drop_damaged(namespace).await?;
    build_next(namespace, BuildReason::Background).await
}

async fn drop_damaged(namespace: &Arc<Namespace>) -> Result<()> {
    let damaged_files = std::mem::take(&mut *namespace.vector_builder.damaged_files.lock());
    for key in damaged_files {
        drop_damaged_index(namespace, &key).await?;
    }
    Ok(())
}

/// Waits until the segments stop changing: an index that is built in the middle of a load would soon be replaced.
async fn wait_until_quiet(namespace: &Namespace) {
    let segment_ids = |view: &View| -> Vec<SegmentId> {
        let segments = view.state.segments.iter();
        segments.map(|segment| segment.id).collect()
    };
    let (mut n_waits, mut fewest_segments) = (0, usize::MAX);
    while n_waits < QUIET_WAITS_MAX {
        let earlier_ids = segment_ids(&namespace.view());
        sleep_ms(namespace.shared.options.vector_index.quiet_ms).await;
        if namespace.compactor.is_paused() {
            continue;
        }
        let view = namespace.view();
        // The claim of a dead server is no merge to wait for.
        let n_expired = expired_compaction_claims(namespace, &view.state).len();
        let is_merging =
            view.state.merging.len() > n_expired || namespace.due_compaction(&view).is_some();
        if !is_merging && segment_ids(&view) == earlier_ids {
            return;
        }
        // The merges after a large load take minutes, but each leaves fewer segments than ever before.
        if view.state.segments.len() < fewest_segments {
            (n_waits, fewest_segments) = (0, view.state.segments.len());
        }
        n_waits += 1;
    }
}

/// Runs all builds that are due and not claimed by others. The caller holds the lock of the namespace's builds.
pub(super) async fn build_due_indexes(
    namespace: &Arc<Namespace>,
    reason: BuildReason,
) -> Result<()> {
    for _ in 0..MANUAL_BUILDS_MAX {
        if !build_next(namespace, reason).await? {
            break;
        }
    }
    Ok(())
}

/// Drops obsolete indexes, and builds the next one. Returns whether there was one to build.
#[boxed]
async fn build_next(namespace: &Arc<Namespace>, reason: BuildReason) -> Result<bool> {
    let shared = &namespace.shared;
    let sizes = shared.options.vector_index_sizes();
    let obsolete_key = |state: &State| {
        vector_policy::pick_obsolete(state, shared.options.vector_index.min_rows)
            .map(|index| index.key().to_owned())
    };
    while obsolete_key(&namespace.view().state).is_some() {
        drop_index(namespace, obsolete_key).await?;
    }
    if vector_policy::pick_build(&namespace.view().state, sizes, |_| true).is_none() {
        return Ok(false);
    }
    let pick = |state: &State, is_available: &dyn Fn(SegmentId) -> bool| {
        vector_policy::pick_build(state, sizes, is_available)
    };
    Ok(build_picked(namespace, reason, &pick).await?.is_some())
}

/// Builds an index again from its live rows alone. Returns the claim of the new one; `None` if they are too few, or are being merged.
pub(super) async fn retrain(
    namespace: &Arc<Namespace>,
    index: &Arc<VectorIndex>,
) -> Result<Option<WalSeq>> {
    let min_rows = namespace.shared.options.vector_index.min_rows;
    let pick = |state: &State, is_available: &dyn Fn(SegmentId) -> bool| {
        vector_policy::retraining(state, index, min_rows)
            .filter(|job| job.inputs.iter().all(|id| is_available(*id)))
    };
    build_picked(namespace, BuildReason::Request, &pick).await
}

/// The choice of a build in a state, among the segments that pass a test.
type Pick<'a> = dyn Fn(&State, &dyn Fn(SegmentId) -> bool) -> Option<IndexJob> + Sync + 'a;

/// Claims and runs the build that `pick` chooses, and returns its claim.
#[boxed]
async fn build_picked(
    namespace: &Arc<Namespace>,
    reason: BuildReason,
    pick: &Pick<'_>,
) -> Result<Option<WalSeq>> {
    let shared = &namespace.shared;
    let stop = &match reason {
        BuildReason::Background | BuildReason::Request => shared.shutdown.clone(),
        BuildReason::Repair => Shutdown::new(),
    };
    // One at a time on a node: each takes the configured memory.
    let permit = shared.job_permits.vector_index_builds.acquire().await.ok();
    let Some(_permit) = permit.filter(|_| !stop.is_triggered()) else {
        return Err(Error::unavailable("the server is shutting down"));
    };
    // A load may have begun during the wait for the permit, and needs the slot after each of its claims.
    if reason == BuildReason::Background && namespace.compactor.is_paused() {
        return Ok(None);
    }
    let skipped_segments = unreadable_segments(namespace);
    let pick = |state: &State| {
        let is_available = |id| !state.is_merging(id) && !skipped_segments.contains(&id);
        pick(state, &is_available)
    };
    let SegmentClaim::Ours(running_claim, view, job) =
        claim_segments(namespace, pick, |job: &IndexJob| &job.inputs).await?
    else {
        return Ok(None);
    };
    let (claim, began_ms) = (running_claim.seq, shared.clock.monotonic_ms());
    let (state, BuildWork { rows, is_append }) =
        match build_claimed(namespace, claim, &view, &job, stop).await {
            Ok(outcome) => outcome,
            Err(error) => {
                exclude_unreadable(namespace, &error, &view);
                consider_repair(namespace, &error);
                abort_claim(namespace, ClaimKind::Compact, claim).await;
                consider_collection(namespace);
                return Err(error);
            }
        };
    put_manifest(namespace, &state).await;
    consider_collection(namespace);
    let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
    let metrics = &shared.metrics.index_build;
    metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
    metrics.rows_total.inc_by(rows);
    metrics.appends_total.inc_by(is_append.into());
    tracing::info!(namespace = %namespace.name, rows, is_append, elapsed_ms, "vector index built");
    Ok(Some(claim))
}

/// Drops the index that has a file which was found corrupt or missing. Returns `false` if no index has it any more.
pub(super) async fn drop_damaged_index(namespace: &Arc<Namespace>, file_key: &str) -> Result<bool> {
    let index_key = |state: &State| {
        let (index, _) = state.vector_index_file(file_key)?;
        Some(index.key().to_owned())
    };
    let is_index_dropped = drop_index(namespace, index_key).await?;
    if is_index_dropped {
        namespace.shared.metrics.index_build.repairs_total.inc();
        tracing::warn!(namespace = %namespace.name, object_key = %file_key, "dropped unreadable vector index, to be built again");
    }
    Ok(is_index_dropped)
}

/// Drops the index whose key `find` returns for the newest state, if any.
pub(super) async fn drop_index(
    namespace: &Arc<Namespace>,
    find: impl Fn(&State) -> Option<String> + Send + Sync,
) -> Result<bool> {
    let decide = |state: &State, _| match state.life {
        Lifecycle::Live => Ok(find(state).map(|directory| Entry::DropVectorIndex { directory })),
        Lifecycle::Dropped | Lifecycle::Reaped => Err(not_found(&namespace.name)),
    };
    let is_index_dropped = commit_with(namespace, decide).await?.is_some();
    if is_index_dropped {
        put_manifest(namespace, &namespace.view().state).await;
        consider_collection(namespace);
    }
    Ok(is_index_dropped)
}
