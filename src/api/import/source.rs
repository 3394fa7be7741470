//! Decodes the body of a bulk load into documents.

use std::collections::VecDeque;

use bytes::Bytes;

use super::decompress::Decompressor;
use super::disk::SpoolFile;
use super::format::Format;
use super::json_reader::JsonReader;
use super::named_columns::NamedColumns;
use super::options::ImportOptions;
use super::reader::{ReadOutcome, reserve, reserve_piece};
use super::reshape::Reshaper;
use super::spool::Spool;
use super::upload::Upload;
use crate::error::{Error, ErrorKind, Result};
use crate::files::Piece;
use crate::files::columns::Columns;
use crate::files::declared::TypeCoercion;
use crate::files::lists::ListAttributes;
use crate::files::plan::Plan;
use crate::files::planner::Planner;
use crate::files::table::Table;
use crate::files::text::Text;
use crate::files::vectors::Vectors;
use crate::runtime::{Lease, MemoryBudget, Meter, Permit};
use crate::types::NamespaceSchema;
use crate::types::document::{Document, SchemaSpec};
use crate::wire::idempotency::short_digest;

/// Memory limit for the documents of a piece of JSON.
const PARSED_BYTES_MAX: u64 = 512 << 20;
/// Bytes that a step decodes before it lets other work run, and the least that any part of the work counts as.
const STEP_WORK_BYTES: u64 = 16 << 20;
const WORK_UNIT_BYTES_MIN: u64 = 16 << 10;

/// Source of documents.
pub(super) struct Source {
    frames: VecDeque<Bytes>,
    /// Whether the body has ended.
    has_ended: bool,
    /// Whether the entire body has reached the reader.
    is_input_consumed: bool,
    decompressor: Decompressor,
    text: Text,
    reader: Reader,
    budget: MemoryBudget,
    /// Memory of the input that is in no piece yet, and of the next piece.
    input_lease: Lease,
    piece_lease: Lease,
    reshaper: Reshaper,
    named_columns: NamedColumns,
    coercion: TypeCoercion,
    lists: ListAttributes,
    planner: Planner,
    is_keyed: bool,
    has_small_pieces: bool,
    n_notes: usize,
}

enum Reader {
    Json(Box<JsonReader>),
    Table(Box<Table>),
    Vectors(Vectors),
    /// Arrow and Parquet.
    Spooled(Box<Spool>),
}

/// A parsed piece and its memory permits.
pub(super) struct ParsedPiece {
    pub(super) piece: Piece,
    /// The declarations that it needs beyond those of earlier pieces. Its notes have moved to the piece.
    pub(super) plan: Plan,
    /// Digest of the input, if the load has an idempotency key.
    pub(super) digest: u128,
    pub(super) bytes: usize,
    pub(super) permits: Vec<Permit>,
}

/// The outcome of a decoding step.
pub(super) enum Step {
    Piece(ParsedPiece),
    /// More of the body is needed.
    NeedInput,
    /// The step has done its share of work without a result.
    Busy,
    /// Memory is short; the step can be repeated.
    Wait(Error),
    End,
}

impl Source {
    /// Creates the source for an upload, without reading any of it.
    ///
    /// Errors: `InvalidRequest` for an unsupported format or encoding.
    pub(super) fn new(
        upload: &Upload,
        options: &ImportOptions,
        schema: &NamespaceSchema,
        budget: MemoryBudget,
        file: SpoolFile,
    ) -> Result<Self> {
        let is_keyed = upload.idempotency_key.is_some();
        let types = options.types(schema);
        let reader =
            match Format::detect(options.format.as_deref(), upload.content_type.as_deref())? {
                Format::Json => {
                    let sparse_vectors = types.iter().filter(|(_, kind)| kind.is_sparse());
                    let sparse_vectors = sparse_vectors.map(|(name, _)| name.clone());
                    Reader::Json(Box::new(JsonReader::new(
                        options,
                        sparse_vectors.chain(options.json_attributes(schema)),
                    )))
                }
                Format::Table => Reader::Table(Box::new(Table::new(options.for_table(schema)))),
                Format::Vectors => Reader::Vectors(Vectors::with_row_offset(options.row_offset)),
                Format::Columns => {
                    let columns = Columns::new(options.names.clone(), options.numbers_rows)
                        .with_row_offset(options.row_offset)
                        .typing_empty_columns(options.is_sample)
                        .with_types(types.clone());
                    Reader::Spooled(Box::new(Spool::new(
                        columns,
                        file,
                        budget.clone(),
                        is_keyed,
                    )))
                }
            };
        let json_texts = match reader {
            Reader::Json(_) => Vec::new(),
            _ => options.json_attributes(schema),
        };
        Ok(Self {
            frames: VecDeque::new(),
            has_ended: false,
            is_input_consumed: false,
            decompressor: Decompressor::new(upload.content_encoding.as_deref())?,
            text: options.text_decoder()?,
            reader,
            input_lease: Lease::new(budget.clone()),
            piece_lease: Lease::new(budget.clone()),
            budget,
            coercion: TypeCoercion::new(&types).with_texts(&options.schema),
            lists: ListAttributes::new(&types, options.json_attributes(schema)),
            named_columns: NamedColumns::new(options),
            reshaper: Reshaper::new(options, json_texts),
            planner: Planner::new(schema, &options.schema, options.unfilters_long_text),
            is_keyed,
            has_small_pieces: false,
            n_notes: 0,
        })
    }

