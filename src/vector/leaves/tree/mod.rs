//! A leaf index of any size, of which a search loads only the parts near its query.
//!
//! The *root* has the mean of each group of 64 centroids. The *page* of a group has these centroids, and the places of their leaves.
//! Consecutive groups form a *partition*, whose pages and leaves are written by one task of a build.
//!
//! Owns: the layout of the root and the pages. Must not know: how they are built. Read first: [`Tree`], then `group.rs`.

mod costs;
mod directory;
mod group;
mod partition;

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use self::group::GroupEntry;
use self::partition::read_head;
use super::block::block_bytes;
use super::bytes::{Reader, corrupted, put_space, put_words};
use super::ranking::Groups;
use super::stop::{CALIBRATED_MISS_RATES, Patience};
use crate::error::Result;
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, Space};
use crate::types::DistanceMetric;

pub use self::group::{Group, StoredLeaf};
pub use self::partition::{decode_partition, encode_partition, partition_head};

/// The bias of a leaf, in mean squared distances of its rows: at equal distance, a wide leaf holds fewer near rows.
pub(super) const SPREAD_BIAS: f32 = 0.6;

/// The choices that the pilot queries of a build have made.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct PilotChoices {
    pub(super) patience: Patience,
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
    pub(super) tuning: PilotChoices,
    /// An 8-bit code of the mean of each group, around zero, and the mean of its biases.
    pub(super) mean_codes: Vec<u8>,
    pub(super) group_biases: Vec<f32>,
    groups: Vec<PagedGroup>,
    /// The centroids that are no fillers.
    n_ranked: usize,
    /// The size of each partition's head and pages.
    partition_bytes: Vec<u64>,
    outlier_blocks: Range<u64>,
    outlier_checksum: u32,
    memory_bytes: AtomicU64,
}

#[derive(Debug)]
struct PagedGroup {
    entry: GroupEntry,
    partition: usize,
    page_offset: u64,
    first_block: u64,
    page: OnceLock<Box<Group>>,
}

/// The place of a group's page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageLocation {
    /// The partition that has it.
    pub partition: usize,
    /// The bytes among those of that partition.
    pub range: Range<u64>,
    /// The checksum that it was encoded with.
    pub checksum: u32,
}

/// The fields of a root that belong to no partition.
pub(super) struct RootFields {
    pub(super) space: Space,
    pub(super) rows: u32,
    pub(super) query_norm: f32,
    pub(super) tuning: PilotChoices,
    pub(super) outliers: StoredLeaf,
}

impl RootFields {
    /// Encodes the root of the partitions with these heads.
    pub(super) fn encode(&self, heads: &[Vec<u8>]) -> Vec<u8> {
        let mut root = Vec::new();
        put_space(&mut root, &self.space);
        put_words(&mut root, [self.rows, self.query_norm.to_bits()]);
        put_words(&mut root, self.tuning.patience.0.map(f32::to_bits));
        let n_blocks = self.outliers.blocks(self.space.padded_dims());
        put_words(
            &mut root,
            [
                self.tuning.max_spill_cost.into(),
                n_blocks,
                self.outliers.checksum,
            ],
        );
        root.extend(heads.concat());
        root
    }
}

impl Tree {
    /// Decodes the root of a tree of vectors with `dims` components, at least 1. Allocates about as much as `bytes` has.
    ///
    /// Errors: `Corrupted`.
    pub fn from_bytes(metric: DistanceMetric, dims: usize, bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader(bytes);
        let space = reader.space(metric, dims)?;
        let block_bytes = block_bytes(space.padded_dims()) as u64;
        let fields = RootFields {
            space,
            rows: reader.read_u32()?,
            query_norm: reader.floats(1)?[0],
            tuning: PilotChoices {
                patience: Patience(reader.floats(CALIBRATED_MISS_RATES)?.as_chunks().0[0]),
                max_spill_cost: reader.read_u32()? as u16,
            },
            outliers: StoredLeaf {
                bytes: block_bytes * u64::from(reader.read_u32()?),
                checksum: reader.read_u32()?,
            },
        };
        let mut tree = Self::of_groups(fields, Vec::new());
        tree.memory_bytes = AtomicU64::new(bytes.len() as u64);
        while !reader.0.is_empty() || tree.groups.is_empty() {
            tree.add_partition(&mut reader)?;
        }
        if tree.groups.len() >= u32::MAX as usize / BLOCK_ROWS {
            return Err(corrupted("fewer than 2^32 leaves, found more"));
        }
        Ok(tree)
    }

