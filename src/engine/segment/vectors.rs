//! Reads a segment's vectors page by page, in prefetched windows.

use std::borrow::Cow;
use std::ops::{Deref, Range};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};

use super::reader::{OpenSegment, SegmentReader};
use crate::error::{Error, Fact, Result};
use crate::filter::RowMask;
use crate::format::segment::{Footer, TenantPiece, VectorPage, VectorPages};
use crate::rows::vectors::decode;
use crate::store::cache::{MemoryRange, Purpose};
use crate::types::{AttrId, VectorElement};
use crate::vector::kernel::prefetch;

/// Target size of a window, exceeded by at most one page.
pub const VECTOR_WINDOW_BYTES: u64 = 2 << 20;
/// Windows in flight: 8 MiB in total.
const WINDOW_CONCURRENCY: usize = 4;

/// The vectors of one page.
#[derive(Debug, Clone)]
pub struct VectorPiece {
    footer: Arc<Footer>,
    attr: AttrId,
    element: VectorElement,
    page: VectorPage,
    bytes: Bytes,
}

impl VectorPiece {
    /// The page's rows.
    pub fn rows(&self) -> Range<u32> {
        self.page.rows.clone()
    }

    /// The vectors in their stored encoding.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// All vectors, concatenated. Copies only if they are not f32 or are misaligned.
    pub fn vectors(&self) -> Cow<'_, [f32]> {
        if cfg!(target_endian = "little")
            && self.element == VectorElement::F32
            && let Ok(aligned) = bytemuck::try_cast_slice(&self.bytes)
        {
            return Cow::Borrowed(aligned);
        }
        let mut values = Vec::new();
        decode(self.element, &self.bytes, &mut values);
        Cow::Owned(values)
    }

    /// The index of a row in `vectors`; `None` if it has no vector or is on another page.
    pub fn at(&self, row: u32) -> Option<usize> {
        if !self.page.rows.contains(&row) {
            return None;
        }
        if self.page.values.len() == self.page.rows.len() {
            return Some((row - self.page.rows.start) as usize);
        }
        let value = self.footer.vector_pages(self.attr)?.value_of(row)?;
        Some(value.checked_sub(self.page.values.start)? as usize)
    }
}

/// The vectors of arbitrary rows.
#[derive(Debug)]
pub struct RowVectors<B = Bytes> {
    element: VectorElement,
    /// Rows that have a vector, and its bytes.
    rows: Vec<(u32, B)>,
}

impl<B: Deref<Target = [u8]>> RowVectors<B> {
    /// The total size in bytes.
    pub fn bytes(&self) -> u64 {
        self.rows.iter().map(|(_, bytes)| bytes.len() as u64).sum()
    }

    /// Calls `each` with every row and its vector, in request order.
    pub fn for_each(&self, mut each: impl FnMut(u32, &[f32])) {
        let mut vector = Vec::new();
        for (row, bytes) in &self.rows {
            vector.clear();
            decode(self.element, bytes, &mut vector);
            each(*row, &vector);
        }
    }
}

/// The file ranges of rows' vectors, omitting rows without one.
struct VectorRanges {
    element: VectorElement,
    rows: Vec<u32>,
    /// In the Parquet file.
    ranges: Vec<Range<u64>>,
    /// Their checksums, in the index file.
    checksums: Vec<Range<u64>>,
}

impl VectorRanges {
    fn locate(footer: &Footer, attr: AttrId, rows: &[u32]) -> Self {
        let pages = footer.vector_pages(attr);
        let mut vector_ranges = Self {
            element: pages.map_or(VectorElement::F32, VectorPages::element),
            rows: Vec::with_capacity(rows.len()),
            ranges: Vec::with_capacity(rows.len()),
            checksums: Vec::with_capacity(rows.len()),
        };
        for (pages, row) in pages
            .into_iter()
            .flat_map(|pages| rows.iter().map(move |row| (pages, *row)))
        {
            if let Some((value, range)) = pages.value_of(row).zip(pages.range_of(row)) {
                vector_ranges.rows.push(row);
                vector_ranges.ranges.push(range);
                vector_ranges
                    .checksums
                    .push(pages.check_range(value..value + 1));
            }
        }
        vector_ranges
    }

