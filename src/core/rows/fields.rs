//! Documents as values by attribute name, which can be compared across schemas and namespaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_array::RecordBatch;

use super::build::ColumnBuilder;
use super::{cell, ids, layout};
use crate::error::{Error, Result};
use crate::types::embedding::is_blank;
use crate::types::system::{DELETED_AT, EXPIRES_AT};
use crate::types::{AttrId, DocId, IdKind, NamespaceSchema, Timestamp, Value};

/// The attributes of a document as stored, system attributes included; never `Value::Null`.
pub type Fields = BTreeMap<Arc<str>, Value>;

/// Reads rows as [`Fields`] under the names of one schema.
#[derive(Debug, Clone)]
pub struct FieldReader(Arc<[(Arc<str>, AttrId)]>);

impl FieldReader {
    /// Creates a reader of all attributes of a schema.
    pub fn new(schema: &NamespaceSchema) -> Self {
        let attributes = schema.attributes.iter();
        Self(
            attributes
                .map(|(name, attribute)| (name.as_str().into(), attribute.id))
                .collect(),
        )
    }

    /// The attributes that it reads.
    pub fn attrs(&self) -> Vec<AttrId> {
        self.0.iter().map(|(_, attr)| *attr).collect()
    }

    /// Reads one row.
    pub fn read(&self, batch: &RecordBatch, row: usize) -> Fields {
        let values = self
            .0
            .iter()
            .map(|(name, attr)| (name, cell::value_at(batch, *attr, row)));
        values
            .filter(|(_, value)| *value != Value::Null)
            .map(|(name, value)| (Arc::clone(name), value))
            .collect()
    }
}

/// Whether a document is soft-deleted, or has expired by `now`. A purge may remove it at any moment.
pub fn is_hidden(fields: &Fields, now: Timestamp) -> bool {
    let has_expired = matches!(fields.get(EXPIRES_AT), Some(Value::Datetime(time)) if *time <= now);
    has_expired || fields.contains_key(DELETED_AT)
}

/// Finds the embedded text attributes of a document that lack a vector. Returns the names of both.
pub fn unembedded_texts<'a>(
    schema: &'a NamespaceSchema,
    fields: &'a Fields,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let pairs = schema
        .embeddings()
        .map(|(target, embedding)| (embedding.source.as_str(), target));
    pairs.filter(|(source, target)| {
        matches!(fields.get(*source), Some(Value::String(text)) if !is_blank(text))
            && !fields.contains_key(*target)
    })
}

/// The approximate memory of a document, and an upper bound of its logical size.
pub fn fields_bytes(fields: &Fields) -> usize {
    fields.values().map(value_bytes).sum()
}

fn value_bytes(value: &Value) -> usize {
    let heap_bytes = match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Vector(numbers) => size_of_val(&numbers[..]),
        Value::Array(items) => items.iter().map(value_bytes).sum(),
        Value::Sparse(entries) => entries
            .iter()
            .map(|entry| size_of_val(entry) + entry.0.len())
            .sum(),
        Value::Null
        | Value::Bool(_)
        | Value::Int(_)
        | Value::Uint(_)
        | Value::Float(_)
        | Value::Datetime(_)
        | Value::Uuid(_) => 0,
    };
    size_of::<Value>() + heap_bytes
}

/// Builds the rows of documents. Fields that `schema` lacks are left out. Errors: `Internal` for a value of another type.
pub fn of_fields(schema: &NamespaceSchema, documents: &[(&DocId, &Fields)]) -> Result<RecordBatch> {
    let all_ids: Vec<DocId> = documents.iter().map(|(id, _)| DocId::clone(id)).collect();
    let mut columns = vec![ids::id_array(
        schema.id_kind.unwrap_or(IdKind::Uint),
        &all_ids,
    )?];
    for (name, attribute) in layout::attributes_in_order(schema) {
        let mut column = ColumnBuilder::new(attribute.kind, documents.len());
        for (_, fields) in documents {
            column.push(fields.get(name).unwrap_or(&Value::Null))?;
        }
        columns.push(column.finish()?);
    }
    RecordBatch::try_new(layout::arrow_schema(schema), columns)
        .map_err(|error| Error::internal("cannot build rows of documents").with_source(error))
}

/// Parses `a1 b2` as the attributes a = 1 and b = 2, and `-` as no document.
#[cfg(test)]
pub(super) fn parse_version(text: &str) -> Option<Fields> {
    let field = |word: &str| {
        let (name, value) = word.split_at(word.len() - 1);
        (name.into(), Value::String(value.into()))
    };
    (text != "-").then(|| text.split_whitespace().map(field).collect())
}
