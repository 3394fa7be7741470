//! Order-independent float summation.

use serde::{Deserialize, Serialize};

/// Values from 2^900 up are scaled down and summed separately, to avoid intermediate overflow.
const LARGE_VALUE_MIN: f64 = f64::from_bits((900 + 1_023) << 52);
/// The scale factor, 2^-100, and its inverse.
const SCALE_DOWN: f64 = f64::from_bits((1_023 - 100) << 52);
const SCALE_UP: f64 = f64::from_bits((1_023 + 100) << 52);
/// A sticky bit, 2^-160: below one ULP of any value of at least 1 after scaling.
const STICKY_BIT: f64 = f64::from_bits((1_023 - 160) << 52);

/// An exact sum of finite floats, rounded once when read.
///
/// Segments and threads add in different orders; the same numbers must give the same sum. It keeps a few
/// floats that do not overlap (Shewchuk's expansion): rarely more than three.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExactSum {
    terms: Vec<f64>,
    large: Vec<f64>,
}

impl ExactSum {
    /// Adds a finite number.
    pub fn add(&mut self, value: f64) {
        if value.abs() < LARGE_VALUE_MIN {
            grow_expansion(&mut self.terms, value);
        } else {
            grow_expansion(&mut self.large, value * SCALE_DOWN);
        }
    }

    /// Adds everything another sum holds.
    pub fn merge(&mut self, other: &Self) {
        other
            .terms
            .iter()
            .for_each(|term| grow_expansion(&mut self.terms, *term));
        other
            .large
            .iter()
            .for_each(|term| grow_expansion(&mut self.large, *term));
    }

    /// The sum rounded to the nearest float; infinite on overflow.
    pub fn value(&self) -> f64 {
        if self.large.iter().all(|term| *term == 0.0) {
            // Normalize -0: not every read path preserves the sign of zero.
            return round_expansion(&self.terms) + 0.0;
        }
        // Values below 1 could lose bits when scaled down.
        let (mut small_terms, other_terms): (Vec<f64>, Vec<f64>) =
            self.terms.iter().partition(|term| term.abs() < 1.0);
        let mut scaled_terms = self.large.clone();
        other_terms
            .iter()
            .for_each(|term| grow_expansion(&mut scaled_terms, term * SCALE_DOWN));
        if scaled_terms
            .last()
            .is_none_or(|top| top.abs() < LARGE_VALUE_MIN * SCALE_DOWN)
        {
            // The large parts cancelled out, so the rest needs no scaling.
            scaled_terms
                .iter()
                .for_each(|term| grow_expansion(&mut small_terms, term * SCALE_UP));
            return round_expansion(&small_terms);
        }
        // Parts this small only break rounding ties, by their sign.
        let small_sum = round_expansion(&small_terms);
        if small_sum != 0.0 {
            grow_expansion(&mut scaled_terms, STICKY_BIT.copysign(small_sum));
        }
        round_expansion(&scaled_terms) * SCALE_UP
    }
}

/// Adds a value to an expansion, keeping its parts non-overlapping and ascending in magnitude.
fn grow_expansion(terms: &mut Vec<f64>, value: f64) {
    let mut high = value;
    let mut n_kept = 0;
    for index in 0..terms.len() {
        let mut low = terms[index];
        if high.abs() < low.abs() {
            (high, low) = (low, high);
        }
        let sum = high + low;
        let error = low - (sum - high);
        if error != 0.0 {
            terms[n_kept] = error;
            n_kept += 1;
        }
        high = sum;
    }
    terms.truncate(n_kept);
    terms.push(high);
}

