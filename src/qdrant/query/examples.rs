//! The scores that compare candidates with several vectors: recommendations, contexts, feedback and diversity. Pure.

use std::collections::BTreeMap;
use std::iter::once;

use super::Hit;
use super::stage::Ranking;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::field::Field;
use crate::point::PointId;
use crate::types::{DistanceMetric, limits};
use crate::vector::{Shape, Space, Vector};
use elacsym_engine::query::reply::Row;
use elacsym_engine::query::stage::choose_diverse;

/// The way in which examples give a score.
#[derive(Debug, Clone)]
pub(super) enum Strategy {
    /// The nearness to one vector, which lies beyond the positive examples as seen from the negative ones.
    Average,
    /// The nearness to the nearest example, which is negative if that example is.
    Best,
    /// The nearness to all positive examples, less that to all negative ones.
    Sum,
    /// The examples are pairs. With a target: the pairs on whose positive side a point lies, and then its nearness to the target.
    /// Without: the loss for lying on their negative sides.
    Context(Option<Vector>),
    /// The nearness to each positive example, times its weight.
    Weighted(Vec<f64>),
}

impl Strategy {
    pub(super) fn parse(field: Option<&Field<'_>>) -> Result<Self> {
        let Some(field) = field else {
            return Ok(Self::Average);
        };
        match field.text()? {
            "average_vector" => Ok(Self::Average),
            "best_score" => Ok(Self::Best),
            "sum_scores" => Ok(Self::Sum),
            _ => Err(field.expected("`average_vector`, `best_score` or `sum_scores`")),
        }
    }

    /// Weights the target of a relevance feedback, and then its examples. Each pair of examples moves the search towards the better one.
    pub(super) fn of_feedback(request: &Field<'_>) -> Result<Self> {
        let factors = request.required("strategy")?.required("naive")?;
        let factor = |name: &str| factors.required(name)?.number();
        let (target_weight, exponent, pair_weight) = (factor("a")?, factor("b")?, factor("c")?);
        if exponent < 0.0 {
            return Err(factors.required("b")?.out_of_range(format_args!(
                "value {exponent:?} invalid, must be 0.0 or larger"
            )));
        }
        let feedback = request.required("feedback")?;
        let scores = feedback.list(|item| item.required("score")?.number())?;
        if !(1..limits::EXAMPLE_ROWS_MAX).contains(&scores.len()) {
            return Err(feedback.out_of_range(format_args!(
                "feedback elements must be non-empty, and fewer than {}",
                limits::EXAMPLE_ROWS_MAX
            )));
        }
        let weight = |score: &f64| {
            let leads = scores
                .iter()
                .map(|other| score - other)
                .filter(|lead| *lead != 0.0);
            pair_weight
                * leads
                    .map(|lead| lead.abs().powf(exponent).copysign(lead))
                    .sum::<f64>()
        };
        let weights = Vec::from_iter(once(target_weight).chain(scores.iter().map(weight)));
        if weights.iter().any(|weight| !(*weight as f32).is_finite()) {
            return Err(factors.invalid(
                "expected weights that fit 32-bit floats: lower `b`, or scale the scores",
            ));
        }
        Ok(Self::Weighted(weights))
    }
}

/// A search by examples.
#[derive(Debug, Clone)]
pub(super) struct Examples {
    pub(super) space: Space,
    pub(super) strategy: Strategy,
    pub(super) positive: Vec<Vector>,
    pub(super) negative: Vec<Vector>,
}

/// Maps all numbers into -1 to 1, in their order.
fn squash(number: f64) -> f64 {
    number / (1.0 + number.abs())
}

/// The weighted sum of vectors. Lists of vectors are joined.
fn combine<'a>(terms: impl Iterator<Item = (f32, &'a Vector)>) -> Option<Vector> {
    let mut sum = None;
    let mut weights: Option<BTreeMap<u32, f32>> = None;
    for (factor, vector) in terms {
        checkpoint();
        let scaled = |numbers: &[f32], factor: f32| {
            Vec::from_iter(numbers.iter().map(|number| factor * number))
        };
        match vector {
            Vector::Sparse(entries) => {
                let weights = weights.get_or_insert_default();
                for (index, weight) in entries {
                    *weights.entry(*index).or_default() += factor * weight;
                }
            }
            Vector::Dense(numbers) => match &mut sum {
                Some(Vector::Dense(sums)) => sums
                    .iter_mut()
                    .zip(numbers)
                    .for_each(|(sum, number)| *sum += factor * number),
                _ => sum = Some(Vector::Dense(scaled(numbers, factor))),
            },
            Vector::Multi(vectors) => {
                let signed = vectors
                    .iter()
                    .map(|numbers| scaled(numbers, factor.signum()));
                match &mut sum {
                    Some(Vector::Multi(joined)) => joined.extend(signed),
                    _ => sum = Some(Vector::Multi(signed.collect())),
                }
            }
        }
    }
    sum.or(weights.map(|weights| Vector::Sparse(weights.into_iter().collect())))
}

