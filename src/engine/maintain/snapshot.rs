//! Snapshots and restores in place.
//!
//! A snapshot names a manifest, which keeps its objects from garbage collection. The manifest is written first, and the entry
//! commits only while the log still references all of its objects.

use std::sync::Arc;

use futures::stream::{self, StreamExt};

use super::collect::consider_collection;
use super::commit::{commit_notes, commit_with};
use super::erasure::{VectorIndexes, check_unerased, rewrite_before_checkpoint};
use super::flush::flush;
use super::holders::{change_snapshots, contended_error};
use super::manifests::{create_manifest, delete_manifests, put_manifest};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::lsm::notes::NoteChanges;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Checkpoint, Entry, RestoreSource, Snapshot, State};
use crate::namespace::{HistoryBudget, Namespace, not_found, read_only, snapshot_in};
use crate::types::{WalSeq, limits};

/// Attempts when the schema or the segments change at the wrong moment.
const SNAPSHOT_ATTEMPTS_MAX: u32 = 8;
/// Manifests read at once.
const READ_CONCURRENCY: usize = 16;

/// Flushes if necessary, and returns a checkpoint of all writes acknowledged before this call, with the state it comes from.
///
/// Errors: as `flush`. Cancel safe when run on its own task.
pub(crate) async fn checkpoint(namespace: &Arc<Namespace>) -> Result<(Checkpoint, Arc<State>)> {
    for _ in 0..SNAPSHOT_ATTEMPTS_MAX {
        let unflushed_view = namespace.live_view().await?;
        let mut view = Arc::clone(&unflushed_view);
        if view.first_unflushed_seq().is_some() {
            flush(namespace).await?;
            view = namespace.view();
        }
        // Writes during the flush are left out, so neither the schema nor a load may come after the first of them.
        let seq = match view.first_unflushed_seq() {
            None => view.seq,
            Some(first_unflushed_seq)
                if first_unflushed_seq > unflushed_view.seq
                    && view.schema == unflushed_view.schema
                    && view.state.loaded_at < Some(first_unflushed_seq) =>
            {
                WalSeq(first_unflushed_seq.0 - 1)
            }
            Some(_) => continue,
        };
        return Ok((Checkpoint::of(&view.state, seq), Arc::clone(&view.state)));
    }
    Err(contended_error(namespace))
}

/// Creates a snapshot; with `may_replace`, also over one of the same name.
///
/// Errors: `Conflict` if the name is taken; `InvalidRequest` at the limit; `QuotaExceeded`; as `checkpoint`.
pub(crate) async fn create_snapshot(
    namespace: &Arc<Namespace>,
    name: &str,
    may_replace: bool,
) -> Result<Snapshot> {
    let check_name = |state: &State| {
        if may_replace {
            Ok(())
        } else {
            check_vacancy(namespace, state, name)
        }
    };
    if namespace.shared.options.erasure_deadline.is_some() {
        // A name that is taken must not cost a rewrite.
        check_name(&namespace.live_view().await?.state)?;
        rewrite_before_checkpoint(namespace, VectorIndexes::Kept).await?;
    }
    for _ in 0..SNAPSHOT_ATTEMPTS_MAX {
        let (checkpoint, flushed_state) = checkpoint(namespace).await?;
        check_name(&flushed_state)?;
        // The snapshots of merges take no room.
        let budget = namespace.shared.quotas.history_budget(&namespace.name);
        let budget = budget.filter(|_| !may_replace);
        let has_budget = budget.is_some();
        if let Some(budget) = budget {
            check_quota(namespace, budget, &flushed_state, &checkpoint).await?;
        }
        create_manifest(&namespace.shared, namespace.id(), &flushed_state).await?;
        let snapshot = Snapshot {
            seq: checkpoint.seq,
            manifest: flushed_state.seq,
            created_at: namespace.shared.clock.now(),
            rows: checkpoint.rows(),
        };
        let commit_result = change_snapshots(namespace, |state| {
            check_name(state)?;
            let is_intact = state.covers(&checkpoint) && !state.has_released(snapshot.manifest);
            let is_counted = !has_budget || state.snapshots == flushed_state.snapshots;
            Ok((is_intact && is_counted).then(|| [(name.to_owned(), Some(snapshot))].into()))
        });
        if commit_result.await? {
            return Ok(snapshot);
        }
    }
    Err(contended_error(namespace))
}

