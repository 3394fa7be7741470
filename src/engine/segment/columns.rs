//! Windowed column reads: a few windows are prefetched while one is decoded.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use futures::future::try_join_all;
use futures::stream::{self, BoxStream, StreamExt};
use tokio::sync::SemaphorePermit;

use super::reader::{OpenSegment, SegmentReader};
use crate::error::{Error, Result};
use crate::format::segment::{ColumnRead, ColumnStep};
use crate::rows;
use crate::runtime::Permit;
use crate::store::cache::Purpose;
use crate::types::AttrId;
use crate::types::limits::FILE_BLOCK_BYTES;

/// Approximate decompressed size of a window, which one decoder holds.
const WINDOW_BYTES: u64 = 8 << 20;
/// Windows in flight.
const WINDOW_CONCURRENCY: usize = 3;
/// The most rows of a page. Windows end at multiples of it, so that no large page is decoded twice.
const PAGE_ROWS: u32 = 1_024;
/// Maximum rows per window.
const WINDOW_ROWS_MAX: u32 = 128 << 10;

/// The sorted row numbers of a batch.
#[derive(Debug, Clone)]
pub enum BatchRows {
    /// A contiguous range.
    Run(Range<u32>),
    /// A slice of a list.
    List(Arc<[u32]>, Range<usize>),
}

