//! Liveness, readiness, health and metrics endpoints.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use elacsym_api::NodeHealth;
use elacsym_api::wire::status::Status;
use serde::Serialize;

use super::AppState;
use super::error::{Problem, Reply};
use super::headers::bearer;
use super::unserved::check_enabled;
use crate::engine::describe::ModelState;
use crate::error::Error;

/// 200 as long as the process responds.
pub(super) async fn live() -> Response {
    Json(Status::OK).into_response()
}

/// 200 once requests can be served, and the local models run; else 503.
pub(super) async fn ready(State(state): State<AppState>) -> Response {
    if !state.is_ready() {
        return Problem::from(Error::unavailable("the node is not ready to serve")).into_response();
    }
    match state.check_models() {
        Ok(()) => Json(Status::OK).into_response(),
        Err(error) => Problem::from(error).into_response(),
    }
}

/// Diagnostics of a server.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Health"))]
pub(super) struct HealthReply<'a> {
    /// The reason why the access log cannot be read; absent if it can. No namespace can be created meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    access_log_error: Option<String>,
    /// Number of failed anchor checks of the write-ahead log.
    anchor_failures: u64,
    cache: CacheHealth,
    /// Number of manifests whose stored bytes differ from their state.
    divergence_alarms: u64,
    /// The local models.
    models: Vec<ModelHealth<'a>>,
    /// Number of open namespaces.
    namespaces_open: u64,
    /// Number of objects quarantined as damaged.
    quarantined_objects: u64,
    /// Whether the server accepts requests, and its local models run.
    ready: bool,
    /// Number of segments, as in `elacsym_segments`.
    segments: u64,
    /// Either `OK` or `degraded`.
    status: &'static str,
    store: StoreHealth<'a>,
    tail: TailHealth,
    /// Number of commits whose outcome could not be determined.
    unknown_outcomes: u64,
    /// Namespaces that cannot be read, among those of the request's key.
    unreadable_namespaces: Vec<UnreadableNamespace<'a>>,
    /// The version of the server.
    version: &'static str,
    /// Size of the logs, as in `elacsym_wal_size_bytes`.
    wal_bytes: u64,
}

/// The memory cache.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CacheHealth {
    /// Bytes of the cached blocks of segments.
    block_bytes: u64,
    /// Bytes for blocks and for decoded indexes.
    capacity_bytes: u64,
}

/// A model that the server runs itself.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ModelHealth<'a> {
    /// The error, if it has failed to load.
    error: Option<&'a str>,
    /// The name of the model.
    name: &'a str,
    /// `loading`, `failed` or `ready`.
    state: &'static str,
    /// The settings that were guessed, and those of its files that are not followed.
    warnings: &'a [String],
}

impl<'a> ModelHealth<'a> {
    fn new((name, state): &'a (String, ModelState)) -> Self {
        let (state, error, warnings) = match state {
            ModelState::Loading => ("loading", None, &[][..]),
            ModelState::Failed(message) => ("failed", Some(message.as_str()), &[][..]),
            ModelState::Ready(warnings) => ("ready", None, warnings.as_slice()),
        };
        Self {
            error,
            name,
            state,
            warnings,
        }
    }
}

/// The health of the object store.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct StoreHealth<'a> {
    /// The error, if the store does not respond.
    error: Option<&'a str>,
    /// Whether the store responds.
    ok: bool,
    /// The URL of the store; empty if keys are required and the request has no valid one.
    url: &'a str,
    /// The error, if the store rejects writes.
    write_error: Option<&'a str>,
    /// Whether the store accepts writes.
    writes_ok: bool,
}

/// The unflushed writes of all open namespaces.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TailHealth {
    /// Size in bytes.
    bytes: u64,
    /// Number of rows.
    rows: u64,
}

/// A namespace that cannot be read.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct UnreadableNamespace<'a> {
    /// The name of the namespace.
    namespace: &'a str,
    /// The key of the damaged object.
    object: &'a str,
}

/// Diagnostics; 503 if the store is failing or rejects writes. Also reports `degraded` if a namespace or the access log is unreadable,
/// or a local model cannot be loaded.
pub(super) async fn health(State(state): State<AppState>, headers: HeaderMap) -> Response {
    let NodeHealth {
        details: health,
        has_unreadable_namespaces,
        access_log_error,
    } = state.health(bearer(&headers)).await;
    let models: Vec<ModelHealth> = health.models.iter().map(ModelHealth::new).collect();
    let has_failed_model = models.iter().any(|model| model.error.is_some());
    let (status, summary) = match (health.store_ok, &health.store_write_error) {
        // Other namespaces are still served, and a restart would not help.
        (true, None)
            if has_unreadable_namespaces || has_failed_model || access_log_error.is_some() =>
        {
            (StatusCode::OK, "degraded")
        }
        (true, None) => (StatusCode::OK, "OK"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "degraded"),
    };
    let unreadable_namespaces = health.unreadable_namespaces.iter();
    let unreadable_namespaces = unreadable_namespaces.map(|(name, object)| UnreadableNamespace {
        namespace: name.as_str(),
        object,
    });
    let body = HealthReply {
        access_log_error,
        anchor_failures: health.anchor_failures,
        cache: CacheHealth {
            block_bytes: health.cache_block_bytes,
            capacity_bytes: health.cache_capacity_bytes,
        },
        segments: health.segments,
        wal_bytes: health.wal_bytes,
        divergence_alarms: health.divergence_alarms,
        models,
        namespaces_open: health.namespaces_open,
        quarantined_objects: health.quarantined_objects,
        ready: state.is_ready() && state.check_models().is_ok(),
        status: summary,
        store: StoreHealth {
            error: health.store_error.as_deref(),
            ok: health.store_ok,
            url: &health.store_url,
            write_error: health.store_write_error.as_deref(),
            writes_ok: health.store_write_error.is_none(),
        },
        tail: TailHealth {
            bytes: health.tail_bytes,
            rows: health.tail_rows,
        },
        unknown_outcomes: health.unknown_outcomes,
        unreadable_namespaces: unreadable_namespaces.collect(),
        version: env!("CARGO_PKG_VERSION"),
    };
    (status, Json(body)).into_response()
}

/// All metrics in the Prometheus text format.
pub(super) async fn metrics(State(state): State<AppState>) -> Reply {
    check_enabled(state.settings().metrics, "server.metrics")?;
    state.update_metrics().await;
    let content_type = (
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    );
    Ok(([content_type], state.render_metrics()?).into_response())
}
