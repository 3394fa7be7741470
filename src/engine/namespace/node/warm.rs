//! Cache warm-up of a namespace, indexes before documents, and eviction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::TryStreamExt;
use parking_lot::Mutex;

use super::NodeState;
use crate::error::Result;
use crate::fleet::{STRIPE_ROWS, stripe_key};
use crate::namespace::view::View;
use crate::peers::{Member, Shards};
use crate::segment::{SegmentFile, VectorIndexReader, leaves_fit};
use crate::store::cache::Admission;
use crate::types::NamespaceName;

/// Time for which a finished warm-up is remembered, in milliseconds. The data may be evicted later.
const FINISHED_PASS_TTL_MS: u64 = 60_000;

/// Namespaces warmed concurrently. The others queue.
const WARM_CONCURRENCY: usize = 2;

/// The progress of a cache warm-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WarmProgress {
    /// Bytes to load: all files, capped by the cache's capacity.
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
    bytes_total: u64,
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
        let bytes_ready = self.bytes_ready.load(Ordering::Relaxed);
        let is_pass_done = self.is_done.load(Ordering::Acquire);
        let spent_ms = now_ms.saturating_sub(self.at_ms.load(Ordering::Relaxed));
        let remaining_bytes = u128::from(self.bytes_total.saturating_sub(bytes_ready));
        let estimated_ms =
            (remaining_bytes * u128::from(spent_ms)).checked_div(u128::from(bytes_ready));
        WarmProgress {
            bytes_total: self.bytes_total,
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
            bytes_total: bytes.fold(0, u64::saturating_add).min(capacity_bytes),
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
        let (pass, is_new) = self.warmup_passes.find_or_begin(
            name,
            &view,
            shards.as_deref(),
            capacity_bytes,
            now_ms,
        );
        if is_new {
            let (shared, pass, name) = (Arc::clone(self), Arc::clone(&pass), name.clone());
            self.tasks.spawn(async move {
                match shared.load_files(&view, shards.as_deref(), &pass).await {
                    // The total includes the shares of other servers.
                    Ok(()) => pass.bytes_ready.store(pass.bytes_total, Ordering::Relaxed),
                    Err(error) => tracing::warn!(namespace = %name, error = error.chain(), "cache warm-up failed"),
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
        self.warmup_passes.passes_by_name.lock().remove(name);
    }

    /// Reads the leaves of a vector index, as far as there is room.
    async fn load_leaves(&self, reader: &VectorIndexReader, pass: &WarmupPass) -> Result<()> {
        let Some(leaves) = reader.open().await?.leaves else {
            return Ok(());
        };
        let mut bytes_ready = pass.bytes_ready.load(Ordering::Relaxed);
        let mut runs = leaves.runs(
            pass.bytes_total.saturating_sub(bytes_ready),
            Admission::Keep,
        );
        while let Some(run) = runs.try_next().await?
            && !self.shutdown.is_triggered()
        {
            bytes_ready += run.iter().map(|(_, leaf)| leaf.len() as u64).sum::<u64>();
            pass.bytes_ready
                .store(bytes_ready.min(pass.bytes_total), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Reads the full vectors that this server reranks, as far as there is room.
    async fn load_stripes(&self, view: &View, shards: &Shards, pass: &WarmupPass) -> Result<()> {
        for reader in view.segments.iter() {
            let segment = reader.segment();
            for first_row in (0..segment.rows as u32).step_by(STRIPE_ROWS as usize) {
                if pass.bytes_ready.load(Ordering::Relaxed) >= pass.bytes_total
                    || self.shutdown.is_triggered()
                {
                    return Ok(());
                }
                if !shards.holds(stripe_key(segment.parquet.hash, first_row)) {
                    continue;
                }
                for (_, attribute) in view.schema.vectors() {
                    let n_bytes = reader
                        .warm_vectors(
                            attribute.id,
                            first_row..first_row.saturating_add(STRIPE_ROWS),
                        )
                        .await?;
                    pass.bytes_ready.fetch_add(n_bytes, Ordering::Relaxed);
                }
            }
        }
        Ok(())
    }

    /// Reads the files of a view: vector indexes, the indexes of segments, then documents, as far as there is room.
    async fn load_files(
        &self,
        view: &View,
        shards: Option<&Shards>,
        pass: &WarmupPass,
    ) -> Result<()> {
        let _permit = self.warmup_passes.acquire().await;
        let holds = |hash: u128| shards.is_none_or(|shards| shards.holds(hash as u64));
        let scans_all_leaves = shards.is_none_or(|shards| {
            shards.includes_this_server() && leaves_fit(&view.vector_indexes, &self.cache)
        });
        for reader in view.vector_indexes.iter() {
            if !scans_all_leaves && !holds(reader.index().directory.hash) {
                continue;
            }
            match self.load_leaves(reader, pass).await {
                // The next query reports it for repair, and reads the segments instead.
                Err(error) if reader.is_damaged_by(&error) => {}
                outcome => outcome?,
            }
        }
        let mut files = vec![SegmentFile::Index, SegmentFile::Documents];
        if let Some(shards) = shards.filter(|_| !view.schema.vectors().is_empty()) {
            self.load_stripes(view, shards, pass).await?;
            // They consist mostly of the stripes of other servers.
            files.retain(|file| *file != SegmentFile::Documents);
        }
        for file in files {
            for segment in view.segments.iter() {
                if !holds(segment.segment().parquet.hash) {
                    continue;
                }
                let bytes_ready = pass.bytes_ready.load(Ordering::Relaxed);
                let capacity_bytes = pass.bytes_total.saturating_sub(bytes_ready);
                if capacity_bytes == 0 || self.shutdown.is_triggered() {
                    return Ok(());
                }
                let count = |bytes| {
                    pass.bytes_ready.fetch_add(bytes, Ordering::Relaxed);
                };
                segment.warm(file, capacity_bytes, count).await?;
            }
        }
        Ok(())
    }
}
