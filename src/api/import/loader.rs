//! Writes the pieces of an upload, and counts what became of their rows.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use super::batch_size::BatchSizer;
use super::failures::{REPORTED_FAILURES_MAX, row_failure};
use super::input::{discard_rest, read_piece};
use super::options::ImportOptions;
use super::source::{ParsedPiece, Source};
use super::target::Target;
use super::upload::Upload;
use super::{numbers, preview};
use crate::engine::{BulkLoad, IdempotencyKey, Widener};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::files::numbers::RowNumbers;
use crate::files::{Failure, Piece};
use crate::tenancy::existing;
use crate::types::document::Document;
use crate::types::quota::exceeds_whole_quota;
use crate::types::write::{DocumentChanges, WriteBatch, WriteChanges};
use crate::types::{NamespaceSchema, WalSeq, limits};
use crate::wire::byte_stream::ByteStream;
use crate::wire::idempotency::{check_key, short_digest};
use crate::wire::write::load::{LoadPreview, LoadReply, LoadReport};

/// Eighths of the memory budget that all loads may hold together. They wait for memory, whereas queries are refused.
const LOAD_BUDGET_EIGHTHS: u32 = 7;
/// Batch size for a piece with many rejected rows, since each rejection revalidates the batch.
const SMALL_BATCH_ROWS: usize = 256;
/// Rejections after which a piece switches to small batches.
const SMALL_BATCH_AFTER_REJECTIONS: usize = 8;
/// Bits of a row's place that hold its line.
const LINE_BITS: u32 = 40;

/// Loads an upload into a namespace, or previews it in a dry run.
///
/// Errors: `InvalidRequest` for the key, the format, the encoding or the content; `TooLarge`; `Unavailable`; those of the target.
pub(crate) async fn load(
    target: &dyn Target,
    options: ImportOptions,
    upload: Upload,
) -> Result<LoadReply> {
    let start_ms = target.clock().monotonic_ms();
    if let Some(key) = &upload.idempotency_key {
        check_key(key)?;
    }
    let (schema, seq, stored_bytes) = match existing(target.describe().await)? {
        Some(description) => (
            NamespaceSchema::clone(&description.schema),
            description.seq,
            description.bytes,
        ),
        None => (NamespaceSchema::default(), WalSeq(0), 0),
    };
    let budget = target.budget().share("bulk loads", LOAD_BUDGET_EIGHTHS);
    // The stored documents may be those of this file, if the load is resumed.
    let is_keyed = upload.idempotency_key.is_some();
    let file = target.spool_file(if is_keyed { 0 } else { stored_bytes });
    let source = Source::new(&upload, &options, &schema, budget, file)?;
    let mut loader = Loader {
        target,
        writer: BulkLoad::new(target.engine().writer(), target.name()),
        widener: Widener::new(target.engine().writer(), target.name(), &options.schema),
        options: &options,
        batch_sizer: BatchSizer::new(&schema, &options.schema),
        schema,
        start_seq: seq,
        key: upload.idempotency_key,
        numbers_rows: options.numbers_rows || source.has_bare_vectors(),
        numbers: RowNumbers::new(options.row_offset),
        n_pieces: 0,
        n_accepted_rows: 0,
        report: LoadReport {
            seq,
            status: "OK",
            ..LoadReport::default()
        },
    };
    // A dry run reads on after the end of a short stream.
    let mut frames = upload.stream.fuse().boxed();
    if options.is_dry_run {
        let preview = loader.preview(source, &mut frames).await?;
        return Ok(LoadReply::Preview(preview));
    }
    let outcome = loader.run(source, &mut frames).await;
    // Keep the pieces that precede an invalid row or a truncated body.
    let flush_outcome = loader.writer.flush().await;
    loader.count_commits();
    let mut report = loader.report;
    report.notes.extend(loader.widener.notes());
    report.notes.extend(loader.writer.model_notes());
    report.duration_ms = target.clock().monotonic_ms().saturating_sub(start_ms);
    match flush_outcome.and(outcome) {
        Ok(()) => Ok(LoadReply::Report(report)),
        // A stalled body gets the same error from every operation.
        Err(error) if error.code() == Code::BodyStalled => Err(error),
        // Report the committed progress with the error.
        Err(error) => Err(error
            .with_fact(Fact::RowsUpserted(report.rows_upserted))
            .with_fact(Fact::Commits(report.commits))
            .with_fact(Fact::Seq(report.seq))),
    }
}

/// A load in progress.
struct Loader<'a> {
    target: &'a dyn Target,
    writer: BulkLoad,
    widener: Widener,
    options: &'a ImportOptions,
    /// The schema before the load.
    schema: NamespaceSchema,
    start_seq: WalSeq,
    key: Option<Vec<u8>>,
    /// Whether rows may get their numbers as ids.
    numbers_rows: bool,
    numbers: RowNumbers,
    batch_sizer: BatchSizer,
    n_pieces: u64,
    /// Rows that the writer has taken, committed or not.
    n_accepted_rows: usize,
    report: LoadReport,
}

