//! Commits whole documents that the engine has computed from one view, unless another write has changed one of them since.

use std::sync::Arc;

use arrow_array::RecordBatch;

use super::authors::{Authors, Selection};
use super::pressure::apply_backpressure;
use super::quota::{Allowance, Growth};
use crate::error::{Error, Result};
use crate::format::Effects;
use crate::format::wal::Body;
use crate::lsm::Entry;
use crate::lsm::entry::{Id16, WriteEntry};
use crate::maintain;
use crate::namespace::{AppendAttempt, Log, Namespace, View, ensure_effective};
use crate::rows::{self, Fields};
use crate::types::position::{Position, Positions};
use crate::types::write::WriteOutcome;
use crate::types::{DocId, NamespaceSchema, limits};

/// New versions of documents.
#[derive(Debug)]
pub(crate) struct Replacement {
    /// The schema after the commit.
    pub(crate) schema: Arc<NamespaceSchema>,
    /// The documents, ascending by id; `None` deletes one.
    pub(crate) documents: Vec<(DocId, Option<Fields>)>,
    /// The name of the API key that asked for it.
    pub(crate) author: Option<Arc<str>>,
    /// The writes that it takes back, if it is an undo and the log can record that.
    pub(crate) undo: Option<Selection>,
}

/// Commits a replacement that was computed from `base_view`. Returns `None` if it has to be computed again.
///
/// Errors: as `write`. Cancel safe when run on its own task.
pub(crate) async fn replace(
    namespace: &Arc<Namespace>,
    base_view: &View,
    replacement: Replacement,
) -> Result<Option<WriteOutcome>> {
    let shared = &namespace.shared;
    apply_backpressure(namespace).await?;
    let ids: Vec<DocId> = replacement
        .documents
        .iter()
        .map(|(id, _)| id.clone())
        .collect();
    let is_upsert: Vec<bool> = replacement
        .documents
        .iter()
        .map(|(_, fields)| fields.is_some())
        .collect();
    let schema = Arc::clone(&replacement.schema);
    let (batch, is_new_schema) = (
        Id16(shared.entropy.next_u128()),
        replacement.schema != base_view.schema,
    );
    // After an undo, a position would claim writes that are gone.
    let is_undo = replacement.undo.is_some();
    let sources = base_view.state.positions.keys().filter(|_| is_undo);
    let removals = sources
        .map(|source| (source.clone(), Position::default()))
        .collect();
    let (entry, effects, body) = shared
        .compute
        .run(move || encode(&replacement, batch, is_new_schema, removals))
        .await??;
    let bytes_written = effects.upserts.as_ref().map_or(0, rows::logical_bytes);
    let mut guard = namespace.lock_log().await;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.get_live().await?;
        maintain::check_writable(namespace, &log.state)?;
        let is_new = |source| !base_view.state.positions.contains_key(source);
        if !is_current(log, base_view, &ids) || is_undo && log.state.positions.keys().any(is_new) {
            return Ok(None);
        }
        let allowance = Allowance::read(namespace, log, || Ok(ids.clone())).await?;
        let mut growth = Growth::from_bytes(bytes_written);
        for (id, is_upsert) in ids
            .iter()
            .zip(&is_upsert)
            .filter(|_| allowance.quotas.limits_size())
        {
            growth.count(allowance.exists(&log.tail, id)?, *is_upsert);
        }
        if schema.vectors().len() > base_view.schema.vectors().len() {
            allowance.quotas.check_dimensions(&schema)?;
        }
        allowance.admit(allowance.footprint, growth, &schema)?;
        let (attempt, due_work) = guard
            .append(Some(batch), entry.clone(), effects.clone(), body.clone())
            .await?;
        maintain::after_commit(namespace, due_work);
        if let AppendAttempt::Committed(seq, apply_outcome) = attempt {
            ensure_effective(seq, apply_outcome)?;
            let outcome = WriteOutcome {
                seq,
                rows_upserted: Some(effects.n_upserts() as u64),
                rows_deleted: Some(effects.n_deletes() as u64),
                bytes_written,
                ..WriteOutcome::default()
            };
            shared.metrics.write.count_rows(&outcome);
            namespace.account.add_write(&outcome);
            return Ok(Some(outcome));
        }
    }
    Ok(None)
}

/// Whether the tail proves that no entry since `base_view` has changed the schema, the configuration or one of `ids`.
fn is_current(log: &Log, base_view: &View, ids: &[DocId]) -> bool {
    let flushed_seq = log.state.flushed_seq;
    // A bulk load that was claimed at `read` is flushed up to it, and adds rows.
    let is_in_tail = flushed_seq < base_view.seq || flushed_seq == base_view.state.flushed_seq;
    let touched_ids = log
        .tail
        .view(log.state.seq)
        .touched
        .between(base_view.seq, log.state.seq);
    let mut touched_ids = touched_ids.iter().flat_map(|(_, ids)| rows::ids_of(ids));
    is_in_tail
        && !log.state.has_load_after(base_view.seq)
        && log.state.schema == base_view.schema
        // A merge that replaces another stops it with a key of the configuration.
        && log.state.config == base_view.state.config
        && log.state.history_seq() == base_view.state.history_seq()
        && !touched_ids.any(|id| ids.binary_search(&id).is_ok())
}

fn encode(
    replacement: &Replacement,
    batch: Id16,
    is_new_schema: bool,
    positions: Positions,
) -> Result<(Entry, Effects, Body)> {
    let Replacement {
        schema,
        documents,
        author,
        undo,
    } = replacement;
    let upserts: Vec<(&DocId, &Fields)> = documents
        .iter()
        .filter_map(|(id, fields)| Some((id, fields.as_ref()?)))
        .collect();
    let deletes: Vec<DocId> = documents
        .iter()
        .filter(|(_, fields)| fields.is_none())
        .map(|(id, _)| id.clone())
        .collect();
    let effects = Effects {
        upserts: (!upserts.is_empty())
            .then(|| rows::fields::of_fields(schema, &upserts))
            .transpose()?,
        deletes: deletes
            .first()
            .map(|first_id| rows::id_array(first_id.kind(), &deletes))
            .transpose()?,
    };
    effects.upserts.iter().try_for_each(check_sizes)?;
    let mut authors = Authors::default();
    authors.add(author.as_ref());
    authors.count_rows(0, upserts.len());
    deletes.iter().for_each(|_| authors.count_delete(0));
    authors.sign_deletes(schema);
    let entry = Entry::Write(WriteEntry {
        batch,
        keyed: Vec::new(),
        schema: is_new_schema.then(|| Arc::clone(schema)),
        authors: authors.into_entry_authors(undo.as_ref()),
        load: None,
        positions,
    });
    let body = Body::encode(&entry, &effects)?;
    Ok((entry, effects, body))
}

/// Checks documents that combine the values of several versions against the limit of a write.
fn check_sizes(documents: &RecordBatch) -> Result<()> {
    let mut sizes = (0..documents.num_rows()).map(|row| (row, rows::row_bytes(documents, row)));
    match sizes.find(|(_, bytes)| *bytes > limits::DOCUMENT_BYTES_MAX as u64) {
        None => Ok(()),
        Some((row, bytes)) => Err(Error::invalid(format!(
            "document `{}`: a document has at most {} bytes, found {bytes} with the values that it keeps: shorten it first",
            rows::id_at(rows::id_column(documents), row),
            limits::DOCUMENT_BYTES_MAX
        ))),
    }
}
