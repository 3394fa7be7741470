//! The HTTP edge: routes to handlers, bodies to typed requests, errors to status codes.
//!
//! Owns: the route table, request ids, authentication, body limits, turbopuffer's vocabulary. Must not know: the store, the log,
//! segments; a handler calls the engine once. Read [`router`] first, then `data_plane.rs`; errors become responses only in
//! `error.rs`.

mod body;
mod bulk;
mod console;
mod data_plane;
mod dto;
mod error;
mod export;
mod extension;
mod extract;
pub mod local;
mod observe;
mod openapi;
mod process;
mod region;
mod serve;
mod unserved;

use std::sync::Arc;

use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use tower::ServiceBuilder;
use tower_http::CompressionLevel;
use tower_http::compression::{CompressionLayer, predicate::SizeAbove};

use crate::access::Keyring;
use crate::config::ServerSettings;
use crate::engine::Engine;
use crate::runtime::{ComputePool, MemoryBudget};
use crate::telemetry::Metrics;
use crate::types::{Clock, Entropy};

pub use axum::Router;
pub use serve::serve;

/// State shared by all handlers.
#[derive(Debug)]
pub struct App {
    /// The engine.
    pub engine: Engine,
    /// Valid keys.
    pub keyring: Arc<Keyring>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Memory budget for request bodies, raw and decoded.
    pub budget: MemoryBudget,
    /// The pool that decompresses and parses large bodies.
    pub compute: Arc<ComputePool>,
    /// HTTP limits and timeouts.
    pub settings: Arc<ServerSettings>,
    /// The clock for timing requests.
    pub clock: Arc<dyn Clock>,
    /// Randomness for request ids.
    pub entropy: Arc<dyn Entropy>,
}

/// A single `Arc`, so each of a request's several clones costs one reference count increment.
type AppState = Arc<App>;

pub(super) const LIVEZ: &str = "/livez";
pub(super) const READY: &str = "/ready";
pub(super) const READYZ: &str = "/readyz";
pub(super) const HEALTH: &str = "/health";
pub(super) const METRICS: &str = "/metrics";
pub(super) const OPENAPI: &str = "/openapi.json";
pub(super) const NAMESPACES: &str = "/v1/namespaces";
pub(super) const NAMESPACE: &str = "/v2/namespaces/{ns}";
pub(super) const QUERY: &str = "/v2/namespaces/{ns}/query";
pub(super) const EXPLAIN: &str = "/v2/namespaces/{ns}/explain_query";
pub(super) const RECALL: &str = "/v1/namespaces/{ns}/_debug/recall";
pub(super) const SCHEMA: &str = "/v1/namespaces/{ns}/schema";
pub(super) const METADATA_V1: &str = "/v1/namespaces/{ns}/metadata";
pub(super) const METADATA_V2: &str = "/v2/namespaces/{ns}/metadata";
pub(super) const WARM: &str = "/v1/namespaces/{ns}/hint_cache_warm";
pub(super) const WARM_CACHE: &str = "/v1/namespaces/{ns}/_debug/warm_cache";
pub(super) const PURGE_CACHE: &str = "/v1/namespaces/{ns}/_debug/purge_cache";
pub(super) const FLUSH: &str = "/v1/namespaces/{ns}/flush";
pub(super) const COMPACT: &str = "/v1/namespaces/{ns}/compact";
pub(super) const OPERATION: &str = "/v1/namespaces/{ns}/operations/{token}";
pub(super) const COMPACTION: &str = "/v1/namespaces/{ns}/config/compaction";
pub(super) const STATS: &str = "/v1/namespaces/{ns}/stats";
pub(super) const EXPORT: &str = "/v1/namespaces/{ns}";
pub(super) const EXPORT_PAGES: &str = "/v1/vectors/{ns}";
pub(super) const BULK: &str = "/v1/namespaces/{ns}/bulk";
pub(super) const UNDELETE: &str = "/v1/namespaces/{ns}/undelete";

/// The route patterns of the API.
pub(super) const SERVED: [&str; 26] = [
    LIVEZ,
    READY,
    READYZ,
    HEALTH,
    METRICS,
    OPENAPI,
    NAMESPACES,
    NAMESPACE,
    QUERY,
    EXPLAIN,
    RECALL,
    SCHEMA,
    METADATA_V1,
    METADATA_V2,
    WARM,
    WARM_CACHE,
    PURGE_CACHE,
    FLUSH,
    COMPACT,
    OPERATION,
    UNDELETE,
    COMPACTION,
    STATS,
    BULK,
    EXPORT,
    EXPORT_PAGES,
];

/// Minimum response size for compression; smaller ones already fit in a packet.
const COMPRESSED_BYTES_MIN: u64 = 1_024;

/// Builds the router. Layers, from the inside out: authentication, observation (request id, timeout, panics, errors, logs,
/// metrics) and response compression.
pub fn router(app: App) -> Router {
    let state = Arc::new(app);
    let mut routes = console::routes()
        .route(LIVEZ, get(process::live))
        .route(READY, get(process::ready))
        .route(READYZ, get(process::ready))
        .route(HEALTH, get(process::health))
        .route(METRICS, get(process::metrics))
        .route(OPENAPI, get(openapi::serve))
        .route(NAMESPACES, get(data_plane::list))
        .route(
            NAMESPACE,
            post(data_plane::write).delete(data_plane::delete),
        )
        .route(QUERY, post(data_plane::query))
        .route(EXPLAIN, post(data_plane::explain))
        .route(RECALL, post(data_plane::recall))
        .route(
            SCHEMA,
            get(data_plane::schema).post(data_plane::update_schema),
        )
        .route(
            METADATA_V1,
            get(data_plane::metadata_v1).patch(data_plane::update_metadata),
        )
        .route(METADATA_V2, get(data_plane::metadata_v2))
        .route(WARM, get(data_plane::warm))
        .route(WARM_CACHE, get(data_plane::warm))
        .route(PURGE_CACHE, get(data_plane::purge_cache))
        .route(FLUSH, post(extension::flush))
        .route(COMPACT, post(extension::compact))
        .route(OPERATION, get(extension::operation))
        .route(UNDELETE, post(extension::undelete))
        .route(
            COMPACTION,
            get(extension::compaction).put(extension::update_compaction),
        )
        .route(STATS, get(extension::stats))
        .route(BULK, post(bulk::load))
        // Other methods on these paths are not implemented yet.
        .route(EXPORT, get(export::export).fallback(unserved::answer))
        .route(EXPORT_PAGES, get(export::export).fallback(unserved::answer));
    // Combine the layers: each router layer adds a box that every request clones.
    let around = ServiceBuilder::new()
        .layer(
            CompressionLayer::new()
                .quality(CompressionLevel::Fastest)
                .compress_when(SizeAbove::new(COMPRESSED_BYTES_MIN)),
        )
        .layer(from_fn_with_state(Arc::clone(&state), observe::observe))
        .layer(from_fn_with_state(
            Arc::clone(&state),
            extract::authenticate,
        ));
    for path in unserved::PATHS {
        routes = routes.route(path, axum::routing::any(unserved::answer));
    }
    routes
        .fallback(unserved::no_such_route)
        .method_not_allowed_fallback(unserved::wrong_method)
        .layer(around)
        .with_state(state)
}
