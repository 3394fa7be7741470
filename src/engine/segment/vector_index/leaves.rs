//! The leaves of a vector index: the same bytes, whether they come from the store, the disk cache or memory.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::error::Result;
use crate::format::vector_index::{LeafLocation, TreeRoot, in_object};
use crate::lsm::VectorIndex;
use crate::store::StoreKind;
use crate::store::cache::{Admission, BlockCache, CachedFile, ReadRule, SummedPiece};
use crate::types::{DistanceMetric, ObjectRef};
use crate::vector::leaves::{Page, PageLocation, Tree};

/// Bytes per read, and reads in flight, when all leaves are read; few, to leave permits for queries.
const RUN_BYTES: u64 = 4 << 20;
const RUN_CONCURRENCY: usize = 4;
/// Pages of a tree that are read and decoded at once.
const PAGES_PER_READ: usize = 1_024;
/// Leaves that are looked up to tell how many are cached.
const SAMPLED_LEAVES: usize = 64;

/// The tree of an index, and access to its leaves.
#[derive(Debug)]
pub struct Leaves {
    files: LeafFiles,
    root: TreeRoot,
    page_files: Vec<CachedFile>,
}

/// The files of an index's leaves, which are read without its root.
#[derive(Debug)]
pub(super) struct LeafFiles {
    cache: Arc<BlockCache>,
    rule: ReadRule,
    is_remote: bool,
    files: Vec<CachedFile>,
}

/// All leaves of an index, in contiguous memory.
#[derive(Debug)]
pub struct ResidentLeaves(Vec<u8>);

impl ResidentLeaves {
    /// The bytes of a leaf, given its range in the tree.
    #[inline]
    pub fn get(&self, range: Range<u64>) -> &[u8] {
        &self.0[range.start as usize..range.end as usize]
    }
}

pub(super) fn cached_file(cache: &BlockCache, file: &ObjectRef) -> CachedFile {
    CachedFile {
        path: file.path.as_str().into(),
        bytes: file.bytes,
        hash: cache.name_of(file.hash),
        // Each leaf and each page has its own checksum.
        sums: None,
    }
}

/// The rule for the files of an index's leaves. A query of a large tree awaits leaves from many partitions at once.
pub(super) fn leaf_read_rule(cache: &BlockCache, index: &VectorIndex) -> ReadRule {
    if index.is_large() {
        cache.rule().for_set(index.leaf_bytes())
    } else {
        cache.rule().for_parts(index.leaf_bytes())
    }
}

impl LeafFiles {
    pub(super) fn new(cache: &Arc<BlockCache>, store_kind: StoreKind, index: &VectorIndex) -> Self {
        Self {
            cache: Arc::clone(cache),
            rule: leaf_read_rule(cache, index),
            is_remote: store_kind == StoreKind::Http,
            files: index
                .leaves
                .iter()
                .map(|file| cached_file(cache, file))
                .collect(),
        }
    }

    /// Reads ascending leaves. Errors: `Corrupted` naming the file; from the cache. Cancel safe.
    pub(super) async fn read(
        &self,
        leaves: &[LeafLocation],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let mut reads = Vec::new();
        for same_file in leaves.chunk_by(|a, b| a.file == b.file) {
            reads.push(self.read_in_file(same_file, admission));
        }
        Ok(try_join_all(reads).await?.into_iter().flatten().collect())
    }

    async fn read_in_file(
        &self,
        leaves: &[LeafLocation],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let piece = |location: &LeafLocation| SummedPiece {
            range: location.range.clone(),
            checksum: location.checksum,
        };
        let pieces: Vec<SummedPiece> = leaves.iter().map(piece).collect();
        let file = &self.files[leaves[0].file];
        self.cache
            .read_summed(self.rule, file, &pieces, admission)
            .await
    }
}

impl Leaves {
    /// Decodes the root of an index, and the whole files of its pages if they are given; `None` if no row has a vector.
    ///
    /// Errors: `Corrupted` naming the file; `Unavailable`.
    pub(super) fn decode(
        files: LeafFiles,
        index: &VectorIndex,
        (metric, dims): (DistanceMetric, usize),
        root_bytes: &[u8],
        page_bytes: &[Bytes],
    ) -> Result<Option<Self>> {
        let Some(root) = TreeRoot::decode(index, metric, dims, root_bytes)? else {
            return Ok(None);
        };
        for (partition, (bytes, file)) in page_bytes.iter().zip(index.pages()).enumerate() {
            let outcome = root.tree.load_partition(partition, bytes);
            outcome.map_err(|error| in_object(error, &file.path))?;
        }
        let page_files = index
            .pages()
            .iter()
            .map(|file| cached_file(&files.cache, file));
        Ok(Some(Self {
            page_files: page_files.collect(),
            files,
            root,
        }))
    }

    /// The centroids and the sizes of the leaves.
    pub fn tree(&self) -> &Arc<Tree> {
        &self.root.tree
    }

    /// Whether the store is reached over a network.
    pub fn is_remote(&self) -> bool {
        self.files.is_remote
    }

    /// Locates a leaf whose page is loaded; `None` if it is empty.
    pub fn locate(&self, leaf: u32) -> Option<LeafLocation> {
        self.root.locate(leaf)
    }

    /// The total size of some leaves.
    pub fn total_bytes(&self, leaves: &[u32]) -> u64 {
        let ranges = leaves.iter().map(|leaf| self.tree().range(*leaf));
        ranges.map(|range| range.end - range.start).sum()
    }

