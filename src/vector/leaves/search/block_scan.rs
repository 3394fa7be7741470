//! The scan of one block of 1-bit codes, wherever the block lies: in a leaf, in a list, or in a cluster of a segment.

use super::shortlist::{Cutoffs, Hit};
use crate::kernel::{self, prefetch};
use crate::leaves::block;
use crate::rabitq::{BLOCK_ROWS, CodeQuery, Correction, ROUNDING, scan_error};

/// The codes of up to 64 entries around one centroid, and their rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct CodeBlock<'a> {
    pub(super) codes: &'a [u8],
    pub(super) rows: &'a [[u8; 4]],
}

impl<'a> CodeBlock<'a> {
    /// A block as a leaf stores it.
    #[inline]
    pub(super) fn stored(bytes: &'a [u8]) -> Self {
        let (codes, rows) = block::split(bytes);
        Self { codes, rows }
    }
}

/// A block to scan, with the probe of its centroid.
#[derive(Clone, Copy)]
pub(super) struct ProbedBlock<'a> {
    pub(super) block: CodeBlock<'a>,
    /// The position of its index among those of the search.
    pub(super) index: u32,
    pub(super) rank: u32,
    pub(super) centroid_distance: f32,
}

impl<'a> ProbedBlock<'a> {
    /// Scans the block, and prefetches the next. Returns the entries that pass either cutoff, which is all of them and the padding
    /// while there are no cutoffs. `correction` may give them finer estimates.
    #[inline(always)]
    pub(super) fn hits<'c, C: FnOnce() -> Option<Correction<'c>>>(
        self,
        query: &CodeQuery,
        next_block: CodeBlock<'_>,
        cutoffs: Cutoffs,
        correction: C,
        estimates: &'a mut [f32; BLOCK_ROWS],
    ) -> impl Iterator<Item = Hit> + use<'a, 'c, C> {
        prefetch(next_block.rows);
        let CodeBlock { codes, rows } = self.block;
        let centroid_distance = self.centroid_distance;
        let survivors = query.scan(
            codes,
            next_block.codes,
            centroid_distance,
            cutoffs.threshold,
            estimates,
        );
        let witnesses = kernel::at_most(estimates, cutoffs.witness_distance - centroid_distance);
        let mut error_scale = query.error_scale(centroid_distance);
        if survivors != 0
            && let Some(correction) = correction()
        {
            correction.apply(codes, estimates);
            error_scale = correction.error_scale;
        }
        let margin_scale = query.deviations() * error_scale;
        kernel::ones(survivors | witnesses).filter_map(move |position| {
            Some(Hit {
                index: self.index,
                row: u32::from_le_bytes(*rows.get(position)?),
                distance: estimates[position] + centroid_distance,
                margin: margin_scale * scan_error(codes, position)
                    + 2.0 * ROUNDING * centroid_distance,
                rank: self.rank,
            })
        })
    }
}
