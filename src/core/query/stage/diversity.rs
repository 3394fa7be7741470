//! Maximal marginal relevance: each next row is the one that is most relevant and least like those before it.

use super::Choice;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::query::attribute::dense_vector;
use crate::query::reply::{Dist, Row};
use crate::query::request::Diversity;
use crate::types::{DistanceMetric, NamespaceSchema, Value};
use crate::vector::PreparedQuery;

/// The cosine distance that a row without a vector has from all others: that of unrelated vectors.
const UNRELATED: f64 = 1.0;

#[derive(Debug, Clone)]
pub(super) struct BoundDiversity {
    pub(super) attribute: String,
    pub(super) weight: f64,
    /// The metric of the search, if that is by the same attribute. Its distances and those between rows then have one scale.
    shared_metric: Option<DistanceMetric>,
}

impl BoundDiversity {
    /// `ranked_by` is the vector attribute of the search. Errors: `InvalidRequest`.
    pub(super) fn bind(
        request: &Diversity,
        ranked_by: Option<&str>,
        schema: &NamespaceSchema,
    ) -> Result<Self> {
        let weight = request.weight;
        if !(0.0..=1.0).contains(&weight) {
            return Err(Error::invalid(format!(
                "`diversity`: expected 0 to 1, found {weight}"
            )));
        }
        let name = (request.attribute.as_deref().or(ranked_by)).or_else(|| schema.default_vector());
        let name = name.ok_or_else(|| {
            Error::invalid(
                "`diversity` compares vectors, and no attribute has one for each row: embed a text",
            )
        })?;
        let (attribute, _) = dense_vector(schema, name).map_err(|e| e.within("`diversity`"))?;
        Ok(Self {
            attribute: attribute.to_owned(),
            weight,
            shared_metric: schema
                .metric_by_name(attribute)
                .filter(|_| ranked_by == Some(attribute)),
        })
    }

    /// Takes `n_rows` of the `choices`, whose best is first and stays so. `rows` has the vector of each candidate.
    pub(super) fn choose(&self, choices: Vec<Choice>, rows: &[Row], n_rows: usize) -> Vec<Choice> {
        let first_dist = choices.first().and_then(|choice| choice.dist);
        let shared_metric =
            (self.shared_metric).filter(|_| matches!(first_dist, Some(Dist::Distance(_))));
        let relevance = |choice: &Choice| match (choice.dist, first_dist) {
            (Some(Dist::Score(score)), Some(Dist::Score(best))) if best > 0.0 => score / best,
            (Some(Dist::Distance(distance)), _) => -distance,
            _ => 0.0,
        };
        let vector =
            |choice: &Choice| match rows.get(choice.candidate)?.attribute(&self.attribute)? {
                Value::Vector(numbers) => Some(&numbers[..]),
                _ => None,
            };
        let metric = shared_metric.unwrap_or(DistanceMetric::Cosine);
        let vectors = &Vec::from_iter(choices.iter().map(vector));
        let distances_from = |chosen: usize| {
            let chosen = vectors[chosen].map(|vector| PreparedQuery::new(metric, vector));
            move |other: usize| {
                let pair = chosen.as_ref().zip(vectors[other]);
                pair.map_or(UNRELATED, |(chosen, other)| chosen.finite_distance(other))
            }
        };
        let relevances = Vec::from_iter(choices.iter().map(relevance));
        let positions = choose_diverse(&relevances, self.weight, n_rows, distances_from);
        positions
            .into_iter()
            .map(|position| choices[position])
            .collect()
    }
}

/// Returns the positions of `n_rows` candidates, the first one first. `distances_from(a)(b)` is the distance between two candidates,
/// and `weight` is its weight against the relevance.
pub fn choose_diverse<Distance: Fn(usize) -> f64>(
    relevances: &[f64],
    weight: f64,
    n_rows: usize,
    distances_from: impl Fn(usize) -> Distance,
) -> Vec<usize> {
    // Each with its distance from the nearest chosen row.
    let mut open =
        Vec::from_iter((0..relevances.len()).map(|candidate| (candidate, f64::INFINITY)));
    let mut chosen = Vec::new();
    let mut next = 0;
    while chosen.len() < n_rows && next < open.len() {
        checkpoint();
        let (last, _) = open.remove(next);
        chosen.push(last);
        let distance_to = distances_from(last);
        let mut best_gain = f64::NEG_INFINITY;
        next = 0;
        for (position, (other, nearest)) in open.iter_mut().enumerate() {
            *nearest = nearest.min(distance_to(*other));
            let gain = (1.0 - weight) * relevances[*other] + weight * *nearest;
            if gain > best_gain {
                best_gain = gain;
                next = position;
            }
        }
    }
    chosen
}
