//! Cache warming for a segment's files.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::reader::{OpenSegment, SegmentReader};
use super::vector_index::VectorIndexReader;
use crate::error::Result;
use crate::store::cache::{Admission, BlockCache, CachedFile};
use crate::types::AttrId;

/// Bytes per request.
pub(super) const PART_BYTES: u64 = 4 << 20;

/// Parts in flight; low, to leave permits for queries.
const PART_CONCURRENCY: usize = 4;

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

/// Whether the leaves of all indexes are so small that each server of a sharded namespace can keep them.
pub(crate) fn leaves_fit(indexes: &[VectorIndexReader], cache: &BlockCache) -> bool {
    let files = indexes.iter().flat_map(|reader| &reader.index().leaves);
    files.map(|file| file.bytes).sum::<u64>() <= cache.codes_room_bytes() / 4 * 3
}

impl SegmentReader {
    /// Reads the vectors of some rows into the cache, and returns their size. Errors and cancel safety: as `warm`.
    pub(crate) async fn warm_vectors(&self, attr: AttrId, rows: Range<u32>) -> Result<u64> {
        let files = self.open_cached().await?;
        let pages = files.footer.vector_pages(attr);
        let ranges: Vec<Range<u64>> = rows.filter_map(|row| pages?.range_of(row)).collect();
        drop(
            self.cache()
                .read_blocks(&files.parquet, &ranges, Admission::Keep)
                .await?,
        );
        Ok(ranges.iter().map(|range| range.end - range.start).sum())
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
        let files = self.open_cached().await?;
        let (file, on_loaded) = (files.file(file), &on_loaded);
        let end = bytes.min(file.bytes);
        let starts = (0..end).step_by(PART_BYTES as usize);
        let range_reads = starts.map(|start| async move {
            let byte_range = start..end.min(start + PART_BYTES);
            let ranges = std::slice::from_ref(&byte_range);
            let read_result = self.cache().read_blocks(file, ranges, Admission::Keep);
            drop(read_result.await?);
            on_loaded(byte_range.end - byte_range.start);
            Ok(())
        });
        stream::iter(range_reads)
            .buffer_unordered(PART_CONCURRENCY)
            .try_collect()
            .await
    }
}
