//! An in-process engine on a server's bucket.

use std::path::Path;
use std::sync::Arc;

use elacsym_engine::config::Settings;
use elacsym_engine::engine::{Compaction, Engine, EngineOptions, World};
use elacsym_engine::query::request::{Consistency, Include, Paging, Query, RankBy};
use elacsym_engine::runtime::compute::n_cores;
use elacsym_engine::runtime::memory::budgets;
use elacsym_engine::runtime::{ComputePool, OsEntropy, SystemClock};
use elacsym_engine::store::local::LocalBucket;
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::Clock;
use elacsym_engine::types::document::RawValue;

/// Opens a bucket with a server's default cache. Merges are left to any servers that share it.
pub(crate) async fn opened(bucket: &Path) -> Engine {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let world = World {
        bucket: Arc::new(LocalBucket::open(bucket).await.expect("a bucket")),
        disk: None,
        clock,
        entropy: Arc::new(OsEntropy),
        compute: Arc::new(ComputePool::new(n_cores()).expect("threads")),
        metrics: Arc::new(Metrics::new().expect("metrics")),
    };
    let options = EngineOptions {
        cache_bytes: budgets(&Settings::default()).cache_bytes,
        compaction: Compaction {
            enabled: false,
            ..Compaction::default()
        },
        ..EngineOptions::default()
    };
    Engine::new(world, options)
}

/// A nearest-neighbour query that accepts an hour of staleness, so it makes no store request.
pub(crate) fn nearest(vector: &[f32], count: usize) -> Query {
    Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: RawValue::Numbers {
                values: vector.iter().copied().map(f64::from).collect(),
                integers: false,
            }
            .into(),
            exact: false,
        },
        limit: count,
        per: None,
        refinement: None,
        offset: 0,
        paging: Paging::Off,
        filter: None,
        include: Include::Nothing,
        compute: Vec::new(),
        distance_metric: None,
        consistency: Consistency::Eventual {
            max_staleness_seconds: 3_600,
        },
        allow_degraded: false,
    }
}
