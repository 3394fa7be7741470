//! The rows of the tail that a row security policy shows.

use std::collections::BTreeMap;

use crate::filter::RowMask;
use crate::lsm::Chunk;

/// The visible rows of each chunk, by the chunk's address.
#[derive(Debug, Default)]
pub(in crate::read) struct TailRows(BTreeMap<usize, RowMask>);

impl TailRows {
    pub(in crate::read) fn insert(&mut self, chunk: &Chunk, rows: RowMask) {
        self.0.insert(address(chunk), rows);
    }

    pub(in crate::read) fn mask(&self, chunk: &Chunk) -> RowMask {
        let rows = self.0.get(&address(chunk)).cloned();
        rows.unwrap_or_else(|| RowMask::none(chunk.len()))
    }

    pub(in crate::read) fn count(&self) -> u64 {
        self.0.values().map(|mask| mask.count() as u64).sum()
    }
}

fn address(chunk: &Chunk) -> usize {
    std::ptr::from_ref(chunk).addr()
}
