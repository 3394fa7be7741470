//! Serializers for borrowed rows, aggregates and values, whose keys depend on the data.

use std::ops::Range;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat};
use serde::ser::{SerializeMap, SerializeSeq};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::distance::DistView;
use super::explanation::ExplanationView;
use crate::error::Error;
use crate::query::reply::{ComputedValue, Group, Row, Total, VectorElements};
use crate::rows::vectors;
use crate::text::Fragment;
use crate::types::nesting::{Container, Containers, is_below};
use crate::types::{DocId, Timestamp, Value, VectorElement};

/// The presentation of attributes.
#[derive(Debug, Clone, Copy)]
pub struct RowFormat<'a> {
    /// The element types in which vectors are encoded as base64; `None` returns them as numbers.
    pub base64_elements: Option<&'a VectorElements>,
    /// The objects to rebuild; `None` returns attributes under their paths.
    pub nesting: Option<&'a Containers>,
}

impl<'a> RowFormat<'a> {
    /// The default format: vectors as numbers, and objects as they were written.
    pub fn of(nesting: &'a Containers) -> Self {
        Self {
            base64_elements: None,
            nesting: Some(nesting),
        }
    }
}

/// Rows in order.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<RowView<'a>>")
)]
pub(crate) struct Rows<'a> {
    pub(crate) rows: &'a [Row],
    pub(crate) format: RowFormat<'a>,
}

impl Serialize for Rows<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let format = self.format;
        serializer.collect_seq(self.rows.iter().map(|row| RowView { row, format }))
    }
}

/// A result row: its id, its distance or score in `$dist`, and the requested attributes.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Row", with = "serde_json::Map<String, Json>")
)]
#[cfg_attr(feature = "schema", schemars(extend(
    "required" = ["id"],
    "properties" = {"id": {"$ref": "#/components/schemas/Id"}, "$dist": {"type": "number"}}
)))]
pub struct RowView<'a> {
    pub row: &'a Row,
    pub format: RowFormat<'a>,
}

impl Serialize for RowView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", &IdView(&self.row.id))?;
        if let Some(dist) = self.row.dist {
            map.serialize_entry("$dist", &DistView(dist))?;
        }
        ObjectView::new(&self.row.attributes, self.format).add_to(&mut map)?;
        for (name, computed_value) in &self.row.computed {
            match computed_value {
                ComputedValue::Dist(dist) => map.serialize_entry(&**name, &DistView(*dist))?,
                ComputedValue::Change(change) => map.serialize_entry(&**name, change.name())?,
                ComputedValue::Fragments(fragments) => {
                    let fragments: Vec<Json> = fragments.iter().map(fragment_view).collect();
                    map.serialize_entry(&**name, &fragments)?;
                }
            }
        }
        if !self.row.explained.is_empty() {
            let explanations = self.row.explained.iter().map(ExplanationView::new);
            map.serialize_entry("$explain", &explanations.collect::<Vec<_>>())?;
        }
        map.end()
    }
}

/// The attributes below one path, as an object.
#[derive(Clone, Copy)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "serde_json::Map<String, Json>")
)]
pub struct ObjectView<'a> {
    /// Sorted by name, so the attributes of an inner object are adjacent.
    attributes: &'a [(Arc<str>, Value)],
    /// The length of the path with its trailing dot.
    prefix_len: usize,
    format: RowFormat<'a>,
}

impl<'a> ObjectView<'a> {
    pub fn new(attributes: &'a [(Arc<str>, Value)], format: RowFormat<'a>) -> Self {
        Self {
            attributes,
            prefix_len: 0,
            format,
        }
    }

    /// The fields by name. The API leaves missing attributes out.
    pub fn fields(mut self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        let fields = std::iter::from_fn(move || self.take_field());
        fields.filter(|(_, field)| !matches!(field, Field::Value(Value::Null)))
    }

