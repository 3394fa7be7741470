//! Folds ordered operations into one write with the net change of each id. Pure.

use std::collections::BTreeMap;

use arrow_array::RecordBatch;

use super::bind::{Validator, check_prepared, embeddings_of};
use crate::error::{Error, Result};
use crate::rows::{self, raw};
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::operation::{DocumentOperation, OperationFailure, OperationKind};
use crate::types::system::{Cutoff, Cutoffs, DELETED_AT, EXPIRES_AT};
use crate::types::write::{DocumentChanges, WriteBatch, WriteOrigin, WriteOutcome};
use crate::types::{DocId, NamespaceSchema, Timestamp, limits};

/// The combined effect of a write's operations.
#[derive(Debug)]
pub(crate) struct NetWrite {
    /// The schema after the valid operations.
    pub(super) schema: NamespaceSchema,
    /// The changes, which bind to that schema.
    pub(crate) batch: WriteBatch,
    /// The counts of successful operations, and the failures.
    pub(crate) outcome: WriteOutcome,
}

impl NetWrite {
    /// The schema to commit; `None` if no operation succeeded.
    pub(crate) fn schema(&self) -> Option<&NamespaceSchema> {
        let WriteOutcome {
            rows_upserted,
            rows_patched,
            rows_deleted,
            ..
        } = self.outcome;
        rows_upserted
            .or(rows_patched)
            .or(rows_deleted)
            .map(|_| &self.schema)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    /// Never written, deleted or expired.
    Missing,
    SoftDeleted,
    Visible,
}

#[derive(Debug)]
enum Change {
    Upsert(RawAttributes),
    Patch(RawAttributes),
    Delete,
}

struct OperationFolder<'a> {
    validator: Validator<'a>,
    changes: BTreeMap<DocId, (Presence, Change)>,
    now: Timestamp,
}

/// Applies the operations of `write` in order. `find_stored` looks up a document as a one-row batch, hidden or not.
///
/// Errors: `InvalidRequest` for too many operations or an invalid declaration; those of `find_stored`.
pub(crate) fn fold(
    current_schema: &NamespaceSchema,
    write: &WriteBatch,
    now: Timestamp,
    find_stored: impl Fn(&DocId) -> Result<Option<RecordBatch>>,
) -> Result<NetWrite> {
    let operations = write.operations().unwrap_or_default();
    if operations.len() > limits::OPERATIONS_MAX {
        let (max_operations, n_operations) = (limits::OPERATIONS_MAX, operations.len());
        return Err(Error::invalid(format!(
            "`operations`: expected at most {max_operations}, found {n_operations}: split the batch"
        )));
    }
    let mut folder = OperationFolder {
        validator: Validator::new(current_schema, write, now)?,
        changes: BTreeMap::new(),
        now,
    };
    check_prepared(&folder.validator.schema, write)?;
    let (cutoffs, mut outcome) = (Cutoffs::at(current_schema, now), WriteOutcome::default());
    for (index, operation) in operations.iter().enumerate() {
        let is_upsert = operation.kind == OperationKind::Upsert;
        let apply_result =
            match raw::lenient_id(folder.validator.schema.id_kind, &operation.document.id) {
                Ok(id) => {
                    let old_presence = match folder.changes.get(&id) {
                        Some((presence, _)) => *presence,
                        None if is_upsert => Presence::Missing,
                        None => find_stored(&id)?
                            .map_or(Presence::Missing, |row| presence(&row, cutoffs)),
                    };
                    folder.apply(id, operation, old_presence)
                }
                Err(error) if is_upsert => Err(invalid_operation(error)),
                Err(_) => Err(OperationFailure::NotFound),
            };
        let count = match operation.kind {
            OperationKind::Upsert => &mut outcome.rows_upserted,
            OperationKind::Delete => &mut outcome.rows_deleted,
            _ => &mut outcome.rows_patched,
        };
        match apply_result {
            Ok(()) => *count.get_or_insert(0) += 1,
            Err(failure) => outcome.failures.push((index, failure)),
        }
    }
    Ok(folder.finish(outcome))
}

