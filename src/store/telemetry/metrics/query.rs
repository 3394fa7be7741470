//! Query cost and recall metrics.

use prometheus::{Histogram, HistogramVec, IntCounter};

use super::{Registrar, SECONDS_BUCKETS};
use crate::error::Result;

/// Recall buckets, finer near 1.
const RATIO_BUCKETS: [f64; 9] = [0.5, 0.7, 0.8, 0.9, 0.95, 0.97, 0.98, 0.99, 1.0];

/// Queries.
#[derive(Debug)]
pub struct QueryMetrics {
    seconds: HistogramVec,
    requests: IntCounter,
    request_seconds: Histogram,
    /// Query requests rejected as invalid.
    pub validation_errors_total: IntCounter,
    /// Rows scanned by queries.
    pub scanned_rows_total: IntCounter,
    /// Historical states rebuilt from the log.
    pub past_states_total: IntCounter,
    /// Sampled recall of approximate vector searches.
    pub recall_ratio: Histogram,
}

impl QueryMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            requests: registrar.counter(
                "elacsym_queries_total",
                "Query requests that reached the engine.",
            )?,
            request_seconds: registrar.histogram(
                "elacsym_query_duration_seconds",
                "Query request latency in the engine, including admission and the log check.",
                &SECONDS_BUCKETS,
            )?,
            validation_errors_total: registrar.counter(
                "elacsym_query_validation_errors_total",
                "Query requests that were refused as invalid.",
            )?,
            seconds: registrar.histograms(
                "elacsym_query_seconds",
                "Query latency in the engine, by kind of ranking.",
                &["kind"],
            )?,
            scanned_rows_total: registrar.counter(
                "elacsym_query_scanned_rows_total",
                "Rows scanned by queries.",
            )?,
            past_states_total: registrar.counter(
                "elacsym_query_past_states_total",
                "Historical states rebuilt from the log for queries.",
            )?,
            recall_ratio: registrar.histogram(
                "elacsym_recall_ratio",
                "Recall of approximate vector searches, sampled at one in a thousand.",
                &RATIO_BUCKETS,
            )?,
        })
    }

    /// Records a request containing one or more queries.
    pub fn observe_request(&self, seconds: f64) {
        self.requests.inc();
        self.request_seconds.observe(seconds);
    }

    /// Records a query; `kind` names its ranking, such as `vector`, `text` or `order`.
    pub fn observe(&self, kind: &'static str, seconds: f64, n_rows_scanned: u64) {
        self.seconds.with_label_values(&[kind]).observe(seconds);
        self.scanned_rows_total.inc_by(n_rows_scanned);
    }
}
