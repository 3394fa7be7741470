//! The rows that codes leave to choose from.

use super::cutoff::{Cutoff, SortKey};
use crate::vector::rabitq::Estimate;

/// Rows that may be among the nearest few, as far as codes tell.
///
/// A code gives a row's distance and how far off that may be. The nearest few by such estimates tell how far the
/// nearest few rows are at most, about; every row that may be as near is kept, since only exact distances can decide
/// between them. How many rows that takes depends on the data: a dozen for ten of well separated rows, all rows of a
/// dense clump in a wide cluster.
#[derive(Debug)]
pub(super) struct Shortlist {
    nearest: Cutoff,
    rows: Vec<Listed>,
    /// Rows that are kept at most.
    most: usize,
}

/// A row that may be among the nearest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listed {
    /// The distance that its code tells.
    pub(super) distance: f32,
    /// The least distance that it may have.
    least: f32,
    /// Its index, and the row there.
    pub(super) row: (u32, u32),
}

impl Shortlist {
    /// Makes an empty one for the `wanted` nearest rows.
    pub(super) fn new(wanted: usize) -> Self {
        Self {
            nearest: Cutoff::new(wanted),
            rows: Vec::with_capacity(128),
            // Rows that are equal, or nearly so, would all be compared: then some do.
            most: 4 * wanted + 216,
        }
    }

    /// Number of the nearest rows that are wanted.
    pub(super) fn wanted(&self) -> usize {
        self.nearest.k()
    }

    /// Whether as many rows as are wanted were seen.
    pub(super) fn is_full(&self) -> bool {
        self.threshold() < f32::INFINITY
    }

    /// About how far the farthest of the nearest rows is; infinite until there are as many as are wanted.
    pub(super) fn threshold(&self) -> f32 {
        self.nearest.value()
    }

    /// Adds a row; its distance is taken to be so many standard deviations off at most.
    #[inline(always)]
    pub(super) fn push(&mut self, estimate: Estimate, deviations: f32, row: (u32, u32)) {
        let Estimate {
            distance,
            deviation,
            rounding,
        } = estimate;
        let margin = deviations * deviation;
        let least = estimate.least(deviations);
        // The least of many estimates are those that are too low, by rows with the coarsest codes.
        self.nearest.push(distance + 0.5 * margin + rounding);
        self.rows.push(Listed {
            distance,
            least,
            row,
        });
        if self.rows.len() >= 2 * self.most {
            self.prune();
        }
    }

    fn prune(&mut self) {
        let threshold = self.threshold();
        self.rows.retain(|listed| listed.least <= threshold);
        if self.rows.len() > self.most {
            self.rows
                .select_nth_unstable_by_key(self.most, Listed::order);
            self.rows.truncate(self.most);
        }
    }

    /// The kept rows, nearest first.
    pub(super) fn into_sorted(mut self) -> Vec<Listed> {
        self.prune();
        self.rows.sort_unstable_by_key(Listed::order);
        self.rows
    }
}

impl Listed {
    fn order(&self) -> (SortKey, u32) {
        (SortKey::new(self.distance, self.row.0), self.row.1)
    }
}
