//! The two forms of a leaf index, as a search and its caller see them.

use std::ops::Range;
use std::sync::Arc;

use super::block::block_bytes;
use super::directory::{Directory, SPREAD_BIAS};
use super::stop;
use super::tree::Tree;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::rabitq::{BLOCK_ROWS, Space};
use crate::types::DistanceMetric;

/// The codes that a typical search must scan for its index to count as unselective. A shorter scan is cheap in any case.
const UNSELECTIVE_CODES_MIN: usize = 40_000;
/// The probes of a slow index: more than this many, and than so many times the root of its leaves.
const SLOW_PROBES_MIN: usize = 200;
const SLOW_PROBES_FACTOR: usize = 2;

/// A leaf index.
#[derive(Debug, Clone)]
pub enum LeafIndex {
    /// An index whose centroids are all at hand.
    Whole(Arc<Directory>),
    /// An index whose centroids are loaded as searches need them.
    Tree(Arc<Tree>),
}

impl From<Arc<Directory>> for LeafIndex {
    fn from(directory: Arc<Directory>) -> Self {
        Self::Whole(directory)
    }
}

impl LeafIndex {
    /// Number of rows.
    pub fn rows(&self) -> u32 {
        match self {
            Self::Whole(directory) => directory.rows,
            Self::Tree(tree) => tree.rows,
        }
    }

    /// Number of leaves.
    pub fn leaves(&self) -> usize {
        match self {
            Self::Whole(directory) => directory.leaves(),
            Self::Tree(tree) => tree.outlier_leaf() as usize + 1,
        }
    }

    /// The range of a leaf in the bytes of all leaves.
    ///
    /// # Panics
    /// If there is no such leaf, or its page is not loaded. Those of the leaves that a search names are.
    #[inline]
    pub fn range(&self, leaf: u32) -> Range<u64> {
        match self {
            Self::Whole(directory) => directory.range(leaf),
            Self::Tree(tree) => tree.leaf(leaf).expect("the page of the leaf is loaded").0,
        }
    }

    /// Bytes of all leaves.
    pub fn leaf_bytes(&self) -> u64 {
        self.blocks() * block_bytes(self.space().padded_dims()) as u64
    }

    /// Estimates the leaves that a search probes to pass `neighbours` rows: those that it returns, and the nearer ones that its
    /// filter rejects.
    pub fn typical_probes(&self, neighbours: f64, miss_rate: f64) -> usize {
        let patience = self.patience(miss_rate.max(f64::EPSILON));
        let probes = stop::typical_probes(patience, neighbours as f32);
        (probes.ceil() as usize).clamp(1, self.leaves())
    }

    /// Whether the rows have so little structure that a typical search scans a large part of them, and reranks thousands.
    pub fn is_unselective(&self) -> bool {
        let n_probes = self.typical_probes(stop::CALIBRATED_K as f64, DEFAULT_MISS_RATE);
        let n_codes = self.blocks() as usize * BLOCK_ROWS * n_probes / self.leaves();
        n_codes >= UNSELECTIVE_CODES_MIN.max(self.rows() as usize / 2)
    }

    /// Whether a typical search probes several times the leaves that it does among embeddings, about the root of their number.
    pub fn is_slow(&self) -> bool {
        let n_probes = self.typical_probes(stop::CALIBRATED_K as f64, DEFAULT_MISS_RATE);
        n_probes > SLOW_PROBES_MIN.max(SLOW_PROBES_FACTOR * self.leaves().isqrt())
    }

    pub(super) fn patience(&self, miss_rate: f64) -> f32 {
        match self {
            Self::Whole(directory) => directory.patience.for_miss_rate(miss_rate),
            Self::Tree(tree) => tree.tuning.patience.for_miss_rate(miss_rate),
        }
    }

    pub(super) fn space(&self) -> &Space {
        match self {
            Self::Whole(directory) => &directory.space,
            Self::Tree(tree) => &tree.space,
        }
    }

    /// Under dot product, the norm that queries are scaled to; otherwise 0.
    pub(super) fn query_norm(&self) -> f32 {
        match self {
            Self::Whole(directory) => directory.query_norm,
            Self::Tree(tree) => tree.query_norm,
        }
    }

    pub(super) fn entries_per_row(&self) -> f32 {
        super::directory::entries_per_row(self.blocks(), self.rows())
    }

    /// The mean squared distance of a ranked leaf's rows from its centroid; `None` for the outliers, and under dot product, whose
    /// distances are not comparable with it.
    pub(super) fn spread(&self, leaf: u32) -> Option<f32> {
        let leaf = leaf as usize;
        let bias = match self {
            Self::Whole(directory) => *directory.centroids.biases.get(leaf)?,
            Self::Tree(tree) => {
                tree.group((leaf / BLOCK_ROWS) as u32)?.centroids.biases[leaf % BLOCK_ROWS]
            }
        };
        (self.space().metric() != DistanceMetric::DotProduct).then_some(bias / SPREAD_BIAS)
    }

    fn blocks(&self) -> u64 {
        match self {
            Self::Whole(directory) => directory.first_blocks[directory.leaves()].into(),
            Self::Tree(tree) => tree.blocks(),
        }
    }
}
