//! The stored form of a JSON value: its text and its terms. Format: `docs/format/json.md`.

use std::fmt::Write;
use std::io::{self, BufReader, Read};
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, RecordBatch};
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime};
use serde_json::Value as Json;

use super::layout;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::types::document::RawValue;
use crate::types::geo::GeoPoint;
use crate::types::json::{DEPTH_MAX, JsonPath, Step, write_key};
use crate::types::{AttrId, limits, order_bits};

/// Bytes from which a text is cut in its term.
pub const TEXT_BYTES_MAX: usize = 128;
/// Bytes of the longest path that has terms.
const PATH_BYTES_MAX: usize = 256;
/// Bytes of the longest text that is parsed in one go. Small objects take ninety times their text.
const UNCHECKED_TEXT_BYTES_MAX: usize = 256 << 10;
/// Bits of each coordinate in the term of a point.
pub const CELL_BITS: u32 = 24;

/// The letter that follows the path in a term. Each value has one term up to `TEXT`, and may have a second after it.
pub mod tag {
    /// Null as the value itself.
    pub const NULL: char = '0';
    /// Null in a list.
    pub const NULL_ELEMENT: char = '1';
    /// True or false.
    pub const BOOL: char = 'b';
    /// An object, or a list in a list.
    pub const CONTAINER: char = 'c';
    /// A number.
    pub const NUMBER: char = 'n';
    /// A text.
    pub const TEXT: char = 's';
    /// A text that is a time.
    pub const TIME: char = 't';
    /// An object that is a point.
    pub const POINT: char = 'u';
}

/// The start of the terms at a path; `None` if the terms do not tell what is there.
pub fn term_prefix(path: &JsonPath) -> Option<String> {
    let text = path.to_string();
    let has_terms = path.0.last() != Some(&Step::Each)
        && !path.0.iter().any(|step| matches!(step, Step::Element(_)));
    (has_terms && text.len() <= PATH_BYTES_MAX).then(|| text + "=")
}

/// The term of an element, after its path.
pub fn term_of(value: &Json) -> String {
    match value {
        Json::Null => tag::NULL_ELEMENT.into(),
        Json::Bool(flag) => format!("{}{}", tag::BOOL, u8::from(*flag)),
        Json::Number(number) => {
            let term = ordered_term(
                tag::NUMBER,
                order_bits::of_float(number.as_f64().unwrap_or_default()),
            );
            // The digits tell an integer from its float, and from its neighbours above 2^53.
            if number.is_f64() {
                term
            } else {
                format!("{term}{number}")
            }
        }
        Json::String(text) => format!(
            "{}{}",
            tag::TEXT,
            &text[..text.ceil_char_boundary(TEXT_BYTES_MAX)]
        ),
        Json::Array(_) | Json::Object(_) => tag::CONTAINER.into(),
    }
}

/// A term that sorts as its number does.
pub fn ordered_term(tag: char, number: u64) -> String {
    format!("{tag}{number:016x}")
}

/// The row and the column of a point's cell.
pub fn cell_of(point: GeoPoint) -> [u32; 2] {
    let n_cells = 1 << CELL_BITS;
    [point.lat / 180.0, point.lon / 360.0]
        .map(|share| (((share + 0.5) * f64::from(n_cells)) as u32).min(n_cells - 1))
}

/// The place of a cell on a curve that keeps the cells of each aligned square together.
pub fn z_order([row, column]: [u32; 2]) -> u64 {
    (0..CELL_BITS).rev().fold(0, |order, bit| {
        order << 2 | u64::from((row >> bit & 1) << 1 | column >> bit & 1)
    })
}

/// Parses a date or a time to microseconds since the epoch. The forms are those that Qdrant takes, so that its filters match the same.
pub fn microseconds(text: &str) -> Option<i64> {
    const WITH_ZONE: [&str; 2] = ["%Y-%m-%dT%H:%M:%S%.f%#z", "%Y-%m-%d %H:%M:%S%.f%#z"];
    const IN_UTC: [&str; 4] = [
        "%Y-%m-%dT%H:%M:%S%.f",
        "%Y-%m-%d %H:%M:%S%.f",
        "%Y-%m-%dT%H:%M",
        "%Y-%m-%d %H:%M",
    ];
    // Every text of a document comes here, and few begin with a year.
    let unsigned = text.trim_start().trim_start_matches(['+', '-']);
    if !unsigned
        .trim_start_matches(|letter: char| letter.is_ascii_digit())
        .starts_with('-')
    {
        return None;
    }
    let zoned_time = text.parse::<DateTime<FixedOffset>>().ok();
    let zoned_time = zoned_time.or_else(|| {
        WITH_ZONE
            .iter()
            .find_map(|form| DateTime::parse_from_str(text, form).ok())
    });
    let time = zoned_time
        .map(|time| time.naive_utc())
        .or_else(|| {
            IN_UTC
                .iter()
                .find_map(|form| NaiveDateTime::parse_from_str(text, form).ok())
        })
        .or_else(|| {
            NaiveDate::parse_from_str(text, "%Y-%m-%d")
                .ok()?
                .and_hms_opt(0, 0, 0)
        })?;
    Some(time.and_utc().timestamp_micros())
}

#[derive(Default)]
struct Terms {
    path: String,
    terms: Vec<Arc<str>>,
    bytes: usize,
}

impl Terms {
    fn push(&mut self, term: &str) {
        self.bytes += self.path.len() + 1 + term.len();
        self.terms.push([&self.path, "=", term].concat().into());
    }

