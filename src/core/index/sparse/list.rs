//! The posting list of a dimension: sorted rows with weights. Blocks are the unit of decoding and chunks of blocks the unit of
//! IO. Both record their last row and weight bounds.

use std::ops::Range;

use crate::error::Result;
use crate::index::cursor::{Reader, corrupt};
use crate::rows::sparse::Width;

/// Entries per block; a list's last block may be shorter.
pub(super) const BLOCK_ENTRIES: usize = 128;
/// Blocks per chunk; a list's last chunk may be shorter.
pub(super) const CHUNK_BLOCKS: usize = 64;
/// Entries per chunk.
pub(super) const CHUNK_ENTRIES: usize = BLOCK_ENTRIES * CHUNK_BLOCKS;
/// Bytes of the rows of a block, at 32 bits each.
const ROWS_BYTES_MAX: usize = BLOCK_ENTRIES * 4;
const ERROR_SUBJECT: &str = "list of a dimension";

/// The last row and weight bounds of a run of entries.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct BlockBounds {
    pub(super) last_row: u32,
    pub(super) min_weight: f32,
    pub(super) max_weight: f32,
}

/// Size of a block header: last row, minimum and maximum weight, length.
fn block_header_bytes(width: Width) -> usize {
    6 + 2 * width.bytes()
}

/// Size of a chunk header, whose length has four bytes.
fn chunk_header_bytes(width: Width) -> usize {
    8 + 2 * width.bytes()
}

/// Converts the bits of a finite 16-bit weight, exactly.
#[inline]
pub(super) fn widen(weight: u16) -> f32 {
    // 2^112: the difference between the exponent biases.
    const EXPONENT_SCALE: f32 = f32::from_bits(0x7780_0000);
    let bits = u32::from(weight & 0x7fff) << 13 | u32::from(weight >> 15) << 31;
    f32::from_bits(bits) * EXPONENT_SCALE
}

fn put_weight(out: &mut Vec<u8>, width: Width, weight: f32) {
    match width {
        Width::Half => out.extend(half::f16::from_f32(weight).to_le_bytes()),
        Width::Single => out.extend(weight.to_le_bytes()),
    }
}

#[inline]
fn read_weights(bytes: &[u8], width: Width, weights: &mut [f32]) {
    let weights = weights.iter_mut();
    match width {
        Width::Half => weights
            .zip(bytes.as_chunks().0)
            .for_each(|(weight, bytes)| *weight = widen(u16::from_le_bytes(*bytes))),
        Width::Single => weights
            .zip(bytes.as_chunks().0)
            .for_each(|(weight, bytes)| *weight = f32::from_le_bytes(*bytes)),
    }
}

impl BlockBounds {
    /// Computes the bounds; `None` if there are no entries.
    pub(super) fn from_entries(rows: &[u32], weights: &[f32]) -> Option<Self> {
        Some(Self {
            last_row: *rows.last()?,
            min_weight: weights.iter().copied().min_by(f32::total_cmp)?,
            max_weight: weights.iter().copied().max_by(f32::total_cmp)?,
        })
    }

    /// Merges in the bounds of later entries.
    fn merge(self, later: Self) -> Self {
        Self {
            last_row: later.last_row,
            min_weight: std::cmp::min_by(self.min_weight, later.min_weight, f32::total_cmp),
            max_weight: std::cmp::max_by(self.max_weight, later.max_weight, f32::total_cmp),
        }
    }

    /// An upper bound, at least 0, on an entry's contribution for a query weight. Products are exact: 24 + 24 bits fit in 53.
    #[inline]
    pub(super) fn max_score(&self, weight: f64) -> f64 {
        let product = if weight > 0.0 {
            weight * f64::from(self.max_weight)
        } else {
            weight * f64::from(self.min_weight)
        };
        product.max(0.0)
    }

    fn put(&self, out: &mut Vec<u8>, width: Width) {
        out.extend(self.last_row.to_le_bytes());
        put_weight(out, width, self.min_weight);
        put_weight(out, width, self.max_weight);
    }

    /// Errors: `Corrupted` unless the last row is above `previous_row` and below `n_rows` and the weight bounds are ordered.
    fn read(
        reader: &mut Reader<'_>,
        width: Width,
        previous_row: Option<u32>,
        n_rows: u32,
    ) -> Result<Self> {
        let last_row = reader.u32()?;
        let mut weights = [0.0; 2];
        read_weights(reader.bytes(2 * width.bytes())?, width, &mut weights);
        let [min_weight, max_weight] = weights;
        let bounds = Self {
            last_row,
            min_weight,
            max_weight,
        };
        if last_row >= n_rows || previous_row.is_some_and(|previous_row| last_row <= previous_row) {
            return Err(corrupt(
                "last row of a block",
                format_args!("one after {previous_row:?} and below {n_rows}"),
                last_row,
            ));
        }
        if min_weight.total_cmp(&max_weight).is_gt() {
            return Err(corrupt(
                "ends of weights",
                bounds.min_weight,
                bounds.max_weight,
            ));
        }
        Ok(bounds)
    }
}

