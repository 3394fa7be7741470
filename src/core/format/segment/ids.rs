//! The id index: a Bloom filter, and sorted blocks that map ids to rows.
//!
//! Format: `docs/format/segment.md`.

use std::collections::BTreeMap;
use std::ops::Range;

use arrow_array::RecordBatch;
use uuid::Uuid;

use super::id_filter::{IdFilter, with_bytes};
use crate::error::Result;
use crate::format::frame::{Cursor, corrupt};
use crate::rows;
use crate::types::{DocId, IdKind, limits};

/// Maximum size of an id block.
pub const ID_BLOCK_BYTES_MAX: usize = 64 << 10;

/// The first id and byte range of an id block.
#[derive(Debug, Clone, PartialEq, Eq)]
struct BlockMeta {
    first_id: DocId,
    range: Range<u64>,
}

/// An id block to fetch from the index file, and the requested ids it may contain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdRead {
    /// The bytes to fetch; `IdBlock::decode` takes exactly these.
    pub range: Range<u64>,
    /// Positions in the list of requested ids.
    pub ids: Vec<usize>,
}

/// An id block to fetch from the index file to map rows to ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowIdRead {
    /// The bytes to fetch; `IdBlock::open` takes exactly these.
    pub range: Range<u64>,
    /// The row of its first id.
    pub first_row: u32,
    /// The requested rows.
    pub rows: Vec<u32>,
}

/// The footer's id metadata: the Bloom filter and the first id of each block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct IdDirectory {
    pub(super) kind: IdKind,
    pub(super) filter: IdFilter,
    blocks: Vec<BlockMeta>,
    /// The first row and the CRC-32C of each block. Older segments lack the checksums, and the rows of string ids.
    first_rows: Vec<u32>,
    checksums: Vec<u32>,
}

impl IdDirectory {
    /// An empty directory.
    pub(super) fn empty(kind: IdKind) -> Self {
        Self {
            kind,
            filter: IdFilter::new(0),
            blocks: Vec::new(),
            first_rows: Vec::new(),
            checksums: Vec::new(),
        }
    }

    pub(super) fn may_contain(&self, id: &DocId) -> bool {
        id.kind() == self.kind && self.filter.may_contain(id)
    }

    pub(super) fn reads(&self, ids: &[DocId], outer_filter: Option<&IdFilter>) -> Vec<IdRead> {
        let mut reads: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (position, id) in ids.iter().enumerate() {
            let next_block = self.blocks.partition_point(|meta| meta.first_id <= *id);
            if next_block > 0
                && self.may_contain(id)
                && outer_filter.is_none_or(|filter| filter.may_contain(id))
            {
                reads.entry(next_block - 1).or_default().push(position);
            }
        }
        reads
            .into_iter()
            .filter_map(|(block, ids)| {
                let range = self.blocks.get(block)?.range.clone();
                Some(IdRead { range, ids })
            })
            .collect()
    }

    /// Lists the blocks that hold the ids of the sorted `rows`, assuming id order. `None` if the rows of the blocks are unknown.
    pub(super) fn row_reads(&self, rows: &[u32]) -> Option<Vec<RowIdRead>> {
        self.first_rows.first()?;
        let mut reads: Vec<RowIdRead> = Vec::new();
        for row in rows {
            let next_block = self
                .first_rows
                .partition_point(|first_row| first_row <= row);
            let block = next_block.checked_sub(1)?;
            let first_row = *self.first_rows.get(block)?;
            match reads.last_mut() {
                Some(read) if read.first_row == first_row => read.rows.push(*row),
                _ => reads.push(RowIdRead {
                    range: self.blocks.get(block)?.range.clone(),
                    first_row,
                    rows: vec![*row],
                }),
            }
        }
        Some(reads)
    }

    pub(super) fn has_checksums(&self) -> bool {
        !self.checksums.is_empty()
    }

    pub(super) fn checksum(&self, range: &Range<u64>) -> Option<u32> {
        let block = self
            .blocks
            .binary_search_by_key(&range.start, |meta| meta.range.start);
        self.checksums.get(block.ok()?).copied()
    }

