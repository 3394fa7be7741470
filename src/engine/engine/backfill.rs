//! Backfills: the work that embeds the texts which were stored before their embedding.
//!
//! Every write brings its own vectors, so the documents that lack one only become fewer, and their texts never change. One pass in
//! the order of ids therefore completes the work, and any server can take it up from the documents alone.
//! Reasons: `docs/decisions/0020-backfills-keep-no-cursor.md`.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures::future::select;
use futures::stream::{FuturesUnordered, StreamExt};

use super::Engine;
use super::embeddings::update_batch;
use super::models::ModelCharge;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::filter::{BoundFilter, Comparison, Target};
use crate::lsm::state::Lifecycle;
use crate::models::TextRole;
use crate::namespace::{Namespace, View, WriteRequest};
use crate::read::{self, Documents};
use crate::rows::{Fields, raw};
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::types::document::{Document, WriteBatch};
use crate::types::embedding::{Backfill, BackfillTexts, Embedding, EmbeddingUpdate, is_blank};
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceSchema, Value};
use crate::{maintain, write};

/// The interval at which the open namespaces are checked for work, milliseconds.
const POLL_MS: u64 = 1_000;
/// Backfills that a server runs or watches at a time.
const BACKFILLS_MAX: usize = 16;
/// Ids that one scan of the namespace keeps.
const IDS_PER_SCAN: usize = 1 << 18;
/// Limits of a batch, in documents. A kill wastes at most one batch.
const BATCH_MIN: usize = 16;
const BATCH_MAX: usize = 1_024;
/// The time that a batch should take, milliseconds. It must be well below [`WATCH_MS`].
const BATCH_MS: u64 = 2_000;
/// The time for which a server waits to see whether another embeds the next documents, milliseconds.
const WATCH_MS: u64 = 10_000;
/// The wait after a failure that may pass, milliseconds.
const RETRY_MS: u64 = 5_000;
/// Attempts to commit a batch before its vectors are given up.
const COMMIT_TRIES_MAX: u32 = 12;

/// The documents that have the text of an embedding and lack its vector. Their texts may be blank.
pub(super) fn unembedded_filter(schema: &NamespaceSchema, target: &str) -> Option<BoundFilter> {
    let vector = schema.get(target)?;
    let text = schema.get(&vector.embedding.as_ref()?.source)?;
    let has_text = BoundFilter::Not(Box::new(BoundFilter::Missing(text.id)));
    Some(BoundFilter::And(vec![
        BoundFilter::Missing(vector.id),
        has_text,
    ]))
}

/// The embeddings whose backfills can proceed in a view.
fn running_backfills(view: &View) -> impl Iterator<Item = (&str, &Embedding)> {
    view.schema.embeddings().filter(|(_, embedding)| {
        embedding.backfill == Some(Backfill::Running)
            && view.state.life == Lifecycle::Live
            && !view.state.settings().read_only
    })
}

/// Whether an error would recur on any server until someone acts.
fn is_lasting(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::InvalidRequest | ErrorKind::TooLarge | ErrorKind::QuotaExceeded
    ) && error.retry_after_ms().is_none()
        && !matches!(error.code(), Code::ModelNotFound | Code::ModelChanged)
}

/// The moment at which local models are downloaded and loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ModelLoading {
    /// So that no request has to wait for it.
    AtStart,
    /// So that a program which embeds nothing needs neither the network nor the memory.
    OnFirstUse,
}

impl Engine {
    /// Loads the local models, then runs the backfills of the open namespaces, until the engine drains. Cancel safe.
    pub async fn run_models(&self) {
        self.run_models_with(ModelLoading::AtStart).await;
    }

    #[boxed]
    pub(crate) async fn run_models_with(&self, loading: ModelLoading) {
        if !self.shared.models.is_empty() {
            let load = async {
                if loading == ModelLoading::AtStart {
                    self.shared.models.load_all().await;
                }
            };
            let work = futures::future::join(load, self.run_backfills());
            select(pin!(self.shared.shutdown.triggered()), pin!(work)).await;
        }
    }

    async fn run_backfills(&self) {
        let (mut jobs, mut started) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            for namespace in self.catalog.open_namespaces() {
                for (target, embedding) in running_backfills(&namespace.view()) {
                    let key = (namespace.id(), target.to_owned());
                    let has_model = self.shared.models.embedder(&embedding.model).is_ok();
                    if has_model && started.len() < BACKFILLS_MAX && started.insert(key.clone()) {
                        let job = BackfillJob::new(self, Arc::clone(&namespace), target);
                        jobs.push(async move { (job.run().await, key).1 });
                    }
                }
            }
            match within_ms(POLL_MS, jobs.next()).await {
                Some(Some(key)) => drop(started.remove(&key)),
                Some(None) => sleep_ms(POLL_MS).await,
                None => {}
            }
        }
    }
}

