//! The cost of a typical search in a tree, by which a caller plans.

use super::Tree;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::stop;
use crate::rabitq::BLOCK_ROWS;

/// The codes that a typical search must scan for its index to count as unselective. A shorter scan is cheap in any case.
const UNSELECTIVE_CODES_MIN: usize = 40_000;
/// The probes of a slow index: more than this many, and than so many times the root of its leaves.
const SLOW_PROBES_MIN: usize = 200;
const SLOW_PROBES_FACTOR: usize = 2;

impl Tree {
    /// The number of leaves that a search can probe, which leaves out the fillers.
    pub fn probed_leaves_max(&self) -> usize {
        self.n_ranked + 1
    }

    /// Estimates the leaves that a search probes to pass `neighbours` rows: those that it returns, and the nearer ones that its
    /// filter rejects.
    pub fn typical_probes(&self, neighbours: f64, miss_rate: f64) -> usize {
        let stop_threshold = self
            .tuning
            .stop_threshold
            .for_miss_rate(miss_rate.max(f64::EPSILON));
        let probes = stop::typical_probes(stop_threshold, neighbours as f32);
        (probes.ceil() as usize).clamp(1, self.probed_leaves_max())
    }

    /// Whether the rows have so little structure that a typical search scans a large part of them, and reranks thousands.
    pub fn is_unselective(&self) -> bool {
        let n_probes = self.typical_probes(stop::CALIBRATED_K as f64, DEFAULT_MISS_RATE);
        let n_codes = self.blocks() as usize * BLOCK_ROWS * n_probes / self.probed_leaves_max();
        n_codes >= UNSELECTIVE_CODES_MIN.max(self.rows as usize / 2)
    }

    /// Whether a typical search probes several times the leaves that it does among embeddings, about the root of their number.
    pub fn is_slow(&self) -> bool {
        let n_probes = self.typical_probes(stop::CALIBRATED_K as f64, DEFAULT_MISS_RATE);
        n_probes > SLOW_PROBES_MIN.max(SLOW_PROBES_FACTOR * self.probed_leaves_max().isqrt())
    }

    /// The mean number of leaves that hold a row, counting padding, within the limits of a build.
    pub(in crate::leaves) fn entries_per_row(&self) -> f32 {
        (self.blocks() as f32 * BLOCK_ROWS as f32 / self.rows.max(1) as f32).clamp(1.0, 4.0)
    }
}
