//! The quantized centroids of the leaves, in groups of 64 neighbours.
//!
//! A centroid *is* the point that its code decodes to, and so is the mean of a group. No `f32` copy is stored, yet the distances
//! that the codes of rows build on are exact.

use crate::clustering::outliers;
use crate::rabitq::{
    BLOCK_ROWS, RowCodeBits, ScanEncoder, add_biases, clear_block, decode_around_zero,
    decode_point, has_scan_code, put_scan_code, scan_bytes, snap,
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
        let mut scan = Vec::new();
        let groups = points.chunks_mut(BLOCK_ROWS * dims);
        for (group, biases) in groups.zip(biases.chunks(BLOCK_ROWS)) {
            let mut mean = outliers::mean(group, dims);
            snap(&zero, &mut mean, RowCodeBits::Eight, &mut mean_codes);
            for point in group.chunks_exact_mut(dims) {
                snap(&mean, point, bits, &mut codes);
            }
            scan.extend(encode_scan_block(&mean, group, biases));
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

    /// Replaces the biases.
    pub(super) fn set_biases(&mut self, biases: Vec<f32>) {
        let blocks = self
            .scan
            .chunks_exact_mut(scan_bytes(BLOCK_ROWS, self.dims));
        let pairs = biases
            .chunks(BLOCK_ROWS)
            .zip(self.biases.chunks(BLOCK_ROWS));
        for (block, (new_biases, old_biases)) in blocks.zip(pairs) {
            let changes = new_biases.iter().zip(old_biases);
            add_biases(block, changes.map(|(new, old)| new - old));
        }
        self.group_biases = group_biases(&biases);
        self.biases = biases;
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

    fn group_mean(&self, group: usize) -> Vec<f32> {
        let size = RowCodeBits::Eight.row_bytes(self.dims);
        decode_mean(&self.mean_codes[group * size..][..size], self.dims)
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
fn group_biases(biases: &[f32]) -> Vec<f32> {
    let mean = |group: &[f32]| group.iter().sum::<f32>() / group.len() as f32;
    biases.chunks(BLOCK_ROWS).map(mean).collect()
}

/// Decodes an 8-bit code around zero.
pub(super) fn decode_mean(code: &[u8], dims: usize) -> Vec<f32> {
    let mut mean = vec![0.0; dims];
    decode_around_zero(code, &mut mean);
    mean
}

/// Encodes up to 64 points around their mean. The estimates of the block include the biases.
pub(super) fn encode_scan_block(mean: &[f32], points: &[f32], biases: &[f32]) -> Vec<u8> {
    let mut block = vec![0; scan_bytes(BLOCK_ROWS, mean.len())];
    clear_block(&mut block);
    let mut encoder = ScanEncoder::new(mean);
    let mut code = Vec::new();
    for (position, (point, bias)) in points.chunks_exact(mean.len()).zip(biases).enumerate() {
        code.clear();
        encoder.append(mean, point, *bias, &mut code);
        put_scan_code(&code, position, &mut block);
    }
    block
}
