//! The rows of a write entry: whole documents and deleted ids, resolved, so that replay never evaluates.

use arrow_array::RecordBatch;
use arrow_array::{Array, ArrayRef};

/// The document changes of a write entry. An id occurs at most once per entry.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Effects {
    /// Upserted documents, in the layout of `rows`; each replaces any document with its id.
    pub upserts: Option<RecordBatch>,
    /// Deleted ids, as an id column.
    pub deletes: Option<ArrayRef>,
}

impl Effects {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.n_upserts() == 0 && self.n_deletes() == 0
    }

    /// Documents written.
    pub fn n_upserts(&self) -> usize {
        self.upserts.as_ref().map_or(0, RecordBatch::num_rows)
    }

    /// Ids deleted.
    pub fn n_deletes(&self) -> usize {
        self.deletes.as_ref().map_or(0, |ids| ids.len())
    }
}
