//! The term dictionary: an attribute's sorted distinct values, each with its row count and posting list.
//!
//! Entries are front-coded in blocks of about 16 KiB, with a restart point at every 16th key. For each block the directory
//! stores a short key that separates it from the previous block.

mod write;

use std::ops::Range;

use super::cursor::{Reader, corrupt, put_varint};
use super::pages::Pages;
use super::postings::{self, INLINE_ROWS, ListForm, Rows};
use crate::error::Result;

pub(super) use write::DictionaryWriter;

/// A non-empty block is closed before it would exceed this size.
const BLOCK_BYTES: usize = 16 << 10;
/// Entries between restart points.
const RESTART_INTERVAL: usize = 16;
/// Size of a restart point: the offsets of its entry and of the next stored list.
const RESTART_BYTES: usize = 8;
const ERROR_SUBJECT: &str = "dictionary";

/// The directory entry of a block.
#[derive(Debug, Clone, PartialEq, Eq)]
struct BlockMeta {
    /// At most the block's first key, and greater than the previous block's last key.
    separator: Box<[u8]>,
    /// Offset within the entries section.
    offset: u64,
    /// The ordinal of the first value.
    ordinal: u32,
    /// Offset of the block's posting lists within the lists section.
    lists: u64,
}

fn shared_bytes(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// A half-open key range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KeyRange {
    /// Inclusive lower bound.
    pub(super) start_key: Vec<u8>,
    /// Exclusive upper bound; `None` if unbounded.
    pub(super) end_key: Option<Vec<u8>>,
}

impl KeyRange {
    pub(super) fn all() -> Self {
        Self {
            start_key: Vec::new(),
            end_key: None,
        }
    }

    /// The keys from `key` on.
    pub(super) fn starting_at(key: &[u8]) -> Self {
        Self {
            start_key: key.to_vec(),
            end_key: None,
        }
    }

    /// The range of a single key.
    pub(super) fn only(key: &[u8]) -> Self {
        Self {
            start_key: key.to_vec(),
            end_key: Some([key, &[0]].concat()),
        }
    }

    /// All keys that start with `prefix`.
    pub(super) fn prefix(prefix: &[u8]) -> Self {
        let mut end_key = prefix.to_vec();
        // Increment the last byte below 0xff and drop everything after it.
        while end_key.pop_if(|last| *last == u8::MAX).is_some() {}
        let end_key = end_key.pop().map(|last| {
            end_key.push(last + 1);
            end_key
        });
        Self {
            start_key: prefix.to_vec(),
            end_key,
        }
    }

    fn is_past(&self, key: &[u8]) -> bool {
        self.end_key
            .as_deref()
            .is_some_and(|end_key| key >= end_key)
    }
}

/// A value's posting list: inline if short, otherwise in the lists section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum List<'a> {
    Inline(&'a [u8]),
    Stored(ListForm, Range<u64>),
}

/// A dictionary entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    /// The value's position in sort order.
    pub(super) ordinal: u32,
    /// The number of rows with this value.
    pub(super) count: u32,
    pub(super) list: List<'a>,
}

/// A reference to a stored posting list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredList {
    pub(super) form: ListForm,
    pub(super) range: Range<u64>,
    pub(super) count: u32,
}

impl StoredList {
    /// Adds its rows. Errors: `Corrupted`; from `Pages`.
    pub(super) fn add(&self, pages: &Pages, rows: &mut Rows<'_>) -> Result<()> {
        let bytes = pages.get(self.range.clone())?;
        postings::add(self.form, &bytes, self.count, rows)
    }
}

/// The directory of a dictionary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dictionary {
    n_values: u32,
    entries: Range<u64>,
    lists: Range<u64>,
    block_metas: Vec<BlockMeta>,
}

impl Dictionary {
    /// The number of distinct values.
    pub fn n_values(&self) -> u32 {
        self.n_values
    }

    /// The blocks that may contain keys in the range.
    pub(super) fn blocks(&self, keys: &KeyRange) -> Range<usize> {
        let first_block = self
            .block_metas
            .partition_point(|meta| *meta.separator <= *keys.start_key);
        let end_block = match &keys.end_key {
            None => self.block_metas.len(),
            Some(end_key) => self
                .block_metas
                .partition_point(|meta| *meta.separator < **end_key),
        };
        let first_block = first_block.saturating_sub(1);
        first_block..end_block.max(first_block)
    }

