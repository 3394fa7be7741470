//! Index construction.
//!
//! Rows are read twice, in any order, and never held all at once: a sample trains a [`Tree`], all rows are assigned to
//! clusters, then each cluster is encoded. Each step works on ranges, which the caller of [`build`] may run in parallel.

use std::ops::Range;

use super::clusters::Clusters;
use super::division::{CLUSTER_ROWS, ClusterMembers, place};
use super::index::Index;
use super::reach::Reach;
use super::tree::Tree;
use crate::clustering::outliers;
use crate::clustering::rng::SplitMix64;
use crate::executor::RangeExecutor;
use crate::rabitq::{RowCodeBits, Space};
use crate::types::DistanceMetric;

/// Maximum cluster count; training is quadratic in it.
const CLUSTERS_MAX: usize = 16_384;
/// Sampled rows per cluster.
const SAMPLE_ROWS_PER_CLUSTER: usize = 32;
/// Maximum sample size in bytes.
const SAMPLE_BYTES_MAX: usize = 256 << 20;

/// Maximum size of an index relative to the one whose centroids it reuses. Large clusters make searches scan too many rows.
const SIZE_RATIO_MAX: u64 = 2;

/// Whether an index of `rows` rows is close enough in size to one of `other_rows` to reuse its centroids. Underfilled clusters
/// waste space.
pub fn is_similar_size(rows: u64, other_rows: u64) -> bool {
    const MIN_SIZE_DIVISOR: u64 = 3;
    (other_rows / MIN_SIZE_DIVISOR..=SIZE_RATIO_MAX * other_rows).contains(&rows)
}

/// Whether an index of `rows` rows should reuse the centroids of `clusters`.
pub fn is_shared(rows: u32, clusters: &Clusters) -> bool {
    let max_rows = SIZE_RATIO_MAX * CLUSTER_ROWS as u64 * clusters.len() as u64;
    is_similar_size(rows.into(), clusters.rows() as u64) && u64::from(rows) <= max_rows
}

/// Builds an index of `rows` rows, running each step on `executor`; `read_row` writes the `dims` components of a row. Reuses the
/// centroids of `shared`, an index in the same space, which saves training.
///
/// Working memory: an eighth of the rows as `f32` (at most 256 MiB), then 64 MiB of rows at a time, plus 8 bytes per row.
pub fn build(
    space: &Space,
    bits: RowCodeBits,
    rows: u32,
    seed: u64,
    shared: Option<&Clusters>,
    executor: &impl RangeExecutor,
    read_row: impl Fn(u32, &mut [f32]) + Sync,
) -> Index {
    if rows == 0 {
        return Index::default();
    }
    let tree = train(space, rows, seed, shared, &read_row);
    let assignments = executor.run(rows as usize, |task_rows| {
        let mut assignments = Vec::with_capacity(task_rows.len());
        let task_rows = task_rows.start as u32..task_rows.end as u32;
        assign(space, &tree, task_rows, &read_row, &mut assignments);
        assignments
    });
    let members = ClusterMembers::new(&tree, &assignments.concat());
    let partial_indexes = executor.run(members.clusters(), |cluster_range| {
        members.encode(space, bits, cluster_range, &read_row)
    });
    let mut partial_indexes = partial_indexes.into_iter();
    let mut index = partial_indexes.next().unwrap_or_default();
    partial_indexes.for_each(|partial_index| index.append(&partial_index));
    index.reach = Reach::measure(space, bits, &index, seed, executor, &read_row);
    index
}