impl Examples {
    /// Errors: `Malformed` without the examples that the strategy needs.
    pub(super) fn into_ranking(mut self) -> Result<Ranking> {
        let (n_positive, n_negative) = (self.positive.len() as f32, self.negative.len() as f32);
        match self.strategy {
            Strategy::Average => {
                let factor = if self.negative.is_empty() { 1.0 } else { 2.0 };
                let positive = self
                    .positive
                    .iter()
                    .map(|vector| (factor / n_positive, vector));
                let vector = combine(
                    positive.chain(
                        self.negative
                            .iter()
                            .map(|vector| (-1.0 / n_negative, vector)),
                    ),
                );
                let vector = vector.filter(|_| !self.positive.is_empty());
                let vector = vector.ok_or_else(|| {
                    Error::malformed("`average_vector` needs at least one positive example")
                })?;
                return Ok(Ranking::Nearest(self.space, vector));
            }
            Strategy::Best | Strategy::Sum
                if self.positive.is_empty() && self.negative.is_empty() =>
            {
                return Err(Error::malformed(
                    "a recommendation needs at least one positive or negative example",
                ));
            }
            _ => {}
        }
        let target = match &mut self.strategy {
            Strategy::Context(target) => target.as_mut(),
            _ => None,
        };
        self.positive
            .iter_mut()
            .chain(&mut self.negative)
            .chain(target)
            .for_each(|vector| self.space.normalize(vector));
        // A weighted sum of dot products is one dot product, which the index finds.
        let is_linear = self.space.metric == DistanceMetric::DotProduct
            && matches!(self.space.shape, Shape::Dense(_));
        Ok(match self.weighted_sum().filter(|_| is_linear) {
            Some(vector) => Ranking::Nearest(self.space, vector),
            None => Ranking::Examples(self),
        })
    }

    fn weighted_sum(&self) -> Option<Vector> {
        let Strategy::Weighted(weights) = &self.strategy else {
            return None;
        };
        combine(
            weights
                .iter()
                .map(|weight| *weight as f32)
                .zip(&self.positive),
        )
    }

    /// The vectors near which the best points are likely to be.
    pub(super) fn seeds(&self) -> Vec<Vector> {
        let mut seeds = self.positive.clone();
        if let Strategy::Context(Some(target)) = &self.strategy {
            seeds.push(target.clone());
        }
        let positive = self.positive.iter().map(|vector| (1.0, vector));
        let negative = self.negative.iter().map(|vector| (-1.0, vector));
        seeds.extend(
            self.weighted_sum()
                .or_else(|| combine(positive.chain(negative))),
        );
        seeds
    }

    /// The score of each row that has a vector.
    pub(super) fn scores(&self, rows: &[Row]) -> BTreeMap<PointId, f64> {
        let score = |row: &Row| {
            checkpoint();
            let vector = Vector::stored(row.attribute(&self.space.attribute)?)?;
            Some((PointId::stored(&row.id), self.score(&vector)))
        };
        rows.iter().filter_map(score).collect()
    }

    fn score(&self, vector: &Vector) -> f64 {
        let [positive, negative] = [&self.positive, &self.negative].map(|examples| {
            examples
                .iter()
                .map(|example| self.space.similarity(example, vector))
        });
        let share = |similarity: f64| 0.5 * (squash(similarity) + 1.0);
        match &self.strategy {
            Strategy::Average | Strategy::Sum => positive.sum::<f64>() - negative.sum::<f64>(),
            Strategy::Weighted(weights) => positive
                .zip(weights)
                .map(|(similarity, weight)| similarity * weight)
                .sum(),
            Strategy::Best => {
                let [positive, negative] =
                    [positive, negative].map(|similarities| similarities.fold(f64::MIN, f64::max));
                if positive > negative {
                    share(positive)
                } else {
                    -share(negative)
                }
            }
            Strategy::Context(Some(target)) => {
                let sides = positive.zip(negative).map(|(positive, negative)| {
                    f64::from(i8::from(positive > negative) - i8::from(positive < negative))
                });
                sides.sum::<f64>() + share(self.space.similarity(target, vector))
            }
            Strategy::Context(None) => {
                let losses = positive.zip(negative).map(|(positive, negative)| {
                    squash((positive - negative - f64::from(f32::EPSILON)).min(0.0))
                });
                losses.fold(0.0, |sum, loss| sum + loss)
            }
        }
    }
}

/// Takes up to `limit` candidates by maximal marginal relevance, the nearest first. They keep their scores.
pub(super) fn diverse(
    space: &Space,
    mut query: Vector,
    diversity: f64,
    candidates: Vec<Hit>,
    limit: usize,
) -> Vec<Hit> {
    space.normalize(&mut query);
    let with_vector = |hit: Hit| {
        let vector = Vector::stored(hit.row.attribute(&space.attribute)?)?;
        Some((Some(hit), vector))
    };
    let (mut hits, vectors): (Vec<Option<Hit>>, Vec<Vector>) =
        candidates.into_iter().filter_map(with_vector).unzip();
    let vectors = &vectors;
    let relevances = Vec::from_iter(
        vectors
            .iter()
            .map(|vector| space.similarity(&query, vector)),
    );
    let distances_from =
        |chosen: usize| move |other: usize| -space.similarity(&vectors[other], &vectors[chosen]);
    let positions = choose_diverse(&relevances, diversity, limit, distances_from);
    positions
        .into_iter()
        .filter_map(|position| hits[position].take())
        .collect()
}
