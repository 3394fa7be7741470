//! Tenants: the status, quotas and usage of namespaces, and the background work that keeps them in step over all servers.
//!
//! Owns: rate and concurrency limits, limits on new namespaces, aliases, usage records, deferred deletion. The engine enforces the quotas of
//! size and tokens. Must not know: HTTP routes, status codes. Read [`Tenancy`] first, then `admission.rs`.

mod admin;
mod admission;
mod aliases;
mod cost;
mod creation;
mod creators;
mod hidden;
mod limiter;
mod servers;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Mutex as AsyncMutex;

use self::creators::Creators;
use self::limiter::Limiter;
use self::servers::Servers;
use self::usage::UsageStore;
use crate::access::{AccessLog, Authenticator, Directory};
use crate::config::{Settings, UsageSettings};
use crate::engine::{Engine, QuotaSource};
use crate::error::Result;
use crate::format::access::TenantStatus;
use crate::runtime::Fairness;
use crate::runtime::periodic;
use crate::types::lock::Mutex;
use crate::types::quota::{Quotas, ServerCount};
use crate::types::{NamespaceName, Timestamp};

pub use self::admin::{TenantPage, TenantStats, Totals, existing};
pub use self::admission::{
    QueryPermit, check_batch, check_cost, check_result_count, check_results, check_status,
};
pub use self::aliases::{AliasChange, alias_not_found};
pub(crate) use self::cost::{LARGE_LIMIT, relative_cost};
pub use self::creation::KeyQuotas;
pub use self::limiter::RateStatus;

const LOG_FAILURE: &str = "cannot read the access log";

/// The tenants of a bucket, as one server sees them.
#[derive(Debug)]
pub struct Tenancy {
    /// The authenticator.
    pub auth: Authenticator,
    /// The log of keys, tenants and aliases.
    pub log: Arc<AccessLog>,
    /// The tenants' shares of the CPU.
    pub fairness: Fairness,
    /// The prices, and the interval of metering.
    pub metering: UsageSettings,
    engine: Engine,
    terms: Arc<Terms>,
    limiter: Arc<Mutex<Limiter>>,
    servers: Arc<Servers>,
    usage: UsageStore,
    creators: Creators,
    default_max_namespaces: Option<u64>,
    /// The monotonic time until which a creator's names are not looked up again.
    lookup_pauses: Mutex<BTreeMap<String, u64>>,
    refresh_ms: u64,
    /// For a server that scales to zero: the time at which it last began to read the access log. Locked during that read.
    resumed_at: Option<AsyncMutex<Option<Timestamp>>>,
}

/// The lookup of a name's status and quotas.
#[derive(Debug)]
struct Terms {
    log: Arc<AccessLog>,
    default: Quotas,
    servers: Arc<Servers>,
}

impl Terms {
    fn lookup(&self, name: &NamespaceName) -> (TenantStatus, Quotas) {
        let configured_terms = self.log.read(|directory| {
            directory
                .tenant(name.as_str())
                .map(|tenant| (tenant.status, tenant.quotas))
        });
        configured_terms.unwrap_or((TenantStatus::Active, self.default))
    }
}

impl QuotaSource for Terms {
    fn quotas(&self, name: &NamespaceName) -> Quotas {
        self.lookup(name).1
    }

    fn servers(&self) -> ServerCount {
        self.servers.count()
    }
}

impl Tenancy {
    /// Attaches to an engine that has opened no namespace yet. Reads nothing. Errors: `InvalidRequest` for the settings.
    pub fn new(engine: &Engine, settings: &Settings) -> Result<Self> {
        let log = Arc::new(AccessLog::new(
            Arc::clone(engine.bucket()),
            Arc::clone(engine.clock()),
            Arc::clone(engine.entropy()),
        ));
        let servers = Arc::new(Servers::new(engine, settings.quota.servers));
        let terms = Arc::new(Terms {
            log: Arc::clone(&log),
            default: settings.quota.default_tier.quotas(),
            servers: Arc::clone(&servers),
        });
        engine.set_quotas(Arc::clone(&terms) as _);
        if settings.usage.flush_secs > 0 {
            engine.metering().meter_usage();
        }
        Ok(Self {
            auth: Authenticator::new(settings, Arc::clone(&log), engine.clock())?,
            log,
            fairness: Fairness::default(),
            metering: settings.usage.clone(),
            engine: engine.clone(),
            terms,
            limiter: Arc::default(),
            servers,
            usage: UsageStore::new(engine),
            creators: Creators(Arc::clone(engine.bucket())),
            default_max_namespaces: settings.quota.default_tier.max_namespaces(),
            lookup_pauses: Mutex::default(),
            refresh_ms: settings.auth.refresh_ms,
            resumed_at: settings.server.scale_to_zero.then(AsyncMutex::default),
        })
    }

