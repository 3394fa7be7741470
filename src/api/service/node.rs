//! The service of one node, and what it tells without a key.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::action::Action;
use crate::ThreadSafe;
use crate::config::{ServerSettings, Settings};
use crate::engine::Engine;
use crate::engine::describe::Health;
use crate::error::{Error, Result};
use crate::import::SpoolSpace;
use crate::node::Node;
use crate::runtime::RequestTimes;
use crate::runtime::memory::budgets;
use crate::runtime::{ComputePool, MemoryBudget, SeededEntropy};
use crate::telemetry::Metrics;
use crate::tenancy::Tenancy;
use crate::types::{Clock, Entropy};

/// Maximum wait for memory to hold a request body.
const BODY_WAIT_MS: u64 = 2_000;

/// The parts of a [`Service`].
#[derive(Debug)]
pub struct ServiceParts {
    /// The engine.
    pub engine: Engine,
    /// Keys, quotas and usage.
    pub tenancy: Arc<Tenancy>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Memory budget for request bodies, raw and decoded.
    pub budget: MemoryBudget,
    /// The pool that decompresses and parses large bodies.
    pub compute: Arc<ComputePool>,
    /// The limits and timeouts of requests.
    pub settings: Arc<ServerSettings>,
    /// The clock for timing requests.
    pub clock: Arc<dyn Clock>,
    /// Randomness for request ids.
    pub entropy: Arc<dyn Entropy>,
}

impl ServiceParts {
    /// Takes the parts from a node, and reads keys and tenants. Errors: `InvalidRequest` for the settings of tokens.
    pub async fn open(node: &Node, settings: &Settings) -> Result<Self> {
        let (world, tenancy) = (node.world(), Tenancy::new(node.engine(), settings)?);
        tenancy.load().await?;
        Ok(Self {
            engine: node.engine().clone(),
            tenancy: Arc::new(tenancy),
            metrics: Arc::clone(&world.metrics),
            budget: MemoryBudget::new("request bodies", budgets(settings).body_bytes, BODY_WAIT_MS),
            compute: Arc::clone(&world.compute),
            settings: Arc::new(settings.server.clone()),
            clock: Arc::clone(&world.clock),
            entropy: Arc::clone(&world.entropy),
        })
    }
}

/// The entry point of every protocol. Cheap to clone.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Service(Arc<ServiceState>);

#[derive(Debug)]
struct ServiceState {
    parts: ServiceParts,
    spools: SpoolSpace,
    /// Seeded once: an id need only be unique, and the system's randomness would cost each request a system call.
    request_ids: SeededEntropy,
}

/// The health of a node, as one caller may see it.
#[derive(Debug)]
pub struct NodeHealth {
    /// The diagnostics. They name only the unreadable namespaces that the caller may inspect.
    pub details: Health,
    /// Whether any namespace is unreadable.
    pub has_unreadable_namespaces: bool,
    /// The reason why the access log cannot be read.
    pub access_log_error: Option<String>,
}

impl Service {
    /// Creates a service, which keeps its parts to itself.
    pub fn new(service_parts: ServiceParts) -> Self {
        let spools = SpoolSpace::new(service_parts.settings.max_spool_bytes);
        let request_ids = SeededEntropy::new(service_parts.entropy.next_u128() as u64);
        Self(Arc::new(ServiceState {
            parts: service_parts,
            spools,
            request_ids,
        }))
    }

    /// The limits and timeouts of requests.
    pub fn settings(&self) -> &ServerSettings {
        &self.0.parts.settings
    }

    /// Builds the error for a request that was cancelled after `limit_ms`: `OutcomeUnknown` if it `may_change_data`, or else
    /// `Unavailable`.
    pub fn timeout_error(limit_ms: u64, may_change_data: bool) -> Error {
        if may_change_data {
            return Error::outcome_unknown(format!(
                "the write was not confirmed within {limit_ms} ms: it may have happened"
            ));
        }
        Error::unavailable(format!("the request timed out after {limit_ms} ms"))
            .with_retry_after_ms(1_000)
    }

    /// The node's metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.0.parts.metrics
    }

    /// The clock for timing requests.
    pub fn clock(&self) -> &dyn Clock {
        &*self.0.parts.clock
    }

    /// Starts the record of a request's waits.
    pub fn new_request_times(&self) -> RequestTimes {
        RequestTimes::new(Arc::clone(&self.0.parts.clock))
    }

    /// Makes the id of a request: 32 hexadecimal digits, unique but not secret.
    pub fn new_request_id(&self) -> String {
        format!("{:032x}", self.0.request_ids.next_u128())
    }

    /// Randomness for samples.
    pub fn entropy(&self) -> &dyn Entropy {
        &*self.0.parts.entropy
    }

    /// Whether requests need no key.
    pub fn is_open(&self) -> bool {
        self.tenancy().auth.is_open()
    }

    /// Whether the node accepts requests.
    pub fn is_ready(&self) -> bool {
        self.engine().ready()
    }

    /// Checks that the node's local models are running. Errors: `Unavailable`, with the cause.
    pub fn check_models(&self) -> Result<()> {
        self.engine().check_models()
    }

    /// Waits until the node begins to shut down. Cancel safe.
    pub async fn draining(&self) {
        self.engine().draining().await;
    }

    /// Checks the store and collects diagnostics. Without a valid key, they name neither the store nor a namespace.
    pub fn health<'a>(&'a self, bearer: Option<&'a str>) -> BoxFuture<'a, NodeHealth> {
        async move {
            let mut details = self.engine().health().await;
            let has_unreadable_namespaces = !details.unreadable_namespaces.is_empty();
            let principal = self.tenancy().auth.authenticate(bearer).await.ok();
            details.unreadable_namespaces.retain(|(name, _)| {
                let principal = principal.as_deref();
                principal.is_some_and(|key| Action::Inspect.check(key, Some(name)).is_ok())
            });
            if principal.is_none() {
                details.store_url.clear();
            }
            NodeHealth {
                details,
                has_unreadable_namespaces,
                access_log_error: self.tenancy().log.damage(),
            }
        }
        .boxed()
    }

    /// Updates the sizes of namespaces for the metrics, as far as that is due. Waits for two seconds at most.
    pub async fn update_metrics(&self) {
        self.engine().census().update().await;
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn render_metrics(&self) -> Result<String> {
        Ok(self.metrics().render() + &self.engine().census().inventory().render()?)
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.0.parts.engine
    }

    pub(super) fn tenancy(&self) -> &Tenancy {
        &self.0.parts.tenancy
    }

    pub(super) fn parts(&self) -> &ServiceParts {
        &self.0.parts
    }

    pub(super) fn spools(&self) -> &SpoolSpace {
        &self.0.spools
    }
}
