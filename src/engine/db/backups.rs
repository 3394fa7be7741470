//! The backups of a namespace.

use super::handle::Namespace;
use crate::engine::{Backup, BackupList, BackupReport, CopyReport};
use crate::error::Result;
use crate::types::NamespaceName;

/// The backups of a namespace in one bucket. They outlive the namespace.
#[derive(Debug, Clone)]
pub struct Backups {
    namespace: Namespace,
    /// `None` for the default destination.
    url: Option<String>,
}

impl Namespace {
    /// Returns a handle to the backups in the bucket of the option `backup.url`, or else in the database's own.
    pub fn backups(&self) -> Backups {
        Backups {
            namespace: self.clone(),
            url: None,
        }
    }

    /// Returns a handle to the backups in another bucket or directory, which the option `remote.allowed_urls` must allow.
    pub fn backups_at(&self, url: &str) -> Backups {
        Backups {
            namespace: self.clone(),
            url: Some(url.to_owned()),
        }
    }
}

impl Backups {
    /// Backs up all acknowledged writes, and copies only the files that the previous backup lacks.
    ///
    /// Errors: `Conflict` if the name is taken.
    pub async fn create(&self, backup: &str) -> Result<BackupReport> {
        let (engine, name) = self.namespace.target()?;
        engine
            .backups()
            .create(&name, backup, self.url(), false)
            .await
    }

    /// Like [`create`](Self::create), but shares no files with earlier backups.
    pub async fn create_full(&self, backup: &str) -> Result<BackupReport> {
        let (engine, name) = self.namespace.target()?;
        engine
            .backups()
            .create(&name, backup, self.url(), true)
            .await
    }

    /// Lists the backups, oldest first.
    pub async fn list(&self) -> Result<BackupList> {
        let (engine, name) = self.namespace.target()?;
        engine.backups().list(&name, self.url()).await
    }

    /// Compares every file of a backup with its hash. Errors: `Corrupted` naming a file.
    pub async fn verify(&self, backup: &str) -> Result<Backup> {
        let (engine, name) = self.namespace.target()?;
        engine.backups().verify(&name, backup, self.url()).await
    }

    /// Replaces all documents of the namespace with those of a backup, in one commit. Creates the namespace if it is missing.
    pub async fn restore(&self, backup: &str) -> Result<CopyReport> {
        let (engine, name) = self.namespace.target()?;
        let restore = engine.backups().restore(&name, backup, self.url(), None);
        self.namespace.guarded(restore).await
    }

    /// Restores a backup as the new namespace `target`. Errors: `Conflict` if another namespace has that name.
    pub async fn restore_to(&self, backup: &str, target: &str) -> Result<CopyReport> {
        let (engine, name) = self.namespace.target()?;
        let target = NamespaceName::parse(target)?;
        let restore = engine
            .backups()
            .restore(&name, backup, self.url(), Some(&target));
        self.namespace.guarded(restore).await
    }

    /// Deletes a backup, and the files that no other shares.
    pub async fn delete(&self, backup: &str) -> Result<()> {
        let (engine, name) = self.namespace.target()?;
        engine.backups().delete(&name, backup, self.url()).await
    }

    fn url(&self) -> Option<&str> {
        self.url.as_deref()
    }
}
