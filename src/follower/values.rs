//! The types of PostgreSQL as those of attributes, and their texts as JSON. Pure.

use serde_json::{Map, Value, json};

use super::postgres::Column;
use crate::types::{VectorElement, limits};
use elacsym_core::rows::{json, vectors};

/// The digits of a `numeric` that always fit an `int`.
const INTEGER_DIGITS_MAX: i32 = 18;
/// The dimensions of an array in PostgreSQL.
const ARRAY_DEPTH_MAX: usize = 6;
/// The least and the greatest time that requests and the clients' own types can hold, which stand for the infinities.
const EARLIEST_TIME: &str = "0001-01-01T00:00:00.000Z";
const LATEST_TIME: &str = "9999-12-31T23:59:59.999Z";
/// The significant digits that a float always keeps.
pub(super) const FLOAT_DIGITS_MAX: usize = 15;

/// A value, or why it cannot be stored.
pub(super) type Conversion<T> = Result<T, String>;

/// A part of a value that its conversion does not keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// NaN or an infinity.
    NonFiniteNumber,
    /// A number in JSON that 64 bits cannot hold.
    RoundedJsonNumber,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Element {
    Int,
    Float,
    Bool,
    Uuid,
    Time,
    Text,
    /// `char(n)`, whose final spaces PostgreSQL adds and does not compare.
    PaddedText,
    Json,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Single(Element),
    List(Element),
    /// An array as JSON.
    Nested(Element),
    Bytes,
    Vector {
        dims: i32,
        is_half: bool,
    },
    /// A vector without a fixed size.
    Numbers,
    Sparse,
}

impl Element {
    fn of(column: &Column) -> Self {
        let (precision, scale) = (
            (column.base_modifier - 4) >> 16,
            (column.base_modifier - 4) & 0xffff,
        );
        match column.base_type.as_str() {
            "int2" | "int4" | "int8" => Self::Int,
            "numeric" if scale == 0 && (1..=INTEGER_DIGITS_MAX).contains(&precision) => Self::Int,
            "float4" | "float8" | "numeric" => Self::Float,
            "bool" => Self::Bool,
            "uuid" => Self::Uuid,
            "timestamptz" | "timestamp" | "date" => Self::Time,
            "json" | "jsonb" => Self::Json,
            "bpchar" => Self::PaddedText,
            _ => Self::Text,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Int => "int",
            Self::Float => "float",
            Self::Bool => "bool",
            Self::Uuid => "uuid",
            Self::Time => "datetime",
            Self::Text | Self::PaddedText => "string",
            Self::Json => "json",
        }
    }

    /// `None` for a number that is not finite, and for the null of JSON.
    fn convert(self, text: &str, on_loss: &mut dyn FnMut(Loss)) -> Conversion<Option<String>> {
        Ok(Some(match self {
            Self::Int | Self::Float if matches!(text, "NaN" | "Infinity" | "-Infinity") => {
                on_loss(Loss::NonFiniteNumber);
                return Ok(None);
            }
            Self::Float if !text.parse().is_ok_and(f64::is_finite) => {
                return Err("the number is beyond the range of a float: use --as-string".to_owned());
            }
            Self::Int | Self::Float => text.to_owned(),
            Self::Bool => (text == "t").to_string(),
            Self::Time if text == "-infinity" => quote(EARLIEST_TIME),
            Self::Time if text == "infinity" => quote(LATEST_TIME),
            Self::Time => time(text).ok_or_else(|| {
                format!("expected a year from 1 to 9999, found `{text}`: use --as-string")
            })?,
            Self::Uuid | Self::Text => quote(text),
            Self::PaddedText => quote(text.trim_end_matches(' ')),
            Self::Json => {
                let value: Value = serde_json::from_str(text)
                    .map_err(|error| format!("{error}: use --as-string"))?;
                if value.is_null() {
                    return Ok(None);
                }
                if has_rounded_number(text) {
                    on_loss(Loss::RoundedJsonNumber);
                }
                json::text(&value)
                    .map_err(|error| error.message().to_owned())?
                    .to_string()
            }
        }))
    }
}

