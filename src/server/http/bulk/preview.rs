//! Dry runs: the schema, first documents and rejected rows of a file's first piece.

use axum::body::BodyDataStream;
use futures::StreamExt;
use serde_json::{Map, Value, json};

use super::source::Source;
use super::{LoadError, Loader, REPORTED_FAILURES_MAX, failure, next};
use crate::engine::Widener;
use crate::error::Result;
use crate::files::Piece;
use crate::http::dto::load::LoadPreview;
use crate::http::dto::namespace::schema_view;
use crate::runtime::clock::within_ms;
use crate::types::NamespaceSchema;
use crate::types::document::{Document, RawValue, WriteBatch};

/// Documents that a dry run shows.
const SHOWN_ROWS: usize = 3;
/// Limits on discarding the rest of the body: its size, and a pause in it.
const DISCARDED_BYTES_MAX: usize = 32 << 20;
const DISCARD_IDLE_MS: u64 = 2_000;

impl Loader<'_> {
    /// Reads and validates the first piece without writing it.
    pub(super) async fn preview(
        &mut self,
        source: Source,
        frames: &mut BodyDataStream,
    ) -> std::result::Result<LoadPreview, LoadError> {
        let first = next(self.tenant, source, frames).await;
        discard(frames).await;
        let (source, mut first) = first?;
        let mut piece = first
            .as_mut()
            .map(|load| std::mem::take(&mut load.piece))
            .unwrap_or_default();
        let declared = self.declare(&source, &mut piece);
        let n_rows = self.width.batch_rows(&piece.documents);
        piece.documents.truncate(n_rows);
        piece.lines.truncate(n_rows);
        let (schema, skips) = (self.schema.clone(), self.options.skips);
        let widener = self.widener.clone();
        let work = move || validate(schema, declared, piece, skips, widener);
        Ok(self.state.compute.run(work).await??)
    }
}

/// Discards the rest of a body: browsers drop a successful response that interrupts their upload.
async fn discard(frames: &mut BodyDataStream) {
    let mut n_bytes = 0;
    while n_bytes < DISCARDED_BYTES_MAX
        && let Some(Some(Ok(bytes))) = within_ms(DISCARD_IDLE_MS, frames.next()).await
    {
        n_bytes += bytes.len();
    }
}

/// Binds a piece to the schema as a load would, listing invalid rows if the load `skips` them.
fn validate(
    mut schema: NamespaceSchema,
    mut batch: WriteBatch,
    mut piece: Piece,
    skips: bool,
    mut widener: Widener,
) -> Result<LoadPreview> {
    piece.drop_replaced();
    (batch.has_upserts, batch.upserts) = (true, piece.documents);
    let schema = loop {
        let error = match widener.dry_run(&mut schema, &batch) {
            Ok(bound) => break bound.schema,
            Err(error) => error,
        };
        let Some(row) = error
            .row()
            .filter(|row| skips && *row < batch.upserts.len())
        else {
            return Err(error);
        };
        if piece.failures.len() < REPORTED_FAILURES_MAX {
            batch.upserts.remove(row);
            piece
                .failures
                .push(failure(&error, row, piece.lines.remove(row)));
        } else {
            // Each rejection costs a pass over the batch, and no more are listed.
            batch.upserts.truncate(row);
        }
    };
    piece.notes.extend(widener.notes());
    let failures = piece.failures.into_iter().take(REPORTED_FAILURES_MAX);
    Ok(LoadPreview {
        errors: failures.map(Into::into).collect(),
        notes: piece.notes,
        rows: batch.upserts.iter().take(SHOWN_ROWS).map(shown).collect(),
        schema: schema_view(&schema),
        status: "OK",
    })
}

/// Renders a document as JSON.
fn shown(document: &Document) -> Map<String, Value> {
    let mut view = Map::new();
    view.insert("id".to_owned(), value_of(&document.id));
    for (name, value) in &document.attributes {
        view.insert(name.to_string(), value_of(value));
    }
    view
}

fn value_of(raw: &RawValue) -> Value {
    match raw {
        RawValue::Null => Value::Null,
        RawValue::Bool(value) => json!(value),
        RawValue::Int(value) => json!(value),
        RawValue::Uint(value) => json!(value),
        RawValue::Float(value) => json!(value),
        RawValue::String(text) => json!(**text),
        RawValue::Numbers { values, integers } => match integers {
            true => json!(values.iter().map(|value| *value as i64).collect::<Vec<_>>()),
            false => json!(values),
        },
        RawValue::Array(values) => values.iter().map(value_of).collect(),
        RawValue::Object(entries) => {
            let entries = entries.iter();
            let entries = entries.map(|(name, value)| (name.to_string(), value_of(value)));
            Value::Object(entries.collect())
        }
    }
}
