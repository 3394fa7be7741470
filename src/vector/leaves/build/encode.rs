//! The passes that write the leaves, each a run of them.

use std::ops::Range;

use super::model::Model;
use super::plan::Plan;
use crate::executor::RangeExecutor;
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
    /// Starts with the leaf `first_leaf`, and takes as many more as fit `max_bytes`.
    pub(super) fn new(directory: &Directory, first_leaf: u32, max_bytes: u64) -> Self {
        let start = directory.range(first_leaf).start;
        let fits = |leaf: &u32| directory.range(*leaf).end - start <= max_bytes;
        let further_leaves = (first_leaf + 1..=directory.outlier_leaf()).take_while(fits);
        let leaves = first_leaf..first_leaf + 1 + further_leaves.count() as u32;
        let entries_before = |leaf: u32| {
            (directory.first_blocks[leaf as usize] - directory.first_blocks[first_leaf as usize])
                as usize
                * BLOCK_ROWS
        };
        Self {
            cursors: leaves.clone().map(entries_before).collect(),
            bytes: Vec::new(),
            leaves,
        }
    }

    /// Writes the entries of `rows`, which begin at the ordinal `first_ordinal`.
    pub(super) fn push(
        &mut self,
        model: &Model,
        plan: &Plan,
        first_ordinal: usize,
        rows: &[u32],
        vectors: &[f32],
        executor: &impl RangeExecutor,
    ) {
        let (dims, padded_dims) = (model.space.dims(), model.space.padded_dims());
        if first_ordinal == 0 {
            // Not earlier, when the caller still holds the previous run.
            let [start, end] = [self.leaves.start, self.leaves.end]
                .map(|leaf| plan.directory.first_blocks[leaf as usize]);
            self.bytes = empty_blocks((end - start) as usize, padded_dims);
        }
        let (run, zero) = (&self.leaves, vec![0.0; padded_dims]);
        let leaves = |index: usize| {
            plan.leaves(first_ordinal + index)
                .filter(|leaf| run.contains(leaf))
        };
        let centroid = |leaf| {
            if leaf == plan.directory.outlier_leaf() {
                &zero
            } else {
                model.clustering.point(leaf)
            }
        };
        let task_outputs = executor.run(rows.len(), |task_rows| {
            let (mut placed, mut codes, mut encoder) =
                (zero.clone(), Vec::new(), ScanEncoder::new(&zero));
            for index in task_rows.filter(|index| leaves(*index).next().is_some()) {
                model
                    .space
                    .place(&vectors[index * dims..][..dims], &mut placed);
                let offset = model.space.distance_offset(&placed);
                leaves(index)
                    .for_each(|leaf| encoder.append(centroid(leaf), &placed, offset, &mut codes));
            }
            codes
        });
        let codes = task_outputs
            .iter()
            .flat_map(|codes| codes.chunks_exact(scan_code_bytes(padded_dims)));
        let entries = rows
            .iter()
            .enumerate()
            .flat_map(|(index, row)| leaves(index).map(|leaf| (leaf, *row)));
        let size = block_bytes(padded_dims);
        for ((leaf, row), code) in entries.zip(codes) {
            let cursor = &mut self.cursors[(leaf - run.start) as usize];
            let block = &mut self.bytes[*cursor / BLOCK_ROWS * size..][..size];
            put_entry(block, *cursor % BLOCK_ROWS, code, row);
            *cursor += 1;
        }
    }
}
