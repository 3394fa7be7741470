//! Selection and sorting of a few hundred keys, by counting.
//!
//! Counting compares far more than quicksort does, but in wide registers, without a branch, and in a few lines of code. A query
//! runs each of them once or twice, from cold caches and with an untrained branch predictor.

use super::cutoff::{SortKey, order_preserving_bits};
use crate::kernel;

/// Most keys that are sorted by counting, which is quadratic.
const COUNTED_KEYS_MAX: usize = 256;
/// Keys are padded to a multiple of this, so that counting has no remainder loop.
const STEP_KEYS: usize = 32;

/// The `count`-th smallest value, counting from 1.
///
/// # Panics
/// If `count` is 0 or there are fewer values.
pub(crate) fn nth_smallest(values: Vec<f32>, count: usize) -> f32 {
    assert!((1..=values.len()).contains(&count), "a count in range");
    let key = kernel::vectorized(
        #[inline(always)]
        || {
            let mut values = values;
            let keys: &mut [i32] = bytemuck::cast_slice_mut(&mut values);
            let (mut low, mut high) = (i32::MAX, i32::MIN);
            for key in keys.iter_mut() {
                *key = order_preserving_bits(*key);
                (low, high) = (low.min(*key), high.max(*key));
            }
            let limit = bisect(
                (low.into(), high.into()),
                count,
                #[inline(always)]
                |limit| count_true(keys.iter().map(|key| *key <= limit as i32)) as usize,
            ) as i32;
            // The distance below the limit wraps around for keys above it.
            let gaps = keys
                .iter()
                .map(|key| limit.wrapping_sub(*key).cast_unsigned());
            limit.wrapping_sub_unsigned(gaps.fold(u32::MAX, u32::min))
        },
    );
    f32::from_bits(order_preserving_bits(key).cast_unsigned())
}

/// Removes the `count` smallest of distinct keys, or all, and returns them. Both lists keep their order.
pub(crate) fn take_smallest(keys: &mut Vec<SortKey>, count: usize) -> Vec<SortKey> {
    if count >= keys.len() {
        return std::mem::take(keys);
    }
    if count == 0 {
        return Vec::new();
    }
    let limit = kernel::vectorized(
        #[inline(always)]
        || {
            let bits = || keys.iter().map(|key| key.bits());
            let range = (
                bits().fold(i64::MAX, i64::min),
                bits().fold(i64::MIN, i64::max),
            );
            bisect(
                range,
                count,
                #[inline(always)]
                |limit| bits().map(|key| usize::from(key <= limit)).sum(),
            )
        },
    );
    // Each key is written to both lists, and stays in one.
    let (mut smallest, mut n_taken) = (vec![keys[0]; count + 1], 0);
    for position in 0..keys.len() {
        let key = keys[position];
        smallest[n_taken] = key;
        keys[position - n_taken] = key;
        n_taken += usize::from(key.bits() <= limit);
    }
    smallest.truncate(count);
    keys.truncate(keys.len() - count);
    smallest
}

/// With `sum` or `count`, a build with overflow checks would compare one key at a time.
#[inline(always)]
fn count_true(flags: impl Iterator<Item = bool>) -> u32 {
    flags.fold(0, |count, flag| count.wrapping_add(flag.into()))
}

/// A limit within a range that `count` keys do not exceed; if ties allow none, the least that more do not exceed.
#[inline(always)]
fn bisect(
    (mut low, mut high): (i64, i64),
    count: usize,
    count_at_most: impl Fn(i64) -> usize,
) -> i64 {
    while low < high {
        let middle = low.saturating_add_unsigned(high.abs_diff(low) / 2);
        let n_within = count_at_most(middle);
        if n_within == count {
            return middle;
        }
        (low, high) =
            std::hint::select_unpredictable(n_within < count, (middle + 1, high), (low, middle));
    }
    low
}

/// Sorts keys whose numbers ascend.
pub(crate) fn sorted(mut keys: Vec<SortKey>) -> Vec<SortKey> {
    if keys.len() > COUNTED_KEYS_MAX {
        keys.sort_unstable();
        return keys;
    }
    let mut distances = [i32::MAX; COUNTED_KEYS_MAX];
    for (distance, key) in distances.iter_mut().zip(&keys) {
        *distance = (key.bits() >> 32) as i32;
    }
    let mut ranks = [0_u32; COUNTED_KEYS_MAX];
    kernel::vectorized(
        #[inline(always)]
        || {
            let distances = &distances[..keys.len().next_multiple_of(STEP_KEYS)];
            for (rank, distance) in ranks[..keys.len()].iter_mut().zip(distances) {
                *rank = count_true(distances.iter().map(|other| other < distance));
            }
        },
    );
    // Equal distances have one rank, and follow each other in the order of their numbers.
    let (mut sorted_keys, mut n_placed) = (keys.clone(), [0_u16; COUNTED_KEYS_MAX]);
    for (key, rank) in keys.iter().zip(&ranks) {
        let rank = *rank as usize;
        sorted_keys[rank + usize::from(n_placed[rank])] = *key;
        n_placed[rank] += 1;
    }
    sorted_keys
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Lists with many ties, with none, and with every kind of number.
    fn distances() -> impl Strategy<Value = Vec<f32>> {
        let list =
            |values: BoxedStrategy<f32>| prop::collection::vec(values, 1..2 * COUNTED_KEYS_MAX);
        let special = prop::sample::select(vec![f32::NAN, -f32::NAN, f32::INFINITY, -0.0, 0.0]);
        prop_oneof![
            list((-2..3_i8).prop_map(f32::from).boxed()),
            list((0.5..2.0_f32).boxed()),
            list(prop_oneof![any::<u32>().prop_map(f32::from_bits), special].boxed()),
        ]
    }

    fn keys(distances: &[f32]) -> Vec<SortKey> {
        let numbered = distances.iter().zip(0..);
        numbered
            .map(|(distance, number)| SortKey::new(*distance, number))
            .collect()
    }

    proptest! {
        #[test]
        fn nth_smallest_is_the_value_at_that_place_of_a_sort(values in distances(), place: prop::sample::Index) {
            let place = place.index(values.len());
            let mut in_order = values.clone();
            in_order.sort_by(f32::total_cmp);
            prop_assert_eq!(nth_smallest(values, place + 1).to_bits(), in_order[place].to_bits());
        }

        #[test]
        fn taking_the_smallest_keys_keeps_the_order_of_both_lists(values in distances(), count: prop::sample::Index) {
            let (mut rest, count) = (keys(&values), count.index(values.len() + 2));
            let mut in_order = rest.clone();
            in_order.sort();
            in_order.truncate(count);
            let expected: (Vec<_>, Vec<_>) = rest.iter().partition(|key| in_order.binary_search(key).is_ok());
            prop_assert_eq!((take_smallest(&mut rest, count), rest), expected);
        }

        #[test]
        fn sort_by_counting_agrees_with_a_sort_by_comparison(values in distances()) {
            let mut in_order = keys(&values);
            in_order.sort();
            prop_assert_eq!(sorted(keys(&values)), in_order);
        }
    }
}
