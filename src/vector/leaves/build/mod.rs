//! The construction of a tree, in tasks of bounded memory that several machines can share.
//!
//! Runs one k-means in [rounds](Round). In each, [`Assigner`]s rank all centroids for some of the rows, and leave
//! *records* for the partitions. Each partition then moves its centroids ([`Trainer`]) or, in the end, fills its leaves
//! ([`Entries`]). Rows thus cross the borders of partitions freely, as do their spills.
//!
//! ```text
//! let (plan, parents) = TreePlan::new(options, base, sample, n_partitions);
//! Seed, Refine, Refine: assign all rows; train each partition
//! Fill: assign all rows; replay the calibration queries; fill each partition, those of the base too
//! plan.encode_root(..)
//! ```
//!
//! Owns: training, the assignment of rows to leaves, calibration and the records. Must not know: who runs a task, where records
//! wait, how a search scans. Read first: [`TreePlan`].

mod assign;
mod assigner;
mod bias;
mod calibration;
mod clustering;
mod entries;
mod neighbours;
mod options;
mod plan;
mod replays;
mod row_centroids;
mod trainer;

pub use self::assigner::Assigner;
pub use self::calibration::{Calibration, CalibrationSearches};
pub use self::entries::Entries;
pub use self::options::BuildOptions;
pub use self::plan::{Parents, Round, TreePlan};
pub use self::row_centroids::RowCentroids;
pub use self::trainer::Trainer;
