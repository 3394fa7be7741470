//! The follower's own metrics, which tell of a growing slot also while no server takes writes.

use prometheus::core::Collector;
use prometheus::{
    GaugeVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder,
};

use crate::error::{Error, Result};
use crate::runtime::SystemClock;
use crate::types::Clock;

const LABELS: &[&str] = &["namespace"];

/// The series of one table.
#[derive(Debug, Clone)]
pub(super) struct TableMetrics {
    name: String,
    /// The time of the database up to which the namespace is current, in milliseconds since the epoch.
    pub(super) current_at_ms: IntGauge,
    pub(super) lag_bytes: IntGauge,
    pub(super) retained_wal_bytes: IntGauge,
    pub(super) copying: IntGauge,
    pub(super) changes: IntCounter,
    pub(super) rows_set_aside: IntCounter,
    pub(super) failures: IntCounter,
}

impl TableMetrics {
    fn lag_ms(&self, clock: &dyn Clock) -> u64 {
        u64::try_from(clock.now().0 - self.current_at_ms.get()).unwrap_or(0)
    }
}

/// The lag, the retained WAL and the counts of each table.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    lag_seconds: GaugeVec,
    pub(super) tables: Vec<TableMetrics>,
}

fn register<T: Collector + Clone + 'static>(
    registry: &Registry,
    family: prometheus::Result<T>,
) -> Result<T> {
    let family =
        family.and_then(|family| registry.register(Box::new(family.clone())).map(|()| family));
    family.map_err(|error| Error::internal("cannot register a metric").with_source(error))
}

impl Metrics {
    pub(super) fn new(names: &[&str], clock: &dyn Clock) -> Result<Self> {
        let registry = Registry::new();
        let gauges =
            |name, help| register(&registry, IntGaugeVec::new(Opts::new(name, help), LABELS));
        let counters =
            |name, help| register(&registry, IntCounterVec::new(Opts::new(name, help), LABELS));
        let lag = Opts::new(
            "elacsym_follow_lag_seconds",
            "Time since the namespace was last up to date with its PostgreSQL table, measured with the clocks of both the database and \
             the follower.",
        );
        let lag_seconds = register(&registry, GaugeVec::new(lag, LABELS))?;
        let lag_bytes = gauges(
            "elacsym_follow_lag_bytes",
            "Bytes of PostgreSQL's write-ahead log after the position that the follower has confirmed.",
        )?;
        let retained_wal_bytes = gauges(
            "elacsym_follow_retained_wal_bytes",
            "Bytes of write-ahead log that the replication slot makes PostgreSQL keep on its disk.",
        )?;
        let copying = gauges(
            "elacsym_follow_copying",
            "1 while the table is being copied into the namespace, and otherwise 0.",
        )?;
        let changes = counters(
            "elacsym_follow_changes_total",
            "Rows copied from the table, plus later changes applied to the namespace.",
        )?;
        let rows_set_aside = counters(
            "elacsym_follow_rows_set_aside_total",
            "Rows of the table that could not be stored in the namespace.",
        )?;
        let failures = counters(
            "elacsym_follow_failures_total",
            "Times that the follower had to reconnect after a failure.",
        )?;
        let mut tables = Vec::new();
        for name in names {
            let current_at_ms = IntGauge::new("current_at_ms", "Not exported.")
                .map_err(|error| Error::internal("cannot create a metric").with_source(error))?;
            current_at_ms.set(clock.now().0);
            tables.push(TableMetrics {
                name: (*name).to_owned(),
                current_at_ms,
                lag_bytes: lag_bytes.with_label_values(&[name]),
                retained_wal_bytes: retained_wal_bytes.with_label_values(&[name]),
                copying: copying.with_label_values(&[name]),
                changes: changes.with_label_values(&[name]),
                rows_set_aside: rows_set_aside.with_label_values(&[name]),
                failures: failures.with_label_values(&[name]),
            });
        }
        Ok(Self {
            registry,
            lag_seconds,
            tables,
        })
    }

    /// Returns the metrics in Prometheus's text format.
    pub fn render(&self) -> String {
        for table in &self.tables {
            self.lag_seconds
                .with_label_values(&[&table.name])
                .set(table.lag_ms(&SystemClock::new()) as f64 / 1e3);
        }
        TextEncoder::new()
            .encode_to_string(&self.registry.gather())
            .unwrap_or_default()
    }
}
