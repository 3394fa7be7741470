//! The HTTP adapter: routes to operations of the service, errors to status codes.
//!
//! Owns: the route table, headers, request ids, TLS, limits on connections, the rules for browsers. Must not know: the engine, which
//! the service keeps private. Read `routes.rs` first, then `data_plane.rs`; errors become responses only in `error.rs`.

mod admin;
mod aliases;
mod authorize;
mod body;
mod browser;
mod bulk;
mod connection;
mod console;
mod data_plane;
mod documents;
mod embeddings;
mod error;
mod extract;
mod feed;
mod headers;
mod history;
mod iceberg;
mod keys;
pub mod local;
mod maintenance;
#[cfg(feature = "mcp")]
mod mcp;
mod observe;
mod openapi;
mod operations;
mod paths;
pub(crate) mod peers;
mod permission;
mod process;
#[cfg(feature = "qdrant")]
pub mod qdrant;
mod region;
mod routes;
mod serve;
mod state;
mod stream;
mod supervise;
mod table;
mod tls;
mod unserved;
mod vecstore;
mod writer;

use axum::middleware::from_fn_with_state;
use elacsym_api::{Service, ServiceParts};
use tower::ServiceBuilder;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};

use self::state::AppState;

pub use axum::Router;
pub use routes::routes;
pub use serve::{Listener, serve};
pub use table::Route;
pub use tls::Tls;

// For programs that embed the server.
pub use error::status_code;

// gRPC shares these steps of a request.
#[cfg(all(feature = "grpc", feature = "qdrant"))]
pub(crate) use self::headers::api_key;
#[cfg(feature = "grpc")]
pub(crate) use self::{
    body::byte_stream,
    browser::check_proxy,
    error::Problem,
    extract::{LogLabel, StartTime, idempotency_text},
    headers::{bearer, check_headers},
    observe::{NO_ROUTE, Observation, RouteKind, report_stream_error},
    permission::Permission,
};

/// Stands in for the transport in a build without it.
#[cfg(not(feature = "mcp"))]
mod mcp {
    use super::error::Reply;
    use crate::error::{Code, Error, ErrorKind};

    pub(super) async fn serve() -> Reply {
        let message = "MCP is not in this build: build Elacsym with the Cargo feature `mcp`";
        Err(Error::new(ErrorKind::NotFound, Code::NoSuchRoute, message).into())
    }
}

/// Minimum response size for compression; smaller ones already fit in a packet.
const COMPRESSED_BYTES_MIN: u64 = 1_024;

fn compression() -> CompressionLayer<impl Predicate> {
    CompressionLayer::new()
        .quality(CompressionLevel::Fastest)
        .compress_when(SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::SSE))
}

/// Builds the router of a command that serves nothing but its metrics.
#[cfg(feature = "postgres")]
pub(crate) fn metrics_router(
    render: impl Fn() -> String + Clone + Send + Sync + 'static,
) -> Router {
    Router::new().route(
        "/metrics",
        axum::routing::get(move || std::future::ready(render())),
    )
}

/// Builds a service from its parts, and the router for it.
pub fn router(parts: ServiceParts) -> Router {
    service_router(Service::new(parts))
}

/// Builds the router for a service. Layers, from the inside out: authorization, observation (request id, timeout, panics, errors, logs,
/// metrics), response compression, and CORS if an origin is allowed.
pub fn service_router(service: Service) -> Router {
    let state = AppState(service);
    // Combine the layers: each router layer adds a box that every request clones.
    let layers = ServiceBuilder::new()
        .layer(compression())
        .layer(from_fn_with_state(state.clone(), supervise::supervise))
        .layer(from_fn_with_state(state.clone(), authorize::authorize));
    let mut router = routes::router().layer(layers);
    if !state.settings().allowed_origins.is_empty() {
        router = router.layer(from_fn_with_state(state.clone(), browser::share_response));
    }
    router.with_state(state)
}