/// The digits of a number, without its exponent and its outer zeros.
pub(super) fn significant_digits(number: &str) -> impl Iterator<Item = u8> {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits = mantissa.trim_matches(|letter: char| !('1'..='9').contains(&letter));
    digits.bytes().filter(u8::is_ascii_digit)
}

/// Whether valid JSON has a number that is neither an integer of 64 bits nor comes back from a float.
fn has_rounded_number(json: &str) -> bool {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let is_boundary = |letter: char| {
        is_in_string ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_in_string || !matches!(letter, '0'..='9' | '.' | '-' | '+' | 'e' | 'E')
    };
    json.split(is_boundary).any(|number| {
        number.len() > FLOAT_DIGITS_MAX
            && number.parse::<i64>().is_err()
            && number.parse::<u64>().is_err()
            && number.parse::<f64>().is_ok_and(|float| {
                !significant_digits(&format!("{float:e}")).eq(significant_digits(number))
            })
    })
}

/// A text in JSON.
pub(super) fn quote(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// Converts a date, or a time in UTC, and cuts it to milliseconds.
fn time(text: &str) -> Option<String> {
    let text = text.strip_suffix("+00").unwrap_or(text);
    let (date, clock) = text.split_once([' ', 'T']).unwrap_or((text, "00:00:00"));
    let (seconds, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let is_usual = date.len() == 10 && !clock.ends_with("BC");
    is_usual.then(|| format!("\"{date}T{seconds}.{fraction:0<3.3}Z\""))
}

fn bytes(text: &str) -> Option<String> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    let bytes: Vec<u8> = text
        .strip_prefix("\\x")?
        .as_bytes()
        .chunks(2)
        .map(byte)
        .collect::<Option<_>>()?;
    Some(base64(&bytes))
}

fn base64(bytes: &[u8]) -> String {
    format!("\"{}\"", base64_simd::STANDARD.encode_to_string(bytes))
}

fn vector(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len() / 2);
    for number in text.strip_prefix('[')?.strip_suffix(']')?.split(',') {
        bytes.extend(number.parse::<f32>().ok()?.to_le_bytes());
    }
    Some(base64(&bytes))
}

/// The numbers of a list, or of a vector as [`vector`] encodes it.
fn vector_numbers(value: &Value) -> Vec<f32> {
    let mut numbers = Vec::new();
    match value {
        Value::Array(items) => {
            numbers.extend(
                items
                    .iter()
                    .map(|item| item.as_f64().unwrap_or(f64::NAN) as f32),
            );
        }
        Value::String(text) => {
            let bytes = base64_simd::STANDARD
                .decode_to_vec(text)
                .unwrap_or_default();
            vectors::decode(VectorElement::F32, &bytes, &mut numbers);
        }
        _ => {}
    }
    numbers
}

/// Whether a stored vector holds these numbers, as closely as its elements can.
fn is_same_vector(numbers: &[f32], elements: &[f32], is_half: bool) -> bool {
    let is_close = |(expected, element): (&f32, &f32)| {
        // Half of the distance between two numbers of 16 bits, of normal ones and of subnormal ones.
        let rounding = if is_half {
            (expected.abs() / 2_048.0).max(2_f32.powi(-25))
        } else {
            0.0
        };
        (expected - element).abs() <= rounding
    };
    elements.len() == numbers.len() && numbers.iter().zip(elements).all(is_close)
}

/// The text counts dimensions from 1, and pgvector's clients from 0.
fn sparse(text: &str) -> Option<String> {
    let (entries, _dims) = text.strip_prefix('{')?.split_once('}')?;
    let entry = |entry: &str| {
        let (dim, weight) = entry.split_once(':')?;
        Some((
            (dim.parse::<i64>().ok()? - 1).to_string(),
            weight.parse::<f32>().ok()?.into(),
        ))
    };
    let entries: Map<String, Value> = entries
        .split_terminator(',')
        .map(entry)
        .collect::<Option<_>>()?;
    Some(Value::from(entries).to_string())
}

