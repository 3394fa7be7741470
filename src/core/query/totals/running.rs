//! Mergeable aggregate accumulators.

use super::sketch::Sketch;
use crate::query::exact::ExactSum;
use crate::query::reply::Total;
use crate::types::{ScalarType, Timestamp, order_bits};

/// The state of one aggregate for one group.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Accumulator {
    Count(u64),
    Integers(i128),
    Floats(ExactSum),
    /// Exact sums, so the mean is independent of row order.
    Mean {
        integers: i128,
        floats: ExactSum,
        n_values: u64,
    },
    /// A minimum or maximum, as order-preserving bits.
    Extreme {
        kind: ScalarType,
        is_greatest: bool,
        found: Option<u64>,
    },
    Percentile {
        share: f64,
        values: Sketch,
    },
}

impl Accumulator {
    /// Adds a value to a mean, extreme or percentile.
    pub(super) fn take(&mut self, kind: ScalarType, bits: u64) {
        match self {
            Self::Mean {
                integers,
                floats,
                n_values,
            } => {
                match kind {
                    ScalarType::Int => *integers += i128::from(order_bits::to_int(bits)),
                    ScalarType::Uint => *integers += i128::from(bits),
                    _ => floats.add(order_bits::to_float(bits)),
                }
                *n_values += 1;
            }
            Self::Extreme {
                is_greatest, found, ..
            } => {
                let best = found.map_or(bits, |found| match is_greatest {
                    true => found.max(bits),
                    false => found.min(bits),
                });
                *found = Some(best);
            }
            Self::Percentile { values, .. } => values.add(match kind {
                ScalarType::Int => order_bits::to_int(bits) as f64,
                ScalarType::Uint => bits as f64,
                _ => order_bits::to_float(bits),
            }),
            Self::Count(_) | Self::Integers(_) | Self::Floats(_) => {}
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        match (self, other) {
            (Self::Count(count), Self::Count(more)) => *count += more,
            (Self::Integers(sum), Self::Integers(more)) => *sum += more,
            (Self::Floats(sum), Self::Floats(more)) => sum.merge(more),
            (
                Self::Mean {
                    integers,
                    floats,
                    n_values,
                },
                Self::Mean {
                    integers: more_integers,
                    floats: more_floats,
                    n_values: more_values,
                },
            ) => {
                *integers += more_integers;
                floats.merge(more_floats);
                *n_values += more_values;
            }
            (
                this @ Self::Extreme { .. },
                Self::Extreme {
                    kind,
                    found: Some(bits),
                    ..
                },
            ) => this.take(*kind, *bits),
            (Self::Percentile { values, .. }, Self::Percentile { values: more, .. }) => {
                values.merge(more);
            }
            // Both come from the same plan, so the variants match.
            _ => {}
        }
    }

    pub(super) fn total(&self) -> Total {
        match self {
            Self::Count(count) => Total::Integer(i128::from(*count)),
            Self::Integers(sum) => Total::Integer(*sum),
            Self::Floats(sum) => Total::Float(sum.value()),
            Self::Percentile { share, values } => values
                .percentile(*share)
                .map_or(Total::Missing, Total::Float),
            Self::Mean { n_values: 0, .. } | Self::Extreme { found: None, .. } => Total::Missing,
            // One of the two sums is 0.
            Self::Mean {
                integers,
                floats,
                n_values,
            } => Total::Float((*integers as f64 + floats.value()) / *n_values as f64),
            Self::Extreme {
                kind,
                found: Some(bits),
                ..
            } => match kind {
                ScalarType::Int => Total::Integer(i128::from(order_bits::to_int(*bits))),
                ScalarType::Uint => Total::Integer(i128::from(*bits)),
                ScalarType::Datetime => Total::Datetime(Timestamp(order_bits::to_int(*bits))),
                _ => Total::Float(order_bits::to_float(*bits)),
            },
        }
    }
}
