//! Attributes of type `json`: paths into their values, and the edits at a path.
//!
//! A value is stored as its text. A derived attribute lists its terms, whose index serves the filters (`docs/format/json.md`).

use std::fmt;
use std::ops::{Bound, RangeInclusive};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::NamespaceSchema;
use super::document::RawValue;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};

/// The name of the type.
pub const TYPE_NAME: &str = "json";
/// The end of the name of the derived attribute.
const TERMS_SUFFIX: &str = ".$terms";
/// Levels of a value, and steps of a path.
pub const DEPTH_MAX: usize = 100;

/// The name of the attribute with the terms of another.
pub fn terms_name(attribute: &str) -> String {
    format!("{attribute}{TERMS_SUFFIX}")
}

impl NamespaceSchema {
    /// The attributes in which a search box looks for words: those with full-text search, or if no text is indexed or embedded, the
    /// filterable JSON.
    pub fn searched_attributes(&self) -> Vec<&str> {
        let has_index = self.has_embeddings()
            || (self.attributes.values()).any(|attribute| attribute.full_text.is_some());
        let searched = self.attributes.iter().filter(|(name, attribute)| {
            attribute.full_text.is_some()
                || !has_index && self.nesting.is_json(name) && self.get(&terms_name(name)).is_some()
        });
        searched.map(|(name, _)| name.as_str()).collect()
    }
}

/// A step of a path.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Step {
    /// A key of an object: `.key` or `."key"`.
    Key(String),
    /// An element of a list: `[0]`.
    Element(usize),
    /// Every element of a list: `[]`.
    Each,
}

/// The way from a value to those inside it, such as `authors[].name`. A key does not enter a list.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct JsonPath(pub Vec<Step>);

impl JsonPath {
    /// Parses a path that begins with a key. Errors: `InvalidRequest`.
    pub fn parse(text: &str) -> Result<Self> {
        Self::parse_steps(&format!(".{text}")).ok_or_else(|| invalid_path(text))
    }

    /// Parses what follows the name of an attribute; `None` if that is no path.
    pub fn parse_steps(mut text: &str) -> Option<Self> {
        let mut steps = Vec::new();
        while !text.is_empty() && steps.len() < DEPTH_MAX {
            let (step, rest) = if let Some(rest) = text.strip_prefix(".\"") {
                let (key, rest) = rest.split_once('"')?;
                (Step::Key(key.to_owned()), rest)
            } else if let Some(rest) = text.strip_prefix('.') {
                let (key, rest) =
                    rest.split_at(rest.find(['.', '[', ']', '"']).unwrap_or(rest.len()));
                (
                    Some(key)
                        .filter(|key| !key.is_empty())
                        .map(|key| Step::Key(key.to_owned()))?,
                    rest,
                )
            } else {
                match text.strip_prefix('[')?.split_once(']')? {
                    ("", rest) => (Step::Each, rest),
                    (digits, rest) => (Step::Element(digits.parse().ok()?), rest),
                }
            };
            steps.push(step);
            text = rest;
        }
        text.is_empty().then_some(Self(steps))
    }

    /// The name of the nested attribute with the values at this path: its keys, joined by dots.
    pub(super) fn attribute_name(&self) -> String {
        let keys = self.0.iter().filter_map(|step| match step {
            Step::Key(key) => Some(key.as_str()),
            Step::Element(_) | Step::Each => None,
        });
        Vec::from_iter(keys).join(".")
    }

    /// Appends another path.
    #[must_use]
    pub fn join(&self, rest: &Self) -> Self {
        Self([&self.0[..], &rest.0].concat())
    }

    /// The values that it leads to.
    pub fn values<'a>(&self, root: &'a Json) -> Vec<&'a Json> {
        checkpoint();
        let mut values = vec![root];
        for step in &self.0 {
            let follow = |value: &'a Json| match step {
                Step::Key(key) => value.get(key).map(std::slice::from_ref),
                Step::Element(position) => value.get(*position).map(std::slice::from_ref),
                Step::Each => value.as_array().map(Vec::as_slice),
            };
            values = values.into_iter().filter_map(follow).flatten().collect();
        }
        values
    }

    /// Like [`values`](Self::values), with the elements of each list in its place.
    pub fn elements<'a>(&self, root: &'a Json) -> impl Iterator<Item = &'a Json> + use<'a> {
        let unpack = |value: &'a Json| {
            value
                .as_array()
                .map_or(std::slice::from_ref(value), Vec::as_slice)
        };
        self.values(root).into_iter().flat_map(unpack)
    }
}

/// The error for a text that is no path.
pub fn invalid_path(text: &str) -> Error {
    Error::invalid(format!(
        "invalid path `{text:.200}`: expected up to {DEPTH_MAX} steps, as in `a.b`, `a[].b`, `a[0]` or `a.\"b.c\"`"
    ))
}

/// The step as it follows another. Different steps have different texts, none with a control character.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => write_key(f, key),
            Self::Element(position) => write!(f, "[{position}]"),
            Self::Each => f.write_str("[]"),
        }
    }
}

/// Writes the step to a key. Stored terms have this form.
pub fn write_key(out: &mut impl fmt::Write, key: &str) -> fmt::Result {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    if !key.is_empty() && key.bytes().all(is_plain) {
        out.write_char('.')?;
        out.write_str(key)
    } else {
        write!(out, ".{}", Json::from(key))
    }
}

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|step| step.fmt(f))
    }
}

/// The numbers that lie within all the bounds.
pub fn between(lower: &[Bound<u64>], upper: &[Bound<u64>]) -> RangeInclusive<u64> {
    let close = |bound: &Bound<u64>, step: i64, open_end: u64| match bound {
        Bound::Included(number) => Some(*number),
        Bound::Excluded(number) => number.checked_add_signed(step),
        Bound::Unbounded => Some(open_end),
    };
    let start = lower
        .iter()
        .try_fold(0, |start, bound| Some(close(bound, 1, 0)?.max(start)));
    let end = upper.iter().try_fold(u64::MAX, |end, bound| {
        Some(close(bound, -1, u64::MAX)?.min(end))
    });
    let (start, end) = start.zip(end).unwrap_or((1, 0));
    start..=end
}

/// A change inside a value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum JsonEdit {
    /// Sets the keys of this object in the objects at a path, and removes those that are null. Creates what the path lacks.
    Merge(JsonPath, RawValue),
    /// Removes a key, or empties a list. An element is never removed alone, since a retry would remove the next.
    Remove(JsonPath),
}
