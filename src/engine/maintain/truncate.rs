//! Log truncation: slots covered by segments and retained manifests never need replaying.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::FutureExt;

use super::commit::append_plain;
use super::delete::{delete_objects, remove_each};
use super::job::spawn_job;
use super::manifests::{
    delete_manifests, history_window, list_manifests, load_manifest, refresh_hint,
    skip_unrecognized,
};
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::{path, wal as codec};
use crate::lsm::truncate::{self, MANIFESTS_KEPT};
use crate::lsm::{Entry, State};
use crate::namespace::{AppendAttempt, Namespace, NodeState};
use crate::runtime::{FailPoint, failpoint};
use crate::store::{GetOutcome, ListEntry, Provider, StoreKind};
use crate::types::{NamespaceId, SlotName, WalSeq};

/// Grace period between truncating and deleting slots on HTTP stores, in milliseconds on the store's clock. Longer than any
/// node trusts a freshness proof.
const LOG_GRACE_MS: u64 = 60 * 60 * 1_000;
/// The grace period on Azure, where a request stays valid as long as its token: up to 28 hours.
const AZURE_LOG_GRACE_MS: u64 = 30 * LOG_GRACE_MS;
/// Maximum floor markers per grace period. Floors raised in quicker succession share a marker.
const FLOOR_MARKERS_MAX: u64 = 60;
/// Manifests released per truncation if no block is. An entry for each would cost more than it saves.
const RELEASED_MANIFESTS_MIN: usize = 8;
/// Slots per list request.
const SLOTS_PER_REQUEST: usize = 1_000;

/// Truncates the log as far as retained manifests allow. Call it without a lock that writes wait for. Failures are only logged: the
/// next flush retries.
///
/// On a remote store, an hour's slots may become due at once, so a job of their own deletes them.
pub(crate) async fn clean_log(namespace: &Arc<Namespace>) {
    let cleanup = async {
        let floor = release_blocks(namespace, RELEASED_MANIFESTS_MIN).await?;
        if floor > 0 && namespace.shared.bucket.kind() == StoreKind::Http {
            namespace
                .log_cleaner
                .floor
                .fetch_max(floor, Ordering::AcqRel);
            spawn_job(
                namespace,
                |handle| &handle.log_cleaner.job,
                |handle| delete_slots_step(handle).boxed(),
            );
            return Ok(());
        }
        delete_blocks_below(&namespace.shared, namespace.id(), floor)
            .await
            .map(drop)
    };
    warn_of_failure(namespace, cleanup.await);
}

/// Deletes the slots that are due. Returns `true` if more have become due meanwhile.
async fn delete_slots_step(namespace: &Arc<Namespace>) -> bool {
    let (shared, cleaner) = (&namespace.shared, &namespace.log_cleaner);
    let floor = cleaner.floor.load(Ordering::Acquire);
    let deletion = delete_blocks_below(shared, namespace.id(), floor);
    let Some(outcome) = shared.shutdown.unless_triggered(deletion).await else {
        return cleaner.job.end_step(false);
    };
    warn_of_failure(namespace, outcome.map(drop));
    cleaner
        .job
        .end_step(cleaner.floor.load(Ordering::Acquire) > floor)
}

fn warn_of_failure(namespace: &Namespace, outcome: Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(namespace = %namespace.name, error = %error.chain(), "log cleanup failed");
    }
}

/// Deletes objects that the last flush left because of the grace period, history retention or a crash, since an idle
/// namespace never flushes again. Costs at most one request if there is nothing to do.
pub(crate) async fn finish_log_cleanup(namespace: &Arc<Namespace>, state: &State) -> Result<()> {
    let bucket = &*namespace.shared.bucket;
    let keep_blocks = namespace.shared.options.keep_blocks;
    let only_state = std::slice::from_ref(state);
    if truncate::floor_below(only_state, state, keep_blocks)
        .is_some_and(|floor| floor >= state.floor)
    {
        return truncate_log(namespace, RELEASED_MANIFESTS_MIN).await;
    }
    if state.floor == 0 {
        return Ok(());
    }
    let prefix = path::wal_prefix(namespace.id());
    let first_slot = bucket.list(&prefix, None, Some(1)).await?;
    let first_slot = first_slot
        .first()
        .and_then(|listed| path::parse_slot(namespace.id(), &listed.key).ok());
    match first_slot {
        Some(slot) if slot.block < state.floor => {
            truncate_log(namespace, RELEASED_MANIFESTS_MIN).await
        }
        _ => Ok(()),
    }
}

