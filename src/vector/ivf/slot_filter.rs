//! A filter in slot order: the matching slots, and the clusters without a match.

use super::clusters::{Clusters, RowSlot};

/// The matching rows of an index, as bitmaps of 64-bit words.
#[derive(Debug)]
pub struct SlotFilter {
    slots: Vec<u64>,
    /// Clusters without a match.
    pub(super) empty: Vec<u64>,
    /// Rows of the other clusters, matching or not.
    pub(super) candidate_rows: usize,
}

impl SlotFilter {
    /// Builds a filter that matches `places`.
    pub fn new(clusters: &Clusters, places: impl IntoIterator<Item = RowSlot>) -> Self {
        let mut filter = Self {
            slots: vec![0; clusters.rows().div_ceil(64)],
            empty: vec![0; clusters.len().div_ceil(64)],
            candidate_rows: 0,
        };
        places
            .into_iter()
            .for_each(|RowSlot { slot, .. }| filter.slots[slot as usize / 64] |= 1 << (slot % 64));
        for cluster in 0..clusters.len() {
            let slots = clusters.slots(cluster);
            let is_empty = slots
                .clone()
                .step_by(64)
                .all(|first| filter.word(first, slots.end) == 0);
            filter.empty[cluster / 64] |= u64::from(is_empty) << (cluster % 64);
            filter.candidate_rows += if is_empty { 0 } else { slots.len() };
        }
        filter
    }

    /// Whether the filter is correlated with the vectors: a quarter of all rows or more are in clusters without a match.
    pub fn is_correlated(&self) -> bool {
        4 * self.candidate_rows < 3 * 64 * self.slots.len()
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        8 * (self.slots.len() + self.empty.len()) as u64
    }

    /// The bits of at most 64 slots from `first`, which is below `end`.
    #[inline]
    pub(super) fn word(&self, first: usize, end: usize) -> u64 {
        let word = |at: usize| u128::from(self.slots.get(at).copied().unwrap_or(0));
        let both = word(first / 64) | word(first / 64 + 1) << 64;
        (both >> (first % 64)) as u64 & u64::MAX >> (64 - (end - first).min(64))
    }
}
