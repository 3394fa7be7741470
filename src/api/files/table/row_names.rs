//! Finds the column that a header leaves out if it has one name fewer than the rows have cells.
//!
//! R and pandas leave out the first, which names the rows. People forget the last.

use std::collections::BTreeSet;

use super::cell::is_number_or_date;
use super::rows::{Row, SAMPLE_ROWS};
use crate::error::{Error, Result};

/// Whether the first column is the one without a name. `id_name` is that of the column of ids.
///
/// Errors: `InvalidRequest` if it may be either.
pub(super) fn are_first(header: &Row, rows: &[Row], id_name: &str) -> Result<bool> {
    let width = header.record.len() + 1;
    let full_rows = rows
        .iter()
        .filter(|row| row.record.len() == width && !row.is_empty());
    let sample: Vec<&Row> = full_rows.take(SAMPLE_ROWS).collect();
    let column = |index: usize| sample.iter().map(move |row| row.cell(index).trim());
    let is_key = |index: usize| {
        let values: BTreeSet<&str> = column(index).filter(|cell| !cell.is_empty()).collect();
        values.len() == sample.len()
    };
    // A separator at the end of each row makes no column.
    if column(width - 1).all(str::is_empty) || !is_key(0) {
        return Ok(false);
    }
    let names_id_first = header.cell(0).trim().eq_ignore_ascii_case(id_name);
    // R quotes its row names, but so does a program that quotes every cell, ids too.
    let is_quoted = header.starts_with_quote && sample.iter().all(|row| row.starts_with_quote);
    let has_numbers = || (1..width).any(|index| column(index).all(is_number_or_date));
    if is_quoted && (!names_id_first || (counts_from(1, column(0)) && has_numbers())) {
        return Ok(true);
    }
    if names_id_first {
        let is_code = |cell: &str| {
            cell.contains(|sign: char| sign.is_ascii_digit()) && !cell.contains(['.', ' '])
        };
        if !is_key(1) || !(column(1).all(is_code) || counts_from(0, column(0))) {
            return Ok(false);
        }
    } else if counts_from(0, column(0)) {
        return Ok(true);
    }
    Err(Error::invalid(format!(
        "line {}: expected {width} names, as the rows have cells, found {}: add the missing one, at the start if the first \
         column is an index of R or pandas",
        header.line,
        width - 1
    )))
}

/// Whether the cells are consecutive numbers.
pub(super) fn counts_from<'a>(first: u64, cells: impl Iterator<Item = &'a str>) -> bool {
    cells
        .zip(first..)
        .all(|(cell, number)| cell.parse() == Ok(number))
}
