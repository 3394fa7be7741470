//! The scores of several lists of points together. Pure.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::field::Field;
use crate::point::PointId;

/// The constant of reciprocal rank fusion, with which the first point of a list gets 1/2.
const DEFAULT_CONSTANT: usize = 2;
/// Standard deviations from the mean of a list to the scores that become 0 and 1.
const DEVIATIONS: f64 = 3.0;

/// A way to fuse lists.
pub(super) enum Fusion {
    /// By reciprocal ranks, with a weight for each list.
    Ranks { constant: f64, weights: Vec<f64> },
    /// By the distribution of each list's scores.
    Distribution,
}

impl Fusion {
    /// Parses the name of a fusion, or the options of `rrf`.
    pub(super) fn parse(field: &Field<'_>, n_lists: usize) -> Result<Self> {
        if field.value == "dbsf" {
            return Ok(Self::Distribution);
        }
        if field.value != "rrf" && !field.value.is_object() {
            return Err(field.expected("`rrf` or `dbsf`"));
        }
        let weights = field
            .optional("weights", |weights| weights.list(Field::number))?
            .unwrap_or_else(|| vec![1.0; n_lists]);
        if weights.len() != n_lists {
            return Err(field.invalid(format_args!(
                "expected a weight for each of the {n_lists} prefetches, found {}",
                weights.len()
            )));
        }
        Ok(Self::Ranks {
            constant: field
                .optional("k", Field::positive_count)?
                .unwrap_or(DEFAULT_CONSTANT) as f64,
            weights,
        })
    }

    pub(super) fn scores(&self, lists: &[Vec<(PointId, f64)>]) -> BTreeMap<PointId, f64> {
        let mut sums = BTreeMap::new();
        for (number, list) in lists.iter().enumerate() {
            let n_points = list.len() as f64;
            let mean = list.iter().map(|(_, score)| score).sum::<f64>() / n_points;
            let deviation = (list
                .iter()
                .map(|(_, score)| (score - mean).powi(2))
                .sum::<f64>()
                / (n_points - 1.0))
                .sqrt();
            for ((id, score), rank) in list.iter().zip(1..) {
                *sums.entry(id.clone()).or_default() += match self {
                    Self::Ranks { constant, weights } if weights[number] > 0.0 => {
                        1.0 / (f64::from(rank) / weights[number] + constant - 1.0)
                    }
                    Self::Ranks { .. } => 0.0,
                    Self::Distribution if deviation > 0.0 => {
                        0.5 + (score - mean) / (2.0 * DEVIATIONS * deviation)
                    }
                    Self::Distribution => 0.5,
                };
            }
        }
        sums
    }
}