    /// Encodes the first row and the checksum of each block.
    pub(super) fn encode_checks(&self) -> Vec<u8> {
        let pairs = self.first_rows.iter().zip(&self.checksums);
        let numbers = pairs.flat_map(|(first_row, checksum)| [first_row, checksum]);
        numbers.flat_map(|number| number.to_le_bytes()).collect()
    }

    /// The last block that starts at or before `id`, if any.
    pub(super) fn block_before(&self, id: &DocId) -> Option<Range<u64>> {
        let next_block = self.blocks.partition_point(|meta| meta.first_id <= *id);
        Some(self.blocks.get(next_block.checked_sub(1)?)?.range.clone())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut encoded_bytes = Vec::new();
        for meta in &self.blocks {
            let bytes = (meta.range.end - meta.range.start) as u32;
            encoded_bytes.extend_from_slice(&bytes.to_le_bytes());
            with_bytes(&meta.first_id, |id| {
                encoded_bytes.extend_from_slice(&(id.len() as u16).to_le_bytes());
                encoded_bytes.extend_from_slice(id);
            });
        }
        encoded_bytes
    }

    pub(super) fn decode(
        key: &str,
        kind: IdKind,
        section: Range<u64>,
        directory: &[u8],
        filter: &[u8],
        checks: Option<&[u8]>,
    ) -> Result<Self> {
        let mut cursor = Cursor::new(key, directory);
        let mut blocks: Vec<BlockMeta> = Vec::new();
        let mut start = section.start;
        while !cursor.is_empty() {
            let bytes = u64::from(cursor.u32()?);
            let length = cursor.u16()?;
            let first_id = decode_id(key, kind, cursor.bytes(usize::from(length))?)?;
            if blocks.last().is_some_and(|last| last.first_id >= first_id) {
                return Err(corrupt(key, "first ids of blocks", "ascending", first_id));
            }
            let range = start..start.saturating_add(bytes);
            start = range.end;
            blocks.push(BlockMeta { first_id, range });
        }
        if blocks.is_empty() || start != section.end {
            return Err(corrupt(key, "end of the last id block", section.end, start));
        }
        let (first_rows, checksums) = match checks {
            Some(checks) => decode_checks(key, checks, blocks.len())?,
            None => (first_rows_by_size(kind, &blocks), Vec::new()),
        };
        Ok(Self {
            kind,
            filter: IdFilter::decode(key, filter)?,
            blocks,
            first_rows,
            checksums,
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let text = |meta: &BlockMeta| match &meta.first_id {
            DocId::String(id) => id.len(),
            _ => 0,
        };
        self.filter.memory_bytes()
            + self.blocks.len() * (size_of::<BlockMeta>() + 2 * size_of::<u32>())
            + self.blocks.iter().map(text).sum::<usize>()
    }
}

fn decode_checks(key: &str, checks: &[u8], n_blocks: usize) -> Result<(Vec<u32>, Vec<u32>)> {
    let mut cursor = Cursor::new(key, checks);
    let pairs = (0..n_blocks).map(|_| Ok((cursor.u32()?, cursor.u32()?)));
    let (first_rows, checksums): (Vec<u32>, Vec<u32>) = pairs.collect::<Result<_>>()?;
    if !cursor.is_empty()
        || first_rows.first() != Some(&0)
        || !first_rows.is_sorted_by(|a, b| a < b)
    {
        return Err(corrupt(
            key,
            "first rows of id blocks",
            "one each, ascending",
            "others",
        ));
    }
    Ok((first_rows, checksums))
}

/// The first row of each block, if the size of a block shows how many ids it has.
fn first_rows_by_size(kind: IdKind, blocks: &[BlockMeta]) -> Vec<u32> {
    let id_bytes = match kind {
        IdKind::Uint => 8,
        IdKind::Uuid => 16,
        IdKind::String => return Vec::new(),
    };
    let first_rows = blocks.iter().scan(0_u32, |next_row, meta| {
        // A count, then for each id its bytes and its row.
        let n_ids = (meta.range.end - meta.range.start).saturating_sub(4) / (id_bytes + 4);
        Some(std::mem::replace(
            next_row,
            next_row.saturating_add(n_ids as u32),
        ))
    });
    first_rows.collect()
}

fn decode_id(key: &str, kind: IdKind, bytes: &[u8]) -> Result<DocId> {
    let id = match kind {
        IdKind::Uint => bytes
            .try_into()
            .ok()
            .map(|bytes| DocId::Uint(u64::from_be_bytes(bytes))),
        IdKind::Uuid => Uuid::from_slice(bytes).ok().map(DocId::Uuid),
        IdKind::String => std::str::from_utf8(bytes)
            .ok()
            .filter(|text| text.len() <= limits::ID_BYTES_MAX)
            .map(|text| DocId::String(text.into())),
    };
    id.ok_or_else(|| corrupt(key, "id", kind.name(), bytes.escape_ascii()))
}

/// Builds the id section, which starts at offset `section_offset`, and its directory.
pub(super) fn build(
    kind: IdKind,
    chunks: &[RecordBatch],
    section_offset: u64,
    block_bytes: usize,
) -> (Vec<u8>, IdDirectory) {
    let rows = chunks.iter().map(|chunk| chunk.num_rows() as u64).sum();
    let mut directory = IdDirectory {
        filter: IdFilter::new(rows),
        ..IdDirectory::empty(kind)
    };
    let mut section = Vec::new();
    let mut open_block = OpenBlock::default();
    let mut row = 0_u32;
    for chunk in chunks {
        let ids = rows::id_column(chunk);
        for at_row in 0..ids.len() {
            let id = rows::id_at(ids, at_row);
            with_bytes(&id, |bytes| {
                directory.filter.insert(bytes);
                if open_block.bytes() + bytes.len() + 8 > block_bytes {
                    open_block.close(section_offset, &mut section, &mut directory);
                }
                open_block.push(bytes, row);
            });
            open_block.first_id.get_or_insert(id);
            row += 1;
        }
    }
    open_block.close(section_offset, &mut section, &mut directory);
    (section, directory)
}

#[derive(Default)]
struct OpenBlock {
    first_id: Option<DocId>,
    ids: Vec<u8>,
    ends: Vec<u32>,
    rows: Vec<u32>,
}

impl OpenBlock {
    /// The encoded size, counting offsets even for fixed-width ids.
    fn bytes(&self) -> usize {
        4 + self.ids.len() + 8 * self.rows.len()
    }

    fn push(&mut self, id: &[u8], row: u32) {
        self.ids.extend_from_slice(id);
        // A block is at most 64 KiB and one id.
        self.ends.push(self.ids.len() as u32);
        self.rows.push(row);
    }

    fn close(&mut self, section_offset: u64, section: &mut Vec<u8>, directory: &mut IdDirectory) {
        let Some(first_id) = self.first_id.take() else {
            return;
        };
        let block = std::mem::take(self);
        let start = section.len();
        section.extend_from_slice(&(block.rows.len() as u32).to_le_bytes());
        if directory.kind == IdKind::String {
            section.extend(block.ends.iter().flat_map(|end| end.to_le_bytes()));
        }
        section.extend_from_slice(&block.ids);
        section.extend(block.rows.iter().flat_map(|row| row.to_le_bytes()));
        let range = section_offset + start as u64..section_offset + section.len() as u64;
        directory.blocks.push(BlockMeta { first_id, range });
        directory.first_rows.extend(block.rows.first());
        directory
            .checksums
            .extend(section.get(start..).map(crc32c::crc32c));
    }
}

/// A decoded id block: sorted ids, each with its row.
#[derive(Debug, Clone)]
pub struct IdBlock<'a> {
    kind: IdKind,
    count: usize,
    ends: &'a [u8],
    ids: &'a [u8],
    rows: &'a [u8],
}

impl<'a> IdBlock<'a> {
    /// Decodes a block of the index file `key` of a segment of `rows` rows.
    ///
    /// Errors: `Corrupted` if a length is wrong, an id out of order or a row out of range.
    pub fn decode(key: &'a str, kind: IdKind, rows: u64, bytes: &'a [u8]) -> Result<Self> {
        let block = Self::open(key, kind, bytes)?;
        let is_ascending = (0..block.count).all(|position| block.id(position).is_some())
            && (1..block.count).all(|position| block.id(position - 1) < block.id(position));
        let mut positions = 0..block.count;
        if !is_ascending
            || !positions
                .all(|position| block.row(position).is_some_and(|row| u64::from(row) < rows))
        {
            return Err(corrupt(
                key,
                "id block",
                format_args!("ascending ids with rows below {rows}"),
                "another order or row",
            ));
        }
        Ok(block)
    }

