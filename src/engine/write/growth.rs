//! The memory that a write grows into once its rows are columns: vectors that the server makes, and the missing values of sparse
//! rows, which take as much as present ones. A few bytes of a request can become kilobytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::Result;
use crate::namespace::{GrowthPermit, NodeState};
use crate::rows::raw;
use crate::types::document::{RawAttributes, RawValue, SchemaSpec};
use crate::types::multi_vector::ENCODING_DIMS;
use crate::types::operation::OperationKind;
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, NamespaceName, NamespaceSchema, VectorElement, limits};

/// Copies of the columns during a commit: the rows, their frame, and the slot.
pub(super) const COLUMN_COPIES: u64 = 3;
/// The most that a missing value takes in an attribute that is no vector, and was not declared, bytes.
const INFERRED_WIDTH: u64 = 8;

/// Reserves the memory that a write without texts to embed grows into. Errors: `TooLarge`, `Unavailable`. Cancel safe.
pub(crate) async fn reserve(
    shared: &NodeState,
    name: &NamespaceName,
    schema: &Arc<NamespaceSchema>,
    batch: &Arc<WriteBatch>,
) -> Result<GrowthPermit> {
    let (schema, documents) = (Arc::clone(schema), Arc::clone(batch));
    let measure = move || added_bytes(&schema, &documents);
    let bytes = shared
        .compute
        .run_sized(batch.bytes as u64, measure)
        .await?;
    shared
        .work_memory
        .growth
        .reserve(name, COLUMN_COPIES * bytes)
        .await
}

/// The bytes of a write's columns that its request does not hold. Pure.
pub(crate) fn added_bytes(schema: &NamespaceSchema, batch: &WriteBatch) -> u64 {
    let mut columns = Columns {
        schema,
        spec: batch.schema.as_ref(),
        inferred_widths: BTreeMap::new(),
        path: String::new(),
    };
    let operations = batch.operations().into_iter().flatten();
    let operations = operations.filter(|operation| operation.kind != OperationKind::Delete);
    let documents = (batch.upserts().iter().chain(batch.patches()))
        .chain(operations.map(|operation| &operation.document));
    let (mut n_rows, mut sent_bytes) = (0, 0);
    for document in documents {
        n_rows += 1;
        sent_bytes += columns.sent_bytes(&document.attributes);
    }
    columns
        .row_width()
        .saturating_mul(n_rows)
        .saturating_sub(sent_bytes)
}

/// The columns of a write: those of the schema, those that it declares, and those that its documents name.
struct Columns<'a> {
    schema: &'a NamespaceSchema,
    spec: Option<&'a SchemaSpec>,
    inferred_widths: BTreeMap<String, u64>,
    /// The path of the object that is being read, with its dot.
    path: String,
}

impl Columns<'_> {
    /// The share of a row that these attributes fill. Recursion is bounded by the depth of a request.
    fn sent_bytes(&mut self, attributes: &RawAttributes) -> u64 {
        let (prefix_len, mut bytes) = (self.path.len(), 0);
        for (name, value) in attributes {
            self.path.push_str(name);
            bytes += match (value, self.known_width()) {
                (RawValue::Null, _) => 0,
                (_, Some(width)) => width,
                (RawValue::Object(entries), None) => {
                    self.path.push('.');
                    self.sent_bytes(entries)
                }
                (_, None) => self.infer_width(value),
            };
            self.path.truncate(prefix_len);
        }
        bytes
    }

    fn known_width(&self) -> Option<u64> {
        let stored_kind = self.schema.get(&self.path).map(|attribute| attribute.kind);
        let kind = stored_kind.or_else(|| Some(self.spec?.attributes.get(&self.path)?.kind));
        kind.map(AttributeType::column_width)
            .or_else(|| self.inferred_widths.get(&self.path).copied())
    }

    fn infer_width(&mut self, value: &RawValue) -> u64 {
        // Binding refuses the write before it makes any column.
        if self.inferred_widths.len() > limits::ATTRIBUTES_MAX
            || self.path.len() > limits::ATTRIBUTE_NAME_BYTES_MAX
        {
            return 0;
        }
        let mut numbers = Vec::new();
        let width = if self.path == "vector" && raw::vector(value, &mut numbers).is_ok() {
            size_of_val(&numbers[..]) as u64
        } else {
            INFERRED_WIDTH
        };
        self.inferred_widths.insert(self.path.clone(), width);
        width
    }

    fn row_width(&self) -> u64 {
        let declared = self.spec.iter().flat_map(|spec| &spec.attributes);
        let declared = declared.filter(|(name, _)| self.schema.get(name).is_none());
        let declared = declared.map(|(_, attribute)| {
            let is_indexed = attribute.multi_vector.is_some_and(|shape| shape.is_indexed);
            attribute.kind.column_width()
                + u64::from(is_indexed) * (ENCODING_DIMS * VectorElement::F16.bytes()) as u64
        });
        let new_widths = declared.chain(self.inferred_widths.values().copied());
        self.schema.row_width() + new_widths.sum::<u64>()
    }
}
