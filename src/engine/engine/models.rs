//! Queries that need models or stored vectors: these are found before the search, and rows reranked after it. Neither holds a query permit, so a
//! slow model delays only the requests that need it.

use std::borrow::Cow;
use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::ModelCharge;
use crate::error::{Error, Result};
use crate::models::{Model, ModelMeter, TextRole, TokenEstimate};
use crate::namespace::{GrowthPermit, View};
use crate::query::embed::{self, BoundEmbed, QueryModel, QueryVectors};
use crate::query::examples::Examples;
use crate::query::reply::{QueryResponse, SearchReport, SubqueryResult};
use crate::query::request::{QueryRequest, VectorInput};
use crate::query::rerank::Rerank;
use crate::query::search::semantic;
use crate::read::{QueryViews, model_switch_error, union, visible_schema};
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::embedding::EmbeddingUsage;
use crate::types::{NamespaceName, NamespaceSchema, limits};

/// Copies that a query makes of each of its vectors: bound, and while it is compared or sent to another server.
const VECTOR_COPIES: u64 = 3;

const INCOMPLETE_WARNING: &str =
    "some documents are not embedded yet, and are found only by their words";

impl Engine {
    /// Runs a request that may need models. Calls none for a text in `vectors`, and leaves the vectors of its own texts there.
    ///
    /// Errors: as `query`, and those of the models; `Gone` if a text had another model at `since`. Cancel safe.
    #[boxed]
    pub async fn query_with_models(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
        rerank: Option<&Rerank>,
        vectors: &mut QueryVectors,
    ) -> Result<QueryResponse> {
        let views = {
            // Opening a namespace, or an earlier state of it, is the work of a query.
            let _permit = self.shared.query_state.admission.acquire(name).await?;
            self.find_views(name, request).await?
        };
        union::check_embeddings(request, &views.members)?;
        let (namespace, schema) = (Arc::clone(views.namespace()), views.schema(request));
        let reranker = rerank.map(|rerank| {
            rerank.check(request, &schema)?;
            self.shared.models.reranker(&rerank.model)
        });
        let reranker = reranker.transpose()?;
        let mut own_request = request.clone();
        let own_schema = visible_schema(request, &views.members[0].1);
        if let Some(examples) = Examples::bind(&mut own_request, &own_schema)? {
            let lookup = examples.lookup(&own_request);
            let rows = Box::pin(self.run_admitted(name, &lookup, None)).await?;
            examples.resolve(&mut own_request, rows.found)?;
        }
        let texts = self.bind_texts(own_request, schema).await?;
        if let Some(earlier) = &views.earlier {
            texts.check_meaning(name, earlier)?;
        }
        let memory = self
            .shared
            .work_memory
            .growth
            .reserve(name, texts.memory_bytes())
            .await?;
        let charge = ModelCharge::new(&self.catalog, name, true);
        let request = if request.explain {
            texts.with_placeholders()
        } else {
            self.embed_texts(&texts, views, &memory, &charge.meter, vectors)
                .await?;
            texts.with_vectors(vectors)
        };
        let mut response = self.run_admitted(name, &request, None).await?;
        // The query may have read a later state than its texts were bound to.
        if request.since.is_some() && request.as_of.is_none() {
            texts.check_meaning(name, &namespace.view())?;
        }
        let is_incomplete = (response.coverage.embedding).is_some_and(|usage| usage.is_incomplete);
        if let Some(usage) = charge.meter.embedding() {
            response.coverage.embedding = Some(EmbeddingUsage {
                is_incomplete,
                ..usage
            });
        }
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

    /// The request as its cost is estimated, and the memory of its vectors. Calls no model.
    pub(super) async fn for_estimate<'a>(
        &self,
        name: &NamespaceName,
        request: &'a QueryRequest,
        schema: &Arc<NamespaceSchema>,
    ) -> Result<(Cow<'a, QueryRequest>, GrowthPermit)> {
        if !embed::lacks_vectors(request) {
            return Ok((Cow::Borrowed(request), GrowthPermit::default()));
        }
        let mut request = request.clone();
        if let Some(examples) = Examples::bind(&mut request, schema)? {
            examples.resolve_blindly(&mut request);
        }
        let texts = self.bind_texts(request, Arc::clone(schema)).await?;
        let memory = self
            .shared
            .work_memory
            .growth
            .reserve(name, texts.memory_bytes())
            .await?;
        Ok((Cow::Owned(texts.with_placeholders()), memory))
    }

    /// Binds on the compute pool, since a search box over many fields takes long to translate.
    async fn bind_texts(
        &self,
        request: QueryRequest,
        schema: Arc<NamespaceSchema>,
    ) -> Result<QueryTexts> {
        self.shared
            .compute
            .run(move || QueryTexts::bind(&request, &schema))
            .await?
    }

