//! Term dictionary writer.

use std::ops::Range;

use super::{BLOCK_BYTES, BlockMeta, Dictionary, RESTART_INTERVAL, shared_bytes};
use crate::error::{Error, Result};
use crate::index::cursor::put_varint;
use crate::index::postings::{self, INLINE_ROWS, ListForm};

/// Writes a dictionary and its lists, value by value.
#[derive(Debug, Default)]
pub(in crate::index) struct DictionaryWriter {
    entries: Vec<u8>,
    lists: Vec<u8>,
    block_metas: Vec<BlockMeta>,
    n_values: u32,
    /// The current block.
    block: Vec<u8>,
    restarts: Vec<u8>,
    n_block_entries: usize,
    lists_base: usize,
    last_key: Vec<u8>,
}

impl DictionaryWriter {
    /// Adds a value with its sorted rows. Errors: `Internal` if keys or rows are unsorted or too many.
    pub(in crate::index) fn push(&mut self, key: &[u8], rows: &[u32]) -> Result<()> {
        self.push_list(key, rows.len(), |out, is_inline| {
            if is_inline {
                postings::put_varints(out, rows);
                Ok(ListForm::Varints)
            } else {
                postings::put(out, rows)
            }
        })
    }

    /// Adds a value with a list of `count` entries. `put` receives whether the list is inline, appends it and returns its
    /// encoding. Errors: `Internal` if keys are unsorted or too many; from `put`.
    pub(in crate::index) fn push_list(
        &mut self,
        key: &[u8],
        count: usize,
        put: impl FnOnce(&mut Vec<u8>, bool) -> Result<ListForm>,
    ) -> Result<()> {
        if self.n_values > 0 && key <= self.last_key.as_slice() {
            return Err(Error::internal("dictionary keys are not sorted"));
        }
        let max_block_bytes = self.block.len() + self.restarts.len() + key.len() + 96;
        if self.n_block_entries > 0 && max_block_bytes > BLOCK_BYTES {
            self.close_block();
        }
        if self.n_block_entries == 0 {
            self.lists_base = self.lists.len();
            self.block_metas.push(BlockMeta {
                separator: separator(&self.last_key, key).into(),
                offset: self.entries.len() as u64,
                ordinal: self.n_values,
                lists: self.lists_base as u64,
            });
        }
        let size_error = || Error::internal("a dictionary is too long");
        let prefix_len = if self.n_block_entries.is_multiple_of(RESTART_INTERVAL) {
            let lists = u32::try_from(self.lists.len() - self.lists_base);
            let entry = u32::try_from(self.block.len()).map_err(|_| size_error())?;
            self.restarts.extend(entry.to_le_bytes());
            self.restarts
                .extend(lists.map_err(|_| size_error())?.to_le_bytes());
            0
        } else {
            shared_bytes(&self.last_key, key)
        };
        let is_inline = count < INLINE_ROWS;
        let count = u32::try_from(count).map_err(|_| size_error())?;
        put_varint(&mut self.block, prefix_len as u64);
        put_varint(&mut self.block, (key.len() - prefix_len) as u64);
        self.block.extend(key.iter().skip(prefix_len));
        put_varint(&mut self.block, u64::from(count));
        if is_inline {
            let mut list = Vec::with_capacity(INLINE_ROWS * 6);
            put(&mut list, true)?;
            put_varint(&mut self.block, list.len() as u64);
            self.block.extend(list);
        } else {
            let start = self.lists.len();
            let form = put(&mut self.lists, false)?;
            let length = (self.lists.len() - start) as u64;
            put_varint(
                &mut self.block,
                length << 1 | u64::from(form == ListForm::Roaring),
            );
        }
        self.last_key.clear();
        self.last_key.extend(key);
        self.n_values = self.n_values.checked_add(1).ok_or_else(size_error)?;
        self.n_block_entries += 1;
        Ok(())
    }

    fn close_block(&mut self) {
        self.entries.append(&mut self.block);
        self.entries.append(&mut self.restarts);
        self.entries
            .extend((self.n_block_entries as u32).to_le_bytes());
        self.n_block_entries = 0;
    }

    /// Returns the entries section, the lists section and the directory. `locate_sections` maps the section lengths to file ranges.
    pub(in crate::index) fn finish(
        mut self,
        locate_sections: impl FnOnce(u64, u64) -> (Range<u64>, Range<u64>),
    ) -> (Vec<u8>, Vec<u8>, Dictionary) {
        if self.n_block_entries > 0 {
            self.close_block();
        }
        let (entries, lists) = locate_sections(self.entries.len() as u64, self.lists.len() as u64);
        let dictionary = Dictionary {
            n_values: self.n_values,
            entries,
            lists,
            block_metas: self.block_metas,
        };
        (self.entries, self.lists, dictionary)
    }
}

/// The shortest prefix of `key` greater than `last_key`. Requires `last_key < key`.
fn separator<'a>(last_key: &[u8], key: &'a [u8]) -> &'a [u8] {
    let length = shared_bytes(last_key, key) + 1;
    key.get(..length).unwrap_or(key)
}
