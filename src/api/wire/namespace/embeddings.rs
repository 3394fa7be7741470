//! The embeddings of a namespace: their list, their changes, and the comparison of two.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::embed::check_dims;
use crate::engine::EmbeddingStatus;
use crate::error::Result;
use crate::filter;
use crate::models::{InputLimits, TokenLimit};
use crate::query::comparison::{ComparedQuery, EmbeddingComparison};
use crate::runtime::Meter;
use crate::types::DocId;
use crate::types::embedding::{Backfill, EmbedSpec, EmbeddingUpdate};
use crate::wire::json::fields::{FromJson, Object, as_object, object, required};
use crate::wire::json::reader::{invalid, parse_object, unknown_variant};
use crate::wire::query::views::IdView;

/// Rows of each query that are compared by default.
const DEFAULT_COMPARED_ROWS: usize = 10;

object! {
    /// A model for a text attribute.
    #[schemars(extend("required" = ["source", "model"]))]
    pub struct NewEmbedding {
        /// The text attribute.
        source: Option<String>,
        /// The name of an embedding model in the server's settings.
        model: Option<String>,
        /// The dimensions. Defaults to the model's.
        dims: Option<usize>,
    }
}

object! {
    /// A change to an embedding, with exactly one field.
    pub struct EmbeddingChange {
        /// `paused` stops the backfill, and `running` resumes it, also after a failure or during a wait. A complete one looks
        /// again for texts without a vector.
        backfill: Option<String>,
        /// True makes queries on the text attribute use this embedding.
        primary: Option<bool>,
    }
}

object! {
    /// Queries to run on two embeddings.
    #[schemars(extend("required" = ["queries"]))]
    pub struct ComparisonRequest<'a> {
        /// Texts, or maps such as `{"text": "ships", "relevant": [1, 7]}` with the ids that answer them.
        queries: Option<&'a Vec<Value>>,
        /// Rows of each query. Defaults to 10.
        limit: Option<usize>,
    }
}

object! {
    struct QueryFields<'a> {
        /// The text.
        text: Option<String>,
        /// The ids of the documents that answer it.
        relevant: Option<&'a Vec<Value>>,
    }
}

/// Parses a new embedding, and returns it after its text attribute. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_new_embedding(body: &[u8], meter: &Meter) -> Result<(String, EmbedSpec)> {
    let fields = NewEmbedding::read("", &parse_object(body, meter)?)?;
    let spec = EmbedSpec {
        dims: fields.dims.map(|dims| check_dims("", dims)).transpose()?,
        ..EmbedSpec::new(&required(fields.model, "", "model")?)
    };
    Ok((required(fields.source, "", "source")?, spec))
}

/// Parses a change. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_embedding_change(body: &[u8], meter: &Meter) -> Result<EmbeddingUpdate> {
    let change = EmbeddingChange::read("", &parse_object(body, meter)?)?;
    match (change.backfill.as_deref(), change.primary) {
        (Some("running"), None) => Ok(EmbeddingUpdate::SetBackfill(Backfill::Running)),
        (Some("paused"), None) => Ok(EmbeddingUpdate::SetBackfill(Backfill::Paused)),
        (Some(other), None) => Err(unknown_variant("backfill", other, &["running", "paused"])),
        (None, Some(true)) => Ok(EmbeddingUpdate::MakePrimary),
        (None, Some(false)) => Err(invalid(
            "primary",
            "expected true: make another embedding of the text primary instead",
        )),
        _ => Err(invalid(
            "backfill",
            "expected either this field or `primary`",
        )),
    }
}

/// Parses the queries of a comparison, and their limit. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_comparison(body: &[u8], meter: &Meter) -> Result<(Vec<ComparedQuery>, usize)> {
    let entries = parse_object(body, meter)?;
    let request = ComparisonRequest::read("", &entries)?;
    let parse_query = |(position, value): (usize, &Value)| {
        let path = &format!("queries[{position}]");
        let fields = match value {
            Value::String(_) => QueryFields {
                text: Some(String::from_json(path, value)?),
                relevant: None,
            },
            _ => QueryFields::read(path, as_object(path, value, "a text or a map")?)?,
        };
        Ok(ComparedQuery {
            text: required(fields.text, path, "text")?,
            relevant_ids: fields
                .relevant
                .into_iter()
                .flatten()
                .map(filter::raw)
                .collect(),
        })
    };
    let queries = required(request.queries, "", "queries")?
        .iter()
        .enumerate()
        .map(parse_query);
    Ok((
        queries.collect::<Result<_>>()?,
        request.limit.unwrap_or(DEFAULT_COMPARED_ROWS),
    ))
}