    /// Whether the file has only vectors, whose ids are their numbers.
    pub(super) fn has_bare_vectors(&self) -> bool {
        matches!(self.reader, Reader::Vectors(_))
    }

    pub(super) fn push(&mut self, bytes: Bytes) {
        self.frames.push_back(bytes);
    }

    /// Chooses between small Arrow and Parquet pieces (less memory) and large ones (fewer commits).
    pub(super) fn prefer_small_pieces(&mut self, are_small: bool) {
        // A retried load must have the same piece boundaries.
        self.has_small_pieces = are_small && !self.is_keyed;
    }

    pub(super) fn end(&mut self) {
        self.has_ended = true;
    }

    /// Runs the next decoding step. Call it on a compute thread.
    ///
    /// Errors: `InvalidRequest` or `TooLarge` for the input; as `SpoolFile::append`.
    pub(super) fn step(&mut self) -> Result<Step> {
        let mut work_bytes = 0;
        while work_bytes < STEP_WORK_BYTES {
            let bytes = match self.next_piece() {
                Ok(ReadOutcome::Ready(parsed_piece)) => {
                    return self.complete(parsed_piece).map(Step::Piece);
                }
                Ok(ReadOutcome::Busy(bytes)) => bytes,
                Ok(ReadOutcome::NeedInput) if self.is_input_consumed => {
                    return self.named_columns.finish().map(|_| Step::End);
                }
                Ok(ReadOutcome::NeedInput) if self.frames.is_empty() && !self.has_ended => {
                    return Ok(Step::NeedInput);
                }
                Ok(ReadOutcome::NeedInput) => self.feed_reader()?,
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    return Ok(Step::Wait(error));
                }
                Err(error) => return Err(error),
            };
            work_bytes += bytes.max(WORK_UNIT_BYTES_MIN);
        }
        Ok(Step::Busy)
    }

    /// Hands the next part of the body to the reader, and returns its bytes.
    fn feed_reader(&mut self) -> Result<u64> {
        let plain_bytes = match self.frames.front_mut() {
            Some(compressed_bytes) => self.decompressor.decompress(compressed_bytes)?,
            None => {
                self.is_input_consumed = true;
                self.decompressor.finish()?
            }
        };
        if self.frames.front().is_some_and(Bytes::is_empty) {
            self.frames.pop_front();
        }
        self.push_plain(&plain_bytes, self.is_input_consumed)?;
        Ok(plain_bytes.len() as u64)
    }

    fn push_plain(&mut self, plain_bytes: &[u8], is_last: bool) -> Result<()> {
        match &mut self.reader {
            Reader::Vectors(vectors) => {
                vectors.push(plain_bytes);
                return Ok(());
            }
            Reader::Spooled(spool) => {
                spool.push(plain_bytes)?;
                if is_last {
                    spool.end();
                }
                return Ok(());
            }
            Reader::Json(_) | Reader::Table(_) => {}
        }
        let text = self.text.push(plain_bytes, is_last)?.into_bytes();
        match &mut self.reader {
            Reader::Json(json) => json.push(text, is_last)?,
            Reader::Table(table) => table.push(&text),
            Reader::Vectors(_) | Reader::Spooled(_) => {}
        }
        Ok(())
    }

    /// Memory of the input that is in no piece yet, bytes.
    fn buffered_memory(&self) -> u64 {
        (self.reader.buffered_bytes() + self.decompressor.memory()) as u64
    }

    /// Reshapes a piece and plans its schema. It has left its reader, so this cannot wait for memory and be repeated.
    fn complete(&mut self, mut parsed: ParsedPiece) -> Result<ParsedPiece> {
        let meter = Meter::new(self.budget.clone(), 0, PARSED_BYTES_MAX);
        if matches!(self.reader, Reader::Json(_)) {
            meter.charge(self.lists.apply(&mut parsed.piece.documents))?;
        }
        for document in parsed.piece.documents.chunks_mut(1) {
            meter.charge(self.coercion.apply(document))?;
        }
        parsed.piece.notes.extend(self.coercion.take_note());
        self.reshaper.apply(&mut parsed.piece, &meter)?;
        parsed.permits.extend(meter.into_permits());
        let columns = self.reader.columns();
        self.named_columns
            .look_at(&parsed.piece.documents, columns.as_deref());
        // Any later document of JSON may bring a new field.
        if columns.is_some() || (self.is_input_consumed && self.reader.buffered_bytes() == 0) {
            parsed.piece.notes.extend(self.named_columns.finish()?);
        }
        parsed.plan = self.plan(&parsed.piece.documents);
        parsed.piece.notes.append(&mut parsed.plan.notes);
        Ok(parsed)
    }

    /// The declarations that the next documents need.
    pub(super) fn plan(&mut self, documents: &[Document]) -> Plan {
        let file_schema = || self.reshaper.schema(self.reader.schema());
        self.planner.next(documents, file_schema)
    }

    fn next_piece(&mut self) -> Result<ReadOutcome<ParsedPiece>> {
        let bytes = self.buffered_memory();
        reserve(
            &mut self.input_lease,
            bytes,
            "a document or the window of zstd",
            "send smaller ones",
        )?;
        let meter = Meter::new(self.budget.clone(), 0, PARSED_BYTES_MAX);
        let (piece, digest, bytes) = match &mut self.reader {
            Reader::Json(json) => {
                let Some((piece, text)) = json.piece(self.is_input_consumed, &meter)? else {
                    return Ok(ReadOutcome::NeedInput);
                };
                (
                    piece,
                    self.is_keyed.then(|| short_digest(&text)),
                    text.len(),
                )
            }
            Reader::Table(table) => {
                reserve_piece(
                    &mut self.piece_lease,
                    table.next_piece_memory(self.is_input_consumed)?,
                )?;
                let Some((mut piece, text)) = table.piece(self.is_input_consumed)? else {
                    return Ok(ReadOutcome::NeedInput);
                };
                piece.notes = table.notes()[self.n_notes..].to_vec();
                self.n_notes = table.notes().len();
                (
                    piece,
                    self.is_keyed.then(|| short_digest(&text)),
                    text.len(),
                )
            }
            Reader::Vectors(vectors) => {
                reserve_piece(
                    &mut self.piece_lease,
                    vectors.next_piece_memory(self.is_input_consumed)?,
                )?;
                let Some((piece, bytes)) = vectors.piece(self.is_input_consumed)? else {
                    return Ok(ReadOutcome::NeedInput);
                };
                (
                    piece,
                    self.is_keyed.then(|| short_digest(&bytes)),
                    bytes.len(),
                )
            }
            Reader::Spooled(spool) => {
                match spool.piece(self.has_small_pieces, &mut self.piece_lease)? {
                    ReadOutcome::Ready((piece, bytes)) => (piece, Some(spool.digest()), bytes),
                    ReadOutcome::Busy(bytes) => return Ok(ReadOutcome::Busy(bytes)),
                    ReadOutcome::NeedInput => return Ok(ReadOutcome::NeedInput),
                }
            }
        };
        let mut permits = meter.into_permits();
        permits.extend(self.piece_lease.take());
        Ok(ReadOutcome::Ready(ParsedPiece {
            piece,
            plan: Plan::default(),
            digest: digest.unwrap_or_default(),
            bytes,
            permits,
        }))
    }
}

impl Reader {
    fn buffered_bytes(&self) -> usize {
        match self {
            Self::Json(json) => json.buffered_bytes(),
            Self::Table(table) => table.buffered_bytes(),
            Self::Vectors(vectors) => vectors.buffered_bytes(),
            Self::Spooled(_) => 0,
        }
    }

    /// The names of the file's columns; `None` if each row has its own.
    fn columns(&self) -> Option<Vec<String>> {
        match self {
            Self::Json(_) => None,
            Self::Vectors(_) => Some(vec!["vector".to_owned()]),
            Self::Table(table) => Some(table.labels()),
            Self::Spooled(spool) => Some(spool.labels().to_vec()),
        }
    }

    /// The attribute types derived from the file's columns.
    fn schema(&self) -> SchemaSpec {
        match self {
            Self::Json(_) | Self::Vectors(_) => SchemaSpec::default(),
            Self::Table(table) => table.schema(),
            Self::Spooled(spool) => spool.schema(),
        }
    }
}