/// This server's work on one backfill.
struct BackfillJob<'a> {
    engine: &'a Engine,
    namespace: Arc<Namespace>,
    target: String,
    batch_size: usize,
    /// Whether another server may be at work. Two at once would be correct, but pay for each text twice.
    must_watch: bool,
}

/// Documents that lack their vectors, and the view that they were read from.
struct UnembeddedTexts {
    view: Arc<View>,
    embedding: Embedding,
    ids: Vec<DocId>,
    texts: Vec<Arc<str>>,
}

impl<'a> BackfillJob<'a> {
    fn new(engine: &'a Engine, namespace: Arc<Namespace>, target: &str) -> Self {
        let fleet = engine.shared.fleet.get();
        Self {
            engine,
            target: target.to_owned(),
            batch_size: BATCH_MIN,
            must_watch: fleet.is_some_and(|fleet| fleet.committer(&namespace.name).is_some()),
            namespace,
        }
    }

    /// Works until the backfill no longer runs.
    async fn run(mut self) {
        while running_backfills(&self.namespace.view()).any(|(target, _)| target == self.target) {
            let Err(error) = self.pass().await else {
                continue;
            };
            tracing::warn!(namespace = %self.namespace.name, attribute = self.target, error = error.chain(), "backfill interrupted");
            maintain::consider_repair(&self.namespace, &error);
            let failure =
                EmbeddingUpdate::SetBackfill(Backfill::Failed(error.message().to_owned()));
            if !is_lasting(&error) || self.update(failure).await.is_err() {
                sleep_ms(error.retry_after_ms().unwrap_or(0).max(RETRY_MS)).await;
            }
            // A handle whose log is gone never shows that.
            if error.kind() == ErrorKind::NotFound {
                return self.engine.catalog.forget(&self.namespace);
            }
        }
    }

    /// Embeds all documents and completes the backfill. Returns early if it is paused, or another server is at work.
    #[boxed]
    async fn pass(&mut self) -> Result<()> {
        let mut last_id = None;
        loop {
            let Some((ids, has_more)) = self.next_ids(last_id.as_ref()).await? else {
                return Ok(());
            };
            let mut later_ids = &ids[..];
            while !later_ids.is_empty() {
                let n_ids = self
                    .batch_size
                    .min(read::ids_at_once(&self.namespace.view()));
                let batch_ids = later_ids.split_off(..n_ids.min(later_ids.len()));
                if !self.fill(batch_ids.unwrap_or_default()).await? {
                    return Ok(());
                }
            }
            if !has_more {
                self.update(EmbeddingUpdate::CompleteBackfill).await?;
                tracing::info!(namespace = %self.namespace.name, attribute = self.target, "backfill complete");
                return Ok(());
            }
            last_id = ids.last().cloned();
        }
    }

    /// The first ids after `last_id` that may need a vector, and whether there are more; `None` if the embedding is gone.
    async fn next_ids(&self, last_id: Option<&DocId>) -> Result<Option<(Vec<DocId>, bool)>> {
        let view = self.namespace.current_view().await?;
        let Some(filter) = unembedded_filter(&view.schema, &self.target) else {
            return Ok(None);
        };
        let is_later = last_id.map(|id| BoundFilter::Compare {
            target: Target::Id,
            comparison: Comparison::Gt,
            operand: match id {
                DocId::Uint(id) => Value::Uint(*id),
                DocId::Uuid(id) => Value::Uuid(*id),
                DocId::String(id) => Value::String(Arc::from(&**id)),
            },
        });
        let filter = BoundFilter::And(is_later.into_iter().chain([filter]).collect());
        let (all_documents, report) = (Cutoffs::default(), maintain::on_read);
        let ids = read::matching_ids(
            &self.namespace,
            &view,
            &filter,
            all_documents,
            IDS_PER_SCAN,
            report,
        );
        ids.await.map(Some)
    }

