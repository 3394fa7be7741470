//! Index repair: a file that fails a read becomes suspect, is verified, and is rebuilt if corrupt.
//!
//! A false alarm costs only one full read. A file that does not match the state is replaced by a new file and a log entry,
//! never overwritten. `index_build.rs` does the build.

use std::sync::Arc;

use super::index_build::{
    BuildOutcome, BuildTarget, build_index, busy_retry_ms, consider_index_build,
};
use super::manifests::put_manifest;
use super::vector_index::{
    BuildReason, build_due_indexes, consider_vector_index, drop_damaged_index,
};
use crate::error::{Error, ErrorKind, Result};
use crate::format::segment::{self as codec, Footer};
use crate::lsm::Segment;
use crate::namespace::{MissingObject, Namespace, is_missing};
use crate::runtime::clock::sleep_ms;
use crate::segment::missing;

/// Time for which a verified index file is not suspected again, in milliseconds.
const VERIFIED_INDEX_TTL_MS: u64 = 60 * 1_000;
/// Read attempts before a file is declared corrupt, since corruption may happen in transit.
const READ_ATTEMPTS_MAX: u32 = 2;
/// Attempts of a manual repair while another node holds the claim.
const REBUILD_TRIES_MAX: u32 = 3;

/// Schedules a rebuild if `error` names a live segment's index file, or a file of its vector indexes, as unreadable. Returns immediately.
pub(crate) fn consider_repair(namespace: &Arc<Namespace>, error: &Error) {
    if error.kind() != ErrorKind::Corrupted && !is_missing(error) {
        return;
    }
    let Some(object) = error.object() else {
        return;
    };
    let view = namespace.view();
    if view.state.vector_index_file(object).is_some() {
        // It has failed its checksum twice, and a false alarm costs only a build.
        let damaged_files = &namespace.vector_builder.damaged_files;
        damaged_files.lock().insert(object.to_owned());
        return consider_vector_index(namespace, &view);
    }
    let mut segments = view.state.segments.iter();
    let Some(segment) = segments.find(|segment| segment.index.path == object) else {
        return;
    };
    let now = namespace.shared.clock.monotonic_ms();
    if namespace.builder.suspects.add(segment, now) {
        consider_index_build(namespace, &view);
    }
}

/// Whether a suspect index file is corrupt or missing. If so, logs and marks it. Errors: `Unavailable`.
pub(super) async fn is_index_damaged(
    namespace: &Namespace,
    segment: &Arc<Segment>,
) -> Result<bool> {
    let verdict = verify_index(namespace, segment).await?;
    match &verdict {
        Some(damage) => namespace.shared.report_damage(damage),
        None => {
            let now = namespace.shared.clock.monotonic_ms();
            let until_ms = now.saturating_add(VERIFIED_INDEX_TTL_MS);
            namespace
                .builder
                .suspects
                .mark_intact_until(segment, until_ms);
        }
    }
    Ok(verdict.is_some())
}

async fn verify_index(namespace: &Namespace, segment: &Arc<Segment>) -> Result<Option<Error>> {
    let file = &segment.index;
    let mut reads = 0;
    loop {
        let object = namespace.shared.bucket.get(&file.path).await?.into_bytes();
        reads += 1;
        let Some(bytes) = object else {
            return Ok(
                match namespace.diagnose_missing(missing(&file.path)).await? {
                    MissingObject::Lost(damage) => Some(damage),
                    MissingObject::Replaced(_) => None,
                },
            );
        };
        let segment = Arc::clone(segment);
        let verify = move || {
            let file = &segment.index;
            codec::verify_object(file, &bytes)?;
            let start = usize::try_from(segment.footer.offset).unwrap_or(usize::MAX);
            let footer = bytes.get(start..).unwrap_or_default();
            Footer::open(&file.path, &segment.footer, footer).map(drop)
        };
        match namespace.shared.compute.run_background(verify).await? {
            Ok(()) => return Ok(None),
            Err(error) if reads < READ_ATTEMPTS_MAX => {
                tracing::debug!(namespace = %namespace.name, error = %error.chain(), "verification failed, rereading index");
            }
            Err(error) if error.kind() == ErrorKind::Corrupted => return Ok(Some(error)),
            Err(error) => return Err(error),
        }
    }
}

/// Records that a segment's corrupt index file was replaced.
pub(super) fn record_repair(namespace: &Namespace, damaged_segment: &Segment) {
    namespace.builder.suspects.clear(damaged_segment);
    namespace.compactor.forget_damaged(damaged_segment.id);
    namespace.shared.metrics.index_build.repairs_total.inc();
    tracing::warn!(
        namespace = %namespace.name,
        segment = %damaged_segment.id,
        object_key = %damaged_segment.index.path,
        "rebuilt unreadable index from the documents"
    );
}

/// Rebuilds an index file if it is corrupt and still referenced, or the vector index of a file that the caller found corrupt. Returns
/// whether it did.
///
/// Errors: `Corrupted` if the documents are corrupt too; `Unavailable`, also if another node holds the claim.
pub(crate) async fn rebuild_if_corrupt(namespace: &Arc<Namespace>, index: &str) -> Result<bool> {
    let state = Arc::clone(&namespace.current_view().await?.state);
    if state.vector_index_file(index).is_some() {
        let _running = namespace.vector_builder.run_lock.lock().await;
        let is_index_dropped = drop_damaged_index(namespace, index).await?;
        build_due_indexes(namespace, BuildReason::Repair).await?;
        return Ok(is_index_dropped);
    }
    let permit = namespace.shared.index_builds.acquire().await;
    let _permit = permit.map_err(|_| Error::unavailable("the server is shutting down"))?;
    for attempt in 0..REBUILD_TRIES_MAX {
        if attempt > 0 {
            sleep_ms(busy_retry_ms(namespace)).await;
        }
        let view = namespace.current_view().await?;
        let mut segments = view.state.segments.iter();
        let Some(segment) = segments.find(|segment| segment.index.path == index) else {
            return Ok(false);
        };
        let target = BuildTarget {
            segment: Arc::clone(segment),
            is_suspect: true,
        };
        match build_index(namespace, &target).await? {
            BuildOutcome::Done(state) => {
                put_manifest(namespace, &state).await;
                return Ok(true);
            }
            BuildOutcome::Nothing => return Ok(false),
            BuildOutcome::Busy => {}
        }
    }
    Err(Error::unavailable(format!(
        "an index of namespace `{}` is being built by another node",
        namespace.name
    )))
}