    /// The block that may contain `key`.
    pub(super) fn block_for_key(&self, key: &[u8]) -> Option<usize> {
        let next_block = self
            .block_metas
            .partition_point(|meta| *meta.separator <= *key);
        next_block.checked_sub(1)
    }

    /// A key that no key of the blocks before `block` reaches, and none of the others is below; `None` past the last block.
    pub(super) fn separator(&self, block: usize) -> Option<&[u8]> {
        self.block_metas.get(block).map(|meta| &*meta.separator)
    }

    /// The block that contains `ordinal`.
    pub(super) fn block_for_ordinal(&self, ordinal: u32) -> Option<usize> {
        let next_block = self
            .block_metas
            .partition_point(|meta| meta.ordinal <= ordinal);
        next_block.checked_sub(1)
    }

    /// The ordinals of a block's values.
    pub(super) fn ordinals(&self, block: usize) -> Range<u32> {
        let first_ordinal = |block| {
            self.block_metas
                .get(block)
                .map_or(self.n_values, |meta: &BlockMeta| meta.ordinal)
        };
        first_ordinal(block)..first_ordinal(block + 1)
    }

    /// The file range of a block.
    pub(super) fn range(&self, block: usize) -> Range<u64> {
        let block_offset = |block: usize| {
            let meta = self.block_metas.get(block);
            meta.map_or(self.entries.end, |meta| self.entries.start + meta.offset)
        };
        block_offset(block)..block_offset(block + 1)
    }

    /// The size in bytes of the posting lists of `blocks`.
    pub(super) fn list_bytes(&self, blocks: &Range<usize>) -> u64 {
        let lists_offset = |block: usize| {
            let meta = self.block_metas.get(block);
            meta.map_or(self.lists.end, |meta| self.lists.start + meta.lists)
        };
        lists_offset(blocks.end).saturating_sub(lists_offset(blocks.start))
    }