/// Like `clean_log`, and waits until the slots are deleted. `min_released`: as for `release_blocks`.
pub(super) async fn truncate_log(namespace: &Arc<Namespace>, min_released: usize) -> Result<()> {
    let floor = release_blocks(namespace, min_released).await?;
    delete_blocks_below(&namespace.shared, namespace.id(), floor)
        .await
        .map(drop)
}

/// Commits a truncation, deletes obsolete manifests, and returns the block below which slots may be deleted. Releases at least
/// `min_released` manifests at a time, since each truncation costs a slot.
#[boxed]
async fn release_blocks(namespace: &Arc<Namespace>, min_released: usize) -> Result<u64> {
    let manifests = list_manifests(namespace).await?;
    let mut protected_states = Vec::with_capacity(MANIFESTS_KEPT + 1);
    for (seq, _) in &manifests {
        protected_states.extend(load_manifest(namespace, *seq).await?);
        if protected_states.len() == MANIFESTS_KEPT {
            break;
        }
    }
    let [newest, second] = protected_states.as_slice() else {
        return Ok(0);
    };
    let (newest, second) = (newest.seq, second.seq);
    let window = history_window(namespace, false).await?;
    let mut retained_seqs = window.retained(&manifests);
    let first_unerased_block = namespace.view().state.first_unerased_block();
    let first_block = first_unerased_block.max(first_block_within_limit(namespace).await?);
    // No manifest precedes the earliest retained states, so they are replayed from the first slot.
    let needs_whole_log = window.n_young(&manifests) == manifests.len()
        && first_block == 0
        && namespace.view().state.floor == 0;
    if needs_whole_log && retained_seqs.len() == manifests.len() {
        return Ok(0);
    }
    // The manifests in between need no more of the log than the oldest does.
    while let Some(oldest_seq) = retained_seqs
        .last()
        .filter(|oldest_seq| **oldest_seq < second)
    {
        if let Some(oldest_state) = load_manifest(namespace, *oldest_seq).await?
            && oldest_state
                .blocks
                .first()
                .is_none_or(|block| block.number >= first_block)
        {
            protected_states.push(oldest_state);
            break;
        }
        retained_seqs.pop();
    }
    if needs_whole_log {
        protected_states.clear();
    }
    let mut retained_seqs: BTreeSet<WalSeq> = retained_seqs.into_iter().collect();
    retained_seqs.extend([newest, second]);
    let obsolete_seqs = manifests.iter().map(|(seq, _)| *seq);
    let obsolete_seqs = obsolete_seqs.filter(|seq| *seq < second && !retained_seqs.contains(seq));
    let obsolete_seqs: Vec<WalSeq> = obsolete_seqs.collect();
    let floor = append_truncation(
        namespace,
        &protected_states,
        &retained_seqs,
        &obsolete_seqs,
        min_released,
    );
    let floor = floor.await?;
    delete_manifests(namespace, obsolete_seqs.into_iter()).await?;
    floor_past_grace(namespace, floor).await
}

/// The oldest block that the limit on the log's size leaves to history.
async fn first_block_within_limit(namespace: &Namespace) -> Result<u64> {
    let (id, max_bytes) = (namespace.id(), namespace.shared.options.max_log_bytes);
    if max_bytes == 0 {
        return Ok(0);
    }
    let listing = namespace
        .shared
        .bucket
        .list(&path::wal_prefix(id), None, None)
        .await?;
    let slots = listing.iter().filter_map(|object| {
        Some((
            path::parse_slot(id, &object.key).ok()?.block,
            object.size_bytes,
        ))
    });
    Ok(truncate::first_block_within(
        &slots.collect::<Vec<_>>(),
        max_bytes,
    ))
}

