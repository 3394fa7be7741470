//! Mergeable aggregate accumulators.

use serde::{Deserialize, Serialize};

use super::sketch::Sketch;
use crate::query::exact::ExactSum;
use crate::query::reply::Total;
use crate::types::{ScalarType, Timestamp, order_bits};

/// The state of one aggregate for one group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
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
        is_max: bool,
        extreme: Option<u64>,
    },
    Percentile {
        share: f64,
        values: Sketch,
    },
}

impl Accumulator {
    /// Adds a value to a mean, extreme or percentile.
    pub(super) fn add_value(&mut self, kind: ScalarType, bits: u64) {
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
                is_max, extreme, ..
            } => {
                let new_extreme = extreme.map_or(bits, |extreme| {
                    if *is_max {
                        extreme.max(bits)
                    } else {
                        extreme.min(bits)
                    }
                });
                *extreme = Some(new_extreme);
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
            (Self::Count(count), Self::Count(partial)) => *count += partial,
            (Self::Integers(sum), Self::Integers(partial)) => *sum += partial,
            (Self::Floats(sum), Self::Floats(partial)) => sum.merge(partial),
            (
                Self::Mean {
                    integers,
                    floats,
                    n_values,
                },
                Self::Mean {
                    integers: other_integers,
                    floats: other_floats,
                    n_values: other_n_values,
                },
            ) => {
                *integers += other_integers;
                floats.merge(other_floats);
                *n_values += other_n_values;
            }
            (
                this @ Self::Extreme { .. },
                Self::Extreme {
                    kind,
                    extreme: Some(bits),
                    ..
                },
            ) => this.add_value(*kind, *bits),
            (
                Self::Percentile { values, .. },
                Self::Percentile {
                    values: partial, ..
                },
            ) => {
                values.merge(partial);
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
            Self::Mean { n_values: 0, .. } | Self::Extreme { extreme: None, .. } => Total::Missing,
            // One of the two sums is 0.
            Self::Mean {
                integers,
                floats,
                n_values,
            } => Total::Float((*integers as f64 + floats.value()) / *n_values as f64),
            Self::Extreme {
                kind,
                extreme: Some(bits),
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
