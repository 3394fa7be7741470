//! Deleting and undeleting namespaces.
//!
//! A delete commits a `Drop` entry, marks the namespace for the reaper, then writes the record that frees the name. An
//! undelete writes the record that restores the name, then commits `Undrop`. `lsm::naming` finds the missing step after a
//! crash, and explains why a name never resolves to two live namespaces.
//!
//! An undelete passes over the incarnations that are reaped. That state is final, and its record fails if the name has changed
//! meanwhile, so it restores the last one that can be.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::name::{self, NameBinding, UNDELETE_DEPTH};
use super::{Attempt, Catalog};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::live;
use crate::format::record::NameRecord;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::maintain;
use crate::namespace::{Namespace, View, admit_creation, not_found, purge_marker_time};
use crate::store::Ownership;
use crate::types::lock::Mutex;
use crate::types::quota::Footprint;
use crate::types::{NamespaceId, NamespaceName, Timestamp};

/// Incarnations opened at once.
const OPEN_CONCURRENCY: usize = 16;

impl Catalog {
    /// Drops a namespace and frees its name. After a purge, no undelete succeeds.
    ///
    /// Errors: `NotFound` if already dropped; `OutcomeUnknown` also if a purge has left the namespace only dropped.
    pub(crate) async fn drop_namespace(
        self: &Arc<Self>,
        namespace: &Arc<Namespace>,
        purge: bool,
    ) -> Result<()> {
        let last_live_state = drop_log(namespace).await?;
        self.forget(namespace);
        let (id, name) = (namespace.id(), &namespace.name);
        let next_record = namespace.binding_record(&last_live_state) + 1;
        let marker_time = purge.then(|| purge_marker_time(&last_live_state));
        let freeing = self.free_name(name, id, next_record, marker_time).await;
        if let Some(marker_time) = marker_time {
            let ending = async {
                freeing?;
                self.end_purged_log(namespace, marker_time).await
            };
            ending
                .await
                .map_err(|error| unfinished_purge_error(name, error))?;
        } else if let Err(error) = freeing {
            // The drop is committed and the record only frees the name. The next open completes this step.
            let error = error.chain();
            tracing::warn!(namespace = %name, error, "name record of a dropped namespace was not written");
        }
        let max_bytes = self.shared.quotas.for_name(name).max_storage_bytes;
        if let Some(max_bytes) = max_bytes {
            let keeps_little = purge || is_small(&namespace.view(), max_bytes);
            let purging = self.purge_predecessors(namespace, next_record, keeps_little);
            if let Err(error) = purging.await {
                let error = error.chain();
                tracing::warn!(namespace = %name, error, "earlier dropped namespace is left to its grace period");
            }
        }
        if purge || max_bytes.is_some() {
            self.reap_soon();
        }
        Ok(())
    }

    /// Makes one attempt to purge the namespace last dropped under a free name. A repetition must not reach an earlier one.
    ///
    /// Errors: `NotFound` if there is none, or it is reaped; as `drop_namespace`.
    #[boxed]
    pub(crate) async fn try_purge_dropped(
        self: &Arc<Self>,
        name: &NamespaceName,
    ) -> Result<Attempt<()>> {
        let bucket = &*self.shared.bucket;
        let next_record = match name::resolve(bucket, name).await? {
            NameBinding::Live { .. } => return Ok(Attempt::Again),
            NameBinding::Nothing { next_record: 1 } => return Err(not_found(name)),
            NameBinding::Nothing { next_record } => next_record,
        };
        let id = name::read_dropped_incarnation(bucket, name, next_record - 1).await?;
        let namespace = self.open_incarnation(name, id, 0).await?;
        let Some(state) = dropped_state(&namespace, next_record).await? else {
            return Ok(Attempt::Again);
        };
        if state.life == Lifecycle::Reaped {
            return Err(not_found(name));
        }
        let marker_time = purge_marker_time(&state);
        let ending = async {
            self.shared.mark_dropped(id, Some(marker_time)).await?;
            self.end_purged_log(&namespace, marker_time).await
        };
        ending
            .await
            .map_err(|error| unfinished_purge_error(name, error))?;
        self.reap_soon();
        Ok(Attempt::Done(()))
    }

