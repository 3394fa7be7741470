//! The scan of leaves apart from their search, for example on the server that holds them.
//!
//! The cutoffs of a search only shrink. So the entries that pass its cutoffs now include all that it will accept later, whatever its
//! filter. Offered in their order, they have the effect of the leaf itself.

use super::block_scan::{CodeBlock, ProbedBlock};
use super::shortlist::{Cutoffs, Hit};
use crate::kernel::codes::DIMS_STEP;
use crate::leaves::block::block_bytes;
use crate::rabitq::{BLOCK_ROWS, CodeQuery};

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

/// The state of a search that the scan of a leaf needs. The scan needs no centroids.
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
        let mut blocks = leaf.chunks_exact(size).map(CodeBlock::stored).peekable();
        while let Some(block) = blocks.next() {
            let probed = ProbedBlock {
                block,
                index: 0,
                rank: 0,
                centroid_distance,
            };
            let next_block = *blocks.peek().unwrap_or(&block);
            let block_hits = probed.hits(
                &self.query,
                next_block,
                self.cutoffs,
                || None,
                &mut estimates,
            );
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
