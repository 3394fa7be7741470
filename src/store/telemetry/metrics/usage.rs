//! Metrics computed at each scrape: total sizes, and series for the busiest and the fullest namespaces.

use prometheus::{CounterVec, GaugeVec, Opts};

use super::Registrar;
use crate::error::Result;
use crate::types::NamespaceName;

/// Number of namespaces that get their own series.
const BUSIEST_NAMESPACES: usize = 20;

/// The namespaces that a server knows.
#[derive(Debug)]
pub struct Inventory {
    /// The size of each.
    pub usages: Vec<Usage>,
    /// The share in use of a quota of size, for those that have one.
    pub quota_utilizations: Vec<(NamespaceName, f64)>,
    /// Whether the last census found all namespaces of the store.
    pub is_complete: bool,
    /// Whether series may name namespaces.
    pub shows_names: bool,
}

impl Inventory {
    /// Renders the metrics of [`render`], and those of quotas.
    pub fn render(mut self) -> Result<String> {
        let mut registrar = Registrar::default();
        let completeness = registrar.gauge(
            "elacsym_census_complete",
            "1 if the last census (the background measurement of the namespaces in the bucket) covered every namespace, and otherwise 0.",
        )?;
        completeness.set(self.is_complete.into());
        let utilizations = gauges(
            &mut registrar,
            "elacsym_namespace_quota_utilization_ratio",
            "Share that a namespace uses of its document quota or of its storage quota, whichever share is higher. By default there is \
             one series, for the fullest namespace, with an empty label. With `metrics.per_namespace`, the twenty fullest namespaces are \
             reported by name.",
            &["namespace"],
        )?;
        self.quota_utilizations
            .sort_by(|(_, a), (_, b)| b.total_cmp(a));
        self.quota_utilizations.truncate(if self.shows_names {
            BUSIEST_NAMESPACES
        } else {
            1
        });
        for (name, utilization) in &self.quota_utilizations {
            let label = if self.shows_names { name.as_str() } else { "" };
            utilizations.with_label_values(&[label]).set(*utilization);
        }
        Ok(render(&self.usages)? + &registrar.render())
    }
}

/// The size of a namespace, and its requests since this server opened it.
#[derive(Debug, Clone)]
pub struct Usage {
    /// The namespace name.
    pub name: NamespaceName,
    /// Documents, including segment rows that unflushed writes replace or delete.
    pub rows: u64,
    /// Documents times vector attributes.
    pub vectors: u64,
    /// Live segments.
    pub segments: u64,
    /// Bytes of the log; without a census, only from the block of the last flush on.
    pub wal_bytes: u64,
    /// Bytes of Parquet files.
    pub document_bytes: u64,
    /// Bytes of index files.
    pub index_bytes: u64,
    /// Age of the oldest unflushed rows.
    pub flush_lag_ms: u64,
    /// Queries and writes; `None` if not recorded.
    pub requests: Option<Requests>,
}

/// The requests to one namespace.
#[derive(Debug, Clone, Copy, Default)]
pub struct Requests {
    /// Queries.
    pub queries: Tally,
    /// Writes.
    pub writes: Tally,
    /// Request count, decayed over time.
    pub recent: f64,
}

/// The totals of one kind of request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tally {
    /// Requests.
    pub count: u64,
    /// Failed requests.
    pub errors: u64,
    /// Total request time.
    pub seconds: f64,
}