    /// Leaves a name only one large dropped incarnation, or it could hold any multiple of its storage quota. `record` has dropped
    /// `namespace`. If that keeps little, as after a stray write, all are spared that an undelete can still reach.
    async fn purge_predecessors(
        &self,
        namespace: &Namespace,
        record: u64,
        keeps_little: bool,
    ) -> Result<()> {
        let bucket = &*self.shared.bucket;
        let name = &namespace.name;
        let reads = name::last_drop_records(1..record, UNDELETE_DEPTH)
            .into_iter()
            .map(|number| name::read_dropped_incarnation(bucket, name, number));
        let earlier_ids = future::try_join_all(reads).await?;
        // The record itself counts towards the depth.
        let n_spared = if keeps_little { UNDELETE_DEPTH - 1 } else { 0 };
        let mut ids = BTreeSet::from_iter(earlier_ids.iter().copied());
        for id in earlier_ids.into_iter().take(n_spared) {
            ids.remove(&id);
        }
        ids.remove(&namespace.id());
        self.mark_for_purge(name, ids, record).await
    }

    /// Ends the grace period of those incarnations that are dropped, and that no record after `record` has restored.
    #[boxed]
    pub(super) async fn mark_for_purge(
        &self,
        name: &NamespaceName,
        ids: BTreeSet<NamespaceId>,
        record: u64,
    ) -> Result<()> {
        let mark = |id: NamespaceId| async move {
            let state = match self.open_incarnation(name, id, 0).await {
                // The reaper could not read it either.
                Err(error)
                    if error.kind() == ErrorKind::Corrupted
                        || error.code() == Code::EncryptionKeyUnavailable =>
                {
                    return Ok(());
                }
                opened => Arc::clone(&opened?.view().state),
            };
            if state.life == Lifecycle::Dropped && state.restored_by() < record {
                let marker_time = purge_marker_time(&state);
                self.shared.mark_dropped(id, Some(marker_time)).await?;
            }
            Ok::<(), Error>(())
        };
        let marks = stream::iter(ids).map(mark);
        marks.buffer_unordered(OPEN_CONCURRENCY).try_collect().await
    }

    /// Completes a drop: writes the reaper's marker, then name record `next_record`.
    pub(super) async fn free_name(
        &self,
        name: &NamespaceName,
        id: NamespaceId,
        next_record: u64,
        marker_time: Option<Timestamp>,
    ) -> Result<()> {
        self.shared.mark_dropped(id, marker_time).await?;
        let drop_record = NameRecord::Dropped { namespace: id };
        name::put_record(&*self.shared.bucket, name, next_record, drop_record).await?;
        // A marker that stays only costs a listing some requests.
        let _ = self
            .shared
            .bucket
            .delete(&live::marker(name, next_record - 1))
            .await;
        Ok(())
    }

    /// Makes one attempt to restore the last dropped namespace of `name` that is not reaped, if it is within its quotas.
    pub(crate) async fn try_undelete(&self, name: &NamespaceName) -> Result<Attempt<()>> {
        let bucket = &*self.shared.bucket;
        if let Some(open) = self.find(name).await? {
            if open.current_view().await?.state.life == Lifecycle::Live {
                return Err(name_in_use_error(name));
            }
            return Ok(Attempt::Dropped(open));
        }
        let next_record = match name::resolve(bucket, name).await? {
            NameBinding::Live { .. } => return Ok(Attempt::Again),
            NameBinding::Nothing { next_record: 1 } => return Err(not_found(name)),
            NameBinding::Nothing { next_record } => next_record,
        };
        let Some(namespace) = self.open_last_unreaped(name, next_record).await? else {
            return Err(reaped_error(name));
        };
        let id = namespace.id();
        let Some(state) = dropped_state(&namespace, next_record).await? else {
            return Ok(Attempt::Again);
        };
        // The reaper may not have run yet.
        if self.is_grace_over(id).await? {
            return Err(reaped_error(name));
        }
        let quotas = self.shared.quotas.for_name(name);
        quotas.check_dimensions(&state.schema)?;
        if quotas.limits_size() {
            let footprint = namespace.footprint(&namespace.view()).await?;
            quotas.check_growth(Footprint::default(), footprint)?;
        }
        admit_creation(name, next_record, true).await?;
        name::mark_live(bucket, name, next_record).await?;
        let restore_record = NameRecord::Restored { namespace: id };
        if let Ownership::Other(_) =
            name::put_record(bucket, name, next_record, restore_record).await?
        {
            return Ok(Attempt::Again);
        }
        // The name is bound from here on. Only an earlier reap can undo that.
        match revive_log(&namespace, next_record).await {
            Ok(()) => Ok(Attempt::Done(())),
            Err(error) if error.code() == Code::NamespaceReaped => {
                self.free_name(name, id, next_record + 1, None).await?;
                Ok(Attempt::Again)
            }
            Err(error) => Err(Error::outcome_unknown(format!(
                "undelete of namespace `{name}` has begun, and will be finished by the next request to it"
            ))
            .with_source(error)),
        }
    }

