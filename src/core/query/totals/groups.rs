//! The group table: hash lookup by key, and iteration in key order.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Accumulator;
use crate::types::RowMap;

/// The accumulators of a set of groups.
#[derive(Debug, Clone)]
pub(super) struct Groups {
    /// Accumulators per group.
    n_aggregates: usize,
    /// Offsets into `accumulators`, in key order.
    sorted_offsets: BTreeMap<Arc<[u8]>, usize>,
    /// The same mapping, hashed for the per-row lookup.
    hashed_offsets: RowMap<Arc<[u8]>, usize>,
    /// `n_aggregates` accumulators per group.
    accumulators: Vec<Accumulator>,
    /// Offsets freed by evicted groups.
    free_offsets: Vec<usize>,
    key_bytes: usize,
}

impl Groups {
    /// Creates an empty table with `n_aggregates` accumulators per group.
    pub(super) fn new(n_aggregates: usize) -> Self {
        Self {
            n_aggregates,
            sorted_offsets: BTreeMap::new(),
            hashed_offsets: RowMap::default(),
            accumulators: Vec::new(),
            free_offsets: Vec::new(),
            key_bytes: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.sorted_offsets.len()
    }

    /// Bytes of all keys.
    pub(super) fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut [Accumulator]> {
        let offset = *self.hashed_offsets.get(key)?;
        self.accumulators
            .get_mut(offset..offset + self.n_aggregates)
    }

    pub(super) fn last_key(&self) -> Option<&[u8]> {
        self.sorted_offsets.last_key_value().map(|(key, _)| &**key)
    }

    /// Inserts a new group with its accumulators.
    pub(super) fn insert(&mut self, key: Arc<[u8]>, initial: impl Iterator<Item = Accumulator>) {
        let offset = match self.free_offsets.pop() {
            Some(offset) => {
                let reused_accumulators = self
                    .accumulators
                    .iter_mut()
                    .skip(offset)
                    .take(self.n_aggregates);
                reused_accumulators
                    .zip(initial)
                    .for_each(|(accumulator, new)| *accumulator = new);
                offset
            }
            None => {
                let offset = self.accumulators.len();
                self.accumulators.extend(initial);
                offset
            }
        };
        self.key_bytes += key.len();
        self.sorted_offsets.insert(Arc::clone(&key), offset);
        self.hashed_offsets.insert(key, offset);
    }

    /// Evicts the group with the largest key.
    pub(super) fn pop_last(&mut self) {
        if let Some((key, offset)) = self.sorted_offsets.pop_last() {
            self.key_bytes -= key.len();
            self.hashed_offsets.remove(&key);
            self.free_offsets.push(offset);
        }
    }

    /// The groups by ascending key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<[u8]>, &[Accumulator])> {
        self.sorted_offsets.iter().filter_map(|(key, offset)| {
            Some((
                key,
                self.accumulators
                    .get(*offset..*offset + self.n_aggregates)?,
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(numbers: [u64; 2]) -> impl Iterator<Item = Accumulator> {
        numbers.into_iter().map(Accumulator::Count)
    }

    fn listed(groups: &Groups) -> Vec<(&[u8], Vec<Accumulator>)> {
        let groups = groups.iter();
        groups
            .map(|(key, numbers)| (&**key, numbers.to_vec()))
            .collect()
    }

    #[test]
    fn group_inserted_after_an_eviction_has_its_own_aggregates() {
        let mut groups = Groups::new(2);
        for (key, numbers) in [("b", [1, 2]), ("d", [3, 4]), ("c", [5, 6])] {
            groups.insert(key.as_bytes().into(), counts(numbers));
        }
        groups.pop_last();
        assert!(groups.get_mut(b"d").is_none());
        groups.insert(b"aa".as_slice().into(), counts([7, 8]));
        let expected: [(&[u8], [u64; 2]); 3] = [(b"aa", [7, 8]), (b"b", [1, 2]), (b"c", [5, 6])];
        let expected = expected.map(|(key, numbers)| (key, counts(numbers).collect()));
        assert_eq!(listed(&groups), expected);
        let found = groups.get_mut(b"aa").map(|numbers| numbers.to_vec());
        assert_eq!(found, Some(counts([7, 8]).collect()));
        assert_eq!((groups.len(), groups.key_bytes()), (3, 4));
        assert_eq!(groups.last_key(), Some(b"c".as_slice()));
    }
}
