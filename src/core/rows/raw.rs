//! Coercion of raw request values to their declared types. All coercion rules live here.

use std::sync::Arc;

use base64::engine::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::NaiveDate;
use uuid::Uuid;

use super::vectors::holds;
use crate::error::{Error, Result};
use crate::types::document::RawValue;
use crate::types::multi_vector::numbers_of;
use crate::types::{DocId, IdKind, ScalarType, Timestamp, Value, VectorElement, limits};

/// A coercion failure; the caller adds the location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// Description of the expected value.
    pub expected: String,
    /// Description of the actual value.
    pub found: String,
}

impl Mismatch {
    /// Creates a mismatch.
    pub fn new(expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self {
            expected: expected.into(),
            found: found.into(),
        }
    }

    /// Formats as `expected ..., found ...`.
    pub fn describe(&self) -> String {
        format!("expected {}, found {}", self.expected, self.found)
    }
}

/// Formats a value for a message: numbers and short text verbatim, everything else by type name.
pub fn show(raw: &RawValue) -> String {
    match raw {
        RawValue::Int(value) => format!("integer {value}"),
        RawValue::Uint(value) => format!("integer {value}"),
        RawValue::Float(value) => format!("float {value}"),
        RawValue::String(text) if text.len() <= 64 => format!("string `{text}`"),
        other => other.type_name().to_owned(),
    }
}

/// Coerces a raw value to a scalar. `null` is a mismatch: the caller must handle it first.
pub fn scalar(kind: ScalarType, raw: &RawValue) -> Result<Value, Mismatch> {
    let value = match (kind, raw) {
        (ScalarType::String, RawValue::String(text)) => Some(Value::String(text.clone())),
        (ScalarType::Bool, RawValue::Bool(value)) => Some(Value::Bool(*value)),
        (ScalarType::Int, RawValue::Int(value)) => Some(Value::Int(*value)),
        (ScalarType::Uint, RawValue::Int(value)) => u64::try_from(*value).ok().map(Value::Uint),
        (ScalarType::Uint, RawValue::Uint(value)) => Some(Value::Uint(*value)),
        (ScalarType::Int | ScalarType::Uint, RawValue::Float(value)) => integer(kind, *value),
        (ScalarType::Float, RawValue::Float(value)) => value.is_finite().then(|| float(*value)),
        (ScalarType::Float, RawValue::Int(value)) => Some(float(*value as f64)),
        (ScalarType::Float, RawValue::Uint(value)) => Some(float(*value as f64)),
        (ScalarType::Uuid, RawValue::String(text)) => Uuid::parse_str(text).ok().map(Value::Uuid),
        (ScalarType::Datetime, RawValue::String(text)) => datetime(text).map(Value::Datetime),
        _ => None,
    };
    value.ok_or_else(|| match raw {
        RawValue::Float(value) => Mismatch::new(expectation(kind), show_float(kind, *value)),
        _ => Mismatch::new(expectation(kind), show(raw)),
    })
}

/// Converts a float to an integer of `kind`, if that is exact.
fn integer(kind: ScalarType, float: f64) -> Option<Value> {
    let integer = RawValue::integer_of(float)?;
    match kind {
        ScalarType::Uint => u64::try_from(integer).ok().map(Value::Uint),
        _ => Some(Value::Int(integer)),
    }
}

/// Formats a rejected float, with advice if it is a whole number too large to be exact.
fn show_float(kind: ScalarType, float: f64) -> String {
    let is_integer = matches!(kind, ScalarType::Int | ScalarType::Uint);
    if is_integer && float.fract() == 0.0 && RawValue::integer_of(float).is_none() {
        format!(
            "float {float:e}, which may have lost digits: write integers from 2^53 on without fraction and exponent"
        )
    } else {
        format!("float {float}")
    }
}