impl Loader<'_> {
    async fn run(&mut self, source: Source, frames: &mut ByteStream) -> Result<()> {
        let target = self.target;
        let (mut source, mut current_piece) = read_piece(target, source, frames).await?;
        let (mut declarations, mut rows_before) = (WriteBatch::default(), 0);
        while let Some(mut parsed_piece) = current_piece {
            // Declarations go with the first documents that are written after them.
            if std::mem::replace(&mut rows_before, self.n_accepted_rows) < self.n_accepted_rows {
                declarations = WriteBatch::default();
            }
            self.options.declare(
                &self.schema,
                &mut declarations,
                std::mem::take(&mut parsed_piece.plan),
            );
            source.prefer_small_pieces(self.writer.is_buffering());
            let (read_signal, read_done) = oneshot::channel::<()>();
            let write_piece = async {
                self.write(parsed_piece, &declarations).await?;
                self.writer.idle(read_done).await
            };
            let read_next_piece = read_piece(target, source, frames).inspect(|_| drop(read_signal));
            // A failed write ends the load at once, but a failed read lets the write finish.
            let ((), next_read) = futures::try_join!(write_piece, read_next_piece.map(Ok))?;
            (source, current_piece) = next_read?;
        }
        Ok(())
    }

    /// Reads and validates the first piece without writing it.
    async fn preview(&mut self, source: Source, frames: &mut ByteStream) -> Result<LoadPreview> {
        let first_piece = read_piece(self.target, source, frames).await;
        discard_rest(frames).await;
        let (mut source, mut first_piece) = first_piece?;
        let (mut piece, plan) = match &mut first_piece {
            Some(parsed) => (
                std::mem::take(&mut parsed.piece),
                std::mem::take(&mut parsed.plan),
            ),
            None => (Piece::default(), source.plan(&[])),
        };
        let mut declarations = WriteBatch::default();
        self.options.declare(&self.schema, &mut declarations, plan);
        let n_rows = self.batch_sizer.max_batch_rows(&piece.documents);
        piece.documents.truncate(n_rows);
        piece.lines.truncate(n_rows);
        let (schema, skips_invalid_rows) = (self.schema.clone(), self.options.skips_invalid_rows);
        let widener = self.widener.clone();
        let validate_piece =
            move || preview::validate(schema, declarations, piece, skips_invalid_rows, widener);
        self.target.compute().run(validate_piece).await?
    }

    async fn write(&mut self, parsed_piece: ParsedPiece, declarations: &WriteBatch) -> Result<()> {
        // The rest of `parsed` holds the memory of the piece until it is written.
        let (mut piece, digest) = (parsed_piece.piece, parsed_piece.digest);
        self.target.confirm().await?;
        self.n_pieces += 1;
        self.report.bytes += parsed_piece.bytes as u64;
        self.report.notes.append(&mut piece.notes);
        for failure in std::mem::take(&mut piece.failures) {
            self.reject_row(failure)?;
        }
        if self.numbers_rows {
            self.check_row_numbers(&piece, digest).await?;
        }
        self.report.rows_replaced += piece.drop_replaced();
        let (mut n_rejected, mut rows_max) = (0, self.batch_sizer.max_batch_rows(&piece.documents));
        // Queues, so that a rejected row moves only those of its batch.
        let (mut documents, mut places) =
            (VecDeque::from(piece.documents), row_places(&piece.lines));
        while !documents.is_empty() {
            let n_rows = rows_max.min(documents.len());
            let batch_places: Vec<u64> = places.range(..n_rows).copied().collect();
            let key = self.key.as_ref().map(|text| IdempotencyKey {
                key: self.batch_key(text, &batch_places, digest),
                body: digest,
            });
            match self
                .submit(
                    &mut documents,
                    n_rows,
                    parsed_piece.bytes,
                    key,
                    declarations,
                )
                .await
            {
                Ok(()) => {
                    places.drain(..n_rows);
                    self.n_accepted_rows += n_rows;
                }
                Err(error) if needs_fewer_rows(&error) && n_rows > 1 => {
                    rows_max = if n_rows > limits::WIDE_BATCH_ROWS {
                        limits::WIDE_BATCH_ROWS
                    } else {
                        n_rows.div_ceil(2)
                    };
                }
                Err(error) => {
                    let row = error.row();
                    let Some(row) = row.filter(|row: &usize| *row < n_rows) else {
                        return Err(error);
                    };
                    n_rejected += 1;
                    if n_rejected > SMALL_BATCH_AFTER_REJECTIONS {
                        rows_max = rows_max.min(SMALL_BATCH_ROWS);
                    }
                    documents.remove(row);
                    places.remove(row);
                    let line = batch_places[row] % (1 << LINE_BITS);
                    let rejection = self.reject_row(row_failure(&error, row, line));
                    rejection.map_err(|rejection| with_model_code(rejection, &error))?;
                }
            }
        }
        Ok(())
    }

    /// Refuses a piece in which a row's number is the id of another document, even if the load skips invalid rows.
    async fn check_row_numbers(&mut self, piece: &Piece, digest: u128) -> Result<()> {
        if self.numbers.may_collide(piece) {
            self.writer.flush().await?;
        }
        self.numbers.add(piece)?;
        // A piece that an earlier load has committed is skipped, whatever has become of its documents.
        let is_repeated = self.key.as_ref().is_some_and(|text| {
            let keys = self
                .target
                .engine()
                .writer()
                .remembered_keys(self.target.name());
            let prefix = self.batch_key(text, &[], digest) >> 64;
            keys.into_iter().any(|key| key >> 64 == prefix)
        });
        if is_repeated {
            return Ok(());
        }
        Box::pin(numbers::check_collisions(self.target, piece)).await
    }

    /// The idempotency key for the rows at these places of the current piece.
    fn batch_key(&self, load_key: &[u8], places: &[u64], digest: u128) -> u128 {
        let key = short_digest(&key_material(load_key, self.n_pieces, places));
        if !self.numbers_rows {
            return key;
        }
        // The batches of a piece share the upper half, by which `check_row_numbers` knows them.
        let mut piece = key_material(load_key, self.n_pieces, &[]);
        piece.extend(digest.to_le_bytes());
        short_digest(&piece) << 64 | key >> 64
    }

    /// Records an invalid row, or aborts the load.
    fn reject_row(&mut self, failure: Failure) -> Result<()> {
        if !self.options.skips_invalid_rows {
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
        documents: &mut VecDeque<Document>,
        n_rows: usize,
        bytes: usize,
        key: Option<IdempotencyKey>,
        declarations: &WriteBatch,
    ) -> Result<()> {
        let batch = Arc::new(WriteBatch {
            changes: WriteChanges::Documents(DocumentChanges {
                upserts: Some(documents.drain(..n_rows).collect()),
                ..DocumentChanges::default()
            }),
            bytes,
            ttl_seconds: self.options.ttl_seconds,
            author: self.target.author(),
            ..declarations.clone()
        });
        let outcome = self.widener.write(&mut self.writer, &batch, key).await;
        self.count_commits();
        if outcome.is_err() {
            for document in Arc::unwrap_or_clone(batch).take_upserts().into_iter().rev() {
                documents.push_front(document);
            }
        }
        outcome
    }

    fn count_commits(&mut self) {
        for commit in self.writer.take_commits() {
            let rows = commit.rows_upserted.unwrap_or_default();
            if commit.seq <= self.start_seq {
                self.report.rows_repeated += rows;
            } else {
                self.report.rows_upserted += rows;
                self.report.commits += 1;
            }
            self.report.seq = self.report.seq.max(commit.seq);
        }
    }
}

