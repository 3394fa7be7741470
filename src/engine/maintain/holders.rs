//! The holders of objects besides a namespace's own states: its snapshots, and the pin on its source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::commit::commit_with;
use crate::error::{Code, Error, Result};
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, Snapshot, State};
use crate::manifest::{self, LoadOptions, pins};
use crate::namespace::{Namespace, not_found};

/// The objects that a branch holds of its source; none for any other namespace.
pub(super) async fn borrowed_objects(
    namespace: &Namespace,
    state: &State,
) -> Result<BTreeSet<String>> {
    match &state.parent {
        Some(parent) => {
            pins::read(&*namespace.shared.bucket, parent.namespace, namespace.id()).await
        }
        None => Ok(BTreeSet::new()),
    }
}

/// Removes from `orphans` the objects of the snapshots of `state`.
///
/// Errors: `Unavailable` if one was deleted meanwhile, since a restore may have made its objects live again before that.
pub(super) async fn exclude_snapshots(
    namespace: &Arc<Namespace>,
    state: &State,
    orphans: &mut BTreeMap<String, u64>,
) -> Result<()> {
    for snapshot in state.snapshots.values() {
        if orphans.is_empty() {
            break;
        }
        let snapshot_state =
            namespace
                .snapshot_state(*snapshot)
                .await
                .map_err(|error| match error.code() {
                    Code::StateNotRetained => contended_error(namespace),
                    _ => error,
                })?;
        for object in snapshot_state.objects() {
            orphans.remove(&object.path);
        }
    }
    Ok(())
}

/// Deletes the snapshots that a branch keeps for merges, once its source is gone for good.
pub(super) async fn release_merge_base(namespace: &Arc<Namespace>, state: &State) -> Result<()> {
    let is_merge_snapshot = |name: &&String| *name == MERGE_BASE || is_merge_head(name);
    let names: Vec<&String> = state.snapshots.keys().filter(is_merge_snapshot).collect();
    let Some(parent) = state.parent.as_ref().filter(|_| !names.is_empty()) else {
        return Ok(());
    };
    let parent_manifest = manifest::load_newest(
        &*namespace.shared.bucket,
        parent.namespace,
        LoadOptions::ANY,
    )
    .await?;
    if parent_manifest
        .states
        .is_some_and(|(source, _)| source.life == Lifecycle::Reaped)
    {
        change_snapshots(namespace, |_| {
            Ok(Some(
                names
                    .iter()
                    .map(|name| (String::clone(name), None))
                    .collect(),
            ))
        })
        .await?;
    }
    Ok(())
}

/// Commits the changes that `decide` derives from the newest state; `false` if it returns none. Errors: as `commit_with`.
pub(crate) async fn change_snapshots(
    namespace: &Arc<Namespace>,
    decide: impl Fn(&State) -> Result<Option<BTreeMap<String, Option<Snapshot>>>> + Send + Sync,
) -> Result<bool> {
    let commit_result = commit_with(namespace, |state, batch| match state.life {
        Lifecycle::Live => Ok(decide(state)?.map(|changes| Entry::Snapshots { batch, changes })),
        Lifecycle::Dropped | Lifecycle::Reaped => Err(not_found(&namespace.name)),
    });
    Ok(commit_result.await?.is_some())
}

/// The error for work that other commits kept invalidating.
pub(crate) fn contended_error(namespace: &Namespace) -> Error {
    Error::unavailable(format!(
        "other requests changed namespace `{}` while this one depended on it: try again",
        namespace.name
    ))
    .with_retry_after_ms(1_000)
}
