//! The page directory of a vector column. Each page ends with its raw values, in row order.
//!
//! Null vectors take no space, so a row is located by its rank among the non-null rows.
//! Format: `docs/format/segment.md`.

use std::ops::Range;

use crate::error::Result;
use crate::format::frame::{Cursor, corrupt};
use crate::types::{AttrId, VectorElement, limits};

/// Bytes of a vector's checksum in the index file.
const CHECK_BYTES: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) first_row: u32,
    /// Vectors before this page.
    pub(super) first_value: u32,
    /// Offset in the Parquet file of the first value.
    pub(super) values_offset: u64,
}

/// A page of vectors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VectorPage {
    /// The row range.
    pub rows: Range<u32>,
    /// The range of vector numbers, which skip rows without a vector.
    pub values: Range<u32>,
    /// The byte range in the Parquet file: `values.len() * dims` little-endian components of the column's element type.
    pub bytes: Range<u64>,
}

/// All pages of one vector attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VectorPages {
    attr: AttrId,
    dims: u32,
    element: VectorElement,
    rows: u32,
    values: u32,
    pages: Vec<Page>,
    /// Validity bitmap; `None` if every row has a vector.
    presence_bitmap: Option<Vec<u64>>,
    /// The section of the index file with a CRC-32C for each vector.
    checks: Range<u64>,
}

impl VectorPages {
    pub(super) fn new(
        attr: AttrId,
        (dims, element): (u32, VectorElement),
        rows: u32,
        pages: Vec<Page>,
        presence_bitmap: Option<Vec<u64>>,
        checks: Range<u64>,
    ) -> Self {
        let values = presence_bitmap
            .as_ref()
            .map_or(rows, |words| count_ones(words, 0, rows));
        Self {
            attr,
            dims,
            element,
            rows,
            values,
            pages,
            presence_bitmap,
            checks,
        }
    }

    /// Dimensions of a vector.
    pub fn dims(&self) -> u32 {
        self.dims
    }

    /// The element type.
    pub fn element(&self) -> VectorElement {
        self.element
    }

    /// Rows that have a vector.
    pub fn values(&self) -> u32 {
        self.values
    }

    /// Bytes of one vector.
    pub fn vector_bytes(&self) -> u64 {
        u64::from(self.dims) * self.element.bytes() as u64
    }

    /// Returns the number of a row's vector; `None` if the row has none, or there is no such row.
    pub fn value_of(&self, row: u32) -> Option<u32> {
        let Some(words) = &self.presence_bitmap else {
            return (row < self.rows).then_some(row);
        };
        let (page, _) = self.find_page(row)?;
        let has_vector = count_ones(words, row, row + 1) == 1;
        has_vector.then(|| page.first_value + count_ones(words, page.first_row, row))
    }

    /// Returns the byte range of a row's vector in the Parquet file; `None` as for `value_of`.
    pub fn range_of(&self, row: u32) -> Option<Range<u64>> {
        let value = self.value_of(row)?;
        let (page, _) = self.find_page(row)?;
        let n_values_before = u64::from(value - page.first_value);
        let start = page.values_offset + n_values_before * self.vector_bytes();
        Some(start..start + self.vector_bytes())
    }

