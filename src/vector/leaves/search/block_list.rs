//! A list of blocks that needs no directory: each has its own centroid. It suits a few hundred thousand rows that are scanned whole.

use super::shortlist::{Hit, Shortlist};
use crate::clustering::kmeans::chosen_rows;
use crate::clustering::outliers;
use crate::ivf::deviations;
use crate::kernel;
use crate::leaves::block::{self, block_bytes, empty_blocks, put_entry};
use crate::leaves::order::order;
use crate::rabitq::{
    BLOCK_ROWS, CodeQuery, ROUNDING, RowCodeBits, ScanEncoder, Space, scaled_to, scan_error, snap,
};

/// The share of the usual error bound. A scan of all blocks misses none, so quantization may use more of the miss rate.
const DEVIATIONS_SHARE: f32 = 0.86;

/// The size of a listed block: an 8-bit code of its centroid, around zero, and a block of a leaf.
pub fn listed_block_bytes(space: &Space) -> usize {
    RowCodeBits::Eight.row_bytes(space.padded_dims()) + block_bytes(space.padded_dims())
}

/// Appends a block for every 64 of `rows`, in which similar ones lie together. `vectors` is `[rows, dims]`.
///
/// # Panics
/// If the lengths do not agree.
pub fn append_blocks(space: &Space, rows: &[u32], vectors: &[f32], list: &mut Vec<u8>) {
    assert_eq!(
        vectors.len(),
        rows.len() * space.dims(),
        "a vector for each row"
    );
    let dims = space.padded_dims();
    let (zero, mut placed, mut code) = (vec![0.0; dims], vec![0.0; rows.len() * dims], Vec::new());
    for (vector, placed) in vectors
        .chunks_exact(space.dims())
        .zip(placed.chunks_exact_mut(dims))
    {
        space.place(vector, placed);
    }
    for members in order(&placed, dims, BLOCK_ROWS).chunks(BLOCK_ROWS) {
        let points = chosen_rows(&placed, dims, members)
            .collect::<Vec<_>>()
            .concat();
        let (mut centroid, mut block) = (outliers::mean(&points, dims), empty_blocks(1, dims));
        snap(&zero, &mut centroid, RowCodeBits::Eight, list);
        let mut encoder = ScanEncoder::new(&centroid);
        for (position, (point, member)) in points.chunks_exact(dims).zip(members).enumerate() {
            code.clear();
            encoder.append(&centroid, point, space.distance_offset(point), &mut code);
            put_entry(&mut block, position, &code, rows[*member as usize]);
        }
        list.extend(block);
    }
}

/// A search without I/O in lists of different rows, each with a space of its own.
#[derive(Debug)]
pub struct BlockSearch {
    vector: Vec<f32>,
    deviations: f32,
    shortlist: Shortlist,
    n_codes: u64,
}

impl BlockSearch {
    /// Starts a search for the `k` rows nearest to `vector`. Under dot product `query_norm` is about that of the longest rows, and
    /// otherwise 0.
    pub fn new(vector: &[f32], query_norm: f32, k: usize, miss_rate: f64) -> Self {
        let miss_rate = miss_rate.max(super::MIN_MISS_RATE);
        Self {
            vector: scaled_to(query_norm, vector),
            deviations: DEVIATIONS_SHARE * deviations(miss_rate),
            shortlist: Shortlist::new(k, miss_rate),
            n_codes: 0,
        }
    }

    /// Scans runs of whole blocks from the list with the number `list`. Returns the number of codes.
    pub fn scan<'a>(
        &mut self,
        list: u32,
        space: &Space,
        runs: impl Iterator<Item = &'a [u8]>,
        mut is_match: impl FnMut(u32) -> bool,
    ) -> u64 {
        let query = CodeQuery::new(space, &self.vector).with_deviations(self.deviations);
        let query = query.without_row_codes(space);
        let norm_squared = kernel::norm_squared(query.placed());
        let code_bytes = RowCodeBits::Eight.row_bytes(space.padded_dims());
        let (mut estimates, mut n_codes) = ([0.0; BLOCK_ROWS], 0);
        let mut blocks = runs
            .flat_map(|run| run.chunks_exact(listed_block_bytes(space)))
            .peekable();
        while let Some(bytes) = blocks.next() {
            let (codes, rows) = block::split(&bytes[code_bytes..]);
            let (next_codes, _) = block::split(&blocks.peek().unwrap_or(&bytes)[code_bytes..]);
            let centroid_distance = query.distance(&bytes[..code_bytes], norm_squared).max(0.0);
            let threshold = self.shortlist.threshold();
            let survivors = query.scan(
                codes,
                next_codes,
                centroid_distance,
                threshold,
                &mut estimates,
            );
            let distance_from = |other: &CodeQuery| {
                other.distance(&bytes[..code_bytes], kernel::norm_squared(other.placed()))
            };
            let mut error_scale = query.error_scale(centroid_distance);
            if survivors != 0
                && let Some(correction) = query.correction(centroid_distance, distance_from)
            {
                correction.apply(codes, &mut estimates);
                error_scale = correction.error_scale;
            }
            let margin_scale = query.deviations() * error_scale;
            for position in kernel::ones(survivors) {
                let hit = Hit {
                    index: list,
                    row: u32::from_le_bytes(rows[position]),
                    distance: estimates[position] + centroid_distance,
                    margin: margin_scale * scan_error(codes, position)
                        + 2.0 * ROUNDING * centroid_distance,
                    rank: 0,
                };
                self.shortlist.offer(hit, &mut is_match);
            }
            n_codes += BLOCK_ROWS as u64;
        }
        self.n_codes += n_codes;
        self.shortlist.widen(self.n_codes);
        n_codes
    }

    /// Returns the list and the number of each row to rerank by exact distance, likeliest first.
    pub fn finish(self) -> Vec<(usize, u32)> {
        self.shortlist.into_candidates()
    }
}
