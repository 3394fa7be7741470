//! The choice of a new tree's spills and stop threshold, from what the tasks of the last round have seen.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;

use super::assign::Assignment;
use super::neighbours::CalibrationNeighbours;
use super::plan::TreePlan;
use super::replays::{Replays, SPILLS_PER_ROW, cheapest};
use crate::error::Result;
use crate::leaves::bytes::{Reader, corrupted, put_words};
use crate::leaves::probes::Probes;
use crate::leaves::stop::{CALIBRATED_K, witnesses};
use crate::leaves::tree::{Page, Tree, Tuning};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, scaled_to};

/// The fewest and the most leaves that are ranked for a calibration query. A neighbour beyond them counts as never found.
const MIN_RANKED_LEAVES: usize = 256;
const MAX_RANKED_LEAVES: usize = 16_384;

/// The nearest rows of each calibration query with their leaves, and the number of offered spills of each cost.
#[derive(Debug)]
pub struct Calibration {
    neighbours: CalibrationNeighbours<Assignment>,
    offers_by_cost: Vec<usize>,
}

impl Calibration {
    /// Starts without any row.
    pub fn new(plan: &TreePlan) -> Self {
        Self {
            neighbours: CalibrationNeighbours::new(&plan.space, &plan.calibration_queries),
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
        for (query_number, distance, assignment) in self.neighbours.all() {
            put_words(&mut bytes, [query_number, distance.to_bits()]);
            assignment.put(&mut bytes);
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
            let query_number = reader.read_u32()?;
            let distance = f32::from_bits(reader.read_u32()?);
            let assignment = Assignment::read(&mut reader)?;
            if !self.neighbours.offer(query_number, distance, assignment) {
                return Err(corrupted(format!(
                    "a calibration query of the plan, found number {query_number}"
                )));
            }
        }
        Ok(())
    }

    /// Ends the collection of rows.
    pub fn into_searches(self, plan: Arc<TreePlan>) -> CalibrationSearches {
        let max_costs = SPILLS_PER_ROW.map(|spills| {
            leading_within(&self.offers_by_cost, spills * plan.n_rows as usize) as u16
        });
        CalibrationSearches {
            plan,
            neighbours: self.neighbours.into_nearest(),
            max_costs,
            first_ranks: Default::default(),
        }
    }
}

/// The searches of the calibration queries among the new centroids, whose pages are loaded as for any search.
#[derive(Debug)]
pub struct CalibrationSearches {
    plan: Arc<TreePlan>,
    /// The neighbours of each calibration query, nearest first.
    neighbours: Vec<Vec<Assignment>>,
    /// For each choice of spills, the cost from which a spill is refused.
    max_costs: [u16; SPILLS_PER_ROW.len()],
    /// For each choice, each query that has run and each of its neighbours, the rank of the first leaf that holds the neighbour.
    first_ranks: [Vec<Vec<u32>>; SPILLS_PER_ROW.len()],
}

impl CalibrationSearches {
    /// The number of calibration queries that have run.
    pub fn n_done(&self) -> usize {
        self.first_ranks[0].len()
    }

    /// Runs the next calibration queries in a [tree of the centroids](TreePlan::open_centroids). Returns the pages that a query lacks; none once
    /// all have run.
    pub fn run(&mut self, tree: &Arc<Tree>) -> Vec<Page> {
        for query_number in self.n_done()..self.neighbours.len() {
            let ranks = match self.rank_leaves(tree, query_number) {
                Ok(ranks) => ranks,
                Err(missing_pages) => return missing_pages,
            };
            for (first_ranks, max_cost) in self.first_ranks.iter_mut().zip(self.max_costs) {
                let first_rank = |assignment: &Assignment| {
                    let spills = assignment.spills().filter(|spill| spill.cost < max_cost);
                    let leaves = spills.map(|spill| spill.leaf).chain([assignment.primary]);
                    let ranks = leaves.filter_map(|leaf| ranks.get(&leaf).copied());
                    ranks.min().unwrap_or(u32::MAX)
                };
                first_ranks.push(
                    self.neighbours[query_number]
                        .iter()
                        .map(first_rank)
                        .collect(),
                );
            }
        }
        Vec::new()
    }

    /// Ranks leaves until they hold all neighbours that the stop rule looks at. Returns the rank of each, or else the missing pages.
    fn rank_leaves(
        &self,
        tree: &Arc<Tree>,
        query_number: usize,
    ) -> std::result::Result<HashMap<u32, u32, FixedState>, Vec<Page>> {
        let plan = &self.plan;
        let query = CodeQuery::new(
            &plan.space,
            &scaled_to(plan.query_norm, &plan.calibration_queries[query_number].1),
        );
        let mut probes = Probes::new(Arc::clone(tree), &query);
        let mut ranks = HashMap::default();
        // The outliers are probed first.
        ranks.insert(tree.outlier_leaf(), 0);
        let mut n_ranked = MIN_RANKED_LEAVES;
        loop {
            let missing_pages = probes.missing_pages(&query, n_ranked);
            if !missing_pages.is_empty() {
                return Err(missing_pages);
            }
            let ranked = probes.first(&query, n_ranked).iter().zip(0..);
            let new_probes = ranked.skip(ranks.len() - 1);
            ranks.extend(new_probes.map(|(probe, rank)| (probe.leaf, rank)));
            let mut witnesses = self.neighbours[query_number]
                .iter()
                .take(witnesses(CALIBRATED_K));
            if n_ranked >= MAX_RANKED_LEAVES
                || witnesses.all(|witness| ranks.contains_key(&witness.primary))
            {
                return Ok(ranks);
            }
            n_ranked *= 2;
        }
    }

    /// Returns the plan with the spills that make the searches cheapest. All calibration queries have run in `tree`.
    pub fn finish(self, tree: &Tree) -> TreePlan {
        let plan = &*self.plan;
        let n_ranked = tree.leaves().min(MAX_RANKED_LEAVES);
        let blocks_per_leaf = |spills: usize| {
            let n_entries = (1 + spills) as f32 * plan.n_rows as f32;
            // The last block of a leaf is rounded to the nearest if spills can be left out, and otherwise up.
            let padding = if spills == 0 { 0.5 } else { 0.0 };
            (n_entries / (BLOCK_ROWS * tree.n_ranked().max(1)) as f32 + padding).max(1.0)
        };
        let choices = (self
            .first_ranks
            .iter()
            .zip(SPILLS_PER_ROW)
            .zip(self.max_costs))
        .map(|((ranks, spills), max_cost)| {
            (
                Replays::new(ranks, n_ranked),
                blocks_per_leaf(spills),
                max_cost,
            )
        });
        let (max_spill_cost, stop_threshold) = cheapest(choices);
        TreePlan {
            tuning: Tuning {
                stop_threshold,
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
