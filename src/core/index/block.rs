//! A column block of 1,024 rows: range selection, bulk decoding and random access.

use std::borrow::Cow;
use std::ops::Range;

use super::cursor::corrupt;
use super::pack::{self, BLOCK_VALUES};
use super::pages::Pages;
use super::zone::{BLOCK_ROWS, BLOCK_WORDS, NullEncoding, Zone};
use crate::error::{Error, Result};

/// Rows are decoded individually if fewer than one in this many are selected.
pub(super) const SPARSE_READ_DIVISOR: usize = 16;

/// The decoded values of a block, in row order.
#[derive(Debug, Clone)]
pub struct Values {
    /// Values; unspecified for missing rows and past the last row.
    pub numbers: Box<[u64; BLOCK_ROWS]>,
    /// Bit r is set if row r has a value.
    pub present: [u64; BLOCK_WORDS],
}

impl Values {
    /// The value at `row`; `None` if it is missing or out of range.
    pub fn get(&self, row: usize) -> Option<u64> {
        let is_present = self.present.get(row / 64)? >> (row % 64) & 1 == 1;
        self.numbers.get(row).copied().filter(|_| is_present)
    }

    pub(super) fn put(&mut self, row: usize, number: Option<u64>) {
        if let (Some(slot), Some(word)) =
            (self.numbers.get_mut(row), self.present.get_mut(row / 64))
        {
            let bit = 1 << (row % 64);
            *word = if number.is_some() {
                *word | bit
            } else {
                *word & !bit
            };
            *slot = number.unwrap_or(0);
        }
    }
}

impl Default for Values {
    fn default() -> Self {
        Self {
            numbers: Box::new([0; BLOCK_ROWS]),
            present: [0; BLOCK_WORDS],
        }
    }
}

/// Statistics of a block group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupStats {
    /// The minimum and maximum; `None` if all values are missing.
    pub ends: Option<(u64, u64)>,
    /// Whether any value is missing.
    pub has_missing: bool,
}

/// A loaded block.
#[derive(Debug, Clone)]
pub struct Block<'a> {
    pub(super) zone: Zone,
    /// The first row.
    pub first_row: usize,
    /// The row count.
    pub rows: usize,
    pub(super) byte_range: Range<u64>,
    pub(super) pages: &'a Pages,
}

