//! Makes a single value a list where its attribute has lists, as in `"tags": "red"` after `"tags": ["red", "blue"]`. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::document::{Document, RawValue};
use crate::types::{AttributeType, limits};

/// Memory for a list of one value, bytes.
const LIST_BYTES: u64 = 64;

/// The attributes of a load that have lists.
#[derive(Debug)]
pub(crate) struct ListAttributes {
    lists: BTreeSet<String>,
    /// The attributes that have another type, or that keep each value as it is.
    others: BTreeSet<String>,
}

fn is_single(value: &RawValue) -> bool {
    matches!(
        value,
        RawValue::String(_)
            | RawValue::Int(_)
            | RawValue::Uint(_)
            | RawValue::Float(_)
            | RawValue::Bool(_)
    )
}

impl ListAttributes {
    /// Starts from the stored and the declared types.
    pub(crate) fn new(
        types: &BTreeMap<String, AttributeType>,
        json_attributes: Vec<String>,
    ) -> Self {
        let mut lists = BTreeSet::new();
        let mut others = BTreeSet::from_iter(json_attributes);
        for (name, kind) in types {
            if matches!(kind, AttributeType::Array(_)) && !others.contains(name) {
                lists.insert(name.clone());
            } else {
                others.insert(name.clone());
            }
        }
        Self { lists, others }
    }

    /// Finds the new attributes that have lists in a piece, and changes their single values. Returns the memory of the new lists, bytes.
    pub(crate) fn apply(&mut self, documents: &mut [Document]) -> u64 {
        for (name, value) in documents.iter().flat_map(|row| &row.attributes) {
            self.find(name, value);
        }
        if self.lists.is_empty() {
            return 0;
        }
        let attributes = documents.iter_mut().flat_map(|row| &mut row.attributes);
        attributes.map(|(name, value)| self.wrap(name, value)).sum()
    }

    /// Whether the entries of an object are attributes. The write refuses a path that is too long.
    fn has_entries(&self, path: &str) -> bool {
        path.len() <= limits::ATTRIBUTE_NAME_BYTES_MAX && !self.others.contains(path)
    }

    /// The parser bounds the depth.
    fn find(&mut self, path: &str, value: &RawValue) {
        let is_list = match value {
            RawValue::Object(entries) if self.has_entries(path) => {
                for (key, value) in entries {
                    self.find(&format!("{path}.{key}"), value);
                }
                false
            }
            RawValue::Array(items) => items.iter().all(is_single),
            // A longer list of numbers may be a vector, beside which a text is a vector in base64.
            RawValue::Numbers { values, .. } => values.len() < super::plan::VECTOR_DIMS_MIN,
            _ => false,
        };
        let has_room = self.lists.len() < limits::ATTRIBUTES_MAX;
        let is_new = || !self.lists.contains(path) && !self.others.contains(path);
        if is_list && has_room && path != super::VECTOR_ATTRIBUTE && is_new() {
            self.lists.insert(path.to_owned());
        }
    }

    fn wrap(&self, path: &str, value: &mut RawValue) -> u64 {
        if let RawValue::Object(entries) = value
            && self.has_entries(path)
        {
            let entries = entries.iter_mut();
            return entries
                .map(|(key, value)| self.wrap(&format!("{path}.{key}"), value))
                .sum();
        }
        if !is_single(value) || !self.lists.contains(path) {
            return 0;
        }
        let item = std::mem::replace(value, RawValue::Null);
        *value = RawValue::Array(Vec::from([item]));
        LIST_BYTES
    }
}
