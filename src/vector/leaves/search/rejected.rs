//! The near rows that a filter rejects. They show how far an index is probed where its matches do not.

use super::shortlist::Hit;
use crate::leaves::stop::{self, RejectedCounts};

/// The rows that a sample is thinned to, once it has twice as many.
const SAMPLE_ROWS: usize = 128;

/// A bounded sample of the rejected rows of one index.
#[derive(Debug, Default)]
pub(super) struct RejectedRows {
    /// A row may occur once for each of its leaves.
    sample: Vec<Hit>,
    /// The times that the sample was halved. It goes by a hash, so it has a row in all its leaves or in none.
    level: u32,
}

fn is_sampled(row: u32, level: u32) -> bool {
    let hash = u64::from(row).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let hash = (hash ^ (hash >> 32)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash.leading_zeros() >= level
}

impl RejectedRows {
    /// Records a rejected row if it is within `limit`, which never grows.
    #[inline]
    pub(super) fn offer(&mut self, hit: Hit, limit: f32) {
        if hit.distance <= limit && is_sampled(hit.row, self.level) {
            self.sample.push(hit);
            if self.sample.len() >= 2 * SAMPLE_ROWS {
                self.thin(limit);
            }
        }
    }

    fn thin(&mut self, limit: f32) {
        self.prune(limit);
        while self.sample.len() > SAMPLE_ROWS {
            self.level += 1;
            self.sample.retain(|hit| is_sampled(hit.row, self.level));
        }
    }

    /// Keeps the first hit of each row within `limit`.
    fn prune(&mut self, limit: f32) {
        self.sample.retain(|hit| hit.distance <= limit);
        self.sample
            .sort_unstable_by_key(|hit| u64::from(hit.row) << 32 | u64::from(hit.rank));
        self.sample.dedup_by_key(|hit| hit.row);
    }

    /// Counts the rows within `limit` after `n_probed` leaves.
    pub(super) fn count(&mut self, limit: f32, n_probed: usize) -> RejectedCounts {
        self.prune(limit);
        let ranks: Vec<u32> = self.sample.iter().map(|hit| hit.rank).collect();
        let weight = 2_u32.saturating_pow(self.level);
        RejectedCounts {
            all: weight.saturating_mul(ranks.len() as u32),
            late: weight.saturating_mul(stop::count_late(&ranks, n_probed)),
        }
    }
}
