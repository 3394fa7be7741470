//! Memory estimates for the tail's bookkeeping, which counts towards its size limit.

use std::mem::size_of;

use arrow_array::{Array, ArrayRef};

use crate::types::DocId;

/// Size of an allocation, including the allocator's header and rounding.
fn allocation_bytes(bytes: usize) -> u64 {
    match bytes {
        0 => 0,
        _ => (bytes + size_of::<usize>()).next_multiple_of(16) as u64,
    }
}

/// Size of a hash table with the given capacity: a power-of-two number of buckets at a load factor of 7/8, each with a
/// control byte.
pub(super) fn table_bytes<K, V>(capacity: usize) -> u64 {
    if capacity == 0 {
        return 0;
    }
    let buckets = (capacity + capacity.div_ceil(7)).next_power_of_two();
    allocation_bytes(buckets * (size_of::<(K, V)>() + 1) + 16)
}

/// Heap size of an id.
pub(super) fn id(id: &DocId) -> u64 {
    match id {
        DocId::String(text) => allocation_bytes(text.len()),
        DocId::Uint(_) | DocId::Uuid(_) => 0,
    }
}

/// Size of an id column and its entry in the touched list.
pub(super) fn ids(ids: &ArrayRef) -> u64 {
    (ids.get_array_memory_size() + 2 * size_of::<(u64, ArrayRef)>()) as u64
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn hash_table_memory_estimate_is_one_to_three_times_its_entries() {
        for n in [1_usize, 3, 7, 8, 100, 1_000, 100_000] {
            let map: HashMap<u64, u64> = (0..n as u64).map(|key| (key, key)).collect();
            let counted = table_bytes::<u64, u64>(map.capacity());
            let least = 17 * n as u64;
            assert!(counted >= least, "{n}: {counted}");
            assert!(counted <= 3 * least + 128, "{n}: {counted}");
        }
        assert_eq!(table_bytes::<u64, u64>(0), 0);
    }

    #[test]
    fn id_memory_estimate_counts_heap_bytes_only_for_string_ids() {
        assert_eq!(id(&DocId::Uint(7)), 0);
        assert_eq!(id(&DocId::String("".into())), 0);
        assert!(id(&DocId::String("0123456789".into())) >= 10);
    }
}
