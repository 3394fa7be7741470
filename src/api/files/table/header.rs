//! Finds the header of a table, and names its columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cell::{self, is_number_or_date};
use super::options::TableOptions;
use super::row_names;
use super::rows::{Row, SAMPLE_ROWS, usual_width};
use super::single_column::may_be_title;
use crate::error::{Error, Result};
use crate::files::{check_columns, excerpt};
use crate::types::limits;
use crate::types::schema::validate_attribute_name;

const HEADER_ADVICE: &str = "if the file has no header, say so (`header=false`)";

/// A column that is loaded.
#[derive(Debug)]
pub(super) struct Heading {
    /// The position in a row.
    pub(super) index: usize,
    /// The name in the file.
    pub(super) label: String,
    /// The name of its attribute.
    pub(super) name: Arc<str>,
    pub(super) is_id: bool,
}

/// The columns of a table.
#[derive(Debug)]
pub(super) struct Header {
    /// The columns that are neither excluded, nor unnamed and blank.
    pub(super) headings: Vec<Heading>,
    pub(super) has_ids: bool,
    /// The cells of a row.
    pub(super) width: usize,
    /// Whether each separator is followed by a padding space.
    pub(super) has_space_after_separator: bool,
}

/// Reads the header, and removes it and the rows above it. Errors: `InvalidRequest`, `TooLarge`.
pub(super) fn take(
    rows: &mut Vec<Row>,
    options: &TableOptions,
    notes: &mut Vec<String>,
) -> Result<Header> {
    let position = match options.lacks_header {
        true => rows.iter().position(|row| !row.is_empty()),
        false => find(rows, options),
    };
    let position =
        position.ok_or_else(|| Error::invalid("the table is empty: expected a header row"))?;
    let mut first_row = rows[position].clone();
    if rows[..position].iter().any(|row| !row.is_empty()) {
        notes.push(format!(
            "the header is on line {}: earlier lines were skipped",
            first_row.line
        ));
    }
    rows.drain(..position + usize::from(!options.lacks_header));
    let (body_width, n_rows) = usual_width(&rows[..rows.len().min(SAMPLE_ROWS)]);
    // A single longer row is more likely to have an unquoted separator.
    let width = first_row
        .record
        .len()
        .max(if n_rows > 1 { body_width } else { 0 });
    check_columns(width as u64)?;
    let lacks_one_name = !options.lacks_header && width == first_row.record.len() + 1;
    if lacks_one_name && row_names::are_first(&first_row, rows, options.id_name())? {
        first_row.record = [&b""[..]].into_iter().chain(&first_row.record).collect();
    }
    let cells = (0..width).map(|index| {
        if options.lacks_header {
            ""
        } else {
            cell::text(first_row.cell(index).trim())
        }
    });
    let labels = labels(cells, rows, first_row.line, options, notes);
    let location = format!("line {}", first_row.line);
    let may_be_data = !options.lacks_header && resembles_data(&first_row, rows);
    let names: Vec<&str> = labels
        .iter()
        .map(|label| label.as_deref().unwrap_or_default())
        .collect();
    let id_index = options
        .names
        .find_id_column(&names, options.numbered, &location);
    let id_index = id_index.map_err(|error| match may_be_data {
        true => Error::invalid(format!("{}; {HEADER_ADVICE}", error.message())),
        false => error,
    })?;
    notes.extend(options.names.unknown_exclusions(&names));
    if may_be_data && id_index.is_none() {
        notes.push(format!(
            "{location} was read as the header, though it looks like a row: {HEADER_ADVICE}"
        ));
    }
    let sample = &rows[..rows.len().min(SAMPLE_ROWS)];
    if width == 1 && !options.lacks_header && may_be_title(&first_row, sample) {
        notes.push(format!(
            "{location} was read as the header, though it looks like a title: if it is one, remove it"
        ));
    }
    let mut later_cells = first_row.record.iter().skip(1).peekable();
    Ok(Header {
        headings: headings(labels, id_index, options, &location)?,
        has_ids: id_index.is_some(),
        has_space_after_separator: later_cells.peek().is_some()
            && later_cells.all(|name| name.starts_with(b" ")),
        width,
    })
}

