//! Zone maps: per-block statistics and encoding parameters.

use super::cursor::{Reader, corrupt};
use super::pack::{self, BLOCK_VALUES};
use crate::error::Result;

/// Rows per block.
pub const BLOCK_ROWS: usize = BLOCK_VALUES;
/// Words per block bitmap.
pub(super) const BLOCK_WORDS: usize = BLOCK_ROWS / 64;
/// Bytes of the bitmap of missing rows.
pub(super) const MISSING_BYTES: usize = BLOCK_WORDS * 8;

/// The encoding of missing values: none, code 0 (other codes shift up by one), or a trailing bitmap if values need all 64 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NullEncoding {
    None = 0,
    Zero = 1,
    Bits = 2,
}

/// A block's metadata, available without decoding it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Zone {
    pub(super) width: u32,
    pub(super) missing: NullEncoding,
    /// Above `max` if no row has a value.
    pub(super) min: u64,
    pub(super) max: u64,
}

impl Zone {
    pub(super) fn from_numbers(numbers: &[Option<u64>]) -> Self {
        let (min, max) = min_max(numbers.iter().flatten().copied());
        let has_missing = numbers.iter().any(Option::is_none);
        let span = max.saturating_sub(min);
        let missing = match (has_missing, span) {
            (false, _) => NullEncoding::None,
            (true, u64::MAX) => NullEncoding::Bits,
            (true, _) => NullEncoding::Zero,
        };
        let max_code = match missing {
            NullEncoding::Zero if min <= max => span + 1,
            _ => span,
        };
        Self {
            width: pack::bit_width(max_code),
            missing,
            min,
            max,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let bits = if self.missing == NullEncoding::Bits {
            MISSING_BYTES
        } else {
            0
        };
        pack::packed_bytes(self.width) + bits
    }

    /// The code of the minimum value.
    pub(super) fn base(&self) -> u64 {
        u64::from(self.missing == NullEncoding::Zero)
    }

    pub(super) fn has_values(&self) -> bool {
        self.min <= self.max
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend([self.width as u8, self.missing as u8]);
        out.extend(self.min.to_le_bytes());
        out.extend(self.max.to_le_bytes());
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self> {
        let width = u32::from(reader.u8()?);
        let missing = match reader.u8()? {
            0 => NullEncoding::None,
            1 => NullEncoding::Zero,
            2 => NullEncoding::Bits,
            other => return Err(corrupt("kind of missing values", "0 to 2", other)),
        };
        let (min, max) = (reader.u64()?, reader.u64()?);
        if width > 64 {
            return Err(corrupt("bits of a number", "0 to 64", width));
        }
        Ok(Self {
            width,
            missing,
            min,
            max,
        })
    }
}

/// The minimum and maximum; inverted if the input is empty.
pub(super) fn min_max(numbers: impl Iterator<Item = u64>) -> (u64, u64) {
    numbers.fold((u64::MAX, 0), |(min, max), number| {
        (min.min(number), max.max(number))
    })
}