    /// Opens a block without validating each id, which suffices for lookups by row. Errors: `Corrupted` if a length is wrong.
    pub fn open(key: &'a str, kind: IdKind, bytes: &'a [u8]) -> Result<Self> {
        let mut cursor = Cursor::new(key, bytes);
        let count = cursor.u32()? as usize;
        let width = |item_bytes: usize| count.saturating_mul(item_bytes);
        let (ends, ids) = match kind {
            IdKind::Uint => (&[][..], cursor.bytes(width(8))?),
            IdKind::Uuid => (&[][..], cursor.bytes(width(16))?),
            IdKind::String => {
                let ends = cursor.bytes(width(4))?;
                let last_end = ends
                    .last_chunk::<4>()
                    .map_or(0, |end| u32::from_le_bytes(*end));
                (ends, cursor.bytes(last_end as usize)?)
            }
        };
        let block = Self {
            kind,
            count,
            ends,
            ids,
            rows: cursor.bytes(width(4))?,
        };
        if cursor.is_empty() {
            Ok(block)
        } else {
            Err(cursor.corrupt("length of an id block", bytes.len(), "less"))
        }
    }

    /// Returns the id of `row`, given the block's `first_row`. Errors: `Corrupted` if the row is not at its expected position.
    pub fn id_of_row(&self, key: &str, first_row: u32, row: u32) -> Result<DocId> {
        let position = row.wrapping_sub(first_row) as usize;
        match (self.row(position) == Some(row), self.id(position)) {
            (true, Some(id)) => decode_id(key, self.kind, id),
            _ => Err(corrupt(
                key,
                "id block",
                format_args!("row {row}"),
                "another",
            )),
        }
    }

