//! The ids that are made up for bare vectors and by `number_rows`. Every load counts anew unless it is given an offset, so they may
//! belong to other documents.

use std::sync::Arc;

use arrow_array::RecordBatch;

use super::Piece;
use crate::error::{Error, Fact, Result};
use crate::rows::{FieldReader, raw};
use crate::types::document::{Document, RawValue};
use crate::types::{DocId, NamespaceSchema, Value};

/// The numbers that the rows of a file have been given so far.
#[derive(Debug, Default)]
pub(crate) struct RowNumbers {
    /// The rows of earlier files.
    row_offset: u64,
    /// A bit for each row.
    assigned_bits: Vec<u64>,
    /// The greatest numeric id that the file itself has had.
    max_explicit_id: Option<u64>,
}

/// The number of a row that had no id. Readers mark it by its type: they give an id of this size as `Int`.
pub(crate) fn row_number(document: &Document) -> Option<u64> {
    match document.id {
        RawValue::Uint(number) if i64::try_from(number).is_ok() => Some(number),
        _ => None,
    }
}

impl RowNumbers {
    pub(crate) fn new(row_offset: u64) -> Self {
        Self {
            row_offset,
            ..Self::default()
        }
    }

    /// Whether an earlier piece may have had one of this piece's numbers as an id.
    pub(crate) fn may_collide(&self, piece: &Piece) -> bool {
        let first_row_number = piece.documents.iter().find_map(row_number);
        first_row_number.is_some_and(|number| Some(number) <= self.max_explicit_id)
    }

    /// Notes the numbers of a piece. Errors: `InvalidRequest` if one of its ids is the number of a row.
    pub(crate) fn add(&mut self, piece: &Piece) -> Result<()> {
        for row_id in piece.documents.iter().filter_map(row_number) {
            let row = row_id.saturating_sub(self.row_offset);
            let word_index = (row / 64) as usize;
            self.assigned_bits
                .resize(self.assigned_bits.len().max(word_index + 1), 0);
            self.assigned_bits[word_index] |= 1 << (row % 64);
        }
        for (document, line) in piece.documents.iter().zip(&piece.lines) {
            let (None, Ok(DocId::Uint(id))) =
                (row_number(document), raw::doc_id(None, &document.id))
            else {
                continue;
            };
            self.max_explicit_id = self.max_explicit_id.max(Some(id));
            let row = id.saturating_sub(self.row_offset);
            let bitmap_word = self.assigned_bits.get((row / 64) as usize);
            if bitmap_word.is_some_and(|bits| bits >> (row % 64) & 1 == 1) {
                return Err(collision_error(
                    *line,
                    format!(
                        "the id {id} is also the number of a row without an id (`number_rows`): give ids to all rows or to none"
                    ),
                ));
            }
        }
        Ok(())
    }
}

/// Whether the first `row` of a batch has the attributes of a query's row. System attributes, such as the expiry, may differ.
pub(crate) fn has_attributes(
    schema: &NamespaceSchema,
    row: &RecordBatch,
    stored_attributes: &[(Arc<str>, Value)],
) -> bool {
    let fields = FieldReader::new(schema).read(row, 0);
    // Queries leave out the attributes that are derived from lists of objects.
    let is_compared = |name: &str, value: &Value| {
        !name.starts_with('$')
            && schema.nesting.source_list(name).is_none()
            && *value != Value::Null
    };
    let mut stored_attributes = stored_attributes
        .iter()
        .filter(|(name, value)| is_compared(name, value));
    let n_fields = fields
        .iter()
        .filter(|(name, value)| is_compared(name, value))
        .count();
    stored_attributes.clone().count() == n_fields
        && stored_attributes.all(|(name, value)| fields.get(name) == Some(value))
}

/// The error for a row whose number is taken.
pub(crate) fn collision_error(line: u64, message: String) -> Error {
    Error::invalid(format!("line {line}: {message}")).with_fact(Fact::Line(line))
}
