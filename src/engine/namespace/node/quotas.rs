//! The source of quotas for commits, branches, copies, restores, snapshots and backups.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::error::Result;
use crate::lsm::{Checkpoint, Segment};
use crate::types::quota::{Footprint, Quotas, exceeded};
use crate::types::{AttributeType, NamespaceName, NamespaceSchema, limits};

/// The multiple of `max_storage_bytes` that the snapshots of a name may hold, and its backups again.
const HISTORY_QUOTA_FACTOR: u64 = 2;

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

    pub(crate) fn for_name(&self, name: &NamespaceName) -> Quotas {
        self.0
            .read()
            .as_ref()
            .map(|source| source.quotas(name))
            .unwrap_or_default()
    }

    /// Checks that a checkpoint may become the contents of a name. Errors: `QuotaExceeded`.
    pub(crate) fn check(&self, name: &NamespaceName, checkpoint: &Checkpoint) -> Result<()> {
        let quotas = self.for_name(name);
        quotas.check_dimensions(&checkpoint.schema)?;
        quotas.check_growth(Footprint::default(), checkpoint_footprint(checkpoint))
    }

    /// Checks that a checkpoint may replace contents that may be above the quotas already. Errors: `QuotaExceeded`.
    pub(crate) fn check_replacement(
        &self,
        name: &NamespaceName,
        (schema, before): (&NamespaceSchema, Footprint),
        checkpoint: &Checkpoint,
    ) -> Result<()> {
        let mut quotas = self.for_name(name);
        for attribute in schema.attributes.values() {
            if let AttributeType::Vector { dims, .. } = attribute.kind {
                quotas.max_dimension = quotas
                    .max_dimension
                    .map(|max_dims| max_dims.max(dims.into()));
            }
        }
        quotas.check_dimensions(&checkpoint.schema)?;
        quotas.check_growth(before, checkpoint_footprint(checkpoint))
    }

    /// The unused budget of a name for its snapshots, or for its backups; `None` if it is unlimited.
    pub(crate) fn history_budget(&self, name: &NamespaceName) -> Option<HistoryBudget> {
        Some(HistoryBudget {
            bytes_max: self
                .for_name(name)
                .max_storage_bytes?
                .saturating_mul(HISTORY_QUOTA_FACTOR),
            files: BTreeMap::new(),
            n_holders: 0,
        })
    }
}

fn checkpoint_footprint(checkpoint: &Checkpoint) -> Footprint {
    let segments = checkpoint.segments.iter();
    Footprint {
        rows: checkpoint.rows(),
        bytes: segments.map(|segment| segment.live_bytes()).sum(),
    }
}

/// The segments that the snapshots of a name hold, or its backups, and the limit on them.
#[derive(Debug, Clone)]
pub(crate) struct HistoryBudget {
    bytes_max: u64,
    /// The logical bytes of each Parquet file, deleted rows included. A shared file counts once.
    files: BTreeMap<String, u64>,
    n_holders: usize,
}

impl HistoryBudget {
    /// Counts the segments of a snapshot or backup.
    pub(crate) fn add(&mut self, segments: &[Arc<Segment>]) {
        self.n_holders += 1;
        for segment in segments {
            self.files
                .insert(segment.parquet.path.clone(), segment.logical_bytes);
        }
    }

    /// Checks one more of the `holders`. The first always fits, and so do shared files. Errors: `QuotaExceeded`.
    pub(crate) fn admit(mut self, holders: &str, checkpoint: &Checkpoint) -> Result<()> {
        let bytes_before: u64 = self.files.values().sum();
        self.add(&checkpoint.segments);
        let bytes_after: u64 = self.files.values().sum();
        let usage = if self.n_holders > limits::SNAPSHOTS_MAX {
            format!("{} / {} {holders}", self.n_holders, limits::SNAPSHOTS_MAX)
        } else if bytes_before > 0 && bytes_after > self.bytes_max.max(bytes_before) {
            format!("{bytes_after} / {} bytes in {holders}", self.bytes_max)
        } else {
            return Ok(());
        };
        Err(exceeded(
            "max_storage_bytes",
            format!("Storage quota exceeded: {usage}; delete older ones"),
        ))
    }
}
