//! Backups: checkpoints whose files are copied below `backups/` of a bucket, and shared between the backups of one namespace.
//!
//! The steps are the manifest, the files, the record. Read `sweep.rs` for the deletion of shared files.

mod erasures;
mod handle;
mod quota;
mod sweep;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, StreamExt};

pub use self::handle::Backups;
pub(crate) use self::quota::BackupQuota;
use super::Access;
use super::source::{
    Capture, ContentId, Source, Transfer, TransferRestarts, content_id, for_each_file,
    lost_file_error, read_file,
};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::backup::{Backup, BackupKeys, BackupManifest};
use crate::format::record;
use crate::lsm::entry::Id16;
use crate::lsm::{Checkpoint, settings};
use crate::namespace::{Namespace, NodeState, is_missing};
use crate::store::encryption::{KeyLayer, check_key};
use crate::store::{Bucket, Ownership, create_once, read_decoded};
use crate::types::lock::Mutex;
use crate::types::{NamespaceName, ObjectRef};

/// Records or manifests read at once.
const REQUEST_CONCURRENCY: usize = 16;
/// Time after which a backup gives up, milliseconds. Well below the age at which a sweep takes it for abandoned.
const DURATION_MS_MAX: i64 = 3 * 24 * 60 * 60 * 1_000;

/// The result of creating a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupReport {
    /// The name of the backup.
    pub name: String,
    /// The backup.
    pub backup: Backup,
    /// Files that were copied; the others are shared with the previous backup.
    pub copied_files: u64,
    /// The size of those files.
    pub copied_bytes: u64,
}

/// The records of a namespace name in one bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupList {
    /// The backups, oldest first.
    pub backups: Vec<(String, Backup)>,
    /// The names whose records are corrupt or of an unknown format.
    pub unreadable: Vec<String>,
}

/// The backups of one namespace name in one bucket.
#[derive(Debug)]
pub(crate) struct Repository {
    shared: Arc<NodeState>,
    bucket: Arc<dyn Bucket>,
    /// The URL by which the bucket was opened, unless it is the server's own.
    url: Option<String>,
    namespace: NamespaceName,
    keys: BackupKeys,
}