/// Appends a truncation if blocks or enough manifests can be released, and returns the first retained block. If `protected_states` is
/// empty, only manifests are released.
async fn append_truncation(
    namespace: &Arc<Namespace>,
    protected_states: &[State],
    retained_seqs: &BTreeSet<WalSeq>,
    obsolete_seqs: &[WalSeq],
    min_released: usize,
) -> Result<u64> {
    let mut guard = namespace.lock_log().await;
    let log = guard.get_live().await?;
    let state = Arc::clone(&log.state);
    let n_unerased_blocks = (state.blocks.last()).map_or(0, |block| {
        (block.number + 1).saturating_sub(state.first_unerased_block())
    });
    let keep_blocks = namespace.shared.options.keep_blocks.min(n_unerased_blocks);
    let floor = truncate::floor_below(protected_states, &state, keep_blocks);
    let floor = floor.filter(|floor| *floor >= state.floor);
    let n_released = obsolete_seqs
        .iter()
        .filter(|seq| state.retains(**seq))
        .count();
    if floor.is_none() && n_released < min_released {
        return Ok(state.floor);
    }
    let retained_seqs = retained_seqs.iter().copied().collect();
    let entry = Entry::Truncate {
        floor,
        retained: retained_seqs,
    };
    match append_plain(namespace, &mut guard, entry).await? {
        // The next flush tries again.
        AppendAttempt::Again => Ok(state.floor),
        AppendAttempt::Committed(..) => {
            drop(guard);
            let state = Arc::clone(&namespace.view().state);
            // A truncation is often the last entry of an idle namespace. Each slot after the hint costs its cold queries a round trip.
            refresh_hint(namespace, &state).await;
            Ok(state.floor)
        }
    }
}

/// Returns the highest floor older than the grace period, or 0. `floor` is the current floor.
///
/// A floor's age comes from its marker, which is written after the floor is committed, so no node has to keep running or keep the
/// namespace open meanwhile. Each floor has its own marker: if a new floor restarted the wait, a busy log would never
/// shrink.
async fn floor_past_grace(namespace: &Namespace, floor: u64) -> Result<u64> {
    let bucket = &*namespace.shared.bucket;
    if bucket.kind() != StoreKind::Http || floor == 0 {
        return Ok(floor);
    }
    let now = namespace.shared.confirmed_time().await?;
    let prefix = path::floor_prefix(namespace.id());
    let listing = bucket.list(&prefix, None, None).await?;
    let parse_marker = |object: ListEntry| match path::parse_floor(namespace.id(), &object.key) {
        Ok((marked_floor, _)) => Some((
            marked_floor,
            truncate::age_ms(object.last_modified, now),
            object.key,
        )),
        Err(error) => skip_unrecognized(namespace, &error),
    };
    let markers: Vec<(u64, u64, String)> = listing.into_iter().filter_map(parse_marker).collect();
    let (newest, grace_ms) = (markers.last(), log_grace_ms(&namespace.shared));
    if newest.is_none_or(|(newest, age_ms, _)| {
        *newest < floor && *age_ms >= grace_ms / FLOOR_MARKERS_MAX
    }) {
        // If the marker is not created, the next flush retries.
        // Earlier releases take the age from the key.
        let since = namespace.shared.store_time_or_own().await?.max(now);
        let key = path::floor(namespace.id(), floor, since);
        bucket.create(&key, Bytes::new()).await?;
    }
    let is_past_grace = |(marked_floor, age_ms, _): &&(u64, u64, String)| {
        *marked_floor <= floor && *age_ms >= grace_ms
    };
    let safe_floor = markers.iter().rev().find(is_past_grace);
    let safe_floor = safe_floor.map_or(0, |(marked_floor, ..)| *marked_floor);
    let obsolete_markers = markers
        .into_iter()
        .filter(|(marked_floor, ..)| *marked_floor < safe_floor);
    delete_objects(
        &namespace.shared,
        obsolete_markers.map(|(.., key)| key).collect(),
    )
    .await?;
    Ok(safe_floor)
}

