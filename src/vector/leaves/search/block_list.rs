//! A list of blocks that needs no tree: each block has its own centroid. It suits a few hundred thousand rows that are scanned whole.

use super::block_scan::{CodeBlock, ProbedBlock};
use super::shortlist::{Cutoffs, Hit, Shortlist};
use super::sign_list::score_signs;
use crate::clustering::kmeans::chosen_rows;
use crate::clustering::outliers;
use crate::ivf::{Clusters, deviations};
use crate::kernel;
use crate::leaves::block::{block_bytes, empty_blocks, put_entry};
use crate::leaves::order::order;
use crate::rabitq::{
    BLOCK_ROWS, CodeQuery, RowCodeBits, ScanEncoder, Space, scaled_to, scan_bytes, snap,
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
    let placed = space.place_all(vectors);
    let zero = vec![0.0; dims];
    let mut code = Vec::new();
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

/// A block that names its centroid.
#[derive(Debug, Clone, Copy)]
pub struct ListedBlock<'a> {
    centroid: Centroid<'a>,
    pub(super) block: CodeBlock<'a>,
}

#[derive(Debug, Clone, Copy)]
enum Centroid<'a> {
    /// An 8-bit code around zero.
    Code(&'a [u8]),
    Point(&'a [f32]),
}

impl Centroid<'_> {
    /// The squared distance from a query with this squared norm.
    #[inline]
    fn distance(self, query: &CodeQuery, norm_squared: f32) -> f32 {
        match self {
            Self::Code(code) => query.distance(code, norm_squared).max(0.0),
            Self::Point(point) => kernel::distance_squared(query.placed(), point),
        }
    }
}

impl<'a> ListedBlock<'a> {
    /// The blocks in some of the bytes that [`append_blocks`] wrote.
    pub fn all_of_list(space: &Space, bytes: &'a [u8]) -> impl Iterator<Item = Self> + use<'a> {
        let code_bytes = RowCodeBits::Eight.row_bytes(space.padded_dims());
        bytes
            .chunks_exact(listed_block_bytes(space))
            .map(move |bytes| Self {
                centroid: Centroid::Code(&bytes[..code_bytes]),
                block: CodeBlock::stored(&bytes[code_bytes..]),
            })
    }

    /// The blocks of a cluster, given its scan codes and the row in each of its slots.
    pub fn all_of_cluster(
        clusters: &'a Clusters,
        cluster: usize,
        (codes, rows): (&'a [u8], &'a [u8]),
    ) -> impl Iterator<Item = Self> {
        let centroid = clusters.centroid(cluster);
        let blocks = codes.chunks_exact(scan_bytes(BLOCK_ROWS, centroid.len()));
        blocks
            .zip(rows.as_chunks().0.chunks(BLOCK_ROWS))
            .map(|(codes, rows)| Self {
                centroid: Centroid::Point(centroid),
                block: CodeBlock { codes, rows },
            })
    }
}

/// Visits the entries of `blocks` that may be within `threshold`. `visit` returns the threshold for later ones. Returns the number of codes.
#[inline]
pub(super) fn scan_listed<'a>(
    query: &CodeQuery,
    blocks: impl Iterator<Item = ListedBlock<'a>>,
    mut threshold: f32,
    mut visit: impl FnMut(Hit) -> f32,
) -> u64 {
    let norm_squared = kernel::norm_squared(query.placed());
    let mut estimates = [0.0; BLOCK_ROWS];
    let mut n_codes = 0;
    let mut blocks = blocks.peekable();
    while let Some(ListedBlock { centroid, block }) = blocks.next() {
        let mut next_block = block;
        if let Some(next) = blocks.peek() {
            next_block = next.block;
            if let Centroid::Code(code) = next.centroid {
                kernel::prefetch(code);
            }
        }
        let centroid_distance = centroid.distance(query, norm_squared);
        let probed = ProbedBlock {
            block,
            index: 0,
            rank: 0,
            centroid_distance,
        };
        let cutoffs = Cutoffs {
            threshold,
            witness_distance: f32::NEG_INFINITY,
        };
        let distance_from =
            |other: &CodeQuery| centroid.distance(other, kernel::norm_squared(other.placed()));
        let correction = || query.correction(centroid_distance, distance_from);
        for hit in probed.hits(query, next_block, cutoffs, correction, &mut estimates) {
            // The padding has no finite estimate.
            if hit.distance.is_finite() {
                threshold = visit(hit);
            }
        }
        n_codes += block.rows.len() as u64;
    }
    n_codes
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

    /// Scans blocks of the list with the number `list`. Returns the number of codes.
    pub fn scan<'a>(
        &mut self,
        list: u32,
        space: &Space,
        blocks: impl Iterator<Item = ListedBlock<'a>>,
        mut is_match: impl FnMut(u32) -> bool,
    ) -> u64 {
        let query = CodeQuery::new(space, &self.vector).with_deviations(self.deviations);
        let query = query.without_row_codes(space);
        let n_codes = scan_listed(&query, blocks, self.shortlist.threshold(), |hit| {
            self.shortlist
                .offer(Hit { index: list, ..hit }, &mut is_match);
            self.shortlist.threshold()
        });
        self.n_codes += n_codes;
        self.shortlist.widen(self.n_codes);
        n_codes
    }

    /// Scores matching rows of the list with the number `list`, given with their codes from [`super::encode_sign_list`].
    pub fn score(&mut self, list: u32, space: &Space, centroids: &[u8], rows: &mut [(u32, &[u8])]) {
        self.n_codes += rows.len() as u64;
        self.shortlist.widen(self.n_codes);
        let query = (&self.vector[..], self.deviations);
        score_signs(space, query, centroids, rows, |hit| {
            self.shortlist
                .offer(Hit { index: list, ..hit }, &mut |_| true);
        });
    }

    /// Returns the list and the number of each row to rerank by exact distance, likeliest first.
    pub fn finish(self) -> Vec<(usize, u32)> {
        self.shortlist.into_candidates()
    }
}
