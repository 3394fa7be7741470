//! Black-box tests of the quantization guarantees.

mod edges;
mod errors;
mod grid;
mod origin;
mod placed;

use super::{CodeQuery, RowCodeBits, Space, encode_cluster, scan_bytes};
use crate::kernel::tests::Numbers;

/// An encoded cluster.
struct Cluster {
    space: Space,
    centroid: Vec<f32>,
    placed: Vec<f32>,
    scan: Vec<u8>,
    codes: Vec<u8>,
    bits: RowCodeBits,
}

impl Cluster {
    /// `rows` is `[n, dims]`; their mean is the centroid.
    fn new(space: &Space, rows: &[f32], bits: RowCodeBits) -> Self {
        let placed = place_all(space, rows);
        let padded_dims = space.padded_dims();
        let n = (placed.len() / padded_dims) as f32;
        let mean = |dim: usize| placed[dim..].iter().step_by(padded_dims).sum::<f32>() / n;
        let centroid: Vec<f32> = (0..padded_dims).map(mean).collect();
        let (mut scan, mut codes) = (Vec::new(), Vec::new());
        encode_cluster(space, &centroid, &placed, bits, &mut scan, &mut codes);
        Self {
            space: space.clone(),
            centroid,
            placed,
            scan,
            codes,
            bits,
        }
    }

    fn rows(&self) -> impl Iterator<Item = &[f32]> {
        self.placed.chunks_exact(self.space.padded_dims())
    }

    fn centroid_distance(&self, query: &CodeQuery) -> f32 {
        squared_distance(query.placed(), &self.centroid) as f32
    }

    /// Estimates by row codes.
    fn distances(&self, query: &CodeQuery) -> Vec<f32> {
        let centroid_distance = self.centroid_distance(query);
        let codes = self
            .codes
            .chunks_exact(self.bits.row_bytes(self.space.padded_dims()));
        codes
            .map(|code| query.distance(code, centroid_distance))
            .collect()
    }

    /// Returns one survivor mask per block.
    fn survivors(&self, query: &CodeQuery, threshold: f32) -> Vec<u64> {
        let centroid_distance = self.centroid_distance(query);
        let blocks = self
            .scan
            .chunks_exact(scan_bytes(1, self.space.padded_dims()));
        blocks
            .map(|block| query.survivors(block, centroid_distance, threshold))
            .collect()
    }
}

fn place_all(space: &Space, rows: &[f32]) -> Vec<f32> {
    let mut placed = vec![0.0; rows.len() / space.dims() * space.padded_dims()];
    let slots = placed.chunks_exact_mut(space.padded_dims());
    for (row, slot) in rows.chunks_exact(space.dims()).zip(slots) {
        space.place(row, slot);
    }
    placed
}

fn dot(a: &[f32], b: &[f32]) -> f64 {
    let pairs = a.iter().zip(b);
    pairs.map(|(a, b)| f64::from(*a) * f64::from(*b)).sum()
}

fn squared_distance(a: &[f32], b: &[f32]) -> f64 {
    let pairs = a.iter().zip(b);
    pairs
        .map(|(a, b)| (f64::from(*a) - f64::from(*b)).powi(2))
        .sum()
}

fn scaled(values: Vec<f32>, scale: f32) -> Vec<f32> {
    values.into_iter().map(|x| x * scale).collect()
}
