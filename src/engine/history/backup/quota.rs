//! The storage quota of backups.
//!
//! A backup checks it after writing its manifest and before copying files. It counts the manifests of unfinished backups too, so
//! of two that race, at least one sees the other.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt};

use super::{REQUESTS_AT_ONCE, Repository, is_unusable};
use crate::error::Result;
use crate::lsm::Checkpoint;
use crate::lsm::entry::Id16;
use crate::namespace::HistoryRoom;

/// The limit on the backups of a name.
#[derive(Debug, Clone)]
pub(crate) struct BackupQuota {
    pub(crate) room: HistoryRoom,
    /// The manifests of the backups that do not count.
    pub(crate) exempt: Vec<Id16>,
}

impl Repository {
    /// Checks that the other backups leave room for the one with the manifests `own`. Errors: `QuotaExceeded`, `Unavailable`.
    pub(super) async fn check_room(
        &self,
        quota: &BackupQuota,
        own: &[Id16],
        checkpoint: &Checkpoint,
    ) -> Result<()> {
        let listed = self.bucket.list(&self.keys.manifests(), None, None).await?;
        let mut counted: BTreeSet<String> = listed.into_iter().map(|object| object.key).collect();
        for id in quota.exempt.iter().chain(own) {
            counted.remove(&self.keys.manifest(*id));
        }
        let read = |key: String| async move { self.manifest(&key).await };
        let mut manifests = stream::iter(counted).map(read).buffered(REQUESTS_AT_ONCE);
        let mut room = quota.room.clone();
        while let Some(manifest) = manifests.next().await {
            match manifest {
                Ok(Some(manifest)) => room.add(&manifest.checkpoint.segments),
                Err(error) if !is_unusable(&error) => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        room.admit("backups", checkpoint)
    }
}
