//! Verifies an index by reading it back and comparing it with its source rows.

use arrow_array::RecordBatch;
use xxhash_rust::xxh3::xxh3_64;

use super::attribute::AttributeIndex;
use super::block::Values;
use super::build::Chunks;
use super::dictionary::{KeyRange, List};
use super::pages::Pages;
use super::postings::{self, ListForm, Rows};
use super::term;
use crate::error::{Error, Result};
use crate::types::AttrId;

/// Verifies the column, dictionary and posting lists of an index against the rows.
///
/// Posting lists are compared through a per-row sum of value hashes. Errors: `Internal` on a mismatch; from reading.
pub fn verify(
    index: &AttributeIndex,
    chunks: &[RecordBatch],
    attr: AttrId,
    pages: &Pages,
) -> Result<()> {
    let columns = Chunks::new(chunks, attr);
    if columns.n_rows != index.n_rows() {
        return Err(mismatch("rows"));
    }
    let keys = verify_lists(index, &columns, pages)?;
    verify_column(index, &columns, &keys, pages)?;
    verify_missing(index, &columns, pages)
}

/// Verifies the posting lists; returns the value hashes by ordinal.
fn verify_lists(index: &AttributeIndex, columns: &Chunks<'_>, pages: &Pages) -> Result<Vec<u64>> {
    let Some(dictionary) = &index.dictionary else {
        return Ok(Vec::new());
    };
    let n_rows = index.n_rows();
    let mut sums = vec![0_u64; n_rows];
    let mut hashes: Vec<u64> = Vec::with_capacity(dictionary.n_values() as usize);
    let mut words = vec![0; n_rows.div_ceil(64)];
    let mut previous_key: Option<Vec<u8>> = None;
    for block in dictionary.blocks(&KeyRange::all()) {
        dictionary.walk(block, &KeyRange::all(), pages, |key, entry| {
            let is_ascending = previous_key
                .as_deref()
                .is_none_or(|previous_key| previous_key < key);
            if !is_ascending || entry.ordinal as usize != hashes.len() {
                return Err(mismatch("order of values"));
            }
            previous_key = Some(key.to_vec());
            let hash = xxh3_64(key);
            hashes.push(hash);
            let mut add_row = |row: usize| match sums.get_mut(row) {
                Some(sum) => {
                    *sum = sum.wrapping_add(hash);
                    Ok(())
                }
                None => Err(mismatch("row of a value")),
            };
            match entry.list {
                List::Inline(bytes) => postings::each_varint(bytes, entry.count, add_row)?,
                List::Stored(ListForm::Varints, range) => {
                    postings::each_varint(&pages.get(range)?, entry.count, add_row)?;
                }
                List::Stored(form, range) => {
                    let mut rows = Rows {
                        words: &mut words,
                        n_rows,
                    };
                    postings::add(form, &pages.get(range)?, entry.count, &mut rows)?;
                    for (word_index, word) in words.iter_mut().enumerate() {
                        let mut remaining_bits = std::mem::take(word);
                        while remaining_bits != 0 {
                            add_row(word_index * 64 + remaining_bits.trailing_zeros() as usize)?;
                            remaining_bits &= remaining_bits - 1;
                        }
                    }
                }
            }
            Ok(true)
        })?;
    }
    if hashes.len() != dictionary.n_values() as usize {
        return Err(mismatch("number of values"));
    }
    let mut row_hashes = Vec::new();
    columns.each_row(|row, column, slots| {
        row_hashes.clear();
        let keys = slots.filter_map(|slot| term::key_at(column?, slot));
        row_hashes.extend(keys.map(|key| xxh3_64(key.bytes())));
        row_hashes.sort_unstable();
        row_hashes.dedup();
        let expected_sum = row_hashes
            .iter()
            .fold(0_u64, |sum, hash| sum.wrapping_add(*hash));
        if sums.get(row) == Some(&expected_sum) {
            Ok(())
        } else {
            Err(mismatch("rows of values"))
        }
    })?;
    Ok(hashes)
}

/// Verifies the column, through the dictionary's hashes if it holds ordinals.
fn verify_column(
    index: &AttributeIndex,
    columns: &Chunks<'_>,
    hashes: &[u64],
    pages: &Pages,
) -> Result<()> {
    let Some(column) = &index.column else {
        return Ok(());
    };
    let mut stored_values: Vec<Option<u64>> = Vec::with_capacity(index.n_rows());
    let mut values = Values::default();
    for group in 0..column.n_groups() {
        for block in column.blocks(group, pages)? {
            block.read(&mut values)?;
            let block_values = values.numbers.iter().take(block.rows).enumerate();
            stored_values.extend(block_values.map(|(row, number)| {
                let word = values.present.get(row / 64).copied().unwrap_or(0);
                (word >> (row % 64) & 1 == 1).then_some(*number)
            }));
        }
    }
    let has_dictionary = index.dictionary.is_some();
    columns.each_row(|row, column, slots| {
        let slot = slots.into_iter().next();
        let source_value = slot.zip(column).and_then(|(slot, column)| {
            if has_dictionary {
                term::key_at(column, slot).map(|key| xxh3_64(key.bytes()))
            } else {
                term::number_at(column, slot)
            }
        });
        let stored_value = stored_values.get(row).copied().flatten();
        let stored_value = if has_dictionary {
            stored_value.and_then(|ordinal| hashes.get(usize::try_from(ordinal).ok()?).copied())
        } else {
            stored_value
        };
        if stored_value == source_value {
            Ok(())
        } else {
            Err(mismatch("column"))
        }
    })
}

fn verify_missing(index: &AttributeIndex, columns: &Chunks<'_>, pages: &Pages) -> Result<()> {
    let n_rows = index.n_rows();
    let mut words = vec![0; n_rows.div_ceil(64)];
    let mut rows = Rows {
        words: &mut words,
        n_rows,
    };
    if let Some(missing) = &index.missing {
        missing.add(pages, &mut rows)?;
    }
    let missing_rows = columns.missing();
    let listed_rows = match &index.missing {
        Some(_) => missing_rows.as_slice(),
        None => &[],
    };
    let are_rows_equal = missing_rows.len() == index.n_missing as usize
        && words
            .iter()
            .map(|word| word.count_ones() as usize)
            .sum::<usize>()
            == listed_rows.len()
        && listed_rows.iter().all(|row| {
            let word = words.get(*row as usize / 64).copied().unwrap_or(0);
            word >> (row % 64) & 1 == 1
        });
    if are_rows_equal {
        Ok(())
    } else {
        Err(mismatch("rows without a value"))
    }
}

pub(super) fn mismatch(what: &str) -> Error {
    Error::internal(format!(
        "attribute index failed verification: mismatch in {what}"
    ))
}