fn round_expansion(terms: &[f64]) -> f64 {
    let Some((top_term, mut lower_terms)) = terms.split_last() else {
        return 0.0;
    };
    let mut high = *top_term;
    let mut low = 0.0;
    while let Some((next, remaining_terms)) = lower_terms.split_last() {
        let sum = high + next;
        low = next - (sum - high);
        (high, lower_terms) = (sum, remaining_terms);
        if low != 0.0 {
            break;
        }
    }
    // On a rounding tie, the lower parts decide.
    let next_term = lower_terms.last().copied().unwrap_or(0.0);
    if (low < 0.0 && next_term < 0.0) || (low > 0.0 && next_term > 0.0) {
        let doubled_low = low * 2.0;
        let sum = high + doubled_low;
        if sum - high == doubled_low {
            high = sum;
        }
    }
    high + 0.0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::ExactSum;

    fn sum_of(values: &[f64]) -> f64 {
        let mut sum = ExactSum::default();
        values.iter().for_each(|value| sum.add(*value));
        sum.value()
    }

    #[test]
    fn sum_of_very_different_magnitudes_is_exact() {
        assert_eq!(sum_of(&[]).to_bits(), 0.0_f64.to_bits());
        assert_eq!(sum_of(&[-0.0]).to_bits(), 0.0_f64.to_bits());
        assert_eq!(sum_of(&[0.1; 10]), 1.0);
        assert_eq!(sum_of(&[1e16, 1.0, 1e-16, -1e16]), 1.0 + 1e-16);
        assert_eq!(sum_of(&[1e16, 1.0, 1e-16]), 10_000_000_000_000_002.0);
        assert_eq!(sum_of(&[f64::MAX, f64::MAX, -f64::MAX, 1.0]), f64::MAX);
        assert_eq!(
            sum_of(&[f64::MAX, f64::MIN_POSITIVE, -f64::MAX]),
            f64::MIN_POSITIVE
        );
        assert_eq!(sum_of(&[f64::MAX, f64::MAX]), f64::INFINITY);
    }

    #[test]
    fn sum_of_huge_and_tiny_numbers_is_exact() {
        let two_to = |exponent: i32| 2.0_f64.powi(exponent);
        let (large, half, next) = (two_to(900), two_to(847), two_to(900) + two_to(848));
        for small in [1e-3, 1.0, 1e-300, 5e-324] {
            assert_eq!(sum_of(&[large, half, small]), next, "{small}");
            assert_eq!(sum_of(&[large, half, -small]), large, "{small}");
            assert_eq!(sum_of(&[-large, -half, -small]), -next, "{small}");
            assert_eq!(sum_of(&[large, -large / 2.0, -large / 2.0, small]), small);
        }
        assert_eq!(sum_of(&[large, half]), large, "half way, to the even one");
        assert_eq!(sum_of(&[large, half, 1.0, -0.9]), next);
        assert_eq!(sum_of(&[large, half, -1.0, 0.9]), large);
    }

    #[test]
    fn merging_partial_float_sums_preserves_tiny_terms() {
        let rests = [1e-17, -1e-17, 5e-324, -1e300];
        for (rest, above) in rests.into_iter().zip([1.0, 1e16, 1e280, f64::MAX]) {
            let mut merged = ExactSum::default();
            let mut other = ExactSum::default();
            [-above, -1e9].iter().for_each(|value| merged.add(*value));
            [above, rest, 1e9]
                .iter()
                .for_each(|value| other.add(*value));
            merged.merge(&other);
            assert_eq!(merged.value(), rest, "{above}");
        }
    }

    proptest! {
        #[test]
        fn partial_sums_merge_to_the_same_total_in_any_order(
            values in proptest::collection::vec(
                prop_oneof![-1e3..1e3_f64, -1e300..1e300_f64, Just(1e-300), Just(f64::MAX), Just(-f64::MAX)],
                0..60,
            ),
            cut in 0_usize..60,
        ) {
            let whole = sum_of(&values);
            let mut backwards = values.clone();
            backwards.reverse();
            prop_assert_eq!(sum_of(&backwards), whole);
            let (left, right) = values.split_at(cut.min(values.len()));
            let mut merged = ExactSum::default();
            right.iter().for_each(|value| merged.add(*value));
            let mut other = ExactSum::default();
            left.iter().for_each(|value| other.add(*value));
            merged.merge(&other);
            prop_assert_eq!(merged.value(), whole);
        }

        #[test]
        fn sum_of_small_integers_equals_the_integer_sum(values in proptest::collection::vec(-1_000_000_i64..1_000_000, 0..100)) {
            let floats: Vec<f64> = values.iter().map(|value| *value as f64).collect();
            prop_assert_eq!(sum_of(&floats), values.iter().sum::<i64>() as f64);
        }
    }
}
