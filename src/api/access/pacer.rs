//! Paces the reads of the access log that callers cause before they are authenticated.
//!
//! A key that another server has just created must work at once, so callers beyond the pace wait and share a read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex as AsyncMutex;

use super::AccessLog;
use crate::error::{Error, Result};
use crate::runtime::clock::sleep_ms;
use crate::types::Clock;

/// Reads that may follow each other without a pause, and the interval between later ones, milliseconds.
const BURST: u64 = 10;
const INTERVAL_MS: u64 = 250;

/// The rate limit on reads of the access log.
#[derive(Debug)]
pub(super) struct Pacer {
    clock: Arc<dyn Clock>,
    reads_started: AtomicU64,
    last_read: AsyncMutex<LastRead>,
}

#[derive(Debug, Default)]
struct LastRead {
    read_ordinal: u64,
    failure: Option<Error>,
    /// The monotonic time at which the whole burst is available again.
    full_at_ms: u64,
}

impl Pacer {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            reads_started: AtomicU64::default(),
            last_read: AsyncMutex::default(),
        }
    }

    /// Waits for a read that begins after this call. Errors: `Unavailable`, whose cause is logged but not told. Cancel safe.
    pub(super) async fn refresh(&self, log: &AccessLog) -> Result<()> {
        let n_earlier_reads = self.reads_started.load(Ordering::SeqCst);
        let mut last_read = self.last_read.lock().await;
        if last_read.read_ordinal <= n_earlier_reads {
            let now_ms = self.clock.monotonic_ms();
            let debt_ms = last_read
                .full_at_ms
                .saturating_sub(now_ms)
                .min(BURST * INTERVAL_MS);
            let wait_ms = debt_ms.saturating_sub((BURST - 1) * INTERVAL_MS);
            if wait_ms > 0 {
                sleep_ms(wait_ms).await;
            }
            last_read.full_at_ms = now_ms + debt_ms + INTERVAL_MS;
            let read_ordinal = self.reads_started.fetch_add(1, Ordering::SeqCst) + 1;
            last_read.failure = log.refresh().await.err();
            last_read.read_ordinal = read_ordinal;
        }
        match &last_read.failure {
            Some(cause) => Err(Error::unavailable("the server cannot read its access log")
                .with_source(cause.chain())
                .with_retry_after_ms(1_000)),
            None => Ok(()),
        }
    }
}
