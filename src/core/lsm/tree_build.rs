//! The messages of a tree's build: its tasks, their outputs, and the state between two steps. None is ever part of a log.
//!
//! A task names immutable files only, and uploads new ones under the build's claim. So any server or worker can run it, also twice.
//! A change to the bytes of working files renames a field of the task, so that a server of another release refuses the task.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::segment::{Segment, VectorIndex};
use super::segment_list;
use crate::types::{AttrId, DistanceMetric, ObjectRef, WalSeq};

/// The rows that a vector index is built of.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildInput {
    /// The claim for all uploads.
    pub claim: WalSeq,
    /// The vector attribute.
    pub attribute: AttrId,
    /// The metric.
    pub metric: DistanceMetric,
    /// Components of a vector.
    pub dims: usize,
    /// The segments. The index covers each of their rows that no remaining index does.
    #[serde(with = "segment_list")]
    pub segments: Vec<Arc<Segment>>,
    /// The directory keys of the indexes to replace.
    pub replaced: Vec<String>,
    /// The one of those that the other rows are appended to.
    pub base: Option<Arc<VectorIndex>>,
}

/// A build between two steps.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TreeBuild {
    /// The claim for all uploads.
    pub claim: WalSeq,
    /// The file of the [`BuildInput`].
    pub input: ObjectRef,
    /// The file of the plan.
    pub plan: ObjectRef,
    /// The position of the current round among all.
    pub round: usize,
    /// The positions of the segments of each task that assigns rows.
    pub batches: Vec<Range<usize>>,
    /// The groups of the base in each of its partitions.
    pub base_partitions: Vec<Range<u32>>,
    /// The new centroids.
    pub partitions: Vec<NewPartition>,
    /// The vectors of the tree, and those of them that its base lacks.
    pub n_vectors: u32,
    /// See `n_vectors`.
    pub n_added: u32,
    /// The keys of the files that only the current round needs.
    pub round_files: Vec<String>,
}

/// The centroids of a partition that a build trains.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewPartition {
    /// Their file. In the first round all partitions share one.
    pub file: ObjectRef,
    /// Their leaves in it.
    pub leaves: Range<u32>,
}

/// A share of one step.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TreeTask {
    /// The file of the [`BuildInput`].
    pub input: ObjectRef,
    /// The file of the plan.
    pub plan: ObjectRef,
    /// The position of the round among all.
    pub round: usize,
    /// The work.
    pub work: TreeWork,
}

/// The work of a task.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum TreeWork {
    /// Writes the records of some rows.
    Assign {
        /// The positions of their segments.
        segments: Range<usize>,
        /// The files of the new centroids. Except in the first round, those of the base precede them.
        centroid_files: Vec<ObjectRef>,
        /// The first leaf of each partition that gets records.
        starts: Vec<u32>,
    },
    /// Moves the centroids of a partition to the rows of these records.
    Train(NewPartition, Vec<Records>),
    /// Writes leaves from these records.
    Fill(FilledLeaves, Vec<Records>),
}

/// The leaves that one task writes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FilledLeaves {
    /// The leaves of some groups of the base.
    OfBase(Range<u32>),
    /// The leaves of the new centroids in a file.
    Added(ObjectRef),
    /// The leaf of the outliers.
    Outliers,
}

/// A run of records for one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Records {
    /// The key of their file.
    pub path: String,
    /// The bytes in it.
    pub range: Range<u64>,
    /// The crc32c of those.
    pub checksum: u32,
}

impl Records {
    /// The size of the run.
    pub fn bytes(&self) -> u64 {
        self.range.end.saturating_sub(self.range.start)
    }
}

/// The output of a task.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum TaskOutput {
    /// The result of [`TreeWork::Assign`].
    Assigned {
        /// The records, each with the position of its partition.
        records: Vec<(usize, Records)>,
        /// The rows' share in the calibration, if there is one.
        calibration: Option<ObjectRef>,
    },
    /// The result of [`TreeWork::Train`]; `None` if no centroid is left.
    Trained(Option<NewPartition>),
    /// The result of [`TreeWork::Fill`].
    Filled {
        /// The files of leaves.
        leaves: Vec<ObjectRef>,
        /// The file of pages; `None` for the outliers.
        pages: Option<ObjectRef>,
        /// The crc32c of the last leaf.
        checksum: u32,
    },
}

/// The vector indexes of a distributed load between two steps. Its driver has workers run `tasks`, and returns their `outputs`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LoadIndexing {
    /// All segments of the load. They list their indexes once there is no task left.
    pub segments: Vec<Segment>,
    /// The vector attributes that are done.
    pub n_attributes: usize,
    /// The build of the next one.
    pub build: Option<TreeBuild>,
    /// The tasks to run.
    pub tasks: Vec<TreeTask>,
    /// The output of each.
    pub outputs: Vec<TaskOutput>,
}
