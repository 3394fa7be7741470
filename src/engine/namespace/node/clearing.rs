//! Empties a node's caches, which may hold values that erasure has removed from the bucket.
//!
//! Callers go through the catalog, which also replaces the tails of the open namespaces.

use std::sync::atomic::Ordering;

use tokio::sync::MutexGuard;

use super::NodeState;
use crate::error::Result;
use crate::store::cache::ClearStamp;

impl NodeState {
    /// Empties the caches if they predate the erasure with this number, or are as old as the deadline allows.
    ///
    /// Returns whether it did. Errors: `Unavailable`.
    pub(crate) async fn clear_caches_if_due(&self, last_erasure: u64) -> Result<bool> {
        let mut stamp = self.cache_stamp.lock().await;
        let age_ms = self.clock.now().0.abs_diff(stamp.at_ms);
        let deadline = self.options.erasure_deadline;
        let is_old = deadline.is_some_and(|deadline| age_ms >= deadline.cache_age_ms());
        let is_due = is_old || last_erasure > stamp.erasure;
        if is_due {
            *stamp = self.clear(last_erasure.max(stamp.erasure)).await?;
        }
        Ok(is_due)
    }

    /// Empties the caches. Errors: `Unavailable`.
    pub(crate) async fn clear_caches(&self) -> Result<()> {
        let mut stamp = self.cache_stamp.lock().await;
        *stamp = self.clear(stamp.erasure).await?;
        Ok(())
    }

    /// Whether the caches were emptied at this monotonic time or later.
    pub(crate) fn has_cleared_since(&self, monotonic_ms: u64) -> bool {
        monotonic_ms < self.cleared_before_ms.load(Ordering::Acquire)
    }

    /// Keeps the caches from being emptied while the guard lives. Returns `None` if they were emptied at this monotonic time or later.
    pub(crate) async fn lock_unless_cleared_since(
        &self,
        monotonic_ms: u64,
    ) -> Option<MutexGuard<'_, ClearStamp>> {
        let guard = self.cache_stamp.lock().await;
        (!self.has_cleared_since(monotonic_ms)).then_some(guard)
    }

    async fn clear(&self, erasure: u64) -> Result<ClearStamp> {
        let at_ms = self.clock.now().0;
        let next_ms = self.clock.monotonic_ms().saturating_add(1);
        self.cleared_before_ms.store(next_ms, Ordering::Release);
        self.past_views.expire(u64::MAX);
        self.store_health.memory_indexes.release_unused();
        self.query_state.results.clear();
        let stamp = ClearStamp { at_ms, erasure };
        self.cache.clear(stamp).await.map(|()| stamp)
    }
}
