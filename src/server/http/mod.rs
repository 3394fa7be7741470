//! The HTTP edge: routes to handlers, bodies to typed requests, errors to status codes.
//!
//! Owns: the route table, request ids, authorization, TLS, limits on connections and bodies, turbopuffer's vocabulary. Must not know: the store, the log,
//! segments; a handler calls the engine once. Read `routes.rs` first, then `data_plane.rs`; errors become responses only in
//! `error.rs`.

mod admin;
mod authorize;
mod body;
mod browser;
mod bulk;
mod caller;
mod connection;
mod console;
mod data_plane;
mod documents;
mod dto;
mod error;
mod export;
mod extension;
mod extract;
mod feed;
mod history;
mod keys;
pub mod local;
mod observe;
mod openapi;
mod operations;
mod paths;
mod permission;
mod process;
mod region;
mod routes;
mod serve;
mod stream;
mod tenant;
mod tls;
mod unserved;
mod vecstore;
mod writer;

use std::sync::Arc;

use axum::Extension;
use axum::middleware::from_fn_with_state;
use tower::ServiceBuilder;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};

use crate::config::ServerSettings;
use crate::engine::Engine;
use crate::runtime::{ComputePool, MemoryBudget};
use crate::telemetry::Metrics;
use crate::tenancy::Tenancy;
use crate::types::{Clock, Entropy};

pub use axum::Router;
pub use routes::{Route, routes};
pub use serve::{Listener, serve};
pub use tls::Tls;

/// State shared by all handlers.
#[derive(Debug)]
pub struct App {
    /// The engine.
    pub engine: Engine,
    /// Keys, quotas and usage.
    pub tenancy: Arc<Tenancy>,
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

/// Minimum response size for compression; smaller ones already fit in a packet.
const COMPRESSED_BYTES_MIN: u64 = 1_024;

/// Builds the router. Layers, from the inside out: authorization, observation (request id, timeout, panics, errors, logs,
/// metrics), response compression, and CORS if an origin is allowed.
pub fn router(app: App) -> Router {
    let spools = bulk::SpoolSpace::new(app.settings.max_spool_bytes);
    let state = Arc::new(app);
    // Combine the layers: each router layer adds a box that every request clones.
    let around = ServiceBuilder::new()
        .layer(
            CompressionLayer::new()
                .quality(CompressionLevel::Fastest)
                .compress_when(SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::SSE)),
        )
        .layer(from_fn_with_state(Arc::clone(&state), observe::observe))
        .layer(from_fn_with_state(Arc::clone(&state), authorize::authorize))
        .layer(Extension(spools));
    let mut router = routes::router().layer(around);
    if !state.settings.allowed_origins.is_empty() {
        router = router.layer(from_fn_with_state(
            Arc::clone(&state),
            browser::share_response,
        ));
    }
    router.with_state(state)
}
