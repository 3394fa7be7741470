//! The directory of a leaf index: all that a search needs before it reads leaves.

use std::ops::Range;

use super::block::block_bytes;
use super::bytes::{Reader, corrupted};
use super::centroids::{Centroids, group_biases};
use super::stop::{CALIBRATED_MISS_RATES, Patience};
use crate::error::Result;
use crate::rabitq::{BLOCK_ROWS, CodeQuery, RowCodeBits, Space, scaled_to, scan_bytes};
use crate::types::DistanceMetric;

/// The bias of a leaf, in mean squared distances of its rows: at equal distance, a wide leaf holds fewer near rows.
pub(super) const SPREAD_BIAS: f32 = 0.6;

/// The space, the centroids, and the position of each leaf.
///
/// Leaves are numbered like their centroids. One more leaf follows them and holds the outliers, around zero.
#[derive(Debug, Clone)]
pub struct Directory {
    pub(super) space: Space,
    pub(super) rows: u32,
    /// Under dot product, the norm that queries are scaled to; otherwise 0.
    pub(super) query_norm: f32,
    pub(super) patience: Patience,
    pub(super) centroids: Centroids,
    /// The first block of each leaf, followed by the number of blocks.
    pub(super) first_blocks: Vec<u32>,
}

impl Directory {
    /// Number of rows.
    pub fn rows(&self) -> u32 {
        self.rows
    }

    /// Number of leaves.
    pub fn leaves(&self) -> usize {
        self.first_blocks.len() - 1
    }

    /// The range of a leaf in the bytes of all leaves. Leaves with nearby centroids mostly lie close together.
    ///
    /// # Panics
    /// If there is no such leaf.
    #[inline]
    pub fn range(&self, leaf: u32) -> Range<u64> {
        let size = block_bytes(self.centroids.dims) as u64;
        let offset = |leaf: usize| size * u64::from(self.first_blocks[leaf]);
        offset(leaf as usize)..offset(leaf as usize + 1)
    }

    /// Bytes of all leaves.
    pub fn leaf_bytes(&self) -> u64 {
        self.range(self.outlier_leaf()).end
    }

    /// The same centroids, with empty leaves.
    #[must_use]
    pub fn without_rows(&self) -> Self {
        Self {
            rows: 0,
            first_blocks: vec![0; self.first_blocks.len()],
            ..self.clone()
        }
    }

    pub(super) fn entries_per_row(&self) -> f32 {
        entries_per_row(self.first_blocks[self.leaves()].into(), self.rows)
    }

    pub(super) fn outlier_leaf(&self) -> u32 {
        self.centroids.len() as u32
    }

    /// Prepares a query. Under dot product its norm does not affect the ranking, and codes are most accurate when it is close to
    /// that of the nearest rows.
    pub(super) fn query(&self, vector: &[f32]) -> CodeQuery {
        CodeQuery::new(&self.space, &scaled_to(self.query_norm, vector))
    }

    /// Encodes the directory.
    pub fn to_bytes(&self) -> Vec<u8> {
        let (space, centroids) = (&self.space, &self.centroids);
        let mut bytes = space.seed().to_le_bytes().to_vec();
        let header = [
            space.dims() as u32,
            self.rows,
            centroids.len() as u32,
            centroids.bits.count(),
            self.query_norm.to_bits(),
        ];
        let floats = self
            .patience
            .0
            .iter()
            .chain(space.mean())
            .chain(&centroids.biases)
            .map(|x| x.to_bits());
        let blocks = self.first_blocks.windows(2).map(|ends| ends[1] - ends[0]);
        bytes.extend(
            header
                .into_iter()
                .chain(floats)
                .chain(blocks)
                .flat_map(u32::to_le_bytes),
        );
        for codes in [&centroids.mean_codes, &centroids.codes, &centroids.scan] {
            bytes.extend_from_slice(codes);
        }
        bytes
    }

    /// Decodes the directory of vectors of `dims` components, at least 1. Allocates about as much as `bytes` has.
    ///
    /// Errors: `Corrupted`.
    pub fn from_bytes(metric: DistanceMetric, dims: usize, bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader(bytes);
        let seed = reader.seed(dims)?;
        let (rows, n_centroids) = (reader.read_u32()?, reader.read_u32()? as usize);
        let bits = reader.code_bits()?;
        let query_norm = reader.floats(1)?[0];
        let patience = Patience(reader.floats(CALIBRATED_MISS_RATES)?.as_chunks().0[0]);
        let space = Space::new(metric, dims, seed, &reader.floats(dims)?);
        let biases = reader.floats(n_centroids)?;
        let mut first_blocks = vec![0_u32];
        for leaf in 0..=n_centroids {
            let end = first_blocks[leaf].checked_add(reader.read_u32()?);
            first_blocks.push(end.ok_or_else(|| corrupted("fewer than 2^32 blocks, found more"))?);
        }
        let (dims, groups) = (space.padded_dims(), n_centroids.div_ceil(BLOCK_ROWS));
        let centroids = Centroids {
            dims,
            bits,
            mean_codes: reader
                .read_bytes(groups, RowCodeBits::Eight.row_bytes(dims))?
                .to_vec(),
            codes: reader
                .read_bytes(n_centroids, bits.row_bytes(dims))?
                .to_vec(),
            scan: reader
                .read_bytes(groups, scan_bytes(BLOCK_ROWS, dims))?
                .to_vec(),
            group_biases: group_biases(&biases),
            biases,
        };
        reader.finish()?;
        Ok(Self {
            space,
            rows,
            query_norm,
            patience,
            centroids,
            first_blocks,
        })
    }
}

/// The mean number of leaves that hold a row, counting padding, within the limits of a build.
pub(super) fn entries_per_row(n_blocks: u64, n_rows: u32) -> f32 {
    (n_blocks as f32 * BLOCK_ROWS as f32 / n_rows.max(1) as f32).clamp(1.0, 4.0)
}