    /// Opens the last incarnation that the name's present tenant has dropped before `next_record`, and that is not reaped.
    #[boxed]
    async fn open_last_unreaped(
        &self,
        name: &NamespaceName,
        next_record: u64,
    ) -> Result<Option<Arc<Namespace>>> {
        let first_record = self.last_retired_record(name).await?.saturating_add(1);
        for record in name::last_drop_records(first_record..next_record, UNDELETE_DEPTH) {
            let id = name::read_dropped_incarnation(&*self.shared.bucket, name, record).await?;
            let namespace = self.open_incarnation(name, id, next_record).await?;
            if namespace.view().state.life != Lifecycle::Reaped {
                return Ok(Some(namespace));
            }
        }
        Ok(None)
    }
}

/// Returns the state of a log that had no name before `next_record`, or `None` if it is live and the name must be resolved again.
async fn dropped_state(namespace: &Arc<Namespace>, next_record: u64) -> Result<Option<Arc<State>>> {
    let state = Arc::clone(&namespace.view().state);
    if state.life != Lifecycle::Live {
        return Ok(Some(state));
    }
    // Unless an undelete came first, one of format level 1 crashed halfway, leaving a live log without a name.
    if state.restored_by() < next_record {
        drop_unnamed(namespace, &state).await?;
    }
    Ok(None)
}

/// Whether as many such namespaces as an undelete can reach would fit a storage quota together.
fn is_small(view: &View, max_bytes: u64) -> bool {
    let segments = view.state.segments.iter();
    let stored_bytes: u64 = segments.map(|segment| segment.live_bytes()).sum();
    view.state.snapshots.is_empty()
        && stored_bytes + view.tail.live_bytes <= max_bytes / UNDELETE_DEPTH as u64
}

/// Commits `Drop` and returns the last live state. Errors: `NotFound` if already dropped.
async fn drop_log(namespace: &Arc<Namespace>) -> Result<State> {
    let last_live_state = Mutex::new(None);
    let drop_commit = maintain::commit_with(namespace, |state, batch| {
        if state.life != Lifecycle::Live {
            return Err(not_found(&namespace.name));
        }
        *last_live_state.lock() = Some(state.clone());
        Ok(Some(Entry::Drop { batch }))
    });
    drop_commit.await?;
    last_live_state
        .into_inner()
        .ok_or_else(|| not_found(&namespace.name))
}

/// Drops an unnamed log if it is unchanged since `expected_state`. Returns whether it did.
pub(super) async fn drop_unnamed(
    namespace: &Arc<Namespace>,
    expected_state: &State,
) -> Result<bool> {
    let drop_commit = maintain::commit_with(namespace, |state, batch| {
        let is_state_unchanged = state.seq == expected_state.seq && state.life == Lifecycle::Live;
        Ok(is_state_unchanged.then_some(Entry::Drop { batch }))
    });
    Ok(drop_commit.await?.is_some())
}

/// Commits `Undrop` for an existing name record. Idempotent.
///
/// Errors: `Gone` with code `namespace_reaped`; `Unavailable`; `OutcomeUnknown`.
pub(super) async fn revive_log(namespace: &Arc<Namespace>, record: u64) -> Result<()> {
    let revive_commit = maintain::commit_with(namespace, |state, _| match state.life {
        // Already restored, regardless of what happened since.
        _ if state.restored_by() >= record => Ok(None),
        Lifecycle::Reaped => Err(reaped_error(&namespace.name)),
        Lifecycle::Dropped => Ok(Some(Entry::Undrop {
            record: Some(record),
        })),
        Lifecycle::Live => Ok(None),
    });
    revive_commit.await.map(drop)
}

pub(super) fn exists_error(name: &NamespaceName) -> Error {
    conflict_error(name, format!("namespace `{name}` already exists"))
}

/// The error of an undelete. A write after a mistaken deletion is the usual cause.
fn name_in_use_error(name: &NamespaceName) -> Error {
    let message = format!(
        "namespace `{name}` already exists: to restore an earlier one, stop its writers, delete the present one with `?purge=true` or `--purge`, \
         then undelete"
    );
    conflict_error(name, message)
}

fn conflict_error(name: &NamespaceName, message: String) -> Error {
    Error::new(ErrorKind::Conflict, Code::NamespaceExists, message)
        .with_fact(Fact::Namespace(name.to_string()))
}

fn unfinished_purge_error(name: &NamespaceName, cause: Error) -> Error {
    let message =
        format!("namespace `{name}` was deleted, but perhaps not permanently: purge it again");
    Error::outcome_unknown(message).with_source(cause)
}

fn reaped_error(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::Gone,
        Code::NamespaceReaped,
        format!(
            "namespace `{name}` was purged, or its undelete period is over: its documents are gone"
        ),
    )
    .with_fact(Fact::Namespace(name.to_string()))
}
