//! Readers that turn imported files into documents, detecting encodings, separators and value formats.
//!
//! Readers consume bytes incrementally and yield pieces of bounded size. Piece boundaries depend only on the file's content. Must
//! not know: files on a disk, sockets, namespaces. Read `table/mod.rs` for CSV and `json.rs` for JSON; `text.rs` decodes the
//! input of both. `columns.rs` and `arrays.rs` handle Arrow and Parquet, `vectors.rs` NumPy.
//!
//! The libraries for Arrow and Parquet allocate what a file declares. So `ipc.rs`, `footer.rs` and `pages.rs` measure their input
//! first, and `size.rs` their output before it becomes documents.

mod arrays;
pub mod columns;
mod decimals;
pub mod declared;
pub(crate) mod footer;
pub(crate) mod ipc;
pub mod json;
pub(crate) mod json_path;
pub mod language;
pub(crate) mod lists;
pub(crate) mod numbers;
pub(crate) mod pages;
pub(crate) mod pandas;
pub mod plan;
pub(crate) mod planner;
pub mod schema_file;
pub(crate) mod size;
pub mod table;
pub mod text;
mod thrift;
pub mod vectors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::rows::raw;
use crate::types::document::Document;
use crate::types::nesting::is_below;
use crate::types::{RowSet, limits};

/// The attribute that is implicitly a vector.
const VECTOR_ATTRIBUTE: &str = "vector";

/// Input bytes per piece, the unit of writing.
pub const PIECE_BYTES: usize = 8 << 20;
/// Rows per piece of tiny documents.
pub(crate) const PIECE_ROWS: usize = 1 << 17;
/// Memory for the documents of a piece, bytes.
const PIECE_MEMORY_BYTES: u64 = 128 << 20;
/// Memory for a single row, bytes: enough for the largest document.
const ROW_MEMORY_BYTES_MAX: u64 = 4 * limits::DOCUMENT_BYTES_MAX as u64;
/// Memory for a document without its attributes, bytes: its line, its id and the write's copies of it.
const ROW_BYTES: u64 = 256;
/// Columns of a file, nested ones included: as many as a spreadsheet has.
const COLUMNS_MAX: usize = 16_384;

/// The error for a part of a file that exceeds a limit. `unit` is a plural noun.
pub(crate) fn too_large(subject: &str, limit: u64, size: u64, unit: &str, advice: &str) -> Error {
    let message = format!(
        "{subject} is too large: expected at most {limit} {unit}, found at least {size}; {advice}"
    );
    Error::new(ErrorKind::TooLarge, Code::TooLarge, message).with_fact(Fact::Limit(limit))
}

/// Checks the memory of a single row. Errors: `TooLarge`.
fn check_row(memory: u64) -> Result<()> {
    if memory <= ROW_MEMORY_BYTES_MAX {
        return Ok(());
    }
    Err(too_large(
        "a row",
        ROW_MEMORY_BYTES_MAX,
        memory,
        "bytes in memory",
        "split it into several documents",
    ))
}

/// Checks the number of columns. Errors: `TooLarge`.
fn check_columns(n_columns: u64) -> Result<()> {
    if n_columns <= COLUMNS_MAX as u64 {
        return Ok(());
    }
    Err(too_large(
        "the file's schema",
        COLUMNS_MAX as u64,
        n_columns,
        "columns",
        "leave some out",
    ))
}

/// The error for a file that cannot be read as `format`.
pub(crate) fn damaged(
    format: &str,
    cause: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> Error {
    // The messages of libraries may quote any amount of the file.
    let cause = cause.into().to_string();
    Error::invalid(format!(
        "the body is not {format}, or is truncated: {cause:.200}"
    ))
}

/// A document that failed to parse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The document's first line, 1-based.
    pub line: u64,
    /// The cause.
    pub error: String,
}

/// The documents from one part of a file.
#[derive(Debug, Default)]
pub struct Piece {
    /// The documents.
    pub documents: Vec<Document>,
    /// First line of each document, 1-based.
    pub lines: Vec<u64>,
    /// Rows that could not be read.
    pub failures: Vec<Failure>,
    /// Human-readable notes on conversions.
    pub notes: Vec<String>,
}

impl Piece {
    /// Keeps only the last document for each id. Returns the number dropped.
    pub fn drop_replaced(&mut self) -> usize {
        let mut later_ids = RowSet::default();
        let mut is_kept = vec![true; self.documents.len()];
        for (is_kept, document) in is_kept.iter_mut().zip(&self.documents).rev() {
            // The write path rejects invalid ids.
            if let Ok(id) = raw::doc_id(None, &document.id) {
                *is_kept = later_ids.insert(id);
            }
        }
        let n_replaced = is_kept.iter().filter(|is_kept| !**is_kept).count();
        if n_replaced > 0 {
            let mut keep_flags = is_kept.iter();
            self.documents.retain(|_| keep_flags.next() == Some(&true));
            let mut keep_flags = is_kept.iter();
            self.lines.retain(|_| keep_flags.next() == Some(&true));
        }
        n_replaced
    }
}

/// Mapping from column names to attribute names.
#[derive(Debug, Clone, Default)]
pub struct Names {
    /// The id column, if specified.
    pub id: Option<String>,
    /// New names, keyed by old name.
    pub renamed: BTreeMap<String, Arc<str>>,
    /// The columns that are left out.
    pub excluded: BTreeSet<String>,
}

