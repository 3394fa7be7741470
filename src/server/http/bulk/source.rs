//! Decodes the body of a bulk load into documents.

use std::collections::{BTreeMap, VecDeque};

use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;

use super::super::dto::bulk::parse_texts;
use super::super::error::Problem;
use super::super::extract::half_digest;
use super::disk::SpoolFile;
use super::options::LoadOptions;
use super::spool::Spool;
use super::unpack::Decompressor;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::files::columns::Columns;
use crate::files::declared::TypeCoercion;
use crate::files::json::{RawDocuments, Splitter};
use crate::files::table::{Table, TableOptions};
use crate::files::text::Text;
use crate::files::vectors::Vectors;
use crate::files::{Names, Piece, too_large};
use crate::runtime::{Lease, MemoryBudget, Meter, Permit};
use crate::types::document::SchemaSpec;
use crate::types::{AttributeType, IdKind, NamespaceSchema};

/// Memory limit for the documents of a piece of JSON.
const PARSED_BYTES_MAX: u64 = 512 << 20;
/// Bytes that a step decodes before it lets other work run, and the least that any part of the work counts as.
const STEP_WORK_BYTES: u64 = 16 << 20;
const PART_WORK_BYTES: u64 = 16 << 10;

/// Source of documents.
pub(super) struct Source {
    waiting: VecDeque<Bytes>,
    /// Whether the body has ended.
    has_ended: bool,
    /// Whether the entire body has reached the reader.
    is_read: bool,
    compression: Decompressor,
    text: Text,
    reader: Reader,
    budget: MemoryBudget,
    /// Memory of the input that is in no piece yet, and of the next piece.
    input_lease: Lease,
    piece_lease: Lease,
    types: BTreeMap<String, AttributeType>,
    declared: TypeCoercion,
    is_keyed: bool,
    has_small_pieces: bool,
    n_notes: usize,
    has_told_encoding: bool,
}

enum Reader {
    Json {
        splitter: Splitter,
        /// Documents waiting for memory to be parsed.
        texts: Option<RawDocuments>,
        names: Names,
        /// The number of the next document, if documents without an id are numbered.
        next_number: Option<u64>,
        /// Whether objects are kept instead of flattened.
        is_nested: bool,
    },
    Table(Box<Table>),
    Vectors(Vectors),
    /// Arrow and Parquet.
    Spooled(Box<Spool>),
}

/// A parsed piece and its memory permits.
pub(super) struct Load {
    pub(super) piece: Piece,
    /// Digest of the input, if the load has an idempotency key.
    pub(super) digest: u128,
    pub(super) bytes: usize,
    pub(super) _permits: Vec<Permit>,
}

/// The outcome of a decoding step.
pub(super) enum Step {
    Load(Load),
    /// More of the body is needed.
    NeedInput,
    /// The step has done its share of work without a result.
    Busy,
    /// Memory is short; the step can be repeated.
    Wait(Error),
    Over,
}

/// The outcome of a call to a reader.
pub(super) enum Next<T> {
    Ready(T),
    /// The reader has worked through this many bytes, and has no result yet.
    Busy(u64),
    /// All input so far has been used.
    NeedInput,
}

/// Resizes a lease for `what`, a part of a file that cannot be split. Errors: `TooLarge`, `Unavailable`.
pub(super) fn reserve(lease: &mut Lease, bytes: u64, what: &str, way_out: &str) -> Result<()> {
    if bytes > lease.capacity() {
        let way_out = format!("{way_out}, or raise `server.max_inflight_body_bytes`");
        return Err(too_large(
            what,
            lease.capacity(),
            bytes,
            "bytes in memory",
            &way_out,
        ));
    }
    lease.resize(bytes)
}

/// Resizes the lease of a piece. Errors: `Unavailable`.
pub(super) fn reserve_piece(lease: &mut Lease, memory: u64) -> Result<()> {
    // Pieces have the same bounds on every server, so that a load can be resumed anywhere. A small budget must still hold two.
    lease.resize(memory.min(lease.capacity() / 3))
}

