//! Metrics of write requests and their rows.

use prometheus::{Histogram, IntCounter};

use super::{Registrar, SECONDS_BUCKETS};
use crate::error::Result;
use crate::types::system::Purge;
use crate::types::write::WriteOutcome;

/// Write requests and their rows.
#[derive(Debug)]
pub struct WriteMetrics {
    upserts: IntCounter,
    expired_rows: IntCounter,
    purged_rows: IntCounter,
    deletes: IntCounter,
    upsert_seconds: Histogram,
    rows: [IntCounter; 3],
    batches: [IntCounter; 3],
    operations: [IntCounter; 2],
}

impl WriteMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        let rows = registrar.counters(
            "elacsym_written_rows_total",
            "Rows in acknowledged writes and bulk loads. `operation` is `upsert`, `patch` or `delete`.",
            &["operation"],
        )?;
        let batches = registrar.counters(
            "elacsym_batch_operations_total",
            "Write requests and bulk loads. `result` is `ok`, `refused` (a 4xx error) or `failed` (a 5xx error).",
            &["result"],
        )?;
        let operations = registrar.counters(
            "elacsym_document_operations_total",
            "Individual operations in acknowledged batch requests and in requests for a single document. `result` is `ok` or `failed`.",
            &["result"],
        )?;
        Ok(Self {
            operations: ["ok", "failed"].map(|result| operations.with_label_values(&[result])),
            upserts: registrar.counter(
                "elacsym_upserts_total",
                "Acknowledged write requests that contained upserts.",
            )?,
            deletes: registrar.counter(
                "elacsym_deletes_total",
                "Acknowledged write requests that contained deletes.",
            )?,
            expired_rows: registrar.counter(
                "elacsym_ttl_expired_total",
                "Expired documents that were purged, that is, deleted.",
            )?,
            purged_rows: registrar.counter(
                "elacsym_purged_rows_total",
                "Soft-deleted documents that were purged, that is, deleted.",
            )?,
            upsert_seconds: registrar.histogram(
                "elacsym_upsert_duration_seconds",
                "Time until a write request with upserts was durable.",
                &SECONDS_BUCKETS,
            )?,
            rows: ["upsert", "patch", "delete"]
                .map(|operation| rows.with_label_values(&[operation])),
            batches: ["ok", "refused", "failed"].map(|result| batches.with_label_values(&[result])),
        })
    }

    /// Records an acknowledged write.
    pub fn observe(&self, outcome: &WriteOutcome, seconds: f64) {
        if outcome.rows_upserted.is_some() {
            self.upserts.inc();
            self.upsert_seconds.observe(seconds);
        }
        self.deletes
            .inc_by(u64::from(outcome.rows_deleted.is_some()));
        self.count_rows(outcome);
    }

    /// Counts the operations of an acknowledged batch.
    pub fn count_operations(&self, n_operations: usize, outcome: &WriteOutcome) {
        let ([ok, failed], n_failures) = (&self.operations, outcome.failures.len());
        ok.inc_by(n_operations.saturating_sub(n_failures) as u64);
        failed.inc_by(n_failures as u64);
    }

    /// Counts the documents of a purge.
    pub fn count_purged(&self, purge: Purge, n_rows: u64) {
        match purge {
            Purge::Expired(_) => self.expired_rows.inc_by(n_rows),
            Purge::SoftDeleted => self.purged_rows.inc_by(n_rows),
        }
    }

    /// Counts the rows of a commit.
    pub fn count_rows(&self, outcome: &WriteOutcome) {
        for (counter, rows) in self.rows.iter().zip([
            outcome.rows_upserted,
            outcome.rows_patched,
            outcome.rows_deleted,
        ]) {
            counter.inc_by(rows.unwrap_or(0));
        }
    }

    /// Counts a write request or bulk load by HTTP status.
    pub fn count_batch(&self, status: u16) {
        let [ok, refused, failed] = &self.batches;
        match status {
            ..400 => ok.inc(),
            400..500 => refused.inc(),
            500.. => failed.inc(),
        }
    }
}
