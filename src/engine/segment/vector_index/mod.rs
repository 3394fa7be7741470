//! Reads of a vector index that spans segments: its tree, its leaves, and the addresses of its rows.
//!
//! Owns: their caching. Must not know: which leaves a search needs. Read `VectorIndexReader` first, then `leaves.rs`.

mod addresses;
mod leaves;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{try_join, try_join_all};
use tokio::sync::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use self::leaves::{LeafFiles, cached_file, leaf_read_rule};
use super::load_trigger::{DueLoad, LoadTrigger};
use super::reader::{SegmentReader, missing};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::segment::{is_indexed, verify_object};
use crate::format::vector_index::{LeafLocation, decode_row_map};
use crate::lsm::{IndexedRows, RowNumbers, Segment, State, VectorIndex};
use crate::runtime::ComputePool;
use crate::store::cache::{Admission, BlockCache, CachedFile, ReadRule, Shortcuts};
use crate::store::{Bucket, StoreKind, read_verified};
use crate::types::{AttrId, AttributeType, DistanceMetric, ObjectRef};
use crate::vector::leaves::Page;

pub use self::addresses::{Addresses, MemberRows};
pub use self::leaves::{Leaves, ResidentLeaves};

/// The most bytes of leaves that another server may ask for at once.
const LOCATED_BYTES_MAX: u64 = 64 << 20;
/// The cost of reading one vector by itself from a disk, in bytes of codes that could be read instead.
pub const VECTOR_READ_BYTES: u64 = 16 << 10;
/// Bytes of a scan code beside its signs: factors, the row number and padding.
const SCAN_CODE_EXTRA_BYTES: u64 = 16;

/// The means to read segments and the files of vector indexes.
#[derive(Debug, Clone)]
pub struct IndexStorage {
    /// The store.
    pub bucket: Arc<dyn Bucket>,
    /// The cache.
    pub cache: Arc<BlockCache>,
    /// CPU threads.
    pub compute: Arc<ComputePool>,
}

/// A segment that an index covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexedSegment {
    /// The position among the segments of the state.
    pub position: usize,
    /// All rows, covered or not.
    pub n_rows: u64,
    /// The covered ones.
    pub indexed: IndexedRows,
}

/// Reads one vector index, as the segments of one state refer to it.
#[derive(Clone)]
pub struct VectorIndexReader(Arc<Inner>);

struct Inner {
    storage: IndexStorage,
    index: Arc<VectorIndex>,
    metric: DistanceMetric,
    dims: usize,
    members: Vec<IndexedSegment>,
    /// The cache key of the addresses, which change with the members.
    addresses_key: Arc<str>,
    shortcuts: Shortcuts,
    /// Held while the root and the row maps are read.
    opening: Mutex<()>,
    load_trigger: Arc<LoadTrigger>,
}

/// The cached tree; `None` if no covered row has a vector.
struct CachedTree(Option<Arc<Leaves>>);

/// An index that is ready to be searched.
#[derive(Debug, Clone)]
pub struct OpenVectorIndex {
    /// The reader that opened it.
    pub reader: VectorIndexReader,
    /// The leaves; `None` if no covered row has a vector.
    pub leaves: Option<Arc<Leaves>>,
    /// The rows of the members.
    pub addresses: Arc<Addresses>,
}

impl IndexStorage {
    /// Creates a reader of a segment, without IO.
    pub fn segment_reader(&self, segment: &Arc<Segment>) -> SegmentReader {
        SegmentReader::new(
            Arc::clone(&self.bucket),
            Arc::clone(&self.cache),
            Arc::clone(&self.compute),
            Arc::clone(segment),
        )
    }

