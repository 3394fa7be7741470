//! Compaction metrics.

use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge};

use super::{Registrar, SECONDS_BUCKETS};
use crate::error::Result;

/// Buckets for segments per namespace.
const SEGMENT_BUCKETS: [f64; 10] = [1.0, 2.0, 4.0, 8.0, 12.0, 16.0, 24.0, 48.0, 96.0, 192.0];

/// Merges of segments.
#[derive(Debug, Clone)]
pub struct CompactionMetrics {
    attempts: IntCounterVec,
    /// Merges that were committed.
    pub merges_total: IntCounter,
    /// Failed or discarded merges; their inputs are unchanged.
    pub failures_total: IntCounter,
    /// Document bytes read by merges.
    pub read_bytes_total: IntCounter,
    /// Bytes written by merges.
    pub written_bytes_total: IntCounter,
    /// Duration of successful merges.
    pub seconds: Histogram,
    /// Logical bytes awaiting compaction in open namespaces.
    pub debt_bytes: IntGauge,
    /// Segments per namespace, sampled at each flush or merge on this node.
    pub segments: Histogram,
}

impl CompactionMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            attempts: registrar.counters(
                "elacsym_compactions_total",
                "Compactions, by reason and result. `trigger` is `similar_sizes` (enough segments of similar size), `many_segments` (too \
                 many small segments), `deleted_rows` (many deleted or replaced documents), `many_reads` (many queries without a write) \
                 or `asked` (on request). `result` is `ok` or `failed`.",
                &["trigger", "result"],
            )?,
            merges_total: registrar.counter(
                "elacsym_compaction_merges_total",
                "Compactions that were completed.",
            )?,
            failures_total: registrar.counter(
                "elacsym_compaction_failures_total",
                "Compactions that failed or were discarded. They change no data, and are retried.",
            )?,
            read_bytes_total: registrar.counter(
                "elacsym_compaction_read_bytes_total",
                "Bytes of documents that compactions have read.",
            )?,
            written_bytes_total: registrar.counter(
                "elacsym_compaction_written_bytes_total",
                "Bytes of files that compactions have written.",
            )?,
            seconds: registrar.histogram(
                "elacsym_compaction_seconds",
                "Duration of successful compactions.",
                &SECONDS_BUCKETS,
            )?,
            debt_bytes: registrar.gauge(
                "elacsym_compaction_debt_bytes",
                "Bytes of documents that await compaction in the namespaces that are open on this server. The value keeps growing if \
                 compaction falls behind.",
            )?,
            segments: registrar.histogram(
                "elacsym_compaction_segments",
                "Number of segments in a namespace, sampled at each flush and each compaction.",
                &SEGMENT_BUCKETS,
            )?,
        })
    }

    /// Counts a finished merge.
    pub fn count(&self, trigger: &'static str, is_ok: bool) {
        self.attempts
            .with_label_values(&[trigger, if is_ok { "ok" } else { "failed" }])
            .inc();
    }
}
