//! The segment reader: lazy footer loading, and reads of the two files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::Mutex;

use super::load_trigger::LoadTrigger;
use crate::ThreadSafe;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::filter::RowMask;
use crate::format::segment::Footer;
use crate::lsm::Segment;
use crate::runtime::ComputePool;
use crate::store::Bucket;
use crate::store::cache::{Admission, Assembly, BlockCache, CachedFile, Purpose, Shortcuts};

/// A copy is about so many times as fast as the other work on the same bytes.
const COPY_SPEEDUP: u64 = 16;

/// Reads one segment. The footer lives in the cache and may be evicted between uses.
#[derive(Clone, ThreadSafe)]
pub struct SegmentReader(Arc<Inner>);

#[derive(Clone)]
struct Inner {
    bucket: Arc<dyn Bucket>,
    cache: Arc<BlockCache>,
    compute: Arc<ComputePool>,
    segment: Arc<Segment>,
    /// The footer's cache key.
    path: Arc<str>,
    shortcuts: Arc<Shortcuts>,
    /// Held while the footer is read.
    footer_lock: Arc<Mutex<()>>,
    /// Counts the vectors that searches read one by one.
    vector_trigger: Arc<LoadTrigger>,
    /// Counts the scans of numeric columns by the filters of vector searches.
    column_trigger: Arc<LoadTrigger>,
    all_rows: OnceLock<Arc<RowMask>>,
    /// Whether CPU work runs at background priority.
    in_background: bool,
}

/// The footer, and the two files as the cache sees them.
pub(super) struct OpenSegment {
    pub(super) footer: Arc<Footer>,
    pub(super) parquet: Arc<CachedFile>,
    pub(super) index: Arc<CachedFile>,
    /// The offsets of the id blocks whose order has been validated, which costs a hundred times a lookup.
    pub(super) validated_id_blocks: crate::types::lock::Mutex<BTreeSet<u64>>,
    /// The lookups of ids that went without the id filter.
    pub(super) n_unfiltered_ids: AtomicU64,
}

impl SegmentReader {
    /// Creates a reader without doing any IO.
    pub fn new(
        bucket: Arc<dyn Bucket>,
        cache: Arc<BlockCache>,
        compute: Arc<ComputePool>,
        segment: Arc<Segment>,
    ) -> Self {
        Self(Arc::new(Inner {
            bucket,
            cache,
            compute,
            path: segment.index.path.as_str().into(),
            segment,
            shortcuts: Arc::default(),
            footer_lock: Arc::default(),
            vector_trigger: Arc::default(),
            column_trigger: Arc::default(),
            all_rows: OnceLock::new(),
            in_background: false,
        }))
    }

    /// A reader of the same segment, with another cache over its bucket.
    pub(crate) fn with_cache(&self, cache: impl FnOnce(Arc<dyn Bucket>) -> BlockCache) -> Self {
        let inner = Inner::clone(&self.0);
        let cache = Arc::new(cache(Arc::clone(&inner.bucket)));
        Self::new(inner.bucket, cache, inner.compute, inner.segment)
    }

    /// Returns a copy that runs CPU work on the background threads.
    pub fn in_background(&self) -> Self {
        Self(Arc::new(Inner {
            in_background: true,
            ..(*self.0).clone()
        }))
    }

    /// The segment's metadata as of this reader's creation; more rows may have been deleted since.
    pub fn segment(&self) -> &Arc<Segment> {
        &self.0.segment
    }

    /// The mask of all rows, deleted ones included.
    pub(crate) fn all_rows(&self) -> &Arc<RowMask> {
        let build = || Arc::new(RowMask::all(self.0.segment.rows as usize));
        self.0.all_rows.get_or_init(build)
    }

    /// Returns the footer, with one ranged read on a cache miss.
    ///
    /// Concurrent callers share that read; after an error the next one retries. A hash mismatch triggers one reread.
    /// Errors: `Corrupted` naming the object; `Unavailable` with code `object_missing` if it is gone; from the store.
    /// Cancel safe.
    pub async fn footer(&self) -> Result<Arc<Footer>> {
        Ok(Arc::clone(&self.open_cached().await?.footer))
    }

    /// Like [`Self::footer`], but leaves out the attribute indexes and clusters that would come with it from a large remote file.
    pub async fn footer_alone(&self) -> Result<Arc<Footer>> {
        self.footer_with_lead(self.lead_bytes(0)).await
    }

    /// Like [`Self::footer`], with exactly so many of the bytes before it.
    pub async fn footer_with_lead(&self, lead: u64) -> Result<Arc<Footer>> {
        Ok(Arc::clone(&self.open_with_lead(lead).await?.footer))
    }

    pub(super) fn open_cached(&self) -> impl Future<Output = Result<Arc<OpenSegment>>> {
        self.open_with_lead(self.lead_bytes(self.0.segment.footer.lead))
    }

    /// The bytes to fetch with the footer, of which a query is likely to need `useful_bytes`.
    pub(crate) fn lead_bytes(&self, useful_bytes: u64) -> u64 {
        let rule = self.0.cache.rule();
        rule.lead_bytes(self.0.segment.footer.offset, useful_bytes)
    }

