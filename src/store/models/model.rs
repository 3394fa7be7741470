//! The calls to one model: in batches, a bounded number at a time, and repeated as the provider asks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use serde_json::Value;
use tokio::sync::OnceCell;

use super::api;
use super::endpoint::{self, ModelEndpoint};
use super::failure::{Failure, refuses_input};
use super::input::{InputLimits, UnreadTexts};
#[cfg(feature = "local-models")]
use super::local::LocalModel;
use super::meter::{ModelMeter, TokenEstimate};
#[cfg(not(feature = "local-models"))]
use super::no_local::LocalModel;
use super::texts::{self, TextRole};
use super::transport::Transport;
use crate::boxed;
use crate::config::{ModelApi, ModelSettings};
use crate::error::{Error, Result};
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::runtime::{ComputePool, FairSemaphore, SemaphoreLimits};
use crate::store::retry::RetryPolicy;
use crate::telemetry::Span;
use crate::telemetry::metrics::ModelMetrics;
use crate::types::embedding::ModelIdentity;
use crate::types::lock::Mutex;
use crate::types::{Clock, Entropy};

/// Calls that may wait for their turn.
const WAITING_CALLS_MAX: usize = 4_096;
/// Limits of the backoff before the first retry and before any, milliseconds.
const BACKOFF_MS_FIRST: u64 = 250;
const BACKOFF_MS_MAX: u64 = 4_000;
/// Allowance in a response for each number, in indented JSON, and for all that is neither a number nor a text, bytes.
const NUMBER_BYTES_MAX: usize = 64;
const ENVELOPE_BYTES_MAX: usize = 1 << 20;
/// A text that every working model accepts.
const HARMLESS_TEXT: &str = "a";

/// The dependencies that all models share.
#[derive(Debug)]
pub struct ModelContext {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness, for the backoff.
    pub entropy: Arc<dyn Entropy>,
    /// CPU threads, which parse large responses.
    pub compute: Arc<ComputePool>,
    /// The metrics.
    pub metrics: ModelMetrics,
    /// The receiver of calls in place of each model's URL.
    pub endpoint: Option<Arc<dyn ModelEndpoint>>,
}

/// The state of a local model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ModelState {
    /// The model is being downloaded or read, or nothing has asked for it yet.
    Loading,
    /// The last attempt to load it has failed with this message.
    Failed(String),
    /// The model runs, with a warning for each setting that is guessed or not followed.
    Ready(Vec<String>),
}

/// The vectors that a model has made before it refused a text.
#[derive(Debug)]
pub struct PartialEmbedding {
    /// The vector of each text. Only after a refusal are some missing.
    pub vectors: Vec<Option<Vec<f32>>>,
    /// The index of the refused text, and the error.
    pub refusal: Option<(usize, Error)>,
}

/// The findings that the batches of one request share.
#[derive(Default)]
struct Findings {
    has_accepted: AtomicBool,
    has_refused: AtomicBool,
}

/// A model of the settings.
///
/// Its calls fail with `InvalidRequest` if the provider refuses them, `QuotaExceeded` at its rate limit or the meter's quota, and
/// otherwise with `Unavailable`. They are cancel safe.
#[derive(Debug)]
pub struct Model {
    settings: ModelSettings,
    identity: Option<ModelIdentity>,
    context: Arc<ModelContext>,
    transport: Transport,
    permits: FairSemaphore,
    local: OnceCell<LocalModel>,
    load_error: Mutex<Option<String>>,
}

/// The calls that one queue may have in flight. The rest is kept for others, which then need not wait for a slow call to end.
fn share_of(max_concurrent: usize) -> usize {
    (max_concurrent - max_concurrent.div_ceil(4)).max(1)
}

/// Turns a refusal of the input into one of the call.
fn without_blame(error: Error) -> Error {
    if refuses_input(&error) {
        return Error::new(error.kind(), error.code(), error.message());
    }
    error
}

