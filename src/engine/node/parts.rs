//! The parts below an engine: the store with its layers, time, randomness and metrics.

use std::sync::Arc;

use super::options::store_options;
use crate::boxed;
use crate::config::{AUTO, Settings};
use crate::error::{Error, Result};
use crate::format::frame::UNRECORDED_LEVEL;
use crate::runtime::{OsEntropy, SystemClock};
use crate::store::deadline::DeadlineLayer;
use crate::store::hedge::HedgeLayer;
use crate::store::instrument::{StoreMetrics, TelemetryLayer};
use crate::store::pacing::PacingLayer;
use crate::store::retry::{RetryLayer, RetryPolicy};
use crate::store::{Bucket, StoreKind, count::CountingLayer, open};
use crate::telemetry::Metrics;
use crate::types::{Clock, Entropy};
use crate::vector::kernel;

/// The parts below the engine.
#[derive(Debug, Clone)]
pub struct Parts {
    /// The store with all its layers.
    pub bucket: Arc<dyn Bucket>,
    /// The bucket's URL and endpoint.
    pub location: String,
    /// Whether opening has set up a new store.
    pub is_new: bool,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The metrics registry.
    pub metrics: Arc<Metrics>,
}

impl Parts {
    /// Opens the store without a request to it. From the inside out: backend, metrics, deadlines, hedging, pacing, retries,
    /// per-request counts.
    #[boxed]
    pub async fn open_unchecked(settings: &Settings) -> Result<Self> {
        check_format_level(settings.wal.format_level)?;
        if settings.compute.instructions != AUTO {
            kernel::choose(&settings.compute.instructions)
                .map_err(|error| error.within("`compute.instructions`"))?;
        }
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let entropy: Arc<dyn Entropy> = Arc::new(OsEntropy);
        let metrics = Arc::new(Metrics::new()?);
        let storage = &settings.storage;
        let options = store_options(settings);
        let backend = open(&storage.url, &options).await?;
        let location = open::location(backend.url(), &options);
        let store_metrics = StoreMetrics::register(metrics.registry())?;
        let instrumented_bucket = Arc::new(TelemetryLayer::new(
            backend,
            store_metrics,
            Arc::clone(&clock),
        ));
        let policy = RetryPolicy {
            tries_max: storage.retry_max_tries,
            total_ms_max: storage.retry_budget_ms,
            ..RetryPolicy::default()
        };
        let paced_bucket: Arc<dyn Bucket> = match instrumented_bucket.kind() {
            StoreKind::Http => {
                let timed_bucket = DeadlineLayer::new(instrumented_bucket, Arc::clone(&clock));
                let hedged_bucket = HedgeLayer::new(Arc::new(timed_bucket), Arc::clone(&clock));
                Arc::new(PacingLayer::new(
                    Arc::new(hedged_bucket),
                    Arc::clone(&clock),
                ))
            }
            StoreKind::Local | StoreKind::Memory => instrumented_bucket,
        };
        let retrying_bucket = RetryLayer::new(
            paced_bucket,
            policy,
            Arc::clone(&clock),
            Arc::clone(&entropy),
        );
        Ok(Self {
            bucket: Arc::new(CountingLayer::new(Arc::new(retrying_bucket))),
            location,
            is_new: false,
            clock,
            entropy,
            metrics,
        })
    }
}

/// Refuses a level that is only read: ignoring the setting would break the older servers for which it was made.
fn check_format_level(level: u16) -> Result<()> {
    if level >= UNRECORDED_LEVEL {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "`wal.format_level`: expected at least {UNRECORDED_LEVEL}, found {level}: stop all servers and programs of a lower level, and then \
         remove the setting. This version reads all that they have stored"
    )))
}
