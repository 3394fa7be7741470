//! The quantized centroids of the leaves, in groups of 64 neighbours.
//!
//! A centroid *is* the point that its code decodes to, and so is the mean of a group. No `f32` copy is stored, yet the distances
//! that the codes of rows build on are exact.

use crate::clustering::outliers;
use crate::rabitq::{
    BLOCK_ROWS, RowCodeBits, ScanEncoder, clear_block, put_scan_code, scan_bytes, snap,
};

/// Centroids as a search ranks them: by squared distance plus a bias.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Centroids {
    pub(super) dims: usize,
    pub(super) bits: RowCodeBits,
    /// An 8-bit code of the mean of each group, around zero.
    pub(super) mean_codes: Vec<u8>,
    /// A code of each centroid, around the mean of its group.
    pub(super) codes: Vec<u8>,
    /// A scan block for each group. Its estimates include the biases.
    pub(super) scan: Vec<u8>,
    pub(super) biases: Vec<f32>,
    /// The mean bias of each group.
    pub(super) group_biases: Vec<f32>,
}

impl Centroids {
    /// Encodes `points`, `[n, dims]`, and moves them to where their codes decode.
    pub(super) fn new(
        points: &mut [f32],
        dims: usize,
        bits: RowCodeBits,
        biases: Vec<f32>,
    ) -> Self {
        let (mut mean_codes, mut codes, mut scan) = (Vec::new(), Vec::new(), Vec::new());
        let (zero, mut scan_code) = (vec![0.0; dims], Vec::new());
        let groups = points.chunks_mut(BLOCK_ROWS * dims);
        for (group, biases) in groups.zip(biases.chunks(BLOCK_ROWS)) {
            let mut mean = outliers::mean(group, dims);
            snap(&zero, &mut mean, RowCodeBits::Eight, &mut mean_codes);
            let mut block = vec![0; scan_bytes(BLOCK_ROWS, dims)];
            clear_block(&mut block);
            let mut encoder = ScanEncoder::new(&mean);
            for (position, (point, bias)) in group.chunks_exact_mut(dims).zip(biases).enumerate() {
                snap(&mean, point, bits, &mut codes);
                scan_code.clear();
                encoder.append(&mean, point, *bias, &mut scan_code);
                put_scan_code(&scan_code, position, &mut block);
            }
            scan.extend(block);
        }
        Self {
            dims,
            bits,
            mean_codes,
            codes,
            scan,
            group_biases: group_biases(&biases),
            biases,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.biases.len()
    }

    pub(super) fn groups(&self) -> usize {
        self.group_biases.len()
    }

    #[inline]
    pub(super) fn code(&self, leaf: usize) -> &[u8] {
        let size = self.bits.row_bytes(self.dims);
        &self.codes[leaf * size..][..size]
    }

    #[inline]
    pub(super) fn scan_block(&self, group: usize) -> &[u8] {
        let size = scan_bytes(BLOCK_ROWS, self.dims);
        &self.scan[group * size..][..size]
    }
}

/// Averages the biases of each group.
pub(super) fn group_biases(biases: &[f32]) -> Vec<f32> {
    let mean = |group: &[f32]| group.iter().sum::<f32>() / group.len() as f32;
    biases.chunks(BLOCK_ROWS).map(mean).collect()
}
