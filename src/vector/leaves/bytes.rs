//! The little-endian fields that directories, trees and the plans of builds are stored in.

use crate::error::{Error, Result};
use crate::rabitq::{RowCodeBits, Space};
use crate::types::DistanceMetric;

pub(super) fn put_words(bytes: &mut Vec<u8>, words: impl IntoIterator<Item = u32>) {
    bytes.extend(words.into_iter().flat_map(u32::to_le_bytes));
}

/// Appends the seed, the dimensions and the mean.
pub(super) fn put_space(bytes: &mut Vec<u8>, space: &Space) {
    bytes.extend(space.seed().to_le_bytes());
    put_words(bytes, [space.dims() as u32]);
    put_words(bytes, space.mean().iter().map(|x| x.to_bits()));
}

/// The bytes that are still to be decoded.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn read_bytes(&mut self, count: usize, size: usize) -> Result<&'a [u8]> {
        let length = count.saturating_mul(size);
        let bytes_left = self.0.len();
        self.0
            .split_off(..length)
            .ok_or_else(|| corrupted(format!("{length} more bytes, found {bytes_left}")))
    }

    pub(super) fn read_u32(&mut self) -> Result<u32> {
        Ok(u32::from_le_bytes(self.read_bytes(1, 4)?.as_chunks().0[0]))
    }

    pub(super) fn floats(&mut self, count: usize) -> Result<Vec<f32>> {
        let floats = self.read_bytes(count, 4)?.as_chunks().0.iter();
        let floats: Vec<f32> = floats.map(|bytes| f32::from_le_bytes(*bytes)).collect();
        match floats.iter().find(|x| !x.is_finite()) {
            Some(x) => Err(corrupted(format!("a finite number, found {x}"))),
            None => Ok(floats),
        }
    }

    pub(super) fn code_bits(&mut self) -> Result<RowCodeBits> {
        match self.read_u32()? {
            4 => Ok(RowCodeBits::Four),
            8 => Ok(RowCodeBits::Eight),
            other => Err(corrupted(format!("codes of 4 or 8 bits, found {other}"))),
        }
    }

    /// Reads a seed, and the dimensions, which must be `dims`.
    fn seed(&mut self, dims: usize) -> Result<u64> {
        let seed = u64::from(self.read_u32()?) | u64::from(self.read_u32()?) << 32;
        match self.read_u32()? as usize {
            found if found == dims => Ok(seed),
            found => Err(corrupted(format!("{dims} dimensions, found {found}"))),
        }
    }

    /// Reads what [`put_space`] has written.
    pub(super) fn space(&mut self, metric: DistanceMetric, dims: usize) -> Result<Space> {
        let seed = self.seed(dims)?;
        Ok(Space::new(metric, dims, seed, &self.floats(dims)?))
    }

    /// Checks that nothing is left.
    pub(super) fn finish(self) -> Result<()> {
        match self.0.len() {
            0 => Ok(()),
            n_bytes => Err(corrupted(format!("its end, found {n_bytes} more bytes"))),
        }
    }
}

pub(super) fn corrupted(expectation: impl std::fmt::Display) -> Error {
    Error::corrupted(format!("directory of a leaf index: expected {expectation}"))
}
