//! The check of a write to a missing namespace, which runs first so that an invalid write creates nothing.

use super::bind::bind;
use super::operations::fold;
use crate::error::Result;
use crate::namespace::{NodeState, not_found};
use crate::rows;
use crate::types::operation::OperationKind;
use crate::types::quota::Footprint;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::types::{DocId, IdKind, NamespaceName, NamespaceSchema};

/// Whether a write asks for its namespace to be created, or has documents and does not forbid it.
pub(crate) fn may_create(batch: &WriteBatch) -> bool {
    let mut operations = batch.operations().into_iter().flatten();
    let has_documents = !batch.upserts().is_empty()
        || operations.any(|operation| operation.kind == OperationKind::Upsert);
    batch.create_mode.flag().unwrap_or(has_documents)
}

/// The effect of a valid write to a missing namespace.
#[derive(Debug)]
pub(crate) enum FirstWrite {
    /// A new namespace, with ids of this kind and these documents.
    Creation(Option<IdKind>, Vec<DocId>),
    /// All of its operations fail.
    Failure(WriteOutcome),
}

/// Checks that a write may create its namespace: it is valid, and says so or has documents.
pub(crate) fn check_first_write(
    shared: &NodeState,
    name: &NamespaceName,
    batch: &WriteBatch,
) -> Result<FirstWrite> {
    if !may_create(batch) {
        return Err(not_found(name));
    }
    let (empty, now) = (NamespaceSchema::default(), shared.clock.now());
    if let Some(change) = &batch.position {
        change.check(&Default::default())?;
    }
    let bound_write = if batch.operations().is_none() {
        bind(&empty, batch, now)?
    } else {
        let net_write = fold(&empty, batch, now, |_| Ok(None))?;
        match net_write.schema() {
            Some(schema) => bind(schema, &net_write.batch, now)?,
            None => return Ok(FirstWrite::Failure(net_write.outcome)),
        }
    };
    let footprint = Footprint {
        rows: bound_write.ids.len() as u64,
        bytes: rows::logical_bytes(&bound_write.rows),
    };
    let quotas = shared.quotas.for_name(name);
    quotas.check_dimensions(&bound_write.schema)?;
    quotas.check_growth(Footprint::default(), footprint)?;
    Ok(FirstWrite::Creation(
        bound_write.schema.id_kind,
        bound_write.ids,
    ))
}
