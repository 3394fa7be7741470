//! Lists that are written as text: by JSON, Python, NumPy or PostgreSQL.

use std::collections::BTreeMap;

use crate::rows::cast::is_exact;
use crate::types::document::RawValue;

/// Parses a list of numbers, booleans or strings, or a sparse vector.
pub(super) fn parse(text: &str) -> Option<RawValue> {
    if let Some(items) = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'))
    {
        return json_strings(text).or_else(|| list(items));
    }
    let items = text.strip_prefix('{')?.strip_suffix('}')?;
    if let Ok(entries) = serde_json::from_str::<BTreeMap<String, f64>>(text) {
        let entries = entries.into_iter();
        let entries = entries.map(|(name, weight)| (name.into(), RawValue::Float(weight)));
        return Some(RawValue::Object(entries.collect()));
    }
    list(items)
}

/// Parses a list of vectors. A column is never guessed to hold these, since no attribute is inferred for them.
pub(super) fn parse_vectors(text: &str) -> Option<RawValue> {
    let mut rest = text.strip_prefix('[')?.strip_suffix(']')?.trim();
    let mut vectors = Vec::new();
    while !rest.is_empty() {
        let (items, after) = rest.strip_prefix('[')?.split_once(']')?;
        vectors.push(list(items).filter(|vector| matches!(vector, RawValue::Numbers { .. }))?);
        let after = after.trim_start();
        rest = after.strip_prefix(',').unwrap_or(after).trim_start();
    }
    Some(RawValue::Array(vectors))
}

/// Whether a text is a list of numbers of which NumPy has printed only the ends.
pub(super) fn is_abbreviated(text: &str) -> bool {
    text.starts_with('[')
        && text.contains("...")
        && parse(&text.replace("...,", "").replace("...", "")).is_some()
}

fn json_strings(text: &str) -> Option<RawValue> {
    let texts = serde_json::from_str::<Vec<String>>(text).ok()?;
    let texts = texts.into_iter().map(|text| RawValue::String(text.into()));
    Some(RawValue::Array(texts.collect()))
}

/// Parses items of one kind, which are separated by commas or else by white space.
fn list(items: &str) -> Option<RawValue> {
    let items = items.trim();
    if items.starts_with(['\'', '"']) {
        return python_strings(items).map(RawValue::Array);
    }
    let has_commas = items.contains(',');
    let is_separator = move |sign: char| {
        if has_commas {
            sign == ','
        } else {
            sign.is_whitespace()
        }
    };
    let items = items
        .split(is_separator)
        .map(str::trim)
        .filter(|item| has_commas || !item.is_empty());
    let boolean = |item: &str| match item {
        "true" | "True" => Some(RawValue::Bool(true)),
        "false" | "False" => Some(RawValue::Bool(false)),
        _ => None,
    };
    if let Some(booleans) = items.clone().map(boolean).collect() {
        return Some(RawValue::Array(booleans));
    }
    numbers(items.map(without_constructor))
}

/// Removes the type that NumPy 2 prints around a number: `np.float32(0.5)`.
fn without_constructor(item: &str) -> &str {
    let call = item
        .strip_prefix("np.")
        .and_then(|call| call.strip_suffix(')'));
    call.and_then(|call| call.split_once('('))
        .map_or(item, |(_, number)| number)
}

fn numbers<'a>(items: impl Iterator<Item = &'a str> + Clone) -> Option<RawValue> {
    let (mut values, mut integers, mut are_exact) = (Vec::new(), true, true);
    for item in items.clone() {
        let digits = item.strip_prefix('-').unwrap_or(item);
        let is_code =
            digits.starts_with('0') && digits[1..].starts_with(|next: char| next.is_ascii_digit());
        if is_code || !digits.starts_with(|first: char| first.is_ascii_digit()) {
            return None;
        }
        values.push(
            fast_float2::parse(item)
                .ok()
                .filter(|value: &f64| value.is_finite())?,
        );
        let is_integer = digits.bytes().all(|byte| byte.is_ascii_digit());
        are_exact &= !is_integer || item.parse().is_ok_and(is_exact);
        integers &= is_integer;
    }
    if are_exact || !integers {
        return Some(RawValue::Numbers { values, integers });
    }
    let integer = |item: &str| {
        item.parse()
            .map(RawValue::Int)
            .or_else(|_| item.parse().map(RawValue::Uint))
            .ok()
    };
    items
        .map(integer)
        .collect::<Option<_>>()
        .map(RawValue::Array)
}

/// Parses strings as Python prints them.
fn python_strings(items: &str) -> Option<Vec<RawValue>> {
    let (mut strings, mut characters) = (Vec::new(), items.chars());
    while let Some(quote) = characters.find(|sign| *sign != ',' && !sign.is_whitespace()) {
        if !matches!(quote, '\'' | '"') {
            return None;
        }
        let mut string = String::new();
        loop {
            match characters.next()? {
                '\\' => string.push(unescape(&mut characters)?),
                character if character == quote => break,
                character => string.push(character),
            }
        }
        strings.push(RawValue::String(string.into()));
    }
    Some(strings)
}

/// Reads the character that follows a backslash.
fn unescape(characters: &mut std::str::Chars<'_>) -> Option<char> {
    let n_digits = match characters.next()? {
        'n' => return Some('\n'),
        'r' => return Some('\r'),
        't' => return Some('\t'),
        sign @ ('\\' | '\'' | '"') => return Some(sign),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        _ => return None,
    };
    let digits: String = characters.take(n_digits).collect();
    char::from_u32(u32::from_str_radix(&digits, 16).ok()?)
}
