//! Deleting and undeleting namespaces.
//!
//! A delete commits a `Drop` entry, marks the namespace for the reaper, then writes the record that frees the name. An
//! undelete writes the record that restores the name, then commits `Undrop`. `lsm::naming` finds the missing step after a
//! crash, and explains why a name never resolves to two live namespaces.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::handle::{Namespace, not_found};
use super::name::{self, NameBinding};
use super::{Engine, Shared, TRIES_MAX, name_contended};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::path::{self, KeyKind};
use crate::format::record::NameRecord;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::store::{Ownership, create_once};
use crate::types::{NamespaceId, NamespaceName, Timestamp};

/// Marker timestamps up to this value denote a purge, which has no grace period.
const PURGED_MAX: Timestamp = Timestamp(1_000_000_000);

/// Returns the timestamp for a purge marker. It encodes the last undelete, so that earlier markers do not apply.
pub(super) fn purged(state: &State) -> Timestamp {
    Timestamp(i64::try_from(state.restored_by()).unwrap_or(i64::MAX)).min(PURGED_MAX)
}

/// Whether a marker timestamp denotes a purge.
pub(super) fn is_purge(since: Timestamp) -> bool {
    since <= PURGED_MAX
}

impl Engine {
    /// Drops a namespace, hiding it on every node immediately. It can be undeleted within the grace period.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`. Cancel safe: it may still be dropped.
    pub async fn delete(&self, name: &NamespaceName) -> Result<()> {
        self.end(name, false).await
    }

    /// Deletes permanently, without the undelete period. Objects are removed as soon as no node can rely on them. Errors
    /// and cancel safety: as `delete`.
    pub async fn purge(&self, name: &NamespaceName) -> Result<()> {
        self.end(name, true).await
    }

    async fn end(&self, name: &NamespaceName, purge: bool) -> Result<()> {
        for _ in 0..TRIES_MAX {
            let namespace = match self.find(name).await {
                // The documents are being discarded anyway.
                Err(error) if error.kind() == ErrorKind::Corrupted => {
                    self.repair_for_delete(name, error).await?;
                    continue;
                }
                found => found?,
            };
            // Cancellation must not leave the name half dropped.
            let (engine, dropped) = (self.clone(), Arc::clone(&namespace));
            let drop = self.on_a_task(async move { engine.drop_namespace(&dropped, purge).await });
            match drop.await {
                // Already dropped: the name may resolve to another incarnation.
                Err(error) if error.code() == Code::NamespaceNotFound => {
                    self.registry.forget(&namespace);
                }
                Err(error) if error.kind() == ErrorKind::Corrupted => {
                    self.repair_for_delete(name, error).await?;
                }
                outcome => return outcome,
            }
        }
        Err(name_contended(name))
    }

    /// Repairs a corrupt name record or log enough to delete the namespace. Errors: `error` if that is impossible.
    async fn repair_for_delete(&self, name: &NamespaceName, error: Error) -> Result<()> {
        let record = error.object();
        if let Some(record) = record.filter(|key| path::kind_of(key) == KeyKind::Name) {
            return self.restore_name_record(record, false).await;
        }
        match self.accept_loss(name).await {
            Ok(lost) if !lost.is_empty() => Ok(()),
            _ => Err(error),
        }
    }

    async fn drop_namespace(&self, namespace: &Arc<Namespace>, purge: bool) -> Result<()> {
        let ended = namespace.drop_log().await?;
        self.registry.forget(namespace);
        // The drop is committed and the record only frees the name. The next open completes this step, so a failure here is
        // not returned.
        let (id, name) = (namespace.id(), &namespace.name);
        let next = namespace.record_of(&ended) + 1;
        let since = purge.then(|| purged(&ended));
        if let Err(error) = self.shared.free_name(name, id, next, since).await {
            let error = error.chain();
            tracing::warn!(namespace = %name, error, "name record of a dropped namespace was not written");
        }
        if purge {
            self.reap_soon();
        }
        Ok(())
    }

    /// Restores the namespace most recently dropped under `name`.
    ///
    /// Errors: `NotFound` if there was none; `Conflict` with code `namespace_exists` if the name is in use; `Gone` with
    /// code `namespace_reaped` after the grace period; `Unavailable`; `OutcomeUnknown`. Cancel safe: it may still be
    /// restored.
    pub async fn undelete(&self, name: &NamespaceName) -> Result<()> {
        let (engine, name) = (self.clone(), name.clone());
        self.on_a_task(async move { engine.undelete_now(&name).await })
            .await
    }

