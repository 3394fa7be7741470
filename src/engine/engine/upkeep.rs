//! Calls that bring a namespace into shape now, instead of when that is due.

use super::{Engine, Report};
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Error, Result};
use crate::maintain::{self, CompactionReport, FlushOutcome};
use crate::namespace::WarmProgress;
use crate::types::NamespaceName;
use crate::write::expiry::{self, CompactionOptions};

impl Engine {
    /// Flushes all writes acknowledged before this call and waits for completion.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; no documents are lost. Cancel safe: a started flush continues.
    #[boxed]
    pub async fn flush(&self, name: &NamespaceName) -> Result<FlushOutcome> {
        let flush = |namespace| async move { maintain::flush(&namespace).await };
        self.catalog.with_namespace(name, flush).await
    }

    /// Merges segments, removes deleted rows and waits for completion. With `if_needed`, runs only due merges; otherwise
    /// fully compacts all writes acknowledged before this call. Soft-deleted documents stay, unless the namespace's settings
    /// purge them.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; `Corrupted` naming the object; no documents are lost. Cancel
    /// safe: a started merge continues.
    #[boxed]
    pub async fn compact(&self, name: &NamespaceName, if_needed: bool) -> Result<CompactionReport> {
        let options = CompactionOptions {
            if_needed,
            purge_soft_deleted: false,
        };
        self.compact_with(name, options).await
    }

    /// Like [`Self::compact`], with all options.
    #[boxed]
    pub async fn compact_with(
        &self,
        name: &NamespaceName,
        options: CompactionOptions,
    ) -> Result<CompactionReport> {
        let operation = self.operations().begin_compaction(name, options).await?;
        match &operation.ended().await.outcome {
            Ok(Report::Compaction(report)) => Ok(report.clone()),
            Ok(other) => Err(Error::internal(format!(
                "a compaction ended with {other:?}"
            ))),
            Err(error) => Err(error.duplicate()),
        }
    }

    /// Starts loading a namespace's files into the cache, as far as they fit, and reports progress. Returns once the newest
    /// state is in memory. Call it again to poll.
    ///
    /// Errors: `NotFound`, `Unavailable`. Cancel safe: a started pass continues.
    #[boxed]
    pub async fn warm(&self, name: &NamespaceName) -> Result<WarmProgress> {
        // Check that the namespace exists, and open it.
        self.describe(name).await?;
        let namespace = self.catalog.require(name).await?;
        Ok(self.fleet().warm_everywhere(&namespace))
    }

    /// Purges the expired documents and returns their number. Errors and cancel safety: as `write`.
    #[boxed]
    pub async fn expire(&self, name: &NamespaceName) -> Result<u64> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let count = expiry::purge_expired(&namespace, 0).await;
            Attempt::from_outcome(namespace, self.shared.inspect_damage(count))
        };
        self.catalog.retry(name, attempt).await
    }
}
