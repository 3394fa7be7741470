//! The inverted index for sparse vectors: a posting list of rows and weights per dimension, for top-k dot product search.
//!
//! Owns: list encoding, building, verification and search. Dimensions use the ordinary term dictionary with their own list
//! format.
//!
//! Must not know: IO, the rest of a rank expression. Read `list.rs` first, then `top.rs`. Format: `docs/format/sparse.md`.

mod build;
mod counts;
mod list;
mod open;
#[cfg(test)]
mod tests;
mod top;
mod verify;

use std::ops::Range;

pub use build::{SparseDraft, build_sparse};
pub use counts::SparseCounts;
pub use top::SparseTop;
pub use verify::verify_sparse;

use super::attribute::Section;
use super::cursor::Reader;
use super::dictionary::Dictionary;
use crate::error::Result;
use crate::rows::sparse::Width;

/// The directory of an attribute's sparse index in one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SparseIndex {
    n_rows: u32,
    dictionary: Dictionary,
    width: Width,
    is_positive: bool,
}

impl SparseIndex {
    /// The segment's row count.
    pub fn n_rows(&self) -> usize {
        self.n_rows as usize
    }

    /// Whether all weights are known to be above 0. Only an index of `f32` records that.
    pub fn is_positive(&self) -> bool {
        self.is_positive
    }

    /// The number of distinct dimensions.
    pub fn n_dims(&self) -> u32 {
        self.dictionary.n_values()
    }

    /// Encodes the directory.
    pub fn encode(&self) -> Vec<u8> {
        let mut encoded = Vec::new();
        self.dictionary.encode(&mut encoded);
        encoded.extend((self.width == Width::Single).then_some(u8::from(self.is_positive)));
        encoded
    }

    /// Decodes the directory for a segment of `n_rows` rows. `locate_section` locates the sections. Errors: `Corrupted`.
    pub fn decode(
        n_rows: u32,
        width: Width,
        locate_section: impl Fn(Section) -> Result<Range<u64>>,
        bytes: &[u8],
    ) -> Result<Self> {
        let mut reader = Reader::new("directory of an attribute", bytes);
        let (entries, lists) = (
            locate_section(Section::Dictionary)?,
            locate_section(Section::Lists)?,
        );
        let dictionary = Dictionary::decode(&mut reader, entries, lists)?;
        let is_positive = width == Width::Single && reader.u8()? == 1;
        reader.end()?;
        Ok(Self {
            n_rows,
            dictionary,
            width,
            is_positive,
        })
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.dictionary.memory_bytes()
    }
}
