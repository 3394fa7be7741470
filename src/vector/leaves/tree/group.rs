//! A group of a tree, and its page.

use crate::error::Result;
use crate::leaves::block::block_bytes;
use crate::leaves::bytes::{Reader, corrupted, put_words};
use crate::leaves::centroids::Centroids;
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, scan_bytes};

/// The centroids of 64 leaves, and the places of those.
#[derive(Debug, Clone)]
pub struct Group {
    /// Exactly 64, fillers included.
    pub(in crate::leaves) centroids: Centroids,
    /// The first block of each leaf within the group, followed by the number of blocks.
    pub(super) first_blocks: [u32; BLOCK_ROWS + 1],
    pub(super) checksums: [u32; BLOCK_ROWS],
}

/// The size and the checksum of a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoredLeaf {
    /// The size.
    pub bytes: u64,
    /// The checksum.
    pub checksum: u32,
}

impl StoredLeaf {
    pub(super) fn blocks(self, dims: usize) -> u32 {
        (self.bytes / block_bytes(dims) as u64) as u32
    }
}

/// A group as the head describes it, beside the code of its mean.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupEntry {
    pub(super) bits: RowCodeBits,
    /// The centroids that are no fillers.
    pub(super) n_ranked: u32,
    pub(super) n_blocks: u32,
    /// The checksum of its page.
    pub(super) checksum: u32,
    /// The mean of its biases.
    pub(super) bias: f32,
}

/// The size of a page.
pub(super) fn page_bytes(dims: usize, bits: RowCodeBits) -> usize {
    scan_bytes(BLOCK_ROWS, dims) + BLOCK_ROWS * (bits.row_bytes(dims) + 3 * size_of::<u32>())
}

impl Group {
    /// Divides centroids into groups with empty leaves.
    pub(in crate::leaves) fn split(centroids: &Centroids) -> Vec<Self> {
        let whole = centroids.in_whole_groups();
        let group = |number| Self {
            centroids: whole.group(number),
            first_blocks: [0; BLOCK_ROWS + 1],
            checksums: [0; BLOCK_ROWS],
        };
        (0..whole.groups()).map(group).collect()
    }

    /// The same centroids with other leaves.
    #[must_use]
    pub fn with_leaves(mut self, leaves: &[StoredLeaf; BLOCK_ROWS]) -> Self {
        for (position, leaf) in leaves.iter().enumerate() {
            self.first_blocks[position + 1] =
                self.first_blocks[position] + leaf.blocks(self.centroids.dims);
            self.checksums[position] = leaf.checksum;
        }
        self
    }

    /// The entry in a head, given the checksum of the page.
    pub(super) fn entry(&self, checksum: u32) -> GroupEntry {
        GroupEntry {
            bits: self.centroids.bits,
            n_ranked: self.centroids.n_ranked() as u32,
            n_blocks: self.first_blocks[BLOCK_ROWS],
            checksum,
            bias: self.centroids.group_biases[0],
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut page = [&self.centroids.scan[..], &self.centroids.codes].concat();
        put_words(
            &mut page,
            self.centroids.biases.iter().map(|bias| bias.to_bits()),
        );
        put_words(
            &mut page,
            self.first_blocks.windows(2).map(|ends| ends[1] - ends[0]),
        );
        put_words(&mut page, self.checksums);
        page
    }

    pub(super) fn decode(
        dims: usize,
        entry: GroupEntry,
        mean_code: &[u8],
        page: &[u8],
    ) -> Result<Self> {
        let mut reader = Reader(page);
        let mut group = Self {
            centroids: Centroids {
                dims,
                bits: entry.bits,
                mean_codes: mean_code.to_vec(),
                scan: reader.read_bytes(1, scan_bytes(BLOCK_ROWS, dims))?.to_vec(),
                codes: reader
                    .read_bytes(BLOCK_ROWS, entry.bits.row_bytes(dims))?
                    .to_vec(),
                biases: reader.floats(BLOCK_ROWS)?,
                group_biases: vec![entry.bias],
            },
            first_blocks: [0; BLOCK_ROWS + 1],
            checksums: [0; BLOCK_ROWS],
        };
        for leaf in 0..BLOCK_ROWS {
            group.first_blocks[leaf + 1] =
                group.first_blocks[leaf].saturating_add(reader.read_u32()?);
        }
        for checksum in &mut group.checksums {
            *checksum = reader.read_u32()?;
        }
        reader.finish()?;
        match group.first_blocks[BLOCK_ROWS] {
            n_blocks if n_blocks == entry.n_blocks => Ok(group),
            n_blocks => Err(corrupted(format!(
                "a group of {} blocks, found {n_blocks}",
                entry.n_blocks
            ))),
        }
    }
}
