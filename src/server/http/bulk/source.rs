//! Decodes the body of a bulk load into documents.

use std::collections::{BTreeMap, VecDeque};
use std::io::Write;

use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use zstd::stream::write::Decoder as ZstdDecoder;

use super::super::dto::bulk::parse_texts;
use super::super::error::Problem;
use super::super::extract::half_digest;
use super::options::LoadOptions;
use super::spool::Spool;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::files::columns::Columns;
use crate::files::declared::TypeCoercion;
use crate::files::json::{RawDocuments, Splitter};
use crate::files::table::{Table, TableOptions};
use crate::files::text::Text;
use crate::files::vectors::Vectors;
use crate::files::{Names, PIECE_BYTES, Piece};
use crate::runtime::{MemoryBudget, Meter, Permit};
use crate::types::document::SchemaSpec;
use crate::types::{AttributeType, IdKind, NamespaceSchema};

/// Compressed bytes decoded per step; they can expand a thousandfold.
const UNPACKED_AT_ONCE: usize = 4 << 10;
/// Memory limit for the documents of a piece.
const PARSED_BYTES_MAX: u64 = 512 << 20;

/// Estimated ratio of a table's parsed size to its input size.
const TABLE_TIMES: u64 = 3;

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
    types: BTreeMap<String, AttributeType>,
    declared: TypeCoercion,
    is_keyed: bool,
    has_small_pieces: bool,
    n_notes: usize,
    has_told_encoding: bool,
}

enum Decompressor {
    None,
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Zstd(Box<ZstdDecoder<'static, Vec<u8>>>),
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
    Over,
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
                Reader::Spooled(Box::new(Spool::new(columns, is_keyed)?))
            }
        };
        Ok(Self {
            waiting: VecDeque::new(),
            has_ended: false,
            is_read: false,
            compression: decompressor_for(headers)?,
            text: match &options.encoding {
                Some(name) => Text::in_encoding(name)?,
                None => Text::default(),
            },
            reader,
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
    /// Errors: `InvalidRequest` for invalid input; `Unavailable` if memory is short, in which case the step can be retried.
    pub(super) fn step(&mut self) -> Result<Step> {
        loop {
            if let Some(load) = self.load()? {
                return Ok(Step::Load(load));
            }
            if self.is_read {
                return Ok(Step::Over);
            }
            match self.waiting.pop_front() {
                Some(mut bytes) => {
                    let n_now = match self.compression {
                        Decompressor::None => bytes.len(),
                        _ => bytes.len().min(UNPACKED_AT_ONCE),
                    };
                    let now = bytes.split_to(n_now);
                    if !bytes.is_empty() {
                        self.waiting.push_front(bytes);
                    }
                    let plain = self.compression.unpack(now)?;
                    self.read(&plain, false)?;
                }
                None if self.has_ended => {
                    let plain = self.compression.finish()?;
                    self.read(&plain, true)?;
                    self.is_read = true;
                }
                None => return Ok(Step::NeedInput),
            }
        }
    }

    fn read(&mut self, plain: &[u8], is_last: bool) -> Result<()> {
        match &mut self.reader {
            Reader::Vectors(vectors) => {
                vectors.push(plain);
                return Ok(());
            }
            Reader::Spooled(spool) => {
                spool.push(plain)?;
                return match is_last {
                    true => spool.open(),
                    false => Ok(()),
                };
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

    fn load(&mut self) -> Result<Option<Load>> {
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
                    return Ok(None);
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
                meter.charge(TABLE_TIMES * PIECE_BYTES as u64)?;
                let Some((mut piece, text)) = table.piece(self.is_read)? else {
                    return Ok(None);
                };
                piece.notes = table.notes()[self.n_notes..].to_vec();
                self.n_notes = table.notes().len();
                (piece, self.is_keyed.then(|| half_digest(&text)), text.len())
            }
            Reader::Vectors(vectors) => {
                meter.charge(TABLE_TIMES * PIECE_BYTES as u64)?;
                let Some((piece, bytes)) = vectors.piece(self.is_read)? else {
                    return Ok(None);
                };
                (
                    piece,
                    self.is_keyed.then(|| half_digest(&bytes)),
                    bytes.len(),
                )
            }
            Reader::Spooled(spool) => {
                meter.charge(TABLE_TIMES * PIECE_BYTES as u64)?;
                let Some((piece, bytes)) = spool.piece(self.has_small_pieces)? else {
                    return Ok(None);
                };
                (piece, Some(spool.digest()), bytes)
            }
        };
        if let Some(encoding) = self.text.guessed().filter(|_| !self.has_told_encoding) {
            self.has_told_encoding = true;
            piece.notes.push(format!("the text was read as {encoding}"));
        }
        self.declared.apply(&mut piece.documents);
        Ok(Some(Load {
            piece,
            digest: digest.unwrap_or_default(),
            bytes,
            _permits: meter.into_permits(),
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

impl Decompressor {
    fn unpack(&mut self, bytes: Bytes) -> Result<Bytes> {
        let out = match self {
            Self::None => return Ok(bytes),
            Self::Gzip(decoder) => {
                decoder
                    .write_all(&bytes)
                    .map_err(|error| broken("gzip", error))?;
                decoder.get_mut()
            }
            Self::Zstd(decoder) => {
                decoder
                    .write_all(&bytes)
                    .map_err(|error| broken("zstd", error))?;
                decoder.get_mut()
            }
        };
        Ok(std::mem::take(out).into())
    }

    fn finish(&mut self) -> Result<Bytes> {
        let out = match self {
            Self::None => return Ok(Bytes::new()),
            Self::Gzip(decoder) => {
                decoder
                    .try_finish()
                    .map_err(|error| broken("gzip", error))?;
                decoder.get_mut()
            }
            Self::Zstd(decoder) => {
                decoder.flush().map_err(|error| broken("zstd", error))?;
                decoder.get_mut()
            }
        };
        Ok(std::mem::take(out).into())
    }
}

fn broken(compression: &str, error: std::io::Error) -> Error {
    let message = format!("the body is not {compression}, or is truncated");
    Error::invalid(message).with_source(error)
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

fn decompressor_for(headers: &HeaderMap) -> std::result::Result<Decompressor, Problem> {
    let value = headers.get(header::CONTENT_ENCODING);
    let name = value.map_or("", |value| value.to_str().unwrap_or("?").trim());
    match name.to_ascii_lowercase().as_str() {
        "" | "identity" => Ok(Decompressor::None),
        "gzip" | "x-gzip" => Ok(Decompressor::Gzip(Box::new(
            MultiGzDecoder::new(Vec::new()),
        ))),
        "zstd" => {
            let decoder = ZstdDecoder::new(Vec::new());
            let decoder = decoder.map_err(|error| {
                Error::internal("cannot create a zstd decoder").with_source(error)
            })?;
            Ok(Decompressor::Zstd(Box::new(decoder)))
        }
        other => {
            let found: String = other.chars().take(100).collect();
            let message = format!(
                "unsupported `Content-Encoding`: expected gzip, zstd or identity, found `{found}`"
            );
            let error = Error::new(
                ErrorKind::InvalidRequest,
                Code::UnsupportedEncoding,
                message,
            );
            Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, error))
        }
    }
}
