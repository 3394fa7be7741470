//! The holders of objects besides a namespace's own states: its snapshots, and the pin on its source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::snapshot::{change_snapshots, contended_error};
use crate::error::{Code, Result};
use crate::lsm::State;
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::lsm::state::Lifecycle;
use crate::manifest::{self, LoadOptions, pins};
use crate::namespace::Namespace;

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
