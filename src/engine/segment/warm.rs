//! Cache warming for a segment's files.

use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::reader::{OpenSegment, SegmentReader};
use crate::error::Result;
use crate::store::cache::{Admission, CachedFile};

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

impl SegmentReader {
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
