//! The options and the services of one read, which are the same for all its segments.

use std::sync::Arc;

use crate::ThreadSafe;
use crate::namespace::{NodeState, RecallFloor};
use crate::query::plan::Plan;
use crate::read::index_fallback::UnreadableIndexes;
use crate::read::warmup::WarmupQueue;
use crate::runtime::ComputePool;
use crate::store::cache::{BlockCache, QueryShare};
use crate::types::lock::Mutex;
use crate::vector::ivf::{DEFAULT_MISS_RATE, SearchWork};

/// The way in which a source is read. Clones report to the same queues.
#[derive(Debug, Clone, ThreadSafe)]
pub(in crate::read) struct ReadContext {
    pub(in crate::read) compute: Arc<ComputePool>,
    pub(in crate::read) cache: Arc<BlockCache>,
    pub(in crate::read) recall_floor: Arc<RecallFloor>,
    /// The requested plan, used if applicable.
    pub(in crate::read) plan: Option<Plan>,
    /// The share of the nearest rows that searches by codes may miss.
    pub(in crate::read) miss_rate: f64,
    /// Bytes that scans may bring into the cache.
    pub(in crate::read) scan_bytes: u64,
    /// Bounds the bytes that its scans and its result have in flight.
    pub(in crate::read) in_flight: QueryShare,
    /// Indexes that the read found unreadable, to be repaired after it.
    pub(in crate::read) unreadable: Arc<UnreadableIndexes>,
    /// Data to be loaded into memory after the read.
    pub(in crate::read) warmup: Arc<WarmupQueue>,
    /// The work of vector searches; set if result rows carry explanations.
    pub(in crate::read) work: Option<Arc<Mutex<SearchWork>>>,
}

impl ReadContext {
    pub(super) fn new(shared: &NodeState) -> Self {
        Self {
            compute: Arc::clone(&shared.compute),
            cache: Arc::clone(&shared.cache),
            recall_floor: Arc::clone(&shared.query_state.recall_floor),
            plan: None,
            miss_rate: DEFAULT_MISS_RATE,
            scan_bytes: shared.cache.scan_bytes(),
            in_flight: shared.cache.query_share(),
            unreadable: Arc::default(),
            warmup: Arc::default(),
            work: None,
        }
    }

    /// Whether result rows carry explanations.
    pub(in crate::read) fn explains_rows(&self) -> bool {
        self.work.is_some()
    }

    /// Counts the work of a vector search, for explanations.
    pub(in crate::read) fn count_work(&self, work: SearchWork) {
        if let Some(total) = &self.work {
            total.lock().add(work);
        }
    }
}