/// Whether a batch was refused for its size: its memory, or its tokens.
fn needs_fewer_rows(error: &Error) -> bool {
    error.kind() == ErrorKind::TooLarge || exceeds_whole_quota(error)
}

/// Keeps the code of a model's refusal in the error that names its line.
fn with_model_code(rejection: Error, cause: &Error) -> Error {
    if cause.code() != Code::ModelRefused {
        return rejection;
    }
    let error = Error::new(cause.kind(), cause.code(), rejection.message());
    rejection
        .facts()
        .iter()
        .cloned()
        .fold(error, Error::with_fact)
}

/// The place of each row: its line, and above [`LINE_BITS`] its position among the rows of that line. A JSON array may be a single
/// line, and batches with equal keys would be taken for repetitions.
fn row_places(lines: &[u64]) -> VecDeque<u64> {
    let rows_by_line = lines.chunk_by(u64::eq);
    let rows = rows_by_line.flat_map(|rows| rows.iter().zip(0_u64..));
    rows.map(|(line, position)| (position << LINE_BITS) | line)
        .collect()
}

/// The bytes that are hashed for the key of a batch. They cover the place of every row, so they differ if an earlier load rejected
/// different rows.
fn key_material(load_key: &[u8], piece: u64, places: &[u64]) -> Vec<u8> {
    let key_words = [piece].into_iter().chain(places.iter().copied());
    let key_words = key_words.flat_map(u64::to_le_bytes);
    load_key
        .iter()
        .copied()
        .chain(*b"/")
        .chain(key_words)
        .collect()
}
