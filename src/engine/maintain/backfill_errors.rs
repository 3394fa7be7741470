//! Keeps ids and texts out of the errors that backfills store in the schema and in notes, which outlive an erasure.

use std::sync::Arc;

use super::commit::{commit_notes, commit_with};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::entry::WriteEntry;
use crate::lsm::notes::NoteChanges;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::namespace::Namespace;
use crate::types::NamespaceSchema;
use crate::types::embedding::Backfill;

/// The start of an error that texts of documents have caused.
pub(crate) const FAILED_TEXTS: &str = "the model has failed on";
/// The start of an error of a call whose text was Elacsym's own, which the provider may safely quote.
pub(crate) const FAILED_PROBE: &str = "even a test call has failed";
/// The words that precede an id in the messages that earlier releases have stored.
const ID_MARKER: &str = "document `";
/// The words after which such a message quotes a model's provider.
const QUOTE_MARKERS: [&str; 3] = [
    "refused the call: status 400: ",
    "refused the call: status 413: ",
    "refused the call: status 422: ",
];

/// The message of an error without anything of a document.
pub(crate) fn storable_message(error: &Error) -> String {
    let is_of_model = matches!(
        error.code(),
        Code::ModelRefused | Code::ModelNotFound | Code::ModelChanged
    );
    let is_of_resource = matches!(
        error.kind(),
        ErrorKind::QuotaExceeded | ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
    );
    // The error of a row names the id of its document.
    if (is_of_model || is_of_resource) && error.row().is_none() {
        return error.message_without_quote().to_owned();
    }
    let code = error.code().name();
    format!("a batch of documents has failed with `{code}`: the server's log has the cause")
}

/// Cuts a stored message before the provider's own words, which may repeat a text.
fn without_quote(message: &str) -> &str {
    if message.starts_with(FAILED_PROBE) {
        return message;
    }
    let quote_starts = QUOTE_MARKERS
        .iter()
        .filter_map(|marker| Some(message.find(marker)? + marker.len() - ": ".len()));
    &message[..quote_starts.min().unwrap_or(message.len())]
}

/// Replaces a stored message that names a document or quotes a provider, as those of earlier releases did.
pub(crate) fn redact(stored_message: &str) -> String {
    let message = without_quote(stored_message);
    if message.contains(ID_MARKER) && !message.starts_with(FAILED_PROBE) {
        return format!(
            "{FAILED_TEXTS} some of the texts, or their documents cannot take a vector"
        );
    }
    message.to_owned()
}

/// Commits the redacted form of all stored messages. Makes no request if the cached view has none to redact.
///
/// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
#[boxed]
pub(super) async fn redact_stored(namespace: &Arc<Namespace>) -> Result<()> {
    let state = Arc::clone(&namespace.view().state);
    if !redacted_notes(&state).is_empty() {
        commit_notes(namespace, redacted_notes).await?;
    }
    if redacted_schema(&state).is_none() {
        return Ok(());
    }
    let schema_entry = |state: &State, batch| {
        Ok(redacted_schema(state).map(|schema| {
            Entry::Write(WriteEntry {
                batch,
                keyed: Vec::new(),
                schema: Some(Arc::new(schema)),
                authors: Vec::new(),
                load: None,
                positions: Default::default(),
            })
        }))
    };
    commit_with(namespace, schema_entry).await.map(drop)
}

fn redacted_notes(state: &State) -> NoteChanges {
    let errors = state.backfill_errors();
    errors
        .flat_map(|(target, error)| state.notes_of_backfill_error(target, Some(&redact(error))))
        .collect()
}

/// The schema with redacted failures; `None` if it has none to redact, or the namespace is deleted.
fn redacted_schema(state: &State) -> Option<NamespaceSchema> {
    let mut schema = NamespaceSchema::clone(&state.schema);
    let mut is_changed = false;
    for attribute in schema.attributes.values_mut() {
        if let Some(embedding) = &mut attribute.embedding
            && let Some(Backfill::Failed(message)) = &mut embedding.backfill
        {
            let redacted_message = redact(message);
            is_changed |= redacted_message != *message;
            *message = redacted_message;
        }
    }
    (is_changed && state.life == Lifecycle::Live).then_some(schema)
}
