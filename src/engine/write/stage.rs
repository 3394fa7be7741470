//! Stages one request on top of its group: all changes are computed before any is applied.

use std::collections::BTreeSet;

use arrow_array::RecordBatch;

use super::bind::{BoundCondition, BoundPatches, BoundWrite};
use super::gather::{DocumentLookup, FilterMatches, GroupInputs};
use crate::error::allowance;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::{Tail, TailLookup};
use crate::rows;
use crate::types::document::Document;
use crate::types::system::Cutoffs;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::types::{DocId, NamespaceSchema, RowMap, limits};

/// The location of an id's newest version in this group.
#[derive(Debug, Clone, Copy)]
pub(super) enum NewestVersion {
    Row {
        batch: usize,
        row: u32,
    },
    /// `deleter_position`: the number of the request in its group.
    Deleted {
        deleter_position: usize,
    },
}

/// The changes of one request.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) newest_versions: RowMap<DocId, NewestVersion>,
    /// Rows to append to the group's.
    pub(super) batches: Vec<RecordBatch>,
    pub(super) outcome: WriteOutcome,
}

impl Changes {
    /// Checks that a request stores only documents whose texts it has embedded.
    ///
    /// Errors: `Unavailable` with code `schema_changed`, after which the write must be prepared again.
    pub(super) fn check_written_ids(&self, writable_ids: &BTreeSet<DocId>) -> Result<()> {
        if written_ids(&self.newest_versions).is_subset(writable_ids) {
            return Ok(());
        }
        let message = "the documents that the write changes have changed since it was embedded: send it again";
        Err(Error::new(
            ErrorKind::Unavailable,
            Code::SchemaChanged,
            message,
        ))
    }
}

/// The ids whose newest version is a row.
#[allow(clippy::disallowed_methods, reason = "the set is sorted")]
pub(super) fn written_ids(versions: &RowMap<DocId, NewestVersion>) -> BTreeSet<DocId> {
    let rows = versions
        .iter()
        .filter(|(_, version)| matches!(version, NewestVersion::Row { .. }));
    rows.map(|(id, _)| id.clone()).collect()
}

/// The state and the earlier requests of a group, on top of which a request is staged.
pub(super) struct StagingBase<'a> {
    pub(super) tail: &'a Tail,
    pub(super) inputs: &'a GroupInputs,
    pub(super) schema: &'a NamespaceSchema,
    pub(super) batches: &'a [RecordBatch],
    pub(super) newest_versions: &'a RowMap<DocId, NewestVersion>,
    /// The requests so far, including the one that is staged.
    pub(super) n_requests: usize,
}

impl StagingBase<'_> {
    /// The current document of an id: from this group if it changed the id, otherwise from the state.
    pub(super) fn current_document(&self, id: &DocId) -> Result<Option<RecordBatch>> {
        match self.newest_versions.get(id) {
            Some(NewestVersion::Row { batch, row }) => {
                rows::take_rows(&self.batches[*batch], &[*row]).map(Some)
            }
            Some(NewestVersion::Deleted { .. }) => Ok(None),
            None => match (self.tail.get(id)?, self.inputs.find_stored(id)) {
                (TailLookup::Document(document), _)
                | (TailLookup::Unknown, DocumentLookup::Document(document)) => Ok(Some(document)),
                (TailLookup::Unknown, DocumentLookup::OverBudget) => Err(self.too_large_error()),
                _ => Ok(None),
            },
        }
    }

    /// The error for stored documents over the memory budget: either the request alone is too large, or others in its group used
    /// up the budget.
    fn too_large_error(&self) -> Error {
        let max_bytes = self.inputs.max_bytes;
        match self.n_requests {
            1 => Error::new(
                ErrorKind::TooLarge,
                Code::TooLarge,
                format!(
                    "patches and conditions of one write may read at most {max_bytes} bytes of stored documents: send fewer"
                ),
            )
            .with_fact(Fact::MostBytes(max_bytes)),
            _ => Error::unavailable(format!(
                "concurrent writes exhausted the memory budget for stored documents: {max_bytes} bytes"
            ))
            .with_fact(Fact::MostBytes(max_bytes))
            .with_retry_after_ms(100),
        }
    }
}

/// A patch of one document: its id, its row among the patches, the document as the request has it.
type DocumentPatch<'a> = (DocId, u32, Option<&'a Document>);

/// The staging of one request.
pub(super) struct RequestStager<'a> {
    base: StagingBase<'a>,
    bound_write: &'a BoundWrite,
    request: &'a WriteBatch,
    /// The predicates of the documents that count as missing.
    cutoffs: Cutoffs,
    position: usize,
    changes: Changes,
}

