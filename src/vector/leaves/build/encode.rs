//! The passes that write the leaves, each a run of them.

use std::ops::Range;

use super::model::Model;
use super::plan::Plan;
use crate::ivf::build::RangeExecutor;
use crate::leaves::block::{block_bytes, empty_blocks, put_entry};
use crate::leaves::directory::Directory;
use crate::rabitq::{BLOCK_ROWS, ScanEncoder, scan_code_bytes};

/// A run of leaves, filled as rows arrive.
#[derive(Debug)]
pub(super) struct LeafWriter {
    pub(super) leaves: Range<u32>,
    /// The position of each leaf's next entry, counted from the first block of the run.
    cursors: Vec<usize>,
    pub(super) bytes: Vec<u8>,
}

impl LeafWriter {
    /// Starts with the leaf `first`, and takes as many more as fit `max_bytes`.
    pub(super) fn new(directory: &Directory, first: u32, max_bytes: u64) -> Self {
        let start = directory.range(first).start;
        let fits = |leaf: &u32| directory.range(*leaf).end - start <= max_bytes;
        let further = (first + 1..=directory.outlier_leaf()).take_while(fits);
        let leaves = first..first + 1 + further.count() as u32;
        let entries_before = |leaf: u32| {
            (directory.first_blocks[leaf as usize] - directory.first_blocks[first as usize])
                as usize
                * BLOCK_ROWS
        };
        Self {
            cursors: leaves.clone().map(entries_before).collect(),
            bytes: Vec::new(),
            leaves,
        }
    }

    /// Writes the entries of `rows`, which begin at the ordinal `first`.
    pub(super) fn push(
        &mut self,
        model: &Model,
        plan: &Plan,
        first: usize,
        rows: &[u32],
        vectors: &[f32],
        executor: &impl RangeExecutor,
    ) {
        let (dims, padded_dims) = (model.space.dims(), model.space.padded_dims());
        if first == 0 {
            // Not earlier, when the caller still holds the previous run.
            let [start, end] = [self.leaves.start, self.leaves.end]
                .map(|leaf| plan.directory.first_blocks[leaf as usize]);
            self.bytes = empty_blocks((end - start) as usize, padded_dims);
        }
        let (run, zero) = (&self.leaves, vec![0.0; padded_dims]);
        let leaves = |at: usize| plan.leaves(first + at).filter(|leaf| run.contains(leaf));
        let centroid = |leaf| {
            if leaf == plan.directory.outlier_leaf() {
                &zero
            } else {
                model.clustering.point(leaf)
            }
        };
        let parts = executor.run(rows.len(), |part| {
            let (mut placed, mut codes, mut encoder) =
                (zero.clone(), Vec::new(), ScanEncoder::new(&zero));
            for at in part.filter(|at| leaves(*at).next().is_some()) {
                model
                    .space
                    .place(&vectors[at * dims..][..dims], &mut placed);
                let offset = model.space.distance_offset(&placed);
                leaves(at)
                    .for_each(|leaf| encoder.append(centroid(leaf), &placed, offset, &mut codes));
            }
            codes
        });
        let codes = parts
            .iter()
            .flat_map(|codes| codes.chunks_exact(scan_code_bytes(padded_dims)));
        let entries = rows
            .iter()
            .enumerate()
            .flat_map(|(at, row)| leaves(at).map(|leaf| (leaf, *row)));
        let size = block_bytes(padded_dims);
        for ((leaf, row), code) in entries.zip(codes) {
            let cursor = &mut self.cursors[(leaf - run.start) as usize];
            let block = &mut self.bytes[*cursor / BLOCK_ROWS * size..][..size];
            put_entry(block, *cursor % BLOCK_ROWS, code, row);
            *cursor += 1;
        }
    }
}
