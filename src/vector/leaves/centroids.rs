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
    /// Creates a list without centroids.
    pub(super) fn empty(dims: usize, bits: RowCodeBits) -> Self {
        Self {
            dims,
            bits,
            mean_codes: Vec::new(),
            codes: Vec::new(),
            scan: Vec::new(),
            biases: Vec::new(),
            group_biases: Vec::new(),
        }
    }

    /// Encodes `points`, `[n, dims]`, which begin with its own. Those keep their codes; the others are moved to where theirs decode.
    pub(super) fn extended(&self, points: &mut [f32], biases: Vec<f32>) -> Self {
        let (dims, bits) = (self.dims, self.bits);
        let (mut mean_codes, mut codes) = (self.mean_codes.clone(), self.codes.clone());
        let (zero, mut scan, mut scan_code) = (vec![0.0; dims], Vec::new(), Vec::new());
        let groups = points.chunks_mut(BLOCK_ROWS * dims);
        for (number, (group, biases)) in groups.zip(biases.chunks(BLOCK_ROWS)).enumerate() {
            let mean = if number < self.groups() {
                self.group_mean(number)
            } else {
                let mut mean = outliers::mean(group, dims);
                snap(&zero, &mut mean, RowCodeBits::Eight, &mut mean_codes);
                mean
            };
            let mut block = vec![0; scan_bytes(BLOCK_ROWS, dims)];
            clear_block(&mut block);
            let mut encoder = ScanEncoder::new(&mean);
            for (position, (point, bias)) in group.chunks_exact_mut(dims).zip(biases).enumerate() {
                if number * BLOCK_ROWS + position >= self.len() {
                    snap(&mean, point, bits, &mut codes);
                } else if !has_scan_code(self.scan_block(number), position) {
                    continue;
                }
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

    /// Completes the last group with fillers, so that further centroids get a mean that is near them. A filler repeats a centroid
    /// of its group, but has no scan code and so is never ranked.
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
        let is_ranked =
            |leaf: &usize| has_scan_code(self.scan_block(leaf / BLOCK_ROWS), leaf % BLOCK_ROWS);
        (0..self.len()).filter(is_ranked).count()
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

    /// Decodes all centroids, `[n, dims]`, and appends `others`.
    pub(super) fn points_followed_by(&self, others: &[f32]) -> Vec<f32> {
        let mut points = Vec::with_capacity(self.len() * self.dims + others.len());
        points.resize(self.len() * self.dims, 0.0);
        for (number, group) in points.chunks_mut(BLOCK_ROWS * self.dims).enumerate() {
            let mean = self.group_mean(number);
            for (point, leaf) in group.chunks_exact_mut(self.dims).zip(number * BLOCK_ROWS..) {
                decode_point(&mean, self.code(leaf), point);
            }
        }
        points.extend_from_slice(others);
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
