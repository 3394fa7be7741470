//! The parts below an engine: the store with its layers, time, randomness and metrics.

use std::sync::Arc;

use super::preflight;
use crate::config::{AUTO, Secret, Settings};
use crate::engine::RemoteOptions;
use crate::error::Result;
use crate::runtime::{OsEntropy, SystemClock};
use crate::store::hedge::HedgeLayer;
use crate::store::instrument::{StoreMetrics, TelemetryLayer};
use crate::store::retry::{RetryLayer, RetryPolicy};
use crate::store::{Bucket, StoreKind, StoreOptions, count::CountingLayer, open};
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
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The metrics registry.
    pub metrics: Arc<Metrics>,
}

impl Parts {
    /// Opens the store and checks that it is safe to write to. Errors: `Unavailable` naming the store and the failed check.
    pub async fn open(settings: &Settings) -> Result<Self> {
        let mut parts = Self::open_unchecked(settings).await?;
        preflight::check(&mut parts, &settings.storage).await?;
        Ok(parts)
    }

    /// Opens the store without a request to it. From the inside out: backend, metrics, hedging, retries, per-request counts.
    pub async fn open_unchecked(settings: &Settings) -> Result<Self> {
        if settings.compute.instructions != AUTO {
            kernel::choose(&settings.compute.instructions)
                .map_err(|error| error.within("`compute.instructions`"))?;
        }
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let entropy: Arc<dyn Entropy> = Arc::new(OsEntropy);
        let metrics = Arc::new(Metrics::new()?);
        let storage = &settings.storage;
        let options = options(settings);
        let backend = open(&storage.url, &options).await?;
        let location = open::location(backend.url(), &options);
        let store_metrics = StoreMetrics::register(metrics.registry())?;
        let seen = Arc::new(TelemetryLayer::new(
            backend,
            store_metrics,
            Arc::clone(&clock),
        ));
        let policy = RetryPolicy {
            tries_max: storage.retry_max_tries,
            total_ms_max: storage.retry_budget_ms,
            ..RetryPolicy::default()
        };
        let seen: Arc<dyn Bucket> = match seen.kind() {
            StoreKind::Http => Arc::new(HedgeLayer::new(seen, Arc::clone(&clock))),
            StoreKind::Local | StoreKind::Memory => seen,
        };
        let retrying = RetryLayer::new(seen, policy, Arc::clone(&clock), Arc::clone(&entropy));
        Ok(Self {
            bucket: Arc::new(CountingLayer::new(Arc::new(retrying))),
            location,
            clock,
            entropy,
            metrics,
        })
    }
}

/// The settings for other buckets. The endpoint and keys of `[storage]` apply only together, and only to its own provider.
pub(super) fn remote_options(settings: &Settings) -> RemoteOptions {
    let (remote, own) = (&settings.remote, options(settings));
    let other_provider = StoreOptions {
        endpoint: remote.endpoint.clone(),
        region: remote.region.clone(),
        access_key_id: remote.access_key_id.clone(),
        secret_access_key: remote
            .secret_access_key
            .as_ref()
            .map(Secret::expose)
            .map(str::to_owned),
        ..own.clone()
    };
    let regions = remote
        .regions
        .iter()
        .filter_map(|entry| entry.split_once('='));
    RemoteOptions {
        allowed_urls: remote.allowed_urls.clone(),
        regions: regions
            .map(|(region, url)| (region.to_owned(), url.to_owned()))
            .collect(),
        same_provider: match (&remote.endpoint, &remote.access_key_id) {
            (None, None) => StoreOptions {
                region: remote.region.clone().or(own.region),
                ..own
            },
            _ => other_provider.clone(),
        },
        other_provider,
    }
}

fn options(settings: &Settings) -> StoreOptions {
    let storage = &settings.storage;
    StoreOptions {
        endpoint: storage.endpoint.clone(),
        region: storage.region.clone(),
        access_key_id: storage.access_key_id.clone(),
        secret_access_key: storage
            .secret_access_key
            .as_ref()
            .map(Secret::expose)
            .map(str::to_owned),
        allow_http: storage.allow_http,
        request_timeout_ms: storage.request_timeout_ms,
        // `RetryLayer` handles retries instead, so that the metrics see each attempt.
        retries_max: 0,
        environment: settings.environment.clone(),
        instance_metadata: storage.instance_metadata,
        ..StoreOptions::default()
    }
}