    /// Calls `visit` in order for a block's entries within `keys`, until it returns `false`.
    /// Errors: `Corrupted`; from `Pages`; from `visit`.
    pub(super) fn walk(
        &self,
        block: usize,
        keys: &KeyRange,
        pages: &Pages,
        visit: impl FnMut(&[u8], Entry<'_>) -> Result<bool>,
    ) -> Result<()> {
        self.walk_in(block, keys, &pages.get(self.range(block))?, visit)
    }

    /// Like `walk`, given the block's bytes. Errors: `Corrupted`; from `visit`.
    pub(super) fn walk_in(
        &self,
        block: usize,
        keys: &KeyRange,
        bytes: &[u8],
        mut visit: impl FnMut(&[u8], Entry<'_>) -> Result<bool>,
    ) -> Result<()> {
        let parsed_block = self.parse(block, bytes)?;
        let group = parsed_block.restart_group(&keys.start_key)?;
        let mut has_started = false;
        parsed_block.walk(group, |key, entry| {
            has_started = has_started || key >= keys.start_key.as_slice();
            if !has_started {
                return Ok(true);
            }
            if keys.is_past(key) {
                return Ok(false);
            }
            visit(key, entry)
        })
    }

    /// Calls `visit` with the key at `ordinal`. Errors: `Corrupted`, including for an unknown ordinal; from `Pages`.
    pub(super) fn with_key(
        &self,
        ordinal: u32,
        pages: &Pages,
        visit: impl FnOnce(&[u8]),
    ) -> Result<()> {
        let block = self
            .block_for_ordinal(ordinal)
            .filter(|_| ordinal < self.n_values);
        let block = block.ok_or_else(|| corrupt("number of a value", self.n_values, ordinal))?;
        let bytes = pages.get(self.range(block))?;
        let parsed_block = self.parse(block, &bytes)?;
        let group = (ordinal - parsed_block.meta.ordinal) as usize / RESTART_INTERVAL;
        let mut visit = Some(visit);
        parsed_block.walk(group, |key, entry| {
            if entry.ordinal == ordinal
                && let Some(visit) = visit.take()
            {
                visit(key);
            }
            Ok(entry.ordinal < ordinal)
        })?;
        match visit {
            None => Ok(()),
            Some(_) => Err(corrupt("number of a value", "one in its block", ordinal)),
        }
    }

    /// Counts the values less than `key`, whose block must be loaded. Errors: `Corrupted`; from `Pages`.
    pub(super) fn count_below(&self, key: &[u8], pages: &Pages) -> Result<u32> {
        let Some(block) = self.block_for_key(key) else {
            return Ok(0);
        };
        let next_meta = self.block_metas.get(block + 1);
        let mut n_below = next_meta.map_or(self.n_values, |next_meta| next_meta.ordinal);
        let keys = KeyRange::starting_at(key);
        self.walk(block, &keys, pages, |_, entry| {
            n_below = entry.ordinal;
            Ok(false)
        })?;
        Ok(n_below)
    }

    fn parse<'a>(&'a self, block: usize, bytes: &'a [u8]) -> Result<ParsedBlock<'a>> {
        let meta = self.block_metas.get(block);
        let meta = meta.ok_or_else(|| corrupt(ERROR_SUBJECT, "a block", block))?;
        let next_meta = self.block_metas.get(block + 1);
        let n_entries =
            next_meta.map_or(self.n_values, |next_meta| next_meta.ordinal) - meta.ordinal;
        let (rest, count) = bytes
            .split_last_chunk::<4>()
            .ok_or_else(|| corrupt(ERROR_SUBJECT, "4 bytes", bytes.len()))?;
        let count = u32::from_le_bytes(*count);
        if count != n_entries {
            return Err(corrupt("values of a block", n_entries, count));
        }
        let restarts = (count as usize).div_ceil(RESTART_INTERVAL) * RESTART_BYTES;
        let (entries, restarts) = rest
            .len()
            .checked_sub(restarts)
            .and_then(|offset| rest.split_at_checked(offset))
            .ok_or_else(|| corrupt(ERROR_SUBJECT, format_args!("{restarts} bytes"), rest.len()))?;
        let lists_end = next_meta.map_or(self.lists.end, |next_meta| {
            self.lists.start + next_meta.lists
        });
        Ok(ParsedBlock {
            meta,
            count: count as usize,
            entries,
            restarts: restarts.as_chunks().0,
            lists: self.lists.start + meta.lists..lists_end,
        })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.n_values));
        put_varint(out, self.block_metas.len() as u64);
        let mut previous_key: &[u8] = &[];
        let (mut offset, mut ordinal, mut lists) = (0, 0, 0);
        for meta in &self.block_metas {
            let prefix_len = shared_bytes(previous_key, &meta.separator);
            put_varint(out, prefix_len as u64);
            put_varint(out, (meta.separator.len() - prefix_len) as u64);
            out.extend(meta.separator.iter().skip(prefix_len));
            put_varint(out, meta.offset - offset);
            put_varint(out, u64::from(meta.ordinal - ordinal));
            put_varint(out, meta.lists - lists);
            (offset, ordinal, lists) = (meta.offset, meta.ordinal, meta.lists);
            previous_key = &meta.separator;
        }
    }

    /// Decodes the directory of a dictionary with its two sections. Errors: `Corrupted`.
    pub(super) fn decode(
        reader: &mut Reader<'_>,
        entries: Range<u64>,
        lists: Range<u64>,
    ) -> Result<Self> {
        let n_values = reader.varint()?;
        let n_values = u32::try_from(n_values)
            .map_err(|_| corrupt("values of a dictionary", "a u32", n_values))?;
        let n_blocks = reader.count()?;
        let mut block_metas: Vec<BlockMeta> = Vec::new();
        let (mut offset, mut ordinal, mut list_start) = (0_u64, 0_u64, 0_u64);
        let mut separator: Vec<u8> = Vec::new();
        for block_index in 0..n_blocks {
            let (shared, suffix_len) = (reader.count()?, reader.count()?);
            if shared > separator.len() {
                return Err(corrupt("separator", separator.len(), shared));
            }
            separator.truncate(shared);
            separator.extend(reader.bytes(suffix_len)?);
            let deltas = (reader.varint()?, reader.varint()?, reader.varint()?);
            offset = offset.saturating_add(deltas.0);
            ordinal = ordinal.saturating_add(deltas.1);
            list_start = list_start.saturating_add(deltas.2);
            let is_valid = offset < entries.end - entries.start
                && ordinal < u64::from(n_values)
                && list_start <= lists.end - lists.start
                && (block_index == 0) == (deltas.0 == 0)
                && (block_index == 0) == (deltas.1 == 0)
                && block_metas
                    .last()
                    .is_none_or(|last| *last.separator < *separator);
            if !is_valid {
                return Err(corrupt(
                    "block of a dictionary",
                    "one within its sections",
                    block_index,
                ));
            }
            block_metas.push(BlockMeta {
                separator: separator.as_slice().into(),
                offset,
                ordinal: ordinal as u32,
                lists: list_start,
            });
        }
        if block_metas.is_empty() != (n_values == 0) {
            return Err(corrupt(
                "blocks of a dictionary",
                "some for its values",
                n_values,
            ));
        }
        Ok(Self {
            n_values,
            entries,
            lists,
            block_metas,
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let separators: usize = self
            .block_metas
            .iter()
            .map(|meta| meta.separator.len() + 16)
            .sum();
        self.block_metas.len() * size_of::<BlockMeta>() + separators
    }
}

/// A loaded block.
struct ParsedBlock<'a> {
    meta: &'a BlockMeta,
    count: usize,
    entries: &'a [u8],
    restarts: &'a [[u8; RESTART_BYTES]],
    /// The file range of the block's posting lists.
    lists: Range<u64>,
}

impl<'a> ParsedBlock<'a> {
    fn restart(&self, group: usize) -> Result<(usize, u64)> {
        let restart = self.restarts.get(group);
        let [a, b, c, d, e, f, g, h] =
            *restart.ok_or_else(|| corrupt(ERROR_SUBJECT, "a restart", group))?;
        let entry = u32::from_le_bytes([a, b, c, d]) as usize;
        Ok((entry, u64::from(u32::from_le_bytes([e, f, g, h]))))
    }

