//! The check of a write to a missing namespace, which runs first so that an invalid write creates nothing.

use super::bind::bind;
use super::group::check_level;
use super::operations::fold;
use crate::error::Result;
use crate::namespace::{NodeState, not_found};
use crate::rows;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::types::operation::OperationKind;
use crate::types::quota::Footprint;
use crate::types::{NamespaceName, NamespaceSchema};

/// Whether a write asks for its namespace to be created, or has documents and does not forbid it.
pub(super) fn may_create(batch: &WriteBatch) -> bool {
    let mut operations = batch.operations.iter().flatten();
    let has_documents = !batch.upserts.is_empty()
        || operations.any(|operation| operation.kind == OperationKind::Upsert);
    batch.create_namespace.unwrap_or(has_documents)
}

/// Checks that a write may create its namespace: it is valid, and says so or has documents. Returns the outcome instead if
/// all of its operations fail.
pub(crate) fn check_first_write(
    shared: &NodeState,
    name: &NamespaceName,
    batch: &WriteBatch,
) -> Result<Option<WriteOutcome>> {
    if !may_create(batch) {
        return Err(not_found(name));
    }
    let (empty, now) = (NamespaceSchema::default(), shared.clock.now());
    let format_level = shared.options.format_level;
    let bound_write = if batch.operations.is_none() {
        bind(&empty, batch, now, format_level)?
    } else {
        let net_write = fold(&empty, batch, now, format_level, |_| Ok(None))?;
        match net_write.schema() {
            Some(schema) => bind(schema, &net_write.batch, now, format_level)?,
            None => return Ok(Some(net_write.outcome)),
        }
    };
    let footprint = Footprint {
        rows: bound_write.ids.len() as u64,
        bytes: rows::logical_bytes(&bound_write.rows),
    };
    let quotas = shared.quotas.for_name(name);
    quotas.check_dimensions(&bound_write.schema)?;
    quotas.check_growth(Footprint::default(), footprint)?;
    check_level(&bound_write.schema, format_level).map(|()| None)
}
