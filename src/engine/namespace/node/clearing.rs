//! Empties a node's caches, which may hold values that erasure has removed from the bucket.

use super::NodeState;
use crate::error::Result;
use crate::store::cache::ClearStamp;

impl NodeState {
    /// Empties the caches if they predate the erasure with this number, or are as old as the deadline allows. Errors: `Unavailable`.
    pub(crate) async fn clear_caches_if_due(&self, last_erasure: u64) -> Result<()> {
        let mut stamp = self.cache_stamp.lock().await;
        let age_ms = self.clock.now().0.abs_diff(stamp.at_ms);
        let deadline = self.options.erasure_deadline;
        let is_old = deadline.is_some_and(|deadline| age_ms >= deadline.cache_age_ms());
        if is_old || last_erasure > stamp.erasure {
            *stamp = self.clear(last_erasure.max(stamp.erasure)).await?;
        }
        Ok(())
    }

    /// Empties the caches. Errors: `Unavailable`.
    pub(crate) async fn clear_caches(&self) -> Result<()> {
        let mut stamp = self.cache_stamp.lock().await;
        *stamp = self.clear(stamp.erasure).await?;
        Ok(())
    }

    async fn clear(&self, erasure: u64) -> Result<ClearStamp> {
        let at_ms = self.clock.now().0;
        self.past_views.expire(u64::MAX);
        self.query_state.results.clear();
        let stamp = ClearStamp { at_ms, erasure };
        self.cache.clear(stamp).await.map(|()| stamp)
    }
}