    pub(super) fn open_in_memory(&self) -> Option<Arc<OpenSegment>> {
        (self.0.cache).decoded_by((self.shortcuts(), 0), || Arc::clone(&self.0.path))
    }

    /// Opens the segment. On a cache miss, up to `lead` bytes before the footer are read with it.
    async fn open_with_lead(&self, lead: u64) -> Result<Arc<OpenSegment>> {
        let (cache, path) = (&self.0.cache, &self.0.path);
        if let Some(files) = self.open_in_memory() {
            return Ok(files);
        }
        let _guard = self.0.footer_lock.lock().await;
        if let Some(files) = cache.decoded(path) {
            return Ok(files);
        }
        let files = Arc::new(self.open(lead).await?);
        let n_bytes = files.footer.memory_bytes() as u64;
        cache.keep_decoded(path, Arc::clone(&files), n_bytes);
        Ok(files)
    }

    /// The path of the index file.
    pub(super) fn path(&self) -> &Arc<str> {
        &self.0.path
    }

    /// Shortcuts to this segment's cache entries.
    pub(crate) fn shortcuts(&self) -> &Shortcuts {
        &self.0.shortcuts
    }

    pub(super) fn vector_trigger(&self) -> &Arc<LoadTrigger> {
        &self.0.vector_trigger
    }

    pub(super) fn column_trigger(&self) -> &Arc<LoadTrigger> {
        &self.0.column_trigger
    }

    pub(crate) fn bucket(&self) -> &dyn Bucket {
        &*self.0.bucket
    }

    pub(crate) fn cache(&self) -> &Arc<BlockCache> {
        &self.0.cache
    }

    pub(super) fn is_in_background(&self) -> bool {
        self.0.in_background
    }

    pub(super) fn compute(&self) -> &Arc<ComputePool> {
        &self.0.compute
    }

