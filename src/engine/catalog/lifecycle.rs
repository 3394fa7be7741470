//! Deleting and undeleting namespaces.
//!
//! A delete commits a `Drop` entry, marks the namespace for the reaper, then writes the record that frees the name. An
//! undelete writes the record that restores the name, then commits `Undrop`. `lsm::naming` finds the missing step after a
//! crash, and explains why a name never resolves to two live namespaces.

use std::sync::Arc;

use super::name::{self, NameBinding};
use super::{Attempt, Catalog};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::record::NameRecord;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::maintain;
use crate::namespace::{Namespace, admit_creation, not_found, purge_marker_time};
use crate::store::Ownership;
use crate::types::lock::Mutex;
use crate::types::quota::{Footprint, Quotas};
use crate::types::{NamespaceId, NamespaceName, Timestamp};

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
            ending.await.map_err(|error| {
                let message = format!("namespace `{name}` was deleted, but perhaps not permanently: undelete it, and purge it again");
                Error::outcome_unknown(message).with_source(error)
            })?;
        } else if let Err(error) = freeing {
            // The drop is committed and the record only frees the name. The next open completes this step.
            let error = error.chain();
            tracing::warn!(namespace = %name, error, "name record of a dropped namespace was not written");
        }
        let has_storage_quota = self
            .shared
            .quotas
            .for_name(name)
            .max_storage_bytes
            .is_some();
        if has_storage_quota
            && let Err(error) = self.purge_predecessor(namespace, next_record - 1).await
        {
            let error = error.chain();
            tracing::warn!(namespace = %name, error, "earlier dropped namespace is left to its grace period");
        }
        if purge || has_storage_quota {
            self.reap_soon();
        }
        Ok(())
    }

    /// Ends the grace period of the incarnation that had the name before `record` bound it to the dropped `namespace`. No
    /// undelete can reach that one any more, and without this a name could hold any multiple of its storage quota.
    async fn purge_predecessor(&self, namespace: &Namespace, record: u64) -> Result<()> {
        if record <= 1 {
            return Ok(());
        }
        let name = &namespace.name;
        let id = name::read_dropped_incarnation(&*self.shared.bucket, name, record - 1).await?;
        if id == namespace.id() {
            return Ok(());
        }
        let view = self.open_incarnation(name, id, 0).await?.view();
        if view.state.life == Lifecycle::Dropped {
            self.shared
                .mark_dropped(id, Some(purge_marker_time(&view.state)))
                .await?;
        }
        Ok(())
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
        Ok(())
    }

    /// Makes one attempt to restore the namespace most recently dropped under `name`, if it is within `quotas`.
    pub(crate) async fn try_undelete(
        &self,
        name: &NamespaceName,
        quotas: Quotas,
    ) -> Result<Attempt<()>> {
        let bucket = &*self.shared.bucket;
        if let Some(open) = self.find(name).await? {
            if open.current_view().await?.state.life == Lifecycle::Live {
                return Err(exists_error(name));
            }
            return Ok(Attempt::Dropped(open));
        }
        let next_record = match name::resolve(bucket, name).await? {
            NameBinding::Live { .. } => return Ok(Attempt::Again),
            NameBinding::Nothing { next_record: 1 } => return Err(not_found(name)),
            NameBinding::Nothing { next_record } => next_record,
        };
        // The reaper may not have run yet.
        if next_record - 1 <= self.last_retired_record(name).await? {
            return Err(reaped_error(name));
        }
        let id = name::read_dropped_incarnation(bucket, name, next_record - 1).await?;
        let namespace = self.open_incarnation(name, id, next_record).await?;
        let state = Arc::clone(&namespace.view().state);
        match state.life {
            Lifecycle::Reaped => return Err(reaped_error(name)),
            // Another undelete came first.
            Lifecycle::Live if state.restored_by() >= next_record => return Ok(Attempt::Again),
            // A format level 1 undelete crashed halfway, leaving a live log without a name.
            Lifecycle::Live => {
                drop_unnamed(&namespace, &state).await?;
                return Ok(Attempt::Again);
            }
            Lifecycle::Dropped => {}
        }
        quotas.check_dimensions(&state.schema)?;
        if quotas.limits_size() {
            let footprint = namespace.footprint(&namespace.view()).await?;
            quotas.check_growth(Footprint::default(), footprint)?;
        }
        admit_creation(name, next_record, true).await?;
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
                Err(error)
            }
            Err(error) => Err(Error::outcome_unknown(format!(
                "undelete of namespace `{name}` has begun, and will be finished by the next request to it"
            ))
            .with_source(error)),
        }
    }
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
    Error::new(
        ErrorKind::Conflict,
        Code::NamespaceExists,
        format!("namespace `{name}` already exists"),
    )
    .with_fact(Fact::Namespace(name.to_string()))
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
