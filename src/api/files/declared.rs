//! Coerces file values to their declared types: strings to numbers, numbers to dates, and other values to strings.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use super::{excerpt, table};
use crate::types::document::{Document, RawValue, SchemaSpec};
use crate::types::{AttributeType, ScalarType, Timestamp, limits};

/// Memory for a string without its text, bytes.
const TEXT_BYTES: u64 = 64;
/// Numbers of a list that become strings: bounds the memory that is taken before it is reserved.
const NUMBERS_AS_TEXT_MAX: usize = 1 << 16;

/// The attributes whose values are coerced, and their declared types.
#[derive(Debug, Default)]
pub struct TypeCoercion {
    kinds: BTreeMap<String, ScalarType>,
    /// The attributes of text, each with whether it is a list.
    texts: BTreeMap<String, bool>,
    /// The first of them that took a number with a point, whose spelling the parser does not keep.
    respelled_attribute: OnceLock<String>,
    is_noted: bool,
}

impl TypeCoercion {
    /// Selects the numeric and datetime attributes of a namespace.
    pub fn new(types: &BTreeMap<String, AttributeType>) -> Self {
        let kinds = types.iter().filter_map(|(name, kind)| match kind {
            AttributeType::Scalar(
                kind @ (ScalarType::Int
                | ScalarType::Uint
                | ScalarType::Float
                | ScalarType::Datetime),
            ) => Some((name.clone(), *kind)),
            _ => None,
        });
        Self {
            kinds: kinds.collect(),
            ..Self::default()
        }
    }

    /// Adds the strings that a load declares. Without that, another value in the place of a string is more likely a mistake.
    pub(crate) fn with_texts(mut self, declarations: &SchemaSpec) -> Self {
        let texts = declarations
            .attributes
            .iter()
            .filter(|(_, spec)| !spec.is_json)
            .filter_map(|(name, spec)| match spec.kind {
                AttributeType::Scalar(ScalarType::String) => Some((name.clone(), false)),
                AttributeType::Array(ScalarType::String) => Some((name.clone(), true)),
                _ => None,
            });
        self.texts = texts.collect();
        self
    }

    /// Coerces values where possible and leaves the rest to write validation. Returns the memory of the new texts, bytes.
    pub fn apply(&self, documents: &mut [Document]) -> u64 {
        if self.kinds.is_empty() && self.texts.is_empty() {
            return 0;
        }
        let attributes = documents.iter_mut().flat_map(|row| &mut row.attributes);
        attributes
            .map(|(name, value)| self.apply_at(name, value))
            .sum()
    }

    /// The parser bounds the depth.
    fn apply_at(&self, path: &str, value: &mut RawValue) -> u64 {
        if let RawValue::Object(entries) = value {
            // Each entry repeats the path. The write refuses one that is too long.
            let entries = entries
                .iter_mut()
                .filter(|_| path.len() <= limits::ATTRIBUTE_NAME_BYTES_MAX);
            return entries
                .map(|(key, value)| self.apply_at(&format!("{path}.{key}"), value))
                .sum();
        }
        if let Some(coerced_value) = self.kinds.get(path).and_then(|kind| coerce(*kind, value)) {
            *value = coerced_value;
        }
        if matches!(value, RawValue::String(_)) {
            return 0;
        }
        let Some(is_list) = self.texts.get(path) else {
            return 0;
        };
        if has_float(value) {
            self.respelled_attribute.get_or_init(|| path.to_owned());
        }
        match is_list {
            true => items_to_text(value),
            false => to_text(value, true),
        }
    }

    /// Returns the note on the documents so far, once.
    pub(crate) fn take_note(&mut self) -> Option<String> {
        let attribute = self.respelled_attribute.get().filter(|_| !self.is_noted)?;
        self.is_noted = true;
        Some(format!(
            "`{}` has numbers in their shortest form, so `1.10` is `1.1`: quote them to keep their digits",
            excerpt(attribute)
        ))
    }
}

fn has_float(value: &RawValue) -> bool {
    match value {
        RawValue::Float(_) => true,
        RawValue::Numbers { values, .. } => values.iter().any(|number| number.fract() != 0.0),
        RawValue::Array(items) => items.iter().any(has_float),
        _ => false,
    }
}

/// Replaces a number, a boolean or, if `takes_lists`, a list by its JSON. Returns the memory of that, bytes.
fn to_text(value: &mut RawValue, takes_lists: bool) -> u64 {
    let is_list = matches!(value, RawValue::Array(_) | RawValue::Numbers { .. });
    let is_text_or_null = matches!(value, RawValue::String(_) | RawValue::Null);
    if is_text_or_null || (is_list && !takes_lists) || !is_intact(value) {
        return 0;
    }
    let text = value.to_string();
    *value = RawValue::String(text.as_str().into());
    TEXT_BYTES + text.len() as u64
}