    fn is_full(&self) -> bool {
        self.bytes > limits::ATTRIBUTE_VALUE_BYTES_MAX
    }

    fn add(&mut self, value: &Json) {
        if self.path.len() > PATH_BYTES_MAX || self.is_full() {
            return;
        }
        match value {
            Json::Null => self.push(&String::from(tag::NULL)),
            Json::Array(items) => items.iter().for_each(|item| self.add_element(item)),
            _ => self.add_element(value),
        }
        self.add_inner(value);
    }

    fn add_element(&mut self, value: &Json) {
        if self.is_full() {
            return;
        }
        self.push(&term_of(value));
        if let Some(time) = value.as_str().and_then(microseconds) {
            self.push(&ordered_term(tag::TIME, order_bits::of_int(time)));
        } else if let Some(point) = GeoPoint::of(value) {
            self.push(&ordered_term(tag::POINT, z_order(cell_of(point))));
        }
    }

    fn add_inner(&mut self, value: &Json) {
        let n_bytes = self.path.len();
        for (key, inner) in value.as_object().into_iter().flatten() {
            let _ = write_key(&mut self.path, key);
            self.add(inner);
            self.path.truncate(n_bytes);
        }
        if let Json::Array(items) = value {
            let _ = write!(self.path, "{}", Step::Each);
            items.iter().for_each(|item| self.add_inner(item));
            self.path.truncate(n_bytes);
        }
    }
}

/// The distinct terms of a value, sorted. Errors: `InvalidRequest` for too many.
pub fn terms(value: &Json) -> Result<Vec<Arc<str>>> {
    let mut terms = Terms::default();
    terms.add(value);
    if terms.is_full() {
        return Err(Error::invalid(format!(
            "the paths and values of filterable JSON have at most {} bytes in the index, found more: keep long lists in an attribute with \"filterable\": false",
            limits::ATTRIBUTE_VALUE_BYTES_MAX
        )));
    }
    terms.terms.sort_unstable();
    terms.terms.dedup();
    Ok(terms.terms)
}

/// The text of a value. Errors: `InvalidRequest` if it is too deep or too long.
pub fn text(value: &Json) -> Result<Arc<str>> {
    fn is_within(value: &Json, n_levels: usize) -> bool {
        let fits = |inner| n_levels > 0 && is_within(inner, n_levels - 1);
        match value {
            Json::Array(items) => items.iter().all(fits),
            Json::Object(entries) => entries.values().all(fits),
            _ => true,
        }
    }
    if !is_within(value, DEPTH_MAX) {
        return Err(Error::invalid(format!(
            "JSON has at most {DEPTH_MAX} levels, found more"
        )));
    }
    let text = serde_json::to_string(value)
        .map_err(|error| Error::internal("cannot encode JSON").with_source(error))?;
    if text.len() > limits::ATTRIBUTE_VALUE_BYTES_MAX {
        return Err(Error::invalid(format!(
            "a value has at most {} bytes, found {}",
            limits::ATTRIBUTE_VALUE_BYTES_MAX,
            text.len()
        )));
    }
    Ok(text.into())
}

/// Converts a value of a request. Errors: `InvalidRequest` for an object that its parser may have cut short.
pub fn of_raw(value: &RawValue) -> Result<Json> {
    match value {
        RawValue::Object(entries) if entries.len() > limits::SPARSE_ENTRIES_MAX => {
            Err(Error::invalid(format!(
                "an object has at most {} keys, found more",
                limits::SPARSE_ENTRIES_MAX
            )))
        }
        RawValue::Object(entries) => entries
            .iter()
            .map(|(key, inner)| Ok((&**key, of_raw(inner)?)))
            .collect(),
        RawValue::Array(items) => items.iter().map(of_raw).collect(),
        other => Ok(other.to_json()),
    }
}

/// Converts a value for a request, with each number in its own type.
pub fn to_raw(value: &Json) -> RawValue {
    match value {
        Json::Null => RawValue::Null,
        Json::Bool(flag) => RawValue::Bool(*flag),
        Json::Number(number) => (number.as_i64().map(RawValue::Int))
            .or(number.as_u64().map(RawValue::Uint))
            .unwrap_or_else(|| RawValue::Float(number.as_f64().unwrap_or_default())),
        Json::String(text) => RawValue::String(text.as_str().into()),
        Json::Array(items) => RawValue::Array(items.iter().map(to_raw).collect()),
        Json::Object(entries) => RawValue::Object(
            entries
                .iter()
                .map(|(key, inner)| (key.as_str().into(), to_raw(inner)))
                .collect(),
        ),
    }
}

/// A text that passes a checkpoint for each piece that is read.
struct CheckedText<'a>(&'a [u8]);

impl Read for CheckedText<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        checkpoint();
        self.0.read(buffer)
    }
}

/// Parses a stored text; `None` if it is no JSON.
pub fn parse(text: &str) -> Option<Json> {
    checkpoint();
    if text.len() <= UNCHECKED_TEXT_BYTES_MAX {
        return serde_json::from_str(text).ok();
    }
    serde_json::from_reader(BufReader::new(CheckedText(text.as_bytes()))).ok()
}

/// Parses the value of a row; `None` if it has none.
pub fn value_at(batch: &RecordBatch, attr: AttrId, row: usize) -> Option<Json> {
    let texts = layout::column(batch, attr)?.as_string_opt::<i32>()?;
    parse(texts.is_valid(row).then(|| texts.value(row))?)
}
