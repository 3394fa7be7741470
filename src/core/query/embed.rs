//! Texts that stand for query vectors. The engine replaces each by its embedding before it runs the query.

use std::sync::Arc;

use super::request::{Compute, Embed, QueryRequest, RankBy, Subquery, VectorInput};
use super::search::semantic;
use crate::error::{Error, Result};
use crate::types::NamespaceSchema;
use crate::types::document::RawValue;
use crate::types::embedding::{Embedding, is_blank};

const OPERATOR: &str = "Embed";

/// The model that embeds a query's text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueryModel {
    /// The model that has made the attribute's vectors.
    Schema(Embedding),
    /// Another, which the query names.
    Named(Arc<str>),
}

/// An [`Embed`] that is bound to a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundEmbed {
    /// The text.
    pub text: Arc<str>,
    /// The model.
    pub model: QueryModel,
    /// The vector attribute to compare with.
    pub attribute: String,
    /// The dimensions.
    pub dims: u32,
}

impl BoundEmbed {
    /// Whether both compare the same vector with the same attribute.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        let has_same_model = match (&self.model, &other.model) {
            (QueryModel::Schema(own), QueryModel::Schema(other)) => own.is_equivalent(other),
            (own, other) => own.name() == other.name(),
        };
        has_same_model
            && (&self.text, &self.attribute, self.dims)
                == (&other.text, &other.attribute, other.dims)
    }
}

impl QueryModel {
    fn name(&self) -> &str {
        match self {
            Self::Schema(embedding) => &embedding.model,
            Self::Named(name) => name,
        }
    }
}

/// The vectors of a request's texts. Kept between its runs, they spare each page of a feed its calls.
#[derive(Debug, Default)]
pub struct QueryVectors(Vec<(BoundEmbed, RawValue)>);

impl QueryVectors {
    /// The vector of a text.
    pub fn get(&self, text: &BoundEmbed) -> Option<&RawValue> {
        let entry = self.0.iter().find(|(other, _)| other.is_equivalent(text));
        entry.map(|(_, vector)| vector)
    }

    /// Adds the vector of a text that has none.
    pub fn insert(&mut self, text: BoundEmbed, vector: RawValue) {
        self.0.push((text, vector));
    }

    /// Forgets the vectors of all other texts.
    pub fn retain(&mut self, texts: &[BoundEmbed]) {
        self.0
            .retain(|(known, _)| texts.iter().any(|text| text.is_equivalent(known)));
    }
}

impl Embed {
    /// Binds the text as the query vector of an attribute. Errors: `InvalidRequest`.
    pub fn bind(&self, schema: &NamespaceSchema, name: &str) -> Result<BoundEmbed> {
        let Self { text, model } = self.clone();
        let invalid = |problem: &str| {
            Error::invalid(format!("`{OPERATOR}` for attribute `{name}`: {problem}"))
        };
        if is_blank(&text) {
            return Err(invalid("expected a text, found only white space"));
        }
        let is_named =
            |(_, embedding): &(&str, &Embedding)| model.as_deref() == Some(&embedding.model);
        let primary = schema.embedding_of(name);
        let embedding = (primary.filter(is_named))
            .or(schema.embeddings_of(name).find(is_named))
            .or(primary);
        let target = embedding.map_or(name, |(target, _)| target);
        let attribute = schema
            .get(target)
            .ok_or_else(|| super::attribute::not_found(name))?;
        let dims = schema.dims_of(target).ok_or_else(|| {
            invalid(&format!(
                "expected a vector, or a string with `embed` in the schema, found {}",
                attribute.kind
            ))
        })?;
        let model = match (model, &attribute.embedding) {
            (Some(model), Some(embedding)) if *model != *embedding.model => {
                QueryModel::Named(model)
            }
            (_, Some(embedding)) => QueryModel::Schema(embedding.clone()),
            (Some(model), None) => QueryModel::Named(model),
            (None, None) => {
                return Err(invalid(
                    "the schema has no model for it: name one, as in [\"Embed\", text, {\"model\": name}]",
                ));
            }
        };
        Ok(BoundEmbed {
            text,
            model,
            attribute: target.to_owned(),
            dims,
        })
    }
}

/// Whether any query vector of a request is a text or a list of rows, or a search box asks for one.
pub fn lacks_vectors(request: &QueryRequest) -> bool {
    request.subqueries.iter().any(|subquery| {
        semantic::is_requested(subquery)
            || vectors(subquery).any(|(_, vector)| !matches!(vector, VectorInput::Values(_)))
    })
}

/// Whether a request compares a query vector with vectors that a backfill has yet to complete. Its query vectors are all values.
pub fn reads_incomplete_vectors(request: &QueryRequest, schema: &NamespaceSchema) -> bool {
    let query_vectors = request.subqueries.iter().flat_map(vectors);
    query_vectors
        .filter_map(|(name, _)| schema.get(name)?.embedding.as_ref())
        .any(|embedding| embedding.backfill.is_some())
}

/// All query vectors of a subquery, each with its attribute.
pub(super) fn vectors(subquery: &Subquery) -> impl Iterator<Item = (&String, &VectorInput)> {
    let (ranking, computations) = match subquery.base() {
        Subquery::Rows(query) => {
            let ranking = match &query.rank_by {
                RankBy::Vector {
                    attribute, vector, ..
                } => Some((attribute, vector)),
                _ => None,
            };
            (ranking, query.compute.as_slice())
        }
        Subquery::Recall(recall) => {
            let ranking = recall.rank_by.as_ref();
            (ranking.map(|(name, vector)| (name, vector)), &[][..])
        }
        Subquery::Totals(_) | Subquery::Search(_) => (None, &[][..]),
    };
    let distances = computations
        .iter()
        .filter_map(|(_, compute)| match compute {
            Compute::VectorDist { attribute, vector } => Some((attribute, vector)),
            _ => None,
        });
    ranking.into_iter().chain(distances)
}

/// All query vectors of a subquery, each with its attribute, to change them.
pub fn vectors_mut(subquery: &mut Subquery) -> Vec<(&mut String, &mut VectorInput)> {
    match subquery {
        Subquery::Rows(query) => {
            let ranking = match &mut query.rank_by {
                RankBy::Vector {
                    attribute, vector, ..
                } => Some((attribute, vector)),
                _ => None,
            };
            let distances = query
                .compute
                .iter_mut()
                .filter_map(|(_, compute)| match compute {
                    Compute::VectorDist { attribute, vector } => Some((attribute, vector)),
                    _ => None,
                });
            ranking.into_iter().chain(distances).collect()
        }
        Subquery::Recall(recall) => {
            let ranking = recall.rank_by.iter_mut();
            ranking
                .map(|(attribute, vector)| (attribute, vector))
                .collect()
        }
        Subquery::Search(search) => vectors_mut(&mut search.base),
        Subquery::Totals(_) => Vec::new(),
    }
}
