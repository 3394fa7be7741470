//! Dry runs: the schema, first documents and rejected rows of a file's first piece.

use serde_json::{Map, Value, json};

use super::failures::{REPORTED_FAILURES_MAX, advice, row_failure};
use crate::engine::Widener;
use crate::error::{Error, Result};
use crate::files::Piece;
use crate::types::NamespaceSchema;
use crate::types::document::{Document, RawValue};
use crate::types::write::WriteBatch;
use crate::wire::namespace::metadata::schema_view;
use crate::wire::write::load::LoadPreview;

/// Documents that a dry run shows.
const PREVIEW_ROWS: usize = 3;

/// Binds a piece to the schema as a load would, listing invalid rows if the load skips them.
pub(super) fn validate(
    mut schema: NamespaceSchema,
    mut batch: WriteBatch,
    mut piece: Piece,
    skips_invalid_rows: bool,
    mut widener: Widener,
) -> Result<LoadPreview> {
    piece.drop_replaced();
    batch.changes = WriteBatch::upsert(piece.documents).changes;
    let schema = loop {
        let error = match widener.dry_run(&mut schema, &batch) {
            Ok(bound) => break bound.schema,
            Err(error) => error,
        };
        let invalid_row = error.row().zip(batch.upserts_mut());
        let Some((row, upserts)) =
            invalid_row.filter(|(row, upserts)| skips_invalid_rows && *row < upserts.len())
        else {
            return Err(match advice(&error) {
                "" => error,
                advice => Error::invalid(format!("{}{advice}", error.message())),
            });
        };
        if piece.failures.len() < REPORTED_FAILURES_MAX {
            upserts.remove(row);
            piece
                .failures
                .push(row_failure(&error, row, piece.lines.remove(row)));
        } else {
            // Each rejection costs a pass over the batch, and no more are listed.
            upserts.truncate(row);
        }
    };
    piece.notes.extend(widener.notes());
    let failures = piece.failures.into_iter().take(REPORTED_FAILURES_MAX);
    Ok(LoadPreview {
        errors: failures.map(Into::into).collect(),
        notes: piece.notes,
        rows: batch
            .upserts()
            .iter()
            .take(PREVIEW_ROWS)
            .map(document_to_json)
            .collect(),
        schema: schema_view(&schema),
        status: "OK",
    })
}

/// Renders a document as JSON.
fn document_to_json(document: &Document) -> Map<String, Value> {
    let mut view = Map::new();
    view.insert("id".to_owned(), value_to_json(&document.id));
    for (name, value) in &document.attributes {
        view.insert(name.to_string(), value_to_json(value));
    }
    view
}

fn value_to_json(raw: &RawValue) -> Value {
    match raw {
        RawValue::Null => Value::Null,
        RawValue::Bool(value) => json!(value),
        RawValue::Int(value) => json!(value),
        RawValue::Uint(value) => json!(value),
        RawValue::Float(value) => json!(value),
        RawValue::String(text) => json!(**text),
        RawValue::Numbers {
            values,
            integers: true,
        } => {
            json!(values.iter().map(|value| *value as i64).collect::<Vec<_>>())
        }
        RawValue::Numbers { values, .. } => json!(values),
        RawValue::Array(values) => values.iter().map(value_to_json).collect(),
        RawValue::Object(entries) => {
            let entries = entries.iter();
            let entries = entries.map(|(name, value)| (name.to_string(), value_to_json(value)));
            Value::Object(entries.collect())
        }
    }
}