/// The embeddings of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Embeddings {
    /// The embeddings, by the name of their vector attribute.
    embeddings: Vec<EmbeddingView>,
}

/// The rule by which a model fills a vector attribute, and the progress of its backfill.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Embedding")
)]
struct EmbeddingView {
    /// The vector attribute.
    attribute: String,
    /// The text attribute.
    source: String,
    /// The name of the model.
    model: String,
    /// The dimensions.
    dims: u32,
    /// Whether queries on the text attribute use it.
    primary: bool,
    /// `running`, `paused`, `failed` or `complete`.
    backfill: &'static str,
    /// The documents whose texts have no vector yet.
    remaining_rows: u64,
    /// The cause, if the backfill has failed, waits after an error, or has skipped a text.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl From<Vec<EmbeddingStatus>> for Embeddings {
    fn from(statuses: Vec<EmbeddingStatus>) -> Self {
        let view = |status: EmbeddingStatus| {
            let (backfill, error) = match status.embedding.backfill {
                None => ("complete", None),
                Some(Backfill::Running) => ("running", status.last_error),
                Some(Backfill::Paused) => ("paused", None),
                Some(Backfill::Failed(error)) => ("failed", Some(error)),
            };
            EmbeddingView {
                attribute: status.attribute,
                source: status.embedding.source,
                model: status.embedding.model,
                dims: status.dims,
                primary: !status.embedding.is_secondary,
                backfill,
                remaining_rows: status.remaining_rows,
                error,
            }
        };
        Self {
            embeddings: statuses.into_iter().map(view).collect(),
        }
    }
}

/// The results of an embedding beside those of the primary one.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Comparison<'a> {
    /// The mean share of rows that both have found.
    overlap: f64,
    /// The mean normalized discounted cumulative gain of the queries with `relevant`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ndcg: Option<Sides<f64>>,
    /// Each query, in the order given.
    queries: Vec<QueryView<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct QueryView<'a> {
    text: &'a str,
    overlap: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    ndcg: Option<Sides<f64>>,
    /// The ids found, nearest first.
    #[cfg_attr(feature = "schema", schemars(with = "Sides<Vec<Value>>"))]
    ids: Sides<Vec<IdView<'a>>>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct Sides<T> {
    primary: T,
    candidate: T,
}

impl<T> From<[T; 2]> for Sides<T> {
    fn from([primary, candidate]: [T; 2]) -> Self {
        Self { primary, candidate }
    }
}

impl<'a> From<&'a EmbeddingComparison> for Comparison<'a> {
    fn from(comparison: &'a EmbeddingComparison) -> Self {
        let id_views = |ids: &'a Vec<DocId>| ids.iter().map(IdView).collect();
        let queries = comparison.queries.iter().map(|query| QueryView {
            text: &query.text,
            overlap: query.overlap,
            ndcg: query.ndcg.map(Sides::from),
            ids: query.ids.each_ref().map(id_views).into(),
        });
        Self {
            overlap: comparison.overlap,
            ndcg: comparison.ndcg.map(Sides::from),
            queries: queries.collect(),
        }
    }
}

/// The input that an embedding model reads. It cuts longer documents.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ModelInput {
    /// The text that precedes each document.
    prefix: String,
    /// Maximum bytes, with the prefix.
    max_bytes: u64,
    /// Maximum tokens of a local model, with the prefix and the special ones.
    max_tokens: Option<usize>,
    /// Whether a text is put in lower case before it is tokenized.
    lowercase: bool,
    /// The content of a local model's `tokenizer.json`.
    tokenizer: Option<String>,
}

impl From<InputLimits> for ModelInput {
    fn from(limits: InputLimits) -> Self {
        let tokens = limits.tokens.as_ref();
        Self {
            max_bytes: limits.max_bytes,
            max_tokens: tokens.map(|tokens| tokens.max_tokens),
            lowercase: tokens.is_some_and(|tokens| tokens.is_lowercase),
            tokenizer: tokens.map(|tokens| tokens.tokenizer.to_string()),
            prefix: limits.prefix,
        }
    }
}

impl From<ModelInput> for InputLimits {
    fn from(input: ModelInput) -> Self {
        let tokens = input.max_tokens.zip(input.tokenizer);
        Self {
            prefix: input.prefix,
            max_bytes: input.max_bytes,
            tokens: tokens.map(|(max_tokens, tokenizer)| TokenLimit {
                max_tokens,
                is_lowercase: input.lowercase,
                tokenizer: tokenizer.into(),
            }),
        }
    }
}
