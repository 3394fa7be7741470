//! Notices that the bucket's contents were replaced, and stops the node.
//!
//! Another store, or an emptied one, differs in the id in `STORE`. An earlier copy of the same store lacks the newest commit that the
//! node knows. Keys, caches and running jobs all derive from the old contents, so the node reopens nothing. Nor does it exit, since a
//! restart would set up a new store in a bucket that is being refilled.
//!
//! The same loop looks beyond the end of each log that was opened on a remote store, which would cost a request a round trip.

use std::sync::atomic::Ordering;

use futures::future::join_all;

use super::Jobs;
use crate::boxed;
use crate::error::Result;
use crate::format::path;
use crate::format::record::{self, StoreRecord};
use crate::lsm::state::Anchor;
use crate::namespace::{Namespace, NodeState};
use crate::runtime::clock::sleep_ms;
use crate::store::{StoreKind, read_decoded};
use crate::types::{NamespaceId, SlotName, Timestamp, WalSeq};

/// The newly opened logs that one check searches for a gap, which bounds the cost of its listings.
const GAP_SEARCHES_MAX: usize = 16;

/// The signs by which a node knows its store.
#[derive(Debug, Default)]
struct Landmarks {
    store_id: Option<NamespaceId>,
    /// The newest commit that was known at the previous check. A later one may have gone into the new contents.
    commit: Option<Commit>,
}

/// A slot of a log, and the anchor that holds until the slot's block is truncated.
#[derive(Debug, Clone, Copy)]
struct AnchoredSlot {
    seq: WalSeq,
    slot: SlotName,
    anchor: Anchor,
}

/// A slot that the node has applied.
#[derive(Debug, Clone, Copy)]
struct Commit {
    written_at: Timestamp,
    namespace: NamespaceId,
    position: AnchoredSlot,
    /// The head of the oldest block with unflushed slots.
    tail_head: AnchoredSlot,
}

impl Commit {
    fn last_of(namespace: &Namespace) -> Option<Self> {
        let view = namespace.view();
        let state = &view.state;
        let position = |seq, anchor| {
            let slot = state.slot_of(seq)?;
            Some(AnchoredSlot { seq, slot, anchor })
        };
        Some(Self {
            written_at: state.written_at,
            namespace: namespace.id(),
            position: position(state.seq, state.anchor())?,
            tail_head: position(state.blocks.first()?.first_seq, state.tail_anchor())?,
        })
    }

    fn newest(commits: impl Iterator<Item = Self>) -> Option<Self> {
        commits.max_by_key(|commit| commit.order())
    }

    fn order(self) -> (Timestamp, WalSeq, NamespaceId) {
        (self.written_at, self.position.seq, self.namespace)
    }

    /// Whether the log has all slots up to this one, since `checked_commit` if that is of the same log, and else since the last flush.
    /// Commits into an earlier copy leave a gap before them.
    async fn is_without_gap(
        self,
        shared: &NodeState,
        checked_commit: Option<Self>,
    ) -> Result<bool> {
        let id = self.namespace;
        let start = match checked_commit {
            Some(checked) if checked.namespace == id => checked.position,
            _ => self.tail_head,
        };
        let n_slots = self.position.seq.0.saturating_sub(start.seq.0) as usize;
        if n_slots == 0 {
            return Ok(true);
        }
        let prefix = path::wal_prefix(id);
        let start_key = path::slot(id, start.slot);
        let later_slots = shared
            .bucket
            .list(&prefix, Some(&start_key), Some(n_slots))
            .await?;
        let key = path::slot(id, self.position.slot);
        if later_slots
            .get(n_slots - 1)
            .is_some_and(|last| last.key == key)
        {
            return Ok(true);
        }
        // A truncation deletes the oldest head first.
        Ok(!shared.wal(id).anchor_holds(start.anchor).await?)
    }

