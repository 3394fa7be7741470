//! Tests of the leaf index against exact search, on seeded data.

mod append;
mod branches;
mod build;
mod damage;
mod filters;
mod hits;
mod joint;
mod memory_tree;
mod search;
mod signs;
mod tree;

use std::sync::Arc;

use self::memory_tree::{Base, MemoryTree};
use super::{BuildOptions, JointSearch, Tree};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::ivf::tests::texts;
use crate::kernel::tests::Numbers;
use crate::leaves;
use crate::types::DistanceMetric;
use crate::{PreparedQuery, TopK};

/// Vectors around 40 centres that lie far apart, one clump after another.
fn clumps(rows: usize, dims: usize, seed: u64) -> Vec<f32> {
    const CLUMPS: usize = 40;
    let (centres, noise) = (
        Numbers(7).take(CLUMPS * dims),
        Numbers(seed).take(rows * dims),
    );
    let component = |(dim, noise): (usize, f32)| {
        centres[dim / dims * CLUMPS / rows * dims + dim % dims] + 0.2 * noise
    };
    noise.into_iter().enumerate().map(component).collect()
}

/// The number that the row at an ordinal is built with: not the ordinal, and never the 0 of padding.
fn row_number(ordinal: usize) -> u32 {
    3 * ordinal as u32 + 1
}

struct TestIndex {
    options: BuildOptions,
    vectors: Vec<f32>,
    stored: MemoryTree,
}

/// The means over some searches.
#[derive(Debug, Default)]
struct Outcome {
    recall: f64,
    /// The share of all leaves that was probed.
    probed: f64,
}

fn options(metric: DistanceMetric, vectors: &[f32], dims: usize) -> BuildOptions {
    BuildOptions {
        metric,
        dims,
        rows: (vectors.len() / dims) as u32,
        seed: 1,
        memory_bytes: 64 << 20,
    }
}

/// The candidates of a search in one index.
fn found_rows(search: JointSearch) -> Vec<u32> {
    search.finish().into_iter().map(|(_, row)| row).collect()
}

impl TestIndex {
    fn new(metric: DistanceMetric, vectors: Vec<f32>, dims: usize) -> Self {
        Self::in_partitions(metric, vectors, dims, 1)
    }

    fn in_partitions(metric: DistanceMetric, vectors: Vec<f32>, dims: usize, count: usize) -> Self {
        let options = options(metric, &vectors, dims);
        let rows = Vec::from_iter((0..options.rows as usize).map(row_number));
        Self {
            stored: MemoryTree::build(options, (&rows, &vectors), count, None),
            options,
            vectors,
        }
    }

    /// Appends `vectors` in so many partitions. Of the earlier rows, those that pass `is_kept` remain.
    fn appended(
        &self,
        vectors: &[f32],
        n_partitions: usize,
        is_kept: impl Fn(u32) -> bool,
    ) -> Self {
        let options = options(self.options.metric, vectors, self.options.dims);
        let n_before = self.vectors.len() / options.dims;
        let rows = Vec::from_iter((n_before..n_before + options.rows as usize).map(row_number));
        let base = Base {
            stored: &self.stored,
            is_kept: &is_kept,
            n_kept: (0..n_before)
                .map(row_number)
                .filter(|row| is_kept(*row))
                .count() as u32,
        };
        Self {
            stored: MemoryTree::build(options, (&rows, vectors), n_partitions, Some(base)),
            options,
            vectors: [&self.vectors[..], vectors].concat(),
        }
    }

    fn tree(&self) -> Arc<Tree> {
        Arc::clone(&self.stored.tree)
    }

    fn leaf(&self, leaf: u32) -> &[u8] {
        self.stored.leaf(leaf)
    }

    /// The candidates of a search, and the number of leaves that it probed.
    fn search(
        &self,
        query: &[f32],
        k: usize,
        miss_rate: f64,
        is_match: impl Fn(u32) -> bool,
    ) -> (Vec<u32>, u64) {
        let mut search = JointSearch::new(vec![self.tree()], query, k, miss_rate);
        while search.next_round().is_some() {
            search.scan(0, |leaf| self.leaf(leaf), &is_match);
        }
        let probed = search.work(0).clusters;
        (found_rows(search), probed)
    }

    fn exact(&self, query: &[f32], k: usize, is_match: impl Fn(u32) -> bool) -> Vec<u32> {
        let (query, mut nearest) = (PreparedQuery::new(self.options.metric, query), TopK::new(k));
        for (ordinal, vector) in self.vectors.chunks_exact(self.options.dims).enumerate() {
            if is_match(row_number(ordinal)) {
                nearest.push(query.finite_distance(vector), row_number(ordinal));
            }
        }
        nearest
            .into_sorted()
            .into_iter()
            .map(|(_, row)| row)
            .collect()
    }

    fn measure(
        &self,
        queries: &[f32],
        k: usize,
        miss_rate: f64,
        is_match: impl Fn(u32) -> bool,
    ) -> Outcome {
        let (mut outcome, n_queries) = (Outcome::default(), queries.len() / self.options.dims);
        for query in queries.chunks_exact(self.options.dims) {
            let (candidates, probed) = self.search(query, k, miss_rate, &is_match);
            assert!(candidates.iter().all(|row| is_match(*row)));
            let exact = self.exact(query, k, &is_match);
            let hits = exact.iter().filter(|row| candidates.contains(row)).count();
            outcome.recall += hits as f64 / (exact.len() * n_queries) as f64;
            outcome.probed += probed as f64 / (self.tree().probed_leaves_max() * n_queries) as f64;
        }
        outcome
    }

    fn ten_nearest(&self, queries: &[f32]) -> Outcome {
        self.measure(queries, 10, DEFAULT_MISS_RATE, |_| true)
    }
}
