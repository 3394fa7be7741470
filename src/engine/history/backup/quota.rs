//! The storage quota of backups.
//!
//! A backup checks it after writing its manifest and before copying files. It counts the manifests of unfinished backups too, so
//! of two that race, at least one sees the other.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt};

use super::{REQUEST_CONCURRENCY, Repository, is_unusable};
use crate::error::Result;
use crate::lsm::Checkpoint;
use crate::lsm::entry::Id16;
use crate::namespace::HistoryBudget;

/// The limit on the backups of a name.
#[derive(Debug, Clone)]
pub(crate) struct BackupQuota {
    pub(crate) history_room: HistoryBudget,
    /// The manifests of the backups that do not count.
    pub(crate) exempt_manifests: Vec<Id16>,
}

impl Repository {
    /// Checks that the other backups leave room for the one with the manifests `own_manifests`. Errors: `QuotaExceeded`, `Unavailable`.
    pub(super) async fn check_quota(
        &self,
        quota: &BackupQuota,
        own_manifests: &[Id16],
        checkpoint: &Checkpoint,
    ) -> Result<()> {
        let listing = self.bucket.list(&self.keys.manifests(), None, None).await?;
        let mut counted_keys: BTreeSet<String> =
            listing.into_iter().map(|object| object.key).collect();
        for id in quota.exempt_manifests.iter().chain(own_manifests) {
            counted_keys.remove(&self.keys.manifest(*id));
        }
        let read_manifest = |key: String| async move { self.manifest(&key).await };
        let mut manifests = stream::iter(counted_keys)
            .map(read_manifest)
            .buffered(REQUEST_CONCURRENCY);
        let mut budget = quota.history_room.clone();
        while let Some(manifest) = manifests.next().await {
            match manifest {
                Ok(Some(manifest)) => budget.add(&manifest.checkpoint.segments),
                Err(error) if !is_unusable(&error) => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        budget.admit("backups", checkpoint)
    }
}