    /// Creates a reader for each vector index of a state that is not outdated, without IO. Unchanged ones are taken from `previous_readers`.
    pub fn readers(
        &self,
        state: &State,
        previous_readers: &[VectorIndexReader],
    ) -> Vec<VectorIndexReader> {
        let reader = |index: &Arc<VectorIndex>| {
            let AttributeType::Vector { dims, .. } = state.schema.by_id(index.attribute)?.kind
            else {
                return None;
            };
            let members = members_of(&state.segments, index);
            let reusable_reader = previous_readers
                .iter()
                .find(|old| old.members() == members)
                .cloned();
            let shape = (state.schema.metric_of(index.attribute)?, dims as usize);
            Some(reusable_reader.unwrap_or_else(|| self.reader(index, &state.segments, shape)))
        };
        state
            .vector_indexes()
            .into_iter()
            .filter(|index| !index.is_outdated())
            .filter_map(reader)
            .collect()
    }

    /// Creates a reader of an index of a metric and so many dimensions, as some segments refer to it.
    pub fn reader(
        &self,
        index: &Arc<VectorIndex>,
        segments: &[Arc<Segment>],
        (metric, dims): (DistanceMetric, usize),
    ) -> VectorIndexReader {
        let members = members_of(segments, index);
        let numberings = members
            .iter()
            .map(|member| (&member.indexed.numbering, member.n_rows));
        let digest = xxh3_128(format!("{:?}", Vec::from_iter(numberings)).as_bytes());
        VectorIndexReader(Arc::new(Inner {
            storage: self.clone(),
            index: Arc::clone(index),
            metric,
            dims,
            members,
            addresses_key: format!("{}#{digest:032x}", index.key()).into(),
            shortcuts: Shortcuts::default(),
            opening: Mutex::default(),
            load_trigger: Arc::default(),
        }))
    }

    /// Reads the rows that an index covers in a segment of `n_rows` rows.
    ///
    /// Errors: `Corrupted` naming the row map; `Unavailable`, with code `object_missing` if it is gone. Cancel safe.
    pub async fn member_rows(&self, indexed: &IndexedRows, n_rows: u64) -> Result<MemberRows> {
        let file = match &indexed.numbering {
            RowNumbers::From(first_number) => return Ok(MemberRows::From(*first_number)),
            RowNumbers::Mapped(file) => file,
        };
        let (key, indexed) = (file.path.clone(), indexed.clone());
        let bytes = self.read_file(file).await?;
        let decode = move || decode_row_map(&key, &bytes, &indexed, n_rows);
        self.compute.run(decode).await?.map(MemberRows::Listed)
    }

    /// Reads a whole file, from the disk cache if it is there, and verifies it against its reference.
    pub(crate) async fn read_file(&self, file: &ObjectRef) -> Result<Bytes> {
        let name = self.cache.name_of(file.hash);
        if let Some(bytes) = self.cache.source(name, 0).await {
            return Ok(bytes);
        }
        let verify = |bytes: Bytes| verify_object(file, &bytes).map(|()| bytes);
        let read = read_verified(&file.path, || self.bucket.get(&file.path), verify).await?;
        let bytes = read.found().ok_or_else(|| missing(&file.path))?;
        if self.cache.may_keep_on_disk(&file.path) {
            self.cache.keep_source(name, 0, &bytes);
        }
        Ok(bytes)
    }
}

fn members_of(segments: &[Arc<Segment>], index: &VectorIndex) -> Vec<IndexedSegment> {
    let segments = segments.iter().enumerate();
    let members = segments.filter_map(|(position, segment)| {
        let mut indexes = segment.vector_indexes.iter();
        let indexed = indexes.find(|indexed| indexed.index.key() == index.key())?;
        Some(IndexedSegment {
            position,
            n_rows: segment.rows,
            indexed: indexed.clone(),
        })
    });
    members.collect()
}

impl VectorIndexReader {
    /// The index's metadata.
    pub fn index(&self) -> &VectorIndex {
        &self.0.index
    }

    /// The number of components of its vectors.
    pub fn dims(&self) -> usize {
        self.0.dims
    }

    /// The size of all leaves.
    pub fn leaf_bytes(&self) -> u64 {
        self.0.index.leaf_bytes()
    }

    /// The rule by which its leaves are read.
    pub fn read_rule(&self) -> ReadRule {
        leaf_read_rule(&self.0.storage.cache, self.index())
    }

