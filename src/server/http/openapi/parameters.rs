//! The schemas of query parameters.

use serde_json::{Value, json};

use crate::types::DistanceMetric;

pub(in crate::http) fn text() -> Value {
    json!({"type": "string"})
}

pub(in crate::http) fn flag() -> Value {
    json!({"type": "boolean"})
}

pub(in crate::http) fn at_least(min: u64) -> Value {
    json!({"type": "integer", "minimum": min})
}

pub(in crate::http) fn range(min: u64, max: u64) -> Value {
    json!({"type": "integer", "minimum": min, "maximum": max})
}

pub(in crate::http) fn one_of(names: &[&str]) -> Value {
    json!({"type": "string", "enum": names})
}

pub(in crate::http) fn metric() -> Value {
    one_of(&DistanceMetric::ALL.map(DistanceMetric::name))
}