    /// Runs CPU work at this reader's priority. Errors and cancel safety: as for the pool.
    pub(super) async fn run<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        if self.0.in_background {
            self.0.compute.run_background(work).await
        } else {
            self.0.compute.run(work).await
        }
    }

    /// Like `run`, for work over about `bytes` bytes. Small jobs run inline on the calling task.
    pub(super) async fn run_sized<T, F>(&self, bytes: u64, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        if self.0.in_background {
            self.0.compute.run_background(work).await
        } else {
            self.0.compute.run_sized(bytes, work).await
        }
    }

    /// Fetches ranges of the Parquet file.
    pub(super) async fn parquet(
        &self,
        files: &OpenSegment,
        ranges: &[Range<u64>],
        purpose: &Purpose,
    ) -> Result<Vec<Bytes>> {
        let n_bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        let assembly = self
            .parquet_deferred(files, ranges.to_vec(), purpose)
            .await?;
        let copy = move || assembly.finish();
        let compute = &self.0.compute;
        compute.run_sized(n_bytes / COPY_SPEEDUP, copy).await?
    }

    /// Like `parquet`, for a caller that copies the ranges on the compute pool.
    pub(super) async fn parquet_deferred(
        &self,
        files: &OpenSegment,
        ranges: Vec<Range<u64>>,
        purpose: &Purpose,
    ) -> Result<Assembly> {
        let n_bytes = ranges.iter().map(|range| range.end - range.start).sum();
        let admission = purpose.admission(n_bytes);
        self.0
            .cache
            .read_deferred(&files.parquet, ranges, admission)
            .await
    }

    /// Fetches the blocks of the index file that ranges touch.
    pub(super) async fn index_blocks(
        &self,
        ranges: &[Range<u64>],
        purpose: &Purpose,
    ) -> Result<BTreeMap<u32, Bytes>> {
        let files = self.open_cached().await?;
        let n_bytes = ranges.iter().map(|range| range.end - range.start).sum();
        let admission = purpose.admission(n_bytes);
        let cache = &self.0.cache;
        cache.read_blocks(&files.index, ranges, admission).await
    }

    /// Fetches ranges of the index file.
    pub(super) async fn index_ranges(
        &self,
        files: &OpenSegment,
        ranges: &[Range<u64>],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        self.0.cache.read(&files.index, ranges, admission).await
    }

    /// Fetches a range of the index file to decode it.
    pub(super) async fn index_source(
        &self,
        files: &OpenSegment,
        range: Range<u64>,
    ) -> Result<Bytes> {
        self.0.cache.read_source(&files.index, range).await
    }

    /// Fetches index file ranges that are always requested with the same bounds.
    pub(super) async fn index_pieces(
        &self,
        files: &OpenSegment,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>> {
        self.0.cache.read_pieces(&files.index, ranges).await
    }

    /// Fetches Parquet file ranges that are always requested with the same bounds.
    pub(super) async fn parquet_pieces(
        &self,
        files: &OpenSegment,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>> {
        self.0.cache.read_pieces(&files.parquet, ranges).await
    }

    /// Fetches a range of the index file.
    pub(super) async fn index_bytes(&self, range: Range<u64>, purpose: &Purpose) -> Result<Bytes> {
        let files = self.open_cached().await?;
        let admission = purpose.admission(range.end - range.start);
        let ranges = std::slice::from_ref(&range);
        let bytes = self.0.cache.read(&files.index, ranges, admission).await?;
        let only_range = bytes.into_iter().next();
        only_range.ok_or_else(|| Error::internal("a single-range read returned no data"))
    }

    /// The bytes needed for these index file ranges that are not in memory.
    ///
    /// Errors: as `footer`; `TooLarge` above the limit for one read. Cancel safe.
    pub async fn absent_bytes(&self, ranges: &[Range<u64>]) -> Result<u64> {
        let files = self.open_cached().await?;
        self.0.cache.absent_bytes(&files.index, ranges)
    }

    /// Fetches ranges of the index file into memory. Errors: as `footer` and from the cache. Cancel safe.
    pub async fn fetch_ahead(&self, ranges: &[Range<u64>], purpose: &Purpose) -> Result<()> {
        self.index_blocks(ranges, purpose).await.map(drop)
    }

    /// Adds the index file's path to a corruption error.
    pub(super) fn with_index_context(&self, error: Error) -> Error {
        match error.kind() {
            ErrorKind::Corrupted => {
                let path = &self.0.segment.index.path;
                error
                    .within(&format!("object `{path}`"))
                    .with_fact(Fact::Object(path.into()))
            }
            _ => error,
        }
    }

    #[boxed]
    async fn open(&self, lead: u64) -> Result<OpenSegment> {
        let files = match self.open_once(lead, true).await {
            Err(error) if error.kind() == ErrorKind::Corrupted => {
                tracing::warn!(
                    object = %self.0.segment.index.path,
                    error = %error.chain(),
                    "footer does not match its reference, rereading"
                );
                self.open_once(lead, false).await
            }
            outcome => outcome,
        };
        files.map_err(|error| match error.kind() {
            ErrorKind::Corrupted => {
                error.with_fact(Fact::Object(self.0.segment.index.path.clone()))
            }
            _ => error,
        })
    }

    async fn open_once(&self, lead: u64, from_disk: bool) -> Result<OpenSegment> {
        let segment = &self.0.segment;
        let (path, location) = (&segment.index.path, segment.footer);
        let cache = &self.0.cache;
        let hash = cache.name_of(segment.index.hash);
        let cached_source = if from_disk {
            cache.source(hash, location.offset).await
        } else {
            None
        };
        let (mut lead_bytes, mut is_cached) = (Bytes::new(), true);
        let bytes = match cached_source {
            Some(cached_source) => cached_source,
            None => {
                let lead = lead.min(location.offset);
                let end = location.offset.saturating_add(location.bytes);
                let fetched_bytes = self.0.bucket.get_range(path, location.offset - lead..end);
                let mut bytes = fetched_bytes
                    .await?
                    .into_bytes()
                    .ok_or_else(|| missing(path))?;
                let footer_bytes = bytes.split_off(bytes.len().min(lead as usize));
                (lead_bytes, is_cached) = (bytes, false);
                footer_bytes
            }
        };
        let (key, object) = (path.clone(), bytes.clone());
        let decode = move || Footer::open(&key, &location, &object);
        let footer = self.run(decode).await??;
        if !is_cached && cache.may_keep_on_disk(&segment.index.path) {
            cache.keep_source(hash, location.offset, &bytes);
        }
        let expected_size = (segment.rows, segment.parquet.bytes);
        let actual_size = (u64::from(footer.rows()), footer.parquet_sums().bytes());
        if expected_size != actual_size {
            return Err(Error::corrupted(format!(
                "object `{path}` does not match its segment: expected {} rows and {} bytes of documents, found {} and {}",
                expected_size.0, expected_size.1, actual_size.0, actual_size.1
            )));
        }
        let parquet = CachedFile {
            path: segment.parquet.path.as_str().into(),
            bytes: segment.parquet.bytes,
            hash: cache.name_of(segment.parquet.hash),
            sums: Some(Arc::clone(footer.parquet_sums().sums())),
        };
        let index = CachedFile {
            path: path.as_str().into(),
            bytes: footer.index_sums().bytes(),
            hash,
            sums: Some(Arc::clone(footer.index_sums().sums())),
        };
        cache.take_blocks(
            &index,
            location.offset - lead_bytes.len() as u64,
            &lead_bytes,
        );
        Ok(OpenSegment {
            footer: Arc::new(footer),
            parquet: Arc::new(parquet),
            index: Arc::new(index),
            validated_id_blocks: crate::types::lock::Mutex::default(),
            n_unfiltered_ids: AtomicU64::new(0),
        })
    }
}

impl fmt::Debug for SegmentReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SegmentReader")
            .field("segment", &self.0.segment.id)
            .finish_non_exhaustive()
    }
}

/// Builds the `object_missing` error.
pub fn missing(path: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::ObjectMissing,
        format!("object `{path}` is missing: it may have been replaced"),
    )
    .with_fact(Fact::Object(path.into()))
    .with_retry_after_ms(1_000)
}
