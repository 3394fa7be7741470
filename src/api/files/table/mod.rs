//! CSV and TSV, in the dialects that spreadsheets and other programs write.
//!
//! The first piece determines the layout: separator, quoting, header row, number and date formats, and column types. Read `sniff.rs`,
//! `quotes.rs` and `header.rs` for the first three, `evidence.rs` and `infer.rs` for the others, `cut.rs` for the end of a piece.

mod cell;
mod column;
mod cut;
mod evidence;
mod header;
mod infer;
mod lists;
mod options;
mod quotes;
mod row_names;
mod rows;
mod single_column;
mod sniff;
mod survey;

use std::borrow::Cow;
use std::sync::Arc;

use self::cell::Style;
use self::evidence::Evidence;
use self::header::Header;
use self::infer::Decision;
use self::quotes::QuoteFault;
use self::rows::{Dialect, Row, count_lines, parse_rows};
use self::single_column::NO_SEPARATOR;
use self::survey::SurveyedColumn;
use super::{Failure, Piece, PieceBuffer, excerpt};
use crate::error::{Error, Fact, Result};
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};

pub use self::column::ColumnType;
pub use self::options::TableOptions;
pub use self::quotes::QuoteStyle;
pub(crate) use self::survey::{SurveyedTable, retype};

const QUOTING_ADVICE: &str =
    "double the quotes within a cell, or say how the file quotes (`quoting`)";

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
    cell::number(text, Style::Point)
}

/// Incremental table reader. Expects UTF-8.
#[derive(Debug)]
pub struct Table {
    options: TableOptions,
    buffer: PieceBuffer,
    /// The next piece, if it has been cut off already, with the memory for its documents in bytes.
    next_piece: Option<(Vec<u8>, u64)>,
    dialect: Option<Dialect>,
    header: Option<Header>,
    /// For each heading, what its cells have shown, and its type by the first piece.
    evidence: Vec<Evidence>,
    decisions: Vec<Decision>,
    /// Lines consumed so far.
    lines: u64,
    rows: u64,
    has_quote_faults: bool,
    notes: Vec<String>,
}

impl Table {
    /// Creates a reader.
    pub fn new(options: TableOptions) -> Self {
        Self {
            rows: options.row_offset,
            options,
            buffer: PieceBuffer::default(),
            next_piece: None,
            dialect: None,
            header: None,
            evidence: Vec::new(),
            decisions: Vec::new(),
            lines: 0,
            has_quote_faults: false,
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
        let headings = self.header.iter().flat_map(|header| &header.headings);
        for (heading, decision) in headings.zip(&self.decisions) {
            if let Some(kind) = decision.kind.attribute().filter(|_| !heading.is_id) {
                let spec = AttributeSpec::plain(kind);
                schema.attributes.insert(heading.name.to_string(), spec);
            }
        }
        schema
    }

    /// The names in the file of the columns that are loaded. Available after the first piece.
    pub(crate) fn labels(&self) -> Vec<String> {
        let headings = self.header.iter().flat_map(|header| &header.headings);
        headings.map(|heading| heading.label.clone()).collect()
    }

    /// Bytes of input that wait for their piece.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.text.len() + self.next_piece.as_ref().map_or(0, |(text, _)| text.len())
    }

    /// Cuts off the next piece, and returns the memory for its documents in bytes. Errors: as [`Self::piece`].
    pub(crate) fn next_piece_memory(&mut self, is_eof: bool) -> Result<u64> {
        if self.next_piece.is_none() {
            let (width, mut memory) = (self.header.as_ref().map(|header| header.width), 0);
            let piece_text = self.buffer.cut(is_eof, |text, is_last_window| {
                let dialect = *self.dialect.get_or_insert_with(|| {
                    let separator = sniff::separator(text, &self.options);
                    let detect = || QuoteStyle::detect(text, separator, is_last_window);
                    let quoting = self.options.quoting.unwrap_or_else(detect);
                    Dialect { separator, quoting }
                });
                let end;
                (end, memory) = cut::piece_end(text, dialect, width, is_last_window)?;
                Ok(end)
            })?;
            self.next_piece = piece_text.map(|text| (text, memory));
        }
        Ok(self.next_piece.as_ref().map_or(0, |(_, memory)| *memory))
    }

