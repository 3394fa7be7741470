//! Completeness of the reference pages for metrics and error codes.

use super::tree::is_shipped;

/// Checks that every metric is in `docs/metrics.md` and every error code in `docs/errors.md`.
pub(crate) fn check_documented(path: &str, text: &str, metrics: &str, errors: &str) -> Vec<String> {
    if !is_shipped(path) {
        return Vec::new();
    }
    let mut violations = Vec::new();
    let shipped = text.split("#[cfg(test)]").next().unwrap_or_default();
    for pair in shipped.split('"').collect::<Vec<_>>().windows(2) {
        let [before, word] = pair else { continue };
        let plain = !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
        let is_code = path.ends_with("error/code.rs") && before.ends_with("=> ");
        if plain && is_code && !errors.contains(&format!("`{word}`")) {
            violations.push(format!(
                "{path}: error code `{word}` is not in docs/errors.md"
            ));
        }
        let is_metric = plain && word.starts_with("elacsym_");
        if is_metric && !lists_metric(metrics, word) {
            violations.push(format!("{path}: metric `{word}` is not in docs/metrics.md"));
        }
    }
    violations
}

/// Checks that a dashboard queries only documented metrics.
pub(crate) fn check_dashboard(path: &str, text: &str, metrics: &str) -> Vec<String> {
    if !path.starts_with("grafana/dashboards/") {
        return Vec::new();
    }
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let names = text.split(|c| !is_part(c));
    let names = names.filter(|word| word.starts_with("elacsym_"));
    let unknown = names.filter(|word| {
        let name = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|part| word.strip_suffix(part))
            .unwrap_or(word);
        !lists_metric(metrics, name)
    });
    unknown
        .map(|word| format!("{path}: metric `{word}` is not in docs/metrics.md"))
        .collect()
}

/// Whether the page names the metric, with or without labels.
fn lists_metric(page: &str, name: &str) -> bool {
    page.contains(&format!("`{name}`")) || page.contains(&format!("`{name}{{"))
}

#[test]
fn lint_reports_an_undocumented_metric_or_error_code() {
    let text = "Self::TooOld => \"too_old\", counter(\"elacsym_x_total\", \"Help.\")";
    let check =
        |metrics, errors| check_documented("src/types/error/code.rs", text, metrics, errors).len();
    assert_eq!(check("", ""), 2);
    assert_eq!(check("`elacsym_x_total{kind}`", "`too_old`"), 0);
    assert_eq!(check("`elacsym_x_total_more`", "`too_old`"), 1);
}

#[test]
fn lint_reports_an_undocumented_metric_in_a_dashboard() {
    let expr = "rate(elacsym_x_seconds_bucket{a=\"b\"}[1m]) + elacsym_y";
    let check = |metrics| check_dashboard("grafana/dashboards/a.json", expr, metrics).len();
    assert_eq!(check("`elacsym_x_seconds{kind}`, `elacsym_y`"), 0);
    assert_eq!(check("`elacsym_x_seconds{kind}`"), 1);
    assert_eq!(check(""), 2);
}
