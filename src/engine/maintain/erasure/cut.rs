//! The second half of an erasure: ends the history before the last round, and removes what only that history held.

use std::sync::Arc;

use super::{ErasureWork, commit_step};
use crate::boxed;
use crate::error::Result;
use crate::format::record::{self, Hint};
use crate::format::{manifest as codec, path};
use crate::lsm::erasure::{ErasureStep, Round};
use crate::maintain::collect::collect;
use crate::maintain::flush::flush_through;
use crate::maintain::holders::contended_error;
use crate::maintain::manifests::{list_manifests, put_manifest};
use crate::maintain::truncate::{erase_slots_below, truncate_log};
use crate::manifest::{self, LoadOptions};
use crate::namespace::Namespace;
use crate::store::StoreKind;

/// Attempts when truncations lose their slots, or manifests are not written.
const ATTEMPTS_MAX: u32 = 8;

/// Removes all that predates the last round, except what snapshots and branches hold. Only reads if nothing is left, so a repetition
/// also finds what a stalled node has written late.
///
/// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`, `Corrupted`. Cancel safe when run on its own task.
#[boxed]
pub(crate) async fn cut_history(
    namespace: &Arc<Namespace>,
    rewritten: &mut ErasureWork,
) -> Result<()> {
    let erasure = namespace.live_view().await?.state.erasure;
    let Some(round) = erasure.and_then(|erasure| erasure.round) else {
        return Ok(());
    };
    truncate_before(namespace, round).await?;
    let shared = &namespace.shared;
    if shared.bucket.kind() == StoreKind::Http {
        erase_slots_below(shared, namespace.id(), round.next_block).await?;
    } else {
        crate::maintain::delete_blocks_below(shared, namespace.id(), round.next_block).await?;
    }
    renew_copies(namespace, round).await?;
    for folder in [
        path::all_of(namespace.id()),
        path::name_prefix(&namespace.name),
    ] {
        shared.bucket.remove_abandoned_writes(&folder).await?;
    }
    loop {
        let report = collect(namespace, false).await?;
        rewritten.deleted_files += report.objects;
        if report.objects + report.released == 0 {
            break;
        }
    }
    // A past state is replayed from a manifest, and the first that stays comes some entries after the seal.
    let state = Arc::clone(&namespace.view().state);
    let retained_seqs = namespace.retained_seqs(&state).await?;
    rewritten.history_seq = retained_seqs.first().copied().unwrap_or(state.seq);
    Ok(())
}

/// Truncates the log up to a round's seal, and deletes the earlier manifests.
async fn truncate_before(namespace: &Arc<Namespace>, round: Round) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let state = Arc::clone(&namespace.live_view().await?.state);
        let manifests = list_manifests(namespace).await?;
        let is_obsolete = |(seq, _): &(_, _)| *seq <= round.sealed_seq && !state.is_pinned(*seq);
        if state.floor >= round.next_block
            && state.history_seq() >= round.sealed_seq
            && !manifests.iter().any(is_obsolete)
        {
            return Ok(());
        }
        // Another server may have sealed a later round, to which the cut then applies.
        let last_round = state.erasure.and_then(|erasure| erasure.round);
        flush_through(namespace, last_round.unwrap_or(round).sealed_seq).await?;
        commit_step(namespace, ErasureStep::Cut).await?;
        // A truncation needs two manifests after the seal.
        put_manifest(namespace, &namespace.view().state).await;
        truncate_log(namespace, 1).await?;
    }
    Err(contended_error(namespace))
}

/// Replaces the advisory copies of the manifest if one predates a round: the statistics of segments hold ids and values.
async fn renew_copies(namespace: &Namespace, round: Round) -> Result<()> {
    let (bucket, id) = (&*namespace.shared.bucket, namespace.id());
    let (head_key, hint_key) = (path::head(id), path::name_hint(&namespace.name));
    let (head, hint) = futures::try_join!(bucket.get(&head_key), bucket.get(&hint_key))?;
    let is_head_new = head.into_bytes().is_none_or(|bytes| {
        codec::decode(&head_key, None, &bytes).is_ok_and(|state| state.seq > round.sealed_seq)
    });
    let is_hint_new = hint.into_bytes().is_none_or(|bytes| {
        record::decode::<Hint>(&hint_key, &bytes)
            .is_ok_and(|hint| hint.namespace == id && hint.state.seq > round.sealed_seq)
    });
    if is_head_new && is_hint_new {
        return Ok(());
    }
    match manifest::load_newest(bucket, id, LoadOptions::ANY)
        .await?
        .states
    {
        Some((state, _)) => manifest::put_copies(bucket, id, &namespace.name, &state).await,
        None => Err(contended_error(namespace)),
    }
}
