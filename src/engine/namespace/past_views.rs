//! The cache of historical views.

use std::sync::Arc;

use super::view::View;
use crate::types::lock::Mutex;
use crate::types::{NamespaceId, WalSeq};

/// Time for which an unused state stays cached, milliseconds.
const VIEW_TTL_MS: u64 = 5 * 60 * 1_000;
/// Maximum cached states.
const VIEWS_MAX: usize = 64;

/// The views that a node caches for pagination, most recently used last.
#[derive(Debug)]
pub(crate) struct PastViews {
    views: Mutex<Vec<CachedView>>,
    /// Limit on the total bytes of their tails.
    bytes_max: u64,
}

#[derive(Debug)]
struct CachedView {
    namespace: NamespaceId,
    view: Arc<View>,
    used_at_ms: u64,
}

impl PastViews {
    /// Creates a cache for up to `bytes_max` of tails. A shared tail is counted once per view.
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            views: Mutex::default(),
            bytes_max,
        }
    }

    pub(super) fn get(
        &self,
        namespace: NamespaceId,
        seq: WalSeq,
        now_ms: u64,
    ) -> Option<Arc<View>> {
        let mut views = self.views.lock();
        let is_match =
            |cached: &CachedView| cached.namespace == namespace && cached.view.seq == seq;
        let index = views.iter().position(is_match)?;
        let mut entry = views.remove(index);
        entry.used_at_ms = now_ms;
        let view = Arc::clone(&entry.view);
        views.push(entry);
        Some(view)
    }

    /// Evicts views that have not been used recently.
    pub(crate) fn expire(&self, now_ms: u64) {
        let is_used = |cached: &CachedView| now_ms.saturating_sub(cached.used_at_ms) < VIEW_TTL_MS;
        self.views.lock().retain(is_used);
    }

    pub(super) fn keep(&self, namespace: NamespaceId, view: &Arc<View>, now_ms: u64) {
        self.expire(now_ms);
        let mut views = self.views.lock();
        views.retain(|cached| cached.namespace != namespace || cached.view.seq != view.seq);
        views.push(CachedView {
            namespace,
            view: Arc::clone(view),
            used_at_ms: now_ms,
        });
        let mut bytes = 0_u64;
        let fits_budget = |cached: &&CachedView| {
            bytes = bytes.saturating_add(cached.view.tail.memory_bytes);
            bytes <= self.bytes_max
        };
        let n_fitting = views
            .iter()
            .rev()
            .take(VIEWS_MAX)
            .take_while(fits_budget)
            .count();
        let n_evicted = views.len() - n_fitting;
        views.drain(..n_evicted);
    }
}
