//! The quantized centroids of the leaves, in groups of 64 neighbours.
//!
//! A centroid *is* the point that its code decodes to, and so is the mean of a group. No `f32` copy is stored, yet the distances
//! that the codes of rows build on are exact.

use crate::clustering::outliers;
use crate::rabitq::{
    BLOCK_ROWS, RowCodeBits, ScanEncoder, clear_block, decode_point, has_scan_code, put_scan_code,
    scan_bytes, snap,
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
    /// Encodes `points`, `[n, dims]`, and moves each to where its code decodes.
    pub(super) fn new(
        dims: usize,
        bits: RowCodeBits,
        points: &mut [f32],
        biases: Vec<f32>,
    ) -> Self {
        let zero = vec![0.0; dims];
        let mut mean_codes = Vec::new();
        let mut codes = Vec::new();
        for group in points.chunks_mut(BLOCK_ROWS * dims) {
            let mut mean = outliers::mean(group, dims);
            snap(&zero, &mut mean, RowCodeBits::Eight, &mut mean_codes);
            for point in group.chunks_exact_mut(dims) {
                snap(&mean, point, bits, &mut codes);
            }
        }
        let mut centroids = Self {
            dims,
            bits,
            mean_codes,
            codes,
            scan: Vec::new(),
            group_biases: group_biases(&biases),
            biases,
        };
        centroids.scan = centroids.encode_scan(points, |_| true);
        centroids
    }

    /// The same centroids with other biases.
    pub(super) fn with_biases(&self, biases: Vec<f32>) -> Self {
        let mut centroids = Self {
            group_biases: group_biases(&biases),
            biases,
            ..self.clone()
        };
        centroids.scan = centroids.encode_scan(&self.points(), |leaf| self.is_ranked(leaf));
        centroids
    }

    /// Encodes the scan blocks of the decoded `points`. A leaf that fails `is_ranked` gets no code.
    fn encode_scan(&self, points: &[f32], is_ranked: impl Fn(usize) -> bool) -> Vec<u8> {
        let mut scan = Vec::new();
        let mut code = Vec::new();
        for (number, group) in points.chunks(BLOCK_ROWS * self.dims).enumerate() {
            let mean = self.group_mean(number);
            let mut encoder = ScanEncoder::new(&mean);
            let mut block = vec![0; scan_bytes(BLOCK_ROWS, self.dims)];
            clear_block(&mut block);
            for (position, point) in group.chunks_exact(self.dims).enumerate() {
                let leaf = number * BLOCK_ROWS + position;
                if is_ranked(leaf) {
                    code.clear();
                    encoder.append(&mean, point, self.biases[leaf], &mut code);
                    put_scan_code(&code, position, &mut block);
                }
            }
            scan.extend(block);
        }
        scan
    }

    /// Completes the last group with fillers. A filler repeats a centroid of its group, but has no scan code and so is never ranked.
    pub(super) fn in_whole_groups(&self) -> Self {
        let mut whole = self.clone();
        let last_group = self.len() / BLOCK_ROWS * BLOCK_ROWS..self.len();
        for leaf in last_group
            .cycle()
            .take(self.groups() * BLOCK_ROWS - self.len())
        {
            whole.codes.extend_from_slice(self.code(leaf));
            whole.biases.push(self.biases[leaf]);
        }
        whole
    }

    /// The centroids of a whole group.
    pub(super) fn group(&self, number: usize) -> Self {
        let part = |bytes: &[u8]| {
            bytes[number * bytes.len() / self.groups()..][..bytes.len() / self.groups()].to_vec()
        };
        Self {
            dims: self.dims,
            bits: self.bits,
            mean_codes: part(&self.mean_codes),
            codes: part(&self.codes),
            scan: part(&self.scan),
            biases: self.biases[number * BLOCK_ROWS..][..BLOCK_ROWS].to_vec(),
            group_biases: vec![self.group_biases[number]],
        }
    }

    /// The number of centroids that are no fillers.
    pub(super) fn n_ranked(&self) -> usize {
        (0..self.len()).filter(|leaf| self.is_ranked(*leaf)).count()
    }

    fn is_ranked(&self, leaf: usize) -> bool {
        has_scan_code(self.scan_block(leaf / BLOCK_ROWS), leaf % BLOCK_ROWS)
    }

    pub(super) fn group_mean(&self, group: usize) -> Vec<f32> {
        let (size, zero) = (
            RowCodeBits::Eight.row_bytes(self.dims),
            vec![0.0; self.dims],
        );
        let mut mean = zero.clone();
        decode_point(&zero, &self.mean_codes[group * size..][..size], &mut mean);
        mean
    }

    /// Decodes all centroids, `[n, dims]`.
    pub(super) fn points(&self) -> Vec<f32> {
        let mut points = vec![0.0; self.len() * self.dims];
        for (number, group) in points.chunks_mut(BLOCK_ROWS * self.dims).enumerate() {
            let mean = self.group_mean(number);
            for (point, leaf) in group.chunks_exact_mut(self.dims).zip(number * BLOCK_ROWS..) {
                decode_point(&mean, self.code(leaf), point);
            }
        }
        points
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
