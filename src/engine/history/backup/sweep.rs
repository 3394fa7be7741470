//! Deletes the files that no backup needs.
//!
//! A manifest precedes its files, and a backup shares only the files of a manifest that still exists after its own was written.
//! So a file is garbage for good if a later listing shows no manifest with it. Listings are not atomic, so the manifests are
//! listed before and after they are read, and must not have changed.
//!
//! A manifest under a revoked key cannot be read. Every file that it may list stays, for the day that the key is enabled again.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt};

use super::{REQUEST_CONCURRENCY, Repository};
use crate::error::{Code, Result};
use crate::maintain::remove_each;
use crate::store::{GetOutcome, ListEntry};
use crate::types::Timestamp;

/// Age at which a manifest without a record is abandoned, milliseconds on the store's clock.
const ABANDONED_AGE_MS: i64 = 7 * 24 * 60 * 60 * 1_000;

impl Repository {
    /// Runs one pass. It ends early if a backup is created or deleted meanwhile, which runs a pass of its own.
    pub(crate) async fn sweep(&self) -> Result<()> {
        let files = self.bucket.list(&self.keys.files(), None, None).await?;
        let files = files.into_iter().map(|file| (file.key, file.last_modified));
        let mut garbage: BTreeMap<String, Timestamp> = files.collect();
        let manifests = self
            .delete_abandoned(self.bucket.list(&self.keys.manifests(), None, None).await?)
            .await?;
        let read_manifest =
            |object: ListEntry| async move { (self.manifest(&object.key).await, object) };
        let mut contents = stream::iter(manifests.clone())
            .map(read_manifest)
            .buffered(REQUEST_CONCURRENCY);
        let mut revoked_manifests = Vec::new();
        while let Some((manifest, object)) = contents.next().await {
            match manifest {
                Ok(Some(manifest)) => {
                    for file in manifest.checkpoint.objects() {
                        garbage.remove(&file.path);
                    }
                }
                Ok(None) => return Ok(()),
                Err(error) if error.code() == Code::EncryptionKeyUnavailable => {
                    revoked_manifests.push(object);
                }
                Err(error) => return Err(error),
            }
        }
        if !revoked_manifests.is_empty() {
            self.keep_for_revoked(&revoked_manifests, &mut garbage)
                .await?;
        }
        if garbage.is_empty() {
            return Ok(());
        }
        let second_listing = self.bucket.list(&self.keys.manifests(), None, None).await?;
        if !second_listing
            .iter()
            .map(|object| &object.key)
            .eq(manifests.iter().map(|object| &object.key))
        {
            return Ok(());
        }
        let garbage = garbage.into_keys().collect();
        let delete = |key: String| async move { self.bucket.delete(&key).await };
        remove_each(&self.shared, garbage, delete).await
    }

    /// Takes the files that manifests under a revoked key may list out of `garbage`.
    ///
    /// A manifest lists files that were copied for it, and older files under the same key. A file goes only if both its age and its key
    /// rule that out: a copy of the bucket changes the times, and a store may refuse a key for one object before it does for another.
    async fn keep_for_revoked(
        &self,
        manifests: &[ListEntry],
        garbage: &mut BTreeMap<String, Timestamp>,
    ) -> Result<()> {
        for manifest in manifests {
            tracing::warn!(namespace = %self.namespace, object_key = %manifest.key, "backup under a revoked key is skipped");
            let id = manifest.key.rsplit('/').next().unwrap_or_default();
            let own_prefix = format!("{}{id}", self.keys.files());
            garbage.retain(|key, written_at| {
                !key.starts_with(&own_prefix) && *written_at > manifest.last_modified
            });
        }
        for key in Vec::from_iter(garbage.keys().cloned()) {
            match self.object_exists(&key).await {
                Ok(_) => {}
                Err(error) if error.code() == Code::EncryptionKeyUnavailable => {
                    garbage.remove(&key);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Deletes the abandoned manifests, and returns the others.
    async fn delete_abandoned(&self, listing: Vec<ListEntry>) -> Result<Vec<ListEntry>> {
        let Some(first_object) = listing.first() else {
            return Ok(Vec::new());
        };
        let now = match self.bucket.get_range(&first_object.key, 0..1).await {
            Ok(GetOutcome::Found(found)) => found.store_date,
            Ok(GetOutcome::Missing { store_date }) => store_date,
            // Its record is unreadable too.
            Err(error) if error.is_key_refused() => return Ok(listing),
            Err(error) => return Err(error.into()),
        };
        let own_time = self.shared.clock.now();
        let now = now.map_or(own_time, |store_time| store_time.min(own_time));
        let records = self.list().await?;
        // An unreadable record may name any manifest, and may still be repaired.
        if !records.unreadable.is_empty() {
            return Ok(listing);
        }
        let referenced_keys: BTreeSet<String> = records
            .backups
            .iter()
            .map(|(_, backup)| self.keys.manifest(backup.manifest))
            .collect();
        let mut remaining_manifests = Vec::new();
        for manifest in listing {
            if referenced_keys.contains(&manifest.key)
                || now.0.saturating_sub(manifest.last_modified.0) < ABANDONED_AGE_MS
            {
                remaining_manifests.push(manifest)
            } else {
                self.bucket.delete(&manifest.key).await?
            }
        }
        Ok(remaining_manifests)
    }
}