/// Like [`to_text`], for each item of a list.
fn items_to_text(list: &mut RawValue) -> u64 {
    if let RawValue::Numbers { values, .. } = list
        && values.len() <= NUMBERS_AS_TEXT_MAX
    {
        let item = |number: &f64| {
            RawValue::integer_of(*number).map_or(RawValue::Float(*number), RawValue::Int)
        };
        *list = RawValue::Array(values.iter().map(item).collect());
    }
    match list {
        RawValue::Array(items) => items.iter_mut().map(|item| to_text(item, false)).sum(),
        _ => 0,
    }
}

/// Whether a value is surely that of the file: the parser rounds integers beyond 64 bits, and cuts large objects short.
fn is_intact(value: &RawValue) -> bool {
    let is_intact_float = |number: &f64| number.abs() < u64::MAX as f64 / 2.0;
    match value {
        RawValue::Float(number) => is_intact_float(number),
        RawValue::Numbers { values, .. } => values.iter().all(is_intact_float),
        RawValue::Array(items) => items.iter().all(is_intact),
        RawValue::Object(_) => false,
        _ => true,
    }
}

fn coerce(kind: ScalarType, value: &RawValue) -> Option<RawValue> {
    let parsed_number = match value {
        RawValue::String(text) if text.trim().is_empty() => return Some(RawValue::Null),
        RawValue::String(text) => Some(table::number(text.trim())?),
        _ => None,
    };
    if kind == ScalarType::Datetime {
        let date = number_to_date(parsed_number.as_ref().unwrap_or(value))?;
        return Some(RawValue::String(Arc::from(date.to_rfc3339())));
    }
    parsed_number
}

/// Interprets a number as a spreadsheet serial date, or as Unix time in seconds, milliseconds, microseconds or nanoseconds.
/// `None` if it is out of range for all of them.
pub(super) fn number_to_date(number: &RawValue) -> Option<Timestamp> {
    const DAY_MS: f64 = 86_400_000.0;
    /// 1970-01-01 in a spreadsheet.
    const EPOCH_DAY: f64 = 25_569.0;
    let number = match number {
        RawValue::Int(value) => *value as f64,
        RawValue::Float(value) => *value,
        _ => return None,
    };
    let epoch_ms = match number {
        // From 1927 to 2201.
        10_000.0..110_000.0 => (number - EPOCH_DAY) * DAY_MS,
        1e8..1e10 => number * 1e3,
        1e11..1e13 => number,
        1e14..1e16 => number / 1e3,
        1e17..1e19 => number / 1e6,
        _ => return None,
    };
    Some(Timestamp(epoch_ms.round() as i64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: ScalarType, value: RawValue) -> RawValue {
        let types = BTreeMap::from([("a".to_owned(), AttributeType::Scalar(kind))]);
        let mut documents = [Document {
            id: RawValue::Int(1),
            attributes: vec![(Arc::from("a"), value)],
        }];
        TypeCoercion::new(&types).apply(&mut documents);
        documents[0].attributes.remove(0).1
    }

    fn text(text: &str) -> RawValue {
        RawValue::String(Arc::from(text))
    }

    #[test]
    fn serial_dates_and_unix_timestamps_are_coerced_to_datetimes() {
        let noon = "2024-01-01T12:00:00.000Z";
        for date_value in [
            RawValue::Float(45_292.5),
            text("45292.5"),
            RawValue::Int(1_704_110_400),
            RawValue::Int(1_704_110_400_000),
            RawValue::Int(1_704_110_400_000_000),
            RawValue::Int(1_704_110_400_000_000_000),
        ] {
            let debug_text = format!("{date_value:?}");
            assert_eq!(
                read(ScalarType::Datetime, date_value),
                text(noon),
                "{debug_text}"
            );
        }
        // A year is not a serial date, and date strings are left unchanged.
        for unchanged_value in [RawValue::Int(2024), text("2024-01-01"), text("soon")] {
            assert_eq!(
                read(ScalarType::Datetime, unchanged_value.clone()),
                unchanged_value
            );
        }
    }

    #[test]
    fn numeric_string_is_coerced_to_the_declared_number_type() {
        assert_eq!(read(ScalarType::Float, text("12.5")), RawValue::Float(12.5));
        assert_eq!(read(ScalarType::Int, text(" 7 ")), RawValue::Int(7));
        assert_eq!(read(ScalarType::Int, text("")), RawValue::Null);
        for unchanged_value in [text("007"), text("12 kg"), RawValue::Float(0.5)] {
            assert_eq!(
                read(ScalarType::Int, unchanged_value.clone()),
                unchanged_value
            );
        }
        assert_eq!(read(ScalarType::String, text("12.5")), text("12.5"));
    }
}