/// Coerces one number of a flat list to a scalar; `integers` is true if the list had only integer literals.
pub fn number(kind: ScalarType, number: f64, integers: bool) -> Result<Value, Mismatch> {
    let value = match kind {
        ScalarType::Int | ScalarType::Uint => integer(kind, number),
        ScalarType::Float if number.is_finite() => Some(float(number)),
        _ => None,
    };
    value.ok_or_else(|| {
        let found_text = if integers {
            format!("integer {number}")
        } else {
            show_float(kind, number)
        };
        Mismatch::new(expectation(kind), found_text)
    })
}

/// Coerces each element of a list and passes it to `push`.
///
/// Errors: the mismatch, mapped by `fail`, for a non-list or the first invalid element; any error from `push`.
pub fn elements<E>(
    element: ScalarType,
    raw: &RawValue,
    mut push: impl FnMut(Value) -> Result<(), E>,
    fail: impl Fn(Mismatch) -> E,
) -> Result<(), E> {
    match raw {
        RawValue::Numbers { values, integers } => values
            .iter()
            .try_for_each(|value| push(number(element, *value, *integers).map_err(&fail)?)),
        RawValue::Array(items) => items
            .iter()
            .try_for_each(|item| push(scalar(element, item).map_err(&fail)?)),
        other => Err(fail(Mismatch::new(
            format!("[]{}", element.name()),
            show(other),
        ))),
    }
}

/// The number of elements of a list; `None` for anything else.
pub fn list_len(raw: &RawValue) -> Option<usize> {
    match raw {
        RawValue::Numbers { values, .. } => Some(values.len()),
        RawValue::Array(items) => Some(items.len()),
        _ => None,
    }
}

/// Infers the type of an undeclared scalar; integers are signed. `None` for null, lists and objects.
pub fn infer_scalar(raw: &RawValue) -> Option<ScalarType> {
    match raw {
        RawValue::Bool(_) => Some(ScalarType::Bool),
        RawValue::Int(_) | RawValue::Uint(_) => Some(ScalarType::Int),
        RawValue::Float(_) => Some(ScalarType::Float),
        RawValue::String(_) => Some(ScalarType::String),
        _ => None,
    }
}

/// Decodes a vector: numbers, or base64 text (padded or not) of little-endian f32, into `out`, which is cleared first.
///
/// Errors: a mismatch for anything else, a byte length not divisible by 4, numbers that are not finite as f32, or an
/// empty vector.
pub fn vector(raw: &RawValue, out: &mut Vec<f32>) -> Result<(), Mismatch> {
    const EXPECTED_FORM: &str = "numbers or base64 of little-endian f32";
    out.clear();
    match raw {
        RawValue::Numbers { values, .. } => out.extend(values.iter().map(|value| *value as f32)),
        RawValue::Array(items) => {
            for item in items {
                out.push(match item {
                    RawValue::Int(value) => *value as f32,
                    RawValue::Uint(value) => *value as f32,
                    RawValue::Float(value) => *value as f32,
                    other => {
                        return Err(Mismatch::new(
                            EXPECTED_FORM,
                            format!("an element that is {}", show(other)),
                        ));
                    }
                });
            }
        }
        RawValue::String(text) => {
            decode_base64(text.as_bytes(), out)
                .map_err(|found| Mismatch::new(EXPECTED_FORM, found))?;
        }
        other => return Err(Mismatch::new(EXPECTED_FORM, show(other))),
    }
    if out.is_empty() || out.len() > limits::VECTOR_DIMS_MAX {
        return Err(Mismatch::new(
            format!("1 to {} dimensions", limits::VECTOR_DIMS_MAX),
            format!("{}", out.len()),
        ));
    }
    // Without an early exit the check is vectorized.
    if out.iter().fold(true, |all, value| all & value.is_finite()) {
        return Ok(());
    }
    match out.iter().position(|value| !value.is_finite()) {
        None => Ok(()),
        Some(position) => Err(Mismatch::new(
            "finite 32-bit floats",
            format!("{} at position {position}", out[position]),
        )),
    }
}

