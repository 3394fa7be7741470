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
                "Query requests that reached the search engine. A request with several queries counts once.",
            )?,
            request_seconds: registrar.histogram(
                "elacsym_query_duration_seconds",
                "Time that a query request spent in the search engine, including its wait in the queue and the check for new writes.",
                &SECONDS_BUCKETS,
            )?,
            validation_errors_total: registrar.counter(
                "elacsym_query_validation_errors_total",
                "Query requests that were rejected as invalid, with status 400 or 422.",
            )?,
            seconds: registrar.histograms(
                "elacsym_query_seconds",
                "Execution time of a query, from the moment at which the state of the namespace to read is known. `kind` is `vector` \
                 (vector search), `order` (sorted by attributes), `score` (ranked by a score such as BM25), `aggregate` or `recall` (a \
                 measurement of recall).",
                &["kind"],
            )?,
            scanned_rows_total: registrar.counter(
                "elacsym_query_scanned_rows_total",
                "Rows scanned by queries.",
            )?,
            past_states_total: registrar.counter(
                "elacsym_query_past_states_total",
                "Earlier states of a namespace that were rebuilt from the write-ahead log, for queries with `as_of` or with a cursor \
                 from another server.",
            )?,
            recall_ratio: registrar.histogram(
                "elacsym_recall_ratio",
                "Recall of approximate vector searches. One search in 1,000 is compared with an exact search in the background. If the \
                 recall of a segment stays below 0.95, the server logs that and searches more of the segment's clusters.",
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
