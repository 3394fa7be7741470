//! Bodies that hold one document, or a list of them beside a few options. Documents bypass the JSON tree.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, MapAccess, Visitor};
use serde_json::{Map, Value};

use super::rows::{Row, Rows};
use crate::error::Result;
use crate::runtime::Meter;
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::wire::json::fields::required;
use crate::wire::json::reader as json;
use crate::wire::json::reader::{KeySet, Scope, Step};
use crate::wire::json::value::Names;

/// Parses a body of attributes, among which `id` is optional. Errors: as `json::parse`.
pub(crate) fn parse_attributes(body: &[u8], meter: &Meter) -> Result<RawAttributes> {
    let (scope, names) = (Scope::new(meter), Names::default());
    // `id` is read like any other attribute.
    let rows = Rows {
        scope: &scope,
        names: &names,
        id: None,
        first_row_number: Some(0),
    };
    Ok(json::parse(body, &scope, Row { rows, row_idx: 0 })?.attributes)
}

/// Parses a body whose field `list` holds documents, and returns them with the other fields. Errors: as `json::parse`.
pub(crate) fn parse_list(
    body: &[u8],
    meter: &Meter,
    list: &'static str,
) -> Result<(Vec<Document>, Map<String, Value>)> {
    let (scope, names) = (Scope::new(meter), Names::default());
    let rows = Rows {
        scope: &scope,
        names: &names,
        id: Some("id"),
        first_row_number: None,
    };
    let (documents, options) = json::parse(body, &scope, Envelope { rows, list })?;
    Ok((required(documents, "", list)?, options))
}

/// Removes a field from attributes and returns its value.
pub(crate) fn take_attribute(attributes: &mut RawAttributes, name: &str) -> Option<RawValue> {
    let index = attributes
        .iter()
        .position(|(attribute_name, _)| **attribute_name == *name)?;
    Some(attributes.remove(index).1)
}

struct Envelope<'a> {
    rows: Rows<'a>,
    list: &'static str,
}

type Contents = (Option<Vec<Document>>, Map<String, Value>);

impl<'de> DeserializeSeed<'de> for Envelope<'_> {
    type Value = Contents;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Contents, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Envelope<'_> {
    type Value = Contents;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a map such as {{\"{}\": [...]}}", self.list)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Contents, A::Error> {
        let scope = self.rows.scope;
        let (mut documents, mut options, mut seen_keys) = (None, Map::new(), KeySet::default());
        while let Some(name) = map.next_key::<String>()? {
            // The name is held twice, each time in a tree node.
            scope.charge(2 * (name.len() + size_of::<(String, Value)>() + json::HEAP_BYTES))?;
            seen_keys.insert_unique(scope, &name)?;
            if name == self.list {
                documents = scope.within(Step::Field(self.list.into()), || {
                    map.next_value_seed(self.rows)
                })?;
            } else {
                options.insert(name, json::next_tree(scope, &mut map)?);
            }
        }
        Ok((documents, options))
    }
}