impl<'a> RequestStager<'a> {
    pub(super) fn new(
        base: StagingBase<'a>,
        bound_write: &'a BoundWrite,
        request: &'a WriteBatch,
    ) -> Self {
        Self {
            bound_write,
            request: bound_write.normalized.as_deref().unwrap_or(request),
            cutoffs: if request.origin.is_derived() {
                Cutoffs::default()
            } else {
                Cutoffs::at(base.schema, base.inputs.now)
            },
            base,
            position: 0,
            changes: Changes::default(),
        }
    }

    /// Computes the changes. `filter_matches` holds the request's filter matches.
    ///
    /// Filters first, deletes before patches; then operations on ids, which are distinct.
    pub(super) fn run(
        mut self,
        position: usize,
        filter_matches: Option<&FilterMatches>,
    ) -> Result<Changes> {
        self.position = position;
        let (request, bound_write) = (self.request, self.bound_write);
        let outcome = &mut self.changes.outcome;
        outcome.rows_upserted = request.is_upserting().then_some(0);
        outcome.rows_patched = request.is_patching().then_some(0);
        outcome.rows_deleted = request.is_deleting().then_some(0);
        self.apply_filters(filter_matches)?;
        let patches = bound_write
            .patches
            .ids
            .iter()
            .zip(0..)
            .zip(request.patches());
        let patches =
            patches.map(|((id, row), new_document)| (id.clone(), row, Some(new_document)));
        let condition = bound_write.patch_condition.as_ref();
        let patched_rows = self.apply_patches(patches, &bound_write.patches, condition)?;
        let upserted_rows = self.applying_upserts()?;
        let deleted_ids = self.applying_deletes()?;
        // Recorded last, so that no operation on ids sees another's change.
        self.record_patched(patched_rows);
        self.record_upserted(upserted_rows);
        self.record_deleted(deleted_ids);
        Ok(self.changes)
    }

    fn apply_filters(&mut self, filter_matches: Option<&FilterMatches>) -> Result<()> {
        if !self.request.is_by_filter() {
            return Ok(());
        }
        let filter_matches =
            filter_matches.ok_or_else(|| Error::internal("write filters were not evaluated"))?;
        if let Some(error) = &filter_matches.refusal_error {
            return Err(error.duplicate());
        }
        self.changes.outcome.rows_remaining = filter_matches.has_remaining_rows;
        self.record_deleted(filter_matches.deletes.clone());
        let Some((_, patch)) = &self.bound_write.patch_filter else {
            return Ok(());
        };
        let patches = filter_matches
            .patches
            .iter()
            .map(|id| (id.clone(), 0, None));
        let mut patched_rows = self.apply_patches(patches, patch, None)?;
        let edits = self
            .request
            .documents()
            .patch_by_filter
            .iter()
            .flat_map(|patch| &patch.edits);
        if let Some((_, rows)) = &mut patched_rows {
            for (name, edits) in edits {
                // The commit belongs to no request, so the edit needs an allowance of its own.
                let edit =
                    || rows::json_edits::edit_rows(rows, &self.bound_write.schema, name, edits);
                *rows = allowance::within(u64::MAX, edit)??;
            }
        }
        self.record_patched(patched_rows);
        Ok(())
    }

    /// The document of an id as this request sees it.
    fn current_document(&self, id: &DocId) -> Result<Option<RecordBatch>> {
        let document = match self.changes.newest_versions.get(id) {
            Some(NewestVersion::Deleted { .. }) => None,
            Some(NewestVersion::Row { batch, row }) => {
                let own_batch_index = batch.checked_sub(self.base.batches.len());
                let batch = own_batch_index
                    .and_then(|own_batch_index| self.changes.batches.get(own_batch_index));
                let batch = batch
                    .ok_or_else(|| Error::internal("a staged row refers to a missing batch"))?;
                Some(rows::take_rows(batch, &[*row])?)
            }
            None => self.base.current_document(id)?,
        };
        let is_visible = |row: &RecordBatch| {
            self.cutoffs
                .iter()
                .all(|cutoff| rows::due(row, cutoff).next().is_none())
        };
        Ok(document.filter(is_visible))
    }

    fn holds(
        &self,
        condition: Option<&BoundCondition>,
        current_document: &RecordBatch,
        new_document: Option<&Document>,
    ) -> Result<bool> {
        condition.map_or(Ok(true), |condition| {
            condition.holds(current_document, new_document, &self.bound_write.schema)
        })
    }

    /// The rows of an upsert that apply. A missing document is inserted unconditionally.
    fn applying_upserts(&self) -> Result<Vec<u32>> {
        let all_rows = 0..self.bound_write.ids.len() as u32;
        let Some(condition) = &self.bound_write.upsert_condition else {
            return Ok(all_rows.collect());
        };
        let mut applying_rows = Vec::new();
        for (row, id) in all_rows.zip(&self.bound_write.ids) {
            let new_document = self.request.upserts().get(row as usize);
            let does_apply = match self.current_document(id)? {
                None => true,
                Some(current_document) => {
                    condition.holds(&current_document, new_document, &self.bound_write.schema)?
                }
            };
            if does_apply {
                applying_rows.push(row);
            }
        }
        Ok(applying_rows)
    }