/// Like `vector`, but also validates against the element type. Does not round.
///
/// Errors: as `vector`; a mismatch for a number that overflows f16 after rounding, or is not an integer in the i8 range.
pub fn vector_of(
    element: VectorElement,
    raw: &RawValue,
    out: &mut Vec<f32>,
) -> Result<(), Mismatch> {
    vector(raw, out)?;
    let expectation = match element {
        VectorElement::F32 => return Ok(()),
        VectorElement::F16 => "numbers that round to finite 16-bit floats",
        VectorElement::I8 => "whole numbers from -128 to 127",
    };
    let to_mismatch = |found: &dyn std::fmt::Display, position: usize| {
        Err(Mismatch::new(
            expectation,
            format!("{found} at position {position}"),
        ))
    };
    // Check the f64 input: conversion to f32 may round a fraction to an integer.
    if let (VectorElement::I8, RawValue::Numbers { values, .. }) = (element, raw)
        && let Some((position, number)) = values
            .iter()
            .enumerate()
            .find(|(_, number)| number.fract() != 0.0)
    {
        return to_mismatch(number, position);
    }
    let mut components = out.iter().enumerate();
    match components.find(|(_, number)| !holds(element, **number)) {
        None => Ok(()),
        Some((position, number)) => to_mismatch(number, position),
    }
}

/// Decodes little-endian f32s straight into `out`. Errors: a description of the invalid input.
fn decode_base64(text: &[u8], out: &mut Vec<f32>) -> Result<(), String> {
    let form = match text.len() % 4 {
        0 => base64_simd::STANDARD,
        _ => base64_simd::STANDARD_NO_PAD,
    };
    let Ok(n_bytes) = form.decoded_length(text) else {
        return Err(describe_base64(text));
    };
    if n_bytes % size_of::<f32>() != 0 {
        return Err(format!("{n_bytes} bytes, not a multiple of 4"));
    }
    out.resize(n_bytes / size_of::<f32>(), 0.0);
    let bytes = bytemuck::cast_slice_mut::<f32, u8>(out);
    if form
        .decode(text, base64_simd::Out::from_slice(bytes))
        .is_err()
    {
        return Err(describe_base64(text));
    }
    if cfg!(target_endian = "big") {
        out.iter_mut()
            .for_each(|value| *value = f32::from_bits(value.to_bits().swap_bytes()));
    }
    Ok(())
}

/// Decodes bytes: base64 text, padded or not. Errors: a mismatch for anything else.
pub fn bytes(raw: &RawValue) -> Result<Vec<u8>, Mismatch> {
    const EXPECTED_FORM: &str = "bytes as base64 text";
    let RawValue::String(text) = raw else {
        return Err(Mismatch::new(EXPECTED_FORM, show(raw)));
    };
    let form = match text.len() % 4 {
        0 => base64_simd::STANDARD,
        _ => base64_simd::STANDARD_NO_PAD,
    };
    let decoded_bytes = form.decode_to_vec(text.as_bytes());
    decoded_bytes.map_err(|_| Mismatch::new(EXPECTED_FORM, describe_base64(text.as_bytes())))
}

/// Converts a list of vectors of `dims` dimensions, or base64 of all their numbers, to those numbers. All are finite.
pub fn multi_vector(raw: &RawValue, dims: usize) -> Result<Vec<f32>, Mismatch> {
    let mismatch =
        |found: String| Mismatch::new(format!("[][{dims}]f32, a list of vectors"), found);
    let (mut numbers, mut scratch) = (Vec::new(), Vec::new());
    match raw {
        _ if list_len(raw) == Some(0) => {}
        RawValue::Array(items) => {
            for item in items {
                vector(item, &mut scratch)?;
                if scratch.len() != dims {
                    return Err(mismatch(format!(
                        "a vector of {} dimensions",
                        scratch.len()
                    )));
                }
                numbers.extend_from_slice(&scratch);
            }
        }
        RawValue::String(_) => {
            let bytes = bytes(raw)?;
            numbers.extend(numbers_of(&bytes));
            if !bytes.len().is_multiple_of(dims * size_of::<f32>())
                || !numbers.iter().all(|number| number.is_finite())
            {
                return Err(mismatch("base64 of something else".to_owned()));
            }
        }
        other => return Err(mismatch(show(other))),
    }
    Ok(numbers)
}