    /// The files that searches read in pieces, also as the cache knows them: those of leaves, and of a large tree's pages.
    pub(crate) fn piecewise_files(&self) -> impl Iterator<Item = (&ObjectRef, CachedFile)> {
        let index = self.index();
        let pages = if index.is_large() { index.pages() } else { &[] };
        let files = index.leaves.iter().chain(pages);
        files.map(|file| (file, cached_file(&self.0.storage.cache, file)))
    }

    /// The key and the size of each part of its leaves that one shard holds: a file of a large tree, or else all.
    pub fn shard_items(&self) -> Vec<(u64, u64)> {
        let index = self.index();
        if !index.is_large() {
            return vec![(index.directory.hash as u64, index.leaf_bytes())];
        }
        let files = index.leaves.iter();
        files.map(|file| (file.hash as u64, file.bytes)).collect()
    }

    /// The covered segments, in the order of the state.
    pub fn members(&self) -> &[IndexedSegment] {
        &self.0.members
    }

    /// Whether it can answer a search with a query vector of `dims` components.
    pub fn serves(&self, attribute: AttrId, metric: DistanceMetric, dims: usize) -> bool {
        (self.0.index.attribute, self.0.metric, self.0.dims) == (attribute, metric, dims)
    }

    /// Whether a search may have to fetch leaves over the network.
    pub fn is_remote(&self) -> bool {
        self.0.storage.bucket.kind() == StoreKind::Http && self.resident_leaves().is_none()
    }

    /// Whether a search would fetch most of its leaves over the network.
    pub fn is_cold(&self) -> bool {
        let is_mostly_absent = |tree: Arc<CachedTree>| {
            let leaves = tree.0.as_ref();
            leaves.is_some_and(|leaves| leaves.absent_share() > 0.5)
        };
        self.is_remote() && self.cached_tree().is_none_or(is_mostly_absent)
    }

    /// Estimates the size of the scan codes that its segments have for its rows.
    pub fn scan_code_bytes(&self) -> u64 {
        self.0.index.live_rows * (self.0.dims as u64 / 8 + SCAN_CODE_EXTRA_BYTES)
    }

    /// Whether scanning all leaves is cheaper than searching its segments for `n_matches`. Those that are too small for codes of their
    /// own would read the vector of each match, unless all their vectors fit in memory.
    pub fn is_cheaper_than_segments(&self, n_matches: usize) -> bool {
        let vector_bytes = self.0.dims * size_of::<f32>();
        let members = self.members().iter();
        let small_members = members.filter(|member| !is_indexed(member.n_rows, vector_bytes));
        let n_rows: u64 = small_members.map(|member| member.indexed.rows).sum();
        let n_reads = n_matches as u64 * n_rows / self.index().live_rows.max(1);
        n_rows * vector_bytes as u64 > self.0.storage.cache.codes_room_bytes()
            && n_reads * VECTOR_READ_BYTES > self.leaf_bytes()
    }

    /// Whether an error reports one of its files as corrupt or missing.
    pub fn is_damaged_by(&self, error: &Error) -> bool {
        let mut files = self
            .0
            .members
            .iter()
            .flat_map(|member| member.indexed.files());
        (error.kind() == ErrorKind::Corrupted || error.code() == Code::ObjectMissing)
            && files.any(|file| error.object() == Some(file.path.as_str()))
    }

    /// The open index, if that needs no read.
    pub fn cached(&self) -> Option<OpenVectorIndex> {
        Some(OpenVectorIndex {
            leaves: self.cached_tree()?.0.clone(),
            addresses: self.cached_addresses()?,
            reader: self.clone(),
        })
    }

    /// Whether the index is open and unselective. The finer codes of its segments then find the same rows at half the cost.
    pub fn is_known_unselective(&self) -> bool {
        self.cached_tree().is_some_and(|tree| {
            tree.0
                .as_ref()
                .is_some_and(|leaves| leaves.tree().is_unselective())
        })
    }

