//! A leaf index of any size, of which a search loads only the parts near its query.
//!
//! A *group* has the centroids of 64 leaves, and a *branch* the means of up to 64 groups. The *root* has the mean of each branch. Three
//! levels suffice: the most rows that an index can number make about ten thousand branches. Groups and branches are *pages*, which
//! are loaded one by one. Consecutive branches form a *partition*, whose pages and leaves are written by one task of a build.
//!
//! Owns: the layout of the root and the pages. Must not know: how they are built. Read first: [`Tree`], then `group.rs`.

mod branch;
mod costs;
mod group;
mod pages;
mod partition;
mod root;

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use self::branch::{Branch, BranchTotals};
use self::partition::head_bytes;
use self::root::ListedBranch;
use super::block::block_bytes;
use super::centroids::Centroids;
use super::stop::StopThresholds;
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, Space};
use crate::types::DistanceMetric;

pub use self::group::{Group, StoredLeaf};
pub use self::pages::{Page, PageLocation};
pub use self::partition::{decode_partition, encode_partition};
pub(super) use self::root::RootFields;
pub use self::root::RootKind;

/// The bias of a leaf, in mean squared distances of its rows: at equal distance, a wide leaf holds fewer near rows.
pub(super) const SPREAD_BIAS: f32 = 0.6;

/// The choices that the calibration queries of a build have made.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct Tuning {
    pub(super) stop_threshold: StopThresholds,
    /// The cost from which an offered spill is refused.
    pub(super) max_spill_cost: u16,
}

/// The root of a tree, and the pages that were loaded so far.
///
/// Group g has the leaves from 64 g on. One more leaf follows them and holds the outliers, around zero.
#[derive(Debug)]
pub struct Tree {
    pub(super) space: Space,
    pub(super) rows: u32,
    /// Under dot product, the norm that queries are scaled to; otherwise 0.
    pub(super) query_norm: f32,
    pub(super) tuning: Tuning,
    /// An 8-bit code of the mean of each branch, around zero.
    mean_codes: Vec<u8>,
    branches: Vec<PagedBranch>,
    groups: Vec<OnceLock<Box<PlacedGroup>>>,
    /// The centroids that are no fillers.
    n_ranked: usize,
    /// The size of each partition's head and pages.
    partition_bytes: Vec<u64>,
    outlier_blocks: Range<u64>,
    outlier_checksum: u32,
    memory_bytes: AtomicU64,
}

#[derive(Debug)]
struct PagedBranch {
    totals: BranchTotals,
    checksum: u32,
    /// The mean bias of its groups.
    bias: f32,
    partition: usize,
    /// The earlier groups of the partition, and of the tree.
    groups_before: u32,
    first_group: u32,
    /// The offset of the first group's page in the partition.
    first_page_offset: u64,
    first_block: u64,
    page: OnceLock<Branch>,
}

#[derive(Debug)]
struct PlacedGroup {
    group: Group,
    first_block: u64,
}

impl Tree {
    /// A tree without any partition.
    fn empty(fields: RootFields) -> Self {
        Self {
            outlier_blocks: 0..fields.outliers.blocks(fields.space.padded_dims()).into(),
            outlier_checksum: fields.outliers.checksum,
            space: fields.space,
            rows: fields.rows,
            query_norm: fields.query_norm,
            tuning: fields.tuning,
            mean_codes: Vec::new(),
            branches: Vec::new(),
            groups: Vec::new(),
            n_ranked: 0,
            partition_bytes: Vec::new(),
            memory_bytes: AtomicU64::new(0),
        }
    }

    /// A tree that has all its pages, and so no stored partitions to load them from.
    pub(super) fn of_groups(fields: RootFields, partitions: Vec<Vec<Group>>) -> Self {
        let mut tree = Self::empty(fields);
        let dims = tree.space.padded_dims();
        for groups in partitions {
            let entries = groups.iter();
            let entries = entries.map(|group| (group.entry(0), &group.centroids.mean_codes[..]));
            let entries = Vec::from_iter(entries);
            let branches = entries.chunks(BLOCK_ROWS);
            let branches = branches.map(|groups| ListedBranch::loaded(Branch::new(dims, groups)));
            let first_group = tree.groups();
            tree.add_partition(branches.collect());
            for (number, group) in (first_group..).zip(groups) {
                tree.keep_group(number, group);
            }
        }
        *tree.memory_bytes.get_mut() = tree.partition_bytes.drain(..).sum();
        tree
    }

    fn add_partition(&mut self, branches: Vec<ListedBranch>) {
        let n_groups = branches.iter().map(|branch| branch.totals.n_groups).sum();
        let mut page_offset = head_bytes(self.space.padded_dims(), n_groups);
        let mut groups_before = 0;
        for branch in branches {
            let totals = branch.totals;
            self.mean_codes.extend(branch.mean_code);
            self.branches.push(PagedBranch {
                totals,
                checksum: branch.checksum,
                bias: branch.bias,
                partition: self.partition_bytes.len(),
                groups_before,
                first_group: self.groups() + groups_before,
                first_page_offset: page_offset,
                first_block: self.outlier_blocks.start,
                page: branch.page.map_or_else(OnceLock::new, OnceLock::from),
            });
            groups_before += totals.n_groups;
            page_offset += u64::from(totals.page_bytes);
            self.outlier_blocks.start += u64::from(totals.n_blocks);
            self.outlier_blocks.end += u64::from(totals.n_blocks);
            self.n_ranked += totals.n_ranked as usize;
        }
        let n_slots = self.groups.len() + n_groups as usize;
        self.groups.resize_with(n_slots, OnceLock::new);
        self.partition_bytes.push(page_offset);
    }

