//! Counts the running servers by their heartbeats in the bucket, so that each can enforce its share of a rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::engine::Engine;
use crate::error::Result;
use crate::format::usage::{SERVERS, server_key};
use crate::store::Bucket;
use crate::types::lock::Mutex;
use crate::types::quota::ServerCount;
use crate::types::{Entropy, NamespaceName};

/// Interval between calls of `tick`, milliseconds. Some stores accept only one write a second for a key.
pub(super) const TICK_MS: u64 = 1_000;
/// Ticks between heartbeats. As many first ticks all beat, since other servers often begin at the same time.
const TICKS_PER_HEARTBEAT: u64 = 5;
/// Ages of a heartbeat, by the store's clock, after which its server is not counted, and after which it is deleted.
const LIVENESS_TIMEOUT_MS: i64 = 20_000;
const HEARTBEAT_RETENTION_MS: i64 = 600_000;

/// This server's membership among those that divide quotas.
#[derive(Debug)]
pub(super) struct Servers {
    bucket: Arc<dyn Bucket>,
    entropy: Arc<dyn Entropy>,
    is_count_fixed: bool,
    count: AtomicU64,
    /// The key of the heartbeat and the number of ticks, while this server takes part.
    own_heartbeat: Mutex<Option<(String, u64)>>,
}

impl Servers {
    /// With a `fixed_count`, no heartbeat is written.
    pub(super) fn new(engine: &Engine, fixed_count: Option<u64>) -> Self {
        Self {
            bucket: Arc::clone(engine.bucket()),
            entropy: Arc::clone(engine.entropy()),
            is_count_fixed: fixed_count.is_some(),
            count: AtomicU64::new(fixed_count.unwrap_or(1)),
            own_heartbeat: Mutex::default(),
        }
    }

    /// Records a request, and returns the number of servers that divide its namespace's quotas: at least 1.
    pub(super) fn count_for(&self, engine: &Engine, name: &NamespaceName) -> u64 {
        let n_running = self.count.load(Ordering::Relaxed);
        let n_sharing = engine.fleet().claim_quota_share(name, n_running);
        if self.is_count_fixed {
            n_running
        } else {
            n_sharing
        }
    }

    /// The servers that are running, or the fixed count.
    pub(super) fn count(&self) -> ServerCount {
        let count = self.count.load(Ordering::Relaxed);
        if self.is_count_fixed {
            ServerCount::Fixed(count)
        } else {
            ServerCount::Running(count)
        }
    }

    /// Writes a heartbeat and counts the recent ones, if that is due. Errors: `Unavailable`; the count then stays.
    pub(super) async fn tick(&self) -> Result<()> {
        let Some(key) = self.due_heartbeat_key() else {
            return Ok(());
        };
        self.bucket.put(&key, Bytes::new()).await?;
        let heartbeats = self.bucket.list(SERVERS, None, None).await?;
        let newest_heartbeat_ms = heartbeats
            .iter()
            .map(|heartbeat| heartbeat.last_modified.0)
            .max()
            .unwrap_or(0);
        let live_heartbeats = heartbeats.iter().filter(|heartbeat| {
            newest_heartbeat_ms - heartbeat.last_modified.0 < LIVENESS_TIMEOUT_MS
        });
        self.count
            .store((live_heartbeats.count() as u64).max(1), Ordering::Relaxed);
        for heartbeat in &heartbeats {
            if newest_heartbeat_ms - heartbeat.last_modified.0 > HEARTBEAT_RETENTION_MS {
                self.bucket.delete(&heartbeat.key).await?;
            }
        }
        Ok(())
    }

    /// Deletes the heartbeat, if there is one. Errors: `Unavailable`.
    pub(super) async fn leave(&self) -> Result<()> {
        let own_heartbeat = self.own_heartbeat.lock().take();
        match own_heartbeat {
            Some((key, _)) => Ok(self.bucket.delete(&key).await?),
            None => Ok(()),
        }
    }

    fn due_heartbeat_key(&self) -> Option<String> {
        if self.is_count_fixed {
            return None;
        }
        let mut own_heartbeat = self.own_heartbeat.lock();
        let (key, ticks) =
            own_heartbeat.get_or_insert_with(|| (server_key(self.entropy.next_u128()), 0));
        *ticks += 1;
        (*ticks < TICKS_PER_HEARTBEAT || ticks.is_multiple_of(TICKS_PER_HEARTBEAT))
            .then(|| key.clone())
    }
}