    /// Reads keys and tenants before the first request, unless that is left to `resume`. If the access log is unreadable, only
    /// operator keys work.
    ///
    /// Errors: `InvalidRequest` for the key set of tokens.
    pub async fn load(&self) -> Result<()> {
        if !self.scales_to_zero() {
            warn_on_error(LOG_FAILURE, self.read_access_log().await);
        }
        self.auth.load().await
    }

    /// Whether the server follows the access log by `resume` alone.
    pub fn scales_to_zero(&self) -> bool {
        self.resumed_at.is_some()
    }

    /// Makes a server that scales to zero as current as one that has followed the access log all along. Cancel safe.
    pub async fn resume(&self) {
        let Some(resumed_at) = &self.resumed_at else {
            return;
        };
        let mut resumed_at = resumed_at.lock().await;
        // The monotonic clock of a frozen machine stands still.
        let now = self.engine.clock().now();
        if resumed_at.is_none_or(|at| now.0.abs_diff(at.0) >= self.refresh_ms) {
            warn_on_error(LOG_FAILURE, self.read_access_log().await);
            *resumed_at = Some(now);
        }
    }

    /// Reads the access log, and empties the caches if it tells of an erasure. Errors: as `AccessLog::refresh`. Cancel safe.
    async fn read_access_log(&self) -> Result<()> {
        self.log.refresh().await?;
        let erasure_seq = self.log.read(Directory::erasure_seq);
        self.engine.admin().clear_caches_if_due(erasure_seq).await
    }

    /// Takes this server's share of the quotas before its first request.
    pub async fn join(&self) {
        warn_on_error("cannot count the servers", self.count_servers().await);
    }

    /// The status and quotas of a name.
    pub fn terms(&self, name: &NamespaceName) -> (TenantStatus, Quotas) {
        self.terms.lookup(name)
    }

    /// Follows the access log, deletes marked namespaces, counts servers and writes usage, for ever. A server that scales to zero
    /// only writes usage, so that it makes no request while idle. Cancel safe.
    pub async fn run(&self) {
        let flush_ms = self.metering.flush_secs.saturating_mul(1_000);
        let usage = async {
            if flush_ms > 0 {
                self.run_periodically(flush_ms, "cannot write usage", || self.flush_usage())
                    .await;
            }
        };
        if self.scales_to_zero() {
            futures::join!(usage, self.auth.follow_key_set());
            return;
        }
        futures::join!(
            self.follow_access_log(),
            self.run_periodically(self.refresh_ms, "cannot delete a marked namespace", || self
                .delete_due()),
            self.run_periodically(servers::TICK_MS, "cannot count the servers", || self
                .count_servers()),
            usage,
            self.auth.follow_key_set(),
        );
    }

    /// Keeps the keys, statuses and quotas up to date, for ever. Cancel safe.
    pub async fn follow_access_log(&self) {
        if !self.scales_to_zero() {
            self.run_periodically(self.refresh_ms, LOG_FAILURE, || self.read_access_log())
                .await;
        }
    }

    async fn run_periodically<F: Future<Output = Result<()>>>(
        &self,
        interval_ms: u64,
        failure: &'static str,
        work: impl Fn() -> F,
    ) {
        let schedule = periodic::on_ticks(&**self.engine.clock(), interval_ms);
        periodic::repeat(schedule, failure, work).await;
    }

    /// Announces this server and counts the others, if a quota is divided among them. Errors: `Unavailable`. Cancel safe.
    pub async fn count_servers(&self) -> Result<()> {
        if self.terms.default != Quotas::default() || self.log.read(Directory::has_shared_quotas) {
            self.servers.tick().await
        } else {
            self.servers.leave().await
        }
    }

    /// Writes the usage since the last call. Errors: `Unavailable`, `OutcomeUnknown`. Cancellation may lose that usage.
    pub async fn flush_usage(&self) -> Result<()> {
        self.usage.flush().await
    }

    /// Writes the last usage and withdraws this server's heartbeat.
    pub async fn finish(&self) {
        warn_on_error("cannot write usage", self.flush_usage().await);
        warn_on_error("cannot count the servers", self.servers.leave().await);
    }
}

fn warn_on_error(failure: &'static str, result: Result<()>) {
    if let Err(error) = result {
        tracing::warn!(error = error.chain(), "{failure}");
    }
}
