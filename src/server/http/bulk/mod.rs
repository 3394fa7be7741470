//! Bulk loads: streams a body of any size into a namespace, piece by piece.
//!
//! Reading runs at most one piece ahead of writing, which applies backpressure to the client. Committed pieces survive a later
//! failure. Read `source.rs` for the path from bytes to documents.

mod disk;
mod messages;
mod numbers;
mod options;
mod preview;
mod row_groups;
mod source;
mod spool;
mod unpack;
mod width;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::BodyDataStream;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use futures::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use super::AppState;
use super::body::{IDLE_MS, budget_of, stalled};
use super::dto::load::{LoadReply, LoadReport};
use super::error::Problem;
use super::extension::Parameters;
use super::extract::{StartTime, half_digest, idempotency_text};
use super::tenant::Tenant;
use crate::engine::{BulkLoad, IdempotencyKey, Widener};
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::files::numbers::Numbers;
use crate::files::plan::plan;
use crate::files::{Failure, Piece};
use crate::runtime::Meter;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::types::document::{Document, WriteBatch};
use crate::types::{DistanceMetric, NamespaceSchema, WalSeq, limits};
pub(super) use disk::SpoolSpace;
use options::LoadOptions;
use source::{Load, Source, Step};
use width::Width;

/// Body bytes decoded per step.
const STEP_BYTES: usize = 1 << 20;
/// Frames per step, and the pause in the body after which those that have arrived are decoded.
const STEP_FRAMES: usize = 1_024;
const PAUSE_MS: u64 = 20;
/// Eighths of the memory budget that all loads may hold together. They wait for memory, whereas queries are refused.
const LOAD_EIGHTHS: u32 = 7;
/// Maximum failures listed in the response.
const REPORTED_FAILURES_MAX: usize = 100;
/// Batch size for a piece with many rejected rows, since each rejection revalidates the batch.
const SMALL_BATCH_ROWS: usize = 256;
/// Rejections after which a piece switches to small batches.
const SMALL_BATCH_AFTER: usize = 8;
/// Maximum wait for memory to decode a piece.
const MEMORY_WAIT_MS: u64 = 120_000;
const RETRY_MS: u64 = 200;

/// `POST /v1/namespaces/{ns}/bulk`.
pub(super) async fn load(
    State(state): State<AppState>,
    Extension(spools): Extension<SpoolSpace>,
    started: StartTime,
    tenant: Tenant,
    parameters: Parameters,
    request: Request,
) -> std::result::Result<axum::response::Response, Problem> {
    let meter = Meter::new(state.budget.clone(), 0, 1 << 20);
    let options = LoadOptions::parse(parameters, &meter);
    drop(meter);
    let options = options?;
    let (parts, body) = request.into_parts();
    let key = idempotency_text(&parts.headers)?;
    let (schema, seq, bytes) = match tenant.describe().await {
        Ok(described) => (
            NamespaceSchema::clone(&described.schema),
            described.seq,
            described.bytes,
        ),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            (NamespaceSchema::default(), WalSeq(0), 0)
        }
        Err(error) => return Err(error.into()),
    };
    let budget = budget_of(tenant.caller()).share("bulk loads", LOAD_EIGHTHS);
    // The stored documents may be those of this file, if the load is resumed.
    let file = spools.file(&tenant, if key.is_some() { 0 } else { bytes });
    let source = Source::new(
        &parts.headers,
        &options,
        &schema,
        budget,
        file,
        key.is_some(),
    )?;
    let mut loading = Loader {
        state: &state,
        writer: BulkLoad::new(&state.engine, tenant.name()),
        widener: Widener::new(&state.engine, tenant.name(), &options.schema),
        options: &options,
        width: Width::new(&schema, &options.schema),
        schema,
        began_at: seq,
        key,
        tenant: &tenant,
        numbers: Numbers::default(),
        n_pieces: 0,
        report: LoadReport {
            seq,
            status: "OK",
            ..LoadReport::default()
        },
    };
    let mut frames = body.into_data_stream();
    if options.is_dry {
        let preview = loading.preview(source, &mut frames).await?;
        return Ok(Json(LoadReply::Preview(preview)).into_response());
    }
    let ended = loading.run(source, &mut frames).await;
    // Keep the pieces that precede an invalid row or a truncated body.
    let flushed = loading.writer.flush().await.map_err(LoadError::from);
    loading.count_commits();
    let mut report = loading.report;
    report.notes.extend(loading.widener.notes());
    report.duration_ms = started.elapsed_ms(&state);
    match flushed.and(ended) {
        Ok(()) => Ok(Json(LoadReply::Report(report)).into_response()),
        Err(LoadError::Problem(problem)) => Err(problem),
        // Report the committed progress with the error.
        Err(LoadError::Error(error)) => Err(error
            .with_fact(Fact::RowsUpserted(report.rows_upserted))
            .with_fact(Fact::Commits(report.commits))
            .with_fact(Fact::Seq(report.seq))
            .into()),
    }
}

/// The failure that aborted a load.
enum LoadError {
    Error(Error),
    Problem(Problem),
}