/// Checks that the snapshots of `state` leave room for one more. Errors: `QuotaExceeded`; as `snapshot_state`.
async fn check_quota(
    namespace: &Arc<Namespace>,
    mut budget: HistoryBudget,
    state: &State,
    checkpoint: &Checkpoint,
) -> Result<()> {
    let snapshots = state.snapshots.iter();
    let counted_snapshots: Vec<Snapshot> = snapshots
        .filter(|(name, _)| *name != MERGE_BASE && !is_merge_head(name))
        .map(|(_, snapshot)| *snapshot)
        .collect();
    let mut states = stream::iter(counted_snapshots)
        .map(|snapshot| namespace.snapshot_state(snapshot))
        .buffered(READ_CONCURRENCY);
    while let Some(snapshot_state) = states.next().await {
        match snapshot_state {
            // Deleted meanwhile.
            Err(error) if error.code() == Code::StateNotRetained => {}
            snapshot_state => budget.add(&snapshot_state?.segments),
        }
    }
    budget.admit("snapshots", checkpoint)
}

fn check_vacancy(namespace: &Namespace, state: &State, name: &str) -> Result<()> {
    if state.snapshots.contains_key(name) {
        let message = format!(
            "namespace `{}` already has a snapshot `{name}`",
            namespace.name
        );
        return Err(Error::new(
            ErrorKind::Conflict,
            Code::SnapshotExists,
            message,
        ));
    }
    if state.snapshots.len() < limits::SNAPSHOTS_MAX {
        Ok(())
    } else {
        Err(Error::invalid(format!(
            "namespace `{}` has the maximum of {} snapshots: delete one first",
            namespace.name,
            limits::SNAPSHOTS_MAX
        )))
    }
}

/// Deletes a snapshot. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
pub(crate) async fn delete_snapshot(namespace: &Arc<Namespace>, name: &str) -> Result<()> {
    let snapshot = snapshot_in(&namespace.live_view().await?.state, &namespace.name, name)?;
    let remove = |state: &State| {
        snapshot_in(state, &namespace.name, name).map(|_| Some([(name.to_owned(), None)].into()))
    };
    change_snapshots(namespace, remove).await?;
    consider_collection(namespace);
    if let Err(error) = delete_manifests(namespace, [snapshot.manifest].into_iter()).await {
        tracing::warn!(namespace = %namespace.name, error = %error.chain(), "manifest of a deleted snapshot is left to the next flush");
    }
    Ok(())
}

/// Checks that a state accepts changes to its documents. Errors: `NotFound`; `InvalidRequest` if it is read-only.
pub(crate) fn check_writable(namespace: &Namespace, state: &State) -> Result<()> {
    match state.life {
        Lifecycle::Live if state.settings().read_only => Err(read_only()),
        Lifecycle::Live => Ok(()),
        Lifecycle::Dropped | Lifecycle::Reaped => Err(not_found(&namespace.name)),
    }
}

/// Replaces all documents and the schema in one commit, and returns its position.
///
/// Errors: as `check_writable` and `commit_with`; `Unavailable` if `source` no longer holds the objects; `Conflict` if documents
/// were erased after `erasure_limit`. `own_seq` is the position of the checkpoint, if that comes from this incarnation.
pub(crate) async fn restore(
    namespace: &Arc<Namespace>,
    source: RestoreSource,
    checkpoint: &Checkpoint,
    own_seq: Option<WalSeq>,
    erasure_limit: Option<WalSeq>,
) -> Result<WalSeq> {
    let check = |state: &State| {
        check_writable(namespace, state)?;
        erasure_limit.map_or(Ok(()), |seq| check_unerased(namespace, state, seq))
    };
    // A merge of this namespace into its source could pass on the erased documents that come back.
    let erasure_notes = |state: &State| {
        if state.may_have_erased_since(own_seq) {
            state.forget_shared_erasures()
        } else {
            NoteChanges::new()
        }
    };
    check(&namespace.live_view().await?.state)?;
    commit_notes(namespace, |state| {
        // A later merge of a branch must tell the attributes that this takes away from dropped ones.
        let mut notes = state.notes_for_restore(source, checkpoint);
        notes.extend(erasure_notes(state));
        notes
    })
    .await?;
    let commit_result = commit_with(namespace, |state, batch| {
        check(state)?;
        let is_possible = state.can_restore(source) && erasure_notes(state).is_empty();
        let checkpoint = checkpoint.clone();
        Ok(is_possible.then_some(Entry::Restore {
            batch,
            source,
            checkpoint,
        }))
    });
    let seq = commit_result
        .await?
        .ok_or_else(|| contended_error(namespace))?;
    put_manifest(namespace, &namespace.view().state).await;
    consider_collection(namespace);
    Ok(seq)
}