impl Source {
    /// Creates a source for a body with these headers.
    ///
    /// Errors: 415 for an unsupported format or encoding.
    pub(super) fn new(
        headers: &HeaderMap,
        options: &LoadOptions,
        schema: &NamespaceSchema,
        budget: MemoryBudget,
        file: SpoolFile,
        is_keyed: bool,
    ) -> std::result::Result<Self, Problem> {
        let mut types: BTreeMap<String, AttributeType> = schema
            .attributes
            .iter()
            .map(|(name, attribute)| (name.clone(), attribute.kind))
            .collect();
        let declared = options.schema.attributes.iter();
        types.extend(declared.map(|(name, spec)| (name.clone(), spec.kind)));
        let id_kind = options.schema.id_kind.or(schema.id_kind);
        let reader = match format_of(headers, options)? {
            Format::Json => Reader::Json {
                splitter: Splitter::default(),
                texts: None,
                names: options.names.clone(),
                next_number: (options.numbered && options.names.id.is_none()).then_some(1),
                is_nested: options.is_nested,
            },
            Format::Table => Reader::Table(Box::new(Table::new(TableOptions {
                names: options.names.clone(),
                types: types.clone(),
                text_ids: id_kind.map(|kind| kind != IdKind::Uint),
                numbered: options.numbered,
                decimal: options.decimal,
                day_first: options.day_first,
            }))),
            Format::Vectors => Reader::Vectors(Vectors::default()),
            Format::Columns => {
                let columns = Columns::new(options.names.clone(), options.numbered);
                Reader::Spooled(Box::new(Spool::new(
                    columns,
                    file,
                    budget.clone(),
                    is_keyed,
                )))
            }
        };
        Ok(Self {
            waiting: VecDeque::new(),
            has_ended: false,
            is_read: false,
            compression: Decompressor::new(headers)?,
            text: match &options.encoding {
                Some(name) => Text::in_encoding(name)?,
                None => Text::default(),
            },
            reader,
            input_lease: Lease::new(budget.clone()),
            piece_lease: Lease::new(budget.clone()),
            budget,
            declared: TypeCoercion::new(&types),
            types,
            is_keyed,
            has_small_pieces: false,
            n_notes: 0,
            has_told_encoding: false,
        })
    }

