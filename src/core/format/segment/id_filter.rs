//! The Bloom filter of a segment's ids.
//!
//! Format: `docs/format/segment.md`.

use xxhash_rust::xxh3::xxh3_64;

use super::sums::SUM_BLOCK_BYTES;
use crate::error::Result;
use crate::format::frame::{Cursor, corrupt};
use crate::types::{DocId, FooterRef};

/// Bloom filter bits per id.
const FILTER_BITS: u64 = 10;
/// Size of a filter block: eight words, in each of which an id sets one bit.
const FILTER_BLOCK_BYTES: usize = 32;
/// Odd multipliers that spread one hash over the eight words.
const SALTS: [u32; 8] = [
    0x47b6_137b,
    0x4497_4d91,
    0x8824_ad5b,
    0xa2b7_289d,
    0x7054_95c7,
    0x2df1_424b,
    0x9efc_4947,
    0x5c6b_fb31,
];

/// Passes an id's hashed and stored form to a closure. Numbers are big-endian, so that all ids sort bytewise.
pub(super) fn with_bytes<T>(id: &DocId, consume: impl FnOnce(&[u8]) -> T) -> T {
    match id {
        DocId::Uint(id) => consume(&id.to_be_bytes()),
        DocId::Uuid(id) => consume(id.as_bytes()),
        DocId::String(id) => consume(id.as_bytes()),
    }
}

/// A split-block Bloom filter of all ids of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdFilter {
    words: Vec<[u32; 8]>,
}

impl IdFilter {
    pub(super) fn new(ids: u64) -> Self {
        let blocks = filter_bytes(ids) / FILTER_BLOCK_BYTES as u64;
        Self {
            words: vec![[0; 8]; usize::try_from(blocks).unwrap_or(usize::MAX)],
        }
    }

    /// A filter that admits every id.
    pub(super) fn open() -> Self {
        Self {
            words: vec![[u32::MAX; 8]],
        }
    }

    /// The size.
    pub fn memory_bytes(&self) -> usize {
        self.words.len() * FILTER_BLOCK_BYTES
    }

    fn block(&self, hash: u64) -> usize {
        // The upper half picks the block, the lower half the bits in it. Fits: the product is below the
        // number of blocks, times 2^32.
        (((hash >> 32) * self.words.len() as u64) >> 32) as usize
    }

    pub(super) fn insert(&mut self, id: &[u8]) {
        let hash = xxh3_64(id);
        let block_index = self.block(hash);
        if let Some(block) = self.words.get_mut(block_index) {
            for (word, mask) in block.iter_mut().zip(masks(hash)) {
                *word |= mask;
            }
        }
    }

    /// Whether an id may be in the segment; there are no false negatives.
    pub fn may_contain(&self, id: &DocId) -> bool {
        let hash = with_bytes(id, xxh3_64);
        self.words.get(self.block(hash)).is_none_or(|block| {
            block
                .iter()
                .zip(masks(hash))
                .all(|(word, mask)| word & mask != 0)
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let words = self.words.iter().flatten();
        words.flat_map(|word| word.to_le_bytes()).collect()
    }

    /// Decodes a filter of the index file `key`. Errors: `Corrupted`.
    pub fn decode(key: &str, part: &[u8]) -> Result<Self> {
        let is_valid = !part.is_empty() && part.len().is_multiple_of(FILTER_BLOCK_BYTES);
        if !is_valid {
            return Err(corrupt(key, "id filter", "blocks of 32 bytes", part.len()));
        }
        let mut cursor = Cursor::new(key, part);
        let mut words = vec![[0; 8]; part.len() / FILTER_BLOCK_BYTES];
        for word in words.iter_mut().flatten() {
            *word = cursor.u32()?;
        }
        Ok(Self { words })
    }
}

fn filter_bytes(n_ids: u64) -> u64 {
    let n_bytes = n_ids.saturating_mul(FILTER_BITS).max(1).div_ceil(8);
    n_bytes.next_multiple_of(FILTER_BLOCK_BYTES as u64)
}

/// The bytes before the footer of a segment of `n_rows` that hold its id filter, from a checksummed block on; 0 if the footer does.
/// Writers leave it out only of a footer that is then the smaller of the two.
pub fn id_filter_lead(n_rows: u64, footer: FooterRef) -> u64 {
    let (n_bytes, block_bytes) = (filter_bytes(n_rows), SUM_BLOCK_BYTES as u64);
    match footer.bytes < n_bytes {
        true => footer.offset - footer.offset.saturating_sub(n_bytes) / block_bytes * block_bytes,
        false => 0,
    }
}

fn masks(hash: u64) -> impl Iterator<Item = u32> {
    let low = hash as u32;
    SALTS
        .into_iter()
        .map(move |salt| 1 << (low.wrapping_mul(salt) >> 27))
}
