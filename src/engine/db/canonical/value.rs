//! The canonical bytes of values and documents.

use std::sync::Arc;

use serde_json::Value as Json;
use sha2::Sha256;

use super::Encode;
use crate::types::document::{Document, RawValue};

/// Named values, encoded in the order of their names: a document that is built from a hash map has another order in each process.
pub(in crate::db) struct Entries<'a>(pub(in crate::db) &'a [(Arc<str>, RawValue)]);

impl Encode for Entries<'_> {
    fn encode(&self, out: &mut Sha256) {
        let mut sorted: Vec<_> = self.0.iter().collect();
        sorted.sort_by(|a, b| a.0.cmp(&b.0));
        sorted.encode(out);
    }
}

impl Encode for Document {
    fn encode(&self, out: &mut Sha256) {
        let Self { id, attributes } = self;
        (id, Entries(attributes)).encode(out);
    }
}

impl Encode for RawValue {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Null => 0_u8.encode(out),
            Self::Bool(flag) => (1_u8, flag).encode(out),
            Self::Int(number) => (2_u8, number).encode(out),
            Self::Uint(number) => (3_u8, number).encode(out),
            Self::Float(number) => (4_u8, number).encode(out),
            Self::String(text) => (5_u8, text).encode(out),
            Self::Numbers { values, integers } => (6_u8, integers, values).encode(out),
            Self::Array(items) => (7_u8, items).encode(out),
            Self::Object(entries) => (8_u8, Entries(entries)).encode(out),
        }
    }
}

impl Encode for Json {
    fn encode(&self, out: &mut Sha256) {
        match self {
            Self::Null => "null".encode(out),
            Self::Bool(flag) => ("bool", flag).encode(out),
            Self::Number(number) => {
                ("number", number.as_i64(), number.as_u64(), number.as_f64()).encode(out);
            }
            Self::String(text) => ("string", text).encode(out),
            Self::Array(items) => ("array", items).encode(out),
            Self::Object(fields) => {
                // The order of a map depends on the features that the program enables in `serde_json`.
                let mut sorted: Vec<_> = fields.iter().collect();
                sorted.sort_by(|a, b| a.0.cmp(b.0));
                ("object", sorted).encode(out);
            }
        }
    }
}