/// Like `sparse_query`, but for a sparse vector that will be stored.
///
/// Errors: as `sparse_query`; a mismatch for a weight that overflows f16.
pub fn sparse(raw: &RawValue) -> Result<Vec<(Arc<str>, f32)>, Mismatch> {
    let entries = sparse_query(raw)?;
    match entries
        .iter()
        .find(|(_, weight)| !holds(VectorElement::F16, *weight))
    {
        None => Ok(entries),
        Some((name, weight)) => Err(Mismatch::new(
            "weights that round to finite 16-bit floats",
            format!("{weight} under `{}`", clip(name)),
        )),
    }
}

/// Converts an object of numbers to sparse vector entries, sorted by name, with weights rounded to f32.
///
/// Errors: a mismatch for anything else, too many entries, a duplicate name, or a weight that is not finite as f32.
pub fn sparse_query(raw: &RawValue) -> Result<Vec<(Arc<str>, f32)>, Mismatch> {
    const EXPECTED_FORM: &str = "an object of numbers, such as {\"word\": 0.5}";
    let RawValue::Object(entries) = raw else {
        return Err(Mismatch::new(EXPECTED_FORM, show(raw)));
    };
    if entries.len() > limits::SPARSE_ENTRIES_MAX {
        let expectation = format!("at most {} entries", limits::SPARSE_ENTRIES_MAX);
        return Err(Mismatch::new(expectation, "more"));
    }
    let mut sparse = Vec::with_capacity(entries.len());
    for (name, weight) in entries {
        let float_weight = match weight {
            RawValue::Int(value) => *value as f32,
            RawValue::Uint(value) => *value as f32,
            RawValue::Float(value) => *value as f32,
            other => {
                let found_text = format!("{} under `{}`", show(other), clip(name));
                return Err(Mismatch::new(EXPECTED_FORM, found_text));
            }
        };
        if !float_weight.is_finite() {
            let found_text = format!("{float_weight} under `{}`", clip(name));
            return Err(Mismatch::new("finite 32-bit floats", found_text));
        }
        sparse.push((Arc::clone(name), float_weight));
    }
    sparse.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    let mut pairs = sparse.iter().zip(sparse.iter().skip(1));
    match pairs.find(|(a, b)| a.0 == b.0) {
        None => Ok(sparse),
        Some(((name, _), _)) => {
            let found_text = format!("`{}` twice", clip(name));
            Err(Mismatch::new("each name once", found_text))
        }
    }
}

fn clip(name: &str) -> String {
    name.chars().take(64).collect()
}

/// Describes invalid base64 with the error's offset, which the fast decoder does not report.
fn describe_base64(text: &[u8]) -> String {
    match STANDARD.decode(text) {
        Err(error) => format!("text with {error}"),
        Ok(_) => "text that is not base64".to_owned(),
    }
}