/// Creates a space centred on the mean of a sample of the rows, excluding outliers.
pub fn space(
    metric: DistanceMetric,
    dims: usize,
    rows: u32,
    seed: u64,
    read_row: impl Fn(u32, &mut [f32]),
) -> Space {
    const MEAN_SAMPLE_ROWS: usize = 4_096;
    // A mean dominated by long vectors degrades the codes of short ones, but not vice versa.
    const ORDINARY_SHARE: f64 = 0.02;
    let mut row = vec![0.0; dims];
    let sample = SplitMix64::new(seed).stratified_sample(MEAN_SAMPLE_ROWS, rows as usize);
    let lengths = sample.iter().map(|row_idx| {
        read_row(*row_idx, &mut row);
        length(&row)
    });
    let lengths: Vec<f64> = lengths.collect();
    let outlier_limit = match metric {
        DistanceMetric::Cosine => f32::INFINITY,
        DistanceMetric::EuclideanSquared
        | DistanceMetric::DotProduct
        | DistanceMetric::Manhattan => {
            let lengths = lengths.iter().filter(|length| **length > 0.0);
            outliers::limit(
                lengths.map(|length| *length as f32).collect(),
                ORDINARY_SHARE,
            )
        }
    };
    let mut sum = vec![0.0_f64; dims];
    let mut count = 0;
    for (row_idx, length) in sample.iter().zip(&lengths) {
        if *length as f32 > outlier_limit {
            continue;
        }
        read_row(*row_idx, &mut row);
        let scale = match metric {
            DistanceMetric::Cosine if *length > 0.0 => 1.0 / length,
            _ => 1.0,
        };
        for (sum, x) in sum.iter_mut().zip(&row) {
            *sum += f64::from(*x) * scale;
        }
        count += 1;
    }
    let count = f64::from(count.max(1));
    let mean: Vec<f32> = sum.iter().map(|sum| (sum / count) as f32).collect();
    Space::new(metric, dims, seed, &mean)
}

fn length(vector: &[f32]) -> f64 {
    let squares = vector.iter().map(|x| f64::from(*x) * f64::from(*x));
    squares.sum::<f64>().sqrt()
}

/// Trains centroids on a sample of the rows (a single one for few rows), or reuses those of `shared`.
pub fn train(
    space: &Space,
    rows: u32,
    seed: u64,
    shared: Option<&Clusters>,
    read_row: impl Fn(u32, &mut [f32]),
) -> Tree {
    let (rows, dims) = (rows as usize, space.padded_dims());
    let mut placed = Vec::new();
    place(space, &sample(rows, dims, seed), &read_row, &mut placed);
    match shared {
        Some(shared) => Tree::shared(shared.centroids(), dims, seed)
            .with_outlier_limit(outliers::sample_limit(&placed, dims)),
        None => train_on(placed, dims, cluster_count(rows), seed),
    }
}

/// Cluster count for an index of `rows` rows.
pub fn cluster_count(rows: usize) -> usize {
    (rows / CLUSTER_ROWS).clamp(1, CLUSTERS_MAX)
}

/// Draws the training sample.
fn sample(rows: usize, dims: usize, seed: u64) -> Vec<u32> {
    let max_rows = SAMPLE_BYTES_MAX / (4 * dims);
    SplitMix64::new(seed).stratified_sample(
        (cluster_count(rows) * SAMPLE_ROWS_PER_CLUSTER).min(max_rows),
        rows,
    )
}

/// Trains centroids on a sample, `[n, dims]`, excluding outliers.
fn train_on(mut sample: Vec<f32>, dims: usize, clusters: usize, seed: u64) -> Tree {
    let outlier_limit = outliers::remove(&mut sample, dims);
    Tree::train(&sample, dims, clusters, seed).with_outlier_limit(outlier_limit)
}

/// Appends the cluster of each row in a range to `assignments`; outliers get the last cluster number plus one.
pub fn assign(
    space: &Space,
    tree: &Tree,
    rows: Range<u32>,
    read_row: impl Fn(u32, &mut [f32]),
    assignments: &mut Vec<u32>,
) {
    const BATCH_ROWS: u32 = 1_024;
    let mut placed = Vec::new();
    for start in rows.clone().step_by(BATCH_ROWS as usize) {
        let end = rows.end.min(start.saturating_add(BATCH_ROWS));
        let batch: Vec<u32> = (start..end).collect();
        place(space, &batch, &read_row, &mut placed);
        tree.assign(&placed, assignments);
    }
}
