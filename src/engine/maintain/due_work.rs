//! The due work of a namespace, done in turn by a caller that waits for it, where no background job runs.

use std::sync::Arc;

use super::compact::merge_once;
use super::index_build::build_indexes;
use super::vector_index::{BuildReason, build_due_indexes};
use crate::error::Result;
use crate::namespace::{CompactionScope, Namespace};

/// Runs the merges and the index builds that are due, except those that others have claimed. Returns the number of merges.
///
/// Errors: as `compact`. Cancel safe when run on its own task.
pub(crate) async fn merge_and_index(namespace: &Arc<Namespace>) -> Result<u64> {
    let shared = &namespace.shared;
    let mut n_merges = 0;
    while shared.is_ready()
        && namespace.due_compaction(&namespace.view()).is_some()
        && merge_once(namespace, CompactionScope::Due).await?
    {
        n_merges += 1;
    }
    if namespace.view().lacks_index() {
        let _permit = shared.job_permits.index_builds.acquire().await;
        build_indexes(namespace).await?;
    }
    if namespace.view().needs_vector_index(&shared.options) {
        let _running = namespace.vector_builder.run_lock.lock().await;
        build_due_indexes(namespace, BuildReason::Request).await?;
    }
    Ok(n_merges)
}