impl OperationFolder<'_> {
    fn apply(
        &mut self,
        id: DocId,
        operation: &DocumentOperation,
        old_presence: Presence,
    ) -> Result<(), OperationFailure> {
        let (new_presence, change) = match (operation.kind, old_presence) {
            (OperationKind::Upsert, _) | (OperationKind::Patch, Presence::Visible) => {
                let is_patch = operation.kind == OperationKind::Patch;
                let attributes = operation.document.attributes.clone();
                let attributes = self
                    .validator
                    .validate(&id, attributes, is_patch)
                    .map_err(invalid_operation)?;
                let new_presence = if has_expired(&attributes, self.now) {
                    Presence::Missing
                } else {
                    Presence::Visible
                };
                (
                    new_presence,
                    if is_patch {
                        Change::Patch(attributes)
                    } else {
                        Change::Upsert(attributes)
                    },
                )
            }
            (_, Presence::Missing) => return Err(OperationFailure::NotFound),
            (OperationKind::Patch, Presence::SoftDeleted) => {
                return Err(OperationFailure::SoftDeleted);
            }
            (OperationKind::Delete, _) => (Presence::Missing, Change::Delete),
            // Repeating these is harmless, so that a client can retry.
            (OperationKind::SoftDelete, Presence::SoftDeleted)
            | (OperationKind::Restore, Presence::Visible) => return Ok(()),
            (OperationKind::SoftDelete, Presence::Visible) => {
                self.validator.schema.ensure_system_attribute(DELETED_AT);
                let now = RawValue::String(self.now.to_rfc3339().into());
                (
                    Presence::SoftDeleted,
                    Change::Patch(vec![(DELETED_AT.into(), now)]),
                )
            }
            (OperationKind::Restore, Presence::SoftDeleted) => (
                Presence::Visible,
                Change::Patch(vec![(DELETED_AT.into(), RawValue::Null)]),
            ),
        };
        match (self.changes.get_mut(&id), change) {
            (
                Some((
                    presence,
                    Change::Upsert(earlier_attributes) | Change::Patch(earlier_attributes),
                )),
                Change::Patch(later_attributes),
            ) => {
                earlier_attributes.retain(|(name, _)| {
                    later_attributes
                        .iter()
                        .all(|(later_name, _)| later_name != name)
                });
                earlier_attributes.extend(later_attributes);
                *presence = new_presence;
            }
            (_, change) => drop(self.changes.insert(id, (new_presence, change))),
        }
        Ok(())
    }

    fn finish(self, outcome: WriteOutcome) -> NetWrite {
        // A write needs one list, even if no operation has changed anything.
        let mut net = DocumentChanges {
            upserts: Some(Vec::new()),
            ..DocumentChanges::default()
        };
        for (id, (_, change)) in self.changes {
            let id = raw::of_id(&id);
            match change {
                Change::Upsert(attributes) => net
                    .upserts
                    .get_or_insert_default()
                    .push(Document { id, attributes }),
                Change::Patch(attributes) => net
                    .patches
                    .get_or_insert_default()
                    .push(Document { id, attributes }),
                Change::Delete => net.deletes.get_or_insert_default().push(id),
            }
        }
        let batch = WriteBatch {
            origin: WriteOrigin::Rewrite,
            embeddings: embeddings_of(&self.validator.schema),
            ..net.into()
        };
        NetWrite {
            schema: self.validator.schema,
            batch,
            outcome,
        }
    }
}

fn presence(row: &RecordBatch, cutoffs: Cutoffs) -> Presence {
    let is_due = |cutoff: Option<Cutoff>| {
        cutoff.is_some_and(|cutoff| rows::due(row, cutoff).next().is_some())
    };
    match (is_due(cutoffs.expired), is_due(cutoffs.soft_deleted)) {
        (true, _) => Presence::Missing,
        (false, true) => Presence::SoftDeleted,
        (false, false) => Presence::Visible,
    }
}

fn has_expired(attributes: &RawAttributes, now: Timestamp) -> bool {
    attributes
        .iter()
        .any(|(name, value)| match (&**name, value) {
            (EXPIRES_AT, RawValue::String(time)) => {
                raw::datetime(time).is_some_and(|time| time <= now)
            }
            _ => false,
        })
}

fn invalid_operation(error: Error) -> OperationFailure {
    OperationFailure::Invalid(error.message().to_owned())
}