impl Repository {
    pub(crate) fn new(
        shared: &Arc<NodeState>,
        bucket: Arc<dyn Bucket>,
        namespace: &NamespaceName,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            bucket,
            url: None,
            namespace: namespace.clone(),
            keys: BackupKeys::new(namespace),
        }
    }

    /// Opens the backups of a name at a URL, or else in the default destination. Errors: as `open_bucket`.
    pub(crate) async fn at(
        shared: &Arc<NodeState>,
        namespace: &NamespaceName,
        url: Option<&str>,
        access: Access,
    ) -> Result<Self> {
        let url = url.or(shared.options.backup.url.as_deref());
        let bucket = super::open_bucket(shared, url, access).await?;
        Ok(Self {
            url: url.map(|url| url.trim_end_matches('/').to_owned()),
            ..Self::new(shared, bucket, namespace)
        })
    }

    pub(crate) fn name(&self) -> &NamespaceName {
        &self.namespace
    }

    pub(crate) fn bucket(&self) -> &dyn Bucket {
        &*self.bucket
    }

    pub(crate) fn url(&self) -> &str {
        self.url.as_deref().unwrap_or_else(|| self.bucket.url())
    }

    /// Returns the repository that writes under the key of a namespace, if that has one. Errors: as `check_key`.
    async fn for_namespace(&self, namespace: &Namespace) -> Result<Self> {
        let mut bucket = Arc::clone(&self.bucket);
        if let Some(key) = namespace.view().state.encryption_key() {
            let probe_key = crate::format::path::probe(self.shared.entropy.next_u128());
            let check = check_key(&*bucket, &key, &probe_key).await;
            check.map_err(|error| error.within("the destination of the backup"))?;
            let (inner, key) = (bucket, Arc::new(key));
            bucket = Arc::new(KeyLayer { inner, key });
        }
        Ok(Self {
            bucket,
            ..self.sibling(&self.namespace)
        })
    }

    /// Lists the records. Errors: `Unavailable`.
    pub(crate) async fn list(&self) -> Result<BackupList> {
        let prefix = self.keys.records();
        let listing = self.bucket.list(&prefix, None, None).await?;
        let names: Vec<String> = listing
            .iter()
            .filter_map(|object| Some(object.key.strip_prefix(&prefix)?.to_owned()))
            .collect();
        let read_record = |name: String| async move { (self.read_record(&name).await, name) };
        let mut records = stream::iter(names)
            .map(read_record)
            .buffered(REQUEST_CONCURRENCY);
        let mut list = BackupList::default();
        while let Some((record, name)) = records.next().await {
            match record {
                Ok(backup) => list.backups.extend(backup.map(|backup| (name, backup))),
                Err(error) if is_unusable(&error) => list.unreadable.push(name),
                Err(error) => return Err(error),
            }
        }
        list.backups
            .sort_by_key(|(_, backup)| (backup.created_at, backup.seq));
        Ok(list)
    }

    /// Whether a backup has the documents, schema and settings that a namespace has now. Errors: `NotFound`, `Unavailable`.
    pub(crate) async fn is_current(&self, name: &str, namespace: &Arc<Namespace>) -> Result<bool> {
        let Some((backup, capture)) = self.open_if_usable(name).await? else {
            return Ok(false);
        };
        let view = namespace.current_view().await?;
        Ok(backup.namespace == namespace.id()
            && view.first_unflushed_seq().is_none()
            && view.state.is_unchanged_since(&capture.checkpoint))
    }

    /// Opens a backup unless it is damaged or gone, which must not prevent the next one.
    async fn open_if_usable(&self, name: &str) -> Result<Option<(Backup, Capture)>> {
        match self.open(name).await {
            Err(error) if is_unusable(&error) => Ok(None),
            opened => opened.map(Some),
        }
    }

    async fn read_record(&self, name: &str) -> Result<Option<Backup>> {
        read_decoded(&*self.bucket, &self.keys.record(name), record::decode).await
    }

    async fn manifest(&self, key: &str) -> Result<Option<BackupManifest>> {
        read_decoded(&*self.bucket, key, record::decode).await
    }

    async fn object_exists(&self, key: &str) -> Result<bool> {
        Ok(!self.bucket.get_range(key, 0..1).await?.is_missing())
    }

    /// Opens a backup for a restore. Errors: `NotFound`; `Corrupted`; `Unavailable`.
    pub(crate) async fn open(&self, name: &str) -> Result<(Backup, Capture)> {
        let backup = self
            .read_record(name)
            .await?
            .ok_or_else(|| self.not_found(name))?;
        let key = self.keys.manifest(backup.manifest);
        let checkpoint = self
            .manifest(&key)
            .await?
            .ok_or_else(|| lost_file_error(&key))?
            .checkpoint;
        // A manifest from elsewhere must not lead to objects outside its own folder.
        let files = self.keys.files();
        if let Some(foreign_file) = checkpoint
            .objects()
            .find(|file| !file.path.starts_with(&files))
        {
            return Err(crate::format::corrupt(
                &key,
                "file",
                format_args!("a key below `{files}`"),
                &foreign_file.path,
            ));
        }
        Ok((
            backup,
            Capture {
                receipts: Vec::new(),
                namespace: backup.namespace,
                checkpoint,
                bucket: Arc::clone(&self.bucket),
                files_in_memory: BTreeMap::new(),
            },
        ))
    }

    /// Reads every file of a backup and compares its hash. Errors: as `open`; `Corrupted` naming the first bad file.
    pub(crate) async fn verify(&self, name: &str) -> Result<Backup> {
        let (backup, capture) = self.open(name).await?;
        let files: Vec<ObjectRef> = capture.checkpoint.objects().cloned().collect();
        for_each_file(&self.shared, &files, &mut Vec::new(), |file| {
            self.verify_file(file)
        })
        .await?;
        Ok(backup)
    }

    async fn verify_file(&self, file: &ObjectRef) -> Result<()> {
        match read_file(&*self.bucket, file).await {
            Err(error) if is_missing(&error) => Err(lost_file_error(&file.path)),
            read => read.map(drop),
        }
    }

    /// Creates a backup. Unless `is_full`, it shares the intact files of the previous one.
    ///
    /// Errors: `Conflict` if the name is taken; `NotFound`, `QuotaExceeded`, `Corrupted`, `Unavailable`; `OutcomeUnknown` if the
    /// whole backup may exist. Cancel safe when run on its own task.
    pub(crate) async fn create(
        &self,
        namespace: &Arc<Namespace>,
        name: &str,
        is_full: bool,
        quota: Option<&BackupQuota>,
    ) -> Result<BackupReport> {
        if self.object_exists(&self.keys.record(name)).await? {
            return Err(self.exists_error(name));
        }
        self.record_location().await?;
        let mut manifests = Vec::new();
        let write_result = self
            .write_files(namespace, name, is_full, quota, &mut manifests)
            .await;
        let commit_result = match write_result {
            Ok(report) => match self.commit(name, &report.backup).await {
                // The record may still arrive, so its manifest has to stay.
                Err(error) if error.kind() == ErrorKind::OutcomeUnknown => return Err(error),
                commit_result => commit_result.map(|()| report),
            },
            Err(error) if error.kind() == ErrorKind::OutcomeUnknown => Err(Error::unavailable(
                format!("backup `{name}` was not created"),
            )
            .with_source(error)),
            Err(error) => Err(error),
        };
        manifests.retain(|id| {
            !commit_result
                .as_ref()
                .is_ok_and(|report| report.backup.manifest == *id)
        });
        if let Err(error) = self.discard(&manifests).await {
            tracing::warn!(namespace = %self.namespace, error = %error.chain(), "unused backup files are left to the next backup");
        }
        commit_result
    }

    /// Writes a manifest and its files, again for each newer checkpoint that a collected file forces. Notes each in `manifests`.
    async fn write_files(
        &self,
        namespace: &Arc<Namespace>,
        name: &str,
        is_full: bool,
        quota: Option<&BackupQuota>,
        manifests: &mut Vec<Id16>,
    ) -> Result<BackupReport> {
        let (source, mut restarts) = (
            Source::Own(Arc::clone(namespace)),
            TransferRestarts::default(),
        );
        let (mut transfer, mut base) = if is_full {
            (Transfer::default(), None)
        } else {
            self.load_previous_backup(namespace).await?
        };
        loop {
            let (capture, created_at) =
                (source.capture(&self.shared).await?, self.shared.clock.now());
            if base.is_some() {
                self.verify_shared(&mut transfer, &capture.checkpoint)
                    .await?;
            }
            let (id, mut file_numbers) = (Id16(self.shared.entropy.next_u128()), 0..);
            let checkpoint = transfer.plan(&capture.checkpoint, |file| {
                self.keys
                    .file(id, file_numbers.next().unwrap_or_default(), &file.path)
            });
            let backup = Backup {
                manifest: id,
                namespace: capture.namespace,
                seq: checkpoint.seq,
                created_at,
                rows: checkpoint.rows(),
                bytes: checkpoint.bytes(),
            };
            let content_ids: Vec<_> = checkpoint.objects().map(content_id).collect();
            manifests.push(id);
            let manifest = BackupManifest {
                name: name.to_owned(),
                checkpoint,
            };
            create_once(
                &*self.bucket,
                &self.keys.manifest(id),
                Bytes::from(record::encode(&manifest)),
            )
            .await?;
            // Again, since a deletion that has seen no manifest removes the marker.
            self.record_location().await?;
            // The shared files are safe if their manifest outlived the creation of this one.
            if let Some(base) = base.take()
                && !self.object_exists(&self.keys.manifest(base)).await?
            {
                transfer.present_keys.clear();
                continue;
            }
            if let Some(quota) = quota {
                self.check_quota(quota, manifests, &manifest.checkpoint)
                    .await?;
            }
            transfer
                .present_keys
                .retain(|id, _| content_ids.contains(id));
            match transfer
                .run(&self.shared, &capture, &*self.bucket, true)
                .await
            {
                Ok(()) => {
                    return Ok(BackupReport {
                        name: name.to_owned(),
                        backup,
                        copied_files: transfer.copied_files.len() as u64,
                        copied_bytes: transfer.copied_bytes(),
                    });
                }
                Err(error) => restarts.allow_retry(error)?,
            }
        }
    }

    /// The files of the newest backup, not yet verified, and the id of its manifest.
    async fn load_previous_backup(
        &self,
        namespace: &Namespace,
    ) -> Result<(Transfer, Option<Id16>)> {
        let mut transfer = Transfer::default();
        let Some((name, _)) = self.list().await?.backups.pop() else {
            return Ok((transfer, None));
        };
        let Some((backup, capture)) = self.open_if_usable(&name).await? else {
            return Ok((transfer, None));
        };
        // An earlier namespace of this name may have had another key.
        if settings::encryption_key(&capture.checkpoint.config)
            != namespace.view().state.encryption_key()
        {
            return Ok((transfer, None));
        }
        let files = capture.checkpoint.objects();
        transfer
            .present_keys
            .extend(files.map(|file| (content_id(file), file.path.clone())));
        Ok((transfer, Some(backup.manifest)))
    }

    /// Verifies the present files that a checkpoint would share, and forgets the damaged ones, which are then copied again.
    async fn verify_shared(&self, transfer: &mut Transfer, checkpoint: &Checkpoint) -> Result<()> {
        let find_copy = |file: &ObjectRef| {
            Some(ObjectRef {
                path: transfer.present_keys.get(&content_id(file))?.clone(),
                ..file.clone()
            })
        };
        let copies: Vec<ObjectRef> = checkpoint.objects().filter_map(find_copy).collect();
        let damaged_files = Mutex::new(Vec::new());
        for_each_file(&self.shared, &copies, &mut Vec::new(), |file| {
            self.record_if_damaged(file, &damaged_files)
        })
        .await?;
        for damaged_id in damaged_files.into_inner() {
            transfer.present_keys.remove(&damaged_id);
        }
        Ok(())
    }

    async fn record_if_damaged(
        &self,
        file: &ObjectRef,
        damaged_files: &Mutex<Vec<ContentId>>,
    ) -> Result<()> {
        match self.verify_file(file).await {
            Err(error) if error.kind() == ErrorKind::Corrupted => {
                tracing::warn!(namespace = %self.namespace, error = %error.chain(), "file of an earlier backup is unreadable, copying it again");
                damaged_files.lock().push(content_id(file));
                Ok(())
            }
            verified => verified,
        }
    }

    async fn commit(&self, name: &str, backup: &Backup) -> Result<()> {
        if self
            .shared
            .clock
            .now()
            .0
            .saturating_sub(backup.created_at.0)
            > DURATION_MS_MAX
        {
            return Err(Error::unavailable(format!(
                "backup `{name}` took more than three days"
            )));
        }
        match create_once(
            &*self.bucket,
            &self.keys.record(name),
            Bytes::from(record::encode(backup)),
        )
        .await?
        {
            Ownership::Ours => Ok(()),
            Ownership::Other(_) => Err(self.exists_error(name)),
        }
    }

    /// Deletes a backup, also a damaged one, and the files that no other needs. Errors: `NotFound`; `Unavailable`.
    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        let manifest = match self.read_record(name).await {
            Ok(Some(backup)) => Some(backup.manifest),
            Ok(None) => {
                // An earlier attempt may have stopped halfway.
                self.discard(&[]).await?;
                return Err(self.not_found(name));
            }
            Err(error) if error.kind() == ErrorKind::Corrupted => None,
            Err(error) => return Err(error),
        };
        let unknown_outcome = |error| {
            Error::outcome_unknown(format!("backup `{name}` may or may not be deleted"))
                .with_source(error)
        };
        self.bucket
            .delete(&self.keys.record(name))
            .await
            .map_err(unknown_outcome)?;
        if let Err(error) = self.discard(manifest.as_slice()).await {
            tracing::warn!(namespace = %self.namespace, error = %error.chain(), "files of a deleted backup are left to the next backup");
        } else if let Err(error) = self.forget_empty_location().await {
            tracing::warn!(namespace = %self.namespace, error = %error.chain(), "erasures will still search the bucket of a deleted backup");
        }
        Ok(())
    }

    /// Deletes manifests that no record names, then all files without a manifest.
    async fn discard(&self, manifests: &[Id16]) -> Result<()> {
        for id in manifests {
            self.bucket.delete(&self.keys.manifest(*id)).await?;
        }
        self.sweep().await
    }

    fn not_found(&self, name: &str) -> Error {
        let message = format!(
            "namespace `{}` has no backup `{name}` in {}",
            self.namespace,
            self.bucket.url()
        );
        Error::new(ErrorKind::NotFound, Code::BackupNotFound, message)
    }

    fn exists_error(&self, name: &str) -> Error {
        Error::new(
            ErrorKind::Conflict,
            Code::BackupExists,
            format!(
                "namespace `{}` already has a backup `{name}`",
                self.namespace
            ),
        )
    }
}

/// Whether an error concerns a backup rather than access to its bucket.
pub(crate) fn is_unusable(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Corrupted | ErrorKind::NotFound)
        || matches!(
            error.code(),
            Code::UnknownFormat | Code::EncryptionKeyUnavailable
        )
}
