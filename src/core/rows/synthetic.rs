//! Synthetic columns: computed values and write sequences, added to a batch so that they can be read like attributes.

use std::sync::Arc;

use arrow_array::{ArrayRef, Float64Array, RecordBatch, UInt64Array};
use arrow_schema::{FieldRef, Schema};

use super::ids::id_array;
use super::layout;
use crate::error::{Error, Result};
use crate::types::{AttrId, DocId, IdKind, NamespaceSchema};

/// A column of numbers that a query computes for each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComputedColumn {
    /// The tier that a search box gives the row.
    Tier,
    /// The score or the similarity by which a search has found the row.
    Relevance,
    /// The score of the text clause at this position.
    TextScore(usize),
}

impl ComputedColumn {
    /// The column's id, from a range that real attributes never reach. Ids ascend in the order in which columns are appended.
    pub fn id(self) -> AttrId {
        const FIRST_ID: u32 = 3 << 30;
        let position = match self {
            Self::Relevance => 0,
            Self::Tier => 1,
            Self::TextScore(clause) => 2 + clause as u32,
        };
        AttrId(FIRST_ID + position)
    }
}

/// Appends numeric columns. Errors: `Internal` if a length differs from the row count.
pub fn with_numbers(
    batch: &RecordBatch,
    mut numbers: Vec<(AttrId, Vec<f64>)>,
) -> Result<RecordBatch> {
    // Columns must be in ascending id order.
    numbers.sort_by_key(|(attr, _)| *attr);
    let numbers = numbers.into_iter();
    with_columns(
        batch,
        numbers.map(|(attr, values)| (attr, Arc::new(Float64Array::from(values)) as ArrayRef)),
    )
}

/// Appends the column [`AttrId::SEQ`]. Errors: `Internal` if its length differs from the row count.
pub fn with_seqs(batch: &RecordBatch, seqs: Vec<u64>) -> Result<RecordBatch> {
    let seqs = Arc::new(UInt64Array::from(seqs)) as ArrayRef;
    with_columns(batch, std::iter::once((AttrId::SEQ, seqs)))
}

/// Appends columns, whose ids must be ascending and greater than those in the batch.
fn with_columns(
    batch: &RecordBatch,
    added: impl Iterator<Item = (AttrId, ArrayRef)>,
) -> Result<RecordBatch> {
    let mut fields: Vec<FieldRef> = batch.schema_ref().fields().iter().cloned().collect();
    let mut columns: Vec<ArrayRef> = batch.columns().to_vec();
    for (attr, column) in added {
        fields.push(Arc::new(layout::field_of(attr, column.data_type().clone())));
        columns.push(column);
    }
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)
        .map_err(|error| Error::internal("cannot add columns to rows").with_source(error))
}

/// Builds a batch with only the id column. Errors: `Internal` if an id is of the wrong kind.
pub fn of_ids(kind: IdKind, ids: &[DocId]) -> Result<RecordBatch> {
    let schema = NamespaceSchema {
        id_kind: Some(kind),
        ..NamespaceSchema::default()
    };
    let columns = vec![id_array(kind, ids)?];
    RecordBatch::try_new(layout::arrow_schema(&schema), columns)
        .map_err(|error| Error::internal("cannot build a batch from ids").with_source(error))
}