    fn into_vectors(self, vectors: Vec<Bytes>) -> RowVectors {
        RowVectors {
            element: self.element,
            rows: self.rows.into_iter().zip(vectors).collect(),
        }
    }
}

impl SegmentReader {
    /// Fetches and caches just the vectors of the sorted `rows`, omitting rows without one.
    /// Errors: as `vectors`, naming the index file if their checksums are unreadable. Cancel safe.
    pub async fn row_vectors(&self, attr: AttrId, rows: &[u32]) -> Result<RowVectors> {
        let files = self.open_cached().await?;
        let vector_ranges = VectorRanges::locate(&files.footer, attr, rows);
        let cache = self.cache();
        let sums = |absent: Vec<usize>| {
            let checksums = absent
                .into_iter()
                .map(|index| vector_ranges.checksums[index].clone());
            let (files, checksums) = (&files, checksums.collect::<Vec<_>>());
            async move {
                // A damaged checksum just makes its vector be read in whole blocks.
                let sums = cache
                    .read_checksums(&files.index, &checksums)
                    .await?
                    .into_iter();
                let sum = |bytes: Bytes| bytes.first_chunk().map(|sum| u32::from_le_bytes(*sum));
                Ok(sums.map(|bytes| sum(bytes).unwrap_or_default()).collect())
            }
        };
        let gap_bytes = cache.rule().gap_bytes(files.parquet.bytes);
        let vectors = cache
            .read_checksummed(&files.parquet, &vector_ranges.ranges, gap_bytes, sums)
            .await?;
        Ok(vector_ranges.into_vectors(vectors))
    }

