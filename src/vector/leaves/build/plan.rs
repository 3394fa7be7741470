//! The pass that assigns all rows, and the directory that follows from it.

use std::sync::Arc;

use super::assign::Assignment;
use super::bias::bias;
use super::calibrate::{Replays, SPILLS_PER_ROW, cheapest};
use super::clustering::Spread;
use super::model::{Model, place};
use super::pilots::PilotNeighbours;
use super::spills::{self, LastBlock, Layout};
use crate::clustering::cutoff::Cutoff;
use crate::executor::RangeExecutor;
use crate::kernel::distance_squared;
use crate::leaves::directory::Directory;
use crate::leaves::probes::Probes;
use crate::leaves::stop::Patience;
use crate::types::DistanceMetric;

/// Under dot product, queries are scaled to the norm of the row at this rank, since the longest rows are the nearest.
const LONG_ROW_RANK: usize = 32;
/// The size of an index tells which was chosen, if it is rounded mostly down: its blocks are padded.
const SPILLS_ROUNDING: f32 = 0.25;
/// The patience of an index grows with this power of its leaves as centroids are added. Measured on text embeddings that drift.
pub(super) const PATIENCE_EXPONENT: f32 = 0.75;

/// The assignments of the rows so far.
#[derive(Debug)]
pub(super) struct Planner {
    assignments: Vec<Assignment>,
    /// The spread of each leaf, including that of the outliers.
    spreads: Vec<Spread>,
    /// Negated squared norms of the rows before placement.
    longest_rows: Cutoff,
    neighbours: PilotNeighbours<u32>,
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
            neighbours: PilotNeighbours::new(&model.space, &model.pilots),
        }
    }

    /// Assigns the next rows, `[n, dims]`.
    pub(super) fn push(&mut self, model: &Model, vectors: &[f32], executor: &impl RangeExecutor) {
        let (dims, first_ordinal) = (model.space.dims(), self.assignments.len());
        let task_outputs = executor.run(vectors.len() / dims, |task_rows| {
            let (placed, mut probes) = (
                place(
                    &model.space,
                    &vectors[task_rows.start * dims..task_rows.end * dims],
                ),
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
                self.neighbours.compare(&model.space, &placed, |index| {
                    let ordinal = (first_ordinal + task_rows.start + index) as u32;
                    (ordinal, ordinal)
                }),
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
        if let Some(base) = model.base() {
            return self.finish_like(base, model);
        }
        let counts = SPILLS_PER_ROW.map(|spills| spills * self.assignments.len());
        let layouts = spills::layouts(
            &self.assignments,
            self.spreads.len(),
            counts,
            LastBlock::Filled,
        );
        let directory = Arc::new(self.directory(model, &layouts[0]));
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
            neighbours.into_nearest(),
        );
        let choices = replays.into_iter().zip(layouts);
        let (layout, patience) =
            cheapest(choices.map(|(replays, layout)| (replays, layout.blocks_per_leaf(), layout)));
        let mut directory = Arc::unwrap_or_clone(directory);
        (directory.first_blocks, directory.patience) = (layout.first_blocks.clone(), patience);
        Plan {
            directory,
            assignments,
            layout,
        }
    }

    /// Takes the spills and the stop rule from an index that the rows are appended to. Pilots would need all of its vectors.
    fn finish_like(self, base: &Directory, model: &Model) -> Plan {
        let spills_per_row = (base.entries_per_row() - 1.0 + SPILLS_ROUNDING) as usize;
        let count = spills_per_row.min(SPILLS_PER_ROW[2]) * self.assignments.len();
        let [layout] = spills::layouts(
            &self.assignments,
            self.spreads.len(),
            [count],
            LastBlock::Partial,
        );
        let directory = self.directory(model, &layout);
        let growth = directory.centroids.n_ranked() as f32 / base.centroids.n_ranked() as f32;
        let growth = growth.powf(PATIENCE_EXPONENT);
        Plan {
            directory: Directory {
                patience: Patience(base.patience.0.map(|patience| growth * patience)),
                ..directory
            },
            assignments: self.assignments,
            layout,
        }
    }

    /// A directory that ranks leaves, but cannot stop a search yet.
    fn directory(&self, model: &Model, layout: &Layout) -> Directory {
        let Model {
            space, clustering, ..
        } = model;
        let query_norm = if space.metric() == DistanceMetric::DotProduct {
            let base_norm = model.base().map_or(0.0, |base| base.query_norm);
            self.longest_rows.value().abs().sqrt().max(base_norm)
        } else {
            0.0
        };
        // A fixed centroid cannot follow far rows. If they widened its leaf, queries near them would rank it too late.
        let fixed_spreads = clustering
            .fixed
            .as_ref()
            .map_or(&[][..], |fixed| &fixed.spreads);
        let bias = |leaf: u32| {
            let fixed_spread = fixed_spreads.get(leaf as usize).copied();
            let spread = fixed_spread.unwrap_or_else(|| self.spreads[leaf as usize].mean());
            bias(space, query_norm, clustering.point(leaf), spread)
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
    directory: &Arc<Directory>,
    assignments: &[Assignment],
    layouts: &[Layout],
    neighbours: Vec<Vec<u32>>,
) -> Vec<Replays> {
    let mut first_ranks = vec![Vec::new(); layouts.len()];
    let mut rank_of = vec![0; directory.leaves()];
    for ((_, vector), neighbours) in model.pilots.iter().zip(neighbours) {
        let query = directory.query(vector);
        let mut probes = Probes::new(Arc::clone(directory).into(), &query);
        for (probe, rank) in probes.first(&query, usize::MAX).iter().zip(0..) {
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
