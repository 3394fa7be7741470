//! A numeric column in row order. Blocks of 1,024 rows are frame-of-reference encoded and bit-packed; each group of 16 blocks
//! starts with their zone maps.
//!
//! A group is the unit of IO. The directory stores each group's minimum and maximum, so groups that a range excludes or fully
//! covers are never read.

use std::ops::Range;

use super::block::{Block, GroupStats};
use super::cursor::{Reader, corrupt};
use super::pack::{self, BLOCK_VALUES};
use super::pages::Pages;
use super::zone::{BLOCK_ROWS, BLOCK_WORDS, NullEncoding, Zone, min_max};
use crate::error::Result;

/// Blocks per group.
const GROUP_BLOCKS: usize = 16;
/// Rows per group.
pub const GROUP_ROWS: usize = BLOCK_ROWS * GROUP_BLOCKS;
/// Encoded size of a zone.
const ZONE_BYTES: usize = 18;

/// A streaming column writer. Buffers one group on top of the output.
#[derive(Debug, Default)]
pub(super) struct ColumnWriter {
    bytes: Vec<u8>,
    groups: Vec<Group>,
    rows: u64,
    open_group: Vec<Option<u64>>,
}

impl ColumnWriter {
    pub(super) fn push(&mut self, number: Option<u64>) {
        self.open_group.push(number);
        if self.open_group.len() == GROUP_ROWS {
            self.close_group();
        }
    }

    fn close_group(&mut self) {
        let offset = self.bytes.len() as u64;
        let zones: Vec<Zone> = self
            .open_group
            .chunks(BLOCK_ROWS)
            .map(Zone::from_numbers)
            .collect();
        for zone in &zones {
            zone.encode(&mut self.bytes);
        }
        for (zone, numbers) in zones.iter().zip(self.open_group.chunks(BLOCK_ROWS)) {
            let mut codes = [0; BLOCK_VALUES];
            let mut missing_bitmap = [0_u64; BLOCK_WORDS];
            for (row_in_block, (code, number)) in codes.iter_mut().zip(numbers).enumerate() {
                match number {
                    Some(number) => *code = number - zone.min + zone.base(),
                    None => {
                        if let Some(word) = missing_bitmap.get_mut(row_in_block / 64) {
                            *word |= 1 << (row_in_block % 64);
                        }
                    }
                }
            }
            pack::pack(&codes, zone.width, &mut self.bytes);
            if zone.missing == NullEncoding::Bits {
                let words = missing_bitmap.iter().flat_map(|word| word.to_le_bytes());
                self.bytes.extend(words);
            }
        }
        let (min, max) = min_max(self.open_group.iter().flatten().copied());
        self.groups.push(Group {
            offset,
            min,
            max,
            has_missing: self.open_group.iter().any(Option::is_none),
        });
        self.rows += self.open_group.len() as u64;
        self.open_group.clear();
    }

    /// Returns the bytes and the directory, for a section at file offset `start`.
    pub(super) fn finish(mut self, start: u64) -> (Vec<u8>, Column) {
        if !self.open_group.is_empty() {
            self.close_group();
        }
        let end = start + self.bytes.len() as u64;
        let column = Column {
            rows: self.rows as usize,
            section: start..end,
            groups: self.groups,
        };
        (self.bytes, column)
    }
}

/// The directory entry of a block group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Group {
    /// Offset within the section.
    offset: u64,
    min: u64,
    max: u64,
    has_missing: bool,
}

/// The directory of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    rows: usize,
    section: Range<u64>,
    groups: Vec<Group>,
}

impl Column {
    /// The row count, including rows without a value.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The number of groups of [`GROUP_ROWS`] rows; the last may be shorter.
    pub fn n_groups(&self) -> usize {
        self.groups.len()
    }

    /// Bytes of the column in the file.
    pub fn bytes(&self) -> u64 {
        self.section.end - self.section.start
    }

    /// A group's statistics from the directory; empty if `group` is out of range.
    pub fn ends(&self, group: usize) -> GroupStats {
        match self.groups.get(group) {
            None => GroupStats {
                ends: None,
                has_missing: false,
            },
            Some(group) => GroupStats {
                ends: (group.min <= group.max).then_some((group.min, group.max)),
                has_missing: group.has_missing,
            },
        }
    }

    /// The file range of a group.
    pub fn range(&self, group: usize) -> Range<u64> {
        let group_offset = |group: usize| {
            let offset = self
                .groups
                .get(group)
                .map(|group| self.section.start + group.offset);
            offset.unwrap_or(self.section.end)
        };
        group_offset(group)..group_offset(group + 1)
    }

    /// The rows of a group.
    pub fn group_rows(&self, group: usize) -> Range<usize> {
        let first_row = |group: usize| (group * GROUP_ROWS).min(self.rows);
        first_row(group)..first_row(group + 1)
    }

    /// Parses the blocks of a loaded group. Errors: `Corrupted`; from `Pages`.
    pub fn blocks<'a>(&self, group: usize, pages: &'a Pages) -> Result<Vec<Block<'a>>> {
        let rows = self.group_rows(group);
        let range = self.range(group);
        let n_blocks = rows.len().div_ceil(BLOCK_ROWS);
        let header = range.start..range.end.min(range.start + (n_blocks * ZONE_BYTES) as u64);
        let zones = pages.get(header.clone())?;
        let mut zones = Reader::new("zones of a column", &zones);
        let mut start = header.end;
        let mut blocks = Vec::with_capacity(n_blocks);
        for block_index in 0..n_blocks {
            let zone = Zone::decode(&mut zones)?;
            let end = start + zone.bytes() as u64;
            if end > range.end {
                return Err(corrupt("end of a block", range.end, end));
            }
            let first_row = rows.start + block_index * BLOCK_ROWS;
            blocks.push(Block {
                zone,
                first_row,
                rows: (rows.end - first_row).min(BLOCK_ROWS),
                byte_range: start..end,
                pages,
            });
            start = end;
        }
        if start == range.end {
            Ok(blocks)
        } else {
            Err(corrupt("end of a group", range.end, start))
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for group in &self.groups {
            out.extend(group.offset.to_le_bytes());
            out.extend(group.min.to_le_bytes());
            out.extend(group.max.to_le_bytes());
            out.push(u8::from(group.has_missing));
        }
    }

    /// Decodes the directory of a column of `rows` rows stored in `section`. Errors: `Corrupted`.
    pub(super) fn decode(reader: &mut Reader<'_>, rows: u32, section: Range<u64>) -> Result<Self> {
        let rows = rows as usize;
        let mut groups = Vec::with_capacity(rows.div_ceil(GROUP_ROWS));
        let mut previous_offset = 0;
        for group_index in 0..rows.div_ceil(GROUP_ROWS) {
            let group = Group {
                offset: reader.u64()?,
                min: reader.u64()?,
                max: reader.u64()?,
                has_missing: match reader.u8()? {
                    0 => false,
                    1 => true,
                    other => return Err(corrupt("mark of missing values", "0 or 1", other)),
                },
            };
            let is_ascending = if group_index == 0 {
                group.offset == 0
            } else {
                group.offset > previous_offset
            };
            if !is_ascending || group.offset >= section.end - section.start {
                return Err(corrupt(
                    "offset of a group",
                    "an ascending one",
                    group.offset,
                ));
            }
            previous_offset = group.offset;
            groups.push(group);
        }
        Ok(Self {
            rows,
            section,
            groups,
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.groups.len() * size_of::<Group>()
    }
}