impl From<Error> for LoadError {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl From<LoadError> for Problem {
    fn from(ended: LoadError) -> Self {
        match ended {
            LoadError::Error(error) => error.into(),
            LoadError::Problem(problem) => problem,
        }
    }
}

/// A load in progress.
struct Loader<'a> {
    state: &'a AppState,
    writer: BulkLoad,
    widener: Widener,
    options: &'a LoadOptions,
    /// The schema before the load.
    schema: NamespaceSchema,
    began_at: WalSeq,
    key: Option<Vec<u8>>,
    tenant: &'a Tenant,
    numbers: Numbers,
    width: Width,
    n_pieces: u64,
    report: LoadReport,
}

impl Loader<'_> {
    async fn run(
        &mut self,
        source: Source,
        frames: &mut BodyDataStream,
    ) -> std::result::Result<(), LoadError> {
        let tenant = self.tenant;
        let (mut source, mut now) = next(tenant, source, frames).await?;
        while let Some(mut load) = now {
            // The schema goes with the first documents that are written.
            let declared = match self.report.rows_upserted + self.report.rows_repeated {
                0 => self.declare(&source, &mut load.piece),
                _ => WriteBatch {
                    distance_metric: self.options.metric,
                    ..WriteBatch::default()
                },
            };
            source.prefer_small_pieces(self.writer.is_buffering());
            let (announce, ready) = oneshot::channel::<()>();
            let writing = async {
                self.write(load, &declared).await?;
                self.writer.idle(ready).await
            };
            let reading = next(tenant, source, frames).inspect(|_| drop(announce));
            // A failed write ends the load at once, but a failed read lets the write finish.
            let ((), following) = futures::try_join!(writing, reading.map(Ok))?;
            (source, now) = following?;
        }
        Ok(())
    }

    /// Builds the schema and metric to send with the first documents.
    fn declare(&self, source: &Source, first: &mut Piece) -> WriteBatch {
        let known = self.schema.attributes.iter();
        let known: BTreeMap<_, _> = known
            .map(|(name, attribute)| (name.clone(), attribute.kind))
            .collect();
        let planned = plan(
            &first.documents,
            &known,
            source.schema(),
            &self.options.schema,
        );
        first.notes.extend(planned.notes);
        let is_new = self.schema.metric.is_none() && planned.has_vectors;
        let metric = self.options.metric;
        WriteBatch {
            distance_metric: metric.or(is_new.then_some(DistanceMetric::Cosine)),
            schema: Some(planned.schema),
            ..WriteBatch::default()
        }
    }

    async fn write(&mut self, load: Load, declared: &WriteBatch) -> Result<()> {
        let Load {
            mut piece, digest, ..
        } = load;
        self.tenant.confirm().await?;
        self.n_pieces += 1;
        self.report.bytes += load.bytes as u64;
        self.report.notes.append(&mut piece.notes);
        for failure in std::mem::take(&mut piece.failures) {
            self.refuse(failure)?;
        }
        if self.options.numbered {
            self.check_numbers(&piece, digest).await?;
        }
        self.report.rows_replaced += piece.drop_replaced();
        let (mut n_refused, mut rows_max) = (0, self.width.batch_rows(&piece.documents));
        while !piece.documents.is_empty() {
            let n_rows = rows_max.min(piece.documents.len());
            let key = self.key.as_ref().map(|text| IdempotencyKey {
                key: self.batch_key(text, &piece.lines[..n_rows], digest),
                body: digest,
            });
            match self
                .submit(&mut piece.documents, n_rows, load.bytes, key, declared)
                .await
            {
                Ok(()) => {
                    piece.lines.drain(..n_rows);
                }
                Err(error)
                    if error.kind() == ErrorKind::TooLarge && n_rows > limits::WIDE_BATCH_ROWS =>
                {
                    rows_max = limits::WIDE_BATCH_ROWS;
                }
                Err(error) => {
                    let row = error.row();
                    let Some(row) = row.filter(|row: &usize| *row < n_rows) else {
                        return Err(error);
                    };
                    n_refused += 1;
                    if n_refused > SMALL_BATCH_AFTER {
                        rows_max = SMALL_BATCH_ROWS;
                    }
                    piece.documents.remove(row);
                    self.refuse(failure(&error, row, piece.lines.remove(row)))?;
                }
            }
        }
        Ok(())
    }

    /// Refuses a piece in which a row's number is the id of another document, even if the load skips invalid rows.
    async fn check_numbers(&mut self, piece: &Piece, digest: u128) -> Result<()> {
        if self.numbers.may_be_taken(piece) {
            self.writer.flush().await?;
        }
        self.numbers.add(piece)?;
        // A piece that an earlier load has committed is skipped, whatever has become of its documents.
        let is_repeated = self.key.as_ref().is_some_and(|text| {
            let keys = self.state.engine.remembered_keys(self.tenant.name());
            let prefix = self.batch_key(text, &[], digest) >> 64;
            keys.into_iter().any(|key| key >> 64 == prefix)
        });
        if is_repeated {
            return Ok(());
        }
        Box::pin(numbers::check_stored(self.tenant, piece)).await
    }

    /// The idempotency key for these lines of the current piece.
    fn batch_key(&self, load: &[u8], lines: &[u64], digest: u128) -> u128 {
        let key = half_digest(&key_of(load, self.n_pieces, lines));
        if !self.options.numbered {
            return key;
        }
        // The batches of a piece share the upper half, by which `check_numbers` knows them.
        let mut piece = key_of(load, self.n_pieces, &[]);
        piece.extend(digest.to_le_bytes());
        half_digest(&piece) << 64 | key >> 64
    }

    /// Records an invalid row, or aborts the load.
    fn refuse(&mut self, failure: Failure) -> Result<()> {
        if !self.options.skips {
            let message = format!("line {}: {}", failure.line, failure.error);
            return Err(Error::invalid(message).with_fact(Fact::Line(failure.line)));
        }
        self.report.rows_failed += 1;
        if self.report.errors.len() < REPORTED_FAILURES_MAX {
            self.report.errors.push(failure.into());
        }
        Ok(())
    }

    /// Submits the first `n_rows` documents to the writer. On failure they stay in `documents`.
    async fn submit(
        &mut self,
        documents: &mut Vec<Document>,
        n_rows: usize,
        bytes: usize,
        key: Option<IdempotencyKey>,
        declared: &WriteBatch,
    ) -> Result<()> {
        let batch = Arc::new(WriteBatch {
            upserts: documents.drain(..n_rows).collect(),
            has_upserts: true,
            bytes,
            ttl_seconds: self.options.ttl_seconds,
            author: self.tenant.author(),
            ..declared.clone()
        });
        let written = self.widener.write(&mut self.writer, &batch, key).await;
        self.count_commits();
        if written.is_err() {
            documents.splice(..0, Arc::unwrap_or_clone(batch).upserts);
        }
        written
    }

    fn count_commits(&mut self) {
        for commit in self.writer.take_commits() {
            let rows = commit.rows_upserted.unwrap_or_default();
            if commit.seq <= self.began_at {
                self.report.rows_repeated += rows;
            } else {
                self.report.rows_upserted += rows;
                self.report.commits += 1;
            }
            self.report.seq = self.report.seq.max(commit.seq);
        }
    }
}

