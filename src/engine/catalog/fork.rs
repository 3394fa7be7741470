//! Creates a namespace from a checkpoint: a branch, which borrows its source's files, or a copy, which brings its own.
//!
//! The steps are a marker for the reaper, the files or the pin, the first slot, its manifest, the name record, and a second slot.
//! The namespace is complete before its name exists. After a crash before that, the reaper finds the marker, drops the unnamed
//! log and releases the pin. The reaper's drop and the second slot compete for one position, so a fork that is acknowledged is
//! never reaped.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future;
use uuid::Uuid;

use super::Catalog;
use super::lifecycle::exists_error;
use super::name;
use super::registry::begin_log;
use crate::error::{Error, ErrorKind, Result};
use crate::format::path;
use crate::format::record::{self, Genesis, NameRecord};
use crate::lsm::entry::KeyedRequest;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Checkpoint, Entry, Parent, Snapshot, State, checkpoint, settings};
use crate::maintain;
use crate::maintain::erasure::{VectorIndexes, rewrite_before_checkpoint};
use crate::manifest::{self, pins};
use crate::namespace::{Log, Namespace, admit_creation, not_found, snapshot_in};
use crate::store::{Ownership, create_once};
use crate::types::encryption::EncryptionKey;
use crate::types::{NamespaceId, NamespaceName, Timestamp};

/// Attempts when the source replaces a segment before the pin is in place.
const PIN_ATTEMPTS_MAX: u32 = 5;

/// A name that was free when it was resolved.
#[derive(Debug, Clone)]
pub(crate) struct Vacancy {
    name: NamespaceName,
    /// The number of the record that binds it.
    record: u64,
    /// The store's time.
    now: Timestamp,
}

/// A namespace that has no name yet.
#[derive(Debug)]
pub(crate) struct Fork {
    catalog: Arc<Catalog>,
    vacancy: Vacancy,
    pub(crate) id: NamespaceId,
    key: Option<EncryptionKey>,
    /// The timestamp of its marker.
    marked_at: Timestamp,
}

impl Catalog {
    /// Checks that a fork may take a name. Errors: `Conflict` with code `namespace_exists`; `InvalidRequest`; `Unavailable`.
    pub(crate) async fn vacancy(&self, name: &NamespaceName) -> Result<Vacancy> {
        let (lookup, now) = future::try_join(
            self.resolve_live::<()>(name, None),
            self.shared.drop_marker_time(),
        )
        .await?;
        match lookup {
            Ok(_) => Err(exists_error(name)),
            Err(record) => Ok(Vacancy {
                name: name.clone(),
                record,
                now,
            }),
        }
    }

    /// Begins a fork. Errors: the creation guard's, `Unavailable`, `OutcomeUnknown`; none leaves anything visible.
    pub(crate) async fn begin_fork(
        self: &Arc<Self>,
        vacancy: Vacancy,
        parent: Option<NamespaceId>,
        key: Option<EncryptionKey>,
    ) -> Result<Fork> {
        if let Some(key) = &key {
            self.shared.admit_key(&vacancy.name, key).await?;
        }
        admit_creation(&vacancy.name, vacancy.record, false).await?;
        let shared = &self.shared;
        let id = NamespaceId(Uuid::from_u128(shared.entropy.next_u128()));
        shared.keys.note(id, key.as_ref());
        let genesis = Genesis::new(vacancy.name.to_string(), parent, key.clone());
        // Dated ahead, so that the reaper leaves a fork alone even if there is no undelete period.
        let marked_at = Timestamp(
            vacancy
                .now
                .0
                .saturating_add_unsigned(shared.options.gc.claim_grace_ms),
        );
        let (object, bytes) = (path::genesis(id), Bytes::from(record::encode(&genesis)));
        future::try_join3(
            shared.mark_dropped(id, Some(marked_at)),
            create_once(&*shared.bucket, &object, bytes),
            name::mark_live(&*shared.bucket, &vacancy.name, vacancy.record),
        )
        .await?;
        Ok(Fork {
            catalog: Arc::clone(self),
            vacancy,
            id,
            key,
            marked_at,
        })
    }

