//! A token's posting list: sorted rows with term frequencies, in independently decodable blocks. Block headers bound the score
//! for any weights and average length.

use std::ops::Range;

use bitpacking::{BitPacker, BitPacker4x};
use bytes::Bytes;

use crate::error::Result;
use crate::filter::RowMask;
use crate::index::cursor::{Reader, corrupt, put_varint};

/// Rows per block; a list's last block may be shorter.
pub(super) const BLOCK_ROWS: usize = BitPacker4x::BLOCK_LEN;
/// Last row u32, start u32, maximum frequency u16, minimum length u16.
const HEADER_BYTES: usize = 12;
const ERROR_SUBJECT: &str = "list of a token";

/// A block header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BlockHeader {
    pub(super) last_row: u32,
    /// Offset from the end of the headers.
    start: u32,
    /// The maximum term frequency; `u16::MAX` means unbounded.
    pub(super) max_frequency: u16,
    /// The minimum field length.
    pub(super) min_length: u16,
}

impl BlockHeader {
    fn read(bytes: [u8; HEADER_BYTES]) -> Self {
        let [a, b, c, d, e, f, g, h, i, j, k, l] = bytes;
        Self {
            last_row: u32::from_le_bytes([a, b, c, d]),
            start: u32::from_le_bytes([e, f, g, h]),
            max_frequency: u16::from_le_bytes([i, j]),
            min_length: u16::from_le_bytes([k, l]),
        }
    }
}

/// Appends rows greater than `previous_row` as varints: the gap shifted left by one, with the low bit set if a count follows. A count
/// of 1 is omitted.
pub(super) fn put_varints(
    out: &mut Vec<u8>,
    previous_row: Option<u32>,
    rows: &[u32],
    counts: &[u32],
) {
    let mut next_row = previous_row.map_or(0, |previous_row| u64::from(previous_row) + 1);
    for (row, count) in rows.iter().zip(counts) {
        let gap = u64::from(*row).saturating_sub(next_row);
        put_varint(out, gap << 1 | u64::from(*count > 1));
        if *count > 1 {
            put_varint(out, u64::from(*count));
        }
        next_row = u64::from(*row) + 1;
    }
}

/// Appends a list with its block headers; `length` returns a row's token count.
pub(super) fn put_list(
    out: &mut Vec<u8>,
    rows: &[u32],
    counts: &[u32],
    length: impl Fn(u32) -> u32,
) {
    let (mut headers, mut body) = (Vec::new(), Vec::new());
    let mut previous_row = None;
    for (rows, counts) in rows.chunks(BLOCK_ROWS).zip(counts.chunks(BLOCK_ROWS)) {
        let last_row = rows.last().copied().unwrap_or(0);
        let max_frequency = counts.iter().copied().max().unwrap_or(0);
        let min_length = rows.iter().map(|row| length(*row)).min().unwrap_or(0);
        headers.extend(last_row.to_le_bytes());
        // A list takes less than 8 bytes per segment row.
        headers.extend((body.len() as u32).to_le_bytes());
        headers.extend(
            u16::try_from(max_frequency)
                .unwrap_or(u16::MAX)
                .to_le_bytes(),
        );
        headers.extend(u16::try_from(min_length).unwrap_or(u16::MAX).to_le_bytes());
        if rows.len() == BLOCK_ROWS {
            put_packed(&mut body, previous_row, rows, counts)
        } else {
            put_varints(&mut body, previous_row, rows, counts)
        }
        previous_row = Some(last_row);
    }
    out.append(&mut headers);
    out.append(&mut body);
}

fn put_packed(out: &mut Vec<u8>, previous_row: Option<u32>, rows: &[u32], counts: &[u32]) {
    let packer = BitPacker4x::new();
    let counts_minus_one: Vec<u32> = counts.iter().map(|count| count.saturating_sub(1)).collect();
    let widths = [
        packer.num_bits_strictly_sorted(previous_row, rows),
        packer.num_bits(&counts_minus_one),
    ];
    out.extend(widths);
    let mut packed_bytes = [0; 4 * BLOCK_ROWS];
    let n_bytes = packer.compress_strictly_sorted(previous_row, rows, &mut packed_bytes, widths[0]);
    out.extend(packed_bytes.iter().take(n_bytes));
    let n_bytes = packer.compress(&counts_minus_one, &mut packed_bytes, widths[1]);
    out.extend(packed_bytes.iter().take(n_bytes));
}

/// The rows of one block.
#[derive(Debug, Clone)]
pub(super) struct Block {
    rows: [u32; BLOCK_ROWS],
    counts: [u32; BLOCK_ROWS],
    /// The first entry not yet skipped.
    first_offset: usize,
    len: usize,
}

impl Default for Block {
    fn default() -> Self {
        Self {
            rows: [0; BLOCK_ROWS],
            counts: [0; BLOCK_ROWS],
            first_offset: 0,
            len: 0,
        }
    }
}

impl Block {
    pub(super) fn rows(&self) -> &[u32] {
        self.rows
            .get(self.first_offset..self.len)
            .unwrap_or_default()
    }