impl Block<'_> {
    /// The minimum and maximum; `None` if all values are missing.
    pub fn ends(&self) -> Option<(u64, u64)> {
        self.zone
            .has_values()
            .then_some((self.zone.min, self.zone.max))
    }

    /// The statistics available without decoding.
    pub(super) fn stats(&self) -> GroupStats {
        GroupStats {
            ends: self.ends(),
            has_missing: self.zone.missing != NullEncoding::None,
        }
    }

    /// The rows of the block, as a bitmap.
    fn row_bitmap(&self) -> [u64; BLOCK_WORDS] {
        let mut words = [0; BLOCK_WORDS];
        for (word_index, word) in words.iter_mut().enumerate() {
            let count = self.rows.saturating_sub(word_index * 64).min(64);
            *word = u64::MAX.checked_shr(64 - count as u32).unwrap_or(0);
        }
        words
    }

    /// Selects the rows with a value in `low..=high`, plus missing rows if `missing` is set.
    pub fn select(&self, low: u64, high: u64, missing: bool) -> Result<[u64; BLOCK_WORDS]> {
        let zone = &self.zone;
        let overlaps = zone.has_values() && low <= zone.max && high >= zone.min && low <= high;
        let covers_zone = overlaps && low <= zone.min && high >= zone.max;
        let uniform_match = match (zone.missing, zone.has_values()) {
            (NullEncoding::None, _) if covers_zone => Some(true),
            (NullEncoding::None, _) if !overlaps => Some(false),
            (NullEncoding::None, _) => None,
            (_, false) => Some(missing),
            (_, true) if !overlaps && !missing => Some(false),
            (_, true) if covers_zone && missing => Some(true),
            _ => None,
        };
        match uniform_match {
            Some(true) => return Ok(self.row_bitmap()),
            Some(false) => return Ok([0; BLOCK_WORDS]),
            None => {}
        }
        let bytes = self.bytes()?;
        let packed_codes = self.packed(&bytes)?;
        let mut hits = [0_u8; BLOCK_VALUES];
        // Matching codes are `first..=first + span`; none match if the range does not overlap the block.
        let (first_code, span) = if overlaps {
            let (low, high) = (low.max(zone.min), high.min(zone.max));
            (low - zone.min + zone.base(), high - low)
        } else {
            (u64::MAX, 0)
        };
        if zone.width <= 32 {
            let mut codes = [0; BLOCK_VALUES];
            pack::unpack_narrow(packed_codes, zone.width, &mut codes)
                .ok_or_else(|| self.truncated_error(packed_codes))?;
            // Codes fit in 32 bits here.
            let first_code = u32::try_from(first_code).unwrap_or(u32::MAX);
            let span = if overlaps { span as u32 } else { 0 };
            let matches_null_code = missing && zone.missing == NullEncoding::Zero;
            for (hit, code) in hits.iter_mut().zip(&codes) {
                let is_in_range = overlaps && code.wrapping_sub(first_code) <= span;
                *hit = u8::from(is_in_range) | u8::from(matches_null_code && *code == 0);
            }
        } else {
            let mut codes = [0; BLOCK_VALUES];
            pack::unpack(packed_codes, zone.width, &mut codes)
                .ok_or_else(|| self.truncated_error(packed_codes))?;
            let matches_null_code = missing && zone.missing == NullEncoding::Zero;
            for (hit, code) in hits.iter_mut().zip(&codes) {
                let is_in_range = overlaps && code.wrapping_sub(first_code) <= span;
                *hit = u8::from(is_in_range) | u8::from(matches_null_code && *code == 0);
            }
        }
        let mut matches = pack_low_bits(&hits);
        if zone.missing == NullEncoding::Bits {
            for (matches, missing_mask) in matches.iter_mut().zip(self.missing_bits(&bytes)) {
                *matches = if missing {
                    *matches | missing_mask
                } else {
                    *matches & !missing_mask
                };
            }
        }
        for (matches, valid) in matches.iter_mut().zip(self.row_bitmap()) {
            *matches &= valid;
        }
        Ok(matches)
    }

    /// Decodes all values.
    pub fn read(&self, into: &mut Values) -> Result<()> {
        let zone = &self.zone;
        let bytes = self.bytes()?;
        let packed_codes = self.packed(&bytes)?;
        pack::unpack(packed_codes, zone.width, &mut into.numbers)
            .ok_or_else(|| self.truncated_error(packed_codes))?;
        into.present = self.row_bitmap();
        match zone.missing {
            NullEncoding::None => {}
            NullEncoding::Zero => {
                let mut hits = [0_u8; BLOCK_VALUES];
                for (hit, code) in hits.iter_mut().zip(into.numbers.iter()) {
                    *hit = u8::from(*code != 0);
                }
                for (present, bits) in into.present.iter_mut().zip(pack_low_bits(&hits)) {
                    *present &= bits;
                }
            }
            NullEncoding::Bits => {
                for (present, missing_mask) in
                    into.present.iter_mut().zip(self.missing_bits(&bytes))
                {
                    *present &= !missing_mask;
                }
            }
        }
        let offset = zone.min.wrapping_sub(zone.base());
        for number in into.numbers.iter_mut() {
            *number = number.wrapping_add(offset);
        }
        Ok(())
    }

    /// Calls `visit` with the block-relative row and the value of every row in the bitmap.
    pub fn read_rows(
        &self,
        rows: &[u64; BLOCK_WORDS],
        mut visit: impl FnMut(usize, Option<u64>),
    ) -> Result<()> {
        let zone = &self.zone;
        let bytes = self.bytes()?;
        let packed_codes = self.packed(&bytes)?;
        let missing_mask = match zone.missing {
            NullEncoding::Bits => self.missing_bits(&bytes),
            _ => [0; BLOCK_WORDS],
        };
        let count: u32 = rows.iter().map(|word| word.count_ones()).sum();
        let mut unpacked_codes = None;
        if count as usize * SPARSE_READ_DIVISOR >= BLOCK_VALUES {
            let codes = unpacked_codes.insert([0; BLOCK_VALUES]);
            pack::unpack(packed_codes, zone.width, codes)
                .ok_or_else(|| self.truncated_error(packed_codes))?;
        }
        let code_at = |row: usize| match &unpacked_codes {
            Some(codes) => codes.get(row).copied(),
            None => pack::unpack_one(packed_codes, zone.width, row),
        };
        for (word_index, ((word, valid), missing_mask)) in rows
            .iter()
            .zip(self.row_bitmap())
            .zip(missing_mask)
            .enumerate()
        {
            let mut remaining_bits = word & valid;
            while remaining_bits != 0 {
                let bit = remaining_bits.trailing_zeros();
                remaining_bits &= remaining_bits - 1;
                let row = word_index * 64 + bit as usize;
                let code = code_at(row).ok_or_else(|| self.truncated_error(packed_codes))?;
                let is_missing = match zone.missing {
                    NullEncoding::None => false,
                    NullEncoding::Zero => code == 0,
                    NullEncoding::Bits => missing_mask >> bit & 1 == 1,
                };
                let number = code.wrapping_sub(zone.base()).wrapping_add(zone.min);
                visit(row, (!is_missing).then_some(number));
            }
        }
        Ok(())
    }

    fn bytes(&self) -> Result<Cow<'_, [u8]>> {
        self.pages.get(self.byte_range.clone())
    }

    fn packed<'b>(&self, bytes: &'b [u8]) -> Result<&'b [u8]> {
        bytes
            .get(..pack::packed_bytes(self.zone.width))
            .ok_or_else(|| self.truncated_error(bytes))
    }

    fn missing_bits(&self, bytes: &[u8]) -> [u64; BLOCK_WORDS] {
        let mut words = [0; BLOCK_WORDS];
        let bits = bytes
            .get(pack::packed_bytes(self.zone.width)..)
            .unwrap_or_default();
        for (word, bytes) in words.iter_mut().zip(bits.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        words
    }

    fn truncated_error(&self, packed_codes: &[u8]) -> Error {
        let expected_len = pack::packed_bytes(self.zone.width);
        corrupt("bytes of a block", expected_len, packed_codes.len())
    }
}

/// The lowest bit of each byte.
fn pack_low_bits(hits: &[u8; BLOCK_VALUES]) -> [u64; BLOCK_WORDS] {
    let mut words = [0; BLOCK_WORDS];
    let (chunks, _) = hits.as_chunks::<64>();
    for (word, chunk) in words.iter_mut().zip(chunks) {
        for (byte_index, eight) in chunk.as_chunks::<8>().0.iter().enumerate() {
            // Gathers the lowest bits of eight bytes in the highest byte.
            let low_bits = u64::from_le_bytes(*eight).wrapping_mul(0x0102_0408_1020_4080) >> 56;
            *word |= low_bits << (byte_index * 8);
        }
    }
    words
}
