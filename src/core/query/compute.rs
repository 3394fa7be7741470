//! Values computed for result rows: `compute_attributes`.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::RecordBatch;

use super::attribute::{bind_metric, bind_vector, not_found};
use super::reply::Dist;
use super::request::{Compute, Query, RankBy, ScoreExpr};
use super::score::{BoundScore, TextClause};
use crate::error::{Error, Result};
use crate::filter::Columns;
use crate::rows;
use crate::text::{HighlightOptions, QueryTokens};
use crate::types::schema::validate_attribute_name;
use crate::types::{Analysis, AttrId, DistanceMetric, NamespaceSchema, limits};
use crate::vector::PreparedQuery;

/// A value to compute, bound to a schema.
#[derive(Debug, Clone, PartialEq)]
pub enum BoundCompute {
    /// The distance of a vector attribute from a vector.
    VectorDist {
        /// The vector attribute.
        attribute: AttrId,
        /// The metric of that attribute.
        metric: DistanceMetric,
        /// The vector, of the attribute's dimensions.
        vector: Vec<f32>,
    },
    /// A score.
    Score(BoundScore),
    /// The text fragments most relevant to a query. Evaluated by the caller, which has the token statistics.
    Highlight {
        /// The text attribute.
        attribute: AttrId,
        /// The analyzer settings.
        analysis: Analysis,
        /// The score columns of the text clauses that rank the fragments.
        clauses: Vec<AttrId>,
        /// More such clauses, whose terms count only where they form the phrase.
        phrases: Vec<(AttrId, QueryTokens)>,
        /// Fragment selection and output options.
        form: HighlightOptions,
    },
}

/// Binds a query's computed attributes.
///
/// Errors: `InvalidRequest` if there are too many, if a name is invalid, repeated or taken by an attribute, or if a vector or
/// expression is invalid.
pub(super) fn bind(
    query: &Query,
    schema: &NamespaceSchema,
    texts: &mut Vec<Arc<TextClause>>,
) -> Result<Vec<(Arc<str>, BoundCompute)>> {
    if query.compute.len() > limits::COMPUTE_ATTRIBUTES_MAX {
        return Err(Error::invalid(format!(
            "`compute_attributes`: expected at most {}, found {}",
            limits::COMPUTE_ATTRIBUTES_MAX,
            query.compute.len()
        )));
    }
    let mut names = BTreeSet::new();
    let bound = query.compute.iter().map(|(name, compute)| {
        validate_attribute_name(name)?;
        if schema.get(name).is_some() || schema.nesting.get(name).is_some() || !names.insert(name) {
            return Err(Error::invalid(format!(
                "`compute_attributes`: `{name}` is already the name of an attribute"
            )));
        }
        let bound = match compute {
            Compute::Score(expr) => BoundCompute::Score(BoundScore::bind(expr, schema, texts)?),
            Compute::Highlight {
                attribute,
                form,
                rank_by,
            } => bind_highlight(query, (attribute, *form, rank_by.as_ref()), schema, texts)?,
            Compute::VectorDist { attribute, vector } => {
                let (attribute, vector) = bind_vector(schema, attribute, vector.values()?)?;
                let metric = bind_metric(None, attribute, schema)?;
                BoundCompute::VectorDist {
                    attribute,
                    metric,
                    vector,
                }
            }
        };
        Ok((Arc::from(name.as_str()), bound))
    });
    bound.collect()
}

fn bind_highlight(
    query: &Query,
    (name, form, rank_by): (&str, HighlightOptions, Option<&ScoreExpr>),
    schema: &NamespaceSchema,
    texts: &mut Vec<Arc<TextClause>>,
) -> Result<BoundCompute> {
    let query_score = match &query.rank_by {
        RankBy::Score(score) => Some(score),
        _ => None,
    };
    let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
    let (mut clauses, mut phrases) = (Vec::new(), Vec::new());
    for addend in rank_by.or(query_score).map_or(&[][..], ScoreExpr::addends) {
        for text in addend.texts_of(name) {
            let column = TextClause::bind(name, text, schema, texts)?;
            match addend.phrase() {
                Some(phrase) => phrases.push((column, phrase.clone())),
                None => clauses.push(column),
            }
        }
    }
    match (
        attribute.full_text,
        clauses.is_empty() && phrases.is_empty(),
    ) {
        (Some(text), false) => Ok(BoundCompute::Highlight {
            attribute: attribute.id,
            analysis: text.analysis,
            clauses,
            phrases,
            form,
        }),
        _ => Err(Error::invalid(format!(
            "`Highlight` of attribute `{name}` needs a BM25 query on it, in `rank_by` or `rank_fragments_by`"
        ))),
    }
}

impl BoundCompute {
    /// Adds the columns it reads.
    pub fn columns(&self, into: &mut Columns) {
        match self {
            Self::VectorDist { attribute, .. } | Self::Highlight { attribute, .. } => {
                into.attrs.insert(*attribute);
            }
            Self::Score(score) => score.columns(into),
        }
    }

    /// Computes the value for every row of a batch; `None` for rows without the vector and for highlights.
    pub fn eval(&self, batch: &RecordBatch) -> Vec<Option<Dist>> {
        match self {
            Self::Score(score) => {
                let scores = score.eval(batch);
                // A row that does not match still has a score, usually 0.
                scores
                    .values
                    .into_iter()
                    .map(|value| Some(Dist::Score(value)))
                    .collect()
            }
            Self::Highlight { .. } => vec![None; batch.num_rows()],
            Self::VectorDist {
                attribute,
                metric,
                vector,
            } => {
                let Some(vectors) = rows::vectors(batch, *attribute) else {
                    return vec![None; batch.num_rows()];
                };
                let vector_nulls = rows::vector_nulls(batch, *attribute);
                let query = PreparedQuery::new(*metric, vector);
                let mut scratch = Vec::new();
                let distances = (0..vectors.len()).map(|row| {
                    let is_absent = vector_nulls.is_some_and(|nulls| nulls.is_null(row));
                    let vector = vectors.rows(row..row + 1, &mut scratch);
                    // Both vectors have the attribute's dimensions.
                    let distance = || Dist::Distance(query.finite_distance(vector));
                    (!is_absent && vector.len() == query.dims()).then(distance)
                });
                distances.collect()
            }
        }
    }
}
