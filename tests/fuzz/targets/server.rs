//! A server in memory that runs on the calling thread, so that coverage belongs to the input.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use elacsym::http::{Router, router};
use elacsym_api::ServiceParts;
use elacsym_api::tenancy::Tenancy;
use elacsym_engine::config::Settings;
use elacsym_engine::engine::{Engine, EngineOptions, World};
use elacsym_engine::runtime::{ComputePool, ManualClock, MemoryBudget, SeededEntropy};
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::Timestamp;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use tower::ServiceExt;

pub(super) type Status = u16;

/// The answer for a part of turbopuffer's API that is not served: no fault.
const NOT_IMPLEMENTED: Status = 501;

pub(super) struct Server {
    router: Router,
    runtime: Runtime,
}

impl Server {
    pub(super) fn new(takes_tokens: bool) -> Self {
        let mut settings = Settings::default();
        if takes_tokens {
            settings.jwt.jwks = Some("tests/fuzz/targets/keys.json".into());
            settings.jwt.issuer = Some("issuer".into());
            settings.jwt.audience = Some("search".into());
        }
        let world = World {
            bucket: Arc::new(ObjectBucket::memory()),
            disk: None,
            clock: Arc::new(ManualClock::new(Timestamp(1_767_225_600_000))),
            entropy: Arc::new(SeededEntropy::new(1)),
            compute: Arc::new(ComputePool::inline()),
            metrics: Arc::new(Metrics::new().expect("metrics")),
        };
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let router = runtime.block_on(async {
            let engine = Engine::new(world.clone(), EngineOptions::default());
            let tenancy = Tenancy::new(&engine, &settings).expect("valid settings");
            tenancy.load().await.expect("the key set");
            router(ServiceParts {
                engine,
                tenancy: Arc::new(tenancy),
                metrics: world.metrics,
                budget: MemoryBudget::new("request bodies", 256 << 20, 100),
                compute: world.compute,
                settings: Arc::new(settings.server),
                clock: world.clock,
                entropy: world.entropy,
            })
        });
        Self { router, runtime }
    }

    /// Writes documents of each type to `t`: some in a segment, and some in the tail.
    pub(super) fn with_documents(self, headers: &[(&str, &[u8])]) -> Self {
        let schema = json!({
            "title": {"type": "string", "full_text_search": true, "filterable": true},
            "name": {"type": "string", "regex": true, "fuzzy": true, "filterable": true},
            "at": "datetime", "price": "float", "key": "uuid",
        });
        let row = |id: usize| {
            json!({
                "id": id, "title": (["Rust web servers", "Embedded Rust", "Café société"][id % 3]), "name": format!("name {id}"),
                "n": id, "price": id as f64 / 2.0, "open": id < 3, "tags": ["a", format!("t{id}")], "scores": [1, id],
                "at": format!("2024-03-0{id}T09:00:00Z"), "key": format!("00000000-0000-4000-8000-{id:012}"),
            })
        };
        let write =
            |ids: [usize; 3]| json!({"upsert_rows": ids.map(row), "schema": schema}).to_string();
        for (path, body) in [
            ("/v2/namespaces/t", write([1, 2, 3])),
            ("/v1/namespaces/t/flush", String::new()),
            ("/v2/namespaces/t", write([4, 5, 6])),
        ] {
            assert_eq!(self.post(path, headers, body.as_bytes()), 200, "{path}");
        }
        self
    }

    /// Sends a request. Panics at a server error, which is also what a panic in the server becomes.
    pub(super) fn post(&self, path: &str, headers: &[(&str, &[u8])], body: &[u8]) -> Status {
        let request = headers
            .iter()
            .fold(Request::post(path), |request, (name, value)| {
                request.header(*name, *value)
            });
        // The HTTP library refuses such a header before it reaches the router.
        let Ok(request) = request.body(Body::from(body.to_vec())) else {
            return 400;
        };
        self.runtime.block_on(async {
            let response = self
                .router
                .clone()
                .oneshot(request)
                .await
                .expect("infallible");
            let status = response.status().as_u16();
            let answer = to_bytes(response.into_body(), usize::MAX)
                .await
                .expect("a body");
            assert!(
                status < 500 || status == NOT_IMPLEMENTED,
                "{path}: {status} {answer:?}"
            );
            status
        })
    }
}
