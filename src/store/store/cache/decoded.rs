//! A size-bounded LRU cache of values derived from files, such as footers and filter results.

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use crate::types::lock::Mutex;

/// Decoded values, keyed by object path. A path's content never changes.
pub struct ValueCache {
    capacity_bytes: u64,
    /// A lower capacity, while memory is short.
    ceiling_bytes: AtomicU64,
    /// Logical clock: table accesses get even times, shortcut hits the odd times in between.
    clock: AtomicU64,
    table: Mutex<Table>,
}

/// Eviction class of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// Evicted before any other, however recently it was used.
    Low,
    /// Evicted by recency.
    Normal,
}

/// Weak references to one owner's cached values, by type and number. A hit needs neither a key nor the table lock.
/// Eviction invalidates the reference.
#[derive(Debug, Default)]
pub struct Shortcuts(Mutex<Vec<Shortcut>>);

#[derive(Debug)]
struct Shortcut {
    name: (TypeId, u32),
    entry: Weak<Entry>,
}

#[derive(Default)]
struct Table {
    used_bytes: u64,
    /// Entries, with their timestamps in `eviction_order`.
    values: BTreeMap<Arc<str>, (Arc<Entry>, u64)>,
    /// Eviction order, updated lazily: an entry hit since it was queued is requeued when it reaches the front.
    eviction_order: BTreeSet<(Priority, u64, Arc<str>)>,
}

struct Entry {
    value: Arc<dyn Any + Send + Sync>,
    bytes: u64,
    priority: Priority,
    used_at: AtomicU64,
}

impl Entry {
    fn hit<T: Any + Send + Sync>(&self, now: u64) -> Option<Arc<T>> {
        self.used_at.store(now, Ordering::Relaxed);
        Arc::clone(&self.value).downcast().ok()
    }
}

impl ValueCache {
    /// Creates an empty cache of this capacity.
    pub fn new(capacity_bytes: u64) -> Self {
        Self {
            capacity_bytes,
            ceiling_bytes: AtomicU64::new(u64::MAX),
            clock: AtomicU64::new(0),
            table: Mutex::default(),
        }
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(2, Ordering::Relaxed) + 2
    }

    /// Returns the value at `path`, if it is cached and a `T`, and marks it as used.
    pub fn get<T: Any + Send + Sync>(&self, path: &str) -> Option<Arc<T>> {
        self.table.lock().values.get(path)?.0.hit(self.tick())
    }

    pub(super) fn take<T: Any + Send + Sync>(&self, path: &str) -> Option<Arc<T>> {
        let entry = self.table.lock().remove(path)?;
        Arc::clone(&entry.value).downcast().ok()
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.table.lock().values.contains_key(path)
    }

    /// Looks up a value by shortcut, falling back to its path and recording a shortcut.
    pub(super) fn get_by<T: Any + Send + Sync>(
        &self,
        (shortcuts, number): (&Shortcuts, u32),
        path: impl FnOnce() -> Arc<str>,
    ) -> Option<Arc<T>> {
        let (mut shortcuts, name) = (shortcuts.0.lock(), (TypeId::of::<T>(), number));
        let shortcut = shortcuts.iter().find(|shortcut| shortcut.name == name);
        if let Some(entry) = shortcut.and_then(|shortcut| shortcut.entry.upgrade()) {
            return entry.hit(self.clock.load(Ordering::Relaxed) + 1);
        }
        let (path, table) = (path(), self.table.lock());
        let (entry, _) = table.values.get(&path)?;
        shortcuts.retain(|shortcut| shortcut.name != name);
        shortcuts.push(Shortcut {
            name,
            entry: Arc::downgrade(entry),
        });
        entry.hit(self.tick())
    }

    /// Inserts a value of size `bytes`. The newest value stays even if it exceeds the capacity; otherwise every use
    /// would reread it.
    pub fn insert<T: Any + Send + Sync>(&self, path: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.insert_with(Priority::Normal, path, value, bytes);
    }

    /// Like `insert`, but admits a low-priority value only if that evicts nothing.
    pub(super) fn insert_with<T: Any + Send + Sync>(
        &self,
        priority: Priority,
        path: &Arc<str>,
        value: Arc<T>,
        bytes: u64,
    ) {
        let mut table = self.table.lock();
        table.remove(path);
        if priority == Priority::Low && table.used_bytes + bytes > self.capacity_bytes() {
            return;
        }
        table.make_room(bytes, self.capacity_bytes());
        let used_at = AtomicU64::new(self.tick());
        table.add(
            Arc::clone(path),
            Arc::new(Entry {
                value,
                bytes,
                priority,
                used_at,
            }),
        );
    }

    /// Evicts values under the prefix `path`, except those matching `should_keep`.
    pub fn remove_below(&self, path: &str, should_keep: impl Fn(&str) -> bool) {
        let mut table = self.table.lock();
        let table = &mut *table;
        let paths = table
            .values
            .range::<str, _>((Bound::Included(path), Bound::Unbounded));
        let paths = paths.take_while(|(key, _)| key.starts_with(path));
        let paths = paths.filter(|(key, _)| !should_keep(key));
        let paths: Vec<Arc<str>> = paths.map(|(key, _)| Arc::clone(key)).collect();
        for path in paths {
            table.remove(&path);
        }
    }