    /// Creates `target` as a branch of `source`, or of one of its snapshots. Copies no data.
    ///
    /// Errors: as `vacancy` and `Fork::publish`; `NotFound` for the source or the snapshot. Cancel safe when run on its own task.
    pub(crate) async fn branch(
        self: &Arc<Self>,
        target: &NamespaceName,
        source: &Arc<Namespace>,
        snapshot: Option<&str>,
    ) -> Result<Arc<State>> {
        if snapshot.is_none() && self.shared.options.erasure_deadline.is_some() {
            // A name that is taken must not cost a rewrite.
            self.vacancy(target).await?;
            rewrite_before_checkpoint(source, VectorIndexes::Kept).await?;
        }
        for _ in 0..PIN_ATTEMPTS_MAX {
            let (vacancy, point) =
                future::join(self.vacancy(target), branch_point(source, snapshot)).await;
            let (checkpoint, receipts, snapshot) = point?;
            let vacancy = vacancy?;
            let footprint = source.checkpoint_footprint(&checkpoint, target).await?;
            self.shared
                .quotas
                .check(target, (&checkpoint.schema, footprint))?;
            let key = settings::encryption_key(&checkpoint.config);
            let fork = self.begin_fork(vacancy, Some(source.id()), key).await?;
            let parent = Parent {
                namespace: source.id(),
                name: source.name.to_string(),
            };
            let (is_pinned, log) = future::join(
                pin(source, fork.id, &checkpoint, snapshot),
                fork.begin_log(&checkpoint, Some(parent)),
            )
            .await;
            match (is_pinned, log) {
                (Ok(true), Ok(log)) => return fork.publish(log, receipts).await,
                (Ok(false), Ok(_)) => fork.abandon().await,
                (Err(error), _) | (_, Err(error)) => return Err(fork.fail(error).await),
            }
        }
        Err(maintain::contended_error(source))
    }
}

/// The contents of a new branch, the receipts of their writes, and the snapshot that holds them, if any.
async fn branch_point(
    source: &Arc<Namespace>,
    snapshot: Option<&str>,
) -> Result<(Checkpoint, Vec<KeyedRequest>, Option<Snapshot>)> {
    let Some(name) = snapshot else {
        let (checkpoint, state) = maintain::checkpoint(source).await?;
        let receipts = state.receipts_through(checkpoint.seq);
        return Ok((checkpoint.for_branch_of(&state), receipts, None));
    };
    let state = Arc::clone(&source.live_view().await?.state);
    let snapshot = snapshot_in(&state, &source.name, name)?;
    let snapshot_state = source.snapshot_state(snapshot).await?;
    let checkpoint = Checkpoint::of(&snapshot_state, snapshot.seq);
    let receipts = snapshot_state.receipts_through(snapshot.seq);
    Ok((checkpoint.for_branch_of(&state), receipts, Some(snapshot)))
}

/// Pins the objects of a checkpoint. Returns whether they were still live once the pin was in place.
async fn pin(
    source: &Arc<Namespace>,
    branch: NamespaceId,
    checkpoint: &Checkpoint,
    snapshot: Option<Snapshot>,
) -> Result<bool> {
    let objects: BTreeSet<String> = checkpoint
        .objects()
        .map(|object| object.path.clone())
        .collect();
    if objects.is_empty() {
        return Ok(true);
    }
    pins::create(&*source.shared.bucket, source.id(), branch, objects).await?;
    let is_pin_held = |state: &State| match state.life {
        Lifecycle::Live => Ok(snapshot
            .is_some_and(|snapshot| state.has_snapshot_of(snapshot.manifest))
            || state.covers(checkpoint)),
        Lifecycle::Dropped | Lifecycle::Reaped => Err(not_found(&source.name)),
    };
    let level = u32::from(checkpoint::LEVEL);
    if source.view().state.level >= level {
        return is_pin_held(&source.current_view().await?.state);
    }
    // Older versions ignore pins, so they must stop collecting the source. The commit also proves its state current.
    let level_commit = maintain::commit_with(source, |state, _| {
        Ok(is_pin_held(state)?.then_some(Entry::SetLevel { level }))
    });
    Ok(level_commit.await?.is_some())
}