/// Describes a rejected `row` of a batch by its line in the file.
fn failure(error: &Error, row: usize, line: u64) -> Failure {
    let message = error.message();
    let rest = message.strip_prefix(&format!("upsert row {row}"));
    let error = rest.unwrap_or(message).trim_start_matches([':', ' ']);
    Failure {
        line,
        error: error.to_owned(),
    }
}

/// Derives the idempotency key for a batch. It covers every line number, so it differs if an earlier load rejected different
/// rows.
fn key_of(load: &[u8], piece: u64, lines: &[u64]) -> Vec<u8> {
    let numbers = [piece].into_iter().chain(lines.iter().copied());
    let numbers = numbers.flat_map(u64::to_le_bytes);
    load.iter().copied().chain([b'/']).chain(numbers).collect()
}

/// Reads the body up to the next piece; `None` at its end.
async fn next(
    tenant: &Tenant,
    mut source: Source,
    frames: &mut BodyDataStream,
) -> std::result::Result<(Source, Option<Load>), LoadError> {
    let state = tenant.state();
    let mut waiting_since_ms = None;
    loop {
        let work = move || {
            let step = source.step();
            (source, step)
        };
        let (back, step) = state.compute.run(work).await?;
        source = back;
        let since_ms = waiting_since_ms.take();
        match step? {
            Step::Load(load) => return Ok((source, Some(load))),
            Step::Over => return Ok((source, None)),
            Step::NeedInput => feed(&mut source, frames).await?,
            Step::Busy => {}
            Step::Wait(error) => {
                let now_ms = state.clock.monotonic_ms();
                if now_ms >= *waiting_since_ms.insert(since_ms.unwrap_or(now_ms)) + MEMORY_WAIT_MS {
                    return Err(error.into());
                }
                sleep_ms(RETRY_MS).await;
            }
        }
        // A file may take long to its first piece.
        tenant.confirm().await?;
    }
}

/// Feeds one step's worth of the body to the source, or less if the body pauses.
async fn feed(
    source: &mut Source,
    frames: &mut BodyDataStream,
) -> std::result::Result<(), LoadError> {
    let mut n_bytes = 0;
    for n_frames in 0..STEP_FRAMES {
        let patience_ms = if n_frames == 0 { IDLE_MS } else { PAUSE_MS };
        match within_ms(patience_ms, frames.next()).await {
            None if n_frames == 0 => return Err(LoadError::Problem(stalled())),
            None => break,
            Some(None) => {
                source.end();
                break;
            }
            Some(Some(Ok(bytes))) => {
                n_bytes += bytes.len();
                source.give(bytes);
            }
            Some(Some(Err(error))) => {
                return Err(Error::invalid("the body is truncated")
                    .with_source(error)
                    .into());
            }
        }
        if n_bytes >= STEP_BYTES {
            break;
        }
    }
    Ok(())
}