/// Finds the header: the first row about as full as a typical one, since titles and notes fill only a cell or two.
fn find(rows: &[Row], options: &TableOptions) -> Option<usize> {
    let count_filled_cells = |row: &Row| row.cells().filter(|cell| !cell.trim().is_empty()).count();
    let last_filled_cell =
        |row: &Row| (0..row.record.len()).rfind(|index| !row.cell(*index).trim().is_empty());
    let median = |mut values: Vec<usize>| {
        values.sort_unstable();
        values.get(values.len() / 2).copied()
    };
    let sample = || rows.iter().filter(|row| !row.is_empty()).take(SAMPLE_ROWS);
    let usual_filled_cells = median(sample().map(count_filled_cells).collect())?;
    let usual_last_cell = median(sample().filter_map(last_filled_cell).collect())?;
    let is_separator_directive =
        |row: &Row| row.line == 1 && row.cell(0).eq_ignore_ascii_case("sep=");
    // The header spans the width of the data, whereas titles sit on the left.
    let first_full_row = rows.iter().position(|row| {
        2 * count_filled_cells(row) > usual_filled_cells
            && last_filled_cell(row).is_some_and(|last_cell| last_cell >= usual_last_cell)
            && !is_separator_directive(row)
    })?;
    // Unless it lacks some names, and the first full row is data.
    let id_name = options.id_name();
    let names_id = |row: &Row| {
        row.cells()
            .any(|cell| cell.trim().eq_ignore_ascii_case(id_name))
    };
    let (earlier_rows, later_rows) = rows.split_at(first_full_row);
    let row_before = earlier_rows.iter().rposition(|row| !row.is_empty());
    let partial_header = row_before.filter(|position| {
        let row = &rows[*position];
        let is_above_data = 2 * count_filled_cells(row) >= usual_filled_cells
            && !row.cells().any(is_number_or_date)
            && later_rows[0]
                .cells()
                .filter(|cell| !cell.trim().is_empty())
                .take(1)
                .any(is_number_or_date);
        let first = &later_rows[0];
        let is_above_row_names = first.line == row.line + 1
            && count_filled_cells(row) == row.record.len()
            && row.record.len() + 1 == first.record.len()
            && !row.cells().any(is_number_or_date)
            // Any one of these also fits a title above a header.
            && [
                row.starts_with_quote && first.starts_with_quote,
                row.record.len() > 1,
                first.cells().any(is_number_or_date),
            ]
            .into_iter()
            .filter(|is_sign| *is_sign)
            .count()
                >= 2;
        !is_separator_directive(row)
            && !names_id(first)
            && (names_id(row) || is_above_data || is_above_row_names)
    });
    Some(partial_header.unwrap_or(first_full_row))
}

/// Whether a header has a number or a date, or a value that also occurs below it.
fn resembles_data(header: &Row, rows: &[Row]) -> bool {
    let sample = &rows[..rows.len().min(SAMPLE_ROWS)];
    let mut cells = header
        .cells()
        .enumerate()
        .filter(|(_, cell)| !cell.trim().is_empty());
    cells.any(|(index, cell)| {
        is_number_or_date(cell) || sample.iter().any(|row| row.cell(index) == cell)
    })
}

/// A distinct name for each column; `None` for one that is unnamed and blank.
fn labels<'a>(
    cells: impl Iterator<Item = &'a str> + Clone,
    rows: &[Row],
    line: u64,
    options: &TableOptions,
    notes: &mut Vec<String>,
) -> Vec<Option<String>> {
    let written_names: BTreeSet<&str> = cells.clone().collect();
    let (mut used_names, mut made_up_names) = (BTreeSet::new(), Vec::new());
    let label = |(index, cell): (usize, &'a str)| {
        let is_blank = || rows.iter().all(|row| row.cell(index).trim().is_empty());
        if cell.is_empty() && !options.lacks_header && is_blank() {
            return None;
        }
        if !cell.is_empty() && used_names.insert(cell) {
            return Some(cell.to_owned());
        }
        let mut name = format!(
            "{}_{}",
            if cell.is_empty() { "column" } else { cell },
            index + 1
        );
        while written_names.contains(name.as_str()) {
            name.push('_');
        }
        made_up_names.push(format!("`{}`", excerpt(&name)));
        Some(name)
    };
    let labels = cells.enumerate().map(label).collect();
    if !made_up_names.is_empty() && !options.lacks_header {
        made_up_names.truncate(SAMPLE_ROWS);
        let names = made_up_names.join(", ");
        notes.push(format!("line {line} lacks or repeats names, so columns were named by position: {names} (`map` renames)"));
    }
    labels
}

fn headings(
    labels: Vec<Option<String>>,
    id_index: Option<usize>,
    options: &TableOptions,
    location: &str,
) -> Result<Vec<Heading>> {
    let (mut headings, mut used_names) = (Vec::new(), BTreeSet::new());
    for (index, label) in labels.into_iter().enumerate() {
        let is_id = Some(index) == id_index;
        let Some(label) = label.filter(|label| is_id || !options.names.is_excluded(label)) else {
            continue;
        };
        let name = match is_id {
            true => Arc::from("id"),
            false => existing_name(options.names.of(&Arc::from(label.as_str())), options),
        };
        // The write would refuse it too, but only after every row had repeated it.
        if name.len() > limits::ATTRIBUTE_NAME_BYTES_MAX {
            validate_attribute_name(&name).map_err(|error| error.within(location))?;
        }
        if !is_id && !used_names.insert(Arc::clone(&name)) {
            return Err(Error::invalid(format!(
                "two columns on {location} would be the attribute `{name}`: rename one (`map`), or leave it out (`exclude`)"
            )));
        }
        headings.push(Heading {
            index,
            label,
            name,
            is_id,
        });
    }
    Ok(headings)
}

/// Resolves a column name to an existing attribute, ignoring case if the match is unique.
fn existing_name(name: Arc<str>, options: &TableOptions) -> Arc<str> {
    if options.types.contains_key(&*name) {
        return name;
    }
    let mut candidates = options
        .types
        .keys()
        .filter(|candidate| candidate.eq_ignore_ascii_case(&name));
    match (candidates.next(), candidates.next()) {
        (Some(candidate), None) => Arc::from(candidate.as_str()),
        _ => name,
    }
}
