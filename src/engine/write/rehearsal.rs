//! Evaluates a write as its commit would, without committing it, so that no model is paid for what would be refused or ignored.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::gather::gather;
use super::group::{Disposition, Draft};
use super::quota::exceeds_storage;
use crate::boxed;
use crate::error::Result;
use crate::namespace::{GrowthPermit, Log, Namespace, SizeBasis, WriteRequest, is_missing};
use crate::rows::raw;
use crate::runtime::CpuShare;
use crate::types::document::RawValue;
use crate::types::{DocId, IdKind};

/// The documents that a write would store.
#[derive(Debug, Default)]
pub(crate) struct Rehearsal {
    pub(super) id_kind: Option<IdKind>,
    pub(super) ids: BTreeSet<DocId>,
}

impl Rehearsal {
    /// Whether it stores the document with this id; without an id, whether it stores any.
    pub(super) fn writes(&self, id: Option<&RawValue>) -> bool {
        match id {
            Some(id) => raw::lenient_id(self.id_kind, id).is_ok_and(|id| self.ids.contains(&id)),
            None => !self.ids.is_empty(),
        }
    }
}

/// Evaluates a request against the newest known state; `None` if a compaction has replaced a segment of it.
///
/// Errors: as a write that changed nothing. Cancel safe.
#[boxed]
pub(crate) async fn rehearse(
    namespace: &Arc<Namespace>,
    request: WriteRequest,
    memory: GrowthPermit,
) -> Result<Option<Rehearsal>> {
    let handle = Arc::clone(namespace);
    let work = async move {
        let _memory = memory;
        match evaluate(&handle, &request, SizeBasis::UpperBound).await {
            Err(error) if exceeds_storage(&error) => {
                evaluate(&handle, &request, SizeBasis::Exact).await
            }
            outcome => outcome,
        }
    };
    // A log that is lent to the compute pool would be lost with its borrower.
    match namespace.shared.run_detached(CpuShare::inherit(work)).await {
        Err(error) if is_missing(&error) => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[boxed]
async fn evaluate(
    namespace: &Arc<Namespace>,
    request: &WriteRequest,
    basis: SizeBasis,
) -> Result<Rehearsal> {
    let mut guard = namespace.lock_log().await;
    let log = guard.get_live().await?;
    let mut inputs = gather(namespace, log, std::slice::from_ref(request), basis).await?;
    let request = request.clone();
    let work = move |log: &mut Log| {
        let bound_write = inputs.bound_write.take();
        let mut draft = Draft::new(&log.state, &log.tail, &inputs, bound_write);
        if let Disposition::Refused(error) = draft.add(&request) {
            return Err(error);
        }
        Ok(Rehearsal {
            id_kind: draft.schema().id_kind,
            ids: draft.written_ids(),
        })
    };
    guard.compute(work).await?
}