impl Names {
    /// Returns the attribute name for a column name.
    pub fn of(&self, name: &Arc<str>) -> Arc<str> {
        self.renamed.get(&**name).unwrap_or(name).clone()
    }

    /// Whether a column, or an object that holds it, is left out.
    pub fn is_excluded(&self, name: &str) -> bool {
        let mut excluded = self.excluded.iter();
        excluded.any(|excluded| name == excluded || is_below(name, excluded))
    }

    /// A note for each column to leave out that is not among `columns`.
    fn unknown_exclusions(&self, columns: &[&str]) -> Vec<String> {
        let is_unknown = |name: &&String| {
            !columns
                .iter()
                .any(|column| column == name || is_below(name, column) || is_below(column, name))
        };
        let names = self.excluded.iter().filter(is_unknown);
        names
            .map(|name| format!("the file has no column `{}` to leave out", excerpt(name)))
            .collect()
    }

    /// The position of the id among the names of columns or fields.
    pub(crate) fn id_position(&self, columns: &[&str]) -> Option<usize> {
        let find_exact = |name: &str| columns.iter().position(|column| *column == name);
        let find_ignoring_case = |name: &str| {
            let mut columns = columns.iter();
            columns.position(|column| column.eq_ignore_ascii_case(name))
        };
        match self.id.as_deref() {
            Some(name) => find_exact(name).or_else(|| find_ignoring_case(name)),
            None => find_exact("id")
                .or_else(|| find_ignoring_case("id"))
                .or_else(|| find_exact("_id")),
        }
    }

    /// Whether a column that looks like that of the ids is used for them. One that is left out or renamed gives way to row numbers.
    ///
    /// Errors: `InvalidRequest` if nothing else could supply the ids.
    pub(crate) fn may_hold_ids(&self, column: &str, numbers_rows: bool) -> Result<bool> {
        let parameter = match self.renamed.get(column) {
            Some(name) if &**name != "id" => "map",
            _ if self.id.is_none() && self.is_excluded(column) => "exclude",
            _ => return Ok(true),
        };
        if numbers_rows && self.id.is_none() {
            return Ok(false);
        }
        Err(Error::invalid(format!(
            "`{parameter}` names `{}`, whose values would be stored as the ids: name another column for those (`id`), or have the rows \
             numbered (`number_rows`)",
            excerpt(column)
        )))
    }

    /// Index of the id column; `None` if there is none and rows are numbered instead.
    ///
    /// Errors: `InvalidRequest` if the id column is missing.
    fn find_id_column(
        &self,
        columns: &[&str],
        numbers_rows: bool,
        location: &str,
    ) -> Result<Option<usize>> {
        let mut id_index = self.id_position(columns);
        if let Some(index) = id_index
            && !self.may_hold_ids(columns[index], numbers_rows)?
        {
            id_index = None;
        }
        if id_index.is_some() || (numbers_rows && self.id.is_none()) {
            return Ok(id_index);
        }
        let names: Vec<String> = columns.iter().take(20).map(|name| excerpt(name)).collect();
        Err(Error::invalid(format!(
            "no column `{}` in {location}: expected one with the ids, found {}; name it (`id`), or have the rows numbered \
             (`number_rows`)",
            self.id.as_deref().unwrap_or("id"),
            names.join(", ")
        )))
    }
}

/// Maximum characters of input quoted in a message.
const QUOTED_CHARS_MAX: usize = 60;

pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).collect()
}

/// Buffered text that has not been cut into pieces yet.
#[derive(Debug)]
struct PieceBuffer {
    text: Vec<u8>,
    /// Bytes to scan for a boundary. Exceeds the piece size only if a single document does.
    window: usize,
}

impl Default for PieceBuffer {
    fn default() -> Self {
        Self {
            text: Vec::new(),
            window: PIECE_BYTES,
        }
    }
}

impl PieceBuffer {
    /// Splits off the next piece; `None` if more input is needed or none is left. `find_end` receives the text and an end-of-file
    /// flag, and returns the end of the last complete document that fits a piece, or 0.
    ///
    /// Errors: `InvalidRequest` if a document exceeds the size limit.
    fn cut(
        &mut self,
        is_eof: bool,
        mut find_end: impl FnMut(&[u8], bool) -> Result<usize>,
    ) -> Result<Option<Vec<u8>>> {
        loop {
            let is_last_window = is_eof && self.text.len() <= self.window;
            if self.text.is_empty() || (self.text.len() < self.window && !is_last_window) {
                return Ok(None);
            }
            let window = &self.text[..self.window.min(self.text.len())];
            let end = find_end(window, is_last_window)?;
            if end > 0 || is_last_window {
                let remaining_text = self.text.split_off(end.max(1).min(self.text.len()));
                self.window = PIECE_BYTES;
                return Ok(Some(std::mem::replace(&mut self.text, remaining_text)));
            }
            if self.window > limits::DOCUMENT_BYTES_MAX {
                return Err(Error::invalid(format!(
                    "a document is larger than {} bytes, or is not closed: expected one on each line, or a list of them; name a \
                     list that is inside a document (`path`)",
                    limits::DOCUMENT_BYTES_MAX
                )));
            }
            self.window *= 2;
        }
    }
}
