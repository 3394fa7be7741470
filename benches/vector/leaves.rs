//! The leaf index in process: builds it of the rows of a `.npy` file, and answers through `benches/support/pipe.rs`, with exact
//! reranking from memory. `benches/run vectors` drives it.
//!
//!     leaves ROWS.npy
//!
//! Rows of unit length are searched by cosine, others by Euclidean distance. Standard error gets the size of the index, and what
//! a search would read from a store.

#[path = "../../src/vector/leaves/tests/memory_tree.rs"]
mod memory_tree;
#[path = "../support/pipe.rs"]
mod pipe;

use std::sync::Arc;

use elacsym_types::types::DistanceMetric;
use elacsym_vector::ivf::DEFAULT_MISS_RATE;
use elacsym_vector::leaves::{self, BuildOptions, JointSearch};
use elacsym_vector::{PreparedQuery, TopK, kernel};

use self::memory_tree::MemoryTree;

const BUILD_MEMORY_BYTES: usize = 512 << 20;
/// Ranges that are this close count as one request.
const MAX_GAP_BYTES: u64 = 32 << 10;
/// The first queries, whose reads are counted. They precede the timed ones.
const COUNTED_QUERIES: usize = 200;

struct Index {
    options: BuildOptions,
    vectors: Vec<f32>,
    stored: MemoryTree,
}

impl Index {
    fn build(vectors: Vec<f32>, dims: usize) -> Self {
        let is_unit = |row: &[f32]| (row.iter().map(|x| x * x).sum::<f32>() - 1.0).abs() < 1e-3;
        let metric = if vectors.chunks_exact(dims).all(is_unit) {
            DistanceMetric::Cosine
        } else {
            DistanceMetric::EuclideanSquared
        };
        let rows = u32::try_from(vectors.len() / dims).expect("fewer than 2^32 rows");
        let options = BuildOptions {
            metric,
            dims,
            rows,
            seed: 1,
            memory_bytes: BUILD_MEMORY_BYTES,
        };
        let numbers = Vec::from_iter(0..rows);
        Self {
            stored: MemoryTree::build(options, (&numbers, &vectors), 1, None),
            options,
            vectors,
        }
    }

    fn vector(&self, row: u32) -> &[f32] {
        &self.vectors[row as usize * self.options.dims..][..self.options.dims]
    }

    /// Returns the candidates, and overwrites `probed` with the leaves.
    fn candidates(
        &self,
        query: &[f32],
        k: usize,
        miss_rate: f64,
        probed: &mut Vec<u32>,
    ) -> Vec<u32> {
        let mut search = JointSearch::new(vec![Arc::clone(&self.stored.tree)], query, k, miss_rate);
        probed.clear();
        while let Some(round) = search.next_round() {
            probed.extend(&round[0]);
            search.scan(0, |leaf| self.stored.leaf(leaf), |_| true);
        }
        search.finish().into_iter().map(|(_, row)| row).collect()
    }

    fn rerank(&self, query: &[f32], k: usize, candidates: &[u32]) -> Vec<u64> {
        let (query, mut nearest) = (PreparedQuery::new(self.options.metric, query), TopK::new(k));
        for (at, row) in candidates.iter().enumerate() {
            if let Some(ahead) = candidates.get(at + 2) {
                kernel::prefetch(self.vector(*ahead));
            }
            nearest.push(query.distance(self.vector(*row)), *row);
        }
        nearest
            .into_sorted()
            .into_iter()
            .map(|(_, row)| row.into())
            .collect()
    }

    /// The number of requests that read these leaves, and their bytes.
    fn reads(&self, leaves: &mut [u32]) -> (usize, u64) {
        leaves.sort_unstable();
        let ranges: Vec<_> = leaves
            .iter()
            .map(|leaf| self.stored.tree.range(*leaf))
            .collect();
        let requests = ranges.chunk_by(|a, b| b.start - a.end <= MAX_GAP_BYTES);
        requests.fold((0, 0), |(count, bytes), joined| {
            (
                count + 1,
                bytes + joined[joined.len() - 1].end - joined[0].start,
            )
        })
    }
}

/// Reads a matrix of `f32` in row-major order. Returns its values and its number of columns.
fn read_npy(path: &str) -> (Vec<f32>, usize) {
    let bytes = std::fs::read(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let end = bytes
        .iter()
        .position(|byte| *byte == b'\n')
        .expect("a .npy header");
    let header = String::from_utf8_lossy(&bytes[..end]);
    let shape = header.split_once("'descr': '<f4', 'fortran_order': False, 'shape': (");
    let columns = shape.and_then(|(_, shape)| shape.split([',', ')']).nth(1)?.trim().parse().ok());
    let columns = columns.unwrap_or_else(|| {
        panic!("{path}: expected a row-major matrix of float32, found {header}")
    });
    (pipe::floats(&bytes[end + 1..]), columns)
}

fn main() {
    let Some(path) = std::env::args()
        .nth(1)
        .filter(|path| path.ends_with(".npy"))
    else {
        println!("SKIPPED leaves: benches/run vectors FOLDER starts it with a .npy file");
        return;
    };
    let (vectors, dims) = read_npy(&path);
    let index = Index::build(vectors, dims);
    let megabytes = |bytes: usize| bytes as f64 / 1e6;
    eprintln!(
        "leaf index: a root and pages of {:.1} MB, and {} leaves of {:.1} MB",
        megabytes(index.stored.root.len() + index.stored.partitions.concat().len()),
        index.stored.tree.probed_leaves_max(),
        megabytes(index.stored.leaves.len()),
    );
    let prepare = |query: pipe::Query<'_>| {
        assert!(
            query.filter.is_none(),
            "the rows have no attributes to filter by"
        );
        let miss_rate = query
            .target_recall
            .map_or(DEFAULT_MISS_RATE, |recall| 1.0 - recall);
        (query.vector.to_vec(), query.k, miss_rate)
    };
    let (mut probed, mut n_queries, mut totals) = (Vec::new(), 0, [0; 4]);
    pipe::serve(prepare, |(query, k, miss_rate)| {
        let candidates = index.candidates(&query, k, miss_rate, &mut probed);
        n_queries += 1;
        if n_queries <= COUNTED_QUERIES {
            let (requests, bytes) = index.reads(&mut probed);
            let counts = [
                probed.len(),
                requests,
                bytes as usize / 1_000,
                candidates.len(),
            ];
            totals = std::array::from_fn(|at| totals[at] + counts[at]);
        }
        if n_queries == COUNTED_QUERIES {
            let [leaves, requests, kilobytes, rows] = totals.map(|total| total / n_queries);
            eprintln!(
                "leaf index: a query reads {leaves} leaves in {requests} ranges of {kilobytes} kB in all, then {rows} vectors"
            );
        }
        index.rerank(&query, k, &candidates)
    });
}