    pub(super) fn give(&mut self, bytes: Bytes) {
        self.waiting.push_back(bytes);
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
        let mut work = 0;
        while work < STEP_WORK_BYTES {
            let bytes = match self.load() {
                Ok(Next::Ready(load)) => return Ok(Step::Load(load)),
                Ok(Next::Busy(bytes)) => bytes,
                Ok(Next::NeedInput) if self.is_read => return Ok(Step::Over),
                Ok(Next::NeedInput) if self.waiting.is_empty() && !self.has_ended => {
                    return Ok(Step::NeedInput);
                }
                Ok(Next::NeedInput) => self.unpack()?,
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    return Ok(Step::Wait(error));
                }
                Err(error) => return Err(error),
            };
            work += bytes.max(PART_WORK_BYTES);
        }
        Ok(Step::Busy)
    }

    /// Hands the next part of the body to the reader, and returns its bytes.
    fn unpack(&mut self) -> Result<u64> {
        let plain = match self.waiting.front_mut() {
            Some(packed) => self.compression.unpack(packed)?,
            None => {
                self.is_read = true;
                self.compression.finish()?
            }
        };
        if self.waiting.front().is_some_and(Bytes::is_empty) {
            self.waiting.pop_front();
        }
        self.read(&plain, self.is_read)?;
        Ok(plain.len() as u64)
    }

    fn read(&mut self, plain: &[u8], is_last: bool) -> Result<()> {
        match &mut self.reader {
            Reader::Vectors(vectors) => {
                vectors.push(plain);
                return Ok(());
            }
            Reader::Spooled(spool) => {
                spool.push(plain)?;
                if is_last {
                    spool.end();
                }
                return Ok(());
            }
            Reader::Json { .. } | Reader::Table(_) => {}
        }
        let mut text = Vec::with_capacity(plain.len());
        self.text.push(plain, is_last, &mut text)?;
        match &mut self.reader {
            Reader::Json { splitter, .. } => splitter.push(&text),
            Reader::Table(table) => table.push(&text),
            Reader::Vectors(_) | Reader::Spooled(_) => {}
        }
        Ok(())
    }

    /// Memory of the input that is in no piece yet, bytes.
    fn input_bytes(&self) -> u64 {
        let waiting = match &self.reader {
            Reader::Json {
                splitter, texts, ..
            } => splitter.waiting_bytes() + texts.as_ref().map_or(0, |texts| texts.list.len()),
            Reader::Table(table) => table.waiting_bytes(),
            Reader::Vectors(vectors) => vectors.waiting_bytes(),
            Reader::Spooled(_) => 0,
        };
        (waiting + self.compression.memory()) as u64
    }

    fn load(&mut self) -> Result<Next<Load>> {
        let bytes = self.input_bytes();
        reserve(
            &mut self.input_lease,
            bytes,
            "a document or the window of zstd",
            "send smaller ones",
        )?;
        let meter = Meter::new(self.budget.clone(), 0, PARSED_BYTES_MAX);
        let (mut piece, digest, bytes) = match &mut self.reader {
            Reader::Json {
                splitter,
                texts,
                names,
                next_number,
                is_nested,
            } => {
                if texts.is_none() {
                    *texts = splitter.piece(self.is_read)?;
                }
                let Some(waiting) = texts.as_ref() else {
                    return Ok(Next::NeedInput);
                };
                let types = &self.types;
                let keeps_object =
                    |name: &str| *is_nested || types.get(name) == Some(&AttributeType::Sparse);
                let piece = parse_texts(waiting, names, *next_number, &keeps_object, &meter)?;
                *next_number = next_number.map(|number| number + waiting.lines.len() as u64);
                let digest = self.is_keyed.then(|| half_digest(&waiting.list));
                let bytes = waiting.list.len();
                *texts = None;
                (piece, digest, bytes)
            }
            Reader::Table(table) => {
                reserve_piece(&mut self.piece_lease, table.next_memory(self.is_read)?)?;
                let Some((mut piece, text)) = table.piece(self.is_read)? else {
                    return Ok(Next::NeedInput);
                };
                piece.notes = table.notes()[self.n_notes..].to_vec();
                self.n_notes = table.notes().len();
                (piece, self.is_keyed.then(|| half_digest(&text)), text.len())
            }
            Reader::Vectors(vectors) => {
                reserve_piece(&mut self.piece_lease, vectors.next_memory(self.is_read)?)?;
                let Some((piece, bytes)) = vectors.piece(self.is_read)? else {
                    return Ok(Next::NeedInput);
                };
                (
                    piece,
                    self.is_keyed.then(|| half_digest(&bytes)),
                    bytes.len(),
                )
            }
            Reader::Spooled(spool) => {
                match spool.piece(self.has_small_pieces, &mut self.piece_lease)? {
                    Next::Ready((piece, bytes)) => (piece, Some(spool.digest()), bytes),
                    Next::Busy(bytes) => return Ok(Next::Busy(bytes)),
                    Next::NeedInput => return Ok(Next::NeedInput),
                }
            }
        };
        if let Some(encoding) = self.text.guessed().filter(|_| !self.has_told_encoding) {
            self.has_told_encoding = true;
            piece.notes.push(format!("the text was read as {encoding}"));
        }
        self.declared.apply(&mut piece.documents);
        let mut permits = meter.into_permits();
        permits.extend(self.piece_lease.take());
        Ok(Next::Ready(Load {
            piece,
            digest: digest.unwrap_or_default(),
            bytes,
            _permits: permits,
        }))
    }

    /// The attribute types derived from the file's columns.
    pub(super) fn schema(&self) -> SchemaSpec {
        match &self.reader {
            Reader::Json { .. } | Reader::Vectors(_) => SchemaSpec::default(),
            Reader::Table(table) => table.schema(),
            Reader::Spooled(spool) => spool.schema(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Json,
    Table,
    Vectors,
    Columns,
}

/// Determines the format from the `format` parameter or the content type.
fn format_of(headers: &HeaderMap, options: &LoadOptions) -> std::result::Result<Format, Problem> {
    let value = headers.get(header::CONTENT_TYPE);
    let sent = value
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    let plain = sent.split(';').next().unwrap_or_default().trim();
    let name = options
        .format
        .as_deref()
        .unwrap_or(plain)
        .to_ascii_lowercase();
    match name.as_str() {
        "application/x-ndjson"
        | "application/ndjson"
        | "application/jsonl"
        | "application/x-jsonlines"
        | "application/json"
        | "ndjson"
        | "jsonl"
        | "json" => Ok(Format::Json),
        "text/csv" | "application/csv" | "text/tab-separated-values" | "csv" | "tsv" => {
            Ok(Format::Table)
        }
        "npy" | "fvecs" => Ok(Format::Vectors),
        "application/vnd.apache.parquet"
        | "application/vnd.apache.arrow.stream"
        | "application/vnd.apache.arrow.file"
        | "parquet"
        | "arrow"
        | "feather" => Ok(Format::Columns),
        found => {
            let found: String = found.chars().take(100).collect();
            let message = format!(
                "content type: expected application/x-ndjson, application/json, text/csv, application/vnd.apache.parquet or \
                 application/vnd.apache.arrow.stream, found `{found}`; or set the format in the query string (`format=csv`)"
            );
            let error = Error::new(ErrorKind::InvalidRequest, Code::UnsupportedFormat, message);
            Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, error))
        }
    }
}