    /// A tree that has all its pages, and so no partitions to load them from.
    pub(super) fn of_groups(fields: RootFields, groups: Vec<Group>) -> Self {
        let dims = fields.space.padded_dims();
        let mut tree = Self {
            outlier_blocks: 0..fields.outliers.blocks(dims).into(),
            outlier_checksum: fields.outliers.checksum,
            space: fields.space,
            rows: fields.rows,
            query_norm: fields.query_norm,
            tuning: fields.tuning,
            mean_codes: Vec::new(),
            group_biases: Vec::new(),
            groups: Vec::new(),
            n_ranked: 0,
            partition_bytes: Vec::new(),
            memory_bytes: AtomicU64::new(0),
        };
        for group in groups {
            *tree.memory_bytes.get_mut() += group::page_bytes(dims, group.centroids.bits) as u64;
            let paged_group = tree.add_group(group.entry(0), &group.centroids.mean_codes, 0);
            paged_group.page = OnceLock::from(Box::new(group));
        }
        tree
    }

    fn add_partition(&mut self, reader: &mut Reader<'_>) -> Result<()> {
        let (dims, bytes_before) = (self.space.padded_dims(), reader.0.len());
        let entries = read_head(dims, reader)?;
        let mut page_offset = (bytes_before - reader.0.len()) as u64;
        for (entry, mean_code) in entries {
            self.add_group(entry, mean_code, page_offset);
            page_offset += group::page_bytes(dims, entry.bits) as u64;
        }
        self.partition_bytes.push(page_offset);
        Ok(())
    }

    fn add_group(
        &mut self,
        entry: GroupEntry,
        mean_code: &[u8],
        page_offset: u64,
    ) -> &mut PagedGroup {
        let first_block = self.outlier_blocks.start;
        self.outlier_blocks.start += u64::from(entry.n_blocks);
        self.outlier_blocks.end += u64::from(entry.n_blocks);
        self.mean_codes.extend(mean_code);
        self.group_biases.push(entry.bias);
        self.n_ranked += entry.n_ranked as usize;
        let number = self.groups.len();
        self.groups.push(PagedGroup {
            entry,
            partition: self.partition_bytes.len(),
            page_offset,
            first_block,
            page: OnceLock::new(),
        });
        &mut self.groups[number]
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

    /// The range of a group's leaves in the bytes of all leaves.
    ///
    /// # Panics
    /// If there is no such group.
    pub fn group_range(&self, group: u32) -> Range<u64> {
        let group = &self.groups[group as usize];
        self.bytes_of(group.first_block..group.first_block + u64::from(group.entry.n_blocks))
    }

    /// A group; `None` if its page is not loaded.
    #[inline]
    pub fn group(&self, group: u32) -> Option<&Group> {
        Some(self.groups.get(group as usize)?.page.get()?)
    }

    /// Locates the page of a group.
    ///
    /// # Panics
    /// If there is no such group.
    pub fn locate(&self, group: u32) -> PageLocation {
        let group = &self.groups[group as usize];
        let size = group::page_bytes(self.space.padded_dims(), group.entry.bits) as u64;
        PageLocation {
            partition: group.partition,
            range: group.page_offset..group.page_offset + size,
            checksum: group.entry.checksum,
        }
    }

    /// Decodes and keeps the page of a group, whose checksum the caller has verified.
    ///
    /// Errors: `Corrupted`.
    ///
    /// # Panics
    /// If there is no such group.
    pub fn load(&self, number: u32, bytes: &[u8]) -> Result<()> {
        let (group, dims) = (&self.groups[number as usize], self.space.padded_dims());
        let size = RowCodeBits::Eight.row_bytes(dims);
        let mean_code = &self.mean_codes[number as usize * size..][..size];
        let page = Group::decode(dims, group.entry, mean_code, bytes)?;
        if group.page.set(Box::new(page)).is_ok() {
            self.memory_bytes
                .fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        Ok(())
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
        let (group, position) = (
            self.groups.get(leaf as usize / BLOCK_ROWS)?,
            leaf as usize % BLOCK_ROWS,
        );
        let page = group.page.get()?;
        let block = |position: usize| group.first_block + u64::from(page.first_blocks[position]);
        let range = self.bytes_of(block(position)..block(position + 1));
        Some((range, page.checksums[position]))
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

    #[inline]
    fn loaded_group(&self, group: usize) -> &Group {
        let page = self.groups[group].page.get();
        page.expect("a group is scanned only after its page is loaded")
    }
}

impl Groups for Tree {
    fn n_leaves(&self) -> usize {
        self.outlier_leaf() as usize
    }

    #[inline]
    fn scan_block(&self, group: usize) -> &[u8] {
        &self.loaded_group(group).centroids.scan
    }

    #[inline]
    fn centroid(&self, leaf: usize) -> (&[u8], &f32) {
        self.loaded_group(leaf / BLOCK_ROWS)
            .centroids
            .centroid(leaf % BLOCK_ROWS)
    }
}