    pub(super) fn counts(&self) -> &[u32] {
        self.counts
            .get(self.first_offset..self.len)
            .unwrap_or_default()
    }

    /// Skips some of its rows.
    pub(super) fn skip(&mut self, n_rows: usize) {
        self.first_offset += n_rows;
    }

    /// Skips the rows before `row`.
    pub(super) fn skip_to(&mut self, row: u32) {
        if self.rows().first().is_some_and(|first| *first < row) {
            self.first_offset += self.rows().partition_point(|other| *other < row);
        }
    }

    /// The remaining rows below `range.end`, with their term frequencies.
    #[inline]
    pub(super) fn entries(&self, range: &Range<u32>) -> impl Iterator<Item = (u32, u32)> {
        let rows = self.rows();
        // Most blocks end within the range.
        let len = if rows.last().is_some_and(|last| *last >= range.end) {
            rows.partition_point(|row| *row < range.end)
        } else {
            rows.len()
        };
        let entries = rows.iter().zip(self.counts()).take(len);
        entries.map(|(row, count)| (*row, *count))
    }

    fn read_varints(&mut self, bytes: &[u8], previous_row: Option<u32>, len: usize) -> Result<()> {
        let mut reader = Reader::new(ERROR_SUBJECT, bytes);
        let mut next_row = previous_row.map_or(0, |previous_row| u64::from(previous_row) + 1);
        let entries = self.rows.iter_mut().zip(&mut self.counts);
        for (row, count) in entries.take(len) {
            let gap = reader.varint()?;
            next_row = next_row.saturating_add(gap >> 1);
            *row =
                u32::try_from(next_row).map_err(|_| corrupt(ERROR_SUBJECT, "a row", next_row))?;
            *count = match gap & 1 {
                0 => 1,
                _ => reader.varint()?.min(u64::from(u32::MAX)) as u32,
            };
            next_row += 1;
        }
        reader.end()
    }

    /// Decodes a packed block; returns whether the rows ascend, as corrupt ones may not.
    fn read_packed(&mut self, bytes: &[u8], previous_row: Option<u32>) -> Result<bool> {
        let mut reader = Reader::new(ERROR_SUBJECT, bytes);
        let widths = (reader.u8()?, reader.u8()?);
        if widths.0 > 32 || widths.1 > 32 {
            return Err(corrupt(
                "bits of a row",
                "at most 32",
                widths.0.max(widths.1),
            ));
        }
        let packer = BitPacker4x::new();
        let packed_bytes = reader.bytes(BitPacker4x::compressed_block_size(widths.0))?;
        packer.decompress_strictly_sorted(previous_row, packed_bytes, &mut self.rows, widths.0);
        let packed_bytes = reader.bytes(BitPacker4x::compressed_block_size(widths.1))?;
        packer.decompress(packed_bytes, &mut self.counts, widths.1);
        for count in &mut self.counts {
            *count = count.saturating_add(1);
        }
        reader.end()?;
        // Deltas this narrow cannot wrap all the way around u32.
        Ok(widths.0 <= 24 || self.rows.is_sorted_by(|a, b| a < b))
    }
}

/// A loaded posting list.
#[derive(Debug, Clone)]
pub(super) struct List {
    /// The document frequency.
    pub(super) count: u32,
    headers: Vec<BlockHeader>,
    body: Bytes,
}

impl List {
    /// Opens an inline list; `length` returns a row's token count. Errors: `Corrupted`.
    pub(super) fn open_inline(
        bytes: Bytes,
        count: u32,
        n_rows: u32,
        length: impl Fn(u32) -> u32,
    ) -> Result<Self> {
        let mut block = Block::default();
        if count as usize >= BLOCK_ROWS {
            return Err(corrupt(ERROR_SUBJECT, "few rows", count));
        }
        block.read_varints(&bytes, None, count as usize)?;
        block.len = count as usize;
        let last_row = block.rows().last().copied().unwrap_or(0);
        if last_row >= n_rows {
            return Err(corrupt("row of a token", n_rows, last_row));
        }
        let max_frequency = block.counts().iter().copied().max().unwrap_or(0);
        let min_length = block.rows().iter().map(|row| length(*row)).min();
        let header = BlockHeader {
            last_row,
            start: 0,
            max_frequency: u16::try_from(max_frequency).unwrap_or(u16::MAX),
            min_length: u16::try_from(min_length.unwrap_or(0)).unwrap_or(u16::MAX),
        };
        Ok(Self {
            count,
            headers: vec![header],
            body: bytes,
        })
    }