    /// Opens the index, with one round of reads on a cache miss. Concurrent callers share them.
    ///
    /// Errors: `Corrupted` naming the file; `Unavailable`, with code `object_missing` if one is gone. Cancel safe.
    pub async fn open(&self) -> Result<OpenVectorIndex> {
        let _guard = self.0.opening.lock().await;
        let (tree, addresses) = try_join(self.open_tree(), self.open_addresses()).await?;
        Ok(OpenVectorIndex {
            reader: self.clone(),
            leaves: tree.0.clone(),
            addresses,
        })
    }

    /// Like [`Self::open`], without the addresses of its rows.
    pub async fn open_leaves(&self) -> Result<Option<Arc<Leaves>>> {
        Ok(self.open_tree().await?.0.clone())
    }

    /// Like [`Self::open_leaves`], and loads every page.
    pub async fn open_all_pages(&self) -> Result<Option<Arc<Leaves>>> {
        let leaves = self.open_leaves().await?;
        if let Some(leaves) = &leaves {
            self.load_pages(leaves, leaves.tree().group_pages().collect())
                .await?;
        }
        Ok(leaves)
    }

    /// Loads some pages into its `leaves`. Errors: as `open`. Cancel safe.
    pub async fn load_pages(&self, leaves: &Arc<Leaves>, pages: Vec<Page>) -> Result<()> {
        let charged_bytes = self.charged_bytes(leaves);
        leaves.load_pages(&pages).await?;
        if self.charged_bytes(leaves) > charged_bytes {
            self.cache_tree(Some(Arc::clone(leaves)));
        }
        Ok(())
    }

    /// The memory that a tree counts for, which grows with its pages in a few steps.
    fn charged_bytes(&self, leaves: &Leaves) -> u64 {
        let tree = leaves.tree();
        let all_bytes = self.index().directory.bytes + tree.partition_bytes().iter().sum::<u64>();
        tree.memory_bytes().next_power_of_two().min(all_bytes)
    }

    fn cache_tree(&self, leaves: Option<Arc<Leaves>>) -> Arc<CachedTree> {
        let n_bytes = leaves
            .as_ref()
            .map_or(self.index().directory.bytes, |leaves| {
                self.charged_bytes(leaves)
            });
        let tree = Arc::new(CachedTree(leaves));
        self.0
            .storage
            .cache
            .keep_decoded(&self.index().key().into(), Arc::clone(&tree), n_bytes);
        tree
    }

    /// Reads ascending leaves that another server has located. Errors: also `InvalidRequest` if they are not in its files. Cancel safe.
    pub async fn read_located(&self, leaves: &[LeafLocation]) -> Result<Vec<Bytes>> {
        let is_in_file = |leaf: &LeafLocation| {
            let file = self.index().leaves.get(leaf.file);
            !leaf.range.is_empty() && file.is_some_and(|file| leaf.range.end <= file.bytes)
        };
        let are_valid = leaves.iter().all(is_in_file)
            && leaves.is_sorted_by(|a, b| (a.file, a.range.end) <= (b.file, b.range.start))
            && leaves
                .iter()
                .map(|leaf| leaf.range.end - leaf.range.start)
                .sum::<u64>()
                <= LOCATED_BYTES_MAX;
        if !are_valid {
            return Err(Error::invalid(
                "expected a few ascending leaves of the index, found others",
            ));
        }
        self.leaf_files().read(leaves, Admission::Keep).await
    }

    fn leaf_files(&self) -> LeafFiles {
        let storage = &self.0.storage;
        LeafFiles::new(&storage.cache, storage.bucket.kind(), self.index())
    }

    /// Records that a search read `n_bytes` of leaves one by one. Returns their load once all of them would have cost no more.
    pub fn record_leaf_reads(&self, n_bytes: u64) -> Option<DueLoad> {
        self.0.load_trigger.add(n_bytes, self.leaf_bytes())
    }

    /// Loads all leaves into contiguous memory, if they fit. Errors: as `open`. Cancel safe.
    pub async fn load_leaves(&self, load: DueLoad) -> Result<()> {
        load.finish(self.make_resident().await?);
        Ok(())
    }

    /// Like `load_leaves`, whether or not it is due. Returns whether they are resident.
    pub(crate) async fn make_resident(&self) -> Result<bool> {
        let leaves = self.open().await?.leaves;
        self.keep_resident(leaves, Admission::Spare).await
    }