/// Converts an array. Unless `is_nested`, it must have one dimension and no null.
fn array(
    text: &str,
    element: Element,
    is_nested: bool,
    on_loss: &mut dyn FnMut(Loss),
) -> Conversion<String> {
    // Bounds other than the usual ones come first, as in `[0:1]={1,2}`.
    let mut letters = text[text.find('{').unwrap_or(0)..].chars().peekable();
    let (mut output, mut depth) = (String::with_capacity(text.len()), 0);
    let depth_max = if is_nested { ARRAY_DEPTH_MAX } else { 1 };
    while let Some(letter) = letters.next() {
        let mut item = String::new();
        match letter {
            '{' if depth == depth_max => {
                return Err("expected one dimension, found more: use --as-json".to_owned());
            }
            '{' | '}' | ',' => {
                depth = depth + usize::from(letter == '{') - usize::from(letter == '}');
                output.push(match letter {
                    '{' => '[',
                    '}' => ']',
                    _ => ',',
                });
                continue;
            }
            '"' => {
                while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
                    item.extend(if letter == '\\' {
                        letters.next()
                    } else {
                        Some(letter)
                    });
                }
            }
            _ => {
                item.push(letter);
                item.extend(std::iter::from_fn(|| {
                    letters.next_if(|letter| !matches!(letter, ',' | '}'))
                }));
            }
        }
        let is_null = letter != '"' && item == "NULL";
        match if is_null {
            None
        } else {
            element.convert(&item, on_loss)?
        } {
            Some(value) => output.push_str(&value),
            None if is_nested => output.push_str("null"),
            None => return Err(format!("a list cannot hold {item}: use --as-json")),
        }
    }
    Ok(output)
}

impl Kind {
    pub(super) fn of(column: &Column) -> Self {
        match (column.base_type.as_str(), Element::of(column)) {
            (_, Element::Json) if column.is_array => Self::Nested(Element::Json),
            (_, element) if column.is_array => Self::List(element),
            ("bytea", _) => Self::Bytes,
            ("vector" | "halfvec", _) if column.base_modifier < 0 => Self::Numbers,
            (name @ ("vector" | "halfvec"), _) => Self::Vector {
                dims: column.base_modifier,
                is_half: name == "halfvec",
            },
            ("sparsevec", _) => Self::Sparse,
            (_, element) => Self::Single(element),
        }
    }

    pub(super) fn is_text(self) -> bool {
        matches!(
            self,
            Self::Single(Element::Text | Element::PaddedText)
                | Self::List(Element::Text | Element::PaddedText)
        )
    }

    pub(super) fn is_padded(self) -> bool {
        matches!(
            self,
            Self::Single(Element::PaddedText)
                | Self::List(Element::PaddedText)
                | Self::Nested(Element::PaddedText)
        )
    }

    /// The entry in a schema.
    pub(super) fn declaration(self) -> Value {
        match self {
            Self::Single(element) => json!({"type": element.name()}),
            Self::List(element) => json!({"type": format!("[]{}", element.name())}),
            Self::Nested(_) => json!({"type": "json"}),
            Self::Bytes => json!({"type": "bytes"}),
            Self::Vector { dims, is_half } => {
                json!({"type": format!("[{dims}]f{}", if is_half { 16 } else { 32 }), "ann": true, "optional": true})
            }
            Self::Numbers => json!({"type": "[]float", "filterable": false}),
            Self::Sparse => {
                json!({"type": "{}f32", "sparse_knn": {"distance_metric": "dot_product"}})
            }
        }
    }

