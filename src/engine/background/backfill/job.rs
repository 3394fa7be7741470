//! A server's work on one backfill, in turns.

use std::sync::Arc;

use super::pace::{self, BATCH_MIN, BatchSize, RETRY_MS};
use super::places::Places;
use super::texts::{StoredText, ids_after, read_texts, unembedded_filter};
use crate::boxed;
use crate::catalog::{Catalog, ModelCharge};
use crate::error::{Error, ErrorKind, Result};
use crate::lsm::entry::WriteEntry;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::maintain::backfill_errors::{FAILED_PROBE, FAILED_TEXTS, storable_message};
use crate::models::{TextRole, exceeds_whole_quota};
use crate::namespace::{Namespace, View, WriteRequest};
use crate::rows::raw;
use crate::runtime::clock::sleep_ms;
use crate::types::document::Document;
use crate::types::embedding::{Backfill, BackfillTexts, Embedding};
use crate::types::write::{WriteBatch, WriteOrigin};
use crate::types::{DocId, NamespaceSchema, WalSeq};
use crate::write::rehearsal::rehearse;
use crate::write::{self, MODEL_AUTHOR};
use crate::{maintain, read};

/// The interval at which a waiting job looks whether it was paused or resumed, milliseconds.
const POLL_MS: u64 = 1_000;
/// The time for which a server waits to see whether another embeds the next documents, milliseconds. It is that of several batches.
const WATCH_MS: u64 = 10_000;
/// Batches after which a job gives its place to another. Each turn begins with a scan.
const TURN_BATCHES: u32 = 16;
/// Attempts to commit a batch before its vectors are given up.
const COMMIT_TRIES_MAX: u32 = 12;
/// A text that every model takes. It tells a failure of the provider from that of a document.
const PROBE_TEXT: &str = "test";

/// The embeddings whose backfills can proceed in a state.
pub(super) fn running_backfills(state: &State) -> impl Iterator<Item = (&str, &Embedding)> {
    state.schema.embeddings().filter(|(_, embedding)| {
        embedding.backfill == Some(Backfill::Running)
            && state.life == Lifecycle::Live
            && !state.settings().read_only
    })
}

/// This server's work on one backfill.
pub(super) struct BackfillJob<'a> {
    catalog: &'a Catalog,
    places: &'a Places,
    namespace: Arc<Namespace>,
    target: String,
    batch_size: BatchSize,
    pass: Pass,
    /// Whether another server may be at work. Two at once would be correct, but pay for each text twice.
    must_watch: bool,
    /// The documents that lacked their vectors when this server began to watch.
    watched_ids: Vec<DocId>,
    /// Turns that have failed since the last commit.
    n_failures: u32,
}

/// A walk through the documents in the order of ids.
#[derive(Default)]
struct Pass {
    /// The last restore before it began. A later one may have put documents without vectors behind it.
    reset_seq: WalSeq,
    last_id: Option<DocId>,
    /// The texts on which the model has failed.
    n_skipped: u64,
    /// The error of one of them: the first that may pass, if any may.
    skip_error: Option<Error>,
}

/// The end of a batch.
enum BatchOutcome {
    /// The pass can move beyond its documents.
    Done,
    /// The next batch has fewer of the same documents.
    TooLarge,
    /// The turn ends, and the next follows after so many milliseconds.
    EndOfTurn(u64),
}

impl<'a> BackfillJob<'a> {
    pub(super) fn new(
        catalog: &'a Catalog,
        places: &'a Places,
        namespace: Arc<Namespace>,
        target: &str,
    ) -> Self {
        let fleet = catalog.shared.fleet.get();
        Self {
            catalog,
            places,
            target: target.to_owned(),
            batch_size: BatchSize::new(),
            pass: Pass::default(),
            must_watch: fleet.is_some_and(|fleet| fleet.committer(&namespace.name).is_some()),
            watched_ids: Vec::new(),
            n_failures: 0,
            namespace,
        }
    }