    /// Returns the next piece and its source text; `is_eof` marks the end of input.
    ///
    /// Errors: `InvalidRequest` if the layout cannot be inferred, naming the option to set, or if a quote is never closed.
    /// `TooLarge` for a row.
    pub fn piece(&mut self, is_eof: bool) -> Result<Option<(Piece, Vec<u8>)>> {
        let is_first = self.header.is_none();
        let Some((rows, text)) = self.next_rows(is_eof)? else {
            return Ok(None);
        };
        if is_first {
            self.add_evidence(&rows);
            self.decisions = self.decide()?;
            self.evidence = Vec::new();
            let notes = self
                .decisions
                .iter()
                .filter_map(|decision| decision.note.clone());
            self.notes.extend(notes);
        }
        let mut piece = Piece::default();
        for row in rows.iter().filter(|row| !row.is_empty()) {
            self.rows += 1;
            match self.parse_row(row) {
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
        Ok(Some((piece, text)))
    }

    /// Looks at the cells of all pieces that are complete, in place of [`Self::piece`]. Errors: as that, but for ambiguous numbers.
    pub(crate) fn survey(&mut self, is_eof: bool) -> Result<()> {
        loop {
            let is_first = self.header.is_none();
            let Some((rows, _)) = self.next_rows(is_eof)? else {
                return Ok(());
            };
            self.add_evidence(&rows);
            if is_first {
                self.decisions = self.decide().unwrap_or_default();
            }
        }
    }

    /// The other quotings to try, if a quoted cell has not ended as it must.
    pub(crate) fn other_quotings(&self) -> Vec<QuoteStyle> {
        let dialect = self
            .dialect
            .filter(|_| self.has_quote_faults && self.options.quoting.is_none());
        let others = |dialect: Dialect| {
            let guesses = QuoteStyle::guesses(dialect.separator).iter().copied();
            guesses.filter(move |quoting| *quoting != dialect.quoting)
        };
        dialect.into_iter().flat_map(others).collect()
    }

    /// Whether a quoted cell has not ended as it must.
    pub(crate) fn has_quote_faults(&self) -> bool {
        self.has_quote_faults
    }

    /// The columns as [`Self::survey`] has seen them; none if their numbers are ambiguous.
    pub(crate) fn surveyed(&self) -> SurveyedTable {
        let headings = self.header.iter().flat_map(|header| &header.headings);
        let columns = headings
            .zip(&self.evidence)
            .zip(self.decide().unwrap_or_default());
        let columns = columns
            .enumerate()
            .map(|(position, ((heading, evidence), decision))| {
                let numbers = evidence.numbers(decision.kind.style().unwrap_or_default());
                SurveyedColumn {
                    label: heading.label.clone(),
                    name: Arc::clone(&heading.name),
                    first_kind: self.decisions.get(position).map(|first| first.kind),
                    is_blank: evidence.n_values == 0,
                    has_ambiguous_dates: decision.kind == column::Kind::Text
                        && evidence.date_orders().len() == 2,
                    has_large_integers: numbers.large_integer.is_some() && decision.is_guess,
                    has_negatives: numbers.has_negative && decision.is_guess,
                    decision,
                }
            });
        SurveyedTable(columns.collect())
    }

    /// The rows of the next piece, below the header, and its text.
    fn next_rows(&mut self, is_eof: bool) -> Result<Option<(Vec<Row>, Vec<u8>)>> {
        self.next_piece_memory(is_eof)?;
        let Some(((text, _), dialect)) = self.next_piece.take().zip(self.dialect) else {
            return Ok(None);
        };
        let mut rows = parse_rows(&text, dialect, self.lines);
        self.lines += count_lines(&text);
        for (fault, line) in rows.iter().filter_map(|row| row.fault) {
            self.has_quote_faults = true;
            if fault == QuoteFault::Unclosed {
                let message = format!("the quote on line {line} is never closed: {QUOTING_ADVICE}");
                return Err(Error::invalid(message).with_fact(Fact::Line(line)));
            }
        }
        if self.header.is_none() {
            if dialect.quoting == QuoteStyle::Backslash && self.options.quoting.is_none() {
                self.notes
                    .push("a backslash within quotes was read as an escape (`quoting`)".to_owned());
            }
            if dialect.separator == NO_SEPARATOR {
                let note = "the table was read as one column, whose values contain commas: if its first line is a title, remove that";
                self.notes.push(note.to_owned());
            }
            self.header = Some(header::take(&mut rows, &self.options, &mut self.notes)?);
        }
        Ok(Some((rows, text)))
    }

    fn add_evidence(&mut self, rows: &[Row]) {
        let Some(header) = &self.header else { return };
        self.evidence
            .resize_with(header.headings.len(), Evidence::default);
        for row in rows.iter().filter(|row| row.fault.is_none()) {
            let columns = header.headings.iter().zip(&mut self.evidence);
            for (heading, evidence) in
                columns.take_while(|(heading, _)| heading.index < row.record.len())
            {
                evidence.add(row.cell(heading.index), row.line);
            }
        }
    }

    fn decide(&self) -> Result<Vec<Decision>> {
        let headings = self.header.iter().flat_map(|header| &header.headings);
        let columns: Vec<_> = headings.zip(&self.evidence).collect();
        infer::decide(&columns, self.separator(), &self.options)
    }

    /// The separator as a hint to the format of numbers. A single column gives none.
    fn separator(&self) -> u8 {
        let separator = self.dialect.map(|dialect| dialect.separator);
        separator
            .filter(|separator| *separator != NO_SEPARATOR)
            .unwrap_or(b',')
    }

    fn parse_row(&self, row: &Row) -> std::result::Result<Document, String> {
        let header = self.header.as_ref().ok_or("the table has no header")?;
        if row.fault.is_some() {
            return Err(format!(
                "expected a separator after a closing quote, found more text: {QUOTING_ADVICE}"
            ));
        }
        let mut surplus_cells = header.width..row.record.len();
        if let Some(index) = surplus_cells.find(|index| !row.cell(*index).trim().is_empty()) {
            return Err(format!(
                "expected {} columns, found {}: quote values that contain the separator",
                header.width,
                index + 1
            ));
        }
        let mut id = if header.has_ids {
            RawValue::Null
        } else {
            RawValue::Uint(self.rows)
        };
        let mut attributes = Vec::with_capacity(header.headings.len().min(row.record.len()));
        let columns = header.headings.iter().zip(&self.decisions);
        for (heading, decision) in
            columns.take_while(|(heading, _)| heading.index < row.record.len())
        {
            let text = match header.has_space_after_separator {
                true => row.cell(heading.index).trim_start(),
                false => row.cell(heading.index),
            };
            let fraction = || {
                decision
                    .kind
                    .read_fraction(text, self.separator())
                    .filter(|_| !heading.is_id)
            };
            let value = decision.kind.read(text).or_else(fraction);
            match (
                heading.is_id,
                value.ok_or_else(|| mismatch(&heading.label, decision, text))?,
            ) {
                (true, value) => id = value,
                (false, RawValue::Null) => {}
                (false, value) => attributes.push((Arc::clone(&heading.name), value)),
            }
        }
        if id == RawValue::Null {
            return Err("the row has no id".to_owned());
        }
        Ok(Document { id, attributes })
    }
}

/// Describes a cell that does not have the type of its column.
fn mismatch(label: &str, decision: &Decision, cell: &str) -> String {
    let advice = match decision.kind {
        column::Kind::List if lists::is_abbreviated(cell.trim()) => {
            ": it is shortened by `...`; save lists whole, as with `tolist()`"
        }
        column::Kind::List => "",
        _ if decision.is_guess => {
            ", unlike the first rows: give its type (`column`), or let `elacsym import` read the whole file"
        }
        _ => "",
    };
    format!(
        "column `{}`: expected {}, found `{}`{advice}",
        excerpt(label),
        decision.kind.expected(),
        excerpt(cell.trim())
    )
}

#[cfg(test)]
mod tests;
