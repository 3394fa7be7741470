//! Searches of a list of vectors: a document's distance is the sum of each query vector's distance to its nearest one.
//!
//! The exact search runs as a score, so filters, the tail and shards work as for any. An approximate search first takes its
//! candidates from the vector index of the lists' encodings.

use arrow_array::cast::AsArray;
use arrow_array::{Array, RecordBatch};

use super::attribute::bind_metric;
use super::reply::{Dist, Row};
use super::request::{Query, RankBy};
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::rows::{self, raw};
use crate::types::filter::Filter;
use crate::types::multi_vector::{encoding_name, numbers_of};
use crate::types::{AttrId, DistanceMetric, NamespaceSchema, limits};
use crate::vector::PreparedQuery;
use crate::vector::muvera::Encoder;

/// Maximum vectors of a query.
pub const QUERY_VECTORS_MAX: usize = 1_024;
/// Candidates that an approximate search scores: so many, and so many more for each wanted row.
const CANDIDATES_MIN: usize = 200;
const CANDIDATES_PER_ROW: usize = 20;

/// A ranking by a list of vectors, bound to a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct LateInteraction {
    pub(super) attribute: AttrId,
    dims: usize,
    metric: DistanceMetric,
    numbers: Vec<f32>,
    /// The hidden vector, if the search may use its index.
    encoding: Option<String>,
}

impl LateInteraction {
    /// Binds the ranking of a query; `None` if it is of another kind. Errors: `InvalidRequest`.
    pub fn bind(query: &Query, schema: &NamespaceSchema) -> Result<Option<Self>> {
        let RankBy::Vector {
            attribute: name,
            vector,
            exact,
        } = &query.rank_by
        else {
            return Ok(None);
        };
        let vector = vector.values()?;
        let Some((attribute, shape)) = schema
            .get(name)
            .and_then(|attribute| Some((attribute.id, attribute.multi_vector?)))
        else {
            return Ok(None);
        };
        let invalid = |problem: String| {
            Error::invalid(format!("query vectors for attribute `{name}`: {problem}"))
        };
        let dims = shape.dims as usize;
        let numbers =
            raw::multi_vector(vector, dims).map_err(|mismatch| invalid(mismatch.describe()))?;
        if !(1..=QUERY_VECTORS_MAX).contains(&(numbers.len() / dims)) {
            return Err(invalid(format!(
                "expected 1 to {QUERY_VECTORS_MAX}, found {}",
                numbers.len() / dims
            )));
        }
        Ok(Some(Self {
            attribute,
            dims,
            metric: bind_metric(query.distance_metric, attribute, schema)?,
            numbers,
            encoding: (shape.is_indexed && !exact).then(|| encoding_name(name)),
        }))
    }

    /// The attribute with the lists.
    pub fn attribute(&self) -> AttrId {
        self.attribute
    }

    /// The distances that scoring computes for lists of so many bytes.
    pub fn n_distances(&self, list_bytes: f64) -> f64 {
        let n_stored_vectors = list_bytes / (self.dims * size_of::<f32>()) as f64;
        n_stored_vectors * (self.numbers.len() / self.dims) as f64
    }

    /// The query for the candidates of `query`; `None` if all matching rows are scored.
    pub fn first_pass(&self, query: &Query) -> Option<Query> {
        let rank_by = RankBy::Vector {
            attribute: self.encoding.clone()?,
            vector: raw::of_vector(&Encoder::new(self.dims, self.metric).query(&self.numbers))
                .into(),
            exact: false,
        };
        let n_candidates = CANDIDATES_MIN + CANDIDATES_PER_ROW * (query.offset + query.limit);
        Some(Query {
            filter: query.filter.clone(),
            ..Query::new(rank_by, n_candidates.min(limits::QUERY_LIMIT_MAX))
        })
    }

    /// The score of each row, which falls as the distance grows; 0 for a row without vectors.
    pub(super) fn scores(
        &self,
        batch: &RecordBatch,
        is_wanted: impl Fn(usize) -> bool,
    ) -> Vec<f64> {
        let vectors = self.numbers.chunks_exact(self.dims);
        let queries: Vec<PreparedQuery> = vectors
            .map(|vector| PreparedQuery::new(self.metric, vector))
            .collect();
        let column =
            rows::column(batch, self.attribute).and_then(|column| column.as_binary_opt::<i32>());
        let (mut numbers, mut distances) = (Vec::new(), Vec::new());
        let mut score = |bytes: &[u8]| {
            numbers.clear();
            numbers.extend(numbers_of(bytes));
            distances.resize(numbers.len() / self.dims, 0.0);
            let numbers = &numbers[..distances.len() * self.dims];
            let nearest = |query: &PreparedQuery| {
                checkpoint();
                query.distances(numbers, &mut distances);
                let pairs = distances.iter().zip(numbers.chunks_exact(self.dims));
                pairs
                    .map(|(distance, vector)| query.finite(*distance, vector))
                    .fold(f64::INFINITY, f64::min)
            };
            score_of(queries.iter().map(nearest).sum())
        };
        let bytes_of = |row: usize| {
            column
                .filter(|column| column.is_valid(row) && is_wanted(row))
                .map(|column| column.value(row))
        };
        (0..batch.num_rows())
            .map(|row| bytes_of(row).map_or(0.0, &mut score))
            .collect()
    }
}

/// The query that scores the candidates. They match its filter already.
pub fn second_pass(query: &Query, candidates: &[Row]) -> Query {
    let values = candidates.iter().map(|row| raw::of_id(&row.id)).collect();
    let filter = Filter::In {
        attribute: "id".to_owned(),
        values,
        negated: false,
    };
    Query {
        filter: Some(filter),
        ..query.clone()
    }
}

/// A positive score for any finite distance, and 0 for an infinite one.
pub(super) fn score_of(distance: f64) -> f64 {
    if distance >= 0.0 {
        1.0 / (1.0 + distance)
    } else {
        1.0 - distance
    }
}

/// The distance that a score stands for.
pub fn distance_of(score: f64) -> f64 {
    if score <= 1.0 {
        1.0 / score - 1.0
    } else {
        1.0 - score
    }
}

/// Replaces the score of each row by the distance that it stands for.
pub fn restore_distances(rows: &mut [Row]) {
    for row in rows {
        if let Some(Dist::Score(score)) = row.dist {
            row.dist = Some(Dist::Distance(distance_of(score)));
        }
    }
}
