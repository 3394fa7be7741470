//! Heartbeats in the bucket, by which servers learn of each other.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::try_join_all;

use super::{Fleet, Peer};
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::records::{
    FLEET, HEARTBEAT_LIFE_MS, Heartbeat, SERVERS, TURNS, parse_pinned_key, parse_server_key,
    server_key,
};
use crate::fleet::{ServerId, ServerRecord};
use crate::format::frame::NEWEST_LEVEL;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::store::{GetOutcome, ListEntry};

/// Intervals between heartbeats, milliseconds. A server without peers can wait, since a newcomer calls it.
const INTERVAL_MS: u64 = 10_000;
const LONE_INTERVAL_MS: u64 = 60_000;
/// The pause after a listing for a newcomer. Anyone can pose as one, so this bounds what that costs.
const PAUSE_MS: u64 = 500;
const TIMEOUT_MS: u64 = 5_000;
const RECORD_BYTES_MAX: u64 = 4 << 10;

impl Fleet {
    pub(crate) fn reaches_bucket(&self) -> bool {
        self.reaches_bucket.load(Ordering::Relaxed)
    }

    /// Writes and reads heartbeats for ever. Cancel safe.
    pub(crate) async fn run_heartbeats(&self) {
        let mut last_beat_ms = self.clock.monotonic_ms();
        loop {
            let interval_ms = if self.is_alone() {
                LONE_INTERVAL_MS
            } else {
                INTERVAL_MS
            };
            let wait_ms = (last_beat_ms + interval_ms).saturating_sub(self.clock.monotonic_ms());
            let newcomer = self.unknown_caller.notified();
            if wait_ms > 0 && within_ms(wait_ms, newcomer).await.is_some() {
                // After a failure the newcomer calls again.
                within_ms(TIMEOUT_MS, self.read_heartbeats()).await;
                sleep_ms(PAUSE_MS).await;
            } else {
                self.beat().await;
                last_beat_ms = self.clock.monotonic_ms();
            }
        }
    }

    /// Writes this server's heartbeat and reads the others. Logs the first of a series of failures.
    #[boxed]
    pub(crate) async fn beat(&self) {
        let beat = async {
            let record = serde_json::to_vec(&Heartbeat {
                server: self.record.clone(),
                format_level: Some(NEWEST_LEVEL),
            });
            let record = record.map_err(|error| {
                Error::internal("cannot encode the heartbeat").with_source(error)
            })?;
            self.bucket
                .put(&server_key(self.record.id), record.into())
                .await?;
            self.read_heartbeats().await
        };
        let outcome = within_ms(TIMEOUT_MS, beat).await;
        let outcome = outcome.unwrap_or_else(|| {
            Err(Error::unavailable(format!(
                "the store did not answer within {TIMEOUT_MS} ms"
            )))
        });
        if self.reaches_bucket.swap(outcome.is_ok(), Ordering::Relaxed)
            && let Err(error) = outcome
        {
            tracing::warn!(
                error = error.chain(),
                "heartbeat failed: other servers send this one no work"
            );
        }
    }

    /// Deletes this server's heartbeat. After a failure it expires.
    pub(crate) async fn withdraw(&self) {
        within_ms(TIMEOUT_MS, self.bucket.delete(&server_key(self.record.id))).await;
    }

    #[boxed]
    async fn read_heartbeats(&self) -> Result<()> {
        let listing = self.bucket.list(FLEET, None, None).await?;
        let own_key = server_key(self.record.id);
        let own_heartbeat = listing.iter().find(|entry| entry.key == own_key);
        let now_ms = own_heartbeat.map_or(0, |entry| entry.last_modified.0);
        let (expired, current): (Vec<ListEntry>, Vec<ListEntry>) =
            listing.into_iter().partition(|entry| {
                (entry.key.starts_with(SERVERS) || entry.key.starts_with(TURNS))
                    && now_ms - entry.last_modified.0 > HEARTBEAT_LIFE_MS
            });
        *self.pinned_names.lock() = current
            .iter()
            .filter_map(|entry| parse_pinned_key(&entry.key))
            .collect();
        let mut reads = Vec::new();
        for entry in current.iter().filter(|entry| entry.key != own_key) {
            reads.extend(parse_server_key(&entry.key).map(|id| self.read_peer(id, entry)));
        }
        self.peers.store(Arc::new(
            try_join_all(reads).await?.into_iter().flatten().collect(),
        ));
        for entry in expired {
            self.bucket.delete(&entry.key).await?;
        }
        Ok(())
    }

    /// Returns the server of a heartbeat; `None` if that is gone or damaged. The next one replaces it.
    async fn read_peer(&self, id: ServerId, entry: &ListEntry) -> Result<Option<Arc<Peer>>> {
        let mut peer = self
            .peers()
            .iter()
            .find(|peer| peer.record.id == id)
            .cloned();
        if peer.is_none()
            && let GetOutcome::Found(object) = self
                .bucket
                .get_range(&entry.key, 0..RECORD_BYTES_MAX)
                .await?
        {
            let record = serde_json::from_slice::<ServerRecord>(&object.bytes).ok();
            peer = record
                .filter(|record| record.id == id)
                .map(|record| Arc::new(Peer::new(self, record)));
        }
        Ok(peer.inspect(|peer| peer.mark_seen(entry.last_modified)))
    }
}
