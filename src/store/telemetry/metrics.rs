//! Every metric of a node: one struct per subsystem, units in the names, registered once.
//!
//! Labels have low cardinality and never contain client keys or paths. Only `usage.rs` labels by namespace.

mod cache;
mod compaction;
mod fleet;
mod gc;
mod history;
mod memory;
mod models;
mod query;
mod trace;
pub mod usage;
mod write;

use prometheus::core::Collector;
use prometheus::{
    Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts,
    Registry, TextEncoder,
};

pub use cache::{CacheMetrics, DiskRead};
pub use compaction::CompactionMetrics;
pub use fleet::FleetMetrics;
pub use gc::GcMetrics;
pub use history::{BackupOperation, HistoryMetrics, HistoryOperation};
pub use memory::MemoryMetrics;
pub use models::ModelMetrics;
pub use query::QueryMetrics;
pub use trace::TraceMetrics;
pub use write::WriteMetrics;

use crate::error::{Error, Result};

/// Latency buckets, from a memory hit to a cold query over a slow store, seconds.
const SECONDS_BUCKETS: [f64; 18] = [
    0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0,
    10.0, 20.0, 60.0,
];

/// Buckets for requests per group commit: powers of two.
const GROUP_BUCKETS: [f64; 11] = [
    1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1_024.0,
];

/// All metrics of a node, in their own registry so that tests are isolated.
#[derive(Debug)]
pub struct Metrics {
    /// The HTTP server.
    pub http: HttpMetrics,
    /// The commit log.
    pub wal: WalMetrics,
    /// Writes.
    pub write: WriteMetrics,
    /// Span export.
    pub trace: TraceMetrics,
    /// Queries.
    pub query: QueryMetrics,
    /// Open namespaces and their tails.
    pub namespace: NamespaceMetrics,
    /// The cache of segment files; shared with the store.
    pub cache: CacheMetrics,
    /// The memory limit.
    pub memory: MemoryMetrics,
    /// Flushes.
    pub flush: FlushMetrics,
    /// Index builds for existing segments.
    pub index_build: IndexBuildMetrics,
    /// Merges of segments.
    pub compaction: CompactionMetrics,
    /// Garbage collection.
    pub gc: GcMetrics,
    /// Branches, snapshots, backups, merges and undos.
    pub history: HistoryMetrics,
    /// Discovery of work left by other nodes.
    pub finder: FinderMetrics,
    /// The work among servers.
    pub fleet: FleetMetrics,
    /// Calls to models.
    pub models: ModelMetrics,
    /// Corrupt objects.
    pub damage: DamageMetrics,
    registrar: Registrar,
}

impl Metrics {
    /// Creates and registers all metrics. Errors: `Internal` on a duplicate name.
    pub fn new() -> Result<Self> {
        let mut registrar = Registrar::default();
        registrar.register_process_metrics()?;
        Ok(Self {
            http: HttpMetrics::new(&mut registrar)?,
            wal: WalMetrics::new(&mut registrar)?,
            write: WriteMetrics::new(&mut registrar)?,
            trace: TraceMetrics::new(&mut registrar)?,
            query: QueryMetrics::new(&mut registrar)?,
            namespace: NamespaceMetrics::new(&mut registrar)?,
            cache: CacheMetrics::new(&mut registrar)?,
            memory: MemoryMetrics::new(&mut registrar)?,
            flush: FlushMetrics::new(&mut registrar)?,
            index_build: IndexBuildMetrics::new(&mut registrar)?,
            compaction: CompactionMetrics::new(&mut registrar)?,
            gc: GcMetrics::new(&mut registrar)?,
            history: HistoryMetrics::new(&mut registrar)?,
            finder: FinderMetrics::new(&mut registrar)?,
            fleet: FleetMetrics::new(&mut registrar)?,
            models: ModelMetrics::new(&mut registrar)?,
            damage: DamageMetrics::new(&mut registrar)?,
            registrar,
        })
    }

    /// The registry, for collectors in other layers.
    pub fn registry(&self) -> &Registry {
        &self.registrar.registry
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        self.cache.update_hit_ratio();
        self.registrar.render()
    }

    /// The names of all Elacsym metrics, including those with no value yet.
    pub fn names(&self) -> &[&'static str] {
        &self.registrar.names
    }
}

/// HTTP server metrics.
#[derive(Debug)]
pub struct HttpMetrics {
    requests: IntCounterVec,
    errors: IntCounterVec,
    seconds: HistogramVec,
    /// Requests in flight.
    pub inflight_requests: IntGauge,
}

