//! The tail's id index: maps each id to its row ordinal, or to the entry that deleted it.
//!
//! Ids of live rows are stored only in the rows: the table keeps their hashes and verifies candidates against the rows.

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::hash::BuildHasher;

use super::weight;
use crate::types::{DocId, IdRef, WalSeq};

/// The location of an id in the tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IdLocation {
    /// A live row, by ordinal.
    Row(u64),
    /// Deleted by this entry.
    Gone(WalSeq),
}

/// A row's id hash and ordinal.
type RowEntry = (u64, u64);

#[derive(Debug, Default)]
pub(super) struct IdIndex {
    rows: HashTable<RowEntry>,
    gone: HashTable<(DocId, WalSeq)>,
    /// Heap bytes of the ids in `gone`.
    gone_id_bytes: u64,
    hasher: RandomState,
}

impl IdIndex {
    /// Looks up an id; `has` checks whether the row at an ordinal has that id.
    pub(super) fn find(&self, id: IdRef<'_>, has: impl Fn(u64) -> bool) -> Option<IdLocation> {
        let hash = self.hasher.hash_one(id);
        let is_it = |known: &RowEntry| known.0 == hash && has(known.1);
        if let Some((_, row)) = self.rows.find(hash, is_it) {
            return Some(IdLocation::Row(*row));
        }
        let gone = self.gone.find(hash, |gone| gone.0.as_id_ref() == id);
        gone.map(|(_, seq)| IdLocation::Gone(*seq))
    }

    /// Maps an id to `row` and returns its previous row. `has` is as in `find`.
    pub(super) fn put_row(
        &mut self,
        id: IdRef<'_>,
        row: u64,
        has: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let hash = self.hasher.hash_one(id);
        if let Ok(gone) = self.gone.find_entry(hash, |gone| gone.0.as_id_ref() == id) {
            self.gone_id_bytes -= weight::id(&gone.remove().0.0);
        }
        let is_it = |known: &RowEntry| known.0 == hash && has(known.1);
        match self.rows.entry(hash, is_it, |known| known.0) {
            Entry::Occupied(mut known) => Some(std::mem::replace(known.get_mut(), (hash, row)).1),
            Entry::Vacant(free) => {
                free.insert((hash, row));
                None
            }
        }
    }

    /// Records a tombstone and returns the id's previous row. `has` is as in `find`.
    pub(super) fn put_gone(
        &mut self,
        id: IdRef<'_>,
        seq: WalSeq,
        has: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let hash = self.hasher.hash_one(id);
        let is_it = |known: &RowEntry| known.0 == hash && has(known.1);
        let before = self.rows.find_entry(hash, is_it).ok();
        let before = before.map(|known| known.remove().0.1);
        let is_gone = |gone: &(DocId, WalSeq)| gone.0.as_id_ref() == id;
        let hasher = &self.hasher;
        let hash_of = |gone: &(DocId, WalSeq)| hasher.hash_one(gone.0.as_id_ref());
        match self.gone.entry(hash, is_gone, hash_of) {
            Entry::Occupied(mut gone) => gone.get_mut().1 = seq,
            Entry::Vacant(free) => {
                let id = DocId::from(id);
                self.gone_id_bytes += weight::id(&id);
                free.insert((id, seq));
            }
        }
        before
    }

    /// Removes all rows, and the tombstones up to `up_to`.
    pub(super) fn forget(&mut self, up_to: WalSeq) {
        let old = std::mem::take(self);
        for (id, seq) in old.gone.into_iter().filter(|(_, seq)| *seq > up_to) {
            self.put_gone(id.as_id_ref(), seq, |_| false);
        }
    }

    /// Memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> u64 {
        let rows = weight::table::<u64, u64>(self.rows.capacity());
        rows + weight::table::<DocId, WalSeq>(self.gone.capacity()) + self.gone_id_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn id_index_matches_a_reference_map_under_puts_deletes_and_flushes() {
        let (mut places, mut expected) = (IdIndex::default(), BTreeMap::new());
        let mut rows: Vec<DocId> = Vec::new();
        for step in 0..4_000_u64 {
            let id = match step * step % 97 {
                n if n % 2 == 0 => DocId::Uint(n),
                n => DocId::String(format!("document {n}").into()),
            };
            let has = |row: u64| rows.get(row as usize) == Some(&id);
            assert_eq!(places.find(id.as_id_ref(), has), expected.get(&id).copied());
            let row_before = match expected.get(&id) {
                Some(IdLocation::Row(row)) => Some(*row),
                _ => None,
            };
            if step % 3 == 0 {
                let before = places.put_gone(id.as_id_ref(), WalSeq(step), has);
                assert_eq!(before, row_before);
                expected.insert(id, IdLocation::Gone(WalSeq(step)));
            } else {
                let row = rows.len() as u64;
                assert_eq!(places.put_row(id.as_id_ref(), row, has), row_before);
                expected.insert(id.clone(), IdLocation::Row(row));
                rows.push(id);
            }
            if step % 1_000 == 999 {
                places.forget(WalSeq(step - 20));
                expected
                    .retain(|_, place| matches!(place, IdLocation::Gone(seq) if seq.0 > step - 20));
            }
        }
        assert!(places.memory_bytes() > 0);
        places.forget(WalSeq(4_000));
        assert_eq!(places.memory_bytes(), 0);
    }
}
