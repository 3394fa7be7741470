//! Top-k selection in `O(k)` memory.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Maximum initial capacity; for a larger `k` the heap grows on demand.
const INITIAL_CAPACITY_MAX: usize = 1_024;

/// A ranking distance: `f32`, or `f64` if it may overflow `f32`.
pub trait Distance: Copy + std::fmt::Debug {
    /// Farther than any row.
    const INFINITY: Self;
    /// Nearer than any row.
    const NEG_INFINITY: Self;

    /// Turns `-0.0` into `0.0` and leaves every other number alone.
    #[must_use]
    fn positive_zero(self) -> Self;

    /// Compares two numbers, neither of them NaN.
    fn total_cmp(&self, other: &Self) -> Ordering;
}

macro_rules! distance {
    ($float:ty) => {
        impl Distance for $float {
            const INFINITY: Self = Self::INFINITY;
            const NEG_INFINITY: Self = Self::NEG_INFINITY;

            #[inline]
            fn positive_zero(self) -> Self {
                self + 0.0
            }

            #[inline]
            fn total_cmp(&self, other: &Self) -> Ordering {
                Self::total_cmp(self, other)
            }
        }
    };
}

distance!(f32);
distance!(f64);

/// Keeps the `k` smallest distances pushed; among equal distances the smaller tiebreaker wins.
///
/// The result is independent of insertion order, provided tiebreakers are distinct. `-0.0` counts as `0.0`. Distances are never
/// NaN (kernels return none). Memory is `O(k)`; a push is `O(log k)` at worst, and one comparison for most rows of a long scan.
#[derive(Debug, Clone)]
pub struct TopK<T, D = f32> {
    k: usize,
    /// A max-heap: the farthest candidate is on top.
    heap: BinaryHeap<Candidate<T, D>>,
}

impl<T: Ord, D: Distance> TopK<T, D> {
    /// Creates an empty collector for at most `k` pairs; `k` may be 0.
    pub fn new(k: usize) -> Self {
        Self {
            k,
            heap: BinaryHeap::with_capacity(k.min(INITIAL_CAPACITY_MAX)),
        }
    }

    /// Offers a pair; returns whether it is among the `k` nearest so far.
    pub fn push(&mut self, distance: D, tiebreaker: T) -> bool {
        let candidate = Candidate {
            distance: distance.positive_zero(),
            tiebreaker,
        };
        if self.heap.len() < self.k {
            self.heap.push(candidate);
            return true;
        }
        match self.heap.peek_mut() {
            Some(mut farthest) if candidate < *farthest => {
                *farthest = candidate;
                true
            }
            _ => false,
        }
    }

    /// Returns the distance beyond which nothing can enter any more; infinity while there is room.
    ///
    /// A pair at exactly this distance may still win on its tiebreaker. With `k = 0` it is negative infinity.
    pub fn threshold(&self) -> D {
        if !self.is_full() {
            return D::INFINITY;
        }
        self.heap
            .peek()
            .map_or(D::NEG_INFINITY, |farthest| farthest.distance)
    }

    /// The maximum number of pairs kept.
    pub fn k(&self) -> usize {
        self.k
    }

    /// Whether there is no room left.
    pub fn is_full(&self) -> bool {
        self.heap.len() >= self.k
    }

    /// Pushes all pairs of another collector.
    pub fn merge(&mut self, other: Self) {
        for candidate in other.heap {
            self.push(candidate.distance, candidate.tiebreaker);
        }
    }

    /// Returns the pairs, sorted by distance and then tiebreaker.
    pub fn into_sorted(self) -> Vec<(D, T)> {
        let candidates = self.heap.into_sorted_vec();
        candidates
            .into_iter()
            .map(|candidate| (candidate.distance, candidate.tiebreaker))
            .collect()
    }
}

#[derive(Debug, Clone)]
struct Candidate<T, D> {
    distance: D,
    tiebreaker: T,
}

impl<T: Ord, D: Distance> Ord for Candidate<T, D> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.distance
            .total_cmp(&other.distance)
            .then_with(|| self.tiebreaker.cmp(&other.tiebreaker))
    }
}

impl<T: Ord, D: Distance> PartialOrd for Candidate<T, D> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T: Ord, D: Distance> PartialEq for Candidate<T, D> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<T: Ord, D: Distance> Eq for Candidate<T, D> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::TopK;

    fn topk_of(k: usize, pairs: &[(f32, u64)]) -> TopK<u64> {
        let mut topk = TopK::new(k);
        for (distance, tiebreaker) in pairs {
            topk.push(*distance, *tiebreaker);
        }
        topk
    }

    #[test]
    fn topk_with_k_of_zero_keeps_no_candidates() {
        let mut topk = TopK::new(0);
        assert!(!topk.push(f32::NEG_INFINITY, 1_u64));
        assert_eq!(topk.threshold(), f32::NEG_INFINITY);
        assert!(topk.into_sorted().is_empty());
    }

    #[test]
    fn threshold_is_infinite_until_full_and_then_the_farthest_distance() {
        let mut topk = TopK::new(2);
        assert!(topk.push(3.0, 1_u64));
        assert_eq!(topk.threshold(), f32::INFINITY);
        assert!(!topk.is_full());
        assert!(topk.push(f32::INFINITY, 2));
        assert_eq!(topk.threshold(), f32::INFINITY);
        assert!(topk.is_full());
        assert!(topk.push(1.0, 3));
        assert_eq!(topk.threshold(), 3.0);
        assert!(!topk.push(3.0, 4));
        assert!(topk.push(3.0, 0));
    }

    #[test]
    fn positive_and_negative_zero_distances_sort_by_tie_breaker() {
        let topk = topk_of(3, &[(0.0, 4), (-0.0, 3), (0.0, 2), (-0.0, 1)]);
        let sorted = topk.into_sorted();
        assert_eq!(sorted, [(0.0, 1), (0.0, 2), (0.0, 3)]);
        assert!(
            sorted
                .iter()
                .all(|(distance, _)| distance.is_sign_positive())
        );
    }

    proptest! {
        #[test]
        fn topk_of_any_candidates_equals_the_first_k_after_sorting(
            // Few distinct distances, so that ties decide often.
            distances in proptest::collection::vec(
                prop_oneof![(-4_i8..4).prop_map(f32::from), Just(-0.0), Just(f32::INFINITY)],
                0..200,
            ),
            k in 0_usize..40,
            cut in 0_usize..200,
        ) {
            let ties = (0..).map(|ordinal: u64| ordinal.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let pairs: Vec<(f32, u64)> = distances.into_iter().zip(ties).collect();
            let mut expected: Vec<_> = pairs.iter().map(|(d, tiebreaker)| (*d + 0.0, *tiebreaker)).collect();
            expected.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
            expected.truncate(k);
            prop_assert_eq!(&topk_of(k, &pairs).into_sorted(), &expected);

            let (left, right) = pairs.split_at(cut.min(pairs.len()));
            let mut merged_topk = topk_of(k, left);
            merged_topk.merge(topk_of(k, right));
            prop_assert_eq!(&merged_topk.into_sorted(), &expected);
        }
    }
}