/// A chunk of a list.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Chunk {
    /// File offset.
    start: u64,
    pub(super) bounds: BlockBounds,
}

/// The directory of a list.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct List {
    /// The entry count.
    pub(super) count: usize,
    width: Width,
    range: Range<u64>,
    /// Empty until it is read.
    chunks: Vec<Chunk>,
}

/// A block of a list.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Block {
    /// The last row of the previous block.
    pub(super) previous_row: Option<u32>,
    pub(super) bounds: BlockBounds,
    width: Width,
    /// Byte range within the chunk.
    pub(super) bytes: Range<usize>,
    /// The entry count.
    pub(super) count: usize,
}

impl Block {
    /// The only block of a list that is in memory.
    pub(super) fn inline(bounds: BlockBounds, count: usize) -> Self {
        Self {
            previous_row: None,
            bounds,
            width: Width::Single,
            bytes: 0..0,
            count,
        }
    }

    /// The lowest row the block can contain.
    pub(super) fn first_row(&self) -> u32 {
        self.previous_row.map_or(0, |previous_row| previous_row + 1)
    }
}

impl List {
    pub(super) fn new(count: usize, width: Width, range: Range<u64>) -> Self {
        Self {
            count,
            width,
            range,
            chunks: Vec::new(),
        }
    }

    fn n_chunks(&self) -> usize {
        self.count.div_ceil(CHUNK_ENTRIES)
    }

    /// The file range of the whole list.
    pub(super) fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// The file range that [`List::open`] reads. Errors: `Corrupted` if the list is too short.
    pub(super) fn directory(&self) -> Result<Range<u64>> {
        let length = match self.n_chunks() {
            1 => self.count.div_ceil(BLOCK_ENTRIES) * block_header_bytes(self.width),
            n_chunks => n_chunks * chunk_header_bytes(self.width),
        };
        let end = self.range.start.saturating_add(length as u64);
        if end <= self.range.end {
            Ok(self.range.start..end)
        } else {
            Err(corrupt(
                ERROR_SUBJECT,
                format_args!("{length} bytes"),
                "fewer",
            ))
        }
    }

    /// Parses the chunk directory. Errors: `Corrupted`.
    pub(super) fn open(&mut self, bytes: &[u8], n_rows: u32) -> Result<()> {
        let mut reader = Reader::new(ERROR_SUBJECT, bytes);
        let mut chunks: Vec<Chunk> = Vec::with_capacity(self.n_chunks());
        let mut start = self.range.start;
        if self.n_chunks() == 1 {
            let mut merged_bounds: Option<BlockBounds> = None;
            for _ in 0..self.count.div_ceil(BLOCK_ENTRIES) {
                let bounds = BlockBounds::read(
                    &mut reader,
                    self.width,
                    merged_bounds.map(|merged_bounds| merged_bounds.last_row),
                    n_rows,
                )?;
                reader.bytes(2)?;
                merged_bounds =
                    Some(merged_bounds.map_or(bounds, |merged_bounds| merged_bounds.merge(bounds)));
            }
            chunks.extend(merged_bounds.map(|bounds| Chunk { start, bounds }));
            start = self.range.end;
        } else {
            start = start.saturating_add(bytes.len() as u64);
            for _ in 0..self.n_chunks() {
                let previous_row = chunks.last().map(|chunk| chunk.bounds.last_row);
                let bounds = BlockBounds::read(&mut reader, self.width, previous_row, n_rows)?;
                chunks.push(Chunk { start, bounds });
                start = start.saturating_add(u64::from(reader.u32()?));
            }
        }
        reader.end()?;
        if start != self.range.end {
            return Err(corrupt("end of a list", self.range.end, start));
        }
        self.chunks = chunks;
        Ok(())
    }

    pub(super) fn chunks(&self) -> &[Chunk] {
        &self.chunks
    }

    /// The chunks that may contain any of `rows`.
    pub(super) fn chunks_overlapping(&self, rows: &Range<u32>) -> Range<usize> {
        let first_chunk = self
            .chunks
            .partition_point(|chunk| chunk.bounds.last_row < rows.start);
        // The first chunk that reaches the end of `rows` is the last one needed.
        let last_chunk = self
            .chunks
            .partition_point(|chunk| chunk.bounds.last_row < rows.end.saturating_sub(1));
        first_chunk..self.chunks.len().min(last_chunk + 1).max(first_chunk)
    }

