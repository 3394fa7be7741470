//! The bytes of a root: the fields of the whole tree, and then a part for each partition.

use super::branch::{Branch, BranchTotals};
use super::group::StoredLeaf;
use super::partition::{head_bytes, read_group_count, read_head};
use super::{Tree, Tuning};
use crate::error::Result;
use crate::leaves::block::block_bytes;
use crate::leaves::bytes::{Reader, corrupted, put_space, put_words};
use crate::leaves::stop::{CALIBRATED_MISS_RATES, StopThresholds};
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, Space};
use crate::types::DistanceMetric;

/// The nodes that a root lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RootKind {
    /// The groups: the root repeats the head of each partition, so the branches need no read.
    Groups,
    /// The branches, which take about a fiftieth of those bytes.
    Branches,
}

impl RootKind {
    /// Encodes the part of a root for the partition with these verified bytes. Errors: `Corrupted`.
    pub fn encode_part(
        self,
        space: &Space,
        partition: &[u8],
        checksum: impl Fn(&[u8]) -> u32,
    ) -> Result<Vec<u8>> {
        let dims = space.padded_dims();
        let groups = read_head(dims, &mut Reader(partition))?;
        let offset = |n_groups: usize| head_bytes(dims, n_groups as u32) as usize;
        if self == Self::Groups {
            return Ok(partition[..offset(groups.len())].to_vec());
        }
        let mut part = Vec::new();
        put_words(&mut part, [groups.len() as u32]);
        for (groups, first) in groups.chunks(BLOCK_ROWS).zip((0..).step_by(BLOCK_ROWS)) {
            let branch = Branch::new(dims, groups);
            let totals = branch.totals();
            let page = &partition[offset(first)..offset(first + groups.len())];
            put_words(
                &mut part,
                [totals.n_ranked, totals.n_blocks, totals.page_bytes],
            );
            put_words(&mut part, [checksum(page), branch.bias().to_bits()]);
            part.extend(branch.encode_mean());
        }
        Ok(part)
    }
}

/// The fields of a root that belong to no partition.
pub(in crate::leaves) struct RootFields {
    pub(in crate::leaves) space: Space,
    pub(in crate::leaves) rows: u32,
    pub(in crate::leaves) query_norm: f32,
    pub(in crate::leaves) tuning: Tuning,
    pub(in crate::leaves) outliers: StoredLeaf,
}

impl RootFields {
    /// Encodes the root with these [parts](RootKind::encode_part).
    pub(in crate::leaves) fn encode(&self, parts: &[Vec<u8>]) -> Vec<u8> {
        let mut root = Vec::new();
        put_space(&mut root, &self.space);
        put_words(&mut root, [self.rows, self.query_norm.to_bits()]);
        put_words(&mut root, self.tuning.stop_threshold.0.map(f32::to_bits));
        let n_blocks = self.outliers.blocks(self.space.padded_dims());
        put_words(
            &mut root,
            [
                self.tuning.max_spill_cost.into(),
                n_blocks,
                self.outliers.checksum,
            ],
        );
        parts.iter().for_each(|part| root.extend(part));
        root
    }

    fn read(metric: DistanceMetric, dims: usize, reader: &mut Reader<'_>) -> Result<Self> {
        let space = reader.space(metric, dims)?;
        let block_bytes = block_bytes(space.padded_dims()) as u64;
        Ok(Self {
            space,
            rows: reader.read_u32()?,
            query_norm: reader.floats(1)?[0],
            tuning: Tuning {
                stop_threshold: StopThresholds(
                    reader.floats(CALIBRATED_MISS_RATES)?.as_chunks().0[0],
                ),
                max_spill_cost: reader.read_u32()? as u16,
            },
            outliers: StoredLeaf {
                bytes: block_bytes * u64::from(reader.read_u32()?),
                checksum: reader.read_u32()?,
            },
        })
    }
}

/// A branch as a root lists it.
pub(super) struct ListedBranch {
    pub(super) totals: BranchTotals,
    /// The checksum of its page.
    pub(super) checksum: u32,
    /// The mean bias of its groups.
    pub(super) bias: f32,
    pub(super) mean_code: Vec<u8>,
    /// Present if the root lists the groups.
    pub(super) page: Option<Branch>,
}

impl ListedBranch {
    /// A branch that needs no read.
    pub(super) fn loaded(branch: Branch) -> Self {
        let mean_code = branch.encode_mean();
        Self {
            totals: branch.totals(),
            checksum: 0,
            bias: branch.bias(),
            page: Some(branch.with_scan_block(&mean_code)),
            mean_code,
        }
    }

    fn read(dims: usize, n_groups: u32, reader: &mut Reader<'_>) -> Result<Self> {
        Ok(Self {
            totals: BranchTotals {
                n_groups,
                n_ranked: reader.read_u32()?,
                n_blocks: reader.read_u32()?,
                page_bytes: reader.read_u32()?,
            },
            checksum: reader.read_u32()?,
            bias: reader.floats(1)?[0],
            mean_code: reader
                .read_bytes(1, RowCodeBits::Eight.row_bytes(dims))?
                .to_vec(),
            page: None,
        })
    }
}

/// Reads the part for one partition.
fn read_part(kind: RootKind, dims: usize, reader: &mut Reader<'_>) -> Result<Vec<ListedBranch>> {
    if kind == RootKind::Groups {
        let groups = read_head(dims, reader)?;
        let branches = groups.chunks(BLOCK_ROWS);
        let branches = branches.map(|groups| ListedBranch::loaded(Branch::new(dims, groups)));
        return Ok(branches.collect());
    }
    let n_groups = read_group_count(reader)?;
    let first_groups = (0..n_groups).step_by(BLOCK_ROWS);
    let sizes = first_groups.map(|first| (n_groups - first).min(BLOCK_ROWS as u32));
    sizes
        .map(|size| ListedBranch::read(dims, size, reader))
        .collect()
}

impl Tree {
    /// Decodes the root of a tree of vectors with `dims` components, at least 1. Allocates a few times as much as `bytes` has.
    ///
    /// Errors: `Corrupted`.
    pub fn from_root(
        kind: RootKind,
        metric: DistanceMetric,
        dims: usize,
        bytes: &[u8],
    ) -> Result<Self> {
        let mut reader = Reader(bytes);
        let mut tree = Self::empty(RootFields::read(metric, dims, &mut reader)?);
        while !reader.0.is_empty() || tree.groups.is_empty() {
            tree.add_partition(read_part(kind, tree.space.padded_dims(), &mut reader)?);
            if tree.groups.len() >= u32::MAX as usize / BLOCK_ROWS {
                return Err(corrupted("fewer than 2^32 leaves, found more"));
            }
        }
        *tree.memory_bytes.get_mut() = bytes.len() as u64;
        Ok(tree)
    }
}