    /// Whether the bucket has the slot, or a manifest that covers it, as it has before any truncation.
    async fn is_in(self, shared: &NodeState) -> Result<bool> {
        let bucket = &*shared.bucket;
        let id = self.namespace;
        let key = path::slot(id, self.position.slot);
        match bucket.get_range(&key, 0..1).await {
            Err(error) if error.is_key_refused() => return Ok(true),
            Err(error) => return Err(error.into()),
            Ok(outcome) if !outcome.is_missing() => return Ok(true),
            Ok(_) => {}
        }
        // A truncation deletes the head first. The manifest may be one that this node has written into the new contents.
        if shared.wal(id).anchor_holds(self.position.anchor).await? {
            return Ok(false);
        }
        let prefix = path::manifest_prefix(id);
        let manifests = bucket.list(&prefix, None, None).await?;
        Ok(manifests.iter().any(|manifest| {
            path::parse_manifest(id, &manifest.key).is_ok_and(|seq| seq >= self.position.seq)
        }))
    }
}

impl Landmarks {
    /// Whether the bucket has them all, and the commits before `newest_commit`. Learns the store's id if it is not known yet.
    async fn are_in(&mut self, shared: &NodeState, newest_commit: Option<Commit>) -> Result<bool> {
        let store_record: Option<StoreRecord> =
            read_decoded(&*shared.bucket, path::STORE, record::decode).await?;
        let store_id = store_record.map(|store_record| store_record.store);
        self.store_id = self.store_id.or(store_id);
        if self.store_id != store_id {
            return Ok(false);
        }
        if let Some(newest_commit) = newest_commit
            && self
                .commit
                .is_none_or(|known| known.order() < newest_commit.order())
            && !newest_commit.is_without_gap(shared, self.commit).await?
        {
            return Ok(false);
        }
        match self.commit {
            Some(commit) => commit.is_in(shared).await,
            None => Ok(true),
        }
    }
}

impl Jobs {
    /// Checks the store once per interval while a namespace is open, until it turns out to be another one. Cancel safe.
    #[boxed]
    pub(crate) async fn watch_store(&self, interval_ms: u64) {
        let mut landmarks = Landmarks::default();
        loop {
            sleep_ms(interval_ms).await;
            // Taken before the check, which thus vouches for it.
            let newest_commit = self.newest_commit();
            if newest_commit.is_none() && landmarks.store_id.is_some() {
                continue;
            }
            let mut verdict = landmarks.are_in(&self.shared, newest_commit).await;
            if matches!(verdict, Ok(false)) {
                // A listing is no snapshot.
                verdict = landmarks.are_in(&self.shared, newest_commit).await;
            }
            match verdict {
                Ok(true) => {
                    landmarks.commit =
                        Commit::newest(landmarks.commit.into_iter().chain(newest_commit));
                    self.look_for_gaps().await;
                }
                Ok(false) => return self.leave_store(),
                // Requests meet the same error, and report it.
                Err(_) => {}
            }
        }
    }

    /// Stops each newly opened namespace whose log goes on after a missing slot. A local directory is asked at every catching up.
    async fn look_for_gaps(&self) {
        if self.shared.bucket.kind() != StoreKind::Http {
            return;
        }
        let mut namespaces = self.catalog.open_namespaces();
        namespaces.retain(|open| !open.has_looked_for_gap.load(Ordering::Relaxed));
        namespaces.truncate(GAP_SEARCHES_MAX);
        let searches = namespaces.into_iter().map(|open| async move {
            // After a failure, the next check looks again.
            let has_looked = open.find_gap().await.is_ok();
            open.has_looked_for_gap.store(has_looked, Ordering::Relaxed);
        });
        join_all(searches).await;
    }

    fn newest_commit(&self) -> Option<Commit> {
        let namespaces = self.catalog.open_namespaces();
        let commits = namespaces.iter().filter_map(|open| Commit::last_of(open));
        Commit::newest(commits)
    }

    fn leave_store(&self) {
        tracing::error!(
            "bucket's contents were replaced, or have lost commits: serving nothing until a restart"
        );
        let is_replaced = &self.shared.store_health.is_replaced;
        is_replaced.store(true, Ordering::Relaxed);
        self.shared.shutdown.trigger();
        // An eventual read of an open namespace needs no store.
        for namespace in self.catalog.open_namespaces() {
            self.catalog.forget(&namespace);
        }
    }
}
