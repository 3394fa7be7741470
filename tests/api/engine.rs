//! A real engine on an in-memory store.

use std::sync::Arc;

use elacsym_engine::engine::{Engine, EngineOptions, World};
use elacsym_engine::runtime::{ComputePool, SeededEntropy, SystemClock};
use elacsym_engine::store::Bucket;
use elacsym_engine::store::count::CountingLayer;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::telemetry::Metrics;

use crate::store::Store;

/// An empty store: a prefix of the one that `ELACSYM_TEST_STORE_URL` names, else in memory.
pub(crate) async fn store() -> Arc<dyn Bucket> {
    match Store::from_environment() {
        Some(store) => Arc::new(CountingLayer::new(store.open().await)),
        None => Arc::new(ObjectBucket::memory()),
    }
}

pub(crate) async fn engine() -> Engine {
    over(store().await, 7)
}

/// An engine on a possibly non-empty store. Engines that share a store need distinct seeds.
pub(crate) fn over(bucket: Arc<dyn Bucket>, seed: u64) -> Engine {
    let world = World {
        bucket,
        disk: None,
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SeededEntropy::new(seed)),
        compute: Arc::new(ComputePool::new(2).expect("threads start")),
        metrics: Arc::new(Metrics::new().expect("metric names are unique")),
    };
    Engine::new(
        world,
        EngineOptions {
            result_cache_bytes: 32 << 20,
            ..EngineOptions::default()
        },
    )
}
