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
    Deleted(WalSeq),
}

/// A row's id hash and ordinal.
type RowEntry = (u64, u64);

#[derive(Debug, Default)]
pub(super) struct IdIndex {
    rows: HashTable<RowEntry>,
    tombstones: HashTable<(DocId, WalSeq)>,
    /// Heap bytes of the ids in `tombstones`.
    tombstone_id_bytes: u64,
    hasher: RandomState,
}

impl IdIndex {
    /// Looks up an id; `row_has_id` checks whether the row at an ordinal has that id.
    pub(super) fn find(
        &self,
        id: IdRef<'_>,
        row_has_id: impl Fn(u64) -> bool,
    ) -> Option<IdLocation> {
        let hash = self.hasher.hash_one(id);
        let is_match = |entry: &RowEntry| entry.0 == hash && row_has_id(entry.1);
        if let Some((_, row)) = self.rows.find(hash, is_match) {
            return Some(IdLocation::Row(*row));
        }
        let tombstone = self
            .tombstones
            .find(hash, |tombstone| tombstone.0.as_id_ref() == id);
        tombstone.map(|(_, seq)| IdLocation::Deleted(*seq))
    }

    /// Maps an id to `row` and returns its previous row. `row_has_id` is as in `find`.
    pub(super) fn put_row(
        &mut self,
        id: IdRef<'_>,
        row: u64,
        row_has_id: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let hash = self.hasher.hash_one(id);
        if let Ok(tombstone) = self
            .tombstones
            .find_entry(hash, |tombstone| tombstone.0.as_id_ref() == id)
        {
            self.tombstone_id_bytes -= weight::id(&tombstone.remove().0.0);
        }
        let is_match = |entry: &RowEntry| entry.0 == hash && row_has_id(entry.1);
        match self.rows.entry(hash, is_match, |entry| entry.0) {
            Entry::Occupied(mut entry) => Some(std::mem::replace(entry.get_mut(), (hash, row)).1),
            Entry::Vacant(vacant) => {
                vacant.insert((hash, row));
                None
            }
        }
    }

    /// Records a tombstone and returns the id's previous row. `row_has_id` is as in `find`.
    pub(super) fn put_tombstone(
        &mut self,
        id: IdRef<'_>,
        seq: WalSeq,
        row_has_id: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let hash = self.hasher.hash_one(id);
        let is_match = |entry: &RowEntry| entry.0 == hash && row_has_id(entry.1);
        let previous_row = self.rows.find_entry(hash, is_match).ok();
        let previous_row = previous_row.map(|entry| entry.remove().0.1);
        let has_same_id = |tombstone: &(DocId, WalSeq)| tombstone.0.as_id_ref() == id;
        let hasher = &self.hasher;
        let rehash = |tombstone: &(DocId, WalSeq)| hasher.hash_one(tombstone.0.as_id_ref());
        match self.tombstones.entry(hash, has_same_id, rehash) {
            Entry::Occupied(mut tombstone) => tombstone.get_mut().1 = seq,
            Entry::Vacant(vacant) => {
                let id = DocId::from(id);
                self.tombstone_id_bytes += weight::id(&id);
                vacant.insert((id, seq));
            }
        }
        previous_row
    }

    /// Removes all rows, and the tombstones up to `up_to`.
    pub(super) fn forget(&mut self, up_to: WalSeq) {
        let old_index = std::mem::take(self);
        for (id, seq) in old_index
            .tombstones
            .into_iter()
            .filter(|(_, seq)| *seq > up_to)
        {
            self.put_tombstone(id.as_id_ref(), seq, |_| false);
        }
    }

    /// Memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> u64 {
        let rows = weight::table_bytes::<u64, u64>(self.rows.capacity());
        rows + weight::table_bytes::<DocId, WalSeq>(self.tombstones.capacity())
            + self.tombstone_id_bytes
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
            let row_has_id = |row: u64| rows.get(row as usize) == Some(&id);
            assert_eq!(
                places.find(id.as_id_ref(), row_has_id),
                expected.get(&id).copied()
            );
            let row_before = match expected.get(&id) {
                Some(IdLocation::Row(row)) => Some(*row),
                _ => None,
            };
            if step % 3 == 0 {
                let before = places.put_tombstone(id.as_id_ref(), WalSeq(step), row_has_id);
                assert_eq!(before, row_before);
                expected.insert(id, IdLocation::Deleted(WalSeq(step)));
            } else {
                let row = rows.len() as u64;
                assert_eq!(places.put_row(id.as_id_ref(), row, row_has_id), row_before);
                expected.insert(id.clone(), IdLocation::Row(row));
                rows.push(id);
            }
            if step % 1_000 == 999 {
                places.forget(WalSeq(step - 20));
                expected.retain(
                    |_, place| matches!(place, IdLocation::Deleted(seq) if seq.0 > step - 20),
                );
            }
        }
        assert!(places.memory_bytes() > 0);
        places.forget(WalSeq(4_000));
        assert_eq!(places.memory_bytes(), 0);
    }
}
