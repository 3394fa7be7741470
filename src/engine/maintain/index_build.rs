//! Index builds for live segments that predate a filterable attribute, or whose index file is corrupt or missing.
//!
//! For each segment: read the documents, claim, build, upload, commit. The commit applies only while the claim is active
//! and the segment still has the index file being replaced. Until then, queries scan the documents. Rows are immutable, so
//! flushes run concurrently. Any number of nodes may build: the claim prevents duplicate work, and if it does not, one
//! result is discarded. `index_damage.rs` detects corruption.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;

use super::claims::{ClaimOutcome, abort_claim, acquire_claim, is_claimed};
use super::clusters::clusters_to_share;
use super::collect::consider_collection;
use super::commit::commit_claimed;
use super::index_damage::{is_index_damaged, record_repair};
use super::job::spawn_job;
use super::manifests::put_manifest;
use super::upload::put_new;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::fleet::messages::DelegatedJob;
use crate::format::path;
use crate::format::segment::{self as codec, RebuiltIndex};
use crate::lsm::entry::ClaimKind;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, IndexUpdate, Segment, SegmentId, State, indexing};
use crate::namespace::{CLAIM_TIMEOUT_MS_MAX, MissingObject, Namespace, View, is_missing};
use crate::segment::{TwoThreadExecutor, missing};
use crate::types::WalSeq;

/// Poll interval while another node holds the claim, in milliseconds.
const CLAIM_POLL_MS: u64 = 1_000;
/// Read attempts per document file, since corruption may happen in transit.
const READ_ATTEMPTS_MAX: u32 = 2;

/// A segment that needs a new index file.
#[derive(Debug, Clone)]
pub(super) struct BuildTarget {
    pub(super) segment: Arc<Segment>,
    /// Whether the index file is suspect. It is replaced only if corruption is confirmed.
    pub(super) is_suspect: bool,
}

impl BuildTarget {
    /// Whether the build is still needed in `state`.
    fn is_needed(&self, state: &State) -> bool {
        let id = self.segment.id;
        let Some(current_segment) = state.segment(id) else {
            return false;
        };
        let is_same_index_file = current_segment.index.path == self.segment.index.path;
        (self.is_suspect && is_same_index_file)
            || indexing::lacking(state).any(|segment| segment.id == id)
    }
}

/// The outcome of building one segment's index file.
pub(super) enum BuildOutcome {
    /// The index was committed, with the resulting state.
    Done(Arc<State>),
    /// The segment needs no build, or no longer exists.
    Nothing,
    /// Another node holds the claim.
    Busy,
}

/// Starts building the view's missing and corrupt indexes, unless a build is running.
pub(super) fn consider_index_build(namespace: &Arc<Namespace>, view: &View) {
    let is_due = view.state.life == Lifecycle::Live && needs_index(namespace, view);
    if !is_due || namespace.shared.shutdown.is_triggered() {
        return;
    }
    // Only this server knows its suspects.
    if !namespace.builder.suspects.has_any() && namespace.delegate(DelegatedJob::Upkeep) {
        return;
    }
    spawn_job(
        namespace,
        |handle| &handle.builder.job,
        |handle| build_step(handle).boxed(),
    );
}

fn needs_index(namespace: &Namespace, view: &View) -> bool {
    view.lacks_index() || namespace.builder.suspects.has_any()
}

/// Builds indexes under the node-wide permit. Returns `true` if more are needed.
async fn build_step(namespace: &Arc<Namespace>) -> bool {
    let shutdown = &namespace.shared.shutdown;
    let build_result = tokio::select! {
        biased;
        // One at a time on a node: each takes a few times a segment's memory.
        permit = namespace.shared.job_permits.index_builds.acquire() => match permit {
            Ok(_permit) => build_indexes(namespace).await,
            Err(_) => return false,
        },
        () = shutdown.triggered() => return false,
    };
    let is_namespace_dropped =
        matches!(&build_result, Err(error) if error.code() == Code::NamespaceNotFound);
    if let Err(error) = &build_result
        && !is_namespace_dropped
    {
        let now = namespace.shared.clock.monotonic_ms();
        namespace.builder.job.backoff.record_failure(now);
        namespace.shared.metrics.index_build.failures_total.inc();
        namespace.shared.report_damage(error);
        tracing::warn!(namespace = %namespace.name, error = %error.chain(), "index build failed");
    }
    // The same task handles retries and newly needed indexes.
    let is_job_finished = is_namespace_dropped
        || shutdown.is_triggered()
        || !needs_index(namespace, &namespace.view());
    namespace.builder.job.end_step(!is_job_finished)
}