/// Coerces a raw id to `kind`. Without a kind, integers are inferred as `uint` and text as `string`. Errors: `InvalidRequest`.
pub fn doc_id(kind: Option<IdKind>, raw: &RawValue) -> Result<DocId> {
    let kind = match (kind, raw) {
        (Some(kind), _) => kind,
        (None, RawValue::String(_)) => IdKind::String,
        (None, _) => IdKind::Uint,
    };
    let wrong_kind = || Error::invalid(format!("id of kind {}: found {}", kind.name(), show(raw)));
    match (kind, raw) {
        (IdKind::Uint, RawValue::Uint(id)) => Ok(DocId::Uint(*id)),
        (IdKind::Uint, RawValue::Int(id)) => u64::try_from(*id).map(DocId::Uint).map_err(|_| {
            Error::invalid(format!(
                "id of kind uint: expected 0 to {}, found {id}",
                u64::MAX
            ))
        }),
        (IdKind::Uint, RawValue::Float(id)) => {
            let id = RawValue::integer_of(*id).and_then(|id| u64::try_from(id).ok());
            id.map(DocId::Uint).ok_or_else(wrong_kind)
        }
        (IdKind::Uuid, RawValue::String(text)) => Uuid::parse_str(text)
            .map(DocId::Uuid)
            .map_err(|_| Error::invalid(format!("id of kind uuid: found {}", show(raw)))),
        (IdKind::String, RawValue::String(text)) if text.len() <= limits::ID_BYTES_MAX => {
            Ok(DocId::String(text.as_ref().into()))
        }
        (IdKind::String, RawValue::String(text)) => Err(Error::invalid(format!(
            "id of kind string: expected at most {} bytes, found {}",
            limits::ID_BYTES_MAX,
            text.len()
        ))),
        _ => Err(wrong_kind()),
    }
}

/// Like [`doc_id`], but `7` and `"7"` are the same id: a URL cannot tell them apart.
pub fn lenient_id(kind: Option<IdKind>, raw: &RawValue) -> Result<DocId> {
    match (kind, raw) {
        (Some(IdKind::Uint), RawValue::String(text)) => doc_id(kind, &RawValue::id_of_text(text)),
        (Some(IdKind::String), RawValue::Int(_) | RawValue::Uint(_)) => {
            Ok(DocId::String(raw.to_string().into()))
        }
        _ => doc_id(kind, raw),
    }
}

/// Converts a vector to the smallest of its request representations, which is cheap to clone.
pub fn of_vector(vector: &[f32]) -> RawValue {
    let bytes: Vec<u8> = vector
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect();
    RawValue::String(base64_simd::STANDARD.encode_to_string(bytes).into())
}

/// Converts an id back to its request representation.
pub fn of_id(id: &DocId) -> RawValue {
    match id {
        DocId::Uint(id) => RawValue::Uint(*id),
        DocId::Uuid(id) => RawValue::String(id.to_string().into()),
        DocId::String(id) => RawValue::String(Arc::from(&**id)),
    }
}

/// Parses ISO 8601 text: the date is mandatory, time (`T` or a space before it) and zone are optional;
/// without a zone it is UTC. Truncates to milliseconds.
pub fn datetime(text: &str) -> Option<Timestamp> {
    let (date, time_text) = text.split_at_checked(10)?;
    let &[y1, y2, y3, y4, b'-', m1, m2, b'-', d1, d2] = date.as_bytes() else {
        return None;
    };
    let year = i32::try_from(digits(&[y1, y2, y3, y4])?).ok()?;
    let date = NaiveDate::from_ymd_opt(year, digits(&[m1, m2])?, digits(&[d1, d2])?)?;
    if time_text.is_empty() {
        return Some(Timestamp(
            date.and_hms_opt(0, 0, 0)?.and_utc().timestamp_millis(),
        ));
    }
    let time_text = time_text.strip_prefix(['T', 't', ' '])?;
    let zone_at = time_text
        .find(['Z', 'z', '+', '-'])
        .unwrap_or(time_text.len());
    let (time, zone) = time_text.split_at(zone_at);
    let (clock, millis) = match time.split_once(['.', ',']) {
        Some((clock, fraction)) => (clock, fraction_ms(fraction)?),
        None => (time, 0),
    };
    let mut clock_fields = clock.split(':').map(two_digits);
    let (hour, minute) = (clock_fields.next()??, clock_fields.next()??);
    let second = match clock_fields.next() {
        None if time.len() == clock.len() => 0,
        None => return None,
        Some(second) => second?,
    };
    if clock_fields.next().is_some() {
        return None;
    }
    let local_time = date.and_hms_milli_opt(hour, minute, second, millis)?;
    let utc_ms = local_time.and_utc().timestamp_millis();
    Some(Timestamp(utc_ms - zone_ms(zone)?))
}

