//! Nested attributes. Each leaf of a JSON object is an attribute named by its path, such as `address.city`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The JSON structure at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Container {
    /// An object. No attribute has this name; the attributes below it hold the values.
    Object,
    /// A list of objects. The attribute of this name holds each element as JSON text. The attributes below it are derived for
    /// filters and search: each lists the values of all elements at its path.
    List,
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

    /// The list of objects that an attribute is derived from, if any.
    pub fn source_list<'a>(&self, name: &'a str) -> Option<&'a str> {
        self.ancestors(name, Container::List).next()
    }

    /// Whether `name` is `path`, or lies inside a container there.
    pub fn covers(&self, path: &str, name: &str) -> bool {
        name == path || (is_below(name, path) && self.0.contains_key(path))
    }
}

/// Whether `name` extends `path` by at least one component.
pub fn is_below(name: &str, path: &str) -> bool {
    name.strip_prefix(path)
        .is_some_and(|rest| rest.starts_with('.'))
}
