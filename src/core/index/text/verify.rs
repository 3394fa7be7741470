//! Verifies a text index by reading it back and comparing it with its source text.

use std::ops::Range;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::list::{Block, List};
use super::positions::entry;
use super::{ListLocation, Postings, TextDetail, TextIndex};
use crate::error::Result;
use crate::index::dictionary::KeyRange;
use crate::index::verify::mismatch;
use crate::types::tokens::{Derivation, Occurrence};

/// Verifies all postings against the tokenizer's output, the field lengths against the term frequencies, and the block bounds.
/// `file` is the index file; `expected` holds the sum of each row's token hashes.
///
/// Errors: `Internal` on a mismatch; from reading.
pub fn verify_text(index: &TextIndex, expected: &[u64], file: &Bytes) -> Result<()> {
    let slice_file = |range| slice(file, range);
    let lengths = slice_file(index.lengths())?;
    let postings = Postings::open(index, super::TermInfos::default(), &[], lengths)?;
    // Each row's hash sum and token count according to the lists.
    let mut row_totals = vec![(0_u64, 0_u32); index.n_rows()];
    let mut n_tokens = 0;
    let mut previous_key: Option<Vec<u8>> = None;
    let mut block = Block::default();
    let dictionary = &index.dictionary;
    for block_index in dictionary.blocks(&KeyRange::all()) {
        let range = dictionary.range(block_index);
        let bytes = slice_file(range.clone())?;
        let mut hashes = Vec::new();
        dictionary.walk_in(block_index, &KeyRange::all(), &bytes, |key, entry| {
            let is_ascending = previous_key
                .as_deref()
                .is_none_or(|previous_key| previous_key < key);
            if !is_ascending
                || dictionary.block_for_key(key) != Some(block_index)
                || entry.ordinal != n_tokens
            {
                return Err(mismatch("order of tokens"));
            }
            n_tokens += 1;
            previous_key = Some(key.to_vec());
            hashes.push((xxh3_64(key), u32::from(Derivation::of(key).is_none())));
            Ok(true)
        })?;
        let mut locations = Vec::new();
        index.walk(
            block_index,
            &KeyRange::all(),
            &[(range, bytes)],
            |_, _, term_info| locations.push(term_info),
        )?;
        for ((hash, unit_length), (count, location)) in hashes.into_iter().zip(locations) {
            let length = |row| postings.length(row);
            let list = match location {
                ListLocation::Inline(bytes) => {
                    List::open_inline(bytes, count, index.n_rows, length)?
                }
                ListLocation::Stored(range) => {
                    List::open_stored(slice_file(range)?, count, index.n_rows)?
                }
            };
            for (block_index, header) in list.headers().iter().enumerate() {
                list.read(block_index, &mut block)?;
                for (row, count) in block.rows().iter().zip(block.counts()) {
                    let is_bounded = u32::from(header.min_length) <= length(*row)
                        && (header.max_frequency == u16::MAX
                            || u32::from(header.max_frequency) >= *count);
                    match row_totals.get_mut(*row as usize).filter(|_| is_bounded) {
                        Some((sum, n_row_tokens)) => {
                            *sum = sum.wrapping_add(hash.wrapping_mul((*count).into()));
                            *n_row_tokens = n_row_tokens.saturating_add(unit_length * count);
                        }
                        None => return Err(mismatch("bounds of a block")),
                    }
                }
            }
        }
    }
    if n_tokens != index.n_tokens() {
        return Err(mismatch("number of tokens"));
    }
    if !row_totals.iter().map(|(sum, _)| sum).eq(expected) {
        return Err(mismatch("tokens of a text"));
    }
    let n_row_tokens = row_totals.iter().map(|(_, n_row_tokens)| *n_row_tokens);
    if !n_row_tokens
        .clone()
        .eq((0..index.n_rows).map(|row| postings.length(row)))
    {
        return Err(mismatch("length of a text"));
    }
    let texts = n_row_tokens
        .clone()
        .filter(|n_row_tokens| *n_row_tokens > 0)
        .count();
    let tokens: u64 = n_row_tokens.map(u64::from).sum();
    if (texts as u64, tokens) == (index.texts.into(), index.tokens) {
        Ok(())
    } else {
        Err(mismatch("sums of lengths"))
    }
}

/// Verifies the positions, if the index has any. `expected` is the sum of the hashes of all occurrences.
///
/// Errors: as [`verify_text`].
pub fn verify_positions(index: &TextIndex, expected: u64, file: &Bytes) -> Result<()> {
    if !index.has_positions() {
        return Ok(());
    }
    let (all_keys, mut sum) = (KeyRange::all(), 0_u64);
    for block in index.dictionary.blocks(&all_keys) {
        let ranges = index.block_ranges(block, TextDetail::Positions);
        let blocks = ranges.map(|range| Ok((range.clone(), slice(file, range)?)));
        let (blocks, mut tokens) = (blocks.collect::<Result<Vec<_>>>()?, Vec::new());
        index.locate(
            block,
            &all_keys,
            TextDetail::Positions,
            &blocks,
            |key, token| tokens.push((xxh3_64(key), token)),
        )?;
        for (hash, token) in tokens {
            let token = token.open(index.n_rows, |range| slice(file, range.clone()))?;
            let mut cursor = token.cursor()?;
            let mut next_row = 0;
            while let Some(row) = cursor.seek(next_row)? {
                cursor.each_occurrence(|occurrence| {
                    sum = sum.wrapping_add(position_hash(hash, row, occurrence));
                })?;
                next_row = row + 1;
            }
        }
    }
    (sum == expected)
        .then_some(())
        .ok_or_else(|| mismatch("positions of tokens"))
}

/// Hashes an occurrence of a token, so that no exchange of rows or positions leaves a sum as it is.
pub(super) fn position_hash(token_hash: u64, row: u32, occurrence: Occurrence) -> u64 {
    let place = u64::from(row).rotate_left(24) ^ entry(occurrence.position, occurrence.symbols);
    let product = u128::from(token_hash ^ place) * 0x9e37_79b9_7f4a_7c15;
    (product >> 64) as u64 ^ product as u64
}

fn slice(file: &Bytes, range: Range<u64>) -> Result<Bytes> {
    let range = range.start as usize..range.end as usize;
    if range.end <= file.len() && range.start <= range.end {
        Ok(file.slice(range))
    } else {
        Err(mismatch("length of the file"))
    }
}
