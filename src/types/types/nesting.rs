//! Nested attributes. Each leaf of a JSON object is an attribute named by its path, such as `address.city`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::json::{JsonPath, invalid_path};
use crate::error::Result;

/// The JSON structure at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Container {
    /// An object. No attribute has this name; the attributes below it hold the values.
    Object,
    /// A list of objects. The attribute of this name holds each element as JSON text. The attributes below it are derived for
    /// filters and search: each lists the values of all elements at its path.
    List,
    /// Any JSON. The attribute of this name holds its text, and the only attribute below it is derived (`json.rs`).
    Json,
}

/// The containers of a schema, by path.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Containers(pub BTreeMap<String, Container>);

impl Containers {
    /// Whether all attributes are flat.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The container at a path.
    pub fn get(&self, path: &str) -> Option<Container> {
        self.0.get(path).copied()
    }

    /// The paths of the containers of one kind around an attribute, outermost first.
    pub fn ancestors<'a>(&self, name: &'a str, kind: Container) -> impl Iterator<Item = &'a str> {
        let prefixes = name.match_indices('.').filter_map(|(at, _)| name.get(..at));
        prefixes.filter(move |path| self.get(path) == Some(kind))
    }

    /// The list of objects or the JSON attribute that an attribute is derived from, if any.
    pub fn source_list<'a>(&self, name: &'a str) -> Option<&'a str> {
        let mut prefixes = name.match_indices('.').filter_map(|(at, _)| name.get(..at));
        prefixes.find(|path| matches!(self.get(path), Some(Container::List | Container::Json)))
    }

    /// Whether an attribute is of type `json`.
    pub fn is_json(&self, name: &str) -> bool {
        self.get(name) == Some(Container::Json)
    }

    /// Whether an attribute holds the terms of one of type `json`, which no user sees.
    pub fn is_terms(&self, name: &str) -> bool {
        self.ancestors(name, Container::Json).next().is_some()
    }

    /// Splits a name into a JSON attribute and a path; `None` if it begins with no such attribute. Errors: `InvalidRequest`.
    pub fn json_path<'a>(&self, name: &'a str) -> Result<Option<(&'a str, JsonPath)>> {
        let split = path_splits(name).find(|(attribute, _)| self.is_json(attribute));
        split
            .map(|(attribute, steps)| {
                Ok((
                    attribute,
                    JsonPath::parse_steps(steps).ok_or_else(|| invalid_path(name))?,
                ))
            })
            .transpose()
    }

    /// Whether `name` is `path`, or lies inside a container there.
    pub fn covers(&self, path: &str, name: &str) -> bool {
        name == path || (is_below(name, path) && self.0.contains_key(path))
    }
}

/// Every way to read a path as a name and the steps after that name, the shortest name first.
pub(super) fn path_splits(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let step_starts = path.match_indices(['.', '[']).map(|(at, _)| at);
    step_starts
        .chain([path.len()])
        .take_while(|end| *end <= super::limits::ATTRIBUTE_NAME_BYTES_MAX)
        .map(|end| path.split_at(end))
}

/// Whether `name` extends `path` by at least one component.
pub fn is_below(name: &str, path: &str) -> bool {
    name.strip_prefix(path)
        .is_some_and(|rest| rest.starts_with('.'))
}
