//! From rows to the parts of an index.
//!
//! Rows are read twice, in any order, and never held all at once: some train a [`Tree`], then all are assigned to
//! clusters, then those of each cluster are encoded together. Each step works on ranges, which may run on
//! several threads: whoever calls [`build`] says how.

use std::ops::Range;

use super::chance::Chance;
use super::clusters::Clusters;
use super::division::Division;
use super::index::Index;
use super::outliers;
use super::reach::Reach;
use super::tree::Tree;
use crate::types::DistanceMetric;
use crate::vector::rabitq::{RowCodeBits, Space};

/// Rows a cluster is to have.
pub(super) const CLUSTER_ROWS: usize = 256;
/// Most clusters: training compares all centroids with each other.
const CLUSTERS_MAX: usize = 16_384;
/// Rows of the sample for each cluster.
const SAMPLE_ROWS: usize = 32;
/// Bytes of the sample at most.
const SAMPLE_BYTES_MAX: usize = 256 << 20;

/// Times as many rows as another index has that one may have which takes over its centroids: searches look at too many rows of
/// large clusters.
const TIMES_MAX: u64 = 2;

/// Whether an index of so many rows may take over the centroids of one with `others` rows, which is about as large: codes of
/// clusters with few rows take more space.
pub fn is_alike(rows: u64, others: u64) -> bool {
    const SHARE_MIN: u64 = 3;
    (others / SHARE_MIN..=TIMES_MAX * others).contains(&rows)
}

/// Whether an index of so many rows is to take over the centroids of another.
pub fn is_shared(rows: u32, clusters: &Clusters) -> bool {
    let most = TIMES_MAX * CLUSTER_ROWS as u64 * clusters.len() as u64;
    is_alike(rows.into(), clusters.rows() as u64) && u64::from(rows) <= most
}

/// Work on parts of a range: on threads, which this module does not know, or one part after the other.
pub trait Parts {
    /// Works on parts that make up `0..end`; gives what came of them in their order.
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T>;
}

/// A whole range as one part.
pub(super) struct Serial;

impl Parts for Serial {
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T> {
        vec![work(0..end)]
    }
}

/// Makes the index of `rows` rows, step by step in `parts`; `read` writes the `dims` components of a row. It takes over the centroids of
/// `shared`, an index of the same space, so that both are searched as one.
///
/// Beside the result it holds an eighth of the rows as `f32`, 256 MiB of them at most, then 64 MiB of rows at a time,
/// and 8 bytes a row.
pub fn build(
    space: &Space,
    bits: RowCodeBits,
    rows: u32,
    seed: u64,
    shared: Option<&Clusters>,
    parts: &impl Parts,
    read: impl Fn(u32, &mut [f32]) + Sync,
) -> Index {
    if rows == 0 {
        return Index::default();
    }
    let tree = train(space, rows, seed, shared, &read);
    let assigned = parts.run(rows as usize, |part| {
        let mut assigned = Vec::with_capacity(part.len());
        let part = part.start as u32..part.end as u32;
        assign(space, &tree, part, &read, &mut assigned);
        assigned
    });
    let division = Division::new(&tree, &assigned.concat());
    let encoded = parts.run(division.clusters(), |part| {
        division.encode(space, bits, part, &read)
    });
    let mut encoded = encoded.into_iter();
    let mut index = encoded.next().unwrap_or_default();
    encoded.for_each(|part| index.append(&part));
    index.reach = Reach::measure(space, bits, &index, seed, parts, &read);
    index
}

