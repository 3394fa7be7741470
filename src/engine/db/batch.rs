//! Operations on single documents, alone or in a batch.

use super::document::{Document, Literal, document_bytes};
use super::handle::Namespace;
use super::validate::check_range;
use super::write::Write;
use crate::error::Result;
use crate::types::limits;
use crate::types::operation::{DocumentOperation, OperationKind};
use crate::types::write::{WriteBatch, WriteChanges, WriteOutcome};

/// A step of [`Namespace::batch`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Operation(DocumentOperation);

impl Operation {
    /// Inserts a document, or replaces it in full.
    pub fn upsert(document: impl Into<Document>) -> Self {
        Self::new(OperationKind::Upsert, document.into())
    }

    /// Works like [`Namespace::update`].
    pub fn update(patch: impl Into<Document>) -> Self {
        Self::new(OperationKind::Patch, patch.into())
    }

    /// Works like [`Namespace::remove`].
    pub fn remove(id: impl Into<Literal>) -> Self {
        Self::new(OperationKind::Delete, Document::new(id))
    }

    /// Works like [`Namespace::soft_delete`].
    pub fn soft_delete(id: impl Into<Literal>) -> Self {
        Self::new(OperationKind::SoftDelete, Document::new(id))
    }

    /// Works like [`Namespace::restore`].
    pub fn restore(id: impl Into<Literal>) -> Self {
        Self::new(OperationKind::Restore, Document::new(id))
    }

    fn new(kind: OperationKind, Document(document): Document) -> Self {
        Self(DocumentOperation { kind, document })
    }
}

impl Namespace {
    /// Applies up to 50,000 operations in order, and commits them together. Each may fail alone: the outcome's `failures` lists
    /// those by position.
    pub async fn batch(
        &self,
        operations: impl IntoIterator<Item = Operation>,
    ) -> Result<WriteOutcome> {
        let (engine, name) = self.target()?;
        let operations: Vec<_> = operations
            .into_iter()
            .map(|operation| operation.0)
            .collect();
        let bytes = operations
            .iter()
            .map(|operation| document_bytes(&operation.document))
            .sum();
        check_range(
            "bytes of a batch",
            0..=limits::REQUEST_BODY_BYTES_MAX,
            bytes,
        )?;
        let batch = WriteBatch {
            bytes,
            changes: WriteChanges::Operations(operations),
            ..Write::new().into_batch()?
        };
        self.guarded(engine.write(&name, batch, None)).await
    }

    /// Sets attributes of a document, including vectors. Errors: `NotFound` if it does not exist or is hidden.
    pub async fn update(&self, patch: impl Into<Document>) -> Result<()> {
        self.apply(Operation::update(patch)).await
    }

    /// Deletes a document, like [`Write::delete`]. Errors: `NotFound` if it does not exist.
    pub async fn remove(&self, id: impl Into<Literal>) -> Result<()> {
        self.apply(Operation::remove(id)).await
    }

    /// Hides a document until [`restore`](Self::restore) or [`compact`](Self::compact). Errors: `NotFound` if it does not exist.
    pub async fn soft_delete(&self, id: impl Into<Literal>) -> Result<()> {
        self.apply(Operation::soft_delete(id)).await
    }

    /// Undoes a soft delete. Errors: `NotFound` once the document is purged.
    pub async fn restore(&self, id: impl Into<Literal>) -> Result<()> {
        self.apply(Operation::restore(id)).await
    }

    async fn apply(&self, operation: Operation) -> Result<()> {
        let (kind, id) = (operation.0.kind, operation.0.document.id.clone());
        match self.batch([operation]).await?.failures.pop() {
            Some((_, failure)) => Err(failure.into_error(kind, id)),
            None => Ok(()),
        }
    }
}