    /// The number of leaves, including those of fillers and of the outliers.
    pub fn leaves(&self) -> usize {
        self.outlier_leaf() as usize + 1
    }

    /// The size of all leaves.
    pub fn leaf_bytes(&self) -> u64 {
        self.bytes_of(0..self.blocks()).end
    }

    /// The number of groups.
    pub fn groups(&self) -> u32 {
        self.groups.len() as u32
    }

    /// The leaf of the outliers, which is the last.
    pub fn outlier_leaf(&self) -> u32 {
        self.groups() * BLOCK_ROWS as u32
    }

    /// The size of each partition's head and pages.
    pub fn partition_bytes(&self) -> &[u64] {
        &self.partition_bytes
    }

    /// The size of the root and the loaded pages.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes.load(Ordering::Relaxed)
    }

    /// A group; `None` if its page is not loaded.
    #[inline]
    pub fn group(&self, group: u32) -> Option<&Group> {
        Some(&self.groups.get(group as usize)?.get()?.group)
    }

    /// The range of a leaf in the bytes of all leaves, and its checksum; `None` if its page is not loaded.
    #[inline]
    pub fn leaf(&self, leaf: u32) -> Option<(Range<u64>, u32)> {
        if leaf == self.outlier_leaf() {
            return Some((
                self.bytes_of(self.outlier_blocks.clone()),
                self.outlier_checksum,
            ));
        }
        let PlacedGroup { group, first_block } =
            &**self.groups.get(leaf as usize / BLOCK_ROWS)?.get()?;
        let position = leaf as usize % BLOCK_ROWS;
        let block = |position: usize| first_block + u64::from(group.first_blocks[position]);
        let range = self.bytes_of(block(position)..block(position + 1));
        Some((range, group.checksums[position]))
    }

    /// The range of a leaf in the bytes of all leaves. Leaves with nearby centroids mostly lie close together.
    ///
    /// # Panics
    /// If there is no such leaf, or its page is not loaded. The pages of the leaves that a search names are loaded.
    #[inline]
    pub fn range(&self, leaf: u32) -> Range<u64> {
        self.leaf(leaf).expect("the page of the leaf is loaded").0
    }

    /// The mean squared distance of a ranked leaf's rows from its centroid; `None` for the outliers, and under dot product, whose
    /// distances are not comparable with that spread.
    pub(super) fn spread(&self, leaf: u32) -> Option<f32> {
        let biases = &self.group(leaf / BLOCK_ROWS as u32)?.centroids.biases;
        let spread = biases[leaf as usize % BLOCK_ROWS] / SPREAD_BIAS;
        (self.space.metric() != DistanceMetric::DotProduct).then_some(spread)
    }

    fn blocks(&self) -> u64 {
        self.outlier_blocks.end
    }

    /// The number of centroids that are no fillers.
    pub(super) fn n_ranked(&self) -> usize {
        self.n_ranked
    }

    #[inline]
    fn bytes_of(&self, blocks: Range<u64>) -> Range<u64> {
        let size = block_bytes(self.space.padded_dims()) as u64;
        size * blocks.start..size * blocks.end
    }

    /// The number of branches.
    pub(super) fn n_branches(&self) -> usize {
        self.branches.len()
    }

    /// The code of a branch's mean, and its bias.
    #[inline]
    pub(super) fn branch_mean(&self, branch: usize) -> (&[u8], f32) {
        let size = RowCodeBits::Eight.row_bytes(self.space.padded_dims());
        let code = &self.mean_codes[branch * size..][..size];
        (code, self.branches[branch].bias)
    }

    /// The number of the first group of a branch.
    #[inline]
    pub(super) fn first_group(&self, branch: usize) -> u32 {
        self.branches[branch].first_group
    }

    /// The scan block of the means in a loaded branch.
    #[inline]
    pub(super) fn mean_block(&self, branch: usize) -> &[u8] {
        &self.loaded_branch(branch).scan
    }

    /// The code of the mean of the group at a position in a loaded branch, and its bias.
    #[inline]
    pub(super) fn group_mean(&self, branch: usize, position: usize) -> (&[u8], &f32) {
        let branch = self.loaded_branch(branch);
        (branch.mean_code(position), &branch.groups[position].bias)
    }

    /// The centroids of a loaded group.
    #[inline]
    pub(super) fn centroids(&self, group: usize) -> &Centroids {
        let page = self.groups[group].get();
        let page = page.expect("a group is scanned only after its page is loaded");
        &page.group.centroids
    }

    #[inline]
    fn loaded_branch(&self, branch: usize) -> &Branch {
        let page = self.branches[branch].page.get();
        page.expect("a branch is used only after its page is loaded")
    }
}
