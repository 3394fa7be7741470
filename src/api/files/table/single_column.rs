//! Tells a single column whose values contain commas from a table below a title.

use super::cell::{self, Style, is_number_or_date};
use super::row_names::counts_from;
use super::rows::{Row, usual_width};

/// The separator of a single column. Text does not contain it.
pub(super) const NO_SEPARATOR: u8 = 0;
/// Rows from which numbers that count from 1 are an index, rather than the whole parts of decimals.
const INDEX_ROWS_MIN: usize = 4;

/// Whether the first of some rows, split at their commas, names the only column. `id_name` is that of the column of ids.
pub(super) fn is_single_column(rows: &[Row], id_name: &str) -> bool {
    let [first, body @ ..] = rows else {
        return false;
    };
    let split_rows = || body.iter().filter(|row| row.record.len() > 1);
    let Some(second) = body.first().filter(|_| split_rows().next().is_some()) else {
        return false;
    };
    let name = first.cell(0).trim();
    let is_title = is_marked_as_title(first, second);
    // A program that quotes cells would have quoted these commas too.
    if first.record.len() > 1 || is_title || split_rows().any(|row| row.starts_with_quote) {
        return false;
    }
    let (width, n_rows) = usual_width(body);
    let is_uniform = n_rows == body.len();
    let first_cells = || body.iter().map(|row| row.cell(0));
    let has_index = (n_rows > 1 && counts_from(0, first_cells()))
        || (n_rows >= INDEX_ROWS_MIN && counts_from(1, first_cells()));
    if (is_uniform && width == 2 && has_index) || is_header(second, &body[1..], id_name) {
        return false;
    }
    let is_prose = |row: &Row| row.cells().skip(1).all(|cell| cell.starts_with(' '));
    let is_number = |row: &Row| {
        let text = Vec::from_iter(row.cells()).join(",");
        Style::ALL
            .into_iter()
            .any(|style| cell::number(text.trim(), style).is_some())
    };
    split_rows().all(is_prose)
        || split_rows().all(is_number)
        || !(name.contains(' ') || (is_uniform && width > 2))
}

/// Whether the line that was taken for the header of a single column may be a title above the real one.
///
/// Only the user can tell: `#` may be a name, and a blank line an empty value.
pub(super) fn may_be_title(header: &Row, body: &[Row]) -> bool {
    let [second, later_rows @ ..] = body else {
        return false;
    };
    let mut later_cells = later_rows.iter().map(|row| row.cell(0)).peekable();
    let is_above_numbers = later_cells.peek().is_some() && later_cells.all(is_number_or_date);
    is_marked_as_title(header, second) || (is_above_numbers && !is_number_or_date(second.cell(0)))
}

fn is_marked_as_title(row: &Row, next: &Row) -> bool {
    let text = row.cell(0).trim();
    next.line > row.line + 1 || text.starts_with(['#', '`']) || text.ends_with(':')
}

/// Whether a row names the ids, or has no number though a column below it has only those.
fn is_header(row: &Row, later_rows: &[Row], id_name: &str) -> bool {
    let has_numbers = |index: usize| {
        let cells = later_rows.iter().map(|row| row.cell(index));
        let mut values = cells.filter(|cell| !cell.trim().is_empty()).peekable();
        values.peek().is_some() && values.all(is_number_or_date)
    };
    row.cells()
        .any(|cell| cell.trim().eq_ignore_ascii_case(id_name))
        || (row.record.len() > 1
            && !row.cells().any(is_number_or_date)
            && (0..row.record.len()).any(has_numbers))
}