impl Fork {
    /// Writes the first slot and its manifest. Errors: `Unavailable`, `OutcomeUnknown`.
    pub(crate) async fn begin_log(
        &self,
        checkpoint: &Checkpoint,
        parent: Option<Parent>,
    ) -> Result<Log> {
        let shared = &self.catalog.shared;
        let seq = checkpoint.fork_seq();
        let mut checkpoint = Checkpoint {
            seq,
            ..checkpoint.clone()
        };
        settings::set_encryption_key(&mut checkpoint.config, self.key.as_ref());
        let entry = Entry::Fork {
            rotation: shared.options.rotation,
            parent,
            checkpoint,
        };
        let log = begin_log(&shared.wal(self.id), seq, entry).await?;
        maintain::create_manifest(shared, self.id, &log.state).await?;
        Ok(log)
    }

    /// Binds the name, and returns the first state. The second slot records `receipts`, so that no retried write is applied again.
    ///
    /// Errors: `Conflict` if the name was taken meanwhile; `Unavailable`; `OutcomeUnknown` if the whole namespace may exist.
    pub(crate) async fn publish(self, log: Log, receipts: Vec<KeyedRequest>) -> Result<Arc<State>> {
        let (shared, id, first_state) = (
            Arc::clone(&self.catalog.shared),
            self.id,
            Arc::clone(&log.state),
        );
        let Vacancy { name, record, .. } = self.vacancy.clone();
        if let Err(error) = admit_creation(&name, record, true).await {
            return Err(self.fail(error).await);
        }
        match name::put_record(
            &*shared.bucket,
            &name,
            record,
            NameRecord::Created { namespace: id },
        )
        .await
        {
            Ok(Ownership::Ours) => {}
            Ok(Ownership::Other(_)) => return Err(self.fail(exists_error(&name)).await),
            // The record may still arrive. The marker covers both outcomes.
            Err(error) if error.kind() == ErrorKind::OutcomeUnknown => return Err(error),
            Err(error) => return Err(self.fail(error).await),
        }
        let namespace = Namespace::new(
            Arc::clone(&shared),
            (name.clone(), record),
            shared.wal(id),
            log,
            0,
        );
        let confirm = |batch| {
            // A write has no effect on a read-only namespace.
            if receipts.is_empty() || first_state.settings().read_only {
                let settings = [].into();
                Entry::Configure { batch, settings }
            } else {
                Entry::of_receipts(batch, receipts.clone())
            }
        };
        let confirmation =
            maintain::commit_in_lifecycle(&namespace, Lifecycle::Live, confirm).await;
        confirmation.map_err(|error| {
            Error::outcome_unknown(format!(
                "namespace `{name}` may or may not have been created"
            ))
            .with_source(error)
        })?;
        self.catalog.register(namespace);
        let (node, state, marker) = (
            Arc::clone(&shared),
            Arc::clone(&first_state),
            path::dropped(self.marked_at, id),
        );
        shared.tasks.spawn(async move {
            // The copies only speed up opening, and the reaper removes the marker of a live namespace itself.
            let _ = future::join(
                manifest::put_copies(&*node.bucket, id, &name, &state),
                node.bucket.delete(&marker),
            )
            .await;
        });
        Ok(first_state)
    }

    /// Abandons the fork, and returns `error` as a failure that changed nothing.
    pub(crate) async fn fail(self, error: Error) -> Error {
        let name = self.vacancy.name.clone();
        self.abandon().await;
        match error.kind() {
            ErrorKind::OutcomeUnknown => {
                Error::unavailable(format!("namespace `{name}` was not created")).with_source(error)
            }
            _ => error,
        }
    }

    /// Hands the fork to the reaper at once. The first marker stays, for objects that arrive late.
    async fn abandon(self) {
        if self
            .catalog
            .shared
            .mark_dropped(self.id, Some(Timestamp(0)))
            .await
            .is_ok()
        {
            self.catalog.reap_soon();
        }
    }
}
