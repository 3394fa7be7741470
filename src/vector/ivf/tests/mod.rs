//! Tests of clustering on seeded data, and of IVF search against exact search.

mod centroids;
mod search;
pub(crate) mod topics;

use crate::clustering::rng::SplitMix64;
use crate::kernel::tests::Numbers;

/// Rows in clumps, written one clump after another as real data often is: `[rows, dims]`.
fn clumps(rows: usize, dims: usize, clumps: usize, seed: u64) -> Vec<f32> {
    let mut rng = Numbers(seed);
    let centres = rng.take(clumps * dims);
    let mut vectors = Vec::with_capacity(rows * dims);
    for row in 0..rows {
        let clump = row * clumps / rows;
        let centre = &centres[clump * dims..(clump + 1) * dims];
        // Each clump has a few principal directions, so distant components are correlated.
        let weights = rng.take(6);
        let noise = rng.take(dims);
        vectors.extend((0..dims).map(|dim| {
            let shared = weights[(dim * 7 + clump) % 6];
            centre[dim] + 0.5 * shared + 0.1 * noise[dim]
        }));
    }
    vectors
}

/// Vectors like embeddings of texts, each the sum of `words` word vectors, of which some are far more common than others. The
/// neighbours of such a vector lie in many clusters.
pub(crate) fn texts(rows: usize, dims: usize, words: usize, seed: u64) -> Vec<f32> {
    const VOCABULARY: usize = 2_000;
    let (vocabulary, mut rng) = (Numbers(7).take(VOCABULARY * dims), SplitMix64::new(seed));
    let mut vectors = vec![0.0; rows * dims];
    for vector in vectors.chunks_exact_mut(dims) {
        for _ in 0..words {
            let end = 1 + rng.next_below(VOCABULARY);
            let (word, weight) = (
                rng.next_below(end),
                1.0 + rng.next_below(1_000).pow(3) as f32 / 2e8,
            );
            let components = vector.iter_mut().zip(&vocabulary[word * dims..]);
            components.for_each(|(sum, x)| *sum += weight * x);
        }
    }
    vectors
}