    /// A value as JSON; `None` if the attribute is absent.
    pub(super) fn convert(
        self,
        text: &str,
        on_loss: &mut dyn FnMut(Loss),
    ) -> Conversion<Option<String>> {
        let n_bytes = if self == Self::Bytes {
            text.len() / 2
        } else {
            text.len()
        };
        if n_bytes > limits::ATTRIBUTE_VALUE_BYTES_MAX {
            return Err(format!(
                "a value has at most {} bytes, found {n_bytes}: leave it out with --columns",
                limits::ATTRIBUTE_VALUE_BYTES_MAX
            ));
        }
        let value = match self {
            Self::Single(element) => return element.convert(text, on_loss),
            Self::List(element) => Some(array(text, element, false, on_loss)?),
            Self::Nested(element) => Some(array(text, element, true, on_loss)?),
            Self::Bytes => bytes(text),
            Self::Vector { .. } => vector(text),
            Self::Numbers => Some(text.to_owned()),
            Self::Sparse => sparse(text),
        };
        value
            .map(Some)
            .ok_or_else(|| format!("cannot read `{text:.40}`: use --as-string"))
    }

    /// Whether a converted value has a text that is too long for a filter.
    pub(super) fn has_long_text(self, value: &str) -> bool {
        let is_long = |item: &Value| {
            item.as_str()
                .is_some_and(|text| text.len() > limits::FILTERABLE_VALUE_BYTES_MAX)
        };
        self.is_text()
            && value.len() > limits::FILTERABLE_VALUE_BYTES_MAX
            && serde_json::from_str(value).is_ok_and(|value: Value| {
                is_long(&value)
                    || value
                        .as_array()
                        .is_some_and(|items| items.iter().any(is_long))
            })
    }

    /// Like [`is_same`](Self::is_same), for an attribute of this type. A list of numbers may have been converted to a vector by hand.
    pub(super) fn is_stored_as(self, stored_type: &str, expected: &Value, found: &Value) -> bool {
        if stored_type.starts_with('[') && !stored_type.starts_with("[]") {
            let is_half = stored_type.ends_with("f16");
            return is_same_vector(&vector_numbers(expected), &vector_numbers(found), is_half);
        }
        self.is_same(expected, found)
    }

