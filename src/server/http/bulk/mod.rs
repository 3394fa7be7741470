//! Bulk loads: streams a body of any size into a namespace, piece by piece.
//!
//! Reading runs at most one piece ahead of writing, which applies backpressure to the client. Committed pieces survive a later
//! failure. Read `source.rs` for the path from bytes to documents.

mod options;
mod preview;
mod source;
mod spool;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::body::BodyDataStream;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use futures::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use super::AppState;
use super::body::{IDLE_MS, stalled};
use super::dto::load::{LoadReply, LoadReport};
use super::error::Problem;
use super::extension::Parameters;
use super::extract::{StartTime, half_digest, idempotency_text};
use super::tenant::Tenant;
use crate::engine::{BulkLoad, IdempotencyKey, Widener};
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::files::plan::plan;
use crate::files::{Failure, Piece};
use crate::runtime::Meter;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::tenancy::check_batch;
use crate::types::document::{Document, WriteBatch};
use crate::types::{DistanceMetric, NamespaceSchema, WalSeq, limits};
use options::LoadOptions;
use source::{Load, Source, Step};

/// Body bytes decoded per step.
const STEP_BYTES: usize = 1 << 20;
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
    let (schema, seq) = match tenant.describe().await {
        Ok(described) => (NamespaceSchema::clone(&described.schema), described.seq),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            (NamespaceSchema::default(), WalSeq(0))
        }
        Err(error) => return Err(error.into()),
    };
    let budget = state.budget.clone();
    let source = Source::new(&parts.headers, &options, &schema, budget, key.is_some())?;
    let mut loading = Loader {
        state: &state,
        writer: BulkLoad::new(&state.engine, tenant.name()),
        widener: Widener::new(&state.engine, tenant.name(), &options.schema),
        options: &options,
        schema,
        began_at: seq,
        key,
        tenant: &tenant,
        n_documents: 0,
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
    n_documents: u64,
    n_pieces: u64,
    report: LoadReport,
}

impl Loader<'_> {
    async fn run(
        &mut self,
        source: Source,
        frames: &mut BodyDataStream,
    ) -> std::result::Result<(), LoadError> {
        let state = self.state;
        let (mut source, mut now) = next(state, source, frames).await?;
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
            let reading = next(state, source, frames).inspect(|_| drop(announce));
            let (written, following) = futures::join!(writing, reading);
            written?;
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
        self.n_documents += piece.documents.len() as u64;
        check_batch(self.tenant.quotas(), self.n_documents)?;
        self.n_pieces += 1;
        self.report.bytes += load.bytes as u64;
        self.report.notes.append(&mut piece.notes);
        for failure in std::mem::take(&mut piece.failures) {
            self.refuse(failure)?;
        }
        self.report.rows_replaced += piece.drop_replaced();
        let (mut n_refused, mut rows_max) = (0, usize::MAX);
        while !piece.documents.is_empty() {
            let n_rows = rows_max.min(piece.documents.len());
            let key = self.key.as_ref().map(|text| IdempotencyKey {
                key: half_digest(&key_of(text, self.n_pieces, &piece.lines[..n_rows])),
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
    state: &AppState,
    mut source: Source,
    frames: &mut BodyDataStream,
) -> std::result::Result<(Source, Option<Load>), LoadError> {
    let until_ms = state.clock.monotonic_ms() + MEMORY_WAIT_MS;
    loop {
        let work = move || {
            let step = source.step();
            (source, step)
        };
        let (back, step) = state.compute.run(work).await?;
        source = back;
        match step {
            Ok(Step::Load(load)) => return Ok((source, Some(load))),
            Ok(Step::Over) => return Ok((source, None)),
            Ok(Step::NeedInput) => feed(&mut source, frames).await?,
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                if state.clock.monotonic_ms() >= until_ms {
                    return Err(error.into());
                }
                sleep_ms(RETRY_MS).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Feeds one step's worth of the body to the source.
async fn feed(
    source: &mut Source,
    frames: &mut BodyDataStream,
) -> std::result::Result<(), LoadError> {
    let mut n_bytes = 0;
    while n_bytes < STEP_BYTES {
        match within_ms(IDLE_MS, frames.next()).await {
            None => return Err(LoadError::Problem(stalled())),
            Some(None) => {
                source.end();
                return Ok(());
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
    }
    Ok(())
}
