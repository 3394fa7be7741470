//! Verifies a sparse index by reading it back and comparing it with its source rows.

use arrow_array::RecordBatch;
use xxhash_rust::xxh3::xxh3_64;

use super::SparseIndex;
use super::build::each_row;
use super::list::{BlockBounds, Entries, List};
use crate::error::Result;
use crate::index::dictionary::{self, KeyRange};
use crate::index::pages::Pages;
use crate::index::postings::ListForm;
use crate::index::verify::mismatch;
use crate::types::AttrId;

/// Verifies every dimension, row, weight and weight bound against the rows.
///
/// Posting lists are compared through a per-row sum of entry hashes. Errors: `Internal` on a mismatch; from reading.
pub fn verify_sparse(
    index: &SparseIndex,
    chunks: &[RecordBatch],
    attr: AttrId,
    pages: &Pages,
) -> Result<()> {
    let n_rows: usize = chunks.iter().map(RecordBatch::num_rows).sum();
    if n_rows != index.n_rows() {
        return Err(mismatch("rows"));
    }
    let sums = row_hash_sums(index, pages)?;
    let mut are_sums_equal = true;
    each_row(chunks, attr, |row, entries| {
        let expected_sum = entries.fold(0_u64, |sum, (dim, weight)| {
            let hash = xxh3_64(dim.as_bytes());
            sum.wrapping_add(entry_hash(hash, weight))
        });
        are_sums_equal &= sums.get(row as usize) == Some(&expected_sum);
    });
    if are_sums_equal {
        Ok(())
    } else {
        Err(mismatch("entries of sparse vectors"))
    }
}

/// Mixes a dimension's hash with a weight.
fn entry_hash(hash: u64, weight: f32) -> u64 {
    let mut entry_hash = hash ^ u64::from(weight.to_bits()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    entry_hash = (entry_hash ^ (entry_hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
    entry_hash ^ (entry_hash >> 32)
}

/// The sum of the hashes of each row's entries.
fn row_hash_sums(index: &SparseIndex, pages: &Pages) -> Result<Vec<u64>> {
    let (dictionary, n_rows) = (&index.dictionary, index.n_rows);
    let mut sums = vec![0_u64; index.n_rows()];
    let mut entries = Entries::default();
    let mut n_dims = 0;
    let mut previous_key: Option<Vec<u8>> = None;
    for block in dictionary.blocks(&KeyRange::all()) {
        dictionary.walk(block, &KeyRange::all(), pages, |key, entry| {
            let is_ascending = previous_key
                .as_deref()
                .is_none_or(|previous_key| previous_key < key);
            let is_findable = dictionary.block_for_key(key) == Some(block);
            if !is_ascending || !is_findable || entry.ordinal != n_dims || entry.count == 0 {
                return Err(mismatch("order of dimensions"));
            }
            n_dims += 1;
            previous_key = Some(key.to_vec());
            let hash = xxh3_64(key);
            let mut add_entries = |entries: &Entries| {
                for (row, weight) in entries.in_range(&(0..n_rows)) {
                    if let Some(sum) = sums.get_mut(row as usize) {
                        *sum = sum.wrapping_add(entry_hash(hash, weight));
                    }
                }
            };
            let count = entry.count as usize;
            let range = match entry.list {
                dictionary::List::Inline(bytes) => {
                    entries.read(bytes, (count, index.width), (None, n_rows))?;
                    add_entries(&entries);
                    return Ok(true);
                }
                dictionary::List::Stored(ListForm::Varints, range) => range,
                dictionary::List::Stored(..) => return Err(mismatch("form of a list")),
            };
            let mut list = List::new(count, index.width, range);
            list.open(&pages.get(list.directory()?)?, n_rows)?;
            for (chunk_index, chunk) in list.chunks().iter().enumerate() {
                let bytes = pages.get(list.chunk_range(chunk_index))?;
                let (mut rows, mut weights) = (Vec::new(), Vec::new());
                for block in list.blocks(chunk_index, &bytes)? {
                    entries.read_block(&block, &bytes)?;
                    if BlockBounds::from_entries(entries.rows(), entries.weights())
                        != Some(block.bounds)
                    {
                        return Err(mismatch("ends of a block"));
                    }
                    rows.extend(entries.rows());
                    weights.extend(entries.weights());
                    add_entries(&entries);
                }
                if BlockBounds::from_entries(&rows, &weights) != Some(chunk.bounds) {
                    return Err(mismatch("ends of a chunk"));
                }
            }
            Ok(true)
        })?;
    }
    if n_dims == dictionary.n_values() {
        Ok(sums)
    } else {
        Err(mismatch("number of dimensions"))
    }
}