impl HttpMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            requests: registrar.counters(
                "elacsym_http_requests_total",
                "Completed requests, by route pattern, HTTP method and status code.",
                &["route", "method", "status"],
            )?,
            errors: registrar.counters(
                "elacsym_errors_total",
                "Error responses, by route pattern and by the error `type` that the response names.",
                &["route", "type"],
            )?,
            seconds: registrar.histograms(
                "elacsym_http_request_seconds",
                "Time from the arrival of a request's headers until its response was ready, by route pattern.",
                &["route"],
            )?,
            inflight_requests: registrar.gauge(
                "elacsym_http_inflight_requests",
                "Requests that the server is handling at this moment.",
            )?,
        })
    }

    /// Counts an error by the `type` in its response.
    pub fn count_error(&self, route: &'static str, code: &'static str) {
        self.errors.with_label_values(&[route, code]).inc();
    }

    /// Records a completed request. `route` is the router's pattern, never the raw path; nonstandard methods count as `other`.
    pub fn observe(&self, route: &'static str, method: &str, status: u16, seconds: f64) {
        let status = status.to_string();
        self.requests
            .with_label_values(&[route, known_method(method), &status])
            .inc();
        self.seconds.with_label_values(&[route]).observe(seconds);
    }
}

/// Returns the label for a method. Methods are client input, so unknown ones share one value.
pub fn known_method(method: &str) -> &'static str {
    const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];
    let known_method = METHODS
        .into_iter()
        .find(|known_method| *known_method == method);
    known_method.unwrap_or("other")
}

/// The outcome of a group commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOutcome {
    /// Durable and acknowledged.
    Committed,
    /// Definitely not written.
    Failed,
    /// Possibly written.
    Unknown,
}

impl AppendOutcome {
    const ALL: [Self; 3] = [Self::Committed, Self::Failed, Self::Unknown];

    /// The label's value.
    pub fn label(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// The commit log.
#[derive(Debug)]
pub struct WalMetrics {
    appends: IntCounterVec,
    append_seconds: Histogram,
    group_requests: Histogram,
    /// Time from a commit on another node until this one applied it.
    pub replication_lag_seconds: Histogram,
    /// Slot races lost to another node.
    pub lost_slots_total: IntCounter,
    /// Failed anchor checks of commits and reads; each reopens the namespace.
    pub anchor_failures_total: IntCounter,
    /// Group commits that ended in `outcome_unknown`.
    pub unknown_outcomes_total: IntCounter,
    /// Conflicting manifests for the same seq: a bug that needs operator attention.
    pub divergence_alarms_total: IntCounter,
}

impl WalMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        let appends = registrar.counters(
            "elacsym_wal_appends_total",
            "Commits to the write-ahead log, each of which holds one or more write requests. `outcome` is `committed` (durable), \
             `failed` (not written) or `unknown` (possibly written).",
            &["outcome"],
        )?;
        for outcome in AppendOutcome::ALL {
            // Export 0 from the start, so that alerts have a series to watch.
            appends.with_label_values(&[outcome.label()]);
        }
        Ok(Self {
            appends,
            append_seconds: registrar.histogram(
                "elacsym_wal_append_seconds",
                "Duration of a commit to the write-ahead log, without the time that its write requests waited for the commit to start.",
                &SECONDS_BUCKETS,
            )?,
            group_requests: registrar.histogram(
                "elacsym_wal_group_requests",
                "Number of write requests that share one commit to the write-ahead log.",
                &GROUP_BUCKETS,
            )?,
            replication_lag_seconds: registrar.histogram(
                "elacsym_replication_lag_seconds",
                "Time from a commit on another server until this server applied it, measured with the clocks of both machines. Servers \
                 catch up on demand, so the value is high for rarely used namespaces. Strongly consistent reads never lag.",
                &SECONDS_BUCKETS,
            )?,
            lost_slots_total: registrar.counter(
                "elacsym_wal_lost_slots_total",
                "Attempts to commit that lost a race because another server wrote the next log entry first.",
            )?,
            anchor_failures_total: registrar.counter(
                "elacsym_wal_anchor_failures_total",
                "Commits and reads that found that the write-ahead log had been truncated past the last entry that this server knew, for \
                 example after a stall. The server then reopens the namespace.",
            )?,
            unknown_outcomes_total: registrar.counter(
                "elacsym_wal_unknown_outcomes_total",
                "Commits that returned the error `outcome_unknown`, because the server could not learn whether they were stored. This is \
                 a sign of a bad connection to the object store.",
            )?,
            divergence_alarms_total: registrar.counter(
                "elacsym_divergence_alarms_total",
                "Times that two manifests (stored states of a namespace) had the same sequence number but different contents. This \
                 should never happen, so alert on any increase.",
            )?,
        })
    }