    /// Gives vectors to those of these documents that still need one. Returns whether the pass can go on.
    async fn fill(&mut self, ids: &[DocId]) -> Result<bool> {
        let Some(pending) = self.read(ids).await? else {
            return Ok(false);
        };
        let (shared, n_texts) = (&self.engine.shared, pending.ids.len());
        if n_texts == 0 {
            return Ok(true);
        }
        if self.must_watch {
            sleep_ms(WATCH_MS + (shared.entropy.next_u128() as u64) % (WATCH_MS / 2)).await;
            let remaining = self.read(&pending.ids).await?;
            self.must_watch = remaining.is_none_or(|remaining| 2 * remaining.ids.len() <= n_texts);
            return Ok(false);
        }
        let began_ms = shared.clock.monotonic_ms();
        let batch = self.embed(pending).await?;
        // Writers replace a few documents meanwhile; only another backfill fills most.
        self.must_watch =
            2 * self.commit(batch).await? <= n_texts as u64 && n_texts >= BATCH_MIN / 2;
        self.batch_size = match shared.clock.monotonic_ms().saturating_sub(began_ms) {
            _ if self.must_watch => BATCH_MIN,
            elapsed_ms if elapsed_ms > BATCH_MS => (self.batch_size / 2).max(BATCH_MIN),
            elapsed_ms if elapsed_ms < BATCH_MS / 2 => (self.batch_size * 2).min(BATCH_MAX),
            _ => self.batch_size,
        };
        Ok(!self.must_watch)
    }

    /// Reads the newest texts of those of these documents that need a vector; `None` if the backfill no longer runs.
    async fn read(&self, ids: &[DocId]) -> Result<Option<UnembeddedTexts>> {
        let view = self.namespace.current_view().await?;
        let Some((_, embedding)) =
            running_backfills(&view).find(|(target, _)| *target == self.target)
        else {
            return Ok(None);
        };
        let (embedding, mut pair) = (embedding.clone(), NamespaceSchema::clone(&view.schema));
        pair.attributes
            .retain(|name, _| *name == self.target || *name == embedding.source);
        let documents = Documents::including_hidden(&self.namespace, Arc::clone(&view)).await?;
        let documents = documents.with_schema(&pair).get(ids).await?;
        let unembedded_text = |fields: Fields| match fields.get(&*embedding.source) {
            Some(Value::String(text)) if !is_blank(text) && !fields.contains_key(&*self.target) => {
                Some(Arc::clone(text))
            }
            _ => None,
        };
        let texts = documents
            .into_iter()
            .map(|fields| fields.and_then(unembedded_text));
        let (ids, texts) = ids
            .iter()
            .zip(texts)
            .filter_map(|(id, text)| Some((id.clone(), text?)))
            .unzip();
        Ok(Some(UnembeddedTexts {
            view,
            embedding,
            ids,
            texts,
        }))
    }

    async fn embed(&self, pending: UnembeddedTexts) -> Result<WriteBatch> {
        let UnembeddedTexts {
            view,
            embedding,
            ids,
            texts,
        } = pending;
        let charge = ModelCharge::new(self.engine, &self.namespace.name, false);
        let model = self.engine.shared.models.embedder_for(&embedding).await?;
        let dims = view.schema.dims_of(&self.target).unwrap_or(0);
        let vectors = model
            .embed(&texts, TextRole::Document, dims, &charge.meter)
            .await?;
        let bytes = texts
            .iter()
            .map(|text| text.len() + dims as usize * size_of::<f32>())
            .sum();
        let target = Arc::<str>::from(&*self.target);
        let patch = |(id, vector): (&DocId, Vec<f32>)| Document {
            id: raw::of_id(id),
            attributes: vec![(Arc::clone(&target), raw::of_vector(&vector))],
        };
        Ok(WriteBatch {
            patches: ids.iter().zip(vectors).map(patch).collect(),
            is_derived: true,
            embeddings: write::bind::embeddings_of(&view.schema),
            backfill: Some(Arc::new(BackfillTexts {
                attribute: self.target.clone(),
                texts: ids.into_iter().zip(texts).collect(),
            })),
            bytes,
            ..WriteBatch::default()
        })
    }

    /// Commits a batch, and returns the documents that it has patched. The vectors are paid for, so backpressure is waited out.
    async fn commit(&self, batch: WriteBatch) -> Result<u64> {
        let (request, mut n_tries) = (
            WriteRequest {
                batch: Arc::new(batch),
                key: None,
            },
            1,
        );
        loop {
            match write::write(&self.namespace, request.clone()).await {
                Err(error) if error.retry_after_ms().is_some() && n_tries < COMMIT_TRIES_MAX => {
                    sleep_ms(error.retry_after_ms().unwrap_or(RETRY_MS)).await;
                }
                outcome => return Ok(outcome?.rows_patched.unwrap_or(0)),
            }
            n_tries += 1;
        }
    }

    /// Writes to this handle, not to the name, which a restore may have given to other documents.
    async fn update(&self, update: EmbeddingUpdate) -> Result<()> {
        let view = self.namespace.current_view().await?;
        if running_backfills(&view).any(|(target, _)| target == self.target) {
            self.commit(update_batch(&view.schema, &self.target, update)?)
                .await?;
        }
        Ok(())
    }
}
