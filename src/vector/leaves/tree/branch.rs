//! A branch of a tree: up to 64 consecutive groups of one partition. Its page is their part of the partition's head.

use super::group::{GroupEntry, page_bytes};
use crate::clustering::outliers;
use crate::leaves::centroids::{decode_mean, encode_scan_block};
use crate::rabitq::{RowCodeBits, snap};

/// A branch as the root describes it, beside the code of its mean. Each number is the sum over its groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct BranchTotals {
    pub(super) n_groups: u32,
    /// The centroids that are no fillers.
    pub(super) n_ranked: u32,
    pub(super) n_blocks: u32,
    /// The size of the groups' pages.
    pub(super) page_bytes: u32,
}

impl BranchTotals {
    pub(super) fn of(dims: usize, groups: &[GroupEntry]) -> Self {
        // Only a damaged head reaches the limits, and then disagrees with the sizes of its files.
        groups.iter().fold(Self::default(), |totals, group| Self {
            n_groups: totals.n_groups + 1,
            n_ranked: totals.n_ranked.saturating_add(group.n_ranked),
            n_blocks: totals.n_blocks.saturating_add(group.n_blocks),
            page_bytes: totals.page_bytes + page_bytes(dims, group.bits) as u32,
        })
    }
}

/// The entries and the means of up to 64 groups.
#[derive(Debug)]
pub(super) struct Branch {
    dims: usize,
    pub(super) groups: Vec<GroupEntry>,
    /// An 8-bit code of the mean of each group, around zero.
    mean_codes: Vec<u8>,
    /// A scan block of those means around the mean of the branch, which is not stored. Its estimates include the biases.
    pub(super) scan: Vec<u8>,
}

impl Branch {
    /// Collects at least one group, each with the code of its mean.
    pub(super) fn new(dims: usize, groups: &[(GroupEntry, &[u8])]) -> Self {
        let (entries, codes): (Vec<GroupEntry>, Vec<&[u8]>) = groups.iter().copied().unzip();
        Self {
            dims,
            groups: entries,
            mean_codes: codes.concat(),
            scan: Vec::new(),
        }
    }

    pub(super) fn totals(&self) -> BranchTotals {
        BranchTotals::of(self.dims, &self.groups)
    }

    /// The mean bias of the groups.
    pub(super) fn bias(&self) -> f32 {
        self.groups.iter().map(|group| group.bias).sum::<f32>() / self.groups.len() as f32
    }

    /// Encodes the mean of the groups' means, in 8 bits around zero.
    pub(super) fn encode_mean(&self) -> Vec<u8> {
        let mut mean = outliers::mean(&self.means(), self.dims);
        let mut code = Vec::new();
        snap(
            &vec![0.0; self.dims],
            &mut mean,
            RowCodeBits::Eight,
            &mut code,
        );
        code
    }

    /// Adds the scan block, given the result of [`Self::encode_mean`].
    pub(super) fn with_scan_block(self, mean_code: &[u8]) -> Self {
        let biases: Vec<f32> = self.groups.iter().map(|group| group.bias).collect();
        let mean = decode_mean(mean_code, self.dims);
        Self {
            scan: encode_scan_block(&mean, &self.means(), &biases),
            ..self
        }
    }

    /// The code of the mean of the group at a position.
    #[inline]
    pub(super) fn mean_code(&self, position: usize) -> &[u8] {
        let size = RowCodeBits::Eight.row_bytes(self.dims);
        &self.mean_codes[position * size..][..size]
    }

    /// Decodes the means, `[n, dims]`.
    fn means(&self) -> Vec<f32> {
        let codes = (0..self.groups.len()).map(|position| self.mean_code(position));
        codes
            .flat_map(|code| decode_mean(code, self.dims))
            .collect()
    }
}