    /// Records one group commit of `n_requests` write requests.
    pub fn observe_append(&self, outcome: AppendOutcome, seconds: f64, n_requests: usize) {
        self.appends.with_label_values(&[outcome.label()]).inc();
        self.append_seconds.observe(seconds);
        self.group_requests.observe(n_requests as f64);
    }
}

/// Open namespaces and their tails.
#[derive(Debug)]
pub struct NamespaceMetrics {
    /// Namespaces held in memory.
    pub open_namespaces: IntGauge,
    /// Namespaces closed: idle, or too many.
    pub closed_total: IntCounter,
    /// Namespaces opened from the position at which they were closed.
    pub reopened_total: IntCounter,
    /// Bytes of unflushed rows across all namespaces.
    pub tail_bytes: IntGauge,
    /// Unflushed rows across all namespaces.
    pub tail_rows: IntGauge,
}

impl NamespaceMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            open_namespaces: registrar.gauge(
                "elacsym_open_namespaces",
                "Namespaces that this server has open in memory.",
            )?,
            closed_total: registrar.counter(
                "elacsym_namespaces_closed_total",
                "Namespaces that were closed because they were idle or too many were open.",
            )?,
            reopened_total: registrar.counter(
                "elacsym_namespaces_reopened_total",
                "Namespaces that were reopened from the point in the write-ahead log at which this server had closed them.",
            )?,
            tail_bytes: registrar.gauge(
                "elacsym_tail_bytes",
                "Memory used by the unflushed rows of the namespaces that are open on this server, including the index of their ids.",
            )?,
            tail_rows: registrar.gauge(
                "elacsym_tail_rows",
                "Unflushed rows (committed to the write-ahead log, but not yet in a segment) in the namespaces that are open on this \
                 server.",
            )?,
        })
    }
}

/// Flush metrics.
#[derive(Debug, Clone)]
pub struct FlushMetrics {
    /// Flushes that failed; the rows stay in the log.
    pub failures_total: IntCounter,
    /// Rows moved into segments.
    pub rows_total: IntCounter,
    /// Duration of successful flushes.
    pub seconds: Histogram,
}

impl FlushMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            failures_total: registrar.counter(
                "elacsym_flush_failures_total",
                "Background flushes that failed. Their rows stay in the write-ahead log for the next flush.",
            )?,
            rows_total: registrar.counter(
                "elacsym_flush_rows_total",
                "Rows that flushes have moved from the write-ahead log into segments.",
            )?,
            seconds: registrar.histogram(
                "elacsym_flush_seconds",
                "Duration of the flushes that wrote a segment.",
                &SECONDS_BUCKETS,
            )?,
        })
    }
}

/// Index builds for existing segments.
#[derive(Debug, Clone)]
pub struct IndexBuildMetrics {
    /// Failed or discarded builds; queries scan the documents instead.
    pub failures_total: IntCounter,
    /// Builds of a vector index that appended rows to an earlier one.
    pub appends_total: IntCounter,
    /// Tasks of the builds of trees that this server has run, for itself or for another.
    pub tasks_total: IntCounter,
    /// Unreadable index files that were rebuilt.
    pub repairs_total: IntCounter,
    /// Rows of segments that got a new index file.
    pub rows_total: IntCounter,
    /// Duration of successful builds.
    pub seconds: Histogram,
}

impl IndexBuildMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            failures_total: registrar.counter(
                "elacsym_index_build_failures_total",
                "Builds of attribute indexes or vector indexes that failed or were discarded. They are retried. Until then, queries scan \
                 the documents or search the vector clusters of each segment.",
            )?,
            appends_total: registrar.counter(
                "elacsym_index_build_appends_total",
                "Builds that appended rows to an existing vector index instead of rebuilding it.",
            )?,
            tasks_total: registrar.counter(
                "elacsym_index_build_tasks_total",
                "Tasks that this server has run for builds of large vector indexes, whether this server or another one started the \
                 build.",
            )?,
            repairs_total: registrar.counter(
                "elacsym_index_repairs_total",
                "Unreadable index files that were rebuilt from the documents, and unreadable vector indexes that were dropped to be \
                 rebuilt.",
            )?,
            rows_total: registrar.counter(
                "elacsym_index_build_rows_total",
                "Rows indexed by index builds, including repairs and builds of vector indexes. An append to a vector index counts only \
                 the appended rows.",
            )?,
            seconds: registrar.histogram(
                "elacsym_index_build_seconds",
                "Time taken to reindex one segment for an attribute that became filterable, or to build a vector index.",
                &SECONDS_BUCKETS,
            )?,
        })
    }
}

/// Discovery of work left by other nodes.
#[derive(Debug)]
pub struct FinderMetrics {
    /// Dirty hints written.
    pub hints_put_total: IntCounter,
    /// Dirty hints that are corrupt or of an unknown kind.
    pub hints_damaged_total: IntCounter,
    /// Flushes triggered by the finder.
    pub flushes_total: IntCounter,
    /// Failed steps, retried later.
    pub failures_total: IntCounter,
}