    /// Embeds the texts that `vectors` lacks, once the request has passed its checks and the quota has admitted all of them.
    async fn embed_texts(
        &self,
        texts: &QueryTexts,
        views: QueryViews,
        memory: &GrowthPermit,
        meter: &ModelMeter,
        vectors: &mut QueryVectors,
    ) -> Result<()> {
        vectors.retain(&texts.distinct);
        let (mut calls, mut estimate) = (Vec::new(), TokenEstimate::default());
        for text in &texts.distinct {
            if vectors.get(text).is_none() {
                let model = self.model_for(text).await?;
                estimate += model.estimate(std::slice::from_ref(&text.text), TextRole::Query);
                calls.push((model, text));
            }
        }
        if calls.is_empty() {
            return Ok(());
        }
        let (draft, memory) = (texts.with_placeholders(), memory.clone());
        let check = move || {
            let _memory = memory;
            views.check(draft)
        };
        self.shared.compute.run(check).await??;
        meter.reserve(estimate)?;
        for (model, text) in calls {
            let call = model.embed(
                std::slice::from_ref(&text.text),
                TextRole::Query,
                text.dims,
                meter,
            );
            vectors.insert(text.clone(), raw::of_vector(&call.await?.concat()));
        }
        Ok(())
    }

    async fn model_for(&self, text: &BoundEmbed) -> Result<&Model> {
        match &text.model {
            QueryModel::Schema(embedding) => self.shared.models.embedder_for(embedding).await,
            QueryModel::Named(name) => {
                let (model, identity) = self.shared.models.embedder(name)?;
                identity.check_dims(text.dims).map_err(|problem| {
                    Error::invalid(format!(
                        "`Embed` for attribute `{}`: model `{name}`: {problem}",
                        text.attribute
                    ))
                })?;
                Ok(model)
            }
        }
    }
}

/// A request with texts in place of query vectors, bound to one schema.
struct QueryTexts {
    /// The request with its search by meaning expanded.
    request: QueryRequest,
    distinct: Vec<BoundEmbed>,
    /// For each query vector of the request, the index of its text in `distinct`.
    places: Vec<Option<usize>>,
}

impl QueryTexts {
    /// Errors: `InvalidRequest`.
    fn bind(request: &QueryRequest, schema: &NamespaceSchema) -> Result<Self> {
        let mut request = semantic::expand(request, schema)?;
        let (mut distinct, mut places) = (Vec::new(), Vec::new());
        for (attribute, vector) in request.subqueries.iter_mut().flat_map(embed::vectors_mut) {
            let text = vector.text().map(|text| text.bind(schema, attribute));
            places.push(text.transpose()?.map(|text| {
                let index = distinct.iter().position(|other| *other == text);
                index.unwrap_or_else(|| {
                    distinct.push(text);
                    distinct.len() - 1
                })
            }));
        }
        let (n_texts, max) = (distinct.len(), limits::SUBQUERIES_MAX);
        if n_texts > max {
            return Err(Error::invalid(format!(
                "`Embed`: expected at most {max} different texts in one request, found {n_texts}"
            )));
        }
        Ok(Self {
            request,
            distinct,
            places,
        })
    }

    /// The memory that the request grows into: one short text may stand for a vector in thousands of places.
    fn memory_bytes(&self) -> u64 {
        let dims = self
            .places
            .iter()
            .flatten()
            .map(|index| u64::from(self.distinct[*index].dims));
        VECTOR_COPIES * dims.sum::<u64>() * size_of::<f32>() as u64
    }

    /// Checks that each text which has a meaning in another state has the same one there. Errors: `Gone`.
    fn check_meaning(&self, name: &NamespaceName, view: &View) -> Result<()> {
        let (schema, mut asks) = (
            visible_schema(&self.request, view),
            self.request.subqueries.clone(),
        );
        let vectors = asks.iter_mut().flat_map(embed::vectors_mut);
        for ((attribute, vector), place) in vectors.zip(&self.places) {
            if let (Some(index), Some(text)) = (place, vector.text())
                && let Ok(text) = text.bind(&schema, attribute)
                && !text.is_equivalent(&self.distinct[*index])
            {
                return Err(model_switch_error(name));
            }
        }
        Ok(())
    }

    /// The request with an arbitrary vector for each text: no check, plan or estimate depends on it.
    fn with_placeholders(&self) -> QueryRequest {
        self.replace(|text| raw::of_vector(&vec![1.0; text.dims as usize]))
    }

    /// The request with the vectors of its texts. Binding refuses the null of one that is missing.
    fn with_vectors(&self, vectors: &QueryVectors) -> QueryRequest {
        self.replace(|text| vectors.get(text).cloned().unwrap_or(RawValue::Null))
    }

    fn replace(&self, vector_of: impl Fn(&BoundEmbed) -> RawValue) -> QueryRequest {
        let vectors: Vec<RawValue> = self.distinct.iter().map(vector_of).collect();
        let mut request = self.request.clone();
        let places = request
            .subqueries
            .iter_mut()
            .flat_map(embed::vectors_mut)
            .zip(&self.places);
        for ((attribute, vector), place) in places {
            if let Some(index) = *place {
                attribute.clone_from(&self.distinct[index].attribute);
                *vector = VectorInput::Values(vectors[index].clone());
            }
        }
        request
    }
}
