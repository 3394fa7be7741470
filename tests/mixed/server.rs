//! A simulated node behind the real HTTP router, with its keys and statuses.

use std::sync::Arc;

use axum::body::Body;
use elacsym::http::{Router, router};
use elacsym_api::ServiceParts;
use elacsym_api::tenancy::Tenancy;
use elacsym_engine::config::{KeyDigest, Settings};
use elacsym_engine::engine::{EngineOptions, WriteLimits};
use elacsym_engine::error::{Error, ErrorKind};
use elacsym_engine::runtime::{ComputePool, MemoryBudget};
use harness::node::{Node, NodeOptions};
use harness::store::Store;
use harness::world::World;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::Verdict;
use super::call::Request;
use super::embeddings::{self, Provider};

/// The secret of the operator's key.
pub(super) const OPERATOR: &str = "secret";
const OPERATOR_DIGEST: &str =
    "root:2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

/// The features that only some seeds have.
#[derive(Debug, Clone, Copy)]
pub(super) struct Features {
    /// Whether documents have vectors, and so namespaces get vector indexes.
    pub(super) has_vectors: bool,
    /// Whether documents have texts, which models embed.
    pub(super) has_texts: bool,
    /// Whether the later batches of a bulk load share a segment.
    pub(super) has_large_runs: bool,
    /// Whether documents have JSON and sparse vectors.
    pub(super) has_objects: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: Value,
}

impl Response {
    /// The response that the router would give for the result of an engine call.
    pub(super) fn of_engine<T>(result: Result<T, Error>) -> Self {
        let Err(error) = result else {
            return Self {
                status: 200,
                body: Value::Null,
            };
        };
        let status = match error.kind() {
            ErrorKind::InvalidRequest => 400,
            ErrorKind::NotFound => 404,
            ErrorKind::Conflict => 409,
            ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => 503,
            _ => 500,
        };
        let is_unknown = error.kind() == ErrorKind::OutcomeUnknown;
        let code = if is_unknown { "outcome_unknown" } else { "" };
        Self {
            status,
            body: json!({"type": code, "error": error.chain()}),
        }
    }

    /// Whether the call may still take effect, or may have.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.status == 202 || self.body["type"] == "outcome_unknown"
    }

    pub(super) fn ok(self, what: &str) -> Verdict<Value> {
        if self.status == 200 {
            Ok(self.body)
        } else {
            Err(format!("{what}: {} {}", self.status, self.body))
        }
    }
}

pub(super) struct Server {
    pub(super) node: Arc<Node>,
    tenancy: Arc<Tenancy>,
    router: Router,
    world: Arc<World>,
    /// Whether namespaces are closed between requests, and so reopened from what the server remembers.
    closes_namespaces: bool,
}

impl Server {
    pub(super) fn start(
        provider: &Arc<Provider>,
        store: &Arc<Store>,
        options: NodeOptions,
        features: Features,
        label: String,
    ) -> Self {
        let adjust = |options: &mut EngineOptions| {
            // The second batch of a bulk load becomes a segment.
            options.bulk_bytes = 48;
            if features.has_large_runs {
                options.vector_index.partition_rows = 3;
                options.vector_index.root_partitions_max = 0;
                options.flush_bytes = 64;
                options.bulk_bytes = 1 << 20;
                options.compaction.policy.target_bytes = 3_000;
            }
            options.expiry_grace_ms = 0;
            options.vector_index.min_rows = 2;
            options.vector_index.quiet_ms = 50;
        };
        Self::start_with(provider, store, options, label, adjust)
    }

    /// Starts a server whose engine options `adjust` has changed.
    pub(super) fn start_with(
        provider: &Arc<Provider>,
        store: &Arc<Store>,
        options: NodeOptions,
        label: String,
        adjust: impl FnOnce(&mut EngineOptions),
    ) -> Self {
        let mut settings = Settings::default();
        let adjust = |options: &mut EngineOptions| {
            options.models = embeddings::models();
            options.model_endpoint = Some(Arc::clone(provider) as _);
            options.write_limits = WriteLimits::default();
            adjust(options);
            settings.server.scale_to_zero = options.scales_to_zero;
        };
        let node = Node::start_with(&provider.world, store, options, None, label, adjust);
        settings.auth.key_digests = Vec::from_iter(KeyDigest::parse(OPERATOR_DIGEST));
        let tenancy = Arc::new(Tenancy::new(&node.engine, &settings).expect("valid settings"));
        let router = router(ServiceParts {
            engine: node.engine.clone(),
            tenancy: Arc::clone(&tenancy),
            metrics: Arc::clone(&node.metrics),
            budget: MemoryBudget::new("request bodies", 1 << 30, 100),
            compute: Arc::new(ComputePool::inline()),
            settings: Arc::new(settings.server),
            clock: Arc::clone(&node.clock) as _,
            entropy: Arc::clone(&node.entropy) as _,
        });
        Self {
            node,
            tenancy,
            router,
            world: Arc::clone(&provider.world),
            closes_namespaces: options.background.idle_ms > 0,
        }
    }

    /// Reads the access log, as a real server does every second.
    pub(super) async fn refresh(&self) -> Verdict {
        let refreshed = self.tenancy.log.refresh().await;
        refreshed.map_err(|error| format!("read the access log: {}", error.chain()))
    }

    pub(super) async fn send(&self, secret: &str, request: Request) -> Response {
        let mut builder = axum::http::Request::builder()
            .method(request.method)
            .uri(request.path)
            .header("authorization", format!("Bearer {secret}"));
        if let Some(key) = request.idempotency_key {
            builder = builder.header("idempotency-key", key);
        }
        let request = builder.body(Body::from(request.body)).expect("a request");
        if self.closes_namespaces && self.world.choose(|random| random.below(3)) == 0 {
            self.node.engine.jobs().close_idle(0);
        }
        let reopened = &self.node.metrics.namespace.reopened_total;
        let n_reopened = reopened.get();
        let response = self.router.clone().oneshot(request).await;
        if reopened.get() > n_reopened {
            self.world.count("namespace reopened");
        }
        let (head, body) = response.expect("infallible").into_parts();
        let bytes = body.collect().await.expect("a whole body").to_bytes();
        Response {
            status: head.status.as_u16(),
            body: serde_json::from_slice(&bytes).unwrap_or_default(),
        }
    }

    /// Sends an operator's request, which must succeed.
    pub(super) async fn expect(&self, request: Request) -> Verdict<Value> {
        let what = format!("{} {} {}", request.method, request.path, request.body);
        self.send(OPERATOR, request).await.ok(&what)
    }
}
