//! Splits the text of a table into rows and cells.

use std::collections::BTreeMap;

use csv::{ByteRecord, ReaderBuilder};

use super::quotes::{QuoteFault, QuoteStyle};

/// Rows sampled to detect the separator and the header.
pub(super) const SAMPLE_ROWS: usize = 50;

/// The signs that delimit the cells of a table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    pub(super) quoting: QuoteStyle,
}

/// Row of a table.
#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) record: ByteRecord,
    /// The row's first line in the file, 1-based.
    pub(super) line: u64,
    pub(super) starts_with_quote: bool,
    /// The first fault of its quotes, with the line where that cell begins.
    pub(super) fault: Option<(QuoteFault, u64)>,
}

impl Row {
    /// The text of a cell; empty beyond the last one.
    pub(super) fn cell(&self, index: usize) -> &str {
        // The input is valid UTF-8.
        let bytes = self.record.get(index).unwrap_or_default();
        std::str::from_utf8(bytes).unwrap_or_default()
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &str> {
        (0..self.record.len()).map(|index| self.cell(index))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.record.iter().all(|cell| cell.trim_ascii().is_empty())
    }
}

pub(super) fn parse_rows(text: &[u8], dialect: Dialect, lines_before: u64) -> Vec<Row> {
    let Dialect { separator, quoting } = dialect;
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .quoting(quoting != QuoteStyle::None)
        .escape((quoting == QuoteStyle::Backslash).then_some(b'\\'))
        .from_reader(text);
    let (mut rows, mut record) = (Vec::new(), ByteRecord::new());
    let (mut start, mut line) = (0, lines_before + 1);
    // Reading flexible byte records from memory cannot fail.
    while reader.read_byte_record(&mut record).unwrap_or(false) {
        let end = reader.position().byte() as usize;
        let row_text = &text[start..end];
        let line_at = |offset: usize| line + count_lines(&row_text[..offset]);
        // The parser skips the blank lines before a row, and the second byte of the last line's end.
        let n_blanks = row_text
            .iter()
            .take_while(|byte| b"\r\n".contains(byte))
            .count();
        let fault = quoting.first_fault(row_text, separator);
        // A clone would have the capacity of the largest row so far.
        let mut exact_size_record =
            ByteRecord::with_capacity(record.as_slice().len(), record.len());
        exact_size_record.extend(&record);
        rows.push(Row {
            record: exact_size_record,
            line: line_at(n_blanks),
            starts_with_quote: row_text.get(n_blanks) == Some(&b'"'),
            fault: fault.map(|(fault, offset, _)| (fault, line_at(offset))),
        });
        (start, line) = (end, line_at(row_text.len()));
    }
    rows
}

pub(super) fn count_lines(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// The most common row width and its frequency.
pub(super) fn usual_width(rows: &[Row]) -> (usize, usize) {
    let mut widths: BTreeMap<usize, usize> = BTreeMap::new();
    for row in rows {
        *widths.entry(row.record.len()).or_default() += 1;
    }
    let commonest_width = widths.into_iter().max_by_key(|(width, n)| (*n, *width));
    commonest_width.unwrap_or((0, 0))
}
