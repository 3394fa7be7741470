//! Query results.

use crate::query::reply::{Change, ComputedValue, Dist, Row};
use crate::types::{DocId, Value};

/// A document that a query found, with the attributes that it selected.
///
/// The typed accessors return `None` for an attribute that is missing, was not selected or has another type.
#[derive(Debug, Clone, PartialEq)]
pub struct Hit(pub(super) Row);

impl From<Row> for Hit {
    fn from(row: Row) -> Self {
        Self(row)
    }
}

impl Hit {
    /// The document's id.
    pub fn id(&self) -> &DocId {
        &self.0.id
    }

    /// The distance in a vector search; smaller is nearer.
    pub fn distance(&self) -> Option<f64> {
        match self.0.dist? {
            Dist::Distance(distance) => Some(distance),
            Dist::Score(_) => None,
        }
    }

    /// The score in a full-text or hybrid search; larger is better.
    pub fn score(&self) -> Option<f64> {
        match self.0.dist? {
            Dist::Score(score) => Some(score),
            Dist::Distance(_) => None,
        }
    }

    /// The difference from the state at [`Query::since`](super::Query::since). A hit that has left has only its id.
    pub fn change(&self) -> Option<Change> {
        self.0.computed.iter().find_map(|(_, value)| match value {
            ComputedValue::Change(change) => Some(*change),
            ComputedValue::Dist(_) | ComputedValue::Fragments(_) => None,
        })
    }

    /// The attributes in order of their names.
    pub fn attributes(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0
            .attributes
            .iter()
            .map(|(name, value)| (&**name, value))
    }

    /// Returns an attribute of any type.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.attributes()
            .find_map(|(attribute, value)| (attribute == name).then_some(value))
    }

    /// Returns a string.
    pub fn str(&self, name: &str) -> Option<&str> {
        match self.get(name)? {
            Value::String(value) => Some(value),
            _ => None,
        }
    }

    /// Returns a signed integer.
    pub fn int(&self, name: &str) -> Option<i64> {
        match self.get(name)? {
            Value::Int(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns an integer that is declared unsigned.
    pub fn uint(&self, name: &str) -> Option<u64> {
        match self.get(name)? {
            Value::Uint(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns a float.
    pub fn float(&self, name: &str) -> Option<f64> {
        match self.get(name)? {
            Value::Float(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns a boolean.
    pub fn bool(&self, name: &str) -> Option<bool> {
        match self.get(name)? {
            Value::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns a list.
    pub fn list(&self, name: &str) -> Option<&[Value]> {
        match self.get(name)? {
            Value::Array(value) => Some(value),
            _ => None,
        }
    }

    /// Returns a vector.
    pub fn vector(&self, name: &str) -> Option<&[f32]> {
        match self.get(name)? {
            Value::Vector(value) => Some(value),
            _ => None,
        }
    }
}