    /// Opens a stored list. Errors: `Corrupted`.
    pub(super) fn open_stored(bytes: Bytes, count: u32, n_rows: u32) -> Result<Self> {
        let n_headers = (count as usize).div_ceil(BLOCK_ROWS);
        let headers_len = n_headers * HEADER_BYTES;
        let raw_headers = bytes.get(..headers_len);
        let raw_headers = raw_headers.ok_or_else(|| {
            corrupt(
                ERROR_SUBJECT,
                format_args!("{headers_len} bytes"),
                bytes.len(),
            )
        })?;
        let raw_headers = raw_headers.as_chunks::<HEADER_BYTES>().0;
        let headers: Vec<BlockHeader> = raw_headers
            .iter()
            .map(|header| BlockHeader::read(*header))
            .collect();
        let are_ascending =
            headers.is_sorted_by(|a, b| a.last_row < b.last_row && a.start <= b.start);
        let last_row = headers.last().map_or(0, |header| header.last_row);
        if !are_ascending || last_row >= n_rows {
            return Err(corrupt("last rows of blocks", n_rows, last_row));
        }
        Ok(Self {
            count,
            headers,
            body: bytes.slice(headers_len..),
        })
    }

    pub(super) fn headers(&self) -> &[BlockHeader] {
        &self.headers
    }

    /// The last row before a block.
    pub(super) fn last_row_before(&self, block: usize) -> Option<u32> {
        let previous_block = block.checked_sub(1)?;
        self.headers
            .get(previous_block)
            .map(|header| header.last_row)
    }

    /// Decodes a block. Errors: `Corrupted`, including when its last row differs from the header.
    pub(super) fn read(&self, block_index: usize, block: &mut Block) -> Result<()> {
        (block.first_offset, block.len) = (0, 0);
        let header = self.headers.get(block_index);
        let header = header.ok_or_else(|| corrupt(ERROR_SUBJECT, "a block", block_index))?;
        let next_header = self.headers.get(block_index + 1);
        let end = next_header.map_or(self.body.len(), |next_header| next_header.start as usize);
        let bytes = self.body.get(header.start as usize..end);
        let bytes =
            bytes.ok_or_else(|| corrupt(ERROR_SUBJECT, "bytes of a block", self.body.len()))?;
        let n_unread = (self.count as usize).saturating_sub(block_index * BLOCK_ROWS);
        let previous_row = self.last_row_before(block_index);
        let is_ascending = if n_unread >= BLOCK_ROWS {
            block.read_packed(bytes, previous_row)?
        } else {
            block
                .read_varints(bytes, previous_row, n_unread)
                .map(|()| true)?
        };
        block.len = n_unread.min(BLOCK_ROWS);
        // Ensures that no row exceeds `head.last_row`, even for corrupt input.
        if is_ascending && block.rows().last() == Some(&header.last_row) {
            Ok(())
        } else {
            block.len = 0;
            Err(corrupt("last row of a block", header.last_row, "another"))
        }
    }

    /// Whether the list contains `row`. Errors: `Corrupted`.
    pub(super) fn has(&self, row: u32) -> Result<bool> {
        let block_index = self.headers.partition_point(|header| header.last_row < row);
        if block_index == self.headers.len() {
            return Ok(false);
        }
        let mut block = Block::default();
        self.read(block_index, &mut block)?;
        Ok(block.rows().binary_search(&row).is_ok())
    }

    /// Counts the postings in `rows`. Errors: `Corrupted`.
    pub(super) fn count_in(&self, rows: &RowMask) -> Result<u64> {
        let mut count = 0;
        self.each_row_in(rows, |_| count += 1)?;
        Ok(count)
    }

    /// Calls `visit` for each of its rows that is in `rows`, skipping blocks that have none. Errors: `Corrupted`.
    #[inline]
    pub(super) fn each_row_in(&self, rows: &RowMask, mut visit: impl FnMut(u32)) -> Result<()> {
        let mut block = Block::default();
        for (block_index, header) in self.headers.iter().enumerate() {
            let first_row = self
                .last_row_before(block_index)
                .map_or(0, |previous_row| previous_row + 1);
            // A short list is decoded sooner than the whole mask is searched.
            if self.headers.len() == 1 || any_bit_in(rows.words(), first_row, header.last_row) {
                self.read(block_index, &mut block)?;
                let block_rows = block.rows().iter().copied();
                block_rows
                    .filter(|row| rows.contains(*row as usize))
                    .for_each(&mut visit);
            }
        }
        Ok(())
    }

    /// Calls `visit` for every posting in order. Errors: `Corrupted`.
    pub(super) fn each_posting(&self, mut visit: impl FnMut(u32, u32)) -> Result<()> {
        let mut block = Block::default();
        for block_index in 0..self.headers.len() {
            self.read(block_index, &mut block)?;
            for (row, count) in block.rows().iter().zip(block.counts()) {
                visit(*row, *count);
            }
        }
        Ok(())
    }
}

/// Whether any bit in `first..=last` is set.
pub(super) fn any_bit_in(words: &[u64], first: u32, last: u32) -> bool {
    let (first_word, last_word) = (first as usize / 64, last as usize / 64);
    let words = words.get(first_word..=last_word).unwrap_or_default();
    let n_words = words.len();
    words.iter().enumerate().any(|(word_index, word)| {
        let mut word = *word;
        if word_index == 0 {
            word &= u64::MAX << (first % 64);
        }
        if word_index + 1 == n_words {
            word &= u64::MAX >> (63 - last % 64);
        }
        word != 0
    })
}
