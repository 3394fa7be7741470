//! Maintenance of a namespace: flushes, merges, index builds, snapshots, log truncation, garbage collection and erasure.
//!
//! Owns: when background work starts, its claims and its commits. Must not know: names, queries, write requests.
//! Read `after_commit` first, then `flush.rs` and `claims.rs`.

pub(crate) mod backfill_errors;
mod claims;
mod clusters;
mod collect;
mod commit;
mod compact;
mod delete;
mod due_work;
pub(crate) mod erasure;
mod flush;
mod holders;
mod index_build;
mod index_damage;
mod job;
mod manifests;
mod orphans;
mod replayed;
mod segment_claims;
mod snapshot;
mod suspects;
mod truncate;
mod upload;
mod vector_index;

use std::sync::Arc;

use self::compact::{consider_compaction, consider_compaction_later};
use self::flush::{consider_flush, consider_flush_on_read};
use self::index_build::consider_index_build;
use self::vector_index::consider_vector_index;
use crate::namespace::{DueAfterCommit, DueOnRead, Namespace, View};

pub(crate) use self::claims::{ClaimOutcome, abort_claim, abort_old_claims, acquire_claim};
pub(crate) use self::clusters::clusters_to_share;
pub use self::collect::GcReport;
pub(crate) use self::collect::{collect, collect_soon, consider_collection};
#[cfg(test)]
pub(crate) use self::commit::commit_claimed;
pub(crate) use self::commit::{append_plain, commit_in_lifecycle, commit_notes, commit_with};
pub use self::compact::CompactionReport;
pub(crate) use self::compact::{CompactionPause, compact, pause_compactions, rewrite};
pub(crate) use self::delete::{delete_objects, remove_each};
pub(crate) use self::due_work::merge_and_index;
pub use self::flush::FlushOutcome;
pub(crate) use self::flush::{
    flush, flush_and_hold, flush_at_exit, flush_for_status_poll, flush_soon, flush_unless_running,
    is_tail_full,
};
pub(crate) use self::holders::{change_snapshots, contended_error};
pub(crate) use self::manifests::{create_manifest, list_manifests, put_manifest, refresh_hint};
pub(crate) use self::snapshot::{
    check_writable, checkpoint, create_snapshot, delete_snapshot, restore,
};
pub(crate) use self::suspects::{consider_repair, rebuild_if_corrupt};
pub(crate) use self::truncate::{
    clean_log, delete_blocks_below, delete_listed_blocks, erase_slots_below, finish_log_cleanup,
    log_grace_ms,
};
pub(crate) use self::upload::{
    SEAL_MEMORY_FACTOR, describe_segment, seal_tail, store_bitmap, store_deletions, upload_segment,
};
pub(crate) use self::vector_index::{
    advance_unpublished, index_unpublished, run_shared_task, run_task_for_peer,
};

/// Starts the work that a commit left due. Call it before the next await, so that cancellation cannot skip it.
pub(crate) fn after_commit(namespace: &Arc<Namespace>, due_work: DueAfterCommit) {
    let shared = &namespace.shared;
    let Some(view) = due_work.view else {
        return;
    };
    if due_work.flush {
        consider_flush(namespace, &view);
    }
    if due_work.deletes {
        namespace.spawn_delete_lookup(Arc::clone(&view));
    }
    start_upkeep(namespace, &view);
    if due_work.manifest {
        // A manifest only shortens the next open, so the commit does not wait for it.
        let (handle, state) = (Arc::clone(namespace), Arc::clone(&view.state));
        shared
            .tasks
            .spawn(async move { put_manifest(&handle, &state).await });
    }
}

/// Starts the work that a read reports as due.
pub(crate) fn on_read(namespace: &Arc<Namespace>, due_work: DueOnRead<'_>) {
    match due_work {
        DueOnRead::Upkeep(view) => {
            consider_flush_on_read(namespace, view);
            consider_index_build(namespace, view);
            consider_compaction_later(namespace, view);
            consider_vector_index(namespace, view);
        }
        DueOnRead::Repair(error) => consider_repair(namespace, error),
    }
}

/// Starts the index builds and merges that a view needs.
pub(crate) fn start_upkeep(namespace: &Arc<Namespace>, view: &View) {
    consider_index_build(namespace, view);
    consider_compaction(namespace, view);
    consider_vector_index(namespace, view);
}