    /// The bytes of a leaf, if they are in memory.
    pub fn in_memory(&self, leaf: u32) -> Option<Bytes> {
        let LeafFiles { cache, files, .. } = &self.files;
        match self.locate(leaf) {
            None => Some(Bytes::new()),
            Some(location) => cache.piece(&files[location.file], &location.range),
        }
    }

    /// Whether memory or disk holds a leaf.
    pub fn is_cached(&self, leaf: u32) -> bool {
        let LeafFiles { cache, files, .. } = &self.files;
        self.locate(leaf)
            .is_none_or(|location| cache.holds(&files[location.file], &location.range))
    }

    /// Estimates the share of the leaves that neither memory nor disk holds. One whose page is not loaded counts as such.
    pub fn absent_share(&self) -> f64 {
        let n_leaves = self.tree().leaves();
        // Leaves are numbered by `u32`.
        let sample = (0..n_leaves as u32).step_by(n_leaves.div_ceil(SAMPLED_LEAVES));
        let lacks_page = |leaf: &u32| self.tree().leaf(*leaf).is_none();
        let sample = sample.filter(|leaf| lacks_page(leaf) || self.locate(*leaf).is_some());
        let absent_leaves = sample
            .clone()
            .filter(|leaf| lacks_page(leaf) || !self.is_cached(*leaf));
        absent_leaves.count() as f64 / sample.count().max(1) as f64
    }

    /// Loads the missing ones among some pages. Groups whose branches are missing too take a second round of reads.
    ///
    /// Errors: `Corrupted` naming the file; from the cache. Cancel safe.
    pub(super) async fn load_pages(&self, wanted: &[Page]) -> Result<()> {
        loop {
            let missing = self.tree().locate_missing(wanted);
            if missing.is_empty() {
                return Ok(());
            }
            for pages in missing.chunks(PAGES_PER_READ) {
                let mut loads = Vec::new();
                for same_file in pages.chunk_by(|a, b| a.1.partition == b.1.partition) {
                    loads.push(self.load_pages_of_file(same_file));
                }
                try_join_all(loads).await?;
            }
        }
    }

    async fn load_pages_of_file(&self, pages: &[(Page, PageLocation)]) -> Result<()> {
        let file = &self.page_files[pages[0].1.partition];
        let piece = |(_, location): &(Page, PageLocation)| SummedPiece {
            range: location.range.clone(),
            checksum: location.checksum,
        };
        let pieces: Vec<SummedPiece> = pages.iter().map(piece).collect();
        let cache = &self.files.cache;
        let total_bytes = self.page_files.iter().map(|file| file.bytes).sum();
        let rule = cache.rule().for_set(total_bytes);
        // The tree keeps them in memory.
        let page_bytes = cache
            .read_summed(rule, file, &pieces, Admission::Spare)
            .await?;
        for ((page, _), bytes) in pages.iter().zip(page_bytes) {
            let outcome = self.tree().load(*page, &bytes);
            outcome.map_err(|error| in_object(error, &file.path))?;
        }
        Ok(())
    }

    /// Reads distinct leaves whose pages are loaded, and returns those that are not empty, ascending.
    ///
    /// Errors: `Corrupted` naming the file; from the cache. Cancel safe.
    pub async fn read(
        &self,
        mut leaves: Vec<u32>,
        admission: Admission,
    ) -> Result<Vec<(u32, Bytes)>> {
        leaves.sort_unstable();
        let locate = |leaf| Some((leaf, self.locate(leaf)?));
        let (leaves, locations): (Vec<u32>, Vec<LeafLocation>) =
            leaves.into_iter().filter_map(locate).unzip();
        let leaf_bytes = self.files.read(&locations, admission).await?;
        Ok(leaves.into_iter().zip(leaf_bytes).collect())
    }

    /// Reads the first `max_bytes` of the leaves in the files whose position passes `is_wanted`, in order, a run at a time. All pages
    /// must be loaded. Errors: as `read`.
    pub fn runs(
        &self,
        is_wanted: impl Fn(usize) -> bool,
        max_bytes: u64,
        admission: Admission,
    ) -> BoxStream<'_, Result<Vec<(u32, Bytes)>>> {
        let (mut runs, mut n_bytes) = (Vec::<Vec<u32>>::new(), 0);
        // Leaves are numbered by `u32`.
        for leaf in 0..self.tree().leaves() as u32 {
            let location = self
                .locate(leaf)
                .filter(|location| is_wanted(location.file));
            if let Some(LeafLocation { range, .. }) = location.filter(|_| n_bytes < max_bytes) {
                runs.resize((n_bytes / RUN_BYTES) as usize + 1, Vec::new());
                runs[(n_bytes / RUN_BYTES) as usize].push(leaf);
                n_bytes += range.end - range.start;
            }
        }
        stream::iter(runs)
            .map(move |run| self.read(run, admission))
            .buffered(RUN_CONCURRENCY)
            .boxed()
    }

    pub(super) async fn read_all(&self, admission: Admission) -> Result<ResidentLeaves> {
        let mut bytes = Vec::with_capacity(self.tree().leaf_bytes() as usize);
        let mut runs = self.runs(|_| true, u64::MAX, admission);
        while let Some(run) = runs.try_next().await? {
            run.iter()
                .for_each(|(_, leaf)| bytes.extend_from_slice(leaf));
            // Reads of a local store may never yield.
            tokio::task::yield_now().await;
        }
        Ok(ResidentLeaves(bytes))
    }
}
