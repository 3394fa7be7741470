//! The bytes that one query may have in flight, across all its segments.
//!
//! Reads wait in line for memory and for the store. A query that asked for all its segments at once would fill both lines, and every
//! step of a small query would wait behind it.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// The divisor that gives a query's share from the working memory of all queries.
const SHARE_DIVISOR: u64 = 32;
const UNIT_BYTES: u64 = 4 << 10;

/// The share of the working memory that a query may have in flight. Shared by clones.
#[derive(Debug, Clone)]
pub struct QueryShare {
    total_units: u32,
    units: Arc<Semaphore>,
}

impl QueryShare {
    pub(super) fn of(work_bytes: u64) -> Self {
        let total_units = (work_bytes / SHARE_DIVISOR / UNIT_BYTES).clamp(1, 1 << 28) as u32;
        Self {
            total_units,
            units: Arc::new(Semaphore::new(total_units as usize)),
        }
    }

    /// Waits until the query's other reads leave room for `bytes`. A read that is larger than the share runs alone.
    ///
    /// Cancel safe. To avoid deadlock, a holder must not wait for another part of the share.
    pub async fn take(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        let units = bytes.div_ceil(UNIT_BYTES).min(self.total_units.into()) as u32;
        // The semaphore is never closed.
        self.units.acquire_many(units).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn reads_wait_beyond_the_share_and_an_oversized_one_runs_alone() {
        let share = QueryShare::of(256 << 20);
        let take = |mib: u64| share.take(mib << 20).now_or_never();
        let first = take(6);
        assert!(first.is_some() && take(2).is_some());
        assert!(take(3).is_none() && take(100).is_none());
        drop(first);
        let oversized = take(100);
        assert!(oversized.is_some() && take(1).is_none());
    }
}