    /// Like `make_resident`, for an index that is not committed yet, and so has no members to open.
    ///
    /// The leaves stay off the disk, like a large new segment: beside steady writes, the next append replaces them within minutes.
    pub(crate) async fn make_resident_ahead(&self) -> Result<bool> {
        let leaves = self.open_leaves().await?;
        self.keep_resident(leaves, Admission::Bypass).await
    }

    async fn keep_resident(
        &self,
        leaves: Option<Arc<Leaves>>,
        admission: Admission,
    ) -> Result<bool> {
        let Some(leaves) = leaves else {
            return Ok(false);
        };
        let cache = &self.0.storage.cache;
        let n_bytes = leaves.tree().leaf_bytes();
        if n_bytes <= cache.codes_room_bytes() && self.resident_leaves().is_none() {
            let all_pages = leaves.tree().group_pages();
            self.load_pages(&leaves, all_pages.collect()).await?;
            let resident = Arc::new(leaves.read_all(admission).await?);
            cache.keep_codes(&self.leaves_key(), resident, n_bytes);
        }
        Ok(self.resident_leaves().is_some())
    }

    /// All leaves, if they are resident.
    pub fn resident_leaves(&self) -> Option<Arc<ResidentLeaves>> {
        let cache = &self.0.storage.cache;
        cache.codes((&self.0.shortcuts, 0), || self.leaves_key())
    }

    fn leaves_key(&self) -> Arc<str> {
        format!("{}#leaves", self.0.index.key()).into()
    }

    fn cached_tree(&self) -> Option<Arc<CachedTree>> {
        let cache = &self.0.storage.cache;
        cache.decoded_by((&self.0.shortcuts, 0), || self.0.index.key().into())
    }

    fn cached_addresses(&self) -> Option<Arc<Addresses>> {
        let cache = &self.0.storage.cache;
        cache.decoded_by((&self.0.shortcuts, 0), || Arc::clone(&self.0.addresses_key))
    }

    async fn open_tree(&self) -> Result<Arc<CachedTree>> {
        if let Some(cached_tree) = self.cached_tree() {
            return Ok(cached_tree);
        }
        let Inner { storage, index, .. } = &*self.0;
        let mut page_reads = Vec::new();
        if !index.is_large() {
            page_reads.extend(index.pages().iter().map(|file| storage.read_file(file)));
        }
        let (root_bytes, page_bytes) = try_join(
            storage.read_file(&index.directory),
            try_join_all(page_reads),
        )
        .await?;
        let reader = self.clone();
        let decode = move || {
            Leaves::decode(
                reader.leaf_files(),
                reader.index(),
                (reader.0.metric, reader.0.dims),
                &root_bytes,
                &page_bytes,
            )
        };
        Ok(self.cache_tree(storage.compute.run(decode).await??.map(Arc::new)))
    }

    async fn open_addresses(&self) -> Result<Arc<Addresses>> {
        if let Some(cached_addresses) = self.cached_addresses() {
            return Ok(cached_addresses);
        }
        let storage = &self.0.storage;
        let mut reads = Vec::new();
        for member in self.members() {
            reads.push(storage.member_rows(&member.indexed, member.n_rows));
        }
        let member_rows = try_join_all(reads).await?;
        // A segment's row count fits in a u32.
        let row_counts = self.members().iter().map(|member| member.n_rows as u32);
        let members: Vec<(MemberRows, u32)> = member_rows.into_iter().zip(row_counts).collect();
        let combine = move || Arc::new(Addresses::new(&members));
        let addresses = storage.compute.run(combine).await?;
        let (key, n_bytes) = (&self.0.addresses_key, addresses.memory_bytes());
        storage
            .cache
            .keep_decoded(key, Arc::clone(&addresses), n_bytes);
        Ok(addresses)
    }
}

impl fmt::Debug for VectorIndexReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VectorIndexReader")
            .field("index", &self.0.index.key())
            .finish_non_exhaustive()
    }
}