    /// Reads the blocks of codes in some pieces of the tenants' codes. Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn tenant_pieces(&self, pieces: &[TenantPiece]) -> Result<Vec<Bytes>> {
        let files = self.open_cached().await?;
        let ranges: Vec<Range<u64>> = pieces.iter().map(|piece| piece.range.clone()).collect();
        let bytes = self.index_pieces(&files, &ranges).await?;
        Ok(bytes
            .iter()
            .zip(pieces)
            .map(|(bytes, piece)| bytes.slice(piece.blocks.clone()))
            .collect())
    }

    /// Like `row_vectors`, if the vectors of all rows are in memory. Prefetches the vectors, so compare them at once.
    pub fn cached_row_vectors(
        &self,
        attr: AttrId,
        rows: &[u32],
    ) -> Option<RowVectors<MemoryRange>> {
        let files = self.open_in_memory()?;
        let pages = files.footer.vector_pages(attr)?;
        // All rows are located before the first lookup. The processor can overlap these reads of memory, but not
        // across the lock that each lookup takes.
        let ranges = rows.iter().map(|row| pages.range_of(*row));
        let ranges: Vec<Range<u64>> = ranges.collect::<Option<_>>()?;
        let mut vectors = RowVectors {
            element: pages.element(),
            rows: Vec::with_capacity(rows.len()),
        };
        let lookups = self.cache().ranges_in_memory(&files.parquet, &ranges);
        for (row, bytes) in rows.iter().zip(lookups) {
            let bytes = bytes?;
            prefetch(&bytes);
            vectors.rows.push((*row, bytes));
        }
        self.cache().count_ranges(rows.len(), vectors.bytes());
        Some(vectors)
    }

    /// Like `row_vectors`, but reads the enclosing blocks, whose checksums are in the footer.
    pub async fn row_vectors_by_blocks(&self, attr: AttrId, rows: &[u32]) -> Result<RowVectors> {
        let files = self.open_cached().await?;
        let vector_ranges = VectorRanges::locate(&files.footer, attr, rows);
        let vectors = self.parquet_pieces(&files, &vector_ranges.ranges).await?;
        Ok(vector_ranges.into_vectors(vectors))
    }

    /// Reads the vector pages that contain a row of `mask` and calls `map_window` per window on the compute pool. Results are in row
    /// order, and empty if the segment lacks the attribute. `purpose` controls cache admission.
    ///
    /// About 8 MiB are in flight, whatever the segment's size. Errors: as `footer` and from the cache; `Corrupted` naming the
    /// object if vectors do not have `dims` dimensions; from `map_window`. Cancel safe: drop the stream.
    pub async fn vectors<T, F>(
        &self,
        attr: AttrId,
        dims: usize,
        mask: &RowMask,
        purpose: &Purpose,
        map_window: F,
    ) -> Result<BoxStream<'static, Result<T>>>
    where
        T: Send + 'static,
        F: Fn(&[VectorPiece]) -> Result<T> + Send + Sync + 'static,
    {
        let files = self.open_cached().await?;
        let pages = files.footer.vector_pages(attr);
        let element = pages.map_or(VectorElement::F32, VectorPages::element);
        let windows = match pages {
            None => Vec::new(),
            Some(pages) if pages.dims() as usize == dims => windows(pages, mask),
            Some(pages) => {
                return Err(Error::corrupted(format!(
                    "object `{}` is damaged: expected vectors of {dims} dimensions, found {}",
                    files.footer.key(),
                    pages.dims()
                ))
                .with_fact(Fact::Object(files.footer.key().to_string())));
            }
        };
        let (reader, map_window, purpose) = (self.clone(), Arc::new(map_window), purpose.clone());
        let results = stream::iter(windows).map(move |pages| {
            let (reader, files, map_window) =
                (reader.clone(), Arc::clone(&files), Arc::clone(&map_window));
            let purpose = purpose.clone();
            async move {
                let bytes = pages.iter().map(|page| page.bytes.end - page.bytes.start);
                let _work = reader.reserve_window(bytes.sum(), &purpose).await?;
                let column = (attr, element);
                let window = reader.vector_window(&files, column, pages, &purpose, map_window);
                window.await
            }
        });
        Ok(results.buffered(WINDOW_CONCURRENCY).boxed())
    }

    async fn vector_window<T, F>(
        &self,
        files: &OpenSegment,
        (attr, element): (AttrId, VectorElement),
        pages: Vec<VectorPage>,
        purpose: &Purpose,
        map_window: Arc<F>,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Fn(&[VectorPiece]) -> Result<T> + Send + Sync + 'static,
    {
        let ranges: Vec<Range<u64>> = pages.iter().map(|page| page.bytes.clone()).collect();
        let assembly = self.parquet_deferred(files, ranges, purpose).await?;
        let footer = Arc::clone(&files.footer);
        let scan = move || {
            let pieces: Vec<VectorPiece> = pages
                .into_iter()
                .zip(assembly.finish()?)
                .map(|(page, bytes)| VectorPiece {
                    footer: Arc::clone(&footer),
                    attr,
                    element,
                    page,
                    bytes,
                })
                .collect();
            map_window(&pieces)
        };
        self.run(scan).await?
    }
}

/// Groups the non-empty pages that contain a row of `mask` into windows.
fn windows(pages: &VectorPages, mask: &RowMask) -> Vec<Vec<VectorPage>> {
    let mut windows: Vec<Vec<VectorPage>> = Vec::new();
    let mut n_bytes = VECTOR_WINDOW_BYTES;
    for page in pages.pages() {
        let is_needed = page.rows.clone().any(|row| mask.contains(row as usize));
        if !is_needed || page.values.is_empty() {
            continue;
        }
        if n_bytes >= VECTOR_WINDOW_BYTES {
            windows.push(Vec::new());
            n_bytes = 0;
        }
        n_bytes += page.bytes.end - page.bytes.start;
        if let Some(window) = windows.last_mut() {
            window.push(page);
        }
    }
    windows
}