impl Model {
    pub(super) fn new(settings: ModelSettings, context: Arc<ModelContext>) -> Self {
        Self {
            identity: settings.identity(),
            permits: FairSemaphore::new(SemaphoreLimits {
                total: settings.max_concurrent,
                per_key: share_of(settings.max_concurrent),
                waiting: WAITING_CALLS_MAX,
                wait_ms: settings.request_timeout_ms,
            }),
            transport: Transport::default(),
            local: OnceCell::new(),
            load_error: Mutex::default(),
            settings,
            context,
        }
    }

    pub(super) fn identity(&self) -> Option<ModelIdentity> {
        let mut identity = self.identity.clone()?;
        if let Some(local) = self.local.get() {
            identity.fingerprint.clone_from(&local.fingerprint);
        }
        Some(identity)
    }

    /// Downloads and loads a local model, once. Errors: `InvalidRequest` for its files or settings, `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn load(&self) -> Result<()> {
        self.local().await.map(drop)
    }

    async fn local(&self) -> Result<Option<&LocalModel>> {
        if self.settings.api != ModelApi::Local {
            return Ok(None);
        }
        let local = self
            .local
            .get_or_try_init(|| Box::pin(LocalModel::load(&self.settings)));
        let local = local
            .await
            .map_err(|failure| failure.into_error(&self.settings.name))
            .inspect_err(|error| *self.load_error.lock() = Some(error.message().to_owned()))?;
        Ok(Some(local))
    }

    /// The state of a local model; `None` for one behind an API.
    pub(super) fn state(&self) -> Option<ModelState> {
        let state = match (self.local.get(), self.load_error.lock().clone()) {
            (Some(local), _) => ModelState::Ready(local.warnings.clone()),
            (None, Some(message)) => ModelState::Failed(message),
            (None, None) => ModelState::Loading,
        };
        (self.settings.api == ModelApi::Local).then_some(state)
    }

    /// The lengths at which documents are cut. Errors and cancel safety: as [`Self::load`].
    #[boxed]
    pub async fn input_limits(&self) -> Result<InputLimits> {
        Ok(InputLimits {
            prefix: self.settings.document_prefix.clone().unwrap_or_default(),
            max_bytes: self.settings.max_text_bytes,
            tokens: self.local().await?.and_then(LocalModel::token_limit),
        })
    }

    /// Estimates the tokens of texts as they would be sent.
    pub fn estimate(&self, texts: &[Arc<str>], role: TextRole) -> TokenEstimate {
        let tokens = texts.iter().map(|text| {
            let [prefix, text] = texts::parts(&self.settings, role, text);
            texts::n_tokens(prefix.len() + text.len())
        });
        TokenEstimate {
            n_tokens: tokens.sum(),
            n_texts: texts.len(),
        }
    }

    /// Returns a finite vector of `dims` dimensions for each text, in order.
    #[boxed]
    pub async fn embed(
        &self,
        texts: &[Arc<str>],
        role: TextRole,
        dims: u32,
        meter: &ModelMeter,
    ) -> Result<Vec<Vec<f32>>> {
        let embed_batch = |batch| self.embed_batch(batch, role, dims, meter);
        self.embed_by(texts, role, meter, embed_batch).await
    }

    /// Embeds documents up to one that the model refuses, which it finds by halving the refused call. Calls in flight may finish,
    /// so that nothing is paid for in vain. A provider that takes fewer texts a call than the settings say refuses none.
    ///
    /// Errors: as `embed`, but never a refusal of the input.
    #[boxed]
    pub async fn embed_until_refusal(
        &self,
        texts: &[Arc<str>],
        dims: u32,
        meter: &ModelMeter,
    ) -> Result<PartialEmbedding> {
        let findings = Findings::default();
        let embed_batch = |batch| self.embed_in_halves(batch, dims, meter, &findings);
        let outcomes = self
            .embed_by(texts, TextRole::Document, meter, embed_batch)
            .await?;
        let mut embedding = PartialEmbedding {
            vectors: Vec::with_capacity(texts.len()),
            refusal: None,
        };
        for (index, outcome) in outcomes.into_iter().enumerate() {
            let vector = outcome.transpose().unwrap_or_else(|error| {
                embedding.refusal.get_or_insert((index, error));
                None
            });
            embedding.vectors.push(vector);
        }
        Ok(embedding)
    }

    /// Runs `work` on each batch, once the quota has admitted all of them, and meters the time.
    async fn embed_by<T: Send, F: Future<Output = Result<Vec<T>>> + Send>(
        &self,
        texts: &[Arc<str>],
        role: TextRole,
        meter: &ModelMeter,
        work: impl Fn(Vec<String>) -> F + Send + Sync,
    ) -> Result<Vec<T>> {
        meter.reserve(self.estimate(texts, role))?;
        let began_ms = self.context.clock.monotonic_ms();
        let results = self.in_batches("embed", texts, role, work).await?;
        if !texts.is_empty() {
            meter.add_embedding(
                0,
                self.context.clock.monotonic_ms().saturating_sub(began_ms),
            );
        }
        Ok(results)
    }

    /// Returns the vector or the refusal of each text, and `None` for those that were left after a refusal.
    async fn embed_in_halves(
        &self,
        batch: Vec<String>,
        dims: u32,
        meter: &ModelMeter,
        findings: &Findings,
    ) -> Result<Vec<Option<Result<Vec<f32>>>>> {
        let embed = |texts| self.embed_batch(texts, TextRole::Document, dims, meter);
        let (mut outcomes, mut parts) = (Vec::new(), vec![&batch[..]]);
        while let Some(part) = parts.pop()
            && !findings.has_refused.load(Ordering::Relaxed)
        {
            match embed(part.to_vec()).await {
                Ok(vectors) => {
                    findings.has_accepted.store(true, Ordering::Relaxed);
                    outcomes.extend(vectors.into_iter().map(|vector| Some(Ok(vector))));
                }
                Err(error) if !refuses_input(&error) => return Err(error),
                Err(_) if part.len() > 1 => {
                    let (first_half, second_half) = part.split_at(part.len() / 2);
                    parts.extend([second_half, first_half]);
                }
                Err(error) => {
                    findings.has_refused.store(true, Ordering::Relaxed);
                    // Some providers answer a wrong key or parameter like a bad text. A load would then skip every row.
                    if !findings.has_accepted.load(Ordering::Relaxed) {
                        let probe = embed(vec![HARMLESS_TEXT.to_owned()]).await;
                        probe.map_err(without_blame)?;
                    }
                    outcomes.push(Some(Err(error)));
                }
            }
        }
        outcomes.resize_with(batch.len(), || None);
        Ok(outcomes)
    }

    /// Embeds the texts of one call.
    async fn embed_batch(
        &self,
        batch: Vec<String>,
        role: TextRole,
        dims: u32,
        meter: &ModelMeter,
    ) -> Result<Vec<Vec<f32>>> {
        let (api, n_texts) = (self.settings.api, batch.len());
        let n_estimated = batch.iter().map(|text| texts::n_tokens(text.len())).sum();
        let local = self.local().await?;
        let mut unread = Vec::from_iter(batch.iter().map(|text| UnreadTexts {
            n_cut: texts::is_full(&self.settings, text).into(),
            n_unknown: 0,
        }));
        let call = async {
            if let Some(local) = local {
                return self
                    .call_local(n_texts, local.embed(batch, role, dims, &mut unread))
                    .await;
            }
            let request = api::embed_request(&self.settings, &batch, role, dims);
            let parse = move |body: &[u8]| api::parse_vectors(api, body, n_texts, dims);
            let (vectors, tokens) = self
                .call(&request, n_texts, dims as usize, parse, meter)
                .await?;
            Ok((vectors, tokens.unwrap_or(n_estimated)))
        };
        let (vectors, tokens) = meter.spend(n_estimated, call).await?;
        meter.add_embedding(tokens, 0);
        unread.into_iter().for_each(|count| meter.add_unread(count));
        let tokens_total = &self.context.metrics.tokens_total;
        tokens_total
            .with_label_values(&[&self.settings.name])
            .inc_by(tokens);
        Ok(vectors)
    }

    /// Returns a finite score for each document, in order. Higher is more relevant.
    #[boxed]
    pub async fn rerank(
        &self,
        query: &str,
        documents: &[Arc<str>],
        meter: &ModelMeter,
    ) -> Result<Vec<f64>> {
        let query = &texts::parts(&self.settings, TextRole::Query, query).concat();
        // The model reads the query again with each document.
        let query_tokens = texts::n_tokens(query.len());
        let mut estimate = self.estimate(documents, TextRole::Document);
        estimate.n_tokens += query_tokens * documents.len() as u64;
        meter.reserve(estimate)?;
        let local = self.local().await?;
        let score_batch = |batch: Vec<String>| async move {
            let n_documents = batch.len();
            let tokens = batch
                .iter()
                .map(|text| query_tokens + texts::n_tokens(text.len()));
            let n_tokens = tokens.sum();
            let call = async {
                let scores = match local {
                    Some(local) => {
                        self.call_local(n_documents, local.rerank(query, batch))
                            .await?
                    }
                    None => {
                        let request = api::rerank_request(&self.settings, query, &batch);
                        let parse = move |body: &[u8]| api::parse_scores(body, n_documents);
                        self.call(&request, n_documents, 1, parse, meter).await?
                    }
                };
                Ok((scores, n_tokens))
            };
            let (scores, _) = meter.spend(n_tokens, call).await?;
            meter.add_reranked(n_documents);
            Ok(scores)
        };
        self.in_batches("rerank", documents, TextRole::Document, score_batch)
            .await
    }

    /// Runs `work` on each batch, and joins the results. The first failure cancels the rest.
    async fn in_batches<T: Send, F: Future<Output = Result<Vec<T>>> + Send>(
        &self,
        operation: &'static str,
        texts: &[Arc<str>],
        role: TextRole,
        work: impl Fn(Vec<String>) -> F + Send + Sync,
    ) -> Result<Vec<T>> {
        let span = Span::child(operation);
        span.set_text("elacsym.model", &self.settings.name)
            .set_number("elacsym.texts", texts.len());
        let parts: Vec<[&str; 2]> = texts
            .iter()
            .map(|text| texts::parts(&self.settings, role, text))
            .collect();
        let sizes = parts.iter().map(|[prefix, text]| prefix.len() + text.len());
        let (parts, work) = (&parts, &work);
        let mut calls = Vec::new();
        for range in texts::batches(&self.settings, sizes) {
            calls.push(async move {
                let batch = parts[range.clone()]
                    .iter()
                    .map(|parts| parts.concat())
                    .collect();
                work(batch).await.map(|results| (range.start, results))
            });
        }
        let concurrency = match self.settings.api {
            // Its batch already fills all threads.
            ModelApi::Local => 1,
            ModelApi::Openai | ModelApi::Cohere => share_of(self.settings.max_concurrent),
        };
        let calls = stream::iter(calls).buffer_unordered(concurrency);
        let mut batches: Vec<(usize, Vec<T>)> = span.scope(calls.try_collect()).await?;
        batches.sort_by_key(|(start, _)| *start);
        Ok(batches
            .into_iter()
            .flat_map(|(_, results)| results)
            .collect())
    }

    /// Counts a batch of a local model as a call. It would fail again, so it is not repeated.
    async fn call_local<T>(
        &self,
        n_texts: usize,
        work: impl Future<Output = Result<T, Failure>> + Send,
    ) -> Result<T> {
        let (ModelContext { clock, metrics, .. }, name) =
            (&*self.context, self.settings.name.as_str());
        let began_us = clock.monotonic_us();
        let result = work.await;
        let label = result.as_ref().map_or_else(Failure::label, |_| "ok");
        metrics.calls_total.with_label_values(&[name, label]).inc();
        let call_seconds = metrics.call_seconds.with_label_values(&[name]);
        call_seconds.observe(clock.seconds_since(began_us));
        let results = result.map_err(|failure| failure.into_error(name))?;
        metrics
            .texts_total
            .with_label_values(&[name])
            .inc_by(n_texts as u64);
        Ok(results)
    }

    /// Sends a request until it succeeds, or the attempts or their time are used up.
    async fn call<T: Send + 'static>(
        &self,
        request: &Value,
        n_texts: usize,
        numbers_per_text: usize,
        parse: impl Fn(&[u8]) -> Result<T, Failure> + Copy + Send + 'static,
        meter: &ModelMeter,
    ) -> Result<T> {
        let ModelContext {
            clock,
            entropy,
            compute,
            metrics,
            ..
        } = &*self.context;
        let (name, body) = (
            self.settings.name.as_str(),
            Bytes::from(request.to_string()),
        );
        // Providers may echo the texts, with every character escaped.
        let max_bytes =
            ENVELOPE_BYTES_MAX + 6 * body.len() + n_texts * numbers_per_text * NUMBER_BYTES_MAX;
        let policy = RetryPolicy {
            tries_max: self.settings.retry_max_tries,
            total_ms_max: self.settings.retry_budget_ms,
            backoff_ms_first: BACKOFF_MS_FIRST,
            backoff_ms_max: BACKOFF_MS_MAX,
        };
        let (began_ms, mut n_failed) = (clock.monotonic_ms(), 0);
        loop {
            let span = Span::client("model.call");
            let result = match self.attempt(body.clone(), max_bytes, meter).await {
                Ok(bytes) => {
                    compute
                        .run_sized(bytes.len() as u64, move || parse(&bytes))
                        .await?
                }
                Err(failure) => Err(failure),
            };
            let label = result.as_ref().map_or_else(Failure::label, |_| "ok");
            metrics.calls_total.with_label_values(&[name, label]).inc();
            let failure = match result {
                Ok(results) => {
                    metrics
                        .texts_total
                        .with_label_values(&[name])
                        .inc_by(n_texts as u64);
                    return Ok(results);
                }
                Err(failure) => failure,
            };
            span.fail(label);
            drop(span);
            n_failed += 1;
            // The backoff is added so that calls which were told the same delay do not return together.
            let backoff_ms = policy.backoff_ms(n_failed, entropy.next_u128());
            let left_ms = policy
                .total_ms_max
                .saturating_sub(clock.monotonic_ms().saturating_sub(began_ms));
            match failure.retry_after_ms() {
                Some(delay_ms) if n_failed < policy.tries_max && delay_ms < left_ms => {
                    sleep_ms(delay_ms.saturating_add(backoff_ms).min(left_ms)).await;
                }
                _ => return Err(failure.into_error(name)),
            }
        }
    }

    async fn attempt(
        &self,
        body: Bytes,
        max_bytes: usize,
        meter: &ModelMeter,
    ) -> Result<Vec<u8>, Failure> {
        let (settings, clock) = (&self.settings, &self.context.clock);
        let _permit = self.permits.take(meter.queue).await.map_err(|_| {
            let problem = format!(
                "the server is at its limit of {} concurrent calls",
                settings.max_concurrent
            );
            Failure::Outage(problem, None)
        })?;
        let (began_us, timeout_ms) = (clock.monotonic_us(), settings.request_timeout_ms);
        let post = async {
            match &self.context.endpoint {
                Some(receiver) => endpoint::post(&**receiver, body).await,
                None => (self.transport.post(settings, body, max_bytes, clock.now())).await,
            }
        };
        let response = within_ms(timeout_ms, post).await;
        let call_seconds = &self.context.metrics.call_seconds;
        call_seconds
            .with_label_values(&[&settings.name])
            .observe(clock.seconds_since(began_us));
        response.unwrap_or_else(|| {
            Err(Failure::Outage(
                format!("no response within {timeout_ms} ms"),
                None,
            ))
        })
    }
}