fn zone_ms(zone: &str) -> Option<i64> {
    if zone.is_empty() || zone.eq_ignore_ascii_case("z") {
        return Some(0);
    }
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let (hours, minutes) = match zone.get(1..)?.as_bytes() {
        [h1, h2] => (digits(&[*h1, *h2])?, 0),
        [h1, h2, m1, m2] | [h1, h2, b':', m1, m2] => (digits(&[*h1, *h2])?, digits(&[*m1, *m2])?),
        _ => return None,
    };
    let is_valid = hours < 24 && minutes < 60;
    is_valid.then(|| sign * (i64::from(hours) * 60 + i64::from(minutes)) * 60_000)
}

fn fraction_ms(fraction: &str) -> Option<u32> {
    let bytes = fraction.as_bytes();
    let is_valid = (1..=9).contains(&bytes.len()) && bytes.iter().all(u8::is_ascii_digit);
    let digit = |position: usize| bytes.get(position).map_or(0, |byte| u32::from(byte - b'0'));
    is_valid.then(|| digit(0) * 100 + digit(1) * 10 + digit(2))
}

fn two_digits(text: &str) -> Option<u32> {
    (text.len() == 2).then(|| digits(text.as_bytes()))?
}

fn digits(bytes: &[u8]) -> Option<u32> {
    bytes.iter().try_fold(0_u32, |sum, byte| {
        byte.is_ascii_digit()
            .then(|| sum * 10 + u32::from(byte - b'0'))
    })
}

/// `-0.0` is stored as `0.0`: they are equal, so rows must not differ by which was written.
fn float(value: f64) -> Value {
    Value::Float(value + 0.0)
}

fn expectation(kind: ScalarType) -> String {
    match kind {
        ScalarType::Int => "int (a signed 64-bit integer)".to_owned(),
        ScalarType::Uint => "uint (an unsigned 64-bit integer)".to_owned(),
        ScalarType::Datetime => "datetime (ISO 8601 text)".to_owned(),
        ScalarType::Uuid => "uuid (text)".to_owned(),
        other => other.name().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(text: &str) -> Result<Vec<f32>, String> {
        let mut out = vec![7.0; 3];
        vector(&RawValue::String(text.into()), &mut out)
            .map(|()| out)
            .map_err(|mismatch| mismatch.describe())
    }

    #[test]
    fn base64_vector_round_trips_with_or_without_padding() {
        for dims in 1..40 {
            let values: Vec<f32> = (0..dims).map(|dim| dim as f32 / 7.0 - 2.5).collect();
            let bytes: Vec<u8> = values
                .iter()
                .flat_map(|value| value.to_le_bytes())
                .collect();
            let padded = STANDARD.encode(bytes);
            let bare = padded.trim_end_matches('=');
            assert_eq!(decoded(&padded), Ok(values.clone()), "{dims}");
            assert_eq!(decoded(bare), Ok(values), "{dims}, no padding");
        }
    }

    #[test]
    fn vector_in_invalid_base64_is_refused_with_a_description_of_the_input() {
        let cases = [
            ("AAAAA!==", "Invalid symbol 33, offset 5"),
            ("AAAA AAAAAAAAAAA", "Invalid symbol 32, offset 4"),
            ("AAAAA=", "text with"),
            ("A", "text with"),
            ("AAAA", "3 bytes, not a multiple of 4"),
            ("AAAAAAA=", "5 bytes, not a multiple of 4"),
            ("", "found 0"),
            ("AADAfw==", "NaN at position 0"),
        ];
        for (text, part) in cases {
            let error = decoded(text).expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
