//! The source of quotas for commits, branches, copies, restores, snapshots and backups.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use super::tokens::{TokenBuckets, TokenShare};
use crate::error::Result;
use crate::lsm::{Checkpoint, Segment};
use crate::models::TokenQuota;
use crate::types::lock::{Mutex, RwLock};
use crate::types::quota::{Footprint, Quotas, ServerCount, dimensions, exceeded};
use crate::types::{Clock, NamespaceName, NamespaceSchema, limits};

/// The multiple of `max_storage_bytes` that the snapshots of a name may hold, and its backups again.
const HISTORY_QUOTA_FACTOR: u64 = 2;

/// A provider of quotas. The engine enforces those of size, dimension and tokens.
pub trait QuotaSource: Debug + Send + Sync {
    /// The current quotas of a name. Called for every commit, so it must not block.
    fn quotas(&self, name: &NamespaceName) -> Quotas;

    /// The servers that divide a quota of tokens. Must not block.
    fn servers(&self) -> ServerCount {
        ServerCount::Fixed(1)
    }
}

/// The engine's source of quotas; without one, nothing is limited.
#[derive(Debug, Default)]
pub(crate) struct NodeQuotas {
    source: RwLock<Option<Arc<dyn QuotaSource>>>,
    token_buckets: Arc<Mutex<TokenBuckets>>,
}

impl NodeQuotas {
    pub(crate) fn set(&self, source: Arc<dyn QuotaSource>) {
        *self.source.write() = Some(source);
    }

    pub(crate) fn for_name(&self, name: &NamespaceName) -> Quotas {
        self.source
            .read()
            .as_ref()
            .map(|source| source.quotas(name))
            .unwrap_or_default()
    }

    /// This server's share of a name's quota of tokens, if it has one. `n_sharing` tells how many of the running servers serve it.
    pub(crate) fn tokens(
        &self,
        name: &NamespaceName,
        clock: &Arc<dyn Clock>,
        n_sharing: impl FnOnce(u64) -> u64,
    ) -> Option<Box<dyn TokenQuota>> {
        let source = self.source.read().clone()?;
        Some(Box::new(TokenShare {
            limit: source.quotas(name).max_tokens_per_hour?,
            n_servers: match source.servers() {
                ServerCount::Fixed(n_servers) => n_servers,
                ServerCount::Running(n_servers) => n_sharing(n_servers),
            },
            buckets: Arc::clone(&self.token_buckets),
            clock: Arc::clone(clock),
            name: name.clone(),
        }))
    }

    /// Checks that documents of this schema and size may become the contents of a name. Errors: `QuotaExceeded`.
    pub(crate) fn check(
        &self,
        name: &NamespaceName,
        contents: (&NamespaceSchema, Footprint),
    ) -> Result<()> {
        self.check_replacement(
            name,
            (&NamespaceSchema::default(), Footprint::default()),
            contents,
        )
    }

    /// Checks that they may replace contents that may be above the quotas already. Errors: `QuotaExceeded`.
    pub(crate) fn check_replacement(
        &self,
        name: &NamespaceName,
        (old_schema, before): (&NamespaceSchema, Footprint),
        (new_schema, after): (&NamespaceSchema, Footprint),
    ) -> Result<()> {
        let mut quotas = self.for_name(name);
        let old_dims = dimensions(old_schema).map(|(_, dims)| u64::from(dims));
        quotas.max_dimension = quotas
            .max_dimension
            .map(|limit| old_dims.fold(limit, u64::max));
        quotas.check_dimensions(new_schema)?;
        quotas.check_growth(before, after)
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
