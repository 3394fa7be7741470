//! Reads some named fields from lines of JSON, a JSON array, or a table with or without a header. Pure.

use serde_json::Value;

use crate::error::{Error, Result};

/// The `N` fields of a kind of file.
pub(super) struct Layout<const N: usize> {
    /// The names that each field may have, the likeliest first.
    pub(super) names: [&'static [&'static str]; N],
    /// The columns of the fields in a row of so many, if there is no header.
    pub(super) positions: fn(usize) -> Option<[usize; N]>,
    /// A description of such a row.
    pub(super) expected: &'static str,
}

/// The number of a line, or of an element of an array, and its content.
type WithNumber<T> = (u64, T);

/// Reads all records. Errors: `InvalidRequest` naming the line.
pub(super) fn read_records<const N: usize>(
    text: &str,
    layout: &Layout<N>,
) -> Result<Vec<WithNumber<[String; N]>>> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let not_json = |error| Error::invalid("expected JSON").with_source(error);
    match text.trim_start().chars().next() {
        Some('[') => {
            let objects: Vec<Value> = serde_json::from_str(&text).map_err(not_json)?;
            convert((1..).zip(objects), "element", |object| {
                layout.of_object(&object)
            })
        }
        Some('{') => convert(lines(&text), "line", |line| {
            layout.of_object(&serde_json::from_str(line).map_err(not_json)?)
        }),
        _ => layout.of_table(rows(&text)?),
    }
}

/// A UUID in small letters, as a namespace returns it; any other id as it is.
pub(super) fn comparable_id(mut id: String) -> String {
    let lengths = id.split('-').map(str::len);
    let is_digit = |byte: u8| byte == b'-' || byte.is_ascii_hexdigit();
    if lengths.eq([8, 4, 4, 4, 12]) && id.bytes().all(is_digit) {
        id.make_ascii_lowercase();
    }
    id
}

/// An id as judgments write it.
pub(super) fn id_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

impl<const N: usize> Layout<N> {
    /// Finds each field by the first of its names for which `find` has something.
    fn by_names<T: Default>(&self, find: impl Fn(&str) -> Option<T>) -> Result<[T; N]> {
        let mut fields = std::array::from_fn(|_| T::default());
        for (field, names) in fields.iter_mut().zip(self.names) {
            let value = names.iter().find_map(|name| find(name));
            *field = value.ok_or_else(|| {
                Error::invalid(format!("expected a field `{}`", names.join("` or `")))
            })?;
        }
        Ok(fields)
    }

    fn of_object(&self, object: &Value) -> Result<[String; N]> {
        self.by_names(|name| id_text(&object[name]))
    }

    fn of_table(
        &self,
        mut rows: Vec<WithNumber<Vec<String>>>,
    ) -> Result<Vec<WithNumber<[String; N]>>> {
        let first_row = rows.first().map(|(_, row)| row.clone()).unwrap_or_default();
        let column = |name: &str| {
            first_row
                .iter()
                .position(|cell| cell.eq_ignore_ascii_case(name))
        };
        let named_fields = self
            .names
            .iter()
            .filter(|names| names.iter().any(|name| column(name).is_some()));
        // A first question may be the word `title`.
        let header = match named_fields.count() > 1 {
            true => Some(
                self.by_names(column)
                    .map_err(|error| error.within("the header"))?,
            ),
            false => None,
        };
        rows.drain(..usize::from(header.is_some()));
        convert(rows, "line", |row| {
            let (positions, expected) = match header {
                Some(positions) => (
                    (row.len() == first_row.len()).then_some(positions),
                    "the columns of the header",
                ),
                None => ((self.positions)(row.len()), self.expected),
            };
            let positions = positions.ok_or_else(|| {
                Error::invalid(format!(
                    "expected {expected}, found {} columns in `{:.80}`: quote a text that has the separator, and name other columns in a header",
                    row.len(),
                    row.join(" | ")
                ))
            })?;
            Ok(positions.map(|position| row[position].clone()))
        })
    }
}

fn convert<T, R>(
    items: impl IntoIterator<Item = WithNumber<T>>,
    unit: &str,
    read: impl Fn(T) -> Result<R>,
) -> Result<Vec<WithNumber<R>>> {
    let read = |(number, item)| {
        Ok((
            number,
            read(item).map_err(|error| error.within(&format!("{unit} {number}")))?,
        ))
    };
    items.into_iter().map(read).collect()
}

fn lines(text: &str) -> impl Iterator<Item = WithNumber<&str>> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim().is_empty())
}

/// Splits a table at the separator of its first line: a tab, a comma or semicolon after the first cell, or else spaces.
fn rows(text: &str) -> Result<Vec<WithNumber<Vec<String>>>> {
    let first_line = lines(text)
        .next()
        .map_or("", |(_, line)| line.trim_start_matches(' '));
    let first_cell_end = first_line.find([' ', ',', ';']).unwrap_or(first_line.len());
    let after_first_cell = first_line[first_cell_end..].trim_start_matches(' ');
    let separator = after_first_cell
        .bytes()
        .next()
        .filter(|byte| b",;".contains(byte));
    let split = |cells: fn(&str) -> Vec<String>| {
        Ok(lines(text)
            .map(|(number, line)| (number, cells(line)))
            .collect())
    };
    match separator {
        // Texts such as those of MS MARCO have quotes that close nothing, so a quote cannot span lines here.
        _ if first_line.contains('\t') => split(|line| line.split('\t').map(unquote).collect()),
        None => split(|line| line.split_whitespace().map(str::to_owned).collect()),
        Some(separator) => {
            let mut reader = csv::ReaderBuilder::new();
            let reader = reader
                .delimiter(separator)
                .has_headers(false)
                .flexible(true)
                .trim(csv::Trim::All);
            let row = |record: csv::Result<csv::StringRecord>| {
                let record =
                    record.map_err(|error| Error::invalid("expected CSV").with_source(error))?;
                Ok((
                    record.position().map_or(0, csv::Position::line),
                    record.iter().map(str::to_owned).collect(),
                ))
            };
            reader
                .from_reader(text.as_bytes())
                .records()
                .filter(|record| {
                    !record
                        .as_ref()
                        .is_ok_and(|record| record.iter().all(str::is_empty))
                })
                .map(row)
                .collect()
        }
    }
}

/// Removes the quotes that a spreadsheet puts around a cell.
fn unquote(cell: &str) -> String {
    let cell = cell.trim();
    let inner = cell
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| cell.to_owned(), |inner| inner.replace("\"\"", "\""))
}
