//! Quotas of size and dimension. They are checked against the state that a commit extends, so no race can exceed them.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::error::{Error, Fact, Result};
use crate::lsm::{Tail, TailLookup};
use crate::namespace::{Log, Namespace, SizeBasis};
use crate::read;
use crate::types::quota::{Footprint, Quotas};
use crate::types::{DocId, NamespaceSchema};

/// The quotas of a namespace and its size before a commit.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    pub(super) quotas: Quotas,
    /// The size; 0 unless a quota limits it.
    pub(super) footprint: Footprint,
    /// The ids that the commit may touch and that segments hold.
    pub(super) stored_ids: BTreeSet<DocId>,
}

/// The effect of a write on a namespace's size.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Growth {
    added_rows: u64,
    removed_rows: u64,
    /// Logical bytes written. Replaced versions are subtracted only after the commit.
    bytes: u64,
}

/// Whether an error is the refusal of `max_storage_bytes`. After an upper bound of the size, only the exact one may decide that.
pub(super) fn exceeds_storage(error: &Error) -> bool {
    error.facts().contains(&Fact::Quota("max_storage_bytes"))
}

impl Allowance {
    /// Reads the size, and looks up `ids`, if a quota needs them. Errors: from the readers. Cancel safe.
    pub(super) async fn read(
        namespace: &Arc<Namespace>,
        log: &Log,
        ids: impl FnOnce() -> Result<Vec<DocId>> + Send,
    ) -> Result<Self> {
        Self::read_by(SizeBasis::Exact, namespace, log, ids).await
    }

    /// Like `read`, with a choice of how the bytes are counted.
    pub(super) async fn read_by(
        basis: SizeBasis,
        namespace: &Arc<Namespace>,
        log: &Log,
        ids: impl FnOnce() -> Result<Vec<DocId>> + Send,
    ) -> Result<Self> {
        let quotas = namespace.shared.quotas.for_name(&namespace.name);
        let mut allowance = Self {
            quotas,
            ..Self::default()
        };
        if !quotas.limits_size() {
            return Ok(allowance);
        }
        let view = namespace.view();
        allowance.footprint = namespace.footprint_by(basis, &view).await?;
        if !log.state.segments.is_empty() {
            for ids in ids()?.chunks(read::ids_at_once(&view)) {
                let documents = read::stored_documents(namespace, &view, ids, &[]).await?;
                allowance
                    .stored_ids
                    .extend(ids.iter().filter(|id| documents.contains_key(*id)).cloned());
            }
        }
        Ok(allowance)
    }

    /// Whether a document exists before the commit.
    pub(super) fn exists(&self, tail: &Tail, id: &DocId) -> Result<bool> {
        Ok(match tail.get(id)? {
            TailLookup::Document(_) => true,
            TailLookup::Deleted => false,
            TailLookup::Unknown => self.stored_ids.contains(id),
        })
    }

    /// Checks a write that leaves `schema`, and returns the size after it. Errors: `QuotaExceeded`.
    pub(super) fn admit(
        &self,
        old_footprint: Footprint,
        growth: Growth,
        schema: &NamespaceSchema,
    ) -> Result<Footprint> {
        if growth.bytes > 0 {
            self.quotas.check_dimensions(schema)?;
        }
        let new_footprint = Footprint {
            rows: (old_footprint.rows + growth.added_rows).saturating_sub(growth.removed_rows),
            bytes: old_footprint.bytes + growth.bytes,
        };
        self.quotas
            .check_growth(old_footprint, new_footprint)
            .map(|()| new_footprint)
    }
}

impl Growth {
    pub(super) fn from_bytes(bytes: u64) -> Self {
        Self {
            bytes,
            ..Self::default()
        }
    }

    /// Counts a document by whether it exists before and after the write.
    pub(super) fn count(&mut self, existed_before: bool, exists_after: bool) {
        self.added_rows += u64::from(exists_after && !existed_before);
        self.removed_rows += u64::from(existed_before && !exists_after);
    }
}
