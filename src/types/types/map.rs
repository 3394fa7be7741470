//! Hash maps for per-row lookups, with a hasher optimised for short keys. The seed derives from the process's address
//! space layout; iteration order is never observable.

use foldhash::fast::RandomState;

/// A map whose keys come from clients' rows.
pub type RowMap<K, V> = std::collections::HashMap<K, V, RandomState>;

/// A set of such keys.
pub type RowSet<K> = std::collections::HashSet<K, RandomState>;
