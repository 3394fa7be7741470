//! Liveness, readiness, health and metrics endpoints.

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::AppState;
use super::error::Problem;
use crate::error::Error;
use crate::telemetry::metrics::usage;

/// 200 as long as the process responds.
pub(super) async fn live() -> Response {
    Json(json!({"status": "OK"})).into_response()
}

/// 200 once requests can be served, else 503.
pub(super) async fn ready(State(state): State<AppState>) -> Response {
    if state.engine.ready() {
        return Json(json!({"status": "OK"})).into_response();
    }
    Problem::from(Error::unavailable("the node is not ready to serve")).into_response()
}

/// Diagnostics; 503 if the store is failing or rejects writes. Also reports `degraded` if a namespace is unreadable.
pub(super) async fn health(State(state): State<AppState>) -> Response {
    let health = state.engine.health().await;
    let (status, word) = match (health.store_ok, &health.store_write_error) {
        // Other namespaces are still served, and a restart would not help.
        (true, None) if !health.unreadable_namespaces.is_empty() => (StatusCode::OK, "degraded"),
        (true, None) => (StatusCode::OK, "OK"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "degraded"),
    };
    let unreadable = health.unreadable_namespaces.iter();
    let unreadable =
        unreadable.map(|(name, object)| json!({"namespace": name.as_str(), "object": object}));
    let body = json!({
        "status": word,
        "version": env!("CARGO_PKG_VERSION"),
        "ready": state.engine.ready(),
        "store": {
            "url": health.store_url,
            "ok": health.store_ok,
            "error": health.store_error,
            "writes_ok": health.store_write_error.is_none(),
            "write_error": health.store_write_error,
        },
        "namespaces_open": health.namespaces_open,
        "tail": {"rows": health.tail_rows, "bytes": health.tail_bytes},
        "anchor_failures": health.anchor_failures,
        "unknown_outcomes": health.unknown_outcomes,
        "divergence_alarms": health.divergence_alarms,
        "quarantined_objects": health.quarantined_objects,
        "unreadable_namespaces": unreadable.collect::<Vec<_>>(),
    });
    (status, Json(body)).into_response()
}

/// All metrics in the Prometheus text format.
pub(super) async fn metrics(State(state): State<AppState>) -> Result<Response, Problem> {
    let kind = (
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    );
    let page = state.metrics.render() + &usage::render(&state.engine.usage())?;
    Ok(([kind], page).into_response())
}