impl FinderMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            hints_put_total: registrar.counter(
                "elacsym_dirty_hints_put_total",
                "Hints written under `dirty/` in the bucket. A hint tells other servers that a namespace has unflushed rows.",
            )?,
            hints_damaged_total: registrar.counter(
                "elacsym_dirty_hints_damaged_total",
                "Objects under `dirty/` in the bucket that are not usable as hints of unflushed rows. Corrupt hints are deleted, and \
                 unrecognised objects are ignored.",
            )?,
            flushes_total: registrar.counter(
                "elacsym_found_flushes_total",
                "Flushes started by the background check for unflushed rows, because the server that wrote the rows died or could not \
                 flush them.",
            )?,
            failures_total: registrar.counter(
                "elacsym_finder_failures_total",
                "Failed steps of the background check for unflushed rows. Each failed step is retried.",
            )?,
        })
    }
}

/// Corruption metrics.
#[derive(Debug)]
pub struct DamageMetrics {
    /// Objects that this node found corrupt or missing.
    pub quarantined_objects_total: IntCounter,
    /// Queries that skipped unreadable segments.
    pub degraded_queries_total: IntCounter,
    /// Queries that scanned documents because an index was unreadable.
    pub unindexed_queries_total: IntCounter,
}

impl DamageMetrics {
    fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            quarantined_objects_total: registrar.counter(
                "elacsym_quarantined_objects_total",
                "Objects in the bucket that this server found corrupt or missing. Alert on any increase.",
            )?,
            degraded_queries_total: registrar.counter(
                "elacsym_degraded_queries_total",
                "Queries with `allow_degraded` that skipped unreadable segments, so that their results may be incomplete.",
            )?,
            unindexed_queries_total: registrar.counter(
                "elacsym_damaged_index_queries_total",
                "Queries that scanned documents because an index was unreadable. Such queries return complete results, but are slower.",
            )?,
        })
    }
}

/// Registers metrics and records their names.
#[derive(Debug, Default)]
struct Registrar {
    registry: Registry,
    names: Vec<&'static str>,
}

impl Registrar {
    fn render(&self) -> String {
        let families = self.registry.gather();
        TextEncoder::new()
            .encode_to_string(&families)
            .unwrap_or_else(|error| {
                tracing::error!(error = %error, "metrics cannot be rendered");
                String::new()
            })
    }

    fn counter(&mut self, name: &'static str, help: &str) -> Result<IntCounter> {
        self.register(name, IntCounter::new(name, help))
    }

    fn counters(
        &mut self,
        name: &'static str,
        help: &str,
        labels: &[&str],
    ) -> Result<IntCounterVec> {
        self.register(name, IntCounterVec::new(Opts::new(name, help), labels))
    }

    fn gauge(&mut self, name: &'static str, help: &str) -> Result<IntGauge> {
        self.register(name, IntGauge::new(name, help))
    }

    fn float_gauge(&mut self, name: &'static str, help: &str) -> Result<Gauge> {
        self.register(name, Gauge::new(name, help))
    }

    fn histogram(&mut self, name: &'static str, help: &str, buckets: &[f64]) -> Result<Histogram> {
        let opts = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        self.register(name, Histogram::with_opts(opts))
    }

    fn histograms(
        &mut self,
        name: &'static str,
        help: &str,
        labels: &[&str],
    ) -> Result<HistogramVec> {
        let opts = HistogramOpts::new(name, help).buckets(SECONDS_BUCKETS.to_vec());
        self.register(name, HistogramVec::new(opts, labels))
    }

    fn register<C>(&mut self, name: &'static str, made: prometheus::Result<C>) -> Result<C>
    where
        C: Collector + Clone + 'static,
    {
        let registration_error =
            |error| Error::internal(format!("cannot register metric `{name}`")).with_source(error);
        let metric = made.map_err(registration_error)?;
        self.registry
            .register(Box::new(metric.clone()))
            .map_err(registration_error)?;
        self.names.push(name);
        Ok(metric)
    }

    /// Registers the standard process metrics: CPU time, memory and open files.
    #[cfg(target_os = "linux")]
    fn register_process_metrics(&mut self) -> Result<()> {
        let collector = prometheus::process_collector::ProcessCollector::for_self();
        self.registry
            .register(Box::new(collector))
            .map_err(|error| Error::internal("cannot register process metrics").with_source(error))
    }

    #[cfg(not(target_os = "linux"))]
    fn register_process_metrics(&mut self) -> Result<()> {
        Ok(())
    }
}