    fn take_field(&mut self) -> Option<(&'a str, Field<'a>)> {
        let (name, value) = self.attributes.first()?;
        let nesting = self.format.nesting.filter(|nesting| !nesting.is_empty());
        let object_path = nesting.and_then(|nesting| {
            nesting
                .ancestors(name, Container::Object)
                .find(|path| path.len() >= self.prefix_len)
        });
        let key = object_path
            .unwrap_or(name)
            .get(self.prefix_len..)
            .unwrap_or_default();
        if let Some(path) = object_path {
            let n_nested_attributes = self
                .attributes
                .iter()
                .take_while(|(attribute_name, _)| is_below(attribute_name, path))
                .count();
            let attributes = self.attributes.split_off(..n_nested_attributes)?;
            return Some((
                key,
                Field::Object(Self {
                    attributes,
                    prefix_len: path.len() + 1,
                    ..*self
                }),
            ));
        }
        self.attributes.split_off_first();
        if let Value::String(text) = value
            && nesting.is_some_and(|nesting| nesting.is_json(name))
            && let Ok(json) = serde_json::from_str(text)
        {
            return Some((key, Field::Json(json)));
        }
        let is_list = nesting.is_some_and(|nesting| nesting.get(name) == Some(Container::List));
        let objects = is_list.then(|| stored_objects(value)).flatten();
        Some((key, objects.map_or(Field::Value(value), Field::Objects)))
    }

    fn add_to<M: SerializeMap>(mut self, map: &mut M) -> Result<(), M::Error> {
        while let Some((name, _)) = self.attributes.first()
            && let Some((key, field)) = self.take_field()
        {
            match field {
                Field::Value(Value::Null) => {}
                Field::Value(value) => {
                    let base64_element = self
                        .format
                        .base64_elements
                        .map(|elements| elements.get(name));
                    map.serialize_entry(
                        key,
                        &ValueView {
                            value,
                            base64_element,
                        },
                    )?;
                }
                Field::Object(object) => map.serialize_entry(key, &object)?,
                Field::Objects(objects) => map.serialize_entry(key, &objects)?,
                Field::Json(json) => map.serialize_entry(key, json)?,
            }
        }
        Ok(())
    }
}

/// A field of an object.
pub enum Field<'a> {
    Value(&'a Value),
    Object(ObjectView<'a>),
    /// A list of objects, as it was written.
    Objects(Vec<&'a RawValue>),
    /// The value of an attribute of type `json`.
    Json(&'a RawValue),
}

impl Serialize for ObjectView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        self.add_to(&mut map)?;
        map.end()
    }
}

/// The elements of a list of objects; `None` for plain strings that were written before the first object.
fn stored_objects(value: &Value) -> Option<Vec<&RawValue>> {
    let Value::Array(items) = value else {
        return None;
    };
    let objects = items.iter().map(|item| match item {
        Value::String(text) if text.starts_with('{') => serde_json::from_str(text).ok(),
        _ => None,
    });
    objects.collect()
}

/// Parses JSON that the server has written, for a protocol that needs its tree. Small objects take ninety times their text, so a long
/// text passes checkpoints. Errors: `Internal`.
pub fn parse_tree(text: &[u8]) -> Result<Json, Error> {
    let tree = str::from_utf8(text).ok().and_then(crate::rows::json::parse);
    tree.ok_or_else(|| Error::internal("a part of the response is not valid JSON"))
}

pub fn fragment_view(fragment: &Fragment) -> Json {
    let mut view = json!({"text": fragment.text});
    if let Some(location) = &fragment.place {
        let offset_pair = |range: &Range<usize>| [range.start, range.end];
        view["fragment_range"] = json!(offset_pair(&location.range));
        view["match_ranges"] = location
            .matches
            .iter()
            .map(|range| json!(offset_pair(range)))
            .collect();
        if let Some(element) = location.element {
            view["array_index"] = json!(element);
        }
    }
    view
}

/// Aggregates by label.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "serde_json::Map<String, Json>")
)]
pub(crate) struct TotalsView<'a>(pub(crate) &'a [(Arc<str>, Total)]);

impl Serialize for TotalsView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let totals = self.0.iter();
        serializer.collect_map(totals.map(|(label, total)| (&**label, TotalView(*total))))
    }
}