/// A size metric: aggregate name, per-namespace name, help text and getter.
type SizeGauge = (&'static str, &'static str, &'static str, fn(&Usage) -> u64);

const SIZE_GAUGES: [SizeGauge; 4] = [
    (
        "elacsym_rows",
        "elacsym_namespace_rows",
        "Number of documents. A document that was replaced or deleted may still count until the next flush.",
        |usage| usage.rows,
    ),
    (
        "elacsym_vectors",
        "elacsym_namespace_vectors",
        "Number of documents multiplied by the number of vector attributes.",
        |usage| usage.vectors,
    ),
    (
        "elacsym_segments",
        "elacsym_namespace_segments",
        "Number of segments (immutable sets of files with documents and their indexes) in use.",
        |usage| usage.segments,
    ),
    (
        "elacsym_wal_size_bytes",
        "elacsym_namespace_wal_size_bytes",
        "Size of the write-ahead log. Without a census (`metrics.census`), only the part from the log block of the last flush onward is \
         counted.",
        |usage| usage.wal_bytes,
    ),
];
const FILES_HELP: &str = "Size of the segment files in use. `kind` is `documents` for the files of documents, or `index` for index files.";
const LAG_HELP: &str = "Age of the oldest row that awaits a flush. Only namespaces that are open on this server are covered.";

/// Renders namespace metrics. Each scrape uses a fresh registry, so that no series outlives its namespace.
pub fn render(usages: &[Usage]) -> Result<String> {
    let mut registrar = Registrar::default();
    totals(&mut registrar, usages)?;
    let mut busiest_namespaces: Vec<_> = usages
        .iter()
        .filter_map(|usage| Some((usage, usage.requests?)))
        .collect();
    busiest_namespaces.sort_by(|(_, a), (_, b)| b.recent.total_cmp(&a.recent));
    busiest_namespaces.truncate(BUSIEST_NAMESPACES);
    register_per_namespace(&mut registrar, &busiest_namespaces)?;
    Ok(registrar.render())
}

fn totals(registrar: &mut Registrar, usages: &[Usage]) -> Result<()> {
    let sum = |size: fn(&Usage) -> u64| usages.iter().map(size).sum::<u64>();
    registrar
        .gauge(
            "elacsym_namespaces",
            "Number of existing namespaces that the metrics of counts and sizes cover. With `metrics.census`, they cover the bucket \
             rather than one server, so combine the values of several servers with `max`, not `sum`.",
        )?
        .set(usages.len() as i64);
    for (name, _, help, size) in SIZE_GAUGES {
        registrar.gauge(name, help)?.set(sum(size) as i64);
    }
    let file_size_gauges = gauges(registrar, "elacsym_index_size_bytes", FILES_HELP, &["kind"])?;
    file_size_gauges
        .with_label_values(&["documents"])
        .set(sum(|usage| usage.document_bytes) as f64);
    file_size_gauges
        .with_label_values(&["index"])
        .set(sum(|usage| usage.index_bytes) as f64);
    let lag_ms = usages
        .iter()
        .map(|usage| usage.flush_lag_ms)
        .max()
        .unwrap_or(0);
    registrar
        .float_gauge("elacsym_flush_lag_seconds", LAG_HELP)?
        .set(lag_ms as f64 / 1e3);
    Ok(())
}

fn register_per_namespace(
    registrar: &mut Registrar,
    busiest_namespaces: &[(&Usage, Requests)],
) -> Result<()> {
    for (_, name, help, size) in SIZE_GAUGES {
        let sizes = gauges(registrar, name, help, &["namespace"])?;
        for (usage, _) in busiest_namespaces {
            sizes
                .with_label_values(&[usage.name.as_str()])
                .set(size(usage) as f64);
        }
    }
    let file_size_gauges = gauges(
        registrar,
        "elacsym_namespace_index_size_bytes",
        FILES_HELP,
        &["namespace", "kind"],
    )?;
    let lag = gauges(
        registrar,
        "elacsym_namespace_flush_lag_seconds",
        LAG_HELP,
        &["namespace"],
    )?;
    let mut counters = |name, help| {
        registrar.register(
            name,
            CounterVec::new(Opts::new(name, help), &["namespace", "operation"]),
        )
    };
    let counts = counters(
        "elacsym_namespace_requests_total",
        "Requests to the namespace since this server opened it. `operation` is `query` or `write`.",
    )?;
    let errors = counters(
        "elacsym_namespace_errors_total",
        "Requests to the namespace that ended in an error since this server opened it. `operation` is `query` or `write`.",
    )?;
    let seconds = counters(
        "elacsym_namespace_request_seconds_total",
        "Total time spent on requests to the namespace since this server opened it. `operation` is `query` or `write`.",
    )?;
    for (usage, requests) in busiest_namespaces {
        let name = usage.name.as_str();
        file_size_gauges
            .with_label_values(&[name, "documents"])
            .set(usage.document_bytes as f64);
        file_size_gauges
            .with_label_values(&[name, "index"])
            .set(usage.index_bytes as f64);
        lag.with_label_values(&[name])
            .set(usage.flush_lag_ms as f64 / 1e3);
        for (labels, tally) in [
            ([name, "query"], requests.queries),
            ([name, "write"], requests.writes),
        ] {
            counts.with_label_values(&labels).inc_by(tally.count as f64);
            errors
                .with_label_values(&labels)
                .inc_by(tally.errors as f64);
            seconds.with_label_values(&labels).inc_by(tally.seconds);
        }
    }
    Ok(())
}

fn gauges(
    registrar: &mut Registrar,
    name: &'static str,
    help: &str,
    labels: &[&str],
) -> Result<GaugeVec> {
    registrar.register(name, GaugeVec::new(Opts::new(name, help), labels))
}
