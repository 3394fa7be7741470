//! Partial indexes over the matches of recurring filters.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::filter::RowMask;

/// Maximum filters tracked.
const FILTERS_MAX: usize = 64;
/// Cap on an index's eviction count.
const EVICTIONS_MAX: u32 = 10;
/// Rows of index build cost that each search with the filter amortizes.
const BUILD_ROWS_PER_SEARCH: usize = 250;

/// A filter's matches per segment: the member position and a mask. The masks keep their pointer identity as long as the filter
/// and the live rows are unchanged.
pub(in crate::read) type Masks = Vec<(usize, Arc<RowMask>)>;

/// The filters used on a joined index, most recent first, and their partial indexes.
#[derive(Debug)]
pub(in crate::read) struct PartialIndexes<I>(Mutex<VecDeque<Entry<I>>>);

impl<I> Default for PartialIndexes<I> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

#[derive(Debug)]
struct Entry<I> {
    masks: Vec<(usize, Weak<RowMask>)>,
    /// Searches with this filter.
    searches: usize,
    /// Evictions of its index. Each doubles the searches required for a rebuild, which prevents thrashing.
    evictions: u32,
    /// The index and its size in bytes; `None` until it is worth building.
    index: Option<(Arc<I>, u64)>,
}

/// The outcome of looking up a filter's index.
#[derive(Debug)]
pub(in crate::read) enum IndexLookup<I> {
    Nothing,
    /// No index yet, but one has become worth building. Returned only once.
    Due,
    Index(Arc<I>),
}

impl<I> PartialIndexes<I> {
    /// Looks up the index of a filter that matches `rows` rows, and counts the search.
    pub(in crate::read) fn find(&self, masks: &Masks, rows: usize) -> IndexLookup<I> {
        let mut entries = self.0.lock();
        let known = entries.iter().position(|entry| entry.is_of(masks));
        let entry = known.and_then(|at| entries.remove(at));
        let mut entry = entry.unwrap_or_else(|| Entry::new(masks));
        entry.searches += 1;
        let found = match &entry.index {
            Some((index, _)) => IndexLookup::Index(Arc::clone(index)),
            None if entry.searches == (2 + rows / BUILD_ROWS_PER_SEARCH) << entry.evictions => {
                IndexLookup::Due
            }
            None => IndexLookup::Nothing,
        };
        entries.push_front(entry);
        entries.truncate(FILTERS_MAX);
        found
    }

    /// Caches a filter's index of size `bytes`, evicting the least recently used ones to stay within `most_bytes`.
    pub(in crate::read) fn keep(&self, masks: &Masks, index: I, bytes: u64, most_bytes: u64) {
        let mut entries = self.0.lock();
        let known = entries.iter().position(|entry| entry.is_of(masks));
        let known = known.and_then(|at| entries.remove(at));
        entries.push_front(Entry {
            index: Some((Arc::new(index), bytes)),
            ..known.unwrap_or_else(|| Entry::new(masks))
        });
        let mut n_bytes = 0;
        for entry in entries.iter_mut() {
            n_bytes += entry.index.as_ref().map_or(0, |(_, bytes)| *bytes);
            if n_bytes > most_bytes {
                entry.evict();
            }
        }
    }

    /// Forgets an index that the cache has evicted, so that it can become due again.
    pub(in crate::read) fn evict(&self, masks: &Masks) {
        if let Some(entry) = self.0.lock().iter_mut().find(|entry| entry.is_of(masks)) {
            entry.evict();
        }
    }
}

impl<I> Entry<I> {
    fn evict(&mut self) {
        if self.index.take().is_some() {
            self.searches = 0;
            self.evictions = EVICTIONS_MAX.min(self.evictions + 1);
        }
    }

    fn new(masks: &Masks) -> Self {
        let masks = masks.iter();
        Self {
            masks: masks
                .map(|(member, mask)| (*member, Arc::downgrade(mask)))
                .collect(),
            searches: 0,
            evictions: 0,
            index: None,
        }
    }

    fn is_of(&self, masks: &Masks) -> bool {
        let mut pairs = self.masks.iter().zip(masks);
        self.masks.len() == masks.len()
            && pairs.all(|((a, known), (b, mask))| a == b && known.as_ptr() == Arc::as_ptr(mask))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masks(n: usize) -> Masks {
        (0..2)
            .map(|member| (member, Arc::new(RowMask::all(n))))
            .collect()
    }

    #[test]
    fn partial_index_is_due_once_enough_searches_repay_its_build() {
        let (indexes, one, other) = (PartialIndexes::<u8>::default(), masks(3), masks(3));
        let due = |masks, rows| {
            let found =
                (1..100).position(|_| matches!(indexes.find(masks, rows), IndexLookup::Due));
            found.map(|at| at + 1)
        };
        assert_eq!(due(&one, 10), Some(2));
        assert_eq!(due(&other, 10 * BUILD_ROWS_PER_SEARCH), Some(12));
        assert_eq!(due(&one, 10), None, "said once");
    }

    #[test]
    fn each_eviction_doubles_the_searches_needed_for_a_rebuild() {
        let (indexes, filter) = (PartialIndexes::default(), masks(3));
        for expected in [2, 4, 8, 16] {
            let due = (1..100).find(|_| matches!(indexes.find(&filter, 10), IndexLookup::Due));
            assert_eq!(due, Some(expected));
            // By its own budget at first, then by the cache.
            indexes.keep(&filter, (), if expected < 8 { 11 } else { 1 }, 10);
            if expected >= 8 {
                indexes.evict(&filter);
            }
        }
    }

    #[test]
    fn least_recently_used_partial_index_is_evicted_over_budget() {
        let (indexes, one, other) = (PartialIndexes::default(), masks(3), masks(3));
        let found = |masks| match indexes.find(masks, 10) {
            IndexLookup::Index(index) => Some(*index),
            _ => None,
        };
        indexes.keep(&one, 1, 6, 10);
        indexes.keep(&other, 2, 4, 10);
        assert_eq!((found(&other), found(&one)), (Some(2), Some(1)));
        indexes.keep(&masks(3), 3, 1, 10);
        assert_eq!((found(&other), found(&one)), (None, Some(1)));
        // A filter that has no index yet keeps its search count.
        let next = masks(3);
        assert!(matches!(indexes.find(&next, 10), IndexLookup::Nothing));
        indexes.keep(&masks(3), 4, 11, 10);
        assert!(matches!(indexes.find(&next, 10), IndexLookup::Due));
        // Equal but distinct masks count as a different filter.
        assert_eq!(found(&masks(3)), None);
    }
}
