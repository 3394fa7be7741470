//! Deletes the files that no backup needs.
//!
//! A manifest precedes its files, and a backup shares only the files of a manifest that still exists after its own was written.
//! So a file is garbage for good if a later listing shows no manifest with it. Listings are not atomic, so the manifests are
//! listed before and after they are read, and must not have changed.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::{REQUEST_CONCURRENCY, Repository};
use crate::error::Result;
use crate::maintain::delete_objects;
use crate::store::{GetOutcome, ListEntry};

/// Age at which a manifest without a record is abandoned, milliseconds on the store's clock.
const ABANDONED_AGE_MS: i64 = 7 * 24 * 60 * 60 * 1_000;

impl Repository {
    /// Runs one pass. It ends early if a backup is created or deleted meanwhile, which runs a pass of its own.
    pub(crate) async fn sweep(&self) -> Result<()> {
        let files = self.bucket.list(&self.keys.files(), None, None).await?;
        let mut garbage: BTreeSet<String> = files.into_iter().map(|object| object.key).collect();
        let manifests = self
            .delete_abandoned(self.bucket.list(&self.keys.manifests(), None, None).await?)
            .await?;
        let read_manifest = |key: String| async move { self.manifest(&key).await };
        let mut contents = stream::iter(manifests.clone())
            .map(read_manifest)
            .buffered(REQUEST_CONCURRENCY);
        while let Some(manifest) = contents.try_next().await? {
            let Some(manifest) = manifest else {
                return Ok(());
            };
            for file in manifest.checkpoint.objects() {
                garbage.remove(&file.path);
            }
        }
        if garbage.is_empty() {
            return Ok(());
        }
        let second_listing = self.bucket.list(&self.keys.manifests(), None, None).await?;
        if !second_listing
            .iter()
            .map(|object| &object.key)
            .eq(&manifests)
        {
            return Ok(());
        }
        let garbage = garbage.into_iter().collect();
        delete_objects(&*self.bucket, garbage, REQUEST_CONCURRENCY)
            .await
            .map(drop)
    }

    /// Deletes the abandoned manifests, and returns the keys of the others.
    async fn delete_abandoned(&self, listing: Vec<ListEntry>) -> Result<Vec<String>> {
        let Some(first_object) = listing.first() else {
            return Ok(Vec::new());
        };
        let now = match self.bucket.get_range(&first_object.key, 0..1).await? {
            GetOutcome::Found(found) => found.store_date,
            GetOutcome::Missing { store_date } => store_date,
        };
        let now = now.unwrap_or_else(|| self.shared.clock.now());
        let records = self.list().await?;
        // An unreadable record may name any manifest, and may still be repaired.
        if !records.unreadable.is_empty() {
            return Ok(listing.into_iter().map(|manifest| manifest.key).collect());
        }
        let referenced_keys: BTreeSet<String> = records
            .backups
            .iter()
            .map(|(_, backup)| self.keys.manifest(backup.manifest))
            .collect();
        let mut remaining_keys = Vec::new();
        for manifest in listing {
            if referenced_keys.contains(&manifest.key)
                || now.0.saturating_sub(manifest.last_modified.0) < ABANDONED_AGE_MS
            {
                remaining_keys.push(manifest.key)
            } else {
                self.bucket.delete(&manifest.key).await?
            }
        }
        Ok(remaining_keys)
    }
}