    /// Returns the row of an id; `None` if it is not in this block.
    pub fn find(&self, id: &DocId) -> Option<u32> {
        let position = self.binary_search(id)?.ok()?;
        self.row(position)
    }

    /// Returns the last row of this block whose id is less than `id`, or equal to it with `or_equal`; `None` if there is none.
    pub fn last_before(&self, id: &DocId, or_equal: bool) -> Option<u32> {
        let n_before = match self.binary_search(id)? {
            Ok(position) => position + usize::from(or_equal),
            Err(position) => position,
        };
        self.row(n_before.checked_sub(1)?)
    }

    /// Binary-searches the block for an id; `None` for an id of another kind.
    fn binary_search(&self, id: &DocId) -> Option<std::result::Result<usize, usize>> {
        if id.kind() != self.kind {
            return None;
        }
        with_bytes(id, |target| {
            let (mut low, mut high) = (0, self.count);
            while low < high {
                let middle = low.midpoint(high);
                match self.id(middle)?.cmp(target) {
                    std::cmp::Ordering::Less => low = middle + 1,
                    std::cmp::Ordering::Equal => return Some(Ok(middle)),
                    std::cmp::Ordering::Greater => high = middle,
                }
            }
            Some(Err(low))
        })
    }

    fn id(&self, position: usize) -> Option<&'a [u8]> {
        let range = match self.kind {
            IdKind::Uint => position * 8..position * 8 + 8,
            IdKind::Uuid => position * 16..position * 16 + 16,
            IdKind::String => {
                let start = position
                    .checked_sub(1)
                    .map_or(Some(0), |before| word(self.ends, before));
                start? as usize..word(self.ends, position)? as usize
            }
        };
        self.ids.get(range)
    }

    fn row(&self, position: usize) -> Option<u32> {
        word(self.rows, position)
    }
}

fn word(words: &[u8], position: usize) -> Option<u32> {
    let bytes = words.get(position * 4..)?.first_chunk::<4>()?;
    Some(u32::from_le_bytes(*bytes))
}