impl BatchRows {
    /// Wraps a whole list.
    pub fn all(rows: &Arc<[u32]>) -> Self {
        Self::List(Arc::clone(rows), 0..rows.len())
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        match self {
            Self::Run(run) => run.len(),
            Self::List(_, list_range) => list_range.len(),
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The segment row number of batch row `index`.
    pub fn number(&self, index: usize) -> Option<u32> {
        match self {
            Self::Run(run) => {
                let row_number = run.start.checked_add(u32::try_from(index).ok()?)?;
                (row_number < run.end).then_some(row_number)
            }
            Self::List(list, list_range) => list.get(list_range.clone())?.get(index).copied(),
        }
    }

    /// Takes the next `count` rows off the front, fewer at the end.
    fn split(&mut self, count: usize) -> Self {
        let count = count.min(self.len());
        match self {
            Self::Run(run) => {
                // Bounded by the run's length, a u32.
                let split_at = run.start + count as u32;
                let front_range = run.start..split_at;
                run.start = split_at;
                Self::Run(front_range)
            }
            Self::List(list, list_range) => {
                let split_at = list_range.start + count;
                let front_range = list_range.start..split_at;
                list_range.start = split_at;
                Self::List(Arc::clone(list), front_range)
            }
        }
    }

    /// Splits a list before each of the ascending `boundaries`, into parts that are not empty. A run stays whole.
    fn split_list_at(mut self, boundaries: impl Iterator<Item = u32>) -> Vec<Self> {
        let mut lists = Vec::new();
        for boundary in boundaries {
            let Self::List(list, list_range) = &self else {
                break;
            };
            let rows = list.get(list_range.clone()).unwrap_or_default();
            let count = rows.partition_point(|row| *row < boundary);
            lists.extend((count > 0).then(|| self.split(count)));
        }
        lists.extend((!self.is_empty()).then_some(self));
        lists
    }

    fn to_vec(&self) -> Vec<u32> {
        match self {
            Self::Run(run) => run.clone().collect(),
            Self::List(list, list_range) => {
                list.get(list_range.clone()).unwrap_or_default().to_vec()
            }
        }
    }
}

/// A batch of segment rows, in the layout of `rows`.
#[derive(Debug, Clone)]
pub struct SegmentBatch {
    /// The row numbers.
    pub rows: BatchRows,
    /// The columns, starting with `id`, or `format::segment::ROW_COLUMN` if ids were not requested. Attributes the segment
    /// lacks are omitted and read as null.
    pub batch: RecordBatch,
}

impl SegmentReader {
    /// Streams the ids of all rows without caching them in memory. Errors and cancel safety: as `columns`.
    pub async fn id_columns(&self) -> Result<BoxStream<'static, Result<ArrayRef>>> {
        let ids = |read: SegmentBatch| rows::detached(rows::id_column(&read.batch));
        self.columns(&[], true, None, &Purpose::load(), ids).await
    }

    /// Reads attributes of the sorted `rows`, or of all rows, and calls `map_batch` per batch on the compute pool. Results are in
    /// row order. `purpose` controls cache admission.
    ///
    /// A few windows of about 8 MiB are in flight, whatever the segment's size. Errors: as `footer` and from the cache;
    /// `Corrupted` naming the object if it does not decode; from `map_batch`. Cancel safe: drop the stream.
    pub async fn columns<T, F>(
        &self,
        attrs: &[AttrId],
        with_id: bool,
        rows: Option<Arc<[u32]>>,
        purpose: &Purpose,
        map_batch: F,
    ) -> Result<BoxStream<'static, Result<T>>>
    where
        T: Send + 'static,
        F: Fn(SegmentBatch) -> Result<T> + Send + Sync + 'static,
    {
        let files = self.open_cached().await?;
        if let Some(rows) = &rows
            && let Some(read) = self.plan_point_read(&files, (attrs, with_id), rows)
            && read.decoded_bytes() <= WINDOW_BYTES
        {
            let rows = BatchRows::all(rows);
            let map_batch = move |batch| map_batch(SegmentBatch { rows, batch });
            let _work = self.reserve_window(read.decoded_bytes(), purpose).await?;
            let result = self.read_points(&files, read, purpose, map_batch).await?;
            return Ok(stream::iter([Ok(result)]).boxed());
        }
        let n_rows = files.footer.rows();
        let rows = match rows {
            None => BatchRows::Run(0..n_rows),
            Some(rows) => BatchRows::all(&rows),
        };
        let bytes = files.footer.column_bytes(attrs, with_id);
        let row_bytes = bytes / u64::from(n_rows.max(1));
        let windows = windows(rows, row_bytes);
        let (reader, map_batch) = (self.clone(), Arc::new(map_batch));
        let (attrs, purpose): (Arc<[AttrId]>, Purpose) = (attrs.into(), purpose.clone());
        let results = stream::iter(windows)
            .map(move |rows| {
                let (reader, files) = (reader.clone(), Arc::clone(&files));
                let (attrs, map_batch) = (Arc::clone(&attrs), Arc::clone(&map_batch));
                let purpose = purpose.clone();
                async move {
                    let columns = (&*attrs, with_id);
                    let bytes = row_bytes.saturating_mul(rows.len() as u64);
                    let _work = reader.reserve_window(bytes, &purpose).await?;
                    // A decoder fetches one row group after the other.
                    let mut reads = Vec::new();
                    for rows in rows.split_list_at(files.footer.row_group_ends()) {
                        let map_batch = Arc::clone(&map_batch);
                        reads.push(reader.read_window(&files, columns, rows, &purpose, map_batch));
                    }
                    try_join_all(reads).await
                }
            })
            .buffered(WINDOW_CONCURRENCY)
            .flat_map(|window| match window {
                Ok(results) => {
                    stream::iter(results.into_iter().flatten().map(Ok).collect::<Vec<_>>())
                }
                Err(error) => stream::iter(vec![Err(error)]),
            });
        Ok(results.boxed())
    }

    /// Estimates the bytes that [`Self::columns`] has in flight for scattered rows, each of whose values costs a whole block.
    pub fn in_flight_bytes(&self, n_rows: usize, n_columns: usize) -> u64 {
        let block_bytes = (n_rows * n_columns) as u64 * FILE_BLOCK_BYTES;
        let window_bytes = WINDOW_CONCURRENCY as u64 * WINDOW_BYTES;
        block_bytes
            .min(window_bytes)
            .min(self.segment().parquet.bytes)
    }

    /// Reserves memory for one scan window. Callers account for result rows themselves. Merges have their own limits, as they
    /// hold one segment's windows while waiting for another's.
    pub(super) async fn reserve_window<'a>(
        &self,
        bytes: u64,
        purpose: &'a Purpose,
    ) -> Result<Option<(Option<SemaphorePermit<'a>>, Permit)>> {
        match purpose {
            Purpose::Scan(scan) if !self.is_in_background() => {
                let query_part = match scan.query() {
                    Some(query) => query.take(bytes).await,
                    None => None,
                };
                Ok(Some((query_part, self.cache().reserve_work(bytes).await?)))
            }
            Purpose::Scan(_) | Purpose::Rows => Ok(None),
        }
    }

    /// Reads one window. Decoding and `map_batch` run on the compute pool, fetching here.
    async fn read_window<T, F>(
        &self,
        files: &OpenSegment,
        (attrs, with_id): (&[AttrId], bool),
        rows: BatchRows,
        purpose: &Purpose,
        map_batch: Arc<F>,
    ) -> Result<Vec<T>>
    where
        T: Send + 'static,
        F: Fn(SegmentBatch) -> Result<T> + Send + Sync + 'static,
    {
        let row_numbers = rows.to_vec();
        let mut window = Window {
            read: ColumnRead::new(&files.footer, attrs, with_id, Some(&row_numbers))?,
            rows,
            results: Vec::new(),
        };
        // A scan filters and scores, which can take any time however small the compressed columns are.
        let is_scan = matches!(purpose, Purpose::Scan(_));
        // The first step only requests ranges, unless the segment has none of the columns.
        let is_done_at_once = is_scan && files.footer.column_bytes(attrs, with_id) == 0;
        let mut n_bytes = if is_done_at_once { u64::MAX } else { 0 };
        loop {
            let map_batch = Arc::clone(&map_batch);
            let decode = move || {
                let need = window.decode(&*map_batch)?;
                Ok::<_, Error>((window, need))
            };
            let need;
            (window, need) = self.run_sized(n_bytes, decode).await??;
            let Some(ranges) = need else {
                return Ok(window.results);
            };
            let bytes = self.parquet(files, &ranges, purpose).await?;
            n_bytes = if is_scan {
                u64::MAX
            } else {
                // Allow for expansion on decompression.
                n_bytes + 4 * bytes.iter().map(|bytes| bytes.len() as u64).sum::<u64>()
            };
            window.read.feed(ranges, bytes)?;
        }
    }
}

