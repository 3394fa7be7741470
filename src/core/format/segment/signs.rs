//! The signs of a vector attribute in the order of the rows, which a search under a narrow filter fetches from a remote store.
//!
//! Format: `docs/format/vectors.md`.

use std::ops::Range;

use super::space::{decode_space, encode_space};
use crate::error::Result;
use crate::format::frame::{Cursor, corrupt};
use crate::vector::leaves::{sign_centroid_bytes, sign_code_bytes};
use crate::vector::rabitq::Space;

/// With fewer bytes of signs, a segment's scan codes take hardly longer to fetch.
const LISTED_BYTES_MIN: u64 = 512 << 10;
/// The bytes of codes that are read and cached together.
const PIECE_BYTES: usize = 64 << 10;

/// Whether a segment with so many vectors gets a list.
pub(super) fn has_sign_list(n_vectors: u64, padded_dims: usize) -> bool {
    n_vectors * padded_dims as u64 / 8 >= LISTED_BYTES_MIN
}

/// The directory of the list in one segment.
#[derive(Debug)]
pub struct SignList {
    /// The space of the codes.
    pub space: Space,
    /// Under dot product, the norm that queries are scaled to; otherwise 0.
    pub query_norm: f32,
    /// The range of the centroids in the index file.
    pub centroids: Range<u64>,
    /// The range of the codes, which follow the centroids.
    pub codes: Range<u64>,
}

impl SignList {
    /// The size of one code.
    pub fn code_bytes(&self) -> usize {
        sign_code_bytes(self.space.metric(), self.space.padded_dims())
    }

    /// The number of codes in each piece but the last.
    pub fn piece_codes(&self) -> usize {
        PIECE_BYTES.div_ceil(self.code_bytes())
    }

    /// The range of a piece in the index file.
    pub fn piece(&self, number: usize) -> Range<u64> {
        let piece_bytes = (self.piece_codes() * self.code_bytes()) as u64;
        let start = self.codes.start + number as u64 * piece_bytes;
        start..self.codes.end.min(start + piece_bytes)
    }

    pub(super) fn encode_directory(space: &Space, query_norm: f32, n_centroids: usize) -> Vec<u8> {
        let mut directory = encode_space(space, query_norm);
        directory.extend((n_centroids as u32).to_le_bytes());
        directory
    }

    /// Decodes the directory of the list in `section`. Errors: `Corrupted` naming `key`.
    pub(super) fn decode(
        key: &str,
        (dims, n_vectors): (u32, u32),
        section: Range<u64>,
        bytes: &[u8],
    ) -> Result<Self> {
        let mut cursor = Cursor::new(key, bytes);
        let (space, query_norm) = decode_space(&mut cursor, dims)?;
        let padded_dims = space.padded_dims();
        let centroid_bytes = u64::from(cursor.u32()?) * sign_centroid_bytes(padded_dims) as u64;
        let code_bytes = u64::from(n_vectors) * sign_code_bytes(space.metric(), padded_dims) as u64;
        let expected = centroid_bytes + code_bytes;
        let found = section.end - section.start;
        if expected != found {
            return Err(corrupt(key, "bytes of signs", expected, found));
        }
        Ok(Self {
            space,
            query_norm,
            centroids: section.start..section.start + centroid_bytes,
            codes: section.start + centroid_bytes..section.end,
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        4 * size_of_val(self.space.origin())
    }
}
