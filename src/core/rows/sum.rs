//! A row checksum independent of order and storage location: document sets with equal sums are equal, barring hash collisions.

use xxhash_rust::xxh3::Xxh3;

use arrow_array::RecordBatch;

use super::{id_at, id_column, value_at};
use crate::types::{DocId, NamespaceSchema, Value};

/// A row count and the sum of 128-bit row hashes, each over the id and the non-null attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RowSum {
    /// Rows.
    pub rows: u64,
    /// The wrapping sum of their hashes.
    pub sum: u128,
}

impl RowSum {
    /// Adds one row of a batch. Attributes count by their names, since their ids depend on the order of the first writes.
    pub fn add_row(&mut self, batch: &RecordBatch, schema: &NamespaceSchema, row: usize) {
        let mut hash = Xxh3::new();
        match id_at(id_column(batch), row) {
            DocId::Uint(id) => hash_part(&mut hash, 0, &id.to_le_bytes()),
            DocId::Uuid(id) => hash_part(&mut hash, 1, id.as_bytes()),
            DocId::String(id) => hash_part(&mut hash, 2, id.as_bytes()),
        }
        for (name, attribute) in &schema.attributes {
            let value = value_at(batch, attribute.id, row);
            if value != Value::Null {
                hash_part(&mut hash, 3, name.as_bytes());
                add_value(&mut hash, &value);
            }
        }
        self.rows += 1;
        self.sum = self.sum.wrapping_add(hash.digest128());
    }

    /// Merges another checksum into this one.
    pub fn add(&mut self, more: Self) {
        self.rows += more.rows;
        self.sum = self.sum.wrapping_add(more.sum);
    }
}

/// Hashes tag, length and bytes, so that the encoding is unambiguous.
fn hash_part(hash: &mut Xxh3, tag: u8, bytes: &[u8]) {
    hash.update(&[tag]);
    hash.update(&(bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}

fn add_value(hash: &mut Xxh3, value: &Value) {
    match value {
        Value::Null => hash_part(hash, 16, &[]),
        Value::Bool(value) => hash_part(hash, 17, &[u8::from(*value)]),
        Value::Int(value) => hash_part(hash, 18, &value.to_le_bytes()),
        Value::Uint(value) => hash_part(hash, 19, &value.to_le_bytes()),
        Value::Float(value) => hash_part(hash, 20, &value.to_bits().to_le_bytes()),
        Value::Datetime(value) => hash_part(hash, 21, &value.0.to_le_bytes()),
        Value::Uuid(value) => hash_part(hash, 22, value.as_bytes()),
        Value::String(value) => hash_part(hash, 23, value.as_bytes()),
        Value::Bytes(value) => hash_part(hash, 24, value),
        Value::Sparse(entries) => {
            hash_part(hash, 25, &(entries.len() as u64).to_le_bytes());
            for (dimension, weight) in entries.iter() {
                hash_part(hash, 23, dimension.as_bytes());
                hash.update(&weight.to_bits().to_le_bytes());
            }
        }
        Value::Array(elements) => {
            hash_part(hash, 26, &(elements.len() as u64).to_le_bytes());
            elements.iter().for_each(|element| add_value(hash, element));
        }
        Value::Vector(numbers) => {
            hash_part(hash, 27, &(numbers.len() as u64).to_le_bytes());
            for number in numbers.iter() {
                hash.update(&number.to_bits().to_le_bytes());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn row_checksum_hashes_different_values_differently() {
        let text = |text: &str| Value::String(text.into());
        let values = [
            Value::Bool(false),
            Value::Int(0),
            Value::Uint(0),
            Value::Float(0.0),
            text(""),
            text("a"),
            Value::Bytes(Arc::from(*b"a")),
            Value::Array(Arc::from([])),
            Value::Array(Arc::from([text("ab"), text("c")])),
            Value::Array(Arc::from([text("a"), text("bc")])),
            Value::Vector(Arc::from([0.0, 1.0])),
            Value::Vector(Arc::from([1.0, 0.0])),
            Value::Sparse(Arc::from([(Arc::from("a"), 1.0)])),
            Value::Sparse(Arc::from([(Arc::from("a"), 2.0)])),
        ];
        let hashes = values.iter().map(|value| {
            let mut hash = Xxh3::new();
            add_value(&mut hash, value);
            hash.digest128()
        });
        assert_eq!(hashes.collect::<BTreeSet<u128>>().len(), values.len());
    }
}
