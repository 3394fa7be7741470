//! The choice of a new tree's spills and patience, from what the tasks of the last round have seen.

use std::sync::Arc;

use super::assign::Assignment;
use super::pilots::PilotNeighbours;
use super::plan::TreePlan;
use super::replays::{Replays, SPILLS_PER_ROW, cheapest};
use crate::error::Result;
use crate::leaves::bytes::{Reader, corrupted, put_words};
use crate::leaves::probes::Probes;
use crate::leaves::tree::{Group, PilotChoices, StoredLeaf, Tree};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, scaled_to};

/// The leaves that are ranked for a pilot. A neighbour beyond them counts as never found.
const MAX_RANKED_LEAVES: usize = 16_384;

/// The nearest rows of each pilot with their leaves, and the number of offered spills of each cost.
#[derive(Debug)]
pub struct Calibration {
    neighbours: PilotNeighbours<Assignment>,
    offers_by_cost: Vec<usize>,
}

impl Calibration {
    /// Starts without any row.
    pub fn new(plan: &TreePlan) -> Self {
        Self {
            neighbours: PilotNeighbours::new(&plan.space, &plan.pilots),
            offers_by_cost: vec![0; usize::from(u16::MAX)],
        }
    }

    /// Adds rows that are placed, `[n, padded_dims]`.
    pub(super) fn add_rows(
        &mut self,
        plan: &TreePlan,
        rows: &[u32],
        placed: &[f32],
        assignments: &[Assignment],
    ) {
        for spill in assignments
            .iter()
            .flat_map(|assignment| assignment.spills())
        {
            self.offers_by_cost[usize::from(spill.cost)] += 1;
        }
        let neighbours = self.neighbours.compare(&plan.space, placed, |index| {
            (rows[index], assignments[index])
        });
        self.neighbours.extend(neighbours);
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let counts = (0..)
            .zip(&self.offers_by_cost)
            .filter(|(_, count)| **count > 0);
        put_words(&mut bytes, [counts.clone().count() as u32]);
        put_words(
            &mut bytes,
            counts.flat_map(|(cost, count)| [cost, *count as u32]),
        );
        for (pilot, distance, assignment) in self.neighbours.all() {
            put_words(&mut bytes, [pilot, distance.to_bits()]);
            bytes.extend(assignment.to_bytes());
        }
        bytes
    }

    /// Adds the result of an [`Assigner`](super::Assigner). Errors: `Corrupted`.
    pub fn add(&mut self, bytes: &[u8]) -> Result<()> {
        let mut reader = Reader(bytes);
        for _ in 0..reader.read_u32()? {
            let count = self.offers_by_cost.get_mut(reader.read_u32()? as usize);
            *count.ok_or_else(|| corrupted("the cost of a spill, found another number"))? +=
                reader.read_u32()? as usize;
        }
        while !reader.0.is_empty() {
            let (pilot, distance) = (reader.read_u32()?, f32::from_bits(reader.read_u32()?));
            let assignment = Assignment::from_bytes(reader.read_bytes(1, 16)?.as_chunks().0[0]);
            if !self.neighbours.offer(pilot, distance, assignment) {
                return Err(corrupted(format!(
                    "a pilot of the plan, found number {pilot}"
                )));
            }
        }
        Ok(())
    }

    /// Replays the searches of the pilots among all `groups`, and returns the plan with the spills that make them cheapest.
    pub fn finish(self, plan: &TreePlan, groups: Vec<Group>) -> TreePlan {
        let fields = plan.root_fields(plan.n_rows, StoredLeaf::default());
        let index = Arc::new(Tree::of_groups(fields, groups));
        let n_ranked = index.leaves().min(MAX_RANKED_LEAVES);
        let max_costs = SPILLS_PER_ROW.map(|spills| {
            leading_within(&self.offers_by_cost, spills * plan.n_rows as usize) as u16
        });
        let mut first_ranks = max_costs.map(|_| Vec::new());
        let mut rank_of = vec![0; index.leaves()];
        for ((_, vector), neighbours) in plan.pilots.iter().zip(self.neighbours.into_nearest()) {
            let query = CodeQuery::new(&plan.space, &scaled_to(plan.query_norm, vector));
            // The outliers are probed first.
            rank_of[..index.leaves() - 1].fill(u32::MAX);
            for (probe, rank) in Probes::new(Arc::clone(&index), &query)
                .first(&query, n_ranked)
                .iter()
                .zip(0..)
            {
                rank_of[probe.leaf as usize] = rank;
            }
            for (first_ranks, max_cost) in first_ranks.iter_mut().zip(max_costs) {
                let first_rank = |assignment: &Assignment| {
                    let spills = assignment.spills().filter(|spill| spill.cost < max_cost);
                    let leaves = spills.map(|spill| spill.leaf).chain([assignment.primary()]);
                    leaves
                        .filter_map(|leaf| rank_of.get(leaf as usize).copied())
                        .min()
                };
                first_ranks.push(neighbours.iter().filter_map(first_rank).collect());
            }
        }
        let blocks_per_leaf = |spills: usize| {
            let n_entries = (1 + spills) as f32 * plan.n_rows as f32;
            // The last block of a leaf is rounded to the nearest if spills can be left out, and otherwise up.
            let padding = if spills == 0 { 0.5 } else { 0.0 };
            (n_entries / (BLOCK_ROWS * index.n_ranked().max(1)) as f32 + padding).max(1.0)
        };
        let choices = (first_ranks.iter().zip(SPILLS_PER_ROW).zip(max_costs)).map(
            |((ranks, spills), max_cost)| {
                (
                    Replays::new(ranks, n_ranked),
                    blocks_per_leaf(spills),
                    max_cost,
                )
            },
        );
        let (max_spill_cost, patience) = cheapest(choices);
        TreePlan {
            tuning: PilotChoices {
                patience,
                max_spill_cost,
            },
            ..plan.clone()
        }
    }
}

/// The number of leading counts whose sum is at most `max_sum`.
fn leading_within(counts: &[usize], max_sum: usize) -> usize {
    let mut sum = 0;
    let fits = |count: &&usize| {
        sum += **count;
        sum <= max_sum
    };
    counts.iter().take_while(fits).count()
}
