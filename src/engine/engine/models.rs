//! Queries that need models: texts are embedded before the search, and rows reranked after it. Neither holds a query permit, so a
//! slow model delays only the requests that need it.

use std::borrow::Cow;
use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Error, Result};
use crate::format::usage::Usage;
use crate::lsm::state::Lifecycle;
use crate::models::{ModelMeter, TextRole};
use crate::namespace::not_found;
use crate::query::embed::{self, BoundEmbed, Embed, QueryModel};
use crate::query::reply::{QueryResponse, SearchReport, SubqueryResult};
use crate::query::request::QueryRequest;
use crate::query::rerank::Rerank;
use crate::query::search::semantic;
use crate::read::visible_schema;
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::embedding::EmbeddingUsage;
use crate::types::{NamespaceName, NamespaceSchema, limits};

const INCOMPLETE_WARNING: &str =
    "some documents are not embedded yet, and are found only by their words";

/// The meter of a request, which is added to its namespace's usage however the request ends.
pub(super) struct ModelCharge<'a> {
    engine: &'a Engine,
    name: &'a NamespaceName,
    pub(super) meter: ModelMeter,
}

impl<'a> ModelCharge<'a> {
    pub(super) fn new(engine: &'a Engine, name: &'a NamespaceName, is_query: bool) -> Self {
        let meter = ModelMeter::new(name.as_str(), is_query);
        Self {
            engine,
            name,
            meter,
        }
    }
}

impl Drop for ModelCharge<'_> {
    fn drop(&mut self) {
        // Older servers could read no usage record with these counters.
        if self.engine.shared.options.format_level >= Usage::MODELS_LEVEL
            && let Some(namespace) = self.engine.catalog.get(self.name)
        {
            namespace.account.add_models(&self.meter);
        }
    }
}

impl Engine {
    /// Runs a request, and orders the rows of all its subqueries by a model, as one result.
    ///
    /// Errors: as `query`, and those of the model. Cancel safe.
    pub async fn query_reranked(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
        rerank: &Rerank,
    ) -> Result<QueryResponse> {
        self.query_with_models(name, request, Some(rerank)).await
    }

    #[boxed]
    pub(super) async fn query_with_models(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
        rerank: Option<&Rerank>,
    ) -> Result<QueryResponse> {
        let schema = self.schema_for(name, request).await?;
        let reranker = rerank.map(|rerank| {
            rerank.check(request, &schema)?;
            self.shared.models.reranker(&rerank.model)
        });
        let reranker = reranker.transpose()?;
        let (charge, request) = (
            ModelCharge::new(self, name, true),
            &semantic::expand(request, &schema)?,
        );
        let is_incomplete = reads_incomplete_vectors(request, &schema)?;
        let request = if request.explain {
            with_placeholders(request, &schema)?
        } else {
            self.embed_texts(request, &schema, &charge.meter).await?
        };
        let mut response = self.query(name, &request).await?;
        response.coverage.embedding = (charge.meter.embedding()).map(|usage| EmbeddingUsage {
            is_incomplete,
            ..usage
        });
        let interpretations = response
            .reports
            .iter_mut()
            .filter_map(|report| report.interpretation.as_mut());
        for interpretation in interpretations.filter(|_| is_incomplete) {
            interpretation.warnings.push(INCOMPLETE_WARNING.to_owned());
        }
        if let Some((rerank, model)) = rerank.zip(reranker).filter(|_| !request.explain) {
            let candidates = Rerank::candidates(std::mem::take(&mut response.found));
            let texts: Vec<Arc<str>> = candidates
                .iter()
                .filter_map(|row| rerank.text_of(row))
                .cloned()
                .collect();
            let scores = model.rerank(&rerank.query, &texts, &charge.meter).await?;
            response.found = vec![SubqueryResult::Rows(rerank.order(candidates, scores))];
            response.reports = Vec::from_iter(SearchReport::combine(response.reports));
        }
        Ok(response)
    }