    /// The file range of a chunk.
    pub(super) fn chunk_range(&self, chunk_index: usize) -> Range<u64> {
        let start = |chunk_index: usize| {
            let chunk = self.chunks.get(chunk_index);
            chunk.map_or(self.range.end, |chunk| chunk.start)
        };
        start(chunk_index)..start(chunk_index + 1)
    }

    /// Parses the block headers of a loaded chunk. Errors: `Corrupted`.
    pub(super) fn blocks(&self, chunk_index: usize, bytes: &[u8]) -> Result<Vec<Block>> {
        let chunk = self.chunks.get(chunk_index);
        let chunk = chunk.ok_or_else(|| corrupt(ERROR_SUBJECT, "a chunk", chunk_index))?;
        let previous_chunk = chunk_index
            .checked_sub(1)
            .and_then(|chunk_index| self.chunks.get(chunk_index));
        let mut previous_row = previous_chunk.map(|chunk| chunk.bounds.last_row);
        let mut n_unread = self.count.saturating_sub(chunk_index * CHUNK_ENTRIES);
        n_unread = n_unread.min(CHUNK_ENTRIES);
        let n_blocks = n_unread.div_ceil(BLOCK_ENTRIES);
        let mut reader = Reader::new(ERROR_SUBJECT, bytes);
        let mut block_headers = Reader::new(
            ERROR_SUBJECT,
            reader.bytes(n_blocks * block_header_bytes(self.width))?,
        );
        let mut blocks = Vec::with_capacity(n_blocks);
        let mut start = n_blocks * block_header_bytes(self.width);
        for _ in 0..n_blocks {
            // The chunk's last row is already known to be within the segment.
            let bounds = BlockBounds::read(
                &mut block_headers,
                self.width,
                previous_row,
                chunk.bounds.last_row.saturating_add(1),
            )?;
            let length = block_headers.bytes(2)?.first_chunk::<2>();
            let end = start + length.map_or(0, |length| usize::from(u16::from_le_bytes(*length)));
            blocks.push(Block {
                previous_row,
                bounds,
                width: self.width,
                bytes: start..end,
                count: n_unread.min(BLOCK_ENTRIES),
            });
            previous_row = Some(bounds.last_row);
            n_unread = n_unread.saturating_sub(BLOCK_ENTRIES);
            start = end;
        }
        if start != bytes.len() || previous_row != Some(chunk.bounds.last_row) {
            return Err(corrupt("end of a chunk", bytes.len(), start));
        }
        Ok(blocks)
    }
}

/// Appends a block. `rows` must be sorted and greater than `previous_row`.
pub(super) fn put_block(
    out: &mut Vec<u8>,
    weight_width: Width,
    previous_row: Option<u32>,
    rows: &[u32],
    weights: &[f32],
) {
    let mut next_row = previous_row.map_or(0, |previous_row| u64::from(previous_row) + 1);
    let gaps: Vec<u64> = rows
        .iter()
        .map(|row| {
            let gap = u64::from(*row).saturating_sub(next_row);
            next_row = u64::from(*row) + 1;
            gap
        })
        .collect();
    let width = gaps.iter().map(|gap| 64 - gap.leading_zeros()).max();
    let width = width.unwrap_or(0);
    out.push(width as u8);
    let (mut word, mut bits) = (0_u64, 0);
    for gap in gaps {
        word |= gap << bits;
        bits += width;
        while bits >= 8 {
            out.push(word as u8);
            word >>= 8;
            bits -= 8;
        }
    }
    if bits > 0 {
        out.push(word as u8);
    }
    for weight in weights {
        put_weight(out, weight_width, *weight);
    }
}

/// Appends a list and its directory. `rows` must be sorted.
pub(super) fn put_list(out: &mut Vec<u8>, width: Width, rows: &[u32], weights: &[f32]) {
    let slices = rows
        .chunks(CHUNK_ENTRIES)
        .zip(weights.chunks(CHUNK_ENTRIES));
    let has_several_chunks = rows.len() > CHUNK_ENTRIES;
    let (mut chunk_headers, mut body) = (Vec::new(), Vec::new());
    let mut previous_row = None;
    for (rows, weights) in slices {
        let (mut block_headers, mut blocks) = (Vec::new(), Vec::new());
        let bounds = BlockBounds::from_entries(rows, weights);
        let slices = rows
            .chunks(BLOCK_ENTRIES)
            .zip(weights.chunks(BLOCK_ENTRIES));
        for (rows, weights) in slices {
            let start = blocks.len();
            put_block(&mut blocks, width, previous_row, rows, weights);
            if let Some(bounds) = BlockBounds::from_entries(rows, weights) {
                bounds.put(&mut block_headers, width);
            }
            // At most 1 + 128 x (4 + 4).
            block_headers.extend(((blocks.len() - start) as u16).to_le_bytes());
            previous_row = rows.last().copied();
        }
        if let Some(bounds) = bounds {
            bounds.put(&mut chunk_headers, width);
        }
        chunk_headers.extend(((block_headers.len() + blocks.len()) as u32).to_le_bytes());
        body.append(&mut block_headers);
        body.append(&mut blocks);
    }
    if has_several_chunks {
        out.append(&mut chunk_headers);
    }
    out.append(&mut body);
}

