//! An aggregation and its partial results, as they travel between servers.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::accumulator::Accumulator;
use super::{BoundTotals, Totals};
use crate::error::{Error, Result};
use crate::query::request::Aggregate;
use crate::types::NamespaceSchema;

/// An aggregation that another server can bind to the same plan.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnboundTotals {
    request: Aggregate,
    limit: usize,
}

impl UnboundTotals {
    /// Describes a plan.
    pub fn new(plan: &BoundTotals) -> Self {
        Self {
            request: plan.request.clone(),
            limit: plan.limit,
        }
    }

    /// Binds it. Errors: as [`BoundTotals::bind`].
    pub fn bind(&self, schema: &NamespaceSchema) -> Result<BoundTotals> {
        Ok(BoundTotals::bind(&self.request, schema)?.with_limit(self.limit))
    }
}

/// The groups of some rows, without their plan.
#[derive(Debug, Serialize, Deserialize)]
pub struct PartialTotals(Vec<(Arc<[u8]>, Vec<Accumulator>)>);

impl Totals {
    /// Copies the groups so far.
    pub fn to_partial(&self) -> PartialTotals {
        PartialTotals(
            self.groups
                .iter()
                .map(|(key, group)| (Arc::clone(key), group.to_vec()))
                .collect(),
        )
    }

    /// Merges the groups of other rows. Errors: as `merge`; `Internal` if they belong to another plan.
    pub fn merge_partial(&mut self, partial: PartialTotals) -> Result<()> {
        let mut other = Self::new(Arc::clone(&self.plan));
        for (key, group) in partial.0 {
            if group.len() != self.plan.folds.len() {
                return Err(Error::internal(format!(
                    "a shard's group: expected {} aggregates, found {}",
                    self.plan.folds.len(),
                    group.len()
                )));
            }
            other.groups.insert(key, group.into_iter());
        }
        self.merge(other)
    }
}