    /// The ids of deletes that apply: all without a condition, present or not.
    fn applying_deletes(&self) -> Result<Vec<DocId>> {
        let Some(condition) = &self.bound_write.delete_condition else {
            return Ok(self.bound_write.deletes.clone());
        };
        let mut applying_ids = Vec::new();
        for id in &self.bound_write.deletes {
            if let Some(current_document) = self.current_document(id)?
                && self.holds(Some(condition), &current_document, None)?
            {
                applying_ids.push(id.clone());
            }
        }
        Ok(applying_ids)
    }

    /// Patches the existing documents whose condition holds. Returns whole rows, so that log replay needs no earlier versions.
    fn apply_patches<'p>(
        &self,
        candidates: impl Iterator<Item = DocumentPatch<'p>>,
        patches: &BoundPatches,
        condition: Option<&BoundCondition>,
    ) -> Result<Option<(Vec<DocId>, RecordBatch)>> {
        let (mut ids, mut current_rows, mut patch_rows) = (Vec::new(), Vec::new(), Vec::new());
        for (id, row, new_document) in candidates {
            if let Some(current_document) = self.current_document(&id)?
                && self.holds(condition, &current_document, new_document)?
            {
                ids.push(id);
                current_rows.push(current_document);
                patch_rows.push(row);
            }
        }
        if ids.is_empty() {
            return Ok(None);
        }
        let current_rows = match self.bound_write.casts.as_slice() {
            [] => rows::concat(&current_rows, &self.bound_write.schema)?,
            casts => {
                let current_rows = rows::concat(&current_rows, self.base.schema)?;
                rows::cast(&current_rows, casts, &self.bound_write.schema)?
            }
        };
        let patched_rows =
            rows::overlay(&current_rows, &patches.rows, &patches.given, &patch_rows)?;
        for (row, id) in ids.iter().enumerate() {
            let bytes = rows::row_bytes(&patched_rows, row);
            if bytes > limits::DOCUMENT_BYTES_MAX as u64 {
                return Err(Error::invalid(format!(
                    "document `{id}`: a document has at most {} bytes, found {bytes} after its patch",
                    limits::DOCUMENT_BYTES_MAX
                )));
            }
        }
        Ok(Some((ids, patched_rows)))
    }

    fn record_patched(&mut self, patched: Option<(Vec<DocId>, RecordBatch)>) {
        let Some((ids, patched)) = patched else {
            return;
        };
        let batch = self.push(patched.clone());
        let Changes {
            newest_versions,
            outcome,
            ..
        } = &mut self.changes;
        outcome.rows_patched = Some(outcome.rows_patched.unwrap_or(0) + ids.len() as u64);
        outcome.bytes_written += rows::logical_bytes(&patched);
        for (id, row) in ids.into_iter().zip(0..) {
            if self.request.return_affected_ids {
                outcome.patched_ids.push(id.clone());
            }
            newest_versions.insert(id, NewestVersion::Row { batch, row });
        }
    }

    fn record_upserted(&mut self, applying_rows: Vec<u32>) {
        let batch = self.push(self.bound_write.rows.clone());
        let Changes {
            newest_versions,
            outcome,
            ..
        } = &mut self.changes;
        outcome.rows_upserted = self
            .request
            .is_upserting()
            .then_some(applying_rows.len() as u64);
        newest_versions.reserve(applying_rows.len());
        for row in applying_rows {
            let id = self.bound_write.ids[row as usize].clone();
            outcome.bytes_written += rows::row_bytes(&self.bound_write.rows, row as usize);
            if self.request.return_affected_ids {
                outcome.upserted_ids.push(id.clone());
            }
            newest_versions.insert(id, NewestVersion::Row { batch, row });
        }
    }

    fn record_deleted(&mut self, ids: Vec<DocId>) {
        let request_position = self.position;
        let Changes {
            newest_versions,
            outcome,
            ..
        } = &mut self.changes;
        if let Some(rows_deleted) = &mut outcome.rows_deleted {
            *rows_deleted += ids.len() as u64;
        }
        newest_versions.reserve(ids.len());
        for id in ids {
            if self.request.return_affected_ids {
                outcome.deleted_ids.push(id.clone());
            }
            newest_versions.insert(
                id,
                NewestVersion::Deleted {
                    deleter_position: request_position,
                },
            );
        }
    }

    /// Adds a batch and returns its index within the group.
    fn push(&mut self, batch: RecordBatch) -> usize {
        self.changes.batches.push(batch);
        self.base.batches.len() + self.changes.batches.len() - 1
    }
}