/// Builds all missing and corrupt index files sequentially.
///
/// Errors: the first corruption, once the other segments are done; any other error immediately. No documents are lost.
pub(super) async fn build_indexes(namespace: &Arc<Namespace>) -> Result<()> {
    let mut tried_segments: BTreeSet<SegmentId> = BTreeSet::new();
    let (mut newest, mut damage) = (None, None);
    if namespace.builder.suspects.has_any() {
        // Another node may have replaced them.
        namespace.current_view().await?;
    }
    while !namespace.shared.shutdown.is_triggered() {
        let view = namespace.view();
        let Some(target) = next_target(namespace, &view, &tried_segments) else {
            break;
        };
        tried_segments.insert(target.segment.id);
        match build_index(namespace, &target).await {
            Ok(BuildOutcome::Done(state)) => newest = Some(state),
            Ok(BuildOutcome::Nothing) => {}
            Ok(BuildOutcome::Busy) => {
                let now = namespace.shared.clock.monotonic_ms();
                namespace
                    .builder
                    .job
                    .backoff
                    .delay_until(now.saturating_add(busy_retry_ms(namespace)));
                break;
            }
            Err(error) if error.kind() == ErrorKind::Corrupted => {
                damage.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    if let Some(state) = newest {
        put_manifest(namespace, &state).await;
        consider_collection(namespace);
    }
    match damage {
        Some(damage) => Err(damage),
        None => {
            namespace.builder.job.backoff.record_success();
            Ok(())
        }
    }
}

/// Retry delay when another node holds the claim, in milliseconds.
pub(super) fn busy_retry_ms(namespace: &Namespace) -> u64 {
    namespace
        .shared
        .options
        .claim_patience_ms
        .clamp(CLAIM_POLL_MS, CLAIM_TIMEOUT_MS_MAX)
}

/// Returns the next untried segment, suspects first.
fn next_target(
    namespace: &Namespace,
    view: &View,
    tried_segments: &BTreeSet<SegmentId>,
) -> Option<BuildTarget> {
    let suspects = namespace.builder.suspects.segments_in(&view.state);
    let mut suspects = suspects.into_iter().map(|segment| (segment, true));
    let mut unindexed_segments =
        indexing::lacking(&view.state).map(|segment| (Arc::clone(segment), false));
    let is_untried = |(segment, _): &(Arc<Segment>, bool)| !tried_segments.contains(&segment.id);
    let target = suspects
        .find(is_untried)
        .or_else(|| unindexed_segments.find(is_untried));
    target.map(|(segment, is_suspect)| BuildTarget {
        segment,
        is_suspect,
    })
}

#[boxed]
pub(super) async fn build_index(
    namespace: &Arc<Namespace>,
    target: &BuildTarget,
) -> Result<BuildOutcome> {
    let shared = &namespace.shared;
    let began_ms = shared.clock.monotonic_ms();
    let segment = &target.segment;
    let id = segment.id;
    if target.is_suspect && !is_index_damaged(namespace, segment).await? {
        return Ok(BuildOutcome::Nothing);
    }
    if is_claimed(namespace, ClaimKind::IndexBuild).await? {
        return Ok(BuildOutcome::Busy);
    }
    // Surface read errors before claiming: a failure after that costs two slots.
    let documents = match read_documents(namespace, segment).await {
        Err(error) if is_missing(&error) => match namespace.diagnose_missing(error).await? {
            MissingObject::Lost(damage) => return Err(damage),
            MissingObject::Replaced(_) => return Ok(BuildOutcome::Nothing),
        },
        read => read?,
    };
    let claim_outcome = acquire_claim(namespace, ClaimKind::IndexBuild, |log| {
        !target.is_needed(&log.state)
    });
    let (claim, view) = match claim_outcome.await? {
        ClaimOutcome::Nothing(_) => return Ok(BuildOutcome::Nothing),
        ClaimOutcome::Busy => return Ok(BuildOutcome::Busy),
        ClaimOutcome::Ours(claim, view) => (claim, view),
    };
    let build_result = match view.state.segment(id) {
        Some(segment) => build_claimed(namespace, claim, segment, &view, documents).await,
        None => Err(discarded_error(namespace, "its segment is gone")),
    };
    if build_result.is_err() {
        abort_claim(namespace, ClaimKind::IndexBuild, claim).await;
        // Merged meanwhile: the output has all indexes required at that time.
        if namespace.view().state.segment(id).is_none() {
            return Ok(BuildOutcome::Nothing);
        }
    }
    let state = build_result?;
    if target.is_suspect {
        record_repair(namespace, segment);
    }
    let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
    let metrics = &shared.metrics.index_build;
    metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
    metrics.rows_total.inc_by(segment.rows);
    tracing::debug!(namespace = %namespace.name, segment = %id, "index built");
    Ok(BuildOutcome::Done(state))
}

/// Builds, uploads and commits an index file under a claim.
async fn build_claimed(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    segment: &Arc<Segment>,
    view: &View,
    documents: Bytes,
) -> Result<Arc<State>> {
    let key = path::segment_index(namespace.id(), claim, 0);
    let shared_clusters = clusters_to_share(namespace, view, segment.rows).await;
    let work = {
        let (segment, schema) = (Arc::clone(segment), Arc::clone(&view.schema));
        let key = key.clone();
        move || {
            let new_index = codec::reindex(
                &segment,
                &documents,
                &schema,
                &shared_clusters,
                &TwoThreadExecutor,
            )?;
            let index = codec::object_ref(key, &new_index.index);
            Ok::<_, Error>((new_index, index))
        }
    };
    let (new_index, index) = namespace.shared.compute.run_background(work).await??;
    let RebuiltIndex {
        index: file,
        footer,
        stats,
        unindexed,
        texts,
        tenant,
    } = new_index;
    put_new(namespace, &key, file).await?;
    let new_index = Box::new(IndexUpdate {
        segment: segment.id,
        base: segment.index.path.clone(),
        index,
        footer,
        stats,
        unindexed,
        texts: Some(texts),
        tenant,
    });
    let entry = Entry::IndexBuild {
        claim,
        built: new_index,
    };
    let commit_result = commit_claimed(namespace, claim, entry).await?;
    commit_result.map_err(|reason| discarded_error(namespace, reason))
}

/// Reads a segment's whole document file and verifies its hash.
async fn read_documents(namespace: &Namespace, segment: &Arc<Segment>) -> Result<Bytes> {
    let file = &segment.parquet;
    let mut reads = 0;
    loop {
        let object = namespace.shared.bucket.get(&file.path).await?.into_bytes();
        let bytes = object.ok_or_else(|| missing(&file.path))?;
        let (file_bytes, expected_file) = (bytes.clone(), file.clone());
        let verify = move || codec::verify_object(&expected_file, &file_bytes);
        let verification = namespace.shared.compute.run_background(verify).await?;
        reads += 1;
        match verification {
            Ok(()) => return Ok(bytes),
            Err(error) if reads == READ_ATTEMPTS_MAX => return Err(error),
            Err(_) => {}
        }
    }
}

fn discarded_error(namespace: &Namespace, reason: &str) -> Error {
    Error::unavailable(format!(
        "index build of namespace `{}` was discarded: {reason}",
        namespace.name
    ))
}
