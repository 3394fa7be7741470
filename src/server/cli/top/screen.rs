//! The lines of `elacsym top`, within 80 columns: the server, its store, and its busiest namespaces. Pure.

use indicatif::{HumanBytes, HumanCount};

use super::scrape::Scrape;

/// Renders a scrape and the rates since the previous one.
pub(super) fn render(now: &Scrape, rates: &Scrape) -> Vec<String> {
    [
        latency_lines(rates),
        server_lines(now, rates),
        namespaces(now, rates),
    ]
    .join(&String::new())
}

fn latency_lines(rates: &Scrape) -> Vec<String> {
    let histograms = [
        ("queries", "elacsym_query_duration_seconds"),
        ("upserts", "elacsym_upsert_duration_seconds"),
        ("store", "elacsym_store_request_seconds"),
    ];
    let mut lines = vec![format!(
        "{:>20}{:>12}{:>12}{:>12}",
        "PER SECOND", "P50", "P95", "P99"
    )];
    lines.extend(histograms.map(|(title, name)| {
        let [p50, p95, p99] =
            [0.5, 0.95, 0.99].map(|quantile| format_duration(rates.quantile(name, quantile)));
        format!(
            "{title:<10}{:>10.1}{p50:>12}{p95:>12}{p99:>12}",
            rates.sum(&format!("{name}_count"), &[])
        )
    }));
    lines
}

fn server_lines(now: &Scrape, rates: &Scrape) -> Vec<String> {
    let (gauge, rate) = (|name| now.sum(name, &[]), |name| rates.sum(name, &[]));
    let throughput = |operations: [&str; 2]| {
        format_bytes(
            operations
                .iter()
                .map(|operation| {
                    rates.sum("elacsym_store_bytes_total", &[("operation", operation)])
                })
                .sum(),
        )
    };
    let [hits, misses] = ["elacsym_cache_hits_total", "elacsym_cache_misses_total"]
        .map(|name| rates.sum(name, &[("tier", "memory")]));
    let hit_ratio = if hits + misses > 0.0 {
        format!("{:.1} % hits", 100.0 * hits / (hits + misses))
    } else {
        "no reads".to_owned()
    };
    vec![
        format!(
            "errors/s  {}",
            breakdown(rates, "elacsym_errors_total", "type")
        ),
        format!(
            "rows/s    {}",
            breakdown(rates, "elacsym_written_rows_total", "operation")
        ),
        format!(
            "store/s   {}",
            breakdown(rates, "elacsym_store_requests_total", "operation")
        ),
        format!(
            "          {} read, {} written",
            throughput(["get", "get_range"]),
            throughput(["create", "put"])
        ),
        format!(
            "cache     {hit_ratio}, blocks {}, vectors {}",
            format_bytes(gauge("elacsym_cache_used_bytes")),
            format_bytes(gauge("elacsym_cache_code_bytes"))
        ),
        format!(
            "data      namespaces {}, rows {}, segments {} ({})",
            format_count(gauge("elacsym_namespaces")),
            format_count(gauge("elacsym_rows")),
            format_count(gauge("elacsym_segments")),
            format_bytes(gauge("elacsym_index_size_bytes"))
        ),
        format!(
            "backlog   {} to flush (for {:.0} s), {} to merge",
            format_bytes(gauge("elacsym_tail_bytes")),
            gauge("elacsym_flush_lag_seconds"),
            format_bytes(gauge("elacsym_compaction_debt_bytes"))
        ),
        format!(
            "process   {} resident, {:.0} % CPU",
            format_bytes(gauge("process_resident_memory_bytes")),
            100.0 * rate("process_cpu_seconds_total")
        ),
    ]
}

fn namespaces(now: &Scrape, rates: &Scrape) -> Vec<String> {
    const REQUESTS_METRIC: &str = "elacsym_namespace_requests_total";
    if !now.has(REQUESTS_METRIC) {
        return vec![
            "The busiest namespaces appear here with `metrics.per_namespace = true`.".to_owned(),
        ];
    }
    let mut lines = vec![format!(
        "{:>9}{:>9}{:>10}{:>13}{:>9}  NAMESPACE",
        "QUERIES/S", "WRITES/S", "MEAN", "ROWS", "SEGMENTS"
    )];
    for (name, request_rate) in rates.sum_by(REQUESTS_METRIC, "namespace") {
        let namespace_label = ("namespace", name);
        let [queries, writes] = ["query", "write"].map(|operation| {
            rates.sum(
                REQUESTS_METRIC,
                &[namespace_label, ("operation", operation)],
            )
        });
        let mean = format_duration((request_rate > 0.0).then(|| {
            rates.sum(
                "elacsym_namespace_request_seconds_total",
                &[namespace_label],
            ) / request_rate
        }));
        let [rows, segments] = ["elacsym_namespace_rows", "elacsym_namespace_segments"]
            .map(|size| format_count(now.sum(size, &[namespace_label])));
        lines.push(format!(
            "{queries:>9.1}{writes:>9.1}{mean:>10}{rows:>13}{segments:>9}  {name}"
        ));
    }
    lines
}

fn breakdown(rates: &Scrape, name: &str, label: &str) -> String {
    let label_rates = rates
        .sum_by(name, label)
        .into_iter()
        .filter(|(_, rate)| *rate > 0.0);
    let label_rates: Vec<String> = label_rates
        .map(|(value, rate)| format!("{value} {rate:.1}"))
        .collect();
    if label_rates.is_empty() {
        "none".to_owned()
    } else {
        label_rates.join(", ")
    }
}

fn format_duration(seconds: Option<f64>) -> String {
    match seconds {
        None => "-".to_owned(),
        Some(seconds) if seconds < 1.0 => format!("{:.2} ms", seconds * 1e3),
        Some(seconds) => format!("{seconds:.2} s"),
    }
}

fn format_bytes(value: f64) -> HumanBytes {
    HumanBytes(value as u64)
}

fn format_count(value: f64) -> String {
    HumanCount(value as u64).to_string()
}
