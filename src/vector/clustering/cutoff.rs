//! The k-th smallest of a stream of distances: the threshold of a top-k search.

use crate::TopK;

/// Distances per SIMD operation.
pub(crate) const LANES: usize = 4;
/// Largest `k` for a sorted array. An insertion rewrites all of it without a branch, which beats the mispredictions of a heap.
const SORTED_MAX: usize = 256;

/// The k-th smallest distance so far.
#[derive(Debug)]
pub(crate) struct Cutoff {
    k: usize,
    value: f32,
    smallest: Storage,
}

#[derive(Debug)]
enum Storage {
    /// Sorted in column-major order from the last row up, so each row holds the predecessors of the one before it.
    Array(Vec<[f32; LANES]>),
    Heap(TopK<()>),
}

impl Cutoff {
    /// Creates an empty cutoff. Its value is infinity, or negative infinity if `k` is 0.
    pub(crate) fn new(k: usize) -> Self {
        let smallest = match k {
            1..=SORTED_MAX => {
                let rows = k.div_ceil(LANES);
                let mut array = vec![[f32::INFINITY; LANES]; rows];
                // Padding comes first, so that the k-th distance ends the first row.
                for position in 0..rows * LANES - k {
                    array[rows - 1 - position % rows][position / rows] = f32::NEG_INFINITY;
                }
                Storage::Array(array)
            }
            _ => Storage::Heap(TopK::new(k)),
        };
        let value = if k == 0 {
            f32::NEG_INFINITY
        } else {
            f32::INFINITY
        };
        Self { k, value, smallest }
    }

    pub(crate) fn k(&self) -> usize {
        self.k
    }

    /// The k-th smallest distance; infinite until there are `k`.
    #[inline]
    pub(crate) fn value(&self) -> f32 {
        self.value
    }

    #[inline]
    pub(crate) fn push(&mut self, distance: f32) {
        self.value = match &mut self.smallest {
            Storage::Array(rows) => insert(rows, distance),
            Storage::Heap(heap) => {
                heap.push(distance, ());
                heap.threshold()
            }
        };
    }
}

/// Finds the k-th smallest distance in registers, for k = `ROWS * LANES`; infinite if there are fewer.
#[inline]
pub(crate) fn kth_smallest<const ROWS: usize>(distances: &[f32]) -> f32 {
    let mut rows = [[f32::INFINITY; LANES]; ROWS];
    distances
        .iter()
        .fold(f32::INFINITY, |_, distance| insert(&mut rows, *distance))
}

/// Inserts a distance, drops the largest, and returns the largest that is left.
#[inline]
fn insert(rows: &mut [[f32; LANES]], distance: f32) -> f32 {
    let updated = |value: f32, predecessor: f32| {
        let larger = if predecessor > distance {
            predecessor
        } else {
            distance
        };
        if larger < value { larger } else { value }
    };
    let [a, b, c, _] = rows[0];
    let last_predecessors = [f32::NEG_INFINITY, a, b, c];
    // Flat and forwards: the compiler makes a loop over rows, or one that goes backwards, several times slower.
    let values = rows.as_flattened_mut();
    for index in LANES..values.len() {
        values[index - LANES] = updated(values[index - LANES], values[index]);
    }
    let last_row = &mut rows[rows.len() - 1];
    *last_row = std::array::from_fn(|lane| updated(last_row[lane], last_predecessors[lane]));
    rows[0][LANES - 1]
}

/// A distance and a number in one integer, which sorts by distance first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SortKey(i64);

impl SortKey {
    #[inline]
    pub(crate) fn new(distance: f32, number: u32) -> Self {
        Self(
            i64::from(order_preserving_bits(distance.to_bits().cast_signed())) << 32
                | i64::from(number),
        )
    }

    #[inline]
    pub(crate) fn distance(self) -> f32 {
        f32::from_bits(order_preserving_bits((self.0 >> 32) as i32).cast_unsigned())
    }

    #[inline]
    pub(crate) fn number(self) -> u32 {
        self.0 as u32
    }

    /// The integer, with the distance in its upper half.
    #[inline]
    pub(super) fn bits(self) -> i64 {
        self.0
    }
}

/// Moves the keys that pass a test to the front, without a branch, and counts them.
#[inline]
pub(crate) fn partition(keys: &mut [SortKey], test: impl Fn(SortKey) -> bool) -> usize {
    let mut count = 0;
    for index in 0..keys.len() {
        let is_match = test(keys[index]);
        keys.swap(count, index);
        count += usize::from(is_match);
    }
    count
}

/// Maps the bits of a float to an integer of the same order, and back.
#[inline]
pub(crate) fn order_preserving_bits(bits: i32) -> i32 {
    bits ^ ((bits >> 31).cast_unsigned() >> 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::{Cutoff, SORTED_MAX, SortKey};
    use crate::kernel::tests::Numbers;

    #[test]
    fn cutoff_is_the_kth_smallest_distance_after_every_push() {
        let distances = [Numbers(1).take(250), Numbers(1).take(100)].concat();
        for k in (1..=13).chain([100, SORTED_MAX, SORTED_MAX + 1]) {
            let (mut cutoff, mut sorted_distances) = (Cutoff::new(k), Vec::new());
            for distance in &distances {
                cutoff.push(*distance);
                sorted_distances.insert(
                    sorted_distances
                        .partition_point(|earlier_distance| earlier_distance < distance),
                    *distance,
                );
                assert_eq!(
                    cutoff.value(),
                    *sorted_distances.get(k - 1).unwrap_or(&f32::INFINITY),
                    "k = {k}"
                );
            }
        }
    }

    #[test]
    fn sort_keys_order_by_distance_then_index_and_round_trip_both() {
        let pairs = [
            (f32::NEG_INFINITY, 9),
            (-2.0, 1),
            (-2.0, u32::MAX),
            (-1.0, 0),
            (0.0, 5),
            (3.5, 2),
        ];
        let keys = pairs.map(|(distance, number)| SortKey::new(distance, number));
        assert!(keys.is_sorted());
        assert_eq!(keys.map(|key| (key.distance(), key.number())), pairs);
    }
}
