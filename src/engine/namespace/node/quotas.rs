//! The source of quotas for commits, branches, copies and restores.

use std::fmt::Debug;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::error::Result;
use crate::lsm::Checkpoint;
use crate::types::NamespaceName;
use crate::types::quota::{Footprint, Quotas};

/// A provider of quotas. The engine enforces those of size and dimension.
pub trait QuotaSource: Debug + Send + Sync {
    /// The current quotas of a name. Called for every commit, so it must not block.
    fn quotas(&self, name: &NamespaceName) -> Quotas;
}

/// The engine's source of quotas; without one, nothing is limited.
#[derive(Debug, Default)]
pub(crate) struct NodeQuotas(RwLock<Option<Arc<dyn QuotaSource>>>);

impl NodeQuotas {
    pub(crate) fn set(&self, source: Arc<dyn QuotaSource>) {
        *self.0.write() = Some(source);
    }

    pub(crate) fn of(&self, name: &NamespaceName) -> Quotas {
        self.0
            .read()
            .as_ref()
            .map(|source| source.quotas(name))
            .unwrap_or_default()
    }

    /// Checks that a checkpoint may become the contents of a name. Errors: `QuotaExceeded`.
    pub(crate) fn check(&self, name: &NamespaceName, checkpoint: &Checkpoint) -> Result<()> {
        let quotas = self.of(name);
        let footprint = Footprint {
            rows: checkpoint.rows(),
            bytes: checkpoint
                .segments
                .iter()
                .map(|segment| segment.live_bytes())
                .sum(),
        };
        quotas.check_dimensions(&checkpoint.schema)?;
        quotas.check_growth(Footprint::default(), footprint)
    }
}
