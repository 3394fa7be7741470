//! The JSON of the providers' APIs. Pure.
//!
//! Nothing in a response is trusted: each text must get exactly one result, of the right size and finite.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::failure::Failure;
use super::texts::TextRole;
use crate::config::{ModelApi, ModelSettings};

/// The last segment of a model's URL.
pub(super) fn route(settings: &ModelSettings) -> &'static str {
    match (settings.api, settings.dims) {
        (ModelApi::Openai | ModelApi::Local, _) => "embeddings",
        (ModelApi::Cohere, 0) => "rerank",
        (ModelApi::Cohere, _) => "embed",
    }
}

pub(super) fn embed_request(
    settings: &ModelSettings,
    texts: &[String],
    role: TextRole,
    dims: u32,
) -> Value {
    let model = settings.provider_name();
    let (mut body, dims_field) = match settings.api {
        // Without `encoding_format`: floats are the default, and Voyage refuses to be told so.
        ModelApi::Openai | ModelApi::Local => {
            (json!({"model": model, "input": texts}), "dimensions")
        }
        ModelApi::Cohere => {
            let input_type = match role {
                TextRole::Query => "search_query",
                TextRole::Document => "search_document",
            };
            let body = json!({"model": model, "texts": texts, "input_type": input_type, "embedding_types": ["float"], "truncate": "END"});
            (body, "output_dimension")
        }
    };
    // Models that cannot shorten their vectors refuse the field, whatever its value.
    if dims != settings.dims {
        body[dims_field] = dims.into();
    }
    body
}

pub(super) fn rerank_request(settings: &ModelSettings, query: &str, documents: &[String]) -> Value {
    json!({"model": settings.provider_name(), "query": query, "documents": documents})
}

#[derive(Deserialize)]
struct OpenaiResponse {
    data: Vec<OpenaiEmbedding>,
    #[serde(default)]
    usage: Value,
}

#[derive(Deserialize)]
struct OpenaiEmbedding {
    index: Option<usize>,
    embedding: Vec<f32>,
}

#[derive(Deserialize)]
struct CohereResponse {
    embeddings: CohereEmbeddings,
    #[serde(default)]
    meta: Value,
}

#[derive(Deserialize)]
struct CohereEmbeddings {
    float: Vec<Vec<f32>>,
}

#[derive(Deserialize)]
struct RerankResponse {
    results: Vec<RerankResult>,
}

#[derive(Deserialize)]
struct RerankResult {
    index: usize,
    relevance_score: f64,
}

/// Reads the vectors in the order of their texts, and the tokens if the provider reports them.
pub(super) fn parse_vectors(
    api: ModelApi,
    body: &[u8],
    n_texts: usize,
    dims: u32,
) -> Result<(Vec<Vec<f32>>, Option<u64>), Failure> {
    let (vectors, tokens) = match api {
        ModelApi::Openai | ModelApi::Local => {
            let OpenaiResponse { data, usage } = parse(body)?;
            // Gemini leaves out an index of 0. Results that all lack theirs are in the order of the texts.
            let has_indexes = data.iter().any(|item| item.index.is_some());
            let vectors = data.into_iter().enumerate().map(|(position, item)| {
                let default_index = if has_indexes { 0 } else { position };
                (item.index.unwrap_or(default_index), item.embedding)
            });
            let tokens = usage["prompt_tokens"]
                .as_f64()
                .or(usage["total_tokens"].as_f64());
            (in_order(vectors.collect(), n_texts)?, tokens)
        }
        ModelApi::Cohere => {
            let CohereResponse { embeddings, meta } = parse(body)?;
            let vectors = embeddings.float.into_iter().enumerate();
            (
                in_order(vectors.collect(), n_texts)?,
                meta["billed_units"]["input_tokens"].as_f64(),
            )
        }
    };
    if let Some(vector) = vectors.iter().find(|vector| vector.len() != dims as usize) {
        return Err(Failure::Refusal(format!(
            "expected vectors of {dims} dimensions, found {}: check `dims` and `min_dims` in the server's settings",
            vector.len()
        )));
    }
    if !vectors.iter().flatten().all(|number| number.is_finite()) {
        return Err(Failure::InvalidResponse(
            "expected finite numbers in a vector".to_owned(),
        ));
    }
    Ok((vectors, tokens.map(|tokens| tokens as u64)))
}

/// Reads the scores in the order of their documents. JSON has only finite numbers.
pub(super) fn parse_scores(body: &[u8], n_documents: usize) -> Result<Vec<f64>, Failure> {
    let RerankResponse { results } = parse(body)?;
    let scores = results
        .into_iter()
        .map(|result| (result.index, result.relevance_score));
    in_order(scores.collect(), n_documents)
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    // The parser's message may quote the response, and so a text.
    serde_json::from_slice(body).map_err(|error| {
        Failure::InvalidResponse(format!(
            "expected the JSON of its API with finite numbers, found something else at line {} column {}",
            error.line(),
            error.column()
        ))
    })
}

fn in_order<T>(mut results: Vec<(usize, T)>, n_texts: usize) -> Result<Vec<T>, Failure> {
    if results.len() != n_texts {
        let problem = format!("expected {n_texts} results, found {}", results.len());
        return Err(Failure::InvalidResponse(problem));
    }
    results.sort_by_key(|(index, _)| *index);
    if !results.iter().map(|(index, _)| *index).eq(0..n_texts) {
        let problem = format!("expected each index below {n_texts} once");
        return Err(Failure::InvalidResponse(problem));
    }
    Ok(results.into_iter().map(|(_, result)| result).collect())
}
