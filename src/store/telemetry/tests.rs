use super::Metrics;
use super::metrics::AppendOutcome;

fn metrics() -> Metrics {
    Metrics::new().expect("names are unique")
}

/// Asserts that the rendered metrics contain `line`.
fn assert_rendered(metrics: &Metrics, line: &str) {
    let text = metrics.render();
    assert!(
        text.lines().any(|rendered_line| rendered_line == line),
        "no `{line}` in:\n{text}"
    );
}

/// Records a value for every labelled family, so that all are rendered.
fn record_everything(metrics: &Metrics) {
    metrics
        .http
        .observe("/v2/namespaces/{namespace}", "POST", 200, 0.003);
    metrics.http.count_error("/", "internal");
    metrics.compaction.count("asked", true);
    metrics.wal.observe_append(AppendOutcome::Committed, 0.1, 3);
    metrics.query.observe("vector", 0.02, 1_000);
    let fleet = &metrics.fleet;
    fleet.servers.with_label_values(&["Connected"]).set(1);
    fleet.calls_total.with_label_values(&["scan", "ok"]).inc();
    let models = &metrics.models;
    models.calls_total.with_label_values(&["m", "ok"]).inc();
    models.call_seconds.with_label_values(&["m"]).observe(0.1);
    models.texts_total.with_label_values(&["m"]).inc();
    models.tokens_total.with_label_values(&["m"]).inc();
}

#[test]
fn every_metric_name_ends_in_its_unit() {
    let units = [
        "_total",
        "_seconds",
        "_bytes",
        "_rows",
        "_requests",
        "_namespaces",
        "_segments",
        "_servers",
        "_entries",
        "_ratio",
    ];
    let metrics = metrics();
    assert!(metrics.names().len() > 10, "found {:?}", metrics.names());
    for name in metrics.names() {
        assert!(name.starts_with("elacsym_"), "{name}");
        assert!(units.iter().any(|unit| name.ends_with(unit)), "{name}");
    }
}

#[test]
fn every_counter_and_only_a_counter_ends_in_total() {
    let metrics = metrics();
    record_everything(&metrics);
    let text = metrics.render();
    for name in metrics.names() {
        let is_counter = text
            .lines()
            .any(|line| line == format!("# TYPE {name} counter"));
        assert_eq!(is_counter, name.ends_with("_total"), "{name}");
    }
}

#[test]
fn rendered_metrics_include_every_registered_name_and_process_metrics() {
    let metrics = metrics();
    record_everything(&metrics);
    let text = metrics.render();
    for name in metrics.names() {
        assert!(text.contains(&format!("# HELP {name} ")), "{name}");
    }
    #[cfg(target_os = "linux")]
    assert!(text.contains("process_resident_memory_bytes "), "{text}");
}

#[test]
fn recorded_metric_values_appear_in_the_prometheus_output() {
    let metrics = metrics();
    record_everything(&metrics);
    metrics.namespace.tail_bytes.add(42);
    assert_rendered(
        &metrics,
        r#"elacsym_http_requests_total{method="POST",route="/v2/namespaces/{namespace}",status="200"} 1"#,
    );
    assert_rendered(&metrics, r#"elacsym_query_seconds_count{kind="vector"} 1"#);
    assert_rendered(&metrics, "elacsym_query_scanned_rows_total 1000");
    assert_rendered(&metrics, "elacsym_wal_group_requests_sum 3");
    assert_rendered(&metrics, "elacsym_tail_bytes 42");
}

#[test]
fn wal_outcome_counters_are_rendered_at_zero() {
    let metrics = metrics();
    for outcome in ["committed", "failed", "unknown"] {
        assert_rendered(
            &metrics,
            &format!("elacsym_wal_appends_total{{outcome=\"{outcome}\"}} 0"),
        );
    }
}

#[test]
fn unknown_http_method_is_labelled_other() {
    let metrics = metrics();
    metrics.http.observe("/", "BREW", 405, 0.0);
    assert_rendered(
        &metrics,
        r#"elacsym_http_requests_total{method="other",route="/",status="405"} 1"#,
    );
}

#[test]
fn default_metrics_have_no_namespace_label() {
    let metrics = metrics();
    record_everything(&metrics);
    let allowed_labels = [
        "route",
        "method",
        "status",
        "outcome",
        "kind",
        "le",
        "type",
        "tier",
        "operation",
        "result",
        "trigger",
        "model",
    ];
    for line in metrics
        .render()
        .lines()
        .filter(|line| line.starts_with("elacsym_"))
    {
        // Values may contain braces and commas, so locate names by the following `="`.
        for text_before_value in line.rsplit("=\"").skip(1) {
            let name = text_before_value
                .rsplit(['{', ','])
                .next()
                .unwrap_or(text_before_value);
            assert!(allowed_labels.contains(&name), "label `{name}` in `{line}`");
        }
    }
}
