//! Decides how many leaves a round trip fetches before the search asks for them. Pure.
//!
//! The leaves of a small tree are small, so one trip fetches what most searches need. Those of a large tree are several times as large, and
//! its searches differ fortyfold. So a short first trip shows how far this search will go, and the next fetches that much.

use super::plan::IndexProbe;
use crate::vector::leaves::{JointSearch, Page, Tree};

/// Maximum bytes of leaves that are read ahead at a time in the only index of a search.
const READ_AHEAD_BYTES_MAX: u64 = 16 << 20;
/// The leaves of a large tree that are fetched, over the least that the search can probe: in the first trip, and in later ones.
const FIRST_TRIP_FACTOR: f64 = 1.5;
const LATER_TRIP_FACTOR: f64 = 1.25;

/// The leaves that a round trip fetches without a forecast, given the probes of a typical search, or those so far if they are more.
pub(in crate::read) fn read_ahead_leaves(n_probes: usize) -> usize {
    n_probes + n_probes.div_ceil(2)
}

/// Maximum bytes of an index's leaves that are read ahead at a time.
pub(in crate::read) fn read_ahead_bytes_max(probe: &IndexProbe<'_>) -> u64 {
    (READ_AHEAD_BYTES_MAX as f64 * probe.depth) as u64
}

/// The read-ahead of one search in one index.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadAhead {
    pub(super) typical_probes: usize,
    pub(super) max_bytes: u64,
    is_large: bool,
    neighbours: f64,
}

impl ReadAhead {
    pub(super) fn new(tree: &Tree, probe: &IndexProbe<'_>, miss_rate: f64) -> Self {
        Self {
            typical_probes: probe.typical_probes(tree, miss_rate),
            max_bytes: read_ahead_bytes_max(probe),
            is_large: probe.reader.index().is_large(),
            neighbours: probe.neighbours,
        }
    }

    /// The number of leaves to fetch after the first `n_held` of the round. `position` is that of the index in the search.
    pub(super) fn leaves(self, search: &JointSearch, position: usize, n_held: usize) -> usize {
        let n_at_hand = search.work(position).clusters as usize + n_held;
        if !self.is_large {
            return read_ahead_leaves(self.typical_probes.max(n_at_hand));
        }
        let n_least = search.least_probes(position, self.neighbours);
        if n_least <= n_at_hand {
            // Only a filter that avoids the query's region keeps the search going.
            return read_ahead_leaves(n_at_hand);
        }
        let factor = if n_at_hand == 0 {
            FIRST_TRIP_FACTOR
        } else {
            LATER_TRIP_FACTOR
        };
        (factor * n_least as f64) as usize - n_at_hand
    }

    /// The next pages to load in order to rank those leaves.
    pub(super) fn pages(
        self,
        search: &mut JointSearch,
        position: usize,
        n_held: usize,
    ) -> Vec<Page> {
        let n_leaves = n_held + self.leaves(search, position, n_held);
        search.upcoming_pages(position, n_leaves)
    }
}