    /// The last restart group whose first key is at most `key`.
    fn restart_group(&self, key: &[u8]) -> Result<usize> {
        let (mut low, mut high) = (0, self.restarts.len());
        while high - low > 1 {
            let middle = (low + high) / 2;
            let (offset, _) = self.restart(middle)?;
            let mut reader = Reader::new(
                ERROR_SUBJECT,
                self.entries.get(offset..).unwrap_or_default(),
            );
            reader.varint()?;
            let length = reader.count()?;
            if reader.bytes(length)? <= key {
                low = middle
            } else {
                high = middle
            }
        }
        Ok(low)
    }

    /// Calls `visit` for the entries from `group` onwards, until it returns `false`.
    fn walk(
        &self,
        group: usize,
        mut visit: impl FnMut(&[u8], Entry<'_>) -> Result<bool>,
    ) -> Result<()> {
        if self.count == 0 {
            return Ok(());
        }
        let (offset, lists) = self.restart(group)?;
        let mut reader = Reader::new(
            ERROR_SUBJECT,
            self.entries.get(offset..).unwrap_or_default(),
        );
        let mut list_start = self.lists.start.saturating_add(lists);
        let mut key: Vec<u8> = Vec::with_capacity(64);
        for entry_index in group * RESTART_INTERVAL..self.count {
            if entry_index % RESTART_INTERVAL == 0 {
                let position = (
                    self.entries.len() - reader.remaining(),
                    list_start - self.lists.start,
                );
                let restart = self.restart(entry_index / RESTART_INTERVAL)?;
                if position != restart {
                    return Err(corrupt("restart of a block", restart.0, position.0));
                }
            }
            let (shared, suffix_len) = (reader.count()?, reader.count()?);
            if shared > key.len() {
                return Err(corrupt("shared start of a value", key.len(), shared));
            }
            key.truncate(shared);
            key.extend(reader.bytes(suffix_len)?);
            let count = reader.varint()?;
            let count = u32::try_from(count)
                .map_err(|_| corrupt("number of rows of a value", "a u32", count))?;
            let list = if (count as usize) < INLINE_ROWS {
                let length = reader.count()?;
                List::Inline(reader.bytes(length)?)
            } else {
                let length_and_form = reader.varint()?;
                let form = match length_and_form & 1 {
                    0 => ListForm::Varints,
                    _ => ListForm::Roaring,
                };
                let end = list_start.saturating_add(length_and_form >> 1);
                if end > self.lists.end {
                    return Err(corrupt("end of a list", self.lists.end, end));
                }
                let range = list_start..end;
                list_start = end;
                List::Stored(form, range)
            };
            // Bounded by the dictionary's value count, a u32.
            let ordinal = self.meta.ordinal + entry_index as u32;
            let entry = Entry {
                ordinal,
                count,
                list,
            };
            if !visit(&key, entry)? {
                return Ok(());
            }
        }
        reader.end()
    }
}
