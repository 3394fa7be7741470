//! The part of backups in an erasure, with the markers by which a restore knows of one even once the namespace is gone.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{BackupList, Repository, is_unusable};
use crate::error::{Code, ErrorKind, Result};
use crate::format::backup::{BACKUPS, Backup};
use crate::format::erasure::ErasureMarker;
use crate::format::path;
use crate::maintain::erasure::erased_documents_error;
use crate::store::Bucket;
use crate::types::{NamespaceId, NamespaceName, WalSeq};

/// Keys per listing.
const KEYS_PER_REQUEST: usize = 1_000;

/// Marks an erasure in a bucket, and removes the earlier markers of that incarnation. Errors: `Unavailable`.
async fn mark(
    bucket: &dyn Bucket,
    name: &NamespaceName,
    id: NamespaceId,
    seq: WalSeq,
) -> Result<()> {
    bucket
        .put(&path::erasure(name, id, seq), Bytes::new())
        .await?;
    for marker in bucket.list(&path::erasure_prefix(name), None, None).await? {
        let place = path::parse_erasure(name, &marker.key);
        if place.is_some_and(|(other_id, other_seq)| other_id == id && other_seq < seq) {
            bucket.delete(&marker.key).await?;
        }
    }
    Ok(())
}

impl Repository {
    /// Marks an erasure in the repository's bucket. Errors: `Unavailable`.
    pub(crate) async fn mark_erasure(&self, id: NamespaceId, seq: WalSeq) -> Result<()> {
        mark(&*self.bucket, &self.namespace, id, seq).await
    }

    /// Marks a backup as older than an erasure in a relative. Only with `is_writable` also in its own bucket. Errors: `Unavailable`.
    pub(crate) async fn mark_outdated(&self, backup: &Backup, is_writable: bool) -> Result<()> {
        let marker = ErasureMarker::OutdatedBackups {
            origin: backup.namespace,
            seq: backup.seq,
        };
        let key = marker.key(&self.namespace);
        self.shared.bucket.put(&key, Bytes::new()).await?;
        if is_writable && self.url.is_some() {
            self.bucket.put(&key, Bytes::new()).await?;
        }
        Ok(())
    }

    /// Tells erasures that the name has backups in this bucket. Errors: `Unavailable`.
    pub(super) async fn record_location(&self) -> Result<()> {
        if let Some(url) = self.url.as_deref() {
            let key = ErasureMarker::location(url).key(&self.namespace);
            let content = Bytes::from(url.to_owned());
            self.shared.bucket.put(&key, content).await?;
        }
        Ok(())
    }

    /// Records this bucket if the name has backups in it and `markers` lack it, as after an earlier release. Errors: `Unavailable`.
    pub(crate) async fn learn_location(&self, markers: &[ErasureMarker]) -> Result<()> {
        if let Some(url) = self.url.as_deref()
            && !markers.contains(&ErasureMarker::location(url))
            && !self.is_empty().await?
        {
            self.record_location().await?;
        }
        Ok(())
    }

    /// Whether the bucket has versioning. Only the response for an object tells, so this may read one of the name's. Errors: `Unavailable`.
    pub(crate) async fn keeps_versions(&self) -> Result<bool> {
        if self.url.is_some() && !self.bucket.keeps_versions() {
            let prefix = path::erasure_prefix(&self.namespace);
            for marker in self.bucket.list(&prefix, None, Some(1)).await? {
                self.bucket.get(&marker.key).await?;
            }
        }
        Ok(self.bucket.keeps_versions())
    }

    /// Forgets this bucket if the name has nothing left in it, not even as noncurrent versions. Errors: `Unavailable`.
    pub(super) async fn forget_empty_location(&self) -> Result<()> {
        if let Some(url) = self.url.as_deref()
            && !self.bucket.keeps_versions()
            && self.is_empty().await?
        {
            let key = ErasureMarker::location(url).key(&self.namespace);
            self.shared.bucket.delete(&key).await?;
            // A backup that has begun meanwhile may have written its marker before the deletion.
            self.learn_location(&[]).await?;
        }
        Ok(())
    }