/// Empties the slots below a truncated block that a remote store must keep for the grace period.
///
/// Each stays occupied, so that no stalled writer takes it. Readers know it for a truncated one.
pub(crate) async fn erase_slots_below(
    shared: &NodeState,
    id: NamespaceId,
    floor: u64,
) -> Result<()> {
    let erased_slot = Bytes::from(codec::erased_slot());
    let listing = shared
        .bucket
        .list(&path::wal_prefix(id), None, None)
        .await?;
    let is_due = |object: &ListEntry| {
        object.size_bytes != erased_slot.len() as u64
            && path::parse_slot(id, &object.key).is_ok_and(|slot| slot.block < floor)
    };
    let keys = Vec::from_iter(listing.into_iter().filter(is_due).map(|slot| slot.key));
    let erase = |key: String| {
        let bytes = erased_slot.clone();
        async move { shared.bucket.put(&key, bytes).await }
    };
    remove_each(shared, keys, erase).await
}

/// The grace period of truncated slots on an HTTP store.
pub(crate) fn log_grace_ms(shared: &NodeState) -> u64 {
    if shared.bucket.provider() == Some(Provider::Azure) {
        AZURE_LOG_GRACE_MS
    } else {
        LOG_GRACE_MS
    }
}

/// Deletes the blocks below `floor`, and returns the number of slots deleted.
pub(crate) async fn delete_blocks_below(
    shared: &NodeState,
    id: NamespaceId,
    floor: u64,
) -> Result<u64> {
    let prefix = path::wal_prefix(id);
    let mut start_after: Option<String> = None;
    let mut n_deleted = 0;
    let mut has_more = floor > 0;
    while has_more {
        let page = shared
            .bucket
            .list(&prefix, start_after.as_deref(), Some(SLOTS_PER_REQUEST));
        let page = page.await?;
        start_after = page.last().map(|object| object.key.clone());
        let is_page_full = page.len() == SLOTS_PER_REQUEST;
        let deletion = delete_listed_blocks(shared, id, page, floor).await?;
        n_deleted += deletion.n_slots;
        has_more = is_page_full && deletion.is_whole;
    }
    Ok(n_deleted)
}

/// The result of deleting listed slots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SlotDeletion {
    pub(crate) n_slots: u64,
    /// Whether all listed slots are gone.
    is_whole: bool,
}

/// Deletes the listed slots below the block `floor`, in ascending order of blocks. Each head is confirmed gone before the
/// rest of its block, so an existing head proves that no later slot has been deleted.
pub(crate) async fn delete_listed_blocks(
    shared: &NodeState,
    id: NamespaceId,
    listing: Vec<ListEntry>,
    floor: u64,
) -> Result<SlotDeletion> {
    let bucket = &*shared.bucket;
    let mut blocks: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for object in listing {
        match path::parse_slot(id, &object.key) {
            Ok(slot) => blocks.entry(slot.block).or_default().push(object.key),
            Err(error) => {
                tracing::warn!(namespace_id = %id, error = %error.chain(), "skipping unrecognized object");
            }
        }
    }
    let mut deletion = SlotDeletion {
        n_slots: 0,
        is_whole: blocks.split_off(&floor).is_empty(),
    };
    for (block, mut keys) in blocks {
        let head = path::slot(id, SlotName { block, idx: 0 });
        bucket.delete(&head).await?;
        if let GetOutcome::Found(_) = bucket.get_range(&head, 0..1).await? {
            deletion.is_whole = false;
            break;
        }
        let delete_failpoint = failpoint::reach(FailPoint::DeleteLogBlock);
        if delete_failpoint.before().await.is_some() {
            return Err(Error::unavailable("failpoint t2"));
        }
        deletion.n_slots += keys.len() as u64;
        keys.retain(|key| *key != head);
        delete_objects(shared, keys).await?;
        if delete_failpoint.after().await.is_some() {
            return Err(Error::outcome_unknown("failpoint t2"));
        }
    }
    Ok(deletion)
}