    /// Returns the byte ranges of these rows' vectors in the Parquet file, in order, coalescing adjacent ones. Skips rows
    /// without a vector.
    pub fn ranges(&self, rows: &[u32]) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for range in rows.iter().filter_map(|row| self.range_of(*row)) {
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => ranges.push(range),
            }
        }
        ranges
    }

    /// Lists the pages in row order.
    pub fn pages(&self) -> impl Iterator<Item = VectorPage> {
        (0..self.pages.len()).filter_map(|page_index| self.page(page_index))
    }

    /// Returns the index file range of the 4-byte checksums for a range of vector numbers.
    pub fn check_range(&self, values: Range<u32>) -> Range<u64> {
        let checksum_offset = |value: u32| self.checks.start + u64::from(value) * CHECK_BYTES;
        checksum_offset(values.start)..checksum_offset(values.end)
    }

    /// Verifies a vector against its checksum. Errors: `Corrupted` naming `key` and row.
    pub fn verify(&self, key: &str, row: u32, vector: &[u8], check: &[u8]) -> Result<()> {
        let actual_crc = crc32c::crc32c(vector);
        if actual_crc.to_le_bytes() == check && vector.len() as u64 == self.vector_bytes() {
            return Ok(());
        }
        let description = format!("crc32c of the vector of row {row}");
        let stored_crc = check.iter().rev();
        let stored_crc: String = stored_crc.map(|byte| format!("{byte:02x}")).collect();
        Err(corrupt(
            key,
            &description,
            stored_crc,
            format_args!("{actual_crc:08x}"),
        ))
    }

    fn page(&self, page_index: usize) -> Option<VectorPage> {
        let page = self.pages.get(page_index)?;
        let (end_row, end_value) = self
            .pages
            .get(page_index + 1)
            .map_or((self.rows, self.values), |next| {
                (next.first_row, next.first_value)
            });
        let bytes = u64::from(end_value - page.first_value) * self.vector_bytes();
        Some(VectorPage {
            rows: page.first_row..end_row,
            values: page.first_value..end_value,
            bytes: page.values_offset..page.values_offset + bytes,
        })
    }

    fn find_page(&self, row: u32) -> Option<(Page, usize)> {
        const NEARBY_PAGES: usize = 2;
        if row >= self.rows {
            return None;
        }
        // Pages are about equally long. A search of all would miss the processor's cache at most of its steps.
        let guess = (u64::from(row) * self.pages.len() as u64 / u64::from(self.rows)) as usize;
        let is_reached = |page: &Page| page.first_row <= row;
        let (mut start, mut end) = (guess.saturating_sub(NEARBY_PAGES), guess + NEARBY_PAGES);
        if !self.pages.get(start).is_some_and(is_reached) {
            start = 0;
        }
        if self.pages.get(end).is_none_or(is_reached) {
            end = self.pages.len();
        }
        let page_index =
            (start + self.pages.get(start..end)?.partition_point(is_reached)).checked_sub(1)?;
        Some((*self.pages.get(page_index)?, page_index))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.pages.len() * size_of::<Page>()
            + self
                .presence_bitmap
                .as_ref()
                .map_or(0, |words| words.len() * 8)
    }

    pub(super) fn encode_pages(&self) -> Vec<u8> {
        let mut encoded_pages = Vec::with_capacity(self.pages.len() * 16);
        for page in &self.pages {
            encoded_pages.extend_from_slice(&page.first_row.to_le_bytes());
            encoded_pages.extend_from_slice(&page.first_value.to_le_bytes());
            encoded_pages.extend_from_slice(&page.values_offset.to_le_bytes());
        }
        encoded_pages
    }

    pub(super) fn encode_present(&self) -> Option<Vec<u8>> {
        let words = self.presence_bitmap.as_ref()?;
        Some(words.iter().flat_map(|word| word.to_le_bytes()).collect())
    }

    /// Decodes the parts of a footer. `parquet_bytes` is the length of the Parquet file.
    pub(super) fn decode(
        key: &str,
        (attr, shape, rows): (AttrId, (u32, VectorElement), u32),
        pages: &[u8],
        presence_bitmap: Option<&[u8]>,
        checks: Range<u64>,
        parquet_bytes: u64,
    ) -> Result<Self> {
        let presence_bitmap = presence_bitmap
            .map(|part| decode_present(key, rows, part))
            .transpose()?;
        let mut cursor = Cursor::new(key, pages);
        let mut decoded_pages = Vec::with_capacity(pages.len() / 16);
        while !cursor.is_empty() {
            decoded_pages.push(Page {
                first_row: cursor.u32()?,
                first_value: cursor.u32()?,
                values_offset: cursor.u64()?,
            });
        }
        let directory = Self::new(attr, shape, rows, decoded_pages, presence_bitmap, checks);
        directory.check(key, parquet_bytes)?;
        Ok(directory)
    }

    fn check(&self, key: &str, parquet_bytes: u64) -> Result<()> {
        let invalid =
            |what: &str, expected: &dyn std::fmt::Display, found: &dyn std::fmt::Display| {
                corrupt(
                    key,
                    &format!("{what} of attribute {}", self.attr.0),
                    expected,
                    found,
                )
            };
        let dims_max = limits::VECTOR_DIMS_MAX as u32;
        if !(1..=dims_max).contains(&self.dims) {
            return Err(invalid(
                "dimensions",
                &format!("1 to {dims_max}"),
                &self.dims,
            ));
        }
        let check_bytes = self.checks.end.saturating_sub(self.checks.start);
        let expected_len = u64::from(self.values) * CHECK_BYTES;
        if check_bytes != expected_len {
            return Err(invalid("bytes of checksums", &expected_len, &check_bytes));
        }
        let (mut row, mut value, mut end) = (0, 0, 0);
        for (page_index, page) in self.pages.iter().enumerate() {
            let next_page = self.pages.get(page_index + 1);
            let next_row = next_page.map_or(self.rows, |next_page| next_page.first_row);
            let is_in_order = page.first_row == row && next_row > row && next_row <= self.rows;
            if !is_in_order || page.first_value != value || page.values_offset < end {
                return Err(invalid(
                    "pages",
                    &"rows, vectors and offsets in order",
                    &format!("page {page_index}"),
                ));
            }
            value += match &self.presence_bitmap {
                Some(words) => count_ones(words, row, next_row),
                None => next_row - row,
            };
            row = next_row;
            let bytes = u64::from(value - page.first_value) * self.vector_bytes();
            end = page.values_offset.saturating_add(bytes);
        }
        if row != self.rows || end > parquet_bytes {
            return Err(invalid("end of the pages", &parquet_bytes, &end));
        }
        Ok(())
    }
}