    /// The embedding, if its backfill can proceed in a state.
    fn embedding_in<'s>(&self, state: &'s State) -> Option<&'s Embedding> {
        let mut backfills = running_backfills(state);
        backfills.find_map(|(target, embedding)| (target == self.target).then_some(embedding))
    }

    fn is_running(&self) -> bool {
        self.embedding_in(&self.namespace.view().state).is_some()
    }

    fn is_failing(&self) -> bool {
        self.n_failures > 0 || self.batch_size.has_suspects()
    }

    /// Works until the backfill no longer runs.
    pub(super) async fn run(mut self) {
        while self.is_running() {
            let place = self.places.take(&self.namespace.name, self.is_failing());
            let place = place.await;
            let outcome = self.take_turn().await;
            drop(place);
            match outcome {
                Ok(0) => {}
                Ok(pause_ms) => sleep_ms(pause_ms).await,
                // A handle whose log is gone never shows that.
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return self.catalog.forget(&self.namespace);
                }
                Err(error) => self.recover(&error).await,
            }
        }
    }

    /// Works until the backfill no longer runs, or must wait for its provider, its quota or another server.
    pub(super) async fn run_until_wait(mut self) {
        // There is no time to watch another server first. The first batch shows whether one is at work.
        self.must_watch = false;
        while self.is_running() {
            let place = self.places.take(&self.namespace.name, self.is_failing());
            let _place = place.await;
            match self.take_turn().await {
                Ok(0) => {}
                Ok(_pause_ms) => return,
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return self.catalog.forget(&self.namespace);
                }
                Err(error) => {
                    if !self.fail_if_lasting(&error).await {
                        self.show_wait(&error, "for the next run of `elacsym maintain`")
                            .await;
                    }
                    return;
                }
            }
        }
    }

    /// Logs the error of a turn, and marks the backfill as failed if the error would recur. Returns whether it is marked.
    async fn fail_if_lasting(&self, error: &Error) -> bool {
        tracing::warn!(namespace = %self.namespace.name, attribute = self.target, error = error.chain(), "backfill interrupted");
        maintain::consider_repair(&self.namespace, error);
        let failure = Backfill::Failed(storable_message(error));
        pace::is_lasting(error) && self.end(Some(failure)).await.is_ok()
    }

    /// Lists the backfill with the error after which it waits. Returns whether that has succeeded.
    async fn show_wait(&self, error: &Error, duration: &str) -> bool {
        let reason = format!("{}; waiting {duration}", storable_message(error));
        self.show_error(Some(&reason)).await.is_ok()
    }

    /// Marks the backfill as failed, or waits until the next attempt is due or a user asks for it.
    async fn recover(&mut self, error: &Error) {
        if self.fail_if_lasting(error).await {
            return;
        }
        self.n_failures += 1;
        let wait_ms = pace::wait_ms(self.n_failures, error);
        let duration = format!("{} s", wait_ms.div_ceil(1_000));
        let is_shown = self.show_wait(error, &duration).await;
        for _ in 0..wait_ms.div_ceil(POLL_MS) {
            sleep_ms(POLL_MS).await;
            let state = Arc::clone(&self.namespace.view().state);
            let is_resumed = is_shown && state.backfill_error(&self.target).is_none();
            if is_resumed || !self.is_running() {
                return;
            }
        }
    }

    /// Embeds documents until all have their vectors, or another job or server should go on. Returns the milliseconds until the
    /// next turn.
    #[boxed]
    async fn take_turn(&mut self) -> Result<u64> {
        if !self.watched_ids.is_empty() {
            let watched_ids = std::mem::take(&mut self.watched_ids);
            let remaining = self.read(&watched_ids).await?;
            self.must_watch =
                remaining.is_none_or(|(_, texts)| 2 * texts.len() <= watched_ids.len());
        }
        let view = self.namespace.current_view().await?;
        if self.pass.reset_seq != view.state.reset_seq() {
            self.pass = Pass {
                reset_seq: view.state.reset_seq(),
                ..Pass::default()
            };
        }
        let Some(filter) = unembedded_filter(&view.schema, &self.target) else {
            return Ok(0);
        };
        let last_id = self.pass.last_id.as_ref();
        let (ids, has_more) = ids_after(&self.namespace, &view, filter, last_id).await?;
        drop(view);
        let mut later_ids = &ids[..];
        let mut n_batches = 0;
        while !later_ids.is_empty() {
            let has_had_its_turn =
                n_batches >= TURN_BATCHES || (n_batches > 0 && self.is_failing());
            if has_had_its_turn && self.places.are_wanted() {
                return Ok(0);
            }
            n_batches += 1;
            let n_ids = read::ids_at_once(&self.namespace.view()).min(self.batch_size.next());
            let (batch_ids, rest) = later_ids.split_at(n_ids.min(later_ids.len()));
            match self.fill(batch_ids).await? {
                BatchOutcome::Done => {
                    self.pass.last_id = batch_ids.last().cloned();
                    later_ids = rest;
                }
                BatchOutcome::TooLarge => {}
                BatchOutcome::EndOfTurn(pause_ms) => return Ok(pause_ms),
            }
        }
        if !has_more {
            self.finish_pass().await?;
        }
        Ok(0)
    }

    /// Completes the backfill. Errors: that of a skipped text, if there is one.
    async fn finish_pass(&mut self) -> Result<()> {
        let n_skipped = std::mem::take(&mut self.pass.n_skipped);
        self.pass.last_id = None;
        match self.pass.skip_error.take() {
            None => self.end(None).await,
            Some(error) => Err(error.within(&format!(
                "{FAILED_TEXTS} {n_skipped} of the texts: change or remove them, then resume the backfill"
            ))),
        }
    }

    /// Gives vectors to those of these documents that still need one.
    async fn fill(&mut self, ids: &[DocId]) -> Result<BatchOutcome> {
        let Some((view, texts)) = self.read(ids).await? else {
            return Ok(BatchOutcome::EndOfTurn(0));
        };
        let shared = &self.catalog.shared;
        let n_texts = texts.len();
        if n_texts == 0 {
            return Ok(BatchOutcome::Done);
        }
        if self.must_watch {
            self.watched_ids = texts.into_iter().map(|stored| stored.id).collect();
            let jitter_ms = (shared.entropy.next_u128() as u64) % (WATCH_MS / 2);
            return Ok(BatchOutcome::EndOfTurn(WATCH_MS + jitter_ms));
        }
        let began_ms = shared.clock.monotonic_ms();
        let inputs = Vec::from_iter(texts.iter().map(|stored| Arc::clone(&stored.text)));
        // A quota that would refuse the vectors must do so before they are paid for.
        let zeros = vec![0.0; view.schema.dims_of(&self.target).unwrap_or(0) as usize];
        let draft = self.patches(&view.schema, &texts, texts.iter().map(|_| &zeros));
        rehearse(&self.namespace, draft, Default::default()).await?;
        let vectors = match self.embed(&view, &inputs).await {
            Ok(vectors) => vectors,
            Err(error) => return self.narrow_down(&view, ids.len(), &texts, error).await,
        };
        let request = self.patches(&view.schema, &texts, vectors.iter());
        // Writers replace a few documents meanwhile; only another backfill fills most.
        self.must_watch =
            2 * self.commit(request).await? <= n_texts as u64 && n_texts >= BATCH_MIN / 2;
        self.n_failures = 0;
        if self.must_watch {
            self.batch_size = BatchSize::new();
            return Ok(BatchOutcome::EndOfTurn(0));
        }
        let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
        self.batch_size.record_success(ids.len(), elapsed_ms);
        if self.pass.n_skipped == 0 {
            self.show_error(None).await?;
        }
        Ok(BatchOutcome::Done)
    }

    /// Halves a batch that the model has failed on, or skips its only text. Errors: those that no text has caused.
    async fn narrow_down(
        &mut self,
        view: &View,
        n_ids: usize,
        texts: &[StoredText],
        error: Error,
    ) -> Result<BatchOutcome> {
        if exceeds_whole_quota(&error) && n_ids > 1 {
            self.batch_size.shrink(n_ids);
            return Ok(BatchOutcome::TooLarge);
        }
        if !pace::may_be_of_one_text(&error) {
            return Err(error);
        }
        if texts.len() == 1 || !self.batch_size.has_suspects() {
            let probe = self.embed(view, &[PROBE_TEXT.into()]).await;
            probe.map_err(|error| error.trusting_quote().within(FAILED_PROBE))?;
        }
        let [StoredText { id, .. }] = texts else {
            self.batch_size.record_failure(n_ids);
            return Ok(BatchOutcome::TooLarge);
        };
        tracing::warn!(namespace = %self.namespace.name, attribute = self.target, %id, error = error.chain(), "backfill skips a text");
        if self.pass.n_skipped == 0 && self.n_failures == 0 {
            let reason = format!("{FAILED_TEXTS} a text: {}", storable_message(&error));
            self.show_error(Some(&reason)).await?;
        }
        self.batch_size.record_skip();
        self.pass.n_skipped += 1;
        let earlier_error = self.pass.skip_error.as_ref();
        if earlier_error
            .is_none_or(|earlier| pace::is_lasting(earlier) && !pace::is_lasting(&error))
        {
            self.pass.skip_error = Some(error);
        }
        Ok(BatchOutcome::Done)
    }

    /// Reads the newest texts of those of these documents that need a vector; `None` if the pass cannot go on.
    async fn read(&self, ids: &[DocId]) -> Result<Option<(Arc<View>, Vec<StoredText>)>> {
        let view = self.namespace.current_view().await?;
        let embedding = self.embedding_in(&view.state);
        let Some(embedding) = embedding.filter(|_| view.state.reset_seq() == self.pass.reset_seq)
        else {
            return Ok(None);
        };
        let names = (&*embedding.source, &*self.target);
        let mut texts = read_texts(&self.namespace, &view, names, ids).await?;
        texts.retain(|stored| stored.vector.is_none());
        Ok(Some((view, texts)))
    }

    async fn embed(&self, view: &View, texts: &[Arc<str>]) -> Result<Vec<Vec<f32>>> {
        let embedding = self.embedding_in(&view.state);
        let embedding =
            embedding.ok_or_else(|| Error::internal("texts were read without a backfill"))?;
        let charge = ModelCharge::new(self.catalog, &self.namespace.name, false);
        let model = self.catalog.shared.models.embedder_for(embedding).await?;
        let dims = view.schema.dims_of(&self.target).unwrap_or(0);
        model
            .embed(texts, TextRole::Document, dims, &charge.meter)
            .await
    }

    /// The write that gives each text its vector.
    fn patches<'v>(
        &self,
        schema: &NamespaceSchema,
        texts: &[StoredText],
        vectors: impl Iterator<Item = &'v Vec<f32>>,
    ) -> WriteRequest {
        let target = Arc::<str>::from(&*self.target);
        let vector_bytes = schema.dims_of(&target).unwrap_or(0) as usize * size_of::<f32>();
        let patch = |(stored, vector): (&StoredText, &Vec<f32>)| Document {
            id: raw::of_id(&stored.id),
            attributes: vec![(Arc::clone(&target), raw::of_vector(vector))],
        };
        let pairs = texts
            .iter()
            .map(|stored| (stored.id.clone(), Arc::clone(&stored.text)));
        let batch = WriteBatch {
            author: Some(MODEL_AUTHOR.into()),
            embeddings: write::bind::embeddings_of(schema),
            origin: WriteOrigin::Backfill(Arc::new(BackfillTexts {
                attribute: self.target.clone(),
                texts: pairs.collect(),
            })),
            bytes: texts
                .iter()
                .map(|stored| stored.text.len() + vector_bytes)
                .sum(),
            ..WriteBatch::patch(texts.iter().zip(vectors).map(patch).collect())
        };
        WriteRequest {
            batch: Arc::new(batch),
            key: None,
        }
    }

    /// Commits a batch, and returns the documents that it has patched. The vectors are paid for, so backpressure is waited out.
    async fn commit(&self, request: WriteRequest) -> Result<u64> {
        let mut n_tries = 1;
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

    /// Sets or clears the error that every server lists with the backfill.
    async fn show_error(&self, error: Option<&str>) -> Result<()> {
        if self.namespace.view().state.backfill_error(&self.target) == error {
            return Ok(());
        }
        let notes = |state: &State| state.notes_of_backfill_error(&self.target, error);
        maintain::commit_notes(&self.namespace, notes).await
    }

    /// Records that the backfill is complete or has failed, unless a restore has replaced the documents that the pass has seen.
    async fn end(&self, outcome: Option<Backfill>) -> Result<()> {
        self.show_error(None).await?;
        let schema_entry = |state: &State, batch| {
            if self.embedding_in(state).is_none() || state.reset_seq() != self.pass.reset_seq {
                return Ok(None);
            }
            let mut schema = NamespaceSchema::clone(&state.schema);
            let attribute = schema.attributes.get_mut(&self.target);
            if let Some(embedding) = attribute.and_then(|attribute| attribute.embedding.as_mut()) {
                embedding.backfill.clone_from(&outcome);
            }
            Ok(Some(Entry::Write(WriteEntry {
                batch,
                keyed: Vec::new(),
                schema: Some(Arc::new(schema)),
                authors: Vec::new(),
                load: None,
                positions: Default::default(),
            })))
        };
        let seq = maintain::commit_with(&self.namespace, schema_entry).await?;
        if seq.is_some() && outcome.is_none() {
            tracing::info!(namespace = %self.namespace.name, attribute = self.target, "backfill complete");
        }
        Ok(())
    }
}
