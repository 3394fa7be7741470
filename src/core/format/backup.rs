//! Backups: their records and keys, the same in every bucket.
//!
//! Format: `docs/format/backups.md`.

use serde::{Deserialize, Serialize};

use super::frame::ObjectKind;
use super::record::Record;
use crate::lsm::entry::Id16;
use crate::lsm::{Checkpoint, checkpoint};
use crate::types::{NamespaceId, NamespaceName, Timestamp, WalSeq};

/// Prefix of all backups.
pub const BACKUPS: &str = "backups/";

/// The record that names a backup. It is written last, so a backup exists only once it is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// The id of its manifest.
    pub manifest: Id16,
    /// The incarnation that was backed up.
    pub namespace: NamespaceId,
    /// The last entry included.
    pub seq: WalSeq,
    /// Creation time, by the creating node's clock.
    pub created_at: Timestamp,
    /// The number of documents, hidden ones included.
    pub rows: u64,
    /// The size of its files, including those shared with other backups.
    pub bytes: u64,
}

/// The contents of a backup. It is written before the files, so a file that no manifest lists is garbage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupManifest {
    /// The name of the backup; informational only.
    pub name: String,
    /// The contents, with keys in the backup's bucket.
    pub checkpoint: Checkpoint,
}

impl Record for Backup {
    const KIND: ObjectKind = ObjectKind::Backup;

    fn level(&self) -> u16 {
        checkpoint::LEVEL
    }
}

impl Record for BackupManifest {
    const KIND: ObjectKind = ObjectKind::BackupManifest;

    fn level(&self) -> u16 {
        self.checkpoint.level()
    }
}

/// The keys of the backups of one namespace name.
#[derive(Debug, Clone)]
pub struct BackupKeys(String);

impl BackupKeys {
    /// The keys for a namespace.
    pub fn new(namespace: &NamespaceName) -> Self {
        Self(format!("{BACKUPS}{namespace}!/"))
    }

    /// Prefix of the records.
    pub fn records(&self) -> String {
        format!("{}names/", self.0)
    }

    /// The record of a backup.
    pub fn record(&self, name: &str) -> String {
        self.records() + name
    }

    /// Prefix of the manifests.
    pub fn manifests(&self) -> String {
        format!("{}manifests/", self.0)
    }

    /// A manifest.
    pub fn manifest(&self, id: Id16) -> String {
        format!("{}{:032x}", self.manifests(), id.0)
    }

    /// Prefix of the files.
    pub fn files(&self) -> String {
        format!("{}files/", self.0)
    }

    /// The n-th file that a manifest brings, a copy of `original`. No key is ever used twice.
    pub fn file(&self, manifest: Id16, n: usize, original: &str) -> String {
        let suffix = original.rsplit_once('.').map_or("", |(_, suffix)| suffix);
        format!("{}{:032x}-{n:04}.{suffix}", self.files(), manifest.0)
    }
}