fn decode_present(key: &str, rows: u32, part: &[u8]) -> Result<Vec<u64>> {
    let words = u64::from(rows).div_ceil(64);
    if part.len() as u64 != words * 8 {
        let expected_len = format!("{words} words");
        return Err(corrupt(key, "bitmap of vectors", expected_len, part.len()));
    }
    let mut cursor = Cursor::new(key, part);
    let words = (0..words)
        .map(|_| cursor.u64())
        .collect::<Result<Vec<_>>>()?;
    let excess_bits = words.last().map_or(0, |last| *last & !mask_below(rows));
    if excess_bits != 0 {
        return Err(corrupt(
            key,
            "bitmap of vectors",
            "no bit past the last row",
            excess_bits,
        ));
    }
    Ok(words)
}

/// The bits of the word of row `end - 1` that lie below `end`.
fn mask_below(end: u32) -> u64 {
    match end % 64 {
        0 => u64::MAX,
        bits => (1 << bits) - 1,
    }
}

/// Counts the set bits in `from..to`.
fn count_ones(words: &[u64], from: u32, to: u32) -> u32 {
    if from >= to {
        return 0;
    }
    let (first, last) = ((from / 64) as usize, ((to - 1) / 64) as usize);
    let mut count = 0;
    for (word_index, word) in words.iter().enumerate().take(last + 1).skip(first) {
        let mut word = *word;
        if word_index == first {
            word &= u64::MAX << (from % 64);
        }
        if word_index == last {
            word &= mask_below(to);
        }
        count += word.count_ones();
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_found_on_its_page_however_uneven_the_pages_are() {
        let (short, long) = ([1_u32; 9], [40; 9]);
        for lengths in [
            vec![5],
            long.to_vec(),
            [short, long].concat(),
            [long, short].concat(),
        ] {
            let (mut pages, mut expected) = (Vec::new(), Vec::new());
            for (page_index, length) in lengths.into_iter().enumerate() {
                let first_row = expected.len() as u32;
                pages.push(Page {
                    first_row,
                    first_value: first_row,
                    values_offset: 0,
                });
                expected.extend((0..length).map(|_| page_index));
            }
            let n_rows = expected.len() as u32;
            let pages = VectorPages::new(
                AttrId(1),
                (1, VectorElement::F32),
                n_rows,
                pages,
                None,
                0..0,
            );
            let found = (0..=n_rows).filter_map(|row| Some(pages.find_page(row)?.1));
            assert_eq!(Vec::from_iter(found), expected);
        }
    }
}