/// The entries of one block.
#[derive(Debug, Clone)]
pub(super) struct Entries {
    rows: [u32; BLOCK_ENTRIES],
    weights: [f32; BLOCK_ENTRIES],
    count: usize,
}

impl Default for Entries {
    fn default() -> Self {
        Self {
            rows: [0; BLOCK_ENTRIES],
            weights: [0.0; BLOCK_ENTRIES],
            count: 0,
        }
    }
}

impl Entries {
    pub(super) fn rows(&self) -> &[u32] {
        self.rows.get(..self.count).unwrap_or_default()
    }

    pub(super) fn weights(&self) -> &[f32] {
        self.weights.get(..self.count).unwrap_or_default()
    }

    /// The entries within `rows`.
    #[inline]
    pub(super) fn in_range(&self, rows: &Range<u32>) -> impl Iterator<Item = (u32, f32)> {
        let block_rows = self.rows();
        let first_entry = match block_rows.first() {
            Some(first) if *first >= rows.start => 0,
            _ => block_rows.partition_point(|row| *row < rows.start),
        };
        let end_entry = match block_rows.last() {
            Some(last) if *last < rows.end => block_rows.len(),
            _ => block_rows.partition_point(|row| *row < rows.end),
        };
        let (rows, weights) = (
            block_rows.get(first_entry..end_entry),
            self.weights().get(first_entry..end_entry),
        );
        let (rows, weights) = (rows.unwrap_or_default(), weights.unwrap_or_default());
        rows.iter().copied().zip(weights.iter().copied())
    }

    /// Decodes `count` entries whose rows are above `after` and below `n_rows`. Errors: `Corrupted`.
    pub(super) fn read(
        &mut self,
        bytes: &[u8],
        (count, weight_width): (usize, Width),
        (previous_row, n_rows): (Option<u32>, u32),
    ) -> Result<()> {
        self.count = 0;
        let mut reader = Reader::new(ERROR_SUBJECT, bytes);
        let width = usize::from(reader.u8()?);
        if width > 32 || count > BLOCK_ENTRIES {
            return Err(corrupt("bits of a row", "at most 32", width));
        }
        let n_bits = count * width;
        let packed_gaps = reader.bytes(n_bits.div_ceil(8))?;
        let weights = reader.bytes(weight_width.bytes() * count)?;
        reader.end()?;
        // Pad so that every row can be extracted with an 8-byte load.
        let mut padded_gaps = [0; ROWS_BYTES_MAX + 8];
        if let Some(padded_gaps) = padded_gaps.get_mut(..packed_gaps.len()) {
            padded_gaps.copy_from_slice(packed_gaps);
        }
        let padding_bits = packed_gaps.last().map_or(0, |last| match n_bits % 8 {
            0 => 0,
            used => last >> used,
        });
        let mask = (1_u64 << width) - 1;
        let mut next_row = previous_row.map_or(0, |previous_row| u64::from(previous_row) + 1);
        for (entry_index, row) in self.rows.iter_mut().take(count).enumerate() {
            let bit = entry_index * width;
            let word = padded_gaps
                .get(bit / 8..)
                .and_then(|rest| rest.first_chunk());
            let word = u64::from_le_bytes(*word.unwrap_or(&[0; 8]));
            next_row += word >> (bit % 8) & mask;
            *row = next_row as u32;
            next_row += 1;
        }
        if next_row > u64::from(n_rows) || padding_bits != 0 {
            return Err(corrupt(
                "row of a dimension",
                format_args!("below {n_rows}"),
                next_row.saturating_sub(1),
            ));
        }
        read_weights(weights, weight_width, &mut self.weights);
        self.count = count;
        Ok(())
    }

    /// Decodes a block of a chunk. Errors: `Corrupted`, including when its last row differs from the header.
    pub(super) fn read_block(&mut self, block: &Block, chunk: &[u8]) -> Result<()> {
        let bytes = chunk.get(block.bytes.clone());
        let bytes = bytes.ok_or_else(|| corrupt(ERROR_SUBJECT, "a block", chunk.len()))?;
        let row_limits = (block.previous_row, block.bounds.last_row.saturating_add(1));
        self.read(bytes, (block.count, block.width), row_limits)?;
        if self.rows().last() == Some(&block.bounds.last_row) {
            Ok(())
        } else {
            Err(corrupt(
                "last row of a block",
                block.bounds.last_row,
                "another",
            ))
        }
    }
}
