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
use crate::namespace::{Namespace, is_missing};
use crate::runtime::clock::sleep_ms;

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
    let permit = namespace.shared.job_permits.index_builds.acquire().await;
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
