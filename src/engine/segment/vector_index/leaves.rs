//! The leaves of a vector index: the same bytes, whether they come from the store, the disk cache or memory.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::error::Result;
use crate::format::vector_index::{LeafDirectory, LeafLocation};
use crate::lsm::VectorIndex;
use crate::runtime::ComputePool;
use crate::runtime::allocator::use_huge_pages;
use crate::store::StoreKind;
use crate::store::cache::{Admission, BlockCache, CachedFile, SummedPiece};
use crate::vector::leaves::Directory;

/// Leaves at most this far apart share a request to a remote store.
pub const REMOTE_GAP_BYTES: u64 = 48 << 10;
/// Bytes per read, and reads in flight, when all leaves are read; few, to leave permits for queries.
const RUN_BYTES: u64 = 4 << 20;
const RUN_CONCURRENCY: usize = 4;
/// Leaves that are looked up to tell how many are cached.
const SAMPLED_LEAVES: usize = 64;

/// The directory of an index, and access to its leaves.
#[derive(Debug)]
pub struct Leaves {
    cache: Arc<BlockCache>,
    is_remote: bool,
    directory: LeafDirectory,
    files: Vec<CachedFile>,
}

/// All leaves of an index, in contiguous memory.
#[derive(Debug)]
pub struct ResidentLeaves(Vec<u8>);

impl ResidentLeaves {
    /// The bytes of a leaf, given its range in the directory.
    #[inline]
    pub fn get(&self, range: Range<u64>) -> &[u8] {
        &self.0[range.start as usize..range.end as usize]
    }
}

impl Leaves {
    pub(super) fn new(
        cache: &Arc<BlockCache>,
        store_kind: StoreKind,
        index: &VectorIndex,
        directory: LeafDirectory,
    ) -> Self {
        let files = index.leaves.iter().map(|file| CachedFile {
            path: file.path.as_str().into(),
            bytes: file.bytes,
            hash: cache.name_of(file.hash),
            // Each leaf has its own checksum.
            sums: Arc::default(),
        });
        Self {
            cache: Arc::clone(cache),
            is_remote: store_kind == StoreKind::Http,
            directory,
            files: files.collect(),
        }
    }

    /// The centroids and the sizes of the leaves.
    pub fn directory(&self) -> &Arc<Directory> {
        &self.directory.directory
    }

    /// The total size of some leaves.
    pub fn total_bytes(&self, leaves: &[u32]) -> u64 {
        let ranges = leaves.iter().map(|leaf| self.directory().range(*leaf));
        ranges.map(|range| range.end - range.start).sum()
    }

    /// The bytes of a leaf, if they are in memory.
    pub fn in_memory(&self, leaf: u32) -> Option<Bytes> {
        match self.directory.locate(leaf) {
            None => Some(Bytes::new()),
            Some(location) => self
                .cache
                .piece(&self.files[location.file], &location.range),
        }
    }

    /// Whether memory or disk holds a leaf.
    pub fn is_cached(&self, leaf: u32) -> bool {
        let location = self.directory.locate(leaf);
        location.is_none_or(|location| {
            self.cache
                .holds(&self.files[location.file], &location.range)
        })
    }

    /// Estimates the share of the leaves that neither memory nor disk holds.
    pub fn absent_share(&self) -> f64 {
        let n_leaves = self.directory().leaves();
        // Leaves are numbered by `u32`.
        let sample = (0..n_leaves as u32).step_by(n_leaves.div_ceil(SAMPLED_LEAVES));
        let sample = sample.filter(|leaf| !self.directory().range(*leaf).is_empty());
        let absent_leaves = sample.clone().filter(|leaf| !self.is_cached(*leaf));
        absent_leaves.count() as f64 / sample.count().max(1) as f64
    }

    /// Whether reading a leaf takes a round trip over the network.
    pub fn needs_round_trip(&self, leaf: u32) -> bool {
        self.is_remote && !self.is_cached(leaf)
    }

    /// Reads distinct leaves, and returns those that are not empty, ascending.
    ///
    /// Errors: `Corrupted` naming the file; from the cache. Cancel safe.
    pub async fn read(
        &self,
        mut leaves: Vec<u32>,
        admission: Admission,
    ) -> Result<Vec<(u32, Bytes)>> {
        leaves.sort_unstable();
        let locate = |leaf| Some((leaf, self.directory.locate(leaf)?));
        let locations: Vec<(u32, LeafLocation)> = leaves.into_iter().filter_map(locate).collect();
        let mut reads = Vec::new();
        for same_file in locations.chunk_by(|a, b| a.1.file == b.1.file) {
            reads.push(self.read_in_file(same_file, admission));
        }
        let leaf_bytes = try_join_all(reads).await?.into_iter().flatten();
        let leaves = locations.iter().map(|(leaf, _)| *leaf);
        Ok(leaves.zip(leaf_bytes).collect())
    }

    async fn read_in_file(
        &self,
        leaves: &[(u32, LeafLocation)],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let pieces: Vec<SummedPiece> = leaves
            .iter()
            .map(|(_, location)| SummedPiece {
                range: location.range.clone(),
                checksum: location.checksum,
            })
            .collect();
        let gap_bytes = if self.is_remote { REMOTE_GAP_BYTES } else { 0 };
        let file = &self.files[leaves[0].1.file];
        self.cache
            .read_summed(file, &pieces, gap_bytes, admission)
            .await
    }

    /// Reads the leaves that start within the first `max_bytes`, in order, a run at a time. Errors: as `read`.
    pub fn runs(
        &self,
        max_bytes: u64,
        admission: Admission,
    ) -> BoxStream<'_, Result<Vec<(u32, Bytes)>>> {
        let start = |leaf: &u32| self.directory().range(*leaf).start;
        // Leaves are numbered by `u32`.
        let leaves = 0..self.directory().leaves() as u32;
        let leaves: Vec<u32> = leaves.take_while(|leaf| start(leaf) < max_bytes).collect();
        let runs = leaves.chunk_by(|a, b| start(a) / RUN_BYTES == start(b) / RUN_BYTES);
        let runs: Vec<Vec<u32>> = runs.map(<[u32]>::to_vec).collect();
        stream::iter(runs)
            .map(move |run| self.read(run, admission))
            .buffered(RUN_CONCURRENCY)
            .boxed()
    }

    pub(super) async fn read_all(&self, compute: &ComputePool) -> Result<ResidentLeaves> {
        let mut bytes = Vec::with_capacity(self.directory().leaf_bytes() as usize);
        let mut runs = self.runs(u64::MAX, Admission::Bypass);
        while let Some(run) = runs.try_next().await? {
            run.iter()
                .for_each(|(_, leaf)| bytes.extend_from_slice(leaf));
            // Reads of a local store may never yield.
            tokio::task::yield_now().await;
        }
        let advise = move || {
            use_huge_pages(&bytes);
            ResidentLeaves(bytes)
        };
        compute.run(advise).await
    }
}