    async fn is_empty(&self) -> Result<bool> {
        for prefix in [self.keys.manifests(), self.keys.files()] {
            if !self.bucket.list(&prefix, None, Some(1)).await?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks that neither its bucket nor the server's knows of an erasure after a backup. Errors: `Conflict`, `Unavailable`.
    pub(super) async fn check_unerased(&self, name: &str, backup: &Backup) -> Result<()> {
        let prefix = path::erasure_prefix(&self.namespace);
        let mut markers = self.bucket.list(&prefix, None, None).await?;
        if self.bucket.url() != self.shared.bucket.url() {
            markers.extend(self.shared.bucket.list(&prefix, None, None).await?);
        }
        for marker in markers {
            let is_later = match path::parse_erasure(&self.namespace, &marker.key) {
                Some((id, seq)) if id == backup.namespace => backup.seq < seq,
                Some(_) => backup.created_at <= marker.last_modified,
                None => matches!(
                    ErasureMarker::parse(&marker.key),
                    Some((_, ErasureMarker::OutdatedBackups { origin, seq }))
                        if origin == backup.namespace && backup.seq <= seq
                ),
            };
            if is_later {
                return Err(erased_documents_error(&format!(
                    "documents of namespace `{}` were erased after backup `{name}`",
                    self.namespace
                )));
            }
        }
        Ok(())
    }

    /// Deletes the files that no backup needs, also the unfinished ones of a server that has died. Errors: as `sweep`.
    pub(crate) async fn remove_leftovers(&self) -> Result<()> {
        for folder in [self.keys.manifests(), self.keys.files()] {
            self.bucket.remove_abandoned_writes(&folder).await?;
        }
        self.sweep().await
    }

    /// Like `delete`, but the manifest goes first: one without its record would keep the files for a week. Errors: as `delete`.
    pub(crate) async fn erase(&self, name: &str) -> Result<()> {
        if let Some(backup) = self.read_record(name).await? {
            self.bucket
                .delete(&self.keys.manifest(backup.manifest))
                .await?;
        }
        self.delete(name).await
    }

    /// Whether only the record of a backup is left, as after an `erase` that was interrupted. Errors: `Unavailable`.
    pub(crate) async fn has_lost_manifest(&self, name: &str) -> Result<bool> {
        match self.read_record(name).await {
            Ok(Some(backup)) => {
                let key = self.keys.manifest(backup.manifest);
                Ok(!self.object_exists(&key).await?)
            }
            Err(error) if error.code() == Code::EncryptionKeyUnavailable => Ok(false),
            Err(error) if error.kind() != ErrorKind::Corrupted => Err(error),
            _ => Ok(false),
        }
    }

    /// Lists the names that have backups in the repository's bucket. Errors: `Unavailable`.
    pub(crate) async fn all_names(&self) -> Result<BTreeSet<NamespaceName>> {
        let (mut names, mut start_after) = (BTreeSet::new(), None);
        loop {
            let listing = self
                .bucket
                .list(BACKUPS, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                .await?;
            let Some(last_object) = listing.last() else {
                return Ok(names);
            };
            let folder =
                |key: &str| Some(key.strip_prefix(BACKUPS)?.split_once("!/")?.0.to_owned());
            names.extend(
                listing
                    .iter()
                    .filter_map(|object| NamespaceName::parse(&folder(&object.key)?).ok()),
            );
            let end_of_folder = folder(&last_object.key).map(|name| format!("{BACKUPS}{name}!/~"));
            start_after = end_of_folder.max(Some(last_object.key.clone()));
        }
    }

    /// The backups of another name in the same bucket.
    pub(crate) fn sibling(&self, name: &NamespaceName) -> Self {
        Self {
            url: self.url.clone(),
            ..Self::new(&self.shared, Arc::clone(&self.bucket), name)
        }
    }

    /// Names the backups that have files but no record: they are running, or have failed within the last week. Errors: `Unavailable`.
    pub(crate) async fn unfinished(&self, list: &BackupList) -> Result<Vec<String>> {
        let finished_keys: BTreeSet<String> = (list.backups.iter())
            .map(|(_, backup)| self.keys.manifest(backup.manifest))
            .collect();
        let mut names = Vec::new();
        for object in self.bucket.list(&self.keys.manifests(), None, None).await? {
            if finished_keys.contains(&object.key) {
                continue;
            }
            match self.manifest(&object.key).await {
                Ok(manifest) => names.extend(manifest.map(|manifest| manifest.name)),
                // The manifest probably belongs to one of those records, which stand for it.
                Err(error) if is_unusable(&error) && !list.unreadable.is_empty() => {}
                Err(error) if is_unusable(&error) => names.push(object.key),
                Err(error) => return Err(error),
            }
        }
        names.retain(|name| !list.unreadable.contains(name));
        Ok(names)
    }
}