struct TotalView(Total);

impl Serialize for TotalView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Total::Integer(total) => serializer.serialize_i128(total),
            Total::Float(total) => serializer.serialize_f64(total),
            Total::Datetime(time) => serializer.serialize_str(&format_datetime(time)),
            Total::Missing => serializer.serialize_unit(),
        }
    }
}

/// Groups with their keys and aggregates.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<serde_json::Map<String, Json>>")
)]
pub(crate) struct GroupsView<'a> {
    pub(crate) keys: &'a [Arc<str>],
    pub(crate) labels: &'a [Arc<str>],
    pub(crate) groups: &'a [Group],
}

impl Serialize for GroupsView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.groups.iter().map(|group| GroupView {
            keys: self.keys,
            labels: self.labels,
            group,
        }))
    }
}

pub(crate) struct GroupView<'a> {
    pub(crate) keys: &'a [Arc<str>],
    pub(crate) labels: &'a [Arc<str>],
    pub(crate) group: &'a Group,
}

impl Serialize for GroupView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in self.keys.iter().zip(&self.group.key) {
            map.serialize_entry(&**name, &ValueView::new(value))?;
        }
        for (label, total) in self.labels.iter().zip(&self.group.totals) {
            map.serialize_entry(&**label, &TotalView(*total))?;
        }
        map.end()
    }
}

/// A document id: an unsigned 64-bit integer, a UUID, or a string of at most 64 bytes.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Id", with = "u64")
)]
#[cfg_attr(feature = "schema", schemars(extend("type" = ["integer", "string"])))]
pub(crate) struct IdView<'a>(pub(crate) &'a DocId);

impl Serialize for IdView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            DocId::Uint(id) => serializer.serialize_u64(*id),
            DocId::Uuid(id) => serializer.collect_str(&id.as_hyphenated()),
            DocId::String(id) => serializer.serialize_str(id),
        }
    }
}

pub(crate) struct ValueView<'a> {
    value: &'a Value,
    /// The element type in which a vector is encoded as base64; `None` gives numbers.
    base64_element: Option<VectorElement>,
}

impl<'a> ValueView<'a> {
    /// The view that shows vectors as numbers.
    pub(crate) fn new(value: &'a Value) -> Self {
        Self {
            value,
            base64_element: None,
        }
    }
}

impl Serialize for ValueView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.value {
            Value::Null => serializer.serialize_unit(),
            Value::Bool(value) => serializer.serialize_bool(*value),
            Value::Int(value) => serializer.serialize_i64(*value),
            Value::Uint(value) => serializer.serialize_u64(*value),
            Value::Float(value) => serializer.serialize_f64(*value),
            Value::Datetime(time) => serializer.serialize_str(&format_datetime(*time)),
            Value::Uuid(id) => serializer.collect_str(&id.as_hyphenated()),
            Value::String(text) => serializer.serialize_str(text),
            Value::Bytes(bytes) => serializer.serialize_str(&STANDARD.encode(bytes)),
            Value::Sparse(entries) => {
                serializer.collect_map(entries.iter().map(|(dim, weight)| (&**dim, weight)))
            }
            Value::Array(values) => {
                let base64_element = self.base64_element;
                serializer.collect_seq(values.iter().map(|value| ValueView {
                    value,
                    base64_element,
                }))
            }
            Value::Vector(numbers) => match self.base64_element {
                None => {
                    let mut list = serializer.serialize_seq(Some(numbers.len()))?;
                    for number in numbers.iter() {
                        list.serialize_element(number)?;
                    }
                    list.end()
                }
                Some(element) => {
                    serializer.serialize_str(&STANDARD.encode(vectors::encode(element, numbers)))
                }
            },
        }
    }
}

/// Formats as `2024-03-02T00:00:00.000000000Z`, or as raw milliseconds if out of calendar range.
pub fn format_datetime(time: Timestamp) -> String {
    DateTime::from_timestamp_millis(time.0).map_or_else(
        || time.0.to_string(),
        |time| time.to_rfc3339_opts(SecondsFormat::Nanos, true),
    )
}
