//! The second half of the last round: the leaves of one partition, from its records and the leaves of the base.
//!
//! After its leaf, a record has the row as `u32`, a cost as `u16` and the scan code.

use std::ops::Range;

use super::assign::MAX_SPILLS;
use super::options::BuildOptions;
use super::plan::TreePlan;
use crate::kernel::codes::DIMS_STEP;
use crate::leaves::block::{block_bytes, copy_entry, empty_blocks, entries, put_entry};
use crate::rabitq::{BLOCK_ROWS, scan_code_bytes};

/// The cost in the record for a row's nearest leaf. That of a spill is its own plus one.
pub(super) const PRIMARY_COST: u16 = 0;
const CODE_OFFSET: usize = 10;

/// The size of a record.
fn record_bytes(padded_dims: usize) -> usize {
    CODE_OFFSET + scan_code_bytes(padded_dims)
}

/// Appends the fields between the leaf and the code.
pub(super) fn put_record(records: &mut Vec<u8>, row: u32, cost: u16) {
    records.extend(row.to_le_bytes());
    records.extend(cost.to_le_bytes());
}

/// Ordered as a leaf takes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    cost: u16,
    row: u32,
    /// The position of its code among those of its leaf.
    position: u32,
}

/// The entries that are offered to a run of leaves.
#[derive(Debug)]
pub struct Entries {
    dims: usize,
    max_spill_cost: u16,
    /// Whether further offers take the room in the last block of a leaf. In an append, the entries of the base share that block.
    fills_last_block: bool,
    leaves: Range<u32>,
    /// For each leaf, its entries and their codes.
    offers: Vec<(Vec<Entry>, Vec<u8>)>,
    empty_block: Vec<u8>,
}

impl Entries {
    /// The most bytes of records for all leaves of a build. The earlier rounds write fewer.
    pub fn max_record_bytes(options: BuildOptions) -> u64 {
        let padded_dims = options.dims.next_multiple_of(DIMS_STEP);
        u64::from(options.rows) * ((1 + MAX_SPILLS) * record_bytes(padded_dims)) as u64
    }

    /// Starts on some leaves, numbered within their partition. A plan without a base must be calibrated.
    pub fn new(plan: &TreePlan, leaves: Range<u32>) -> Self {
        let dims = plan.space.padded_dims();
        Self {
            dims,
            max_spill_cost: plan.tuning.max_spill_cost,
            fills_last_block: !plan.has_base(),
            offers: vec![(Vec::new(), Vec::new()); leaves.len()],
            leaves,
            empty_block: empty_blocks(1, dims),
        }
    }

    /// Takes whole records of the partition, and keeps those for its leaves.
    pub fn push(&mut self, records: &[u8]) {
        for record in records.chunks_exact(record_bytes(self.dims)) {
            let [leaf, row] = [0, 1].map(|word| u32::from_le_bytes(record.as_chunks().0[word]));
            if self.leaves.contains(&leaf) {
                let (entries, codes) = &mut self.offers[(leaf - self.leaves.start) as usize];
                entries.push(Entry {
                    cost: u16::from_le_bytes([record[8], record[9]]),
                    row,
                    position: entries.len() as u32,
                });
                codes.extend(&record[CODE_OFFSET..]);
            }
        }
    }

    /// Appends a leaf to `bytes`: the entries that the base has in it, then those that it accepts. `renumber` gives the new number of a
    /// row of the base, or `None` to drop its entry.
    ///
    /// # Panics
    /// If it is not one of its leaves.
    pub fn write_leaf(
        &mut self,
        leaf: u32,
        base_leaf: &[u8],
        renumber: impl Fn(u32) -> Option<u32>,
        bytes: &mut Vec<u8>,
    ) {
        let (mut offers, codes) =
            std::mem::take(&mut self.offers[(leaf - self.leaves.start) as usize]);
        offers.sort_unstable();
        let n_primaries = offers.partition_point(|entry| entry.cost == PRIMARY_COST);
        let n_accepted = offers.partition_point(|entry| entry.cost <= self.max_spill_cost);
        if self.fills_last_block {
            let n_blocks = (n_accepted + BLOCK_ROWS / 2) / BLOCK_ROWS;
            offers.truncate(BLOCK_ROWS * n_blocks.max(n_primaries.div_ceil(BLOCK_ROWS)));
        } else {
            offers.truncate(n_accepted);
        }
        let (size, code_bytes, mut n_entries) =
            (block_bytes(self.dims), scan_code_bytes(self.dims), 0);
        let mut next_entry = |bytes: &mut Vec<u8>| {
            if n_entries % BLOCK_ROWS == 0 {
                bytes.extend_from_slice(&self.empty_block);
            }
            n_entries += 1;
            (bytes.len() - size, (n_entries - 1) % BLOCK_ROWS)
        };
        for (code, row) in
            entries(base_leaf, size).filter_map(|(code, row)| Some((code, renumber(row)?)))
        {
            let (block, position) = next_entry(bytes);
            copy_entry(&mut bytes[block..], position, code, row);
        }
        for entry in offers {
            let (block, position) = next_entry(bytes);
            let code = &codes[entry.position as usize * code_bytes..][..code_bytes];
            put_entry(&mut bytes[block..], position, code, entry.row);
        }
    }
}
