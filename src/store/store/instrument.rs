//! Metrics and spans of a bucket: requests by operation and outcome, seconds and bytes by operation.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry};

use super::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};
use crate::error::{Error, Result};
use crate::telemetry::Span;
use crate::types::Clock;

/// Upper bounds of the latency buckets, seconds: a local fsync to a slow cross-region reply.
const SECONDS_BUCKETS: [f64; 14] = [
    0.0001, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0,
];

/// The store metric families of a process, shared by clones.
#[derive(Debug, Clone)]
pub struct StoreMetrics {
    requests: IntCounterVec,
    seconds: HistogramVec,
    bytes: IntCounterVec,
}

impl StoreMetrics {
    /// Creates and registers the families.
    ///
    /// Errors: `Internal` if they are already registered.
    pub fn register(registry: &Registry) -> Result<Self> {
        let metrics = Self::new().map_err(registration_error)?;
        for family in [&metrics.requests, &metrics.bytes] {
            registry
                .register(Box::new(family.clone()))
                .map_err(registration_error)?;
        }
        registry
            .register(Box::new(metrics.seconds.clone()))
            .map_err(registration_error)?;
        Ok(metrics)
    }

    fn new() -> prometheus::Result<Self> {
        Ok(Self {
            requests: IntCounterVec::new(
                Opts::new(
                    "elacsym_store_requests_total",
                    "Requests to the object store, including retries. `operation` is `get`, `get_range`, `list`, `put`, `create` (a \
                     write only if the object does not exist) or `delete`. `outcome` is `ok`, `missing` (a read found no object), \
                     `refused` (an error, and the request had no effect) or `failed` (an error, and the effect is not known). A `create` \
                     has `created`, `exists` or `unknown` in place of `ok`.",
                ),
                &["operation", "outcome"],
            )?,
            seconds: HistogramVec::new(
                HistogramOpts::new(
                    "elacsym_store_request_seconds",
                    "Latency of requests to the object store. `operation` is `get`, `get_range`, `list`, `put`, `create` or `delete`.",
                )
                .buckets(SECONDS_BUCKETS.to_vec()),
                &["operation"],
            )?,
            bytes: IntCounterVec::new(
                Opts::new(
                    "elacsym_store_bytes_total",
                    "Bytes read from the object store (`operation` is `get` or `get_range`) and sent to it (`put` or `create`).",
                ),
                &["operation"],
            )?,
        })
    }
}

fn registration_error(error: prometheus::Error) -> Error {
    Error::internal("store metrics could not be registered").with_source(error)
}

/// A bucket layer that records metrics and spans.
#[derive(Debug, Clone)]
pub struct TelemetryLayer {
    inner: Arc<dyn Bucket>,
    metrics: StoreMetrics,
    clock: Arc<dyn Clock>,
}

impl TelemetryLayer {
    /// Wraps a bucket.
    pub fn new(inner: Arc<dyn Bucket>, metrics: StoreMetrics, clock: Arc<dyn Clock>) -> Self {
        Self {
            inner,
            metrics,
            clock,
        }
    }

    /// Runs a request in a span whose name ends with the operation. `summary` returns its outcome and byte count.
    async fn observe<T: Send>(
        &self,
        name: &'static str,
        key: &str,
        request: impl Future<Output = T> + Send,
        summary: impl FnOnce(&T) -> (&'static str, usize) + Send,
    ) -> T {
        let (span, began_us) = (Span::client(name), self.clock.monotonic_us());
        let response = span.set_text("elacsym.key", key).scope(request).await;
        let (operation, (outcome, n_bytes)) =
            (name.trim_start_matches("store."), summary(&response));
        span.set_text("elacsym.outcome", outcome)
            .set_number("elacsym.bytes", n_bytes);
        if matches!(outcome, "refused" | "failed" | "unknown") {
            span.fail(outcome);
        }
        let metrics = &self.metrics;
        metrics
            .requests
            .with_label_values(&[operation, outcome])
            .inc();
        metrics
            .seconds
            .with_label_values(&[operation])
            .observe(self.clock.seconds_since(began_us));
        metrics
            .bytes
            .with_label_values(&[operation])
            .inc_by(n_bytes as u64);
        response
    }
}

fn describe_read(outcome: &Result<GetOutcome, StoreError>) -> (&'static str, usize) {
    match outcome {
        Ok(GetOutcome::Found(object)) => ("ok", object.bytes.len()),
        Ok(GetOutcome::Missing { .. }) => ("missing", 0),
        Err(error) => (error_label(error), 0),
    }
}

fn create_label(outcome: &Result<CreateOutcome, StoreError>) -> &'static str {
    match outcome {
        Ok(CreateOutcome::Created { .. }) => "created",
        Ok(CreateOutcome::Exists) => "exists",
        Ok(CreateOutcome::Unknown(_)) => "unknown",
        Err(error) => error_label(error),
    }
}

fn error_label(error: &StoreError) -> &'static str {
    match error {
        StoreError::Determinate { .. } => "refused",
        StoreError::Indeterminate { .. } => "failed",
    }
}

fn label<T>(outcome: &Result<T, StoreError>) -> &'static str {
    match outcome {
        Ok(_) => "ok",
        Err(error) => error_label(error),
    }
}

#[async_trait]
impl Layer for TelemetryLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let n_bytes = bytes.len();
        self.observe(
            "store.create",
            key,
            self.inner.create(key, bytes),
            |outcome| (create_label(outcome), n_bytes),
        )
        .await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let n_bytes = bytes.len();
        self.observe("store.put", key, self.inner.put(key, bytes), |outcome| {
            (label(outcome), n_bytes)
        })
        .await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.observe("store.get", key, self.inner.get(key), describe_read)
            .await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.observe(
            "store.get_range",
            key,
            self.inner.get_range(key, range),
            describe_read,
        )
        .await
    }

    /// Records no latency and no span, since nothing waits.
    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        let pieces = self.inner.try_get_ranges(key, ranges)?;
        let n_bytes: usize = pieces.iter().map(Bytes::len).sum();
        let StoreMetrics {
            requests, bytes, ..
        } = &self.metrics;
        requests
            .with_label_values(&["get_range", "ok"])
            .inc_by(pieces.len() as u64);
        bytes
            .with_label_values(&["get_range"])
            .inc_by(n_bytes as u64);
        Some(pieces)
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.observe(
            "store.list",
            prefix,
            self.inner.list(prefix, start_after, limit),
            |outcome| (label(outcome), 0),
        )
        .await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        self.observe("store.delete", key, self.inner.delete(key), |outcome| {
            (label(outcome), 0)
        })
        .await
    }
}
