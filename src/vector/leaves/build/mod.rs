//! The construction of a leaf index from a stream of rows, in bounded memory.
//!
//! Owns: training, the assignment of rows to leaves, calibration and encoding. Must not know: how a search scans. Read first:
//! [`Builder`], then the files of its passes: `model.rs`, `plan.rs` and `encode.rs`. A tree is built by `tree/`.

mod assign;
mod bias;
mod calibrate;
mod clustering;
mod encode;
mod model;
mod options;
mod pilots;
mod plan;
mod spills;
mod tree;

use std::sync::Arc;

use self::clustering::Sums;
use self::encode::LeafWriter;
use self::model::{Model, Sample};
use self::plan::{Plan, Planner};
use super::directory::Directory;
use crate::executor::RangeExecutor;

pub use self::options::BuildOptions;
pub use self::tree::{Assigner, Calibration, Entries, Parents, Round, Trainer, TreePlan};

/// Passes that move the centroids to the means of all rows. The first halves the probes of a search, the second saves another
/// fifth.
const REFINEMENTS: usize = 2;
/// Rows that are processed together. Few at first, when every row is still a neighbour of every pilot.
const MIN_BATCH_ROWS: usize = 128;
const MAX_BATCH_ROWS: usize = 2_048;

/// A build without I/O. The caller pushes the same rows, in the same order, once for each pass.
///
/// ```text
/// loop {
///     for (rows, vectors) in all batches { builder.push(rows, vectors, &executor) }
///     let (leaves, progress) = builder.end_pass();
///     append leaves to the earlier ones
///     match progress { Progress::NextPass(next) => builder = next, Progress::Done(directory) => break }
/// }
/// ```
///
/// The passes draw a sample, refine the centroids twice, assign the rows, and write the leaves in one or more runs. The bytes
/// depend on the rows and the options, but not on the batches or the executor.
#[derive(Debug)]
pub struct Builder {
    options: BuildOptions,
    /// Rows pushed in this pass.
    n_pushed: usize,
    pass: Box<Pass>,
}

/// The state of a build after a pass.
#[derive(Debug)]
pub enum Progress {
    /// The rows are needed again.
    NextPass(Builder),
    /// All leaves are written.
    Done(Box<Directory>),
}

impl Progress {
    /// The directory, once leaves are being written.
    pub fn directory(&self) -> Option<&Directory> {
        match self {
            Self::Done(directory) => Some(directory),
            Self::NextPass(builder) => match &*builder.pass {
                Pass::Encode(_, plan, _) => Some(&plan.directory),
                _ => None,
            },
        }
    }
}

#[derive(Debug)]
enum Pass {
    Sample(Sample),
    /// With the number of refinements before this one.
    Refine(Model, Sums, usize),
    Assign(Model, Planner),
    Encode(Model, Box<Plan>, LeafWriter),
}

impl Builder {
    /// Starts a build.
    ///
    /// # Panics
    /// If there are no rows or no dimensions.
    pub fn new(options: BuildOptions) -> Self {
        Self::start(options, None)
    }

    /// Starts a build of rows that are to join an index of the same metric and dimensions, through a [`LeafMerger`](super::LeafMerger).
    ///
    /// Its leaves keep their numbers and their centroids, and more are added where the new rows are unlike its own.
    ///
    /// # Panics
    /// If there are no rows or no dimensions.
    pub fn appending_to(base: Arc<Directory>, options: BuildOptions) -> Self {
        Self::start(options, Some(base))
    }

    fn start(options: BuildOptions, base: Option<Arc<Directory>>) -> Self {
        assert!(
            options.rows > 0 && options.dims > 0,
            "an index has rows and dimensions"
        );
        Self::at_pass(options, Pass::Sample(Sample::new(options, base)))
    }

    fn at_pass(options: BuildOptions, pass: Pass) -> Self {
        Self {
            options,
            n_pushed: 0,
            pass: Box::new(pass),
        }
    }

    /// Takes the next rows: their distinct numbers, which searches return, and their finite `vectors`, `[rows, dims]`.
    ///
    /// # Panics
    /// If the lengths do not agree, or the pass gets more rows than the options say.
    pub fn push(&mut self, mut rows: &[u32], mut vectors: &[f32], executor: &impl RangeExecutor) {
        let dims = self.options.dims;
        assert_eq!(vectors.len(), rows.len() * dims, "a vector for each row");
        assert!(
            self.n_pushed + rows.len() <= self.options.rows as usize,
            "no more rows than announced"
        );
        while !rows.is_empty() {
            let first_ordinal = self.n_pushed;
            let batch_rows = first_ordinal
                .clamp(MIN_BATCH_ROWS, MAX_BATCH_ROWS)
                .min(rows.len());
            let (row_numbers, batch) = (&rows[..batch_rows], &vectors[..batch_rows * dims]);
            match &mut *self.pass {
                Pass::Sample(sample) => sample.push(first_ordinal, batch),
                Pass::Refine(model, sums, _) => {
                    model.accumulate(first_ordinal, batch, sums, executor)
                }
                Pass::Assign(model, planner) => planner.push(model, batch, executor),
                Pass::Encode(model, plan, writer) => {
                    writer.push(model, plan, first_ordinal, row_numbers, batch, executor)
                }
            }
            (rows, vectors) = (&rows[batch_rows..], &vectors[batch_rows * dims..]);
            self.n_pushed += batch_rows;
        }
    }

    /// Ends a pass. Returns the bytes of the leaves that it wrote, if any; they follow those of earlier passes.
    ///
    /// # Panics
    /// If the pass got fewer rows than the options say.
    pub fn end_pass(self) -> (Vec<u8>, Progress) {
        let options = self.options;
        assert_eq!(
            self.n_pushed, options.rows as usize,
            "as many rows as announced"
        );
        let after_refinements = |model: Model, n_refinements: usize| {
            if n_refinements < REFINEMENTS {
                let sums = Sums::new(model.clustering.len(), model.clustering.dims);
                Pass::Refine(model, sums, n_refinements)
            } else {
                let planner = Planner::new(&model, options.rows);
                Pass::Assign(model, planner)
            }
        };
        let encode = |model, plan: Box<Plan>, first_leaf| {
            let writer = LeafWriter::new(&plan.directory, first_leaf, options.run_bytes());
            Pass::Encode(model, plan, writer)
        };
        let (leaves, next_pass) = match *self.pass {
            Pass::Sample(sample) => (Vec::new(), after_refinements(sample.into_model(), 0)),
            Pass::Refine(mut model, sums, n_refinements) => {
                model.clustering = model.clustering.recentre(sums, model.min_leaf_rows);
                (Vec::new(), after_refinements(model, n_refinements + 1))
            }
            Pass::Assign(model, planner) => {
                let plan = Box::new(planner.finish(&model));
                (Vec::new(), encode(model, plan, 0))
            }
            Pass::Encode(_, plan, writer) if writer.leaves.end > plan.directory.outlier_leaf() => {
                return (writer.bytes, Progress::Done(Box::new(plan.directory)));
            }
            Pass::Encode(model, plan, writer) => {
                (writer.bytes, encode(model, plan, writer.leaves.end))
            }
        };
        (
            leaves,
            Progress::NextPass(Self::at_pass(options, next_pass)),
        )
    }
}
