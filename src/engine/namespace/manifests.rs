//! Manifest listing and retention, and the store clock that retention is measured by.

use std::sync::Arc;

use super::Shared;
use super::handle::Namespace;
use crate::error::{Error, ErrorKind, Result};
use crate::format::path;
use crate::lsm::{State, truncate};
use crate::manifest::{self, WriteStatus};
use crate::store::{GetOutcome, ListEntry};
use crate::types::{Timestamp, WalSeq};

impl Namespace {
    /// Writes a manifest. Failures are only logged, since the log is authoritative.
    pub(in crate::namespace) async fn put_manifest(&self, state: &State) {
        match manifest::write(&*self.shared.bucket, self.id(), &self.name, state).await {
            Ok(WriteStatus::Done) => {}
            Ok(WriteStatus::Diverged) => self.shared.metrics.wal.divergence_alarms_total.inc(),
            Err(error) => {
                tracing::warn!(namespace = %self.name, error = %error.chain(), "manifest was not written");
            }
        }
    }

    /// Lists all manifests with their write times, newest first.
    pub(super) async fn manifests(&self) -> Result<Vec<(WalSeq, Timestamp)>> {
        let prefix = path::manifest_prefix(self.id());
        let listed = self.shared.bucket.list(&prefix, None, None).await?;
        let manifest = |listed: ListEntry| match path::parse_manifest(self.id(), &listed.key) {
            Ok(seq) => Some((seq, listed.last_modified)),
            Err(error) => self.skip_unrecognized(&error),
        };
        Ok(listed.into_iter().filter_map(manifest).collect())
    }

    /// Returns the listed manifests that history retention keeps.
    pub(super) async fn retained(&self, listed: &[(WalSeq, Timestamp)]) -> Result<Vec<WalSeq>> {
        let history_ms = self.shared.options.history_ms;
        let now = match history_ms {
            0 => Timestamp(0),
            _ => self.store_time_or_own().await?,
        };
        Ok(truncate::retained(listed, now, history_ms))
    }

    /// Loads a manifest. Returns `None` if it is missing or corrupt.
    pub(super) async fn readable(&self, seq: WalSeq) -> Result<Option<State>> {
        match manifest::load_at(&*self.shared.bucket, self.id(), seq).await {
            Err(error) if error.kind() == ErrorKind::Corrupted => {
                self.shared.note_damage(&error);
                Ok(None)
            }
            loaded => loaded,
        }
    }

    /// Deletes the manifests in `seqs` that an applied truncation has released.
    pub(super) async fn delete_manifests(&self, seqs: impl Iterator<Item = WalSeq>) -> Result<()> {
        let state = Arc::clone(&self.view().state);
        for seq in seqs.filter(|seq| state.has_released(*seq)) {
            let key = path::manifest(self.id(), seq);
            self.shared.bucket.delete(&key).await?;
        }
        Ok(())
    }

    /// Logs and skips an unrecognized object, so that it does not block cleanup.
    pub(super) fn skip_unrecognized<T>(&self, error: &Error) -> Option<T> {
        tracing::warn!(namespace = %self.name, error = %error.chain(), "skipping unrecognized object");
        None
    }

    /// The store's time, or this node's if the store has no clock.
    pub(super) async fn store_time_or_own(&self) -> Result<Timestamp> {
        self.shared.store_time_or_own().await
    }

    /// The store's own clock.
    pub(super) async fn store_time(&self) -> Result<Option<Timestamp>> {
        self.shared.store_time().await
    }
}

impl Shared {
    /// The store's time, or this node's if the store has no clock, in which case they share a machine.
    pub(super) async fn store_time_or_own(&self) -> Result<Timestamp> {
        let told = self.store_time().await?;
        Ok(told.unwrap_or_else(|| self.clock.now()))
    }

    /// The store's own clock.
    async fn store_time(&self) -> Result<Option<Timestamp>> {
        let answer = self.bucket.get_range(path::STORE, 0..1).await?;
        Ok(match answer {
            GetOutcome::Found(found) => found.store_date,
            GetOutcome::Missing { store_date } => store_date,
        })
    }
}
