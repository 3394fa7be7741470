//! Purges of expired and soft-deleted documents: on request, ahead of a compaction, and periodically.
//!
//! A purge is an ordinary delete in the log, and merges reclaim the rows. Reasons: `docs/decisions/0011-purges-are-deletes.md`.

use std::sync::Arc;

use crate::boxed;
use crate::error::Result;
use crate::lsm::state::Lifecycle;
use crate::maintain::{self, CompactionReport};
use crate::namespace::{Namespace, WriteRequest};
use crate::types::Timestamp;
use crate::types::system::Purge;
use crate::types::write::{WriteBatch, WriteChanges};
use crate::{read, rows};

/// The `Date` header of a store drops fractions of a second.
const STORE_DATE_RESOLUTION_MS: i64 = 1_000;
/// Purged documents above which maintenance reclaims space without waiting for the next flush.
const RECLAIM_THRESHOLD_ROWS: u64 = 100;

/// Runs the maintenance of one namespace and logs a failure, which the next interval retries.
pub(crate) async fn maintain_or_warn(namespace: &Arc<Namespace>) {
    if !namespace.shared.shutdown.is_triggered()
        && let Err(error) = maintain_hidden(namespace).await
    {
        tracing::warn!(namespace = %namespace.name, error = %error.chain(), "purge failed");
    }
}

/// Purges the documents that are due in one namespace. Makes no request unless its cached view has some.
pub(crate) async fn maintain_hidden(namespace: &Arc<Namespace>) -> Result<()> {
    let settings = namespace.view().state.settings().merging;
    let n_expired = purge_after_grace(namespace).await?;
    let n_soft_deleted = match settings.purge_soft_deleted {
        Some(true) => purge_soft_deleted(namespace, true).await?,
        _ => 0,
    };
    if n_expired + n_soft_deleted > 0 {
        tracing::info!(namespace = %namespace.name, expired = n_expired, soft_deleted = n_soft_deleted, "documents purged");
    }
    if n_expired + n_soft_deleted > RECLAIM_THRESHOLD_ROWS
        && namespace.shared.works_in_background()
        && namespace.shared.options.compaction.of(&settings).enabled
    {
        let handle = Arc::clone(namespace);
        namespace.shared.tasks.spawn(async move {
            if let Err(error) = reclaim(&handle).await {
                tracing::warn!(namespace = %handle.name, error = %error.chain(), "cannot reclaim purged rows");
            }
        });
    }
    Ok(())
}

/// Flushes, which starts the due merges, and compacts fully if enough of the whole namespace is deleted.
async fn reclaim(namespace: &Arc<Namespace>) -> Result<()> {
    maintain::flush(namespace).await?;
    let state = Arc::clone(&namespace.view().state);
    let total_rows: u64 = state.segments.iter().map(|segment| segment.rows).sum();
    let n_deleted: u64 = state
        .segments
        .iter()
        .map(|segment| segment.deletions.rows)
        .sum();
    if 100 * n_deleted >= namespace.compaction_policy(&state).dead_percent * total_rows {
        maintain::compact(namespace, false).await?;
    }
    Ok(())
}

/// The options of a requested compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionOptions {
    /// Whether to run only the purges and merges that are due.
    pub if_needed: bool,
    /// Whether to purge soft-deleted documents, also if the namespace's settings keep them.
    pub purge_soft_deleted: bool,
}

/// Runs a requested compaction, with the purges that precede it.
pub(crate) async fn purge_and_compact(
    namespace: &Arc<Namespace>,
    options: CompactionOptions,
) -> Result<CompactionReport> {
    let if_needed = options.if_needed;
    let settings = namespace.current_view().await?.state.settings().merging;
    let n_expired = purge_after_grace(namespace).await?;
    let n_soft_deleted = if options.purge_soft_deleted || settings.purge_soft_deleted == Some(true)
    {
        purge_soft_deleted(namespace, if_needed).await?
    } else {
        0
    };
    let mut report = maintain::compact(namespace, if_needed && n_soft_deleted == 0).await?;
    report.purged_rows = n_expired + n_soft_deleted;
    report.reason = report
        .reason
        .or((report.purged_rows > 0).then_some("purged"));
    Ok(report)
}

async fn purge_after_grace(namespace: &Arc<Namespace>) -> Result<u64> {
    let grace_ms = namespace.shared.options.expiry_grace_ms;
    let expired_until = Timestamp(
        namespace
            .shared
            .clock
            .now()
            .0
            .saturating_sub_unsigned(grace_ms),
    );
    if !may_purge(namespace, Purge::Expired(expired_until)) {
        return Ok(0);
    }
    purge_expired(namespace, grace_ms).await
}

/// Purges the documents that expired `grace_ms` ago by both this node's clock and the store's.
pub(crate) async fn purge_expired(namespace: &Arc<Namespace>, grace_ms: u64) -> Result<u64> {
    let shared = &namespace.shared;
    let store_ms = shared
        .store_time_or_own()
        .await?
        .0
        .saturating_add(STORE_DATE_RESOLUTION_MS);
    let now = shared.clock.now().0.min(store_ms);
    purge(
        namespace,
        Purge::Expired(Timestamp(now.saturating_sub_unsigned(grace_ms))),
    )
    .await
}

/// Purges all soft-deleted documents; with `if_needed`, only if their number or their share reaches its threshold.
async fn purge_soft_deleted(namespace: &Arc<Namespace>, if_needed: bool) -> Result<u64> {
    if !may_purge(namespace, Purge::SoftDeleted) {
        return Ok(0);
    }
    if if_needed {
        let counts = read::count_rows(namespace).await?;
        let (policy, n_hidden) = (
            namespace.compaction_policy(&counts.view.state),
            counts.soft_deleted,
        );
        if n_hidden < policy.dead_rows
            && 100 * n_hidden < policy.dead_percent * (n_hidden + counts.visible())
        {
            return Ok(0);
        }
    }
    purge(namespace, Purge::SoftDeleted).await
}

/// Whether the cached view is writable and may hold such documents.
fn may_purge(namespace: &Namespace, purge: Purge) -> bool {
    let view = namespace.view();
    let is_writable = view.state.life == Lifecycle::Live && !view.state.settings().read_only;
    let Some(cutoff) = purge.cutoff(&view.schema).filter(|_| is_writable) else {
        return false;
    };
    let mut earliest_times = view
        .state
        .segments
        .iter()
        .filter_map(|segment| segment.stats.earliest(cutoff.attr));
    earliest_times.any(|time| time <= cutoff.until)
        || view
            .tail
            .chunks
            .iter()
            .any(|chunk| rows::due(chunk.rows(), cutoff).next().is_some())
}

#[boxed]
async fn purge(namespace: &Arc<Namespace>, purge: Purge) -> Result<u64> {
    let batch = Arc::new(WriteBatch::new(WriteChanges::Purge(purge)));
    let (request, mut n_purged) = (WriteRequest { batch, key: None }, 0);
    loop {
        let outcome = super::write(namespace, request.clone()).await?;
        let n_rows = outcome.rows_deleted.unwrap_or(0);
        namespace.shared.metrics.write.count_purged(purge, n_rows);
        n_purged += n_rows;
        if !outcome.rows_remaining {
            return Ok(n_purged);
        }
        // Without a flush, the next round would read the same rows again.
        let handle = Arc::clone(namespace);
        namespace
            .shared
            .run_detached(async move { maintain::flush(&handle).await })
            .await?;
    }
}
