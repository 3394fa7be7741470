//! Widens `int` attributes to `float` for writers that have no schema of their own: imports and records.
//!
//! A widening is an ordinary schema change, committed ahead of the documents that need it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::bind::BoundWrite;
use super::bulk::BulkLoad;
use super::embed::bind_draft;
use super::numbers::{fractional_paths, inexact_integers};
use super::widen;
use super::writer::Writer;
use crate::boxed;
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::namespace::IdempotencyKey;
use crate::types::document::SchemaSpec;
use crate::types::operation::OperationKind;
use crate::types::write::WriteBatch;
use crate::types::{NamespaceName, NamespaceSchema, limits};

impl Writer {
    /// Widens the `int` attributes to which the valid operations of `batch` give fractions. If that is impossible, those
    /// operations will fail.
    ///
    /// Errors and cancel safety: as `write`, except for `InvalidRequest`.
    #[boxed]
    pub async fn widen_for(&self, name: &NamespaceName, batch: &WriteBatch) -> Result<()> {
        let operations = || batch.operations().into_iter().flatten();
        let paths: BTreeSet<String> = operations()
            .flat_map(|operation| fractional_paths(&operation.document))
            .collect();
        if paths.is_empty() || operations().count() > limits::OPERATIONS_MAX {
            return Ok(());
        }
        let Some(namespace) = self.catalog.find(name).await? else {
            return Ok(());
        };
        let mut view = namespace.view();
        // Another server may have added the attribute.
        if paths.iter().any(|path| view.schema.get(path).is_none()) {
            view = namespace.current_view().await?;
        }
        let (mut spec, now) = (SchemaSpec::default(), self.shared.clock.now());
        for operation in operations() {
            let is_patch = operation.kind == OperationKind::Patch;
            let widening =
                widen::required_change(&view.schema, batch, &operation.document, is_patch, now);
            spec.attributes.extend(widening.attributes);
        }
        if !spec.attributes.is_empty() {
            for path in operations().flat_map(|operation| inexact_integers(&operation.document)) {
                spec.attributes.remove(&path);
            }
        }
        if spec.attributes.is_empty() {
            return Ok(());
        }
        match self.write_here(name, schema_change(spec, batch)).await {
            Err(error) if error.kind() != ErrorKind::InvalidRequest => Err(error),
            _ => Ok(()),
        }
    }
}

fn schema_change(spec: SchemaSpec, cause: &WriteBatch) -> WriteBatch {
    WriteBatch {
        schema: Some(spec),
        author: cause.author.clone(),
        ..WriteBatch::default()
    }
}

/// The widenings of one bulk load.
#[derive(Debug, Clone)]
pub struct Widener {
    writer: Writer,
    name: NamespaceName,
    /// Attributes that keep their type: the load declared it, or their widening was refused.
    fixed_attributes: BTreeSet<String>,
    widened_attributes: BTreeSet<String>,
}

impl Widener {
    /// Begins for a load whose user made these declarations.
    pub fn new(writer: &Writer, name: &NamespaceName, declarations: &SchemaSpec) -> Self {
        Self {
            writer: writer.clone(),
            name: name.clone(),
            fixed_attributes: declarations.attributes.keys().cloned().collect(),
            widened_attributes: BTreeSet::new(),
        }
    }

    /// A note for the user on each attribute that was widened.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        let note = |name| format!("`{name}` was widened from int to float, as it has fractions");
        self.widened_attributes.iter().map(note)
    }

    /// Writes a batch to `load`, after the widenings that it needs. Errors and cancellation: as [`BulkLoad::write`].
    #[boxed]
    pub async fn write(
        &mut self,
        load: &mut BulkLoad,
        batch: &Arc<WriteBatch>,
        key: Option<IdempotencyKey>,
    ) -> Result<()> {
        loop {
            self.check_exact(batch)?;
            let Err(refusal) = load.write(batch, key).await else {
                return Ok(());
            };
            let view = self.writer.catalog.get(&self.name).map(|open| open.view());
            let Some((row, spec)) =
                view.and_then(|view| self.widening_for(&view.schema, batch, &refusal))
            else {
                return Err(refusal);
            };
            load.flush().await?;
            let names: Vec<String> = spec.attributes.keys().cloned().collect();
            let change = schema_change(spec, batch);
            match self.writer.write_here(&self.name, change).await {
                Ok(_) => self.widened_attributes.extend(names),
                Err(error) if error.kind() == ErrorKind::InvalidRequest => {
                    self.fixed_attributes.extend(names);
                    return Err(upsert_error(row, error.message()));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Validates a batch for a dry run, and widens `schema` as [`Self::write`] would. Stored values are not checked.
    ///
    /// Calls no model. Errors: `InvalidRequest`.
    pub fn dry_run(
        &mut self,
        schema: &mut NamespaceSchema,
        batch: &WriteBatch,
    ) -> Result<BoundWrite> {
        loop {
            self.check_exact(batch)?;
            let refusal = match bind_draft(&self.writer.shared, &self.name, schema, batch) {
                Ok(bound) => return Ok(bound),
                Err(refusal) => refusal,
            };
            let (_, spec) = self.widening_for(schema, batch, &refusal).ok_or(refusal)?;
            *schema = widen::apply_change(schema, &spec);
            self.widened_attributes.extend(spec.attributes.into_keys());
        }
    }

    /// The row of an error, and the schema change that would admit it.
    fn widening_for(
        &self,
        schema: &NamespaceSchema,
        batch: &WriteBatch,
        refusal: &Error,
    ) -> Option<(usize, SchemaSpec)> {
        let (row, now) = (refusal.row()?, self.writer.shared.clock.now());
        let document = batch.upserts().get(row)?;
        let spec = widen::required_change(schema, batch, document, false, now);
        let may_widen =
            |name| !self.fixed_attributes.contains(name) && !self.widened_attributes.contains(name);
        (!spec.attributes.is_empty() && spec.attributes.keys().all(may_widen))
            .then_some((row, spec))
    }

    /// Refuses an integer that would have been stored exactly without the widening.
    fn check_exact(&self, batch: &WriteBatch) -> Result<()> {
        if self.widened_attributes.is_empty() {
            return Ok(());
        }
        for (row, document) in batch.upserts().iter().enumerate() {
            if let Some(name) = inexact_integers(document)
                .intersection(&self.widened_attributes)
                .next()
            {
                let message = format!(
                    "attribute `{name}`: expected integers up to 2^53, as it also has fractions, found a \
                     larger one: declare it as `string`, or as `float` to round"
                );
                return Err(upsert_error(row, &message));
            }
        }
        Ok(())
    }
}

fn upsert_error(row: usize, problem: &str) -> Error {
    Error::invalid(format!("upsert row {row}: {problem}"))
        .with_fact(Fact::Row(row))
        .with_fact(Fact::UPSERTS)
}
