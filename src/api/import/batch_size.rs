//! Bounds the batches of sparse rows. A write stores a null for each attribute that a row lacks, so a few bytes become kilobytes.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::types::document::{Document, RawValue, SchemaSpec};
use crate::types::{NamespaceSchema, limits};

/// Cells of a batch, nulls included.
const CELLS_MAX: usize = limits::WIDE_BATCH_ROWS * limits::ATTRIBUTES_MAX;

/// The attributes that the namespace has, as far as the load knows.
#[derive(Debug)]
pub(super) struct BatchSizer(BTreeSet<Arc<str>>);

impl BatchSizer {
    pub(super) fn new(schema: &NamespaceSchema, declared_schema: &SchemaSpec) -> Self {
        let names = schema
            .attributes
            .keys()
            .chain(declared_schema.attributes.keys());
        Self(names.map(|name| Arc::from(name.as_str())).collect())
    }

    /// Records the attributes of a piece, and returns the maximum rows of its batches.
    pub(super) fn max_batch_rows(&mut self, documents: &[Document]) -> usize {
        let mut previous_row: &[(Arc<str>, RawValue)] = &[];
        for document in documents {
            for (column_index, (name, _)) in document.attributes.iter().enumerate() {
                // Most rows share their names with the row before.
                let is_known_column = previous_row
                    .get(column_index)
                    .is_some_and(|(previous_name, _)| previous_name == name);
                if !is_known_column
                    && self.0.len() < limits::ATTRIBUTES_MAX
                    && name.len() <= limits::ATTRIBUTE_NAME_BYTES_MAX
                {
                    self.0.insert(Arc::clone(name));
                }
            }
            previous_row = &document.attributes;
        }
        // Only two outcomes, so that a resumed load, which finds more attributes, mostly has the same batches.
        if documents.len() * self.0.len() > CELLS_MAX {
            limits::WIDE_BATCH_ROWS
        } else {
            usize::MAX
        }
    }
}