    async fn undelete_now(&self, name: &NamespaceName) -> Result<()> {
        let bucket = &*self.shared.bucket;
        for _ in 0..TRIES_MAX {
            if let Some(open) = self.registry.find(name).await? {
                if open.current_view().await?.state.life == Lifecycle::Live {
                    return Err(exists(name));
                }
                self.registry.forget(&open);
                continue;
            }
            let next = match name::resolve(bucket, name).await? {
                NameBinding::Live { .. } => continue,
                NameBinding::Nothing { next: 1 } => return Err(not_found(name)),
                NameBinding::Nothing { next } => next,
            };
            let id = name::dropped_by(bucket, name, next - 1).await?;
            let namespace = self.registry.open_incarnation(name, id, next).await?;
            let state = Arc::clone(&namespace.view().state);
            match state.life {
                Lifecycle::Reaped => return Err(reaped(name)),
                // Another undelete came first.
                Lifecycle::Live if state.restored_by() >= next => continue,
                // A format level 1 undelete crashed halfway, leaving a live log without a name.
                Lifecycle::Live => {
                    namespace.drop_unnamed(&state).await?;
                    continue;
                }
                Lifecycle::Dropped => {}
            }
            let restored = NameRecord::Restored { namespace: id };
            if let Ownership::Other(_) = name::put_record(bucket, name, next, restored).await? {
                continue;
            }
            // The name is bound from here on. Only an earlier reap can undo that.
            return match namespace.revive_log(next).await {
                Ok(()) => Ok(()),
                Err(error) if error.code() == Code::NamespaceReaped => {
                    self.shared.free_name(name, id, next + 1, None).await?;
                    Err(error)
                }
                Err(error) => Err(Error::outcome_unknown(format!(
                    "undelete of namespace `{name}` has begun, and will be finished by the next request to it"
                ))
                .with_source(error)),
            };
        }
        Err(name_contended(name))
    }
}

impl Namespace {
    /// Commits `Drop` and returns the last live state. Errors: `NotFound` if already dropped.
    async fn drop_log(self: &Arc<Self>) -> Result<State> {
        let ended = Mutex::new(None);
        let dropped = self.commit_decided(|state, batch| {
            if state.life != Lifecycle::Live {
                return Err(not_found(&self.name));
            }
            *ended.lock() = Some(state.clone());
            Ok(Some(Entry::Drop { batch }))
        });
        dropped.await?;
        ended.into_inner().ok_or_else(|| not_found(&self.name))
    }

    /// Drops an unnamed log if it is unchanged since `seen`. Returns whether it did.
    pub(super) async fn drop_unnamed(self: &Arc<Self>, seen: &State) -> Result<bool> {
        let dropped = self.commit_decided(|state, batch| {
            let is_same = state.seq == seen.seq && state.life == Lifecycle::Live;
            Ok(is_same.then_some(Entry::Drop { batch }))
        });
        Ok(dropped.await?.is_some())
    }

    /// Commits `Undrop` for an existing name record. Idempotent.
    ///
    /// Errors: `Gone` with code `namespace_reaped`; `Unavailable`; `OutcomeUnknown`.
    pub(super) async fn revive_log(self: &Arc<Self>, record: u64) -> Result<()> {
        let revived = self.commit_decided(|state, _| match state.life {
            // Already restored, regardless of what happened since.
            _ if state.restored_by() >= record => Ok(None),
            Lifecycle::Reaped => Err(reaped(&self.name)),
            Lifecycle::Dropped => Ok(Some(Entry::Undrop {
                record: Some(record),
            })),
            Lifecycle::Live => Ok(None),
        });
        revived.await.map(drop)
    }
}

impl Namespace {
    /// Marks an already reaped namespace for the reaper again.
    pub(super) fn reap_again(self: &Arc<Self>) {
        let namespace = Arc::clone(self);
        self.shared.tasks.spawn(async move {
            let (shared, id) = (&namespace.shared, namespace.id());
            let since = purged(&namespace.view().state);
            if let Err(error) = shared.mark_dropped(id, Some(since)).await {
                let (name, error) = (&namespace.name, error.chain());
                tracing::warn!(namespace = %name, error, "namespace with a stray slot was not marked");
            }
        });
    }
}

impl Shared {
    /// Completes a drop: writes the reaper's marker, then name record `next`.
    pub(super) async fn free_name(
        &self,
        name: &NamespaceName,
        id: NamespaceId,
        next: u64,
        since: Option<Timestamp>,
    ) -> Result<()> {
        self.mark_dropped(id, since).await?;
        let dropped = NameRecord::Dropped { namespace: id };
        name::put_record(&*self.bucket, name, next, dropped).await?;
        Ok(())
    }

    /// Marks an incarnation for the reaper: dropped now, or at `since`.
    pub(super) async fn mark_dropped(
        &self,
        id: NamespaceId,
        since: Option<Timestamp>,
    ) -> Result<()> {
        let since = match since {
            Some(since) => since,
            None => self.store_time_or_own().await?,
        };
        create_once(&*self.bucket, &path::dropped(since, id), Bytes::new()).await?;
        Ok(())
    }
}

fn exists(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::Conflict,
        Code::NamespaceExists,
        format!("namespace `{name}` already exists"),
    )
    .with_fact(Fact::Namespace(name.to_string()))
}

fn reaped(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::Gone,
        Code::NamespaceReaped,
        format!("the undelete period of namespace `{name}` is over: its documents are gone"),
    )
    .with_fact(Fact::Namespace(name.to_string()))
}
