//! The merge of an index's leaves with those of rows that are appended to it. It copies codes, and needs no vectors.

use std::sync::Arc;

use super::block::{block_bytes, copy_entry, empty_blocks, entries};
use super::directory::Directory;
use crate::rabitq::BLOCK_ROWS;

/// Writes the leaves of a grown index, in order.
///
/// ```text
/// for each leaf that Builder::appending_to writes {
///     merger.push(the bytes of merger.base_leaf(..), its own bytes, ..)
/// }
/// merger.finish(the builder's directory, ..)
/// ```
#[derive(Debug)]
pub struct LeafMerger {
    base: Arc<Directory>,
    /// The first block of each merged leaf, followed by the number of blocks.
    first_blocks: Vec<u32>,
    empty_block: Vec<u8>,
}

impl LeafMerger {
    /// Starts a merge into `base`.
    pub fn new(base: Arc<Directory>) -> Self {
        Self {
            empty_block: empty_blocks(1, base.centroids.dims),
            base,
            first_blocks: vec![0],
        }
    }

    /// The leaf of the base that has the same centroid as a leaf of the `appended` rows; `None` for an added centroid.
    pub fn base_leaf(&self, appended: &Directory, leaf: u32) -> Option<u32> {
        if leaf == appended.outlier_leaf() {
            return Some(self.base.outlier_leaf());
        }
        (leaf < self.base.outlier_leaf()).then_some(leaf)
    }

    /// Appends the next leaf to `merged`. `renumber` gives the new number of a row of the base, or `None` to drop its entry.
    pub fn push(
        &mut self,
        base_leaf: &[u8],
        appended_leaf: &[u8],
        renumber: impl Fn(u32) -> Option<u32>,
        merged: &mut Vec<u8>,
    ) {
        let (size, mut n_entries) = (block_bytes(self.base.centroids.dims), 0);
        let kept = entries(base_leaf, size).filter_map(|(code, row)| Some((code, renumber(row)?)));
        for (code, row) in kept.chain(entries(appended_leaf, size)) {
            if n_entries % BLOCK_ROWS == 0 {
                merged.extend_from_slice(&self.empty_block);
            }
            let last_block = merged.len() - size;
            copy_entry(&mut merged[last_block..], n_entries % BLOCK_ROWS, code, row);
            n_entries += 1;
        }
        let start = self.first_blocks[self.first_blocks.len() - 1];
        self.first_blocks
            .push(start + n_entries.div_ceil(BLOCK_ROWS) as u32);
    }

    /// Returns the directory of the merged leaves, which hold `n_rows` distinct rows.
    ///
    /// # Panics
    /// If the leaves of `appended` were not all pushed.
    pub fn finish(self, appended: Directory, n_rows: u32) -> Directory {
        assert_eq!(
            self.first_blocks.len(),
            appended.first_blocks.len(),
            "every leaf is merged"
        );
        Directory {
            rows: n_rows,
            first_blocks: self.first_blocks,
            ..appended
        }
    }
}
