//! Tests of clustering on seeded data, and of IVF search against exact search.

mod centroids;
mod search;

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
