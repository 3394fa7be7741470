//! Detects the separator and the header row.

use std::collections::BTreeMap;

use super::{Row, parse_rows};

const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// Bytes sampled to detect the separator.
const SAMPLE_BYTES: usize = 64 << 10;
/// Rows sampled to detect the header.
const SAMPLE_ROWS: usize = 50;

/// Picks the separator that splits the most rows into the same number of cells.
pub(super) fn separator(text: &[u8]) -> u8 {
    if let Some(directive_separator) = declared_separator(text) {
        return directive_separator;
    }
    let sample = &text[..text.len().min(SAMPLE_BYTES)];
    let best_separator = SEPARATORS.into_iter().max_by_key(|separator| {
        let mut rows = parse_rows(sample, *separator, 0);
        rows.retain(|row| !row.is_empty());
        // The last row may be truncated.
        rows.truncate(SAMPLE_ROWS.min(rows.len().saturating_sub(1)).max(1));
        let (width, n_rows) = usual_width(&rows);
        // Ties go to the earlier separator.
        let preference = SEPARATORS
            .iter()
            .rev()
            .position(|candidate| candidate == separator);
        (width > 1, n_rows, width, preference)
    });
    best_separator.unwrap_or(b',')
}

/// Parses the `sep=;` directive that spreadsheets write on the first line.
fn declared_separator(text: &[u8]) -> Option<u8> {
    match text.get(..5)? {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator]
            if !b"\r\n\"".contains(separator) =>
        {
            Some(*separator)
        }
        _ => None,
    }
}

/// The most common row width and its frequency.
fn usual_width(rows: &[Row]) -> (usize, usize) {
    let mut widths: BTreeMap<usize, usize> = BTreeMap::new();
    for row in rows {
        *widths.entry(row.record.len()).or_default() += 1;
    }
    let commonest_width = widths.into_iter().max_by_key(|(width, n)| (*n, *width));
    commonest_width.unwrap_or((0, 0))
}

/// Finds the header: the first row about as full as a typical one, since titles and notes fill only a cell or two. `None` for an
/// empty table.
pub(super) fn header(rows: &[Row]) -> Option<usize> {
    let count_filled_cells = |row: &Row| {
        let cells = row.record.iter();
        cells.filter(|cell| !cell.trim_ascii().is_empty()).count()
    };
    let mut filled_cells: Vec<usize> = rows
        .iter()
        .map(count_filled_cells)
        .filter(|n| *n > 0)
        .collect();
    filled_cells.truncate(SAMPLE_ROWS);
    filled_cells.sort_unstable();
    let median_filled_cells = *filled_cells.get(filled_cells.len() / 2)?;
    // The header spans the width of the data, whereas titles sit on the left.
    let width = |row: &Row| {
        (0..row.record.len())
            .rev()
            .find(|column_index| !row.cell(*column_index).trim().is_empty())
    };
    let mut widths: Vec<usize> = rows.iter().take(SAMPLE_ROWS).filter_map(width).collect();
    widths.sort_unstable();
    let usual_width = *widths.get(widths.len() / 2)?;
    let is_separator_directive =
        |row: &Row| row.line == 1 && row.cell(0).eq_ignore_ascii_case("sep=");
    rows.iter().position(|row| {
        2 * count_filled_cells(row) > median_filled_cells
            && width(row).is_some_and(|width| width >= usual_width)
            && !is_separator_directive(row)
    })
}