    /// Lowers the capacity to `bytes`, until the next call.
    pub(super) fn set_ceiling(&self, bytes: u64) {
        self.ceiling_bytes.store(bytes, Ordering::Relaxed);
        self.table.lock().make_room(0, bytes);
    }

    /// The capacity, bytes.
    pub fn capacity_bytes(&self) -> u64 {
        self.capacity_bytes
            .min(self.ceiling_bytes.load(Ordering::Relaxed))
    }

    /// The total size of the cached values, bytes.
    pub fn used_bytes(&self) -> u64 {
        self.table.lock().used_bytes
    }
}

impl Table {
    /// Evicts until `bytes` more fit, or nothing is left.
    fn make_room(&mut self, bytes: u64, capacity_bytes: u64) {
        while self.used_bytes + bytes > capacity_bytes {
            let Some((_, queued_at, oldest_key)) = self.eviction_order.first().cloned() else {
                break;
            };
            let is_used = |entry: &Arc<Entry>| entry.used_at.load(Ordering::Relaxed) > queued_at;
            if let Some(entry) = self.remove(&oldest_key).filter(is_used) {
                self.add(oldest_key, entry);
            }
        }
    }

    fn add(&mut self, path: Arc<str>, entry: Arc<Entry>) {
        let queued_at = entry.used_at.load(Ordering::Relaxed);
        self.used_bytes += entry.bytes;
        self.eviction_order
            .insert((entry.priority, queued_at, Arc::clone(&path)));
        self.values.insert(path, (entry, queued_at));
    }

    fn remove(&mut self, path: &str) -> Option<Arc<Entry>> {
        let (path, (entry, queued_at)) = self.values.remove_entry(path)?;
        self.eviction_order
            .remove(&(entry.priority, queued_at, path));
        self.used_bytes -= entry.bytes;
        Some(entry)
    }
}

impl fmt::Debug for ValueCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueCache")
            .field("used_bytes", &self.used_bytes())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(n: u32) -> Arc<str> {
        format!("{n}.idx").into()
    }

    #[test]
    fn insert_over_capacity_evicts_the_least_recently_used() {
        let cache = ValueCache::new(30);
        for n in 0..3 {
            cache.insert(&path(n), Arc::new(n), 10);
        }
        assert_eq!(cache.get::<u32>("0.idx").as_deref(), Some(&0));
        cache.insert(&path(3), Arc::new(3_u32), 10);
        let kept_keys = (0..4).filter(|n| cache.get::<u32>(&path(*n)).is_some());
        assert_eq!(kept_keys.collect::<Vec<_>>(), [0, 2, 3]);
        assert_eq!(cache.used_bytes(), 30);
        cache.insert(&path(2), Arc::new(22_u32), 12);
        assert_eq!(cache.get::<u32>("2.idx").as_deref(), Some(&22));
        assert_eq!(cache.used_bytes(), 22, "two, of which one was replaced");
    }

    #[test]
    fn oversized_value_evicts_all_others_and_stays_until_the_next_insert() {
        let cache = ValueCache::new(30);
        cache.insert(&path(0), Arc::new(0_u32), 10);
        cache.insert(&path(1), Arc::new(1_u32), 100);
        assert!(cache.get::<u32>("0.idx").is_none());
        assert!(cache.get::<u32>("1.idx").is_some());
        cache.insert(&path(2), Arc::new(2_u32), 10);
        assert!(cache.get::<u32>("1.idx").is_none());
        assert_eq!(cache.used_bytes(), 10);
    }

    #[test]
    fn shortcut_skips_the_path_lookup_refreshes_lru_and_expires_with_its_value() {
        let (cache, shortcuts) = (ValueCache::new(20), Shortcuts::default());
        let get = || {
            cache
                .get_by::<u32>((&shortcuts, 0), || path(0))
                .map(|value| *value)
        };
        cache.insert(&path(0), Arc::new(5_u32), 10);
        assert_eq!(get(), Some(5));
        cache.insert(&path(1), Arc::new(1_u32), 10);
        let cached_value = cache.get_by::<u32>((&shortcuts, 0), || panic!("no path is needed"));
        cache.insert(&path(2), Arc::new(2_u32), 10);
        assert_eq!((get(), cache.get::<u32>("1.idx")), (Some(5), None));
        cache.insert(&path(0), Arc::new(6_u32), 10);
        assert_eq!((get(), cached_value.as_deref()), (Some(6), Some(&5)));
        cache.remove_below("0", |_| false);
        assert_eq!(get(), None);
    }

    #[test]
    fn value_of_low_priority_evicts_nothing_and_is_evicted_first() {
        let cache = ValueCache::new(20);
        let kept_keys = || {
            (0..4)
                .filter(|n| cache.get::<u32>(&path(*n)).is_some())
                .collect::<Vec<_>>()
        };
        cache.insert(&path(0), Arc::new(0_u32), 10);
        cache.insert_with(Priority::Low, &path(1), Arc::new(1_u32), 10);
        cache.insert_with(Priority::Low, &path(2), Arc::new(2_u32), 10);
        assert_eq!(kept_keys(), [0, 1]);
        cache.insert(&path(3), Arc::new(3_u32), 10);
        assert_eq!(kept_keys(), [0, 3]);
    }

    #[test]
    fn get_with_the_wrong_value_type_returns_none() {
        let cache = ValueCache::new(30);
        cache.insert(&path(0), Arc::new(0_u32), 10);
        assert!(cache.get::<u64>("0.idx").is_none());
    }
}
