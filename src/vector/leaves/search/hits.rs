//! The scan of leaves apart from their search, for example on the server that holds them.
//!
//! The cutoffs of a search only shrink. So the entries that pass its cutoffs now include all that it will accept later, whatever its
//! filter. Offered in their order, they have the effect of the leaf itself.

use super::shortlist::{Cutoffs, Hit};
use crate::kernel::codes::DIMS_STEP;
use crate::kernel::{self, prefetch};
use crate::leaves::block::{self, block_bytes};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, ROUNDING, scan_error};

/// An encoded hit: its row, its estimated distance and its margin, each in four little-endian bytes.
const HIT_BYTES: usize = 12;

/// The bytes that a search is given for a leaf.
#[derive(Debug, Clone, Copy)]
pub enum LeafData<B> {
    /// The leaf as it is stored.
    Codes(B),
    /// The output of [`HitFinder::append_hits`].
    Hits(B),
}

impl<B: AsRef<[u8]>> LeafData<B> {
    /// Borrows the bytes.
    pub fn as_slice(&self) -> LeafData<&[u8]> {
        match self {
            Self::Codes(bytes) => LeafData::Codes(bytes.as_ref()),
            Self::Hits(bytes) => LeafData::Hits(bytes.as_ref()),
        }
    }
}

impl<'a> From<&'a [u8]> for LeafData<&'a [u8]> {
    fn from(codes: &'a [u8]) -> Self {
        Self::Codes(codes)
    }
}

/// The state of a search that the scan of a leaf needs. It needs no directory.
#[derive(Debug, Clone)]
pub struct HitQuery {
    /// The query in the space of the index.
    pub placed: Vec<f32>,
    /// The error bound of an estimate, in standard deviations.
    pub deviations: f32,
    /// The distances that a hit must reach.
    pub cutoffs: Cutoffs,
}

/// Finds the entries of leaves that a search may accept.
#[derive(Debug)]
pub struct HitFinder {
    query: CodeQuery,
    cutoffs: Cutoffs,
}

impl HitFinder {
    /// Prepares the scans. Returns `None` if the query is not one for vectors of `dims` components.
    pub fn new(query: HitQuery, dims: usize) -> Option<Self> {
        (query.placed.len() == dims.next_multiple_of(DIMS_STEP)).then(|| Self {
            query: CodeQuery::placed_at(query.placed).with_deviations(query.deviations),
            cutoffs: query.cutoffs,
        })
    }

    /// Appends the hits of a leaf whose centroid is `centroid_distance` from the query.
    pub fn append_hits(&self, leaf: &[u8], centroid_distance: f32, hits: &mut Vec<u8>) {
        let mut estimates = [0.0; BLOCK_ROWS];
        let size = block_bytes(self.query.placed().len());
        let mut blocks = leaf.chunks_exact(size).peekable();
        while let Some(bytes) = blocks.next() {
            let block = ProbedBlock {
                bytes,
                index: 0,
                rank: 0,
                centroid_distance,
            };
            let next_bytes = blocks.peek().unwrap_or(&bytes);
            let block_hits = block.hits(&self.query, next_bytes, self.cutoffs, &mut estimates);
            // Without cutoffs, the padding of a block passes too.
            for hit in block_hits.filter(|hit| hit.distance.is_finite()) {
                let fields = [hit.row, hit.distance.to_bits(), hit.margin.to_bits()];
                hits.extend_from_slice(fields.map(u32::to_le_bytes).as_flattened());
            }
        }
    }
}

/// Decodes the hits of the leaf with a rank in an index.
pub(super) fn decode(bytes: &[u8], index: u32, rank: u32) -> impl Iterator<Item = Hit> {
    let (hits, _) = bytes.as_chunks::<HIT_BYTES>();
    hits.iter().map(move |hit| {
        let (fields, _) = hit.as_chunks();
        Hit {
            index,
            row: u32::from_le_bytes(fields[0]),
            distance: f32::from_le_bytes(fields[1]),
            margin: f32::from_le_bytes(fields[2]),
            rank,
        }
    })
}

/// A block to scan, with the probe of its leaf.
#[derive(Clone, Copy)]
pub(super) struct ProbedBlock<'a> {
    pub(super) bytes: &'a [u8],
    /// The position of its index among those of the search.
    pub(super) index: u32,
    pub(super) rank: u32,
    pub(super) centroid_distance: f32,
}

impl<'a> ProbedBlock<'a> {
    /// Scans the block, and prefetches the next. Returns the entries that pass either cutoff.
    #[inline(always)]
    pub(super) fn hits(
        self,
        query: &CodeQuery,
        next_bytes: &[u8],
        cutoffs: Cutoffs,
        estimates: &'a mut [f32; BLOCK_ROWS],
    ) -> impl Iterator<Item = Hit> + use<'a> {
        let (next_codes, next_rows) = block::split(next_bytes);
        prefetch(next_rows);
        let (codes, rows) = block::split(self.bytes);
        let centroid_distance = self.centroid_distance;
        let survivors = query.scan(
            codes,
            next_codes,
            centroid_distance,
            cutoffs.threshold,
            estimates,
        );
        let witnesses = kernel::at_most(estimates, cutoffs.witness_distance - centroid_distance);
        let margin_scale = query.deviations() * query.error_scale(centroid_distance);
        kernel::ones(survivors | witnesses).map(move |position| Hit {
            index: self.index,
            row: u32::from_le_bytes(rows[position]),
            distance: estimates[position] + centroid_distance,
            margin: margin_scale * scan_error(codes, position) + 2.0 * ROUNDING * centroid_distance,
            rank: self.rank,
        })
    }
}