/// Makes the space for rows like these: centred on the mean of a sample of them, outliers left out.
pub fn space(
    metric: DistanceMetric,
    dims: usize,
    rows: u32,
    seed: u64,
    read: impl Fn(u32, &mut [f32]),
) -> Space {
    const ROWS: usize = 4_096;
    // Codes of short vectors suffer from a mean among long ones, and not the other way round.
    const ORDINARY_SHARE: f64 = 0.02;
    let mut row = vec![0.0; dims];
    let sample = Chance::new(seed).spread(ROWS, rows as usize);
    let lengths = sample.iter().map(|row_idx| {
        read(*row_idx, &mut row);
        length(&row)
    });
    let lengths: Vec<f64> = lengths.collect();
    let longest = match metric {
        DistanceMetric::Cosine => f32::INFINITY,
        DistanceMetric::EuclideanSquared | DistanceMetric::DotProduct => {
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
        if *length as f32 > longest {
            continue;
        }
        read(*row_idx, &mut row);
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

/// Finds the clusters of `rows` rows from a sample of them, one where rows are few; or takes over those of another index.
pub fn train(
    space: &Space,
    rows: u32,
    seed: u64,
    shared: Option<&Clusters>,
    read: impl Fn(u32, &mut [f32]),
) -> Tree {
    let (rows, dims) = (rows as usize, space.padded_dims());
    let mut placed = Vec::new();
    place(space, &sample(rows, dims, seed), &read, &mut placed);
    match shared {
        Some(shared) => Tree::shared(shared.centroids(), dims, seed).up_to(longest(&placed, dims)),
        None => train_on(placed, dims, clusters(rows), seed),
    }
}

/// Number of clusters of an index of so many rows.
fn clusters(rows: usize) -> usize {
    (rows / CLUSTER_ROWS).clamp(1, CLUSTERS_MAX)
}

/// The rows that train clusters.
pub(super) fn sample(rows: usize, dims: usize, seed: u64) -> Vec<u32> {
    let most = SAMPLE_BYTES_MAX / (4 * dims);
    Chance::new(seed).spread((clusters(rows) * SAMPLE_ROWS).min(most), rows)
}

/// Finds clusters in a sample, `[n, dims]`: outliers get none.
pub(super) fn train_on(mut sample: Vec<f32>, dims: usize, clusters: usize, seed: u64) -> Tree {
    let longest = longest(&sample, dims);
    let squares: Vec<f32> = outliers::squared_lengths(&sample, dims).collect();
    if squares.iter().any(|square| *square > longest) {
        let rows = sample.chunks_exact(dims).zip(squares);
        let ordinary = rows.filter(|(_, square)| *square <= longest);
        sample = ordinary.flat_map(|(row, _)| row).copied().collect();
    }
    Tree::train(&sample, dims, clusters, seed).up_to(longest)
}

/// The squared length beyond which rows are outliers, by a sample of them.
fn longest(sample: &[f32], dims: usize) -> f32 {
    // Where more rows than this are long, they are to have centroids.
    const ORDINARY_SHARE: f64 = 0.9;
    let squares = outliers::squared_lengths(sample, dims);
    outliers::limit(squares.collect(), ORDINARY_SHARE)
}

/// Adds the cluster of each row of a range to `out`; outliers get the number after the last one.
pub fn assign(
    space: &Space,
    tree: &Tree,
    rows: Range<u32>,
    read: impl Fn(u32, &mut [f32]),
    out: &mut Vec<u32>,
) {
    const ROWS_AT_ONCE: u32 = 1_024;
    let mut placed = Vec::new();
    for start in rows.clone().step_by(ROWS_AT_ONCE as usize) {
        let end = rows.end.min(start.saturating_add(ROWS_AT_ONCE));
        let part: Vec<u32> = (start..end).collect();
        place(space, &part, &read, &mut placed);
        tree.assign(&placed, out);
    }
}

/// Overwrites `out` with rows as the space places them.
pub(super) fn place(
    space: &Space,
    rows: &[u32],
    read: impl Fn(u32, &mut [f32]),
    out: &mut Vec<f32>,
) {
    let dims = space.padded_dims();
    out.resize(rows.len() * dims, 0.0);
    // All are read first, so that the cache misses of scattered rows overlap.
    for (row, placed) in rows.iter().zip(out.chunks_exact_mut(dims)) {
        read(*row, &mut placed[..space.dims()]);
    }
    let mut vector = vec![0.0; space.dims()];
    for placed in out.chunks_exact_mut(dims) {
        vector.copy_from_slice(&placed[..space.dims()]);
        space.place(&vector, placed);
    }
}
