//! CSV and TSV, in the dialects that spreadsheets and other programs write.
//!
//! The first piece determines the layout: separator, header row, number and date formats, and column types. Read `sniff.rs` for
//! the first two, `column.rs` for the types, `cell.rs` for the formats, `cut.rs` for the end of a piece.

mod cell;
mod column;
mod cut;
mod sniff;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use csv::{ByteRecord, ReaderBuilder};

use super::{Failure, Names, Piece, PieceBuffer, check_columns, excerpt};
use crate::error::{Error, Result};
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::schema::validate_attribute_name;
use crate::types::{AttributeType, limits};
use column::Column;

/// Escapes text so that it round-trips and spreadsheets do not evaluate it as a formula.
pub fn cell_text(text: &str) -> Cow<'_, str> {
    if text.is_empty() || cell::begins_like_formula(text) {
        Cow::Owned(format!("'{text}"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Parses a number with a decimal point; `None` for codes such as `007`.
pub(super) fn number(text: &str) -> Option<RawValue> {
    cell::number(text, cell::Style::Point)
}

/// Options for reading a table. Anything unspecified is inferred.
#[derive(Debug, Clone, Default)]
pub struct TableOptions {
    /// Column renames and the id column.
    pub names: Names,
    /// Known types, by attribute name.
    pub types: BTreeMap<String, AttributeType>,
    /// Whether ids are strings; `None` if the namespace has no ids yet.
    pub text_ids: Option<bool>,
    /// Whether to number rows from 1 if there is no id column.
    pub numbered: bool,
    /// The decimal separator.
    pub decimal: Option<char>,
    /// Whether dates such as 3/4/2024 begin with the day.
    pub day_first: Option<bool>,
}

/// Incremental table reader. Expects UTF-8.
#[derive(Debug)]
pub struct Table {
    options: TableOptions,
    buffer: PieceBuffer,
    /// The next piece, if it has been cut off already.
    next_piece: Option<RawPiece>,
    layout: Option<Layout>,
    /// Lines consumed so far.
    lines: u64,
    rows: u64,
    notes: Vec<String>,
}

/// A column's attribute name and whether it is the id column; `None` if it is unnamed and blank.
type Heading = Option<(Arc<str>, bool)>;

/// The unparsed rows of a piece.
#[derive(Debug)]
struct RawPiece {
    text: Vec<u8>,
    separator: u8,
    /// Memory for its documents, bytes.
    memory: u64,
}

#[derive(Debug)]
struct Layout {
    /// Index of the id column.
    id_index: Option<usize>,
    separator: u8,
    columns: Vec<Column>,
    style: cell::Style,
    /// Whether each separator is followed by a padding space.
    has_space_after_separator: bool,
}

impl Table {
    /// Creates a reader.
    pub fn new(options: TableOptions) -> Self {
        Self {
            options,
            buffer: PieceBuffer::default(),
            next_piece: None,
            layout: None,
            lines: 0,
            rows: 0,
            notes: Vec::new(),
        }
    }

    /// Appends input.
    pub fn push(&mut self, text: &[u8]) {
        self.buffer.text.extend_from_slice(text);
    }

    /// Human-readable notes on inferences that affect the stored data.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The column types. Available after the first piece.
    pub fn schema(&self) -> SchemaSpec {
        let mut schema = SchemaSpec::default();
        let columns = self.layout.iter().flat_map(|layout| &layout.columns);
        for column in columns.filter(|column| !column.is_id && !column.is_empty) {
            if let Some(kind) = column.kind.attribute() {
                let spec = AttributeSpec::plain(kind);
                schema.attributes.insert(column.name.to_string(), spec);
            }
        }
        schema
    }

    /// Bytes of input that wait for their piece.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.text.len() + self.next_piece.as_ref().map_or(0, |piece| piece.text.len())
    }

    /// Cuts off the next piece, and returns the memory for its documents in bytes. Errors: as [`Self::piece`].
    pub(crate) fn next_piece_memory(&mut self, is_eof: bool) -> Result<u64> {
        if self.next_piece.is_none() {
            let mut known_separator = self.layout.as_ref().map(|layout| layout.separator);
            let width = self.layout.as_ref().map(|layout| layout.columns.len());
            let mut memory = 0;
            let piece_text = self.buffer.cut(is_eof, |text, is_last_window| {
                let separator = *known_separator.get_or_insert_with(|| sniff::separator(text));
                let end;
                (end, memory) = cut::piece_end(text, separator, width, is_last_window)?;
                Ok(end)
            })?;
            self.next_piece = piece_text
                .zip(known_separator)
                .map(|(text, separator)| RawPiece {
                    text,
                    separator,
                    memory,
                });
        }
        Ok(self.next_piece.as_ref().map_or(0, |piece| piece.memory))
    }

    /// Returns the next piece and its source text; `is_eof` marks the end of input.
    ///
    /// Errors: `InvalidRequest` if the layout cannot be inferred; the message names the option to set. `TooLarge` for a row.
    pub fn piece(&mut self, is_eof: bool) -> Result<Option<(Piece, Vec<u8>)>> {
        self.next_piece_memory(is_eof)?;
        let Some(RawPiece {
            text, separator, ..
        }) = self.next_piece.take()
        else {
            return Ok(None);
        };
        let mut rows = parse_rows(&text, separator, self.lines);
        self.lines += text.iter().filter(|byte| **byte == b'\n').count() as u64;
        let layout = match self.layout.take() {
            Some(layout) => layout,
            None => self.infer_layout(separator, &mut rows)?,
        };
        let piece = self.read(&layout, &rows);
        self.layout = Some(layout);
        Ok(Some((piece, text)))
    }

    /// Infers the layout, and removes the header and the rows above it.
    fn infer_layout(&mut self, separator: u8, rows: &mut Vec<Row>) -> Result<Layout> {
        let Some(header_at) = sniff::header(rows) else {
            return Err(Error::invalid("the table is empty: expected a header row"));
        };
        check_columns(rows[header_at].record.len() as u64)?;
        let header = rows[header_at].clone();
        if rows[..header_at].iter().any(|row| !row.is_empty()) {
            let note = format!("the header is on line {}", header.line);
            self.notes
                .push(format!("{note}: earlier lines were skipped"));
        }
        rows.drain(..=header_at);
        let names = self.headings(&header, rows)?;
        let (columns, style) =
            column::infer_columns(&names, rows, separator, &self.options, &mut self.notes)?;
        let mut names = header.record.iter().skip(1).peekable();
        Ok(Layout {
            id_index: columns.iter().position(|column| column.is_id),
            separator,
            columns,
            style,
            has_space_after_separator: names.peek().is_some()
                && names.all(|name| name.starts_with(b" ")),
        })
    }

    /// The names of the columns.
    fn headings(&self, header: &Row, rows: &[Row]) -> Result<Vec<Heading>> {
        let trimmed_cell = |index: usize| cell::text(header.cell(index).trim());
        let n_columns = header.record.len();
        let header_cells: Vec<&str> = (0..n_columns).map(trimmed_cell).collect();
        let location = format!("line {}", header.line);
        let ids =
            self.options
                .names
                .find_id_column(&header_cells, self.options.numbered, &location)?;
        let mut used_names = BTreeSet::new();
        let mut names = Vec::with_capacity(n_columns);
        for index in 0..n_columns {
            if Some(index) == ids {
                names.push(Some((Arc::from("id"), true)));
                continue;
            }
            let name = match trimmed_cell(index) {
                "" if rows.iter().all(|row| row.cell(index).trim().is_empty()) => {
                    names.push(None);
                    continue;
                }
                "" => format!("column_{}", index + 1).into(),
                name => self.resolve_attribute_name(self.options.names.of(&Arc::from(name))),
            };
            // The write would refuse it too, but only after every row had repeated it.
            if name.len() > limits::ATTRIBUTE_NAME_BYTES_MAX {
                validate_attribute_name(&name).map_err(|error| error.within(&location))?;
            }
            if !used_names.insert(Arc::clone(&name)) {
                return Err(Error::invalid(format!(
                    "two columns on line {} are named `{name}`: rename one (`map`)",
                    header.line
                )));
            }
            names.push(Some((name, false)));
        }
        Ok(names)
    }

    /// Resolves a column name to an existing attribute, ignoring case if the match is unique.
    fn resolve_attribute_name(&self, name: Arc<str>) -> Arc<str> {
        let types = &self.options.types;
        if types.contains_key(&*name) {
            return name;
        }
        let mut candidates = types
            .keys()
            .filter(|candidate| candidate.eq_ignore_ascii_case(&name));
        match (candidates.next(), candidates.next()) {
            (Some(candidate), None) => Arc::from(candidate.as_str()),
            _ => name,
        }
    }

    fn read(&mut self, layout: &Layout, rows: &[Row]) -> Piece {
        let mut piece = Piece::default();
        for row in rows.iter().filter(|row| !row.is_empty()) {
            self.rows += 1;
            match parse_row(layout, row, self.rows) {
                Ok(document) => {
                    piece.documents.push(document);
                    piece.lines.push(row.line);
                }
                Err(error) => piece.failures.push(Failure {
                    line: row.line,
                    error,
                }),
            }
        }
        piece
    }
}

fn parse_row(layout: &Layout, row: &Row, row_number: u64) -> std::result::Result<Document, String> {
    let columns = &layout.columns;
    let surplus_cell_index =
        (columns.len()..row.record.len()).find(|index| !row.cell(*index).trim().is_empty());
    if let Some(index) = surplus_cell_index {
        return Err(format!(
            "expected {} columns, found {}: quote values that contain the separator",
            columns.len(),
            index + 1
        ));
    }
    let columns = &columns[..columns.len().min(row.record.len())];
    let mut id = layout
        .id_index
        .map_or(RawValue::Uint(row_number), |_| RawValue::Null);
    let mut attributes = Vec::with_capacity(columns.len());
    for (index, column) in columns.iter().enumerate() {
        if column.is_empty {
            continue;
        }
        let text = if layout.has_space_after_separator {
            row.cell(index).trim_start()
        } else {
            row.cell(index)
        };
        let value = column.kind.read(text, layout.style);
        let value = value.or_else(|| column.fraction(text, layout.style, layout.separator));
        let value = value.ok_or_else(|| {
            format!(
                "column `{}`: expected {}, found `{}`",
                excerpt(&column.name),
                column.kind.expected(),
                excerpt(text.trim())
            )
        })?;
        match (column.is_id, value) {
            (true, value) => id = value,
            (false, RawValue::Null) => {}
            (false, value) => attributes.push((Arc::clone(&column.name), value)),
        }
    }
    if id == RawValue::Null {
        return Err("the row has no id".to_owned());
    }
    Ok(Document { id, attributes })
}

/// Row of a table.
#[derive(Debug, Clone)]
struct Row {
    record: ByteRecord,
    /// The row's first line in the file, 1-based.
    line: u64,
}

impl Row {
    /// The text of a cell; empty beyond the last one.
    fn cell(&self, index: usize) -> &str {
        // The input is valid UTF-8.
        let bytes = self.record.get(index).unwrap_or_default();
        std::str::from_utf8(bytes).unwrap_or_default()
    }

    fn is_empty(&self) -> bool {
        self.record.iter().all(|cell| cell.trim_ascii().is_empty())
    }
}

fn parse_rows(text: &[u8], separator: u8, lines_before: u64) -> Vec<Row> {
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text);
    let mut rows = Vec::new();
    let mut record = ByteRecord::new();
    // Reading flexible byte records from memory cannot fail.
    while reader.read_byte_record(&mut record).unwrap_or(false) {
        let line = record.position().map_or(1, csv::Position::line);
        // A clone would have the capacity of the largest row so far.
        let mut exact_size_record =
            ByteRecord::with_capacity(record.as_slice().len(), record.len());
        exact_size_record.extend(&record);
        rows.push(Row {
            record: exact_size_record,
            line: lines_before + line,
        });
    }
    rows
}

#[cfg(test)]
mod tests;
