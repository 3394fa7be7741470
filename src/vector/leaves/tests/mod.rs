//! Tests of the leaf index against exact search, on seeded data.

mod append;
mod build;
mod damage;
mod filters;
mod hits;
mod joint;
mod search;
mod tree;

use std::ops::Range;
use std::sync::Arc;

use super::{BuildOptions, Builder, Directory, Progress, Search};
use crate::executor::RangeExecutor;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::ivf::tests::texts;
use crate::kernel::tests::Numbers;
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

/// Runs a range in so many parts.
struct Parts(usize);

impl RangeExecutor for Parts {
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T> {
        (0..self.0)
            .map(|task| work(end * task / self.0..end * (task + 1) / self.0))
            .collect()
    }
}

/// The number that the row at an ordinal is built with: not the ordinal, and never the 0 of padding.
fn row_number(ordinal: usize) -> u32 {
    3 * ordinal as u32 + 1
}

struct TestIndex {
    options: BuildOptions,
    vectors: Vec<f32>,
    directory: Arc<Directory>,
    leaves: Vec<u8>,
    /// The bytes that each pass returned.
    pass_bytes: Vec<usize>,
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

impl TestIndex {
    fn new(metric: DistanceMetric, vectors: Vec<f32>, dims: usize) -> Self {
        Self::build(options(metric, &vectors, dims), vectors, 1_000, &Parts(1))
    }

    fn build(
        options: BuildOptions,
        vectors: Vec<f32>,
        batch_rows: usize,
        executor: &Parts,
    ) -> Self {
        Self::run(
            Builder::new(options),
            options,
            vectors,
            0,
            batch_rows,
            executor,
        )
    }

    /// Feeds a builder with rows whose ordinals begin at `first_ordinal`.
    fn run(
        mut builder: Builder,
        options: BuildOptions,
        vectors: Vec<f32>,
        first_ordinal: usize,
        batch_rows: usize,
        executor: &Parts,
    ) -> Self {
        let rows = Vec::from_iter(
            (first_ordinal..)
                .take(options.rows as usize)
                .map(row_number),
        );
        let (mut leaves, mut pass_bytes) = (Vec::new(), Vec::new());
        let directory = loop {
            for (rows, vectors) in rows
                .chunks(batch_rows)
                .zip(vectors.chunks(batch_rows * options.dims))
            {
                builder.push(rows, vectors, executor);
            }
            let (bytes, progress) = builder.end_pass();
            pass_bytes.push(bytes.len());
            leaves.extend(bytes);
            match progress {
                Progress::NextPass(next_builder) => builder = next_builder,
                Progress::Done(directory) => break directory,
            }
        };
        // Every test searches the stored form.
        let decoded_directory =
            Directory::from_bytes(options.metric, options.dims, &directory.to_bytes());
        Self {
            options,
            vectors,
            directory: Arc::new(decoded_directory.expect("a directory")),
            leaves,
            pass_bytes,
        }
    }

    fn leaf(&self, leaf: u32) -> &[u8] {
        let range = self.directory.range(leaf);
        &self.leaves[range.start as usize..range.end as usize]
    }

    /// The candidates of a search, and the number of leaves that it probed.
    fn search(
        &self,
        query: &[f32],
        k: usize,
        miss_rate: f64,
        is_match: impl Fn(u32) -> bool,
    ) -> (Vec<u32>, u64) {
        let mut search = Search::new(Arc::clone(&self.directory), query, k, miss_rate);
        while search.next_round().is_some() {
            search.scan(|leaf| self.leaf(leaf), &is_match);
        }
        let probed = search.work().clusters;
        (search.finish(), probed)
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
            outcome.probed += probed as f64 / (self.directory.leaves() * n_queries) as f64;
        }
        outcome
    }

    fn ten_nearest(&self, queries: &[f32]) -> Outcome {
        self.measure(queries, 10, DEFAULT_MISS_RATE, |_| true)
    }
}
