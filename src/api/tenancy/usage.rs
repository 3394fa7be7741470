//! Usage in the bucket: each server adds deltas, and any server folds them into the next totals.
//!
//! Totals are put-if-absent and name the deltas that they include, so a crash or a race counts no delta twice. A delta whose
//! outcome is unknown is not sent again: usage may be undercounted, but is never overcounted.

use std::sync::atomic::{AtomicI64, Ordering};

use futures::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::Mutex as AsyncMutex;

use crate::engine::Engine;
use crate::error::{Error, ErrorKind, Result};
use crate::format::access::{key, parse_key};
use crate::format::record;
use crate::format::usage::{DELTAS, TOTALS, UsageRecord, delta_key};
use crate::store::{Ownership, create_once};
use crate::types::{NamespaceName, Timestamp};

/// Deltas at which they are folded.
const FOLD_THRESHOLD: usize = 64;
/// Reads that folds by other servers may invalidate.
const ATTEMPTS_MAX: usize = 5;
const STORE_CONCURRENCY: usize = 32;

/// The usage of all servers.
#[derive(Debug)]
pub(super) struct UsageStore {
    engine: Engine,
    /// This server's usage that is not in the bucket yet. Locked during writes, so that a read sees it exactly once.
    pending_usage: AsyncMutex<UsageRecord>,
    /// The time in the key of the last delta. Each sorts after the one before, so that a reset follows what it clears.
    last_delta_ms: AtomicI64,
}

impl UsageStore {
    pub(super) fn new(engine: &Engine) -> Self {
        Self {
            engine: engine.clone(),
            pending_usage: AsyncMutex::default(),
            last_delta_ms: AtomicI64::default(),
        }
    }

    /// Restarts the counters of a name. Errors: as `flush`.
    pub(super) async fn reset(&self, name: &NamespaceName) -> Result<()> {
        let mut pending_usage = self.pending_usage.lock().await;
        self.collect(&mut pending_usage);
        pending_usage.namespaces.remove(name.as_str());
        pending_usage.resets.insert(name.to_string());
        self.write(&mut pending_usage).await
    }

    /// Writes a delta, if there was any usage. Errors: `Unavailable`, after which the next flush includes it; `OutcomeUnknown`.
    pub(super) async fn flush(&self) -> Result<()> {
        let mut pending_usage = self.pending_usage.lock().await;
        self.collect(&mut pending_usage);
        if *pending_usage == UsageRecord::default() {
            return Ok(());
        }
        self.write(&mut pending_usage).await?;
        drop(pending_usage);
        match self
            .engine
            .bucket()
            .list(DELTAS, None, Some(FOLD_THRESHOLD))
            .await?
            .len()
        {
            FOLD_THRESHOLD => self.fold().await,
            _ => Ok(()),
        }
    }

    /// Sums the usage in the bucket and this server's own. Errors: `Unavailable`; `Corrupted` naming the totals. Cancel safe.
    pub(super) async fn read(&self) -> Result<UsageRecord> {
        let mut pending_usage = self.pending_usage.lock().await;
        let (_, mut usage_totals) = self.read_stored().await?;
        self.collect(&mut pending_usage);
        usage_totals.apply(&pending_usage);
        Ok(usage_totals)
    }

    fn collect(&self, pending_usage: &mut UsageRecord) {
        for (name, usage) in self.engine.metering().take_usage() {
            pending_usage
                .namespaces
                .entry(name.to_string())
                .or_default()
                .add(&usage);
        }
    }

    async fn write(&self, pending_usage: &mut UsageRecord) -> Result<()> {
        let delta = std::mem::take(pending_usage);
        let delta_time_ms = self
            .engine
            .clock()
            .now()
            .0
            .max(self.last_delta_ms.load(Ordering::Relaxed) + 1);
        self.last_delta_ms.store(delta_time_ms, Ordering::Relaxed);
        let key = delta_key(Timestamp(delta_time_ms), self.engine.entropy().next_u128());
        let result =
            create_once(&**self.engine.bucket(), &key, record::encode(&delta).into()).await;
        if result
            .as_ref()
            .is_err_and(|error| error.kind() != ErrorKind::OutcomeUnknown)
        {
            *pending_usage = delta;
        }
        result.map(drop)
    }

    async fn fold(&self) -> Result<()> {
        let (bucket, (seq, usage_totals)) = (self.engine.bucket(), self.read_stored().await?);
        let next_totals_key = key(TOTALS, seq + 1);
        if create_once(
            &**bucket,
            &next_totals_key,
            record::encode(&usage_totals).into(),
        )
        .await?
            != Ownership::Ours
        {
            return Ok(());
        }
        let totals = bucket
            .list(TOTALS, None, None)
            .await?
            .into_iter()
            .map(|object| object.key);
        let obsolete_keys: Vec<String> = totals
            .filter(|key| *key < next_totals_key)
            .chain(usage_totals.folded)
            .collect();
        let deletes =
            stream::iter(obsolete_keys).map(|key| async move { bucket.delete(&key).await });
        Ok(deletes
            .buffer_unordered(STORE_CONCURRENCY)
            .try_collect()
            .await?)
    }

    /// The number of the newest totals, and their sum with all deltas. The sum's `folded` names those deltas.
    async fn read_stored(&self) -> Result<(u64, UsageRecord)> {
        let bucket = self.engine.bucket();
        for _ in 0..ATTEMPTS_MAX {
            let seq = self.newest_totals_seq().await?;
            let mut usage_totals = match seq {
                0 => UsageRecord::default(),
                seq => self.get(key(TOTALS, seq)).await?.unwrap_or_default(),
            };
            let delta_keys: Vec<String> = bucket
                .list(DELTAS, None, None)
                .await?
                .into_iter()
                .map(|object| object.key)
                .collect();
            let unfolded_keys: Vec<String> = delta_keys
                .iter()
                .filter(|key| !usage_totals.folded.contains(*key))
                .cloned()
                .collect();
            let mut deltas = stream::iter(unfolded_keys)
                .map(|key| self.get(key))
                .buffered(STORE_CONCURRENCY);
            while let Some(delta) = deltas.next().await {
                match delta {
                    Err(error) if error.kind() == ErrorKind::Corrupted => {
                        tracing::warn!(error = error.chain(), "ignoring a usage delta")
                    }
                    delta => usage_totals.apply(&delta?.unwrap_or_default()),
                }
            }
            // Objects are deleted only after newer totals exist.
            if self.newest_totals_seq().await? == seq {
                return Ok((
                    seq,
                    UsageRecord {
                        folded: delta_keys.into_iter().collect(),
                        ..usage_totals
                    },
                ));
            }
        }
        Err(
            Error::unavailable("other servers kept rewriting the usage totals")
                .with_retry_after_ms(1_000),
        )
    }

    async fn newest_totals_seq(&self) -> Result<u64> {
        let objects = self.engine.bucket().list(TOTALS, None, None).await?;
        Ok(objects
            .iter()
            .filter_map(|object| parse_key(TOTALS, &object.key))
            .max()
            .unwrap_or(0))
    }

    async fn get(&self, key: String) -> Result<Option<UsageRecord>> {
        let bytes = self.engine.bucket().get(&key).await?.into_bytes();
        bytes.map(|bytes| record::decode(&key, &bytes)).transpose()
    }
}
