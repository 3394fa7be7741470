//! Reads a few rows from just their pages, and caches the dictionaries of their columns.

use std::sync::Arc;

use arrow_array::RecordBatch;

use super::reader::{OpenSegment, SegmentReader};
use crate::error::{Error, Result};
use crate::format::segment::{PointRead, PointRows};
use crate::store::cache::Purpose;
use crate::types::AttrId;

/// The most bytes that are decoded on the calling task: ten rows of a few attributes, a few hundred microseconds.
const INLINE_DECODED_BYTES: u64 = 192 << 10;

impl SegmentReader {
    /// Plans a read of the sorted `rows`; `None` if they need a column read.
    pub(super) fn plan_point_read(
        &self,
        files: &OpenSegment,
        columns: (&[AttrId], bool),
        rows: &[u32],
    ) -> Option<PointRead> {
        let find_dictionary = |offset| self.cache().derived(&self.dictionary_key(offset));
        PointRead::plan(&files.footer, columns, rows, find_dictionary)
    }

    /// Runs a point read, and `map_batch` on its rows. Errors and cancel safety: as `columns`.
    pub(super) async fn read_points<T: Send + 'static>(
        &self,
        files: &OpenSegment,
        read: PointRead,
        purpose: &Purpose,
        map_batch: impl FnOnce(RecordBatch) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let pieces = self
            .parquet_deferred(files, read.ranges().to_vec(), purpose)
            .await?;
        let n_bytes = match purpose {
            Purpose::Rows if read.decoded_bytes() <= INLINE_DECODED_BYTES => 0,
            // A scan filters and scores, which can take any time.
            Purpose::Rows | Purpose::Scan(_) => u64::MAX,
        };
        let decode = move || {
            let PointRows {
                batch,
                dictionaries,
            } = read.decode(&pieces.finish()?)?;
            Ok::<_, Error>((map_batch(batch)?, dictionaries))
        };
        let (result, dictionaries) = self.run_sized(n_bytes, decode).await??;
        for (offset, dictionary) in dictionaries {
            let key = self.dictionary_key(offset);
            let n_bytes = (dictionary.memory_bytes() + key.len()) as u64;
            self.cache()
                .keep_selected(&key, Arc::clone(&dictionary), n_bytes);
        }
        Ok(result)
    }

    fn dictionary_key(&self, offset: u64) -> String {
        format!("{}#dictionary/{offset}", self.path())
    }
}
