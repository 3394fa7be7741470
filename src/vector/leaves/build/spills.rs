//! The choice among the spills that rows offer: the best of all, and so many for each leaf that its blocks are full.

use std::ops::Range;

use super::assign::Assignment;
use crate::rabitq::BLOCK_ROWS;

/// The offers are listed for a run of leaves at a time, in about this many runs. All at once would more than double the memory.
const RUNS: usize = 8;

/// The cost of a spill, and the ordinal of its row.
type Offer = (u16, u32);

/// The use of the room in the last block of a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastBlock {
    /// Further offers take it.
    Filled,
    /// Nothing takes it, since the entries will join others.
    Partial,
}

impl LastBlock {
    /// The entries that a leaf takes if it has offers for them, given those that are cheap enough, its primary rows included.
    pub(super) fn entries(self, n_primaries: usize, n_accepted: usize) -> usize {
        let n_blocks = (n_accepted + BLOCK_ROWS / 2) / BLOCK_ROWS;
        match self {
            Self::Filled => BLOCK_ROWS * n_blocks.max(n_primaries.div_ceil(BLOCK_ROWS)),
            Self::Partial => n_accepted,
        }
    }
}

/// For each of `counts`, the layout that accepts about so many offers.
pub(super) fn layouts<const N: usize>(
    assignments: &[Assignment],
    n_leaves: usize,
    counts: [usize; N],
    last_block: LastBlock,
) -> [Layout; N] {
    let (mut primaries, mut offers_by_leaf) = (vec![0; n_leaves], vec![0; n_leaves]);
    let mut offers_by_cost = vec![0; usize::from(u16::MAX)];
    for assignment in assignments {
        primaries[assignment.primary() as usize] += 1;
        for spill in assignment.spills() {
            offers_by_leaf[spill.leaf as usize] += 1;
            offers_by_cost[usize::from(spill.cost)] += 1;
        }
    }
    let max_costs = counts.map(|count| leading_within(&offers_by_cost, count) as u16);
    let mut layouts = counts.map(|_| Layout {
        limits: Vec::new(),
        first_blocks: vec![0],
    });
    let (run_offers, mut start) = (offers_by_leaf.iter().sum::<usize>() / RUNS, 0);
    while start < n_leaves {
        let end = start + leading_within(&offers_by_leaf[start..], run_offers).max(1);
        let run = list_offers(assignments, start..end, &offers_by_leaf);
        for (offers, n_primaries) in run.iter().zip(&primaries[start..]) {
            for (layout, max_cost) in layouts.iter_mut().zip(max_costs) {
                layout.push_leaf(*n_primaries, offers, max_cost, last_block);
            }
        }
        start = end;
    }
    layouts
}

/// The number of leading counts whose sum is at most `max_sum`.
pub(super) fn leading_within(counts: &[usize], max_sum: usize) -> usize {
    let mut sum = 0;
    let fits = |count: &&usize| {
        sum += **count;
        sum <= max_sum
    };
    counts.iter().take_while(fits).count()
}

/// The offers to each of some leaves, ascending.
fn list_offers(
    assignments: &[Assignment],
    leaves: Range<usize>,
    offers_by_leaf: &[usize],
) -> Vec<Vec<Offer>> {
    let counts = offers_by_leaf[leaves.clone()].iter().copied();
    let mut lists: Vec<Vec<Offer>> = counts.map(Vec::with_capacity).collect();
    for (assignment, ordinal) in assignments.iter().zip(0..) {
        for spill in assignment.spills() {
            if leaves.contains(&(spill.leaf as usize)) {
                lists[spill.leaf as usize - leaves.start].push((spill.cost, ordinal));
            }
        }
    }
    lists.iter_mut().for_each(|offers| offers.sort_unstable());
    lists
}

/// The spills that each leaf takes, and the room for them.
#[derive(Debug)]
pub(super) struct Layout {
    /// For each leaf, the first offer that it refuses.
    limits: Vec<Offer>,
    /// The first block of each leaf, followed by the number of blocks.
    pub(super) first_blocks: Vec<u32>,
}

impl Layout {
    /// Adds a leaf with the offers below `max_cost`, which are rounded to whole blocks if these are to be filled.
    fn push_leaf(
        &mut self,
        n_primaries: usize,
        offers: &[Offer],
        max_cost: u16,
        last_block: LastBlock,
    ) {
        let n_accepted = n_primaries + offers.partition_point(|(cost, _)| *cost < max_cost);
        let n_entries = last_block.entries(n_primaries, n_accepted);
        let end = self.first_blocks[self.limits.len()] + n_entries.div_ceil(BLOCK_ROWS) as u32;
        self.first_blocks.push(end);
        let first_refused = offers.get(n_entries - n_primaries).copied();
        self.limits.push(first_refused.unwrap_or((u16::MAX, 0)));
    }

    /// The leaves that hold the row at `ordinal`.
    pub(super) fn leaves(
        &self,
        assignments: &[Assignment],
        ordinal: u32,
    ) -> impl Iterator<Item = u32> + use<'_> {
        let assignment = assignments[ordinal as usize];
        let spills = assignment.spills();
        let accepted_spills =
            spills.filter(move |spill| (spill.cost, ordinal) < self.limits[spill.leaf as usize]);
        [assignment.primary()]
            .into_iter()
            .chain(accepted_spills.map(|spill| spill.leaf))
    }

    /// The mean number of blocks of a leaf.
    pub(super) fn blocks_per_leaf(&self) -> f32 {
        self.first_blocks[self.limits.len()] as f32 / self.limits.len() as f32
    }
}
