//! The running and recent cache warm-ups of namespaces, and eviction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::NodeState;
use super::warm_plan::WarmupPlan;
use crate::error::Result;
use crate::namespace::view::View;
use crate::peers::{Member, Shards};
use crate::runtime::WorkClass;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// Time for which a finished warm-up is remembered, in milliseconds. The data may be evicted later.
const FINISHED_PASS_TTL_MS: u64 = 60_000;

/// Namespaces warmed concurrently. The others queue.
const WARM_CONCURRENCY: usize = 2;

/// The progress of a cache warm-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WarmProgress {
    /// Bytes to load, capped by the cache's capacity. An upper bound until the footers are read.
    pub bytes_total: u64,
    /// Bytes loaded so far.
    pub bytes_ready: u64,
    /// Whether the warm-up has ended. It ends early if the store fails.
    pub done: bool,
    /// Estimated time remaining in milliseconds, if known.
    pub remaining_ms: Option<u64>,
}

/// A warm-up pass over the files of a namespace.
#[derive(Debug)]
struct WarmupPass {
    /// Hashes of the index files, which change with flushes, merges and builds, and the ids of the servers that share them.
    segments: Vec<u128>,
    bytes_total: AtomicU64,
    bytes_ready: AtomicU64,
    is_done: AtomicBool,
    /// Start time, or end time once done, in monotonic milliseconds.
    at_ms: AtomicU64,
}

/// Running and recently finished passes.
#[derive(Debug)]
pub(crate) struct WarmupPasses {
    passes_by_name: Mutex<BTreeMap<NamespaceName, Arc<WarmupPass>>>,
    permits: tokio::sync::Semaphore,
}

impl Default for WarmupPasses {
    fn default() -> Self {
        Self {
            passes_by_name: Mutex::default(),
            permits: tokio::sync::Semaphore::new(WARM_CONCURRENCY),
        }
    }
}

impl WarmupPass {
    fn progress(&self, now_ms: u64) -> WarmProgress {
        let is_pass_done = self.is_done.load(Ordering::Acquire);
        let bytes_ready = self.bytes_ready.load(Ordering::Relaxed);
        let bytes_total = self.bytes_total.load(Ordering::Relaxed);
        let spent_ms = now_ms.saturating_sub(self.at_ms.load(Ordering::Relaxed));
        let remaining_bytes = u128::from(bytes_total.saturating_sub(bytes_ready));
        let estimated_ms =
            (remaining_bytes * u128::from(spent_ms)).checked_div(u128::from(bytes_ready));
        WarmProgress {
            bytes_total,
            bytes_ready,
            done: is_pass_done,
            remaining_ms: if is_pass_done {
                Some(0)
            } else {
                estimated_ms.and_then(|ms| u64::try_from(ms).ok())
            },
        }
    }
}

impl WarmupPasses {
    /// Acquires a permit to load data into memory.
    pub(crate) async fn acquire(&self) -> Option<tokio::sync::SemaphorePermit<'_>> {
        self.permits.acquire().await.ok()
    }

    /// Returns the namespace's current pass, and whether the caller must start it.
    fn find_or_begin(
        &self,
        name: &NamespaceName,
        view: &View,
        shards: Option<&Shards>,
        capacity_bytes: u64,
        now_ms: u64,
    ) -> (Arc<WarmupPass>, bool) {
        let segments = view.state.segments.iter();
        let indexes = view.vector_indexes.iter();
        let members = shards.iter().flat_map(|shards| shards.placement.servers());
        let hashes: Vec<u128> = segments
            .map(|segment| segment.index.hash)
            .chain(indexes.map(|reader| reader.index().directory.hash))
            .chain(members.map(|member| match member {
                Member::Local => 0,
                Member::Remote(peer) => peer.record.id.0,
            }))
            .collect();
        let mut passes_by_name = self.passes_by_name.lock();
        passes_by_name.retain(|_, pass| {
            let age_ms = now_ms.saturating_sub(pass.at_ms.load(Ordering::Relaxed));
            !pass.is_done.load(Ordering::Acquire) || age_ms < FINISHED_PASS_TTL_MS
        });
        if let Some(pass) = passes_by_name.get(name)
            && (pass.segments == hashes || !pass.is_done.load(Ordering::Acquire))
        {
            return (Arc::clone(pass), false);
        }
        let segments = view.state.segments.iter();
        let bytes = segments.map(|segment| {
            // The footer is already cached, or is read first.
            let index = segment.index.bytes.saturating_sub(segment.footer.bytes);
            index.saturating_add(segment.parquet.bytes)
        });
        let indexes = view.vector_indexes.iter();
        let leaf_files = indexes.flat_map(|reader| &reader.index().leaves);
        let bytes = bytes.chain(leaf_files.map(|file| file.bytes));
        let pass = Arc::new(WarmupPass {
            is_done: AtomicBool::new(hashes.is_empty()),
            segments: hashes,
            bytes_total: AtomicU64::new(bytes.fold(0, u64::saturating_add).min(capacity_bytes)),
            bytes_ready: AtomicU64::new(0),
            at_ms: AtomicU64::new(now_ms),
        });
        passes_by_name.insert(name.clone(), Arc::clone(&pass));
        (pass, true)
    }
}

impl NodeState {
    /// Starts a pass over a view's files, or this server's share of them, unless one is current, and reports its progress.
    pub(crate) fn warm(
        self: &Arc<Self>,
        name: &NamespaceName,
        view: Arc<View>,
        shards: Option<Arc<Shards>>,
    ) -> WarmProgress {
        let shards = shards.filter(|shards| !shards.is_local());
        let now_ms = self.clock.monotonic_ms();
        let capacity_bytes = self.cache.room_bytes();
        let (pass, is_new) = self.query_state.warmup_passes.find_or_begin(
            name,
            &view,
            shards.as_deref(),
            capacity_bytes,
            now_ms,
        );
        if is_new {
            let (shared, pass, name) = (Arc::clone(self), Arc::clone(&pass), name.clone());
            self.tasks.spawn_background(async move {
                let outcome = tokio::select! {
                    biased;
                    () = shared.shutdown.triggered() => Ok(()),
                    outcome = shared.run_pass(&view, shards.as_deref(), &pass) => outcome,
                };
                if let Err(error) = outcome {
                    tracing::warn!(namespace = %name, error = error.chain(), "cache warm-up failed");
                }
                pass.at_ms
                    .store(shared.clock.monotonic_ms(), Ordering::Relaxed);
                pass.is_done.store(true, Ordering::Release);
            });
        }
        pass.progress(now_ms)
    }

    /// Evicts a view's files from the cache.
    pub(crate) fn evict(&self, name: &NamespaceName, view: &View) {
        for segment in &view.state.segments {
            self.cache.evict(&segment.index);
            self.cache.evict(&segment.parquet);
            segment
                .vector_index_files()
                .for_each(|file| self.cache.evict(file));
        }
        self.query_state
            .warmup_passes
            .passes_by_name
            .lock()
            .remove(name);
    }

    async fn run_pass(
        &self,
        view: &View,
        shards: Option<&Shards>,
        pass: &WarmupPass,
    ) -> Result<()> {
        let _permit = self.query_state.warmup_passes.acquire().await;
        let plan = WarmupPlan::new(view, shards, &self.cache).await?;
        pass.bytes_total.store(plan.bytes(), Ordering::Relaxed);
        WorkClass::Warmup.scope(plan.load(&pass.bytes_ready)).await
    }
}
