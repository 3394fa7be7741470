//! Approximate percentiles from a log-linear histogram.
//!
//! A bucket's relative width is at most 1/1024, so integers below 2,048 get one each. Results depend only on the values, not on
//! their order or on how the scan was partitioned.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::order_bits;

/// Bits that select a bucket: sign, exponent and ten mantissa bits.
const BUCKET_BITS: u32 = 1 + 11 + 10;

/// A sparse histogram.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Sketch {
    buckets: BTreeMap<u32, Bucket>,
}

/// A histogram bucket.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Bucket {
    n_values: u64,
    min: f64,
    max: f64,
}

impl Sketch {
    pub(super) fn add(&mut self, value: f64) {
        let new_bucket = Bucket {
            n_values: 1,
            min: value,
            max: value,
        };
        self.add_bucket(
            (order_bits::of_float(value) >> (u64::BITS - BUCKET_BITS)) as u32,
            new_bucket,
        );
    }

    fn add_bucket(&mut self, bucket_key: u32, partial: Bucket) {
        let merged_bucket = self.buckets.entry(bucket_key).or_insert(Bucket {
            n_values: 0,
            ..partial
        });
        merged_bucket.n_values += partial.n_values;
        merged_bucket.min = merged_bucket.min.min(partial.min);
        merged_bucket.max = merged_bucket.max.max(partial.max);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (bucket_key, partial) in &other.buckets {
            self.add_bucket(*bucket_key, *partial);
        }
    }

    /// The quantile `share`, 0 to 1; `None` if the sketch is empty. Exact if its bucket has at most two values.
    pub(super) fn percentile(&self, share: f64) -> Option<f64> {
        let n_values: u64 = self.buckets.values().map(|bucket| bucket.n_values).sum();
        // The 1-based rank.
        let rank = ((share * n_values as f64).ceil() as u64).clamp(1, n_values.max(1));
        let mut n_before = 0;
        for bucket in self.buckets.values() {
            if n_before + bucket.n_values >= rank {
                let steps = (bucket.n_values - 1).max(1) as f64;
                let fraction = (rank - n_before - 1) as f64 / steps;
                return Some(bucket.min + (bucket.max - bucket.min) * fraction);
            }
            n_before += bucket.n_values;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sketch(values: impl IntoIterator<Item = f64>) -> Sketch {
        let mut sketch = Sketch::default();
        values.into_iter().for_each(|value| sketch.add(value));
        sketch
    }

    #[test]
    fn percentiles_of_small_inputs_are_exact() {
        let few = sketch([7.0, -2.0, 3.5, 100.0, 0.0]);
        for (share, expected) in [
            (0.0, -2.0),
            (0.2, -2.0),
            (0.5, 3.5),
            (0.8, 7.0),
            (0.99, 100.0),
            (1.0, 100.0),
        ] {
            assert_eq!(few.percentile(share), Some(expected), "{share}");
        }
        assert_eq!(sketch([]).percentile(0.5), None);
        let years = sketch((0..2_047).chain(1_000..1_990).map(f64::from));
        assert_eq!(years.percentile(0.5), Some(1_259.0));
    }

    #[test]
    fn percentiles_of_large_inputs_are_close_and_order_independent() {
        let value = |n: u64| (n * 7_919 % 100_000) as f64 * 0.37 - 5_000.0;
        let mut all: Vec<f64> = (0..100_000).map(value).collect();
        let mut parts = sketch(all[..30_000].iter().copied());
        parts.merge(&sketch(all[30_000..].iter().rev().copied()));
        assert_eq!(parts, sketch(all.iter().copied()));
        all.sort_unstable_by(f64::total_cmp);
        for share in [0.001, 0.05, 0.5, 0.9, 0.99, 0.999] {
            let exact = all[(share * 100_000.0) as usize - 1];
            let found = parts.percentile(share).expect("there are numbers");
            assert!(
                (found - exact).abs() <= exact.abs() / 1_024.0,
                "{share}: {found}, not {exact}"
            );
        }
    }
}