    /// The schema that a request reads under.
    async fn schema_for(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<Arc<NamespaceSchema>> {
        // Opening a namespace, or an earlier state of it, is the work of a query.
        let _permit = self.shared.admission.acquire(name).await?;
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let view = async {
                let view = namespace.view_at(request.consistency).await?;
                match &request.as_of {
                    _ if view.state.life != Lifecycle::Live => Err(not_found(name)),
                    Some(as_of) => namespace.view_of(as_of, view).await,
                    None => Ok(view),
                }
            };
            let view = self.shared.inspect_damage(view.await);
            Attempt::from_outcome(namespace, view)
        };
        let view = self.catalog.retry(name, attempt).await?;
        Ok(visible_schema(request, &view.schema))
    }

    /// Replaces each text in place of a query vector by its embedding. Equal ones share a call.
    async fn embed_texts(
        &self,
        request: &QueryRequest,
        schema: &NamespaceSchema,
        meter: &ModelMeter,
    ) -> Result<QueryRequest> {
        let mut distinct_texts = Vec::new();
        replace_texts(request, schema, |text| {
            if !distinct_texts.contains(text) {
                distinct_texts.push(text.clone());
            }
            RawValue::Null
        })?;
        let (n_texts, max) = (distinct_texts.len(), limits::SUBQUERIES_MAX);
        if n_texts > max {
            return Err(Error::invalid(format!(
                "`Embed`: expected at most {max} different texts in one request, found {n_texts}"
            )));
        }
        // All models are looked up before the first is called.
        let mut calls = Vec::new();
        for BoundEmbed {
            text,
            model,
            attribute,
            dims,
        } in &distinct_texts
        {
            let model = match model {
                QueryModel::Schema(embedding) => self.shared.models.embedder_for(embedding).await?,
                QueryModel::Named(name) => {
                    let (model, identity) = self.shared.models.embedder(name)?;
                    identity.check_dims(*dims).map_err(|problem| {
                        Error::invalid(format!(
                            "`Embed` for attribute `{attribute}`: model `{name}`: {problem}"
                        ))
                    })?;
                    model
                }
            };
            calls.push(model.embed(std::slice::from_ref(text), TextRole::Query, *dims, meter));
        }
        let mut vectors = Vec::new();
        for call in calls {
            vectors.extend(call.await?);
        }
        replace_texts(request, schema, |text| {
            let mut pairs = distinct_texts.iter().zip(&vectors);
            let (_, vector) = pairs
                .find(|(other, _)| *other == text)
                .expect("the first pass found the same texts");
            raw::of_vector(vector)
        })
    }
}

/// The request as its cost is estimated, under the namespace's whole `schema`. Calls no model.
pub(super) fn for_estimate<'a>(
    request: &'a QueryRequest,
    schema: &Arc<NamespaceSchema>,
) -> Result<Cow<'a, QueryRequest>> {
    if !embed::has_texts(request) {
        return Ok(Cow::Borrowed(request));
    }
    let schema = visible_schema(request, schema);
    with_placeholders(&semantic::expand(request, &schema)?, &schema).map(Cow::Owned)
}

/// Whether a request compares a text with vectors that some documents still lack.
fn reads_incomplete_vectors(request: &QueryRequest, schema: &NamespaceSchema) -> Result<bool> {
    let mut is_incomplete = false;
    replace_texts(request, schema, |text| {
        is_incomplete |=
            matches!(&text.model, QueryModel::Schema(embedding) if embedding.backfill.is_some());
        RawValue::Null
    })?;
    Ok(is_incomplete)
}

/// The request with an arbitrary vector for each text: neither a plan nor an estimate depends on it.
fn with_placeholders(request: &QueryRequest, schema: &NamespaceSchema) -> Result<QueryRequest> {
    replace_texts(request, schema, |text| {
        raw::of_vector(&vec![1.0; text.dims as usize])
    })
}

fn replace_texts(
    request: &QueryRequest,
    schema: &NamespaceSchema,
    mut vector_of: impl FnMut(&BoundEmbed) -> RawValue,
) -> Result<QueryRequest> {
    let mut request = request.clone();
    for (attribute, vector) in request.asks.iter_mut().flat_map(embed::vectors_mut) {
        if let Some(text) = Embed::bind(schema, attribute, vector)? {
            *vector = vector_of(&text);
            *attribute = text.attribute;
        }
    }
    Ok(request)
}
