//! Cache warming for a segment's files.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::reader::{OpenSegment, SegmentReader};
use super::vector_index::VectorIndexReader;
use crate::error::Result;
use crate::store::cache::{Admission, BlockCache, CachedFile};
use crate::types::ObjectRef;

/// Bytes per request.
pub(crate) const PART_BYTES: u64 = 4 << 20;

/// Parts in flight; low, to leave permits for queries.
pub(crate) const PART_CONCURRENCY: usize = 4;

/// A segment file: index or documents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentFile {
    /// The indexes.
    Index,
    /// The documents.
    Documents,
}

impl OpenSegment {
    fn file(&self, file: SegmentFile) -> &Arc<CachedFile> {
        match file {
            SegmentFile::Index => &self.index,
            SegmentFile::Documents => &self.parquet,
        }
    }
}

/// The most bytes of leaves that a search keeps resident. Its ids and filtered columns need the rest of the memory for codes. They
/// need less in a share of a sharded query, whose root reads the ids.
pub(crate) fn resident_leaf_bytes_max(cache: &BlockCache, is_share: bool) -> u64 {
    cache.codes_room_bytes() / 8 * if is_share { 7 } else { 6 }
}

/// Whether the leaves of all indexes are so small that each server of a sharded namespace can keep them.
pub(crate) fn leaves_fit(indexes: &[VectorIndexReader], cache: &BlockCache) -> bool {
    let sizes = indexes.iter().map(VectorIndexReader::leaf_bytes);
    sizes.sum::<u64>() <= resident_leaf_bytes_max(cache, false)
}

impl SegmentReader {
    /// The cacheable bytes of a file. Errors: as `footer`. Cancel safe.
    pub(crate) async fn cacheable_bytes(&self, file: SegmentFile) -> Result<u64> {
        Ok(self.open_cached().await?.file(file).bytes)
    }

    /// Reads the first `bytes` of a file into the cache, calling `on_loaded` with the size of every part loaded.
    ///
    /// Errors: as `footer`, and from the cache. Cancel safe: loaded parts stay cached.
    pub async fn warm(
        &self,
        file: SegmentFile,
        bytes: u64,
        on_loaded: impl Fn(u64) + Sync,
    ) -> Result<()> {
        let (end, on_loaded) = (bytes.min(self.cacheable_bytes(file).await?), &on_loaded);
        let starts = (0..end).step_by(PART_BYTES as usize);
        let range_reads = starts.map(|start| async move {
            let n_bytes = PART_BYTES.min(end - start);
            self.warm_range(file, start..start + n_bytes).await?;
            on_loaded(n_bytes);
            Ok(())
        });
        stream::iter(range_reads)
            .buffer_unordered(PART_CONCURRENCY)
            .try_collect()
            .await
    }

    /// Both files, also as the cache knows them; none unless the footer is in memory.
    pub(crate) fn piecewise_files(&self) -> impl Iterator<Item = (&ObjectRef, CachedFile)> {
        let segment = self.segment();
        self.open_in_memory().into_iter().flat_map(move |files| {
            [
                (&segment.index, CachedFile::clone(&files.index)),
                (&segment.parquet, CachedFile::clone(&files.parquet)),
            ]
        })
    }

    /// A file as the cache knows it. Errors: as `footer`. Cancel safe.
    pub(crate) async fn cached_file(&self, file: SegmentFile) -> Result<Arc<CachedFile>> {
        Ok(Arc::clone(self.open_cached().await?.file(file)))
    }

    /// Reads a range of a file into the cache. Errors: as `footer`, and from the cache. Cancel safe.
    pub(crate) async fn warm_range(&self, file: SegmentFile, range: Range<u64>) -> Result<()> {
        let files = self.open_cached().await?;
        let ranges = std::slice::from_ref(&range);
        self.cache()
            .read_blocks(files.file(file), ranges, Admission::Keep)
            .await
            .map(drop)
    }
}
