//! The pass that assigns all rows, and the directory that follows from it.

use super::assign::Assignment;
use super::calibrate::Replays;
use super::clustering::Spread;
use super::model::Model;
use super::pilots::PilotNeighbours;
use super::spills::{self, Layout};
use crate::clustering::cutoff::Cutoff;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::ivf::build::RangeExecutor;
use crate::kernel::distance_squared;
use crate::leaves::directory::Directory;
use crate::leaves::probes::Probes;
use crate::leaves::stop::Patience;
use crate::types::DistanceMetric;

/// The bias of a leaf for queries, in mean squared distances of its rows: at equal distance, a wide leaf holds fewer near rows.
const SPREAD_BIAS: f32 = 0.6;
/// Under dot product, the assumed extent of a leaf towards the query, in root mean squared distances of its rows.
const EXTENT_TOWARDS_QUERY: f32 = 0.2;
/// Under dot product, queries are scaled to the norm of the row at this rank, since the longest rows are the nearest.
const LONG_ROW_RANK: usize = 32;
/// The numbers of spills per row that are tried.
const SPILLS_PER_ROW: [usize; 3] = [0, 1, 2];
/// The cost of ranking a leaf, and of a search that probes none, in blocks scanned.
const LEAF_COST: f32 = 0.5;
const SEARCH_COST: f32 = 30.0;
/// More spills are worth their bytes if a search then costs at most this share.
const MAX_COST_SHARE: f32 = 0.9;

/// The assignments of the rows so far.
#[derive(Debug)]
pub(super) struct Planner {
    assignments: Vec<Assignment>,
    /// The spread of each leaf, including that of the outliers.
    spreads: Vec<Spread>,
    /// Negated squared norms of the rows before placement.
    longest_rows: Cutoff,
    neighbours: PilotNeighbours,
}

/// The leaves of every row.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) directory: Directory,
    assignments: Vec<Assignment>,
    layout: Layout,
}

impl Plan {
    /// The leaves that hold the row at `ordinal`.
    pub(super) fn leaves(&self, ordinal: usize) -> impl Iterator<Item = u32> + use<'_> {
        self.layout.leaves(&self.assignments, ordinal as u32)
    }
}

impl Planner {
    pub(super) fn new(model: &Model, rows: u32) -> Self {
        Self {
            assignments: Vec::with_capacity(rows as usize),
            spreads: vec![Spread::default(); model.clustering.len() + 1],
            longest_rows: Cutoff::new(LONG_ROW_RANK.min(rows as usize)),
            neighbours: PilotNeighbours::new(model),
        }
    }

    /// Assigns the next rows, `[n, dims]`.
    pub(super) fn push(&mut self, model: &Model, vectors: &[f32], executor: &impl RangeExecutor) {
        let (dims, first_ordinal) = (model.space.dims(), self.assignments.len());
        let task_outputs = executor.run(vectors.len() / dims, |task_rows| {
            let (placed, mut probes) = (
                model.place(&vectors[task_rows.start * dims..task_rows.end * dims]),
                Vec::new(),
            );
            let assigned_rows = placed.chunks_exact(model.space.padded_dims()).map(|row| {
                if model.is_outlier(row) {
                    return (
                        Assignment::without_spills(model.clustering.len() as u32),
                        0.0,
                        0.0,
                    );
                }
                let (assignment, distance) = Assignment::new(&model.clustering, row, &mut probes);
                (
                    assignment,
                    distance,
                    distance_squared(row, model.space.origin()),
                )
            });
            (
                assigned_rows.collect::<Vec<_>>(),
                self.neighbours
                    .compare(model, first_ordinal + task_rows.start, &placed),
            )
        });
        for (assigned_rows, neighbours) in task_outputs {
            self.neighbours.extend(neighbours);
            for (assignment, distance, norm_squared) in assigned_rows {
                self.assignments.push(assignment);
                self.spreads[assignment.primary() as usize].add(distance);
                self.longest_rows.push(-norm_squared);
            }
        }
    }

    /// Chooses the spills and calibrates the stop rule.
    pub(super) fn finish(self, model: &Model) -> Plan {
        let counts = SPILLS_PER_ROW.map(|spills| spills * self.assignments.len());
        let layouts = spills::layouts(&self.assignments, self.spreads.len(), counts);
        let mut directory = self.directory(model, &layouts[0]);
        let Self {
            assignments,
            neighbours,
            ..
        } = self;
        let replays = replay(
            model,
            &directory,
            &assignments,
            &layouts,
            neighbours.into_ordinals(),
        );
        let calibrated_layouts = layouts.into_iter().zip(replays).map(|(layout, replays)| {
            let patience = replays.patience();
            let probes = replays.mean_probes(patience.for_miss_rate(DEFAULT_MISS_RATE));
            (
                SEARCH_COST + probes * (LEAF_COST + layout.blocks_per_leaf()),
                layout,
                patience,
            )
        });
        let cheapest_layout = calibrated_layouts.reduce(|cheapest_so_far, next_layout| {
            if next_layout.0 <= MAX_COST_SHARE * cheapest_so_far.0 {
                next_layout
            } else {
                cheapest_so_far
            }
        });
        let (_, layout, patience) = cheapest_layout.expect("three layouts");
        (directory.first_blocks, directory.patience) = (layout.first_blocks.clone(), patience);
        Plan {
            directory,
            assignments,
            layout,
        }
    }

    /// A directory that ranks leaves, but cannot stop a search yet.
    fn directory(&self, model: &Model, layout: &Layout) -> Directory {
        let Model {
            space, clustering, ..
        } = model;
        let is_dot_product = space.metric() == DistanceMetric::DotProduct;
        let query_norm = if is_dot_product {
            self.longest_rows.value().abs().sqrt()
        } else {
            0.0
        };
        let bias = |leaf: u32| {
            let spread = self.spreads[leaf as usize].mean();
            if is_dot_product {
                let extent = EXTENT_TOWARDS_QUERY * spread.sqrt();
                -distance_squared(clustering.point(leaf), space.origin())
                    - 2.0 * extent * query_norm
            } else {
                SPREAD_BIAS * spread
            }
        };
        Directory {
            space: space.clone(),
            rows: self.assignments.len() as u32,
            query_norm,
            patience: Patience::default(),
            centroids: clustering.with_biases((0..clustering.len() as u32).map(bias).collect()),
            first_blocks: layout.first_blocks.clone(),
        }
    }
}

/// Replays the searches of the pilots under each layout.
fn replay(
    model: &Model,
    directory: &Directory,
    assignments: &[Assignment],
    layouts: &[Layout],
    neighbours: Vec<Vec<u32>>,
) -> Vec<Replays> {
    let mut first_ranks = vec![Vec::new(); layouts.len()];
    let mut rank_of = vec![0; directory.leaves()];
    for ((_, vector), neighbours) in model.pilots.iter().zip(neighbours) {
        let query = directory.query(vector);
        let mut probes = Probes::new(directory, &query);
        for (probe, rank) in probes.first(directory, &query, usize::MAX).iter().zip(0..) {
            rank_of[probe.leaf as usize] = rank;
        }
        for (layout, first_ranks) in layouts.iter().zip(&mut first_ranks) {
            let first_rank = |ordinal: &u32| {
                layout
                    .leaves(assignments, *ordinal)
                    .map(|leaf| rank_of[leaf as usize])
                    .min()
            };
            first_ranks.push(neighbours.iter().filter_map(first_rank).collect());
        }
    }
    first_ranks
        .iter()
        .map(|ranks| Replays::new(ranks, directory.leaves()))
        .collect()
}