    /// Whether a query has returned the value that was converted. It may spell numbers and times otherwise.
    fn is_same(self, expected: &Value, found: &Value) -> bool {
        match (expected, found) {
            (Value::Array(expected), Value::Array(found)) => {
                expected.len() == found.len()
                    && expected
                        .iter()
                        .zip(found)
                        .all(|(expected, found)| self.is_same(expected, found))
            }
            (Value::Object(expected), Value::Object(found)) => {
                expected.keys().eq(found.keys())
                    && expected
                        .values()
                        .zip(found.values())
                        .all(|(expected, found)| self.is_same(expected, found))
            }
            (Value::Number(expected), Value::Number(found)) if self == Self::Sparse => {
                expected.as_f64().map(|number| number as f32)
                    == found.as_f64().map(|number| number as f32)
            }
            (Value::Number(expected), Value::Number(found))
                if expected.is_f64() || found.is_f64() =>
            {
                expected.as_f64() == found.as_f64()
            }
            (Value::String(expected), Value::String(found))
                if matches!(
                    self,
                    Self::Single(Element::Time) | Self::List(Element::Time)
                ) =>
            {
                json::microseconds(expected) == json::microseconds(found)
            }
            _ => expected == found,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Element::*;
    use super::Kind::*;
    use super::Loss::*;
    use serde_json::{Value, json};

    #[test]
    fn vector_is_compared_with_the_numbers_that_a_query_returns() {
        for (stored_type, is_half) in [("[2]f32", false), ("[2]f16", true)] {
            let kind = Vector { dims: 2, is_half };
            let text = kind
                .convert("[0.099975586,-2]", &mut |_| {})
                .expect("a vector");
            let expected: Value = text.expect("a value").parse().expect("JSON");
            for (found, is_same) in [
                (json!([0.099_975_586, -2.0]), true),
                (json!([0.100_036_62, -2.0]), false),
                (json!([0.099_975_586]), false),
                (Value::Null, false),
            ] {
                assert_eq!(
                    kind.is_stored_as(stored_type, &expected, &found),
                    is_same,
                    "{found}"
                );
            }
        }
    }

    #[test]
    fn texts_of_postgres_become_json() {
        for (kind, text, expected) in [
            (
                Single(Time),
                "2024-02-29 23:59:59.999999+00",
                Some(r#""2024-02-29T23:59:59.999Z""#),
            ),
            (
                Single(Time),
                "0001-01-01 00:00:00.5",
                Some(r#""0001-01-01T00:00:00.500Z""#),
            ),
            (
                Single(Time),
                "1969-12-31",
                Some(r#""1969-12-31T00:00:00.000Z""#),
            ),
            (
                Single(Time),
                "-infinity",
                Some(r#""0001-01-01T00:00:00.000Z""#),
            ),
            (
                List(Time),
                "{infinity}",
                Some(r#"["9999-12-31T23:59:59.999Z"]"#),
            ),
            (Single(Int), "NaN", None),
            (Single(Json), r#"{"a": 1, "a": 2}"#, Some(r#"{"a":2}"#)),
            (
                List(Text),
                r#"{a,"NULL","",",\"}\\"}"#,
                Some(r#"["a","NULL","",",\"}\\"]"#),
            ),
            (Single(PaddedText), " US\t  ", Some(r#"" US\t""#)),
            (List(PaddedText), r#"{"US ",GBR}"#, Some(r#"["US","GBR"]"#)),
            (List(Bool), "[0:1]={t,f}", Some("[true,false]")),
            (List(Int), "{}", Some("[]")),
            (
                Nested(Float),
                "{{1.5,NULL},{NaN,-2}}",
                Some("[[1.5,null],[null,-2]]"),
            ),
            (Bytes, r"\x00ff", Some(r#""AP8=""#)),
            (Sparse, "{1:0.5,30:-2}/30", Some(r#"{"0":0.5,"29":-2.0}"#)),
        ] {
            assert_eq!(
                kind.convert(text, &mut |_| {}),
                Ok(expected.map(str::to_owned)),
                "{text}"
            );
        }
    }

    #[test]
    fn conversion_tells_of_the_numbers_that_it_does_not_keep() {
        let kept = r#"[0.30000000000000004, 18446744073709551615, 1.50000000000000000000, "\"0.12345678901234567890"]"#;
        for (kind, text, expected) in [
            (Single(Float), "-Infinity", Some(NonFiniteNumber)),
            (Nested(Int), "{1,NaN}", Some(NonFiniteNumber)),
            (Single(Text), "NaN", None),
            (Single(Json), kept, None),
            (
                Single(Json),
                r#"{"\\": 18446744073709551617}"#,
                Some(RoundedJsonNumber),
            ),
            (
                Nested(Json),
                r#"{"{\"a\": 0.12345678901234567890}"}"#,
                Some(RoundedJsonNumber),
            ),
        ] {
            let mut found = None;
            kind.convert(text, &mut |loss| found = Some(loss))
                .expect(text);
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn value_that_does_not_fit_names_the_flag_that_helps() {
        for (kind, text, flag) in [
            (Single(Time), "0044-03-15 BC", "--as-string"),
            (Single(Time), "0044-03-15 12:00:00+00 BC", "--as-string"),
            (Single(Time), "10000-01-01", "--as-string"),
            (Single(Float), "1e400", "--as-string"),
            (List(Int), "{1,NULL}", "--as-json"),
            (List(Int), "{{1},{2}}", "--as-json"),
        ] {
            assert!(
                kind.convert(text, &mut |_| {})
                    .expect_err(text)
                    .ends_with(flag),
                "{text}"
            );
        }
    }
}
