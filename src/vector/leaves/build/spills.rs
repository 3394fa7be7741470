//! The choice among the spills that rows offer: the best of all, and so many for each leaf that its blocks are full.

use super::assign::Assignment;
use crate::clustering::cutoff::SortKey;
use crate::rabitq::BLOCK_ROWS;

/// The spills offered to each leaf.
#[derive(Debug)]
pub(super) struct Offers {
    /// The number of rows whose primary leaf each is.
    primaries: Vec<usize>,
    /// For each leaf, the cost and the ordinal of each offer, ascending.
    by_leaf: Vec<Vec<SortKey>>,
}

impl Offers {
    pub(super) fn new(assignments: &[Assignment], n_leaves: usize) -> Self {
        let (mut primaries, mut counts) = (vec![0; n_leaves], vec![0; n_leaves]);
        for assignment in assignments {
            primaries[assignment.primary as usize] += 1;
            assignment
                .spills()
                .for_each(|spill| counts[spill.leaf as usize] += 1);
        }
        let mut by_leaf: Vec<Vec<SortKey>> = counts.into_iter().map(Vec::with_capacity).collect();
        for (assignment, ordinal) in assignments.iter().zip(0..) {
            for spill in assignment.spills() {
                by_leaf[spill.leaf as usize].push(SortKey::new(spill.cost, ordinal));
            }
        }
        by_leaf.iter_mut().for_each(|offers| offers.sort_unstable());
        Self { primaries, by_leaf }
    }

    /// Accepts about `count` offers, or more where they only replace padding.
    pub(super) fn accept(&self, count: usize) -> Layout {
        let max_cost = self.max_cost(count);
        let mut layout = Layout {
            limits: Vec::new(),
            first_blocks: vec![0],
        };
        let mut end = 0;
        for (offers, primaries) in self.by_leaf.iter().zip(&self.primaries) {
            let entries = primaries + count_below(offers, max_cost);
            let blocks =
                ((entries + BLOCK_ROWS / 2) / BLOCK_ROWS).max(primaries.div_ceil(BLOCK_ROWS));
            let first_refused = offers.get(blocks * BLOCK_ROWS - primaries).copied();
            layout
                .limits
                .push(first_refused.unwrap_or(SortKey::new(f32::INFINITY, 0)));
            end += blocks as u32;
            layout.first_blocks.push(end);
        }
        layout
    }

    /// The largest cost that at most `count` offers are below.
    fn max_cost(&self, count: usize) -> f32 {
        // Costs are not negative, so they order like their bits.
        let (mut low, mut high) = (0, f32::INFINITY.to_bits());
        while low < high {
            let middle = high - (high - low) / 2;
            let counts_below = self
                .by_leaf
                .iter()
                .map(|offers| count_below(offers, f32::from_bits(middle)));
            if counts_below.sum::<usize>() <= count {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        f32::from_bits(low)
    }
}

fn count_below(offers: &[SortKey], cost: f32) -> usize {
    offers.partition_point(|offer| offer.distance() < cost)
}

/// The spills that each leaf takes, and the room for them.
#[derive(Debug)]
pub(super) struct Layout {
    /// For each leaf, the first offer that it refuses.
    limits: Vec<SortKey>,
    /// The first block of each leaf, followed by the number of blocks.
    pub(super) first_blocks: Vec<u32>,
}

impl Layout {
    /// The leaves that hold the row at `ordinal`.
    pub(super) fn leaves(
        &self,
        assignments: &[Assignment],
        ordinal: u32,
    ) -> impl Iterator<Item = u32> + use<'_> {
        let assignment = assignments[ordinal as usize];
        let spills = assignment.spills();
        let accepted_spills = spills.filter(move |spill| {
            SortKey::new(spill.cost, ordinal) < self.limits[spill.leaf as usize]
        });
        [assignment.primary]
            .into_iter()
            .chain(accepted_spills.map(|spill| spill.leaf))
    }

    /// The mean number of blocks of a leaf.
    pub(super) fn blocks_per_leaf(&self) -> f32 {
        self.first_blocks[self.limits.len()] as f32 / self.limits.len() as f32
    }
}
