//! The objects that a reaped namespace still has, and their deletion.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Result;
use crate::format::path;
use crate::lsm::truncate::age_ms;
use crate::maintain;
use crate::manifest::pins;
use crate::namespace::NodeState;
use crate::store::ListEntry;
use crate::types::{NamespaceId, Timestamp};

/// The objects of a reaped namespace, from one listing.
pub(super) struct Remains {
    id: NamespaceId,
    /// Segment files and bitmaps, which branches may hold.
    files: Vec<String>,
    has_pins: bool,
    /// Manifests other than the last, and advisory objects.
    metadata: Vec<String>,
    slots: Vec<ListEntry>,
    /// The time at which the last manifest was written.
    reaped_at: Option<Timestamp>,
}

impl Remains {
    /// Lists the objects. `tombstone` is the key of the last manifest, which stays. Errors: `Unavailable`.
    pub(super) async fn list(shared: &NodeState, id: NamespaceId, tombstone: &str) -> Result<Self> {
        let prefix = path::all_of(id);
        let quarantine_prefix = path::quarantine_prefix(id);
        let (objects, quarantine_markers) = futures::try_join!(
            shared.bucket.list(&prefix, None, None),
            shared.bucket.list(&quarantine_prefix, None, None)
        )?;
        let mut remains = Self {
            id,
            files: Vec::new(),
            has_pins: false,
            metadata: Vec::from_iter(quarantine_markers.into_iter().map(|marker| marker.key)),
            slots: Vec::new(),
            reaped_at: None,
        };
        let wal_prefix = path::wal_prefix(id);
        let pin_prefix = path::pin_prefix(id);
        let file_prefixes = [path::segment_prefix(id), path::deletions_prefix(id)];
        let metadata_prefixes = [
            path::manifest_prefix(id),
            path::floor_prefix(id),
            path::joined_prefix(id),
            path::head(id),
        ];
        for object in objects {
            let is_below = |prefix: &String| object.key.starts_with(prefix);
            if object.key == tombstone {
                remains.reaped_at = Some(object.last_modified);
            } else if is_below(&wal_prefix) {
                remains.slots.push(object);
            } else if is_below(&pin_prefix) {
                remains.has_pins = true;
            } else if file_prefixes.iter().any(is_below) {
                remains.files.push(object.key);
            } else if metadata_prefixes.iter().any(is_below) {
                remains.metadata.push(object.key);
            }
        }
        Ok(remains)
    }

    /// Deletes the files and the metadata, and releases the files of the namespace's source, unless its own branches hold them. Returns
    /// the number deleted, and whether any is held.
    pub(super) async fn delete_all_but_log(
        &self,
        shared: &NodeState,
        parent: Option<NamespaceId>,
    ) -> Result<(u64, bool)> {
        let bucket = &*shared.bucket;
        let mut borrowed_files = match parent {
            Some(parent) => pins::read(bucket, parent, self.id).await?,
            None => BTreeSet::new(),
        };
        let keys = borrowed_files.iter().chain(&self.files);
        let mut files: BTreeMap<String, ()> = keys.map(|key| (key.clone(), ())).collect();
        let is_pinned =
            self.has_pins && !pins::exclude(bucket, self.id, &mut files).await?.is_empty();
        let n_borrowed = borrowed_files.len();
        files.retain(|key, ()| !borrowed_files.remove(key));
        if let Some(parent) = parent
            && borrowed_files.len() < n_borrowed
        {
            pins::shrink(bucket, parent, self.id, borrowed_files).await?;
        }
        let keys = files.into_keys().chain(self.metadata.iter().cloned());
        Ok((
            maintain::delete_objects(shared, keys.collect()).await?,
            is_pinned,
        ))
    }

    /// Whether the namespace was reaped before any proof that a node may still trust.
    pub(super) fn has_outlived_proofs(&self, shared: &NodeState, now: Timestamp) -> bool {
        (self.reaped_at)
            .is_some_and(|reaped_at| age_ms(reaped_at, now) >= maintain::log_grace_ms(shared))
    }

    /// Deletes the slots, and returns their number.
    pub(super) async fn delete_log(self, shared: &NodeState) -> Result<u64> {
        let deletion = maintain::delete_listed_blocks(shared, self.id, self.slots, u64::MAX);
        Ok(deletion.await?.n_slots)
    }
}