/// A window that is being read.
struct Window<T> {
    read: ColumnRead,
    /// The remaining rows.
    rows: BatchRows,
    results: Vec<T>,
}

impl<T> Window<T> {
    /// Decodes the fetched bytes; returns the ranges needed next, or `None` when done.
    fn decode(
        &mut self,
        map_batch: impl Fn(SegmentBatch) -> Result<T>,
    ) -> Result<Option<Vec<Range<u64>>>> {
        loop {
            match self.read.step()? {
                ColumnStep::Batch(batch) => {
                    let rows = self.rows.split(batch.num_rows());
                    self.results.push(map_batch(SegmentBatch { rows, batch })?);
                }
                ColumnStep::Need(ranges) => return Ok(Some(ranges)),
                ColumnStep::Done => return Ok(None),
            }
        }
    }
}

/// Splits rows into windows of whole pages, about `WINDOW_BYTES` each.
fn windows(mut rows: BatchRows, row_bytes: u64) -> Vec<BatchRows> {
    let page_bytes = row_bytes.max(1).saturating_mul(u64::from(PAGE_ROWS));
    let pages_max = u64::from(WINDOW_ROWS_MAX / PAGE_ROWS);
    let pages = (WINDOW_BYTES / page_bytes).clamp(1, pages_max) as u32;
    let mut windows = Vec::new();
    while !rows.is_empty() {
        let count = match &rows {
            BatchRows::Run(run) => {
                let end = (run.start / PAGE_ROWS + pages).saturating_mul(PAGE_ROWS);
                end.min(run.end) - run.start
            }
            BatchRows::List(list, list_range) => {
                count_rows_in_pages(list.get(list_range.clone()).unwrap_or(&[]), pages)
            }
        };
        windows.push(rows.split(count as usize));
    }
    windows
}

/// Counts the rows in the first `pages` pages they touch; at least one.
fn count_rows_in_pages(rows: &[u32], pages: u32) -> u32 {
    let (mut n_touched, mut last_page) = (0, None);
    let mut count = 0;
    for row in rows {
        let page = row / PAGE_ROWS;
        if last_page != Some(page) {
            if n_touched == pages {
                break;
            }
            n_touched += 1;
            last_page = Some(page);
        }
        count += 1;
    }
    count.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_of_all_rows_are_whole_pages_that_cover_each_row_once() {
        let window_rows: Vec<Vec<u32>> = windows(BatchRows::Run(0..5_000), 4_096)
            .iter()
            .map(BatchRows::to_vec)
            .collect();
        assert_eq!(
            window_rows.iter().map(Vec::len).collect::<Vec<_>>(),
            [2_048, 2_048, 904]
        );
        assert_eq!(window_rows.concat(), (0..5_000).collect::<Vec<_>>());
    }

    #[test]
    fn row_list_is_split_by_row_group_and_a_contiguous_range_is_not() {
        let split = |rows: BatchRows| {
            let lists = rows.split_list_at([10, 20, 30, 40].into_iter());
            Vec::from_iter(lists.iter().map(BatchRows::to_vec))
        };
        let rows: Arc<[u32]> = [0, 9, 10, 35, 41].into();
        assert_eq!(
            split(BatchRows::all(&rows)),
            [&[0, 9][..], &[10], &[35], &[41]]
        );
        assert_eq!(split(BatchRows::Run(9..11)), [[9, 10]]);
    }

    #[test]
    fn windows_of_scattered_rows_count_the_pages_they_touch() {
        let rows: Arc<[u32]> = (0..10).map(|index| index * 700).collect();
        let window_rows: Vec<Vec<u32>> = windows(BatchRows::List(Arc::clone(&rows), 0..10), 4_096)
            .iter()
            .map(BatchRows::to_vec)
            .collect();
        assert_eq!(window_rows[0], [0, 700, 1_400]);
        assert_eq!(window_rows.concat(), rows.to_vec());
        // Values larger than a window: one page at a time.
        assert_eq!(windows(BatchRows::List(rows, 0..10), 1 << 30).len(), 7);
    }
}
