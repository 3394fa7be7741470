//! Verifies a text index by reading it back and comparing it with its source text.

use std::ops::Range;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::list::{Block, List};
use super::{ListLocation, Postings, TextIndex};
use crate::error::Result;
use crate::index::dictionary::KeyRange;
use crate::index::verify::mismatch;

/// Verifies all postings against the tokenizer's output, the field lengths against the term frequencies, and the block bounds.
/// `file` is the index file; `expected` holds the sum of each row's token hashes.
///
/// Errors: `Internal` on a mismatch; from reading.
pub fn verify_text(index: &TextIndex, expected: &[u64], file: &Bytes) -> Result<()> {
    let part = |range: Range<u64>| {
        let range = range.start as usize..range.end as usize;
        match range.end <= file.len() && range.start <= range.end {
            true => Ok(file.slice(range)),
            false => Err(mismatch("length of the file")),
        }
    };
    let lengths = part(index.lengths())?;
    let none = Postings::open(index, super::TermInfos::default(), &[], lengths)?;
    // Each row's hash sum and token count according to the lists.
    let mut found = vec![(0_u64, 0_u32); index.n_rows()];
    let mut n_tokens = 0;
    let mut last: Option<Vec<u8>> = None;
    let mut block = Block::default();
    let dictionary = &index.dictionary;
    for at in dictionary.blocks(&KeyRange::all()) {
        let range = dictionary.range(at);
        let bytes = part(range.clone())?;
        let mut keys = Vec::new();
        dictionary.walk_in(at, &KeyRange::all(), &bytes, |key, entry| {
            let ascends = last.as_deref().is_none_or(|last| last < key);
            if !ascends || dictionary.block_of(key) != Some(at) || entry.ordinal != n_tokens {
                return Err(mismatch("order of tokens"));
            }
            n_tokens += 1;
            last = Some(key.to_vec());
            keys.push(xxh3_64(key));
            Ok(true)
        })?;
        let mut places = Vec::new();
        index.walk(at, &KeyRange::all(), &[(range, bytes)], |_, one| {
            places.push(one)
        })?;
        for (hash, (count, place)) in keys.into_iter().zip(places) {
            let length = |row| none.length(row);
            let list = match place {
                ListLocation::Here(bytes) => List::few(bytes, count, index.n_rows, length)?,
                ListLocation::Stored(range) => List::stored(part(range)?, count, index.n_rows)?,
            };
            for (at, head) in list.heads().iter().enumerate() {
                list.read(at, &mut block)?;
                for (row, count) in block.rows().iter().zip(block.counts()) {
                    let is_bound = u32::from(head.least) <= length(*row)
                        && (head.most == u16::MAX || u32::from(head.most) >= *count);
                    match found.get_mut(*row as usize).filter(|_| is_bound) {
                        Some((sum, counted)) => {
                            *sum = sum.wrapping_add(hash.wrapping_mul((*count).into()));
                            *counted = counted.saturating_add(*count);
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
    if !found.iter().map(|(sum, _)| sum).eq(expected) {
        return Err(mismatch("tokens of a text"));
    }
    let counted = found.iter().map(|(_, counted)| *counted);
    if !counted
        .clone()
        .eq((0..index.n_rows).map(|row| none.length(row)))
    {
        return Err(mismatch("length of a text"));
    }
    let texts = counted.clone().filter(|counted| *counted > 0).count();
    let tokens: u64 = counted.map(u64::from).sum();
    match (texts as u64, tokens) == (index.texts.into(), index.tokens) {
        true => Ok(()),
        false => Err(mismatch("sums of lengths")),
    }
}
