//! The HTTP edge: routes to handlers, bodies to typed requests, errors to status codes.
//!
//! Owns: the route table, request ids, authentication, body limits, turbopuffer's vocabulary. Must not know: the store, the log,
//! segments; a handler calls the engine once. Read [`router`] first, then `data_plane.rs`; errors become responses only in
//! `error.rs`.

mod body;
mod bulk;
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
pub mod local;
mod observe;
mod openapi;
mod operations;
mod paths;
mod process;
mod region;
mod serve;
mod stream;
mod unserved;
mod vecstore;
mod writer;

use std::sync::Arc;

use axum::middleware::from_fn_with_state;
use axum::routing::{delete, get, post, put};
use tower::ServiceBuilder;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};

use self::paths::*;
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
        .route(OPERATION, get(operations::status))
        .route(UNDELETE, post(extension::undelete))
        .route(
            COMPACTION,
            get(extension::compaction).put(extension::update_compaction),
        )
        .route(STATS, get(extension::stats))
        .route(BULK, post(bulk::load))
        .route(
            DOCUMENT,
            get(documents::get)
                .put(documents::put)
                .patch(documents::patch)
                .delete(documents::delete),
        )
        .route(SOFT_DELETE, post(documents::soft_delete))
        .route(RESTORE, post(documents::restore))
        .route(TTL, put(documents::set_ttl))
        .route(BATCH, post(documents::batch))
        .route(EXPIRE, post(documents::expire))
        .route(ESTIMATE, post(data_plane::estimate))
        .route(STREAM, get(stream::socket))
        .route(ASYNC, post(history::start_copy))
        .route(
            SNAPSHOTS,
            get(history::snapshots).post(history::create_snapshot),
        )
        .route(SNAPSHOT, delete(history::delete_snapshot))
        .route(SNAPSHOT_RESTORE, post(history::restore_snapshot))
        .route(BACKUPS, get(history::backups).post(history::create_backup))
        .route(BACKUP, delete(history::delete_backup))
        .route(BACKUP_RESTORE, post(history::restore_backup))
        .route(BACKUP_VERIFY, get(history::verify_backup))
        .route(MERGE, post(history::merge))
        .route(UNDO, post(history::undo))
        .route(VERSIONS, get(history::versions))
        .route(VS_UPSERT, post(vecstore::upsert))
        .route(VS_BATCH_UPSERT, post(vecstore::batch_upsert))
        .route(VS_BATCH, post(vecstore::batch_execute))
        .route(VS_QUERY, post(vecstore::query))
        .route(VS_QUERY_SHORT, post(vecstore::query))
        .route(VS_ESTIMATE, post(vecstore::estimate))
        .route(VS_EXPLAIN, post(vecstore::explain))
        .route(VS_HYBRID, post(vecstore::hybrid))
        .route(VS_DELETE, delete(vecstore::delete))
        .route(VS_SOFT_DELETE, post(vecstore::soft_delete))
        .route(VS_RESTORE, post(vecstore::restore))
        .route(VS_COMPACT, post(vecstore::compact))
        .route(VS_STATS, get(vecstore::stats))
        .route(VS_STREAM, get(vecstore::socket))
        // Other methods on these paths are not implemented yet.
        .route(EXPORT, get(export::export).fallback(unserved::answer))
        .route(
            EXPORT_PAGES,
            get(export::export)
                .delete(vecstore::delete)
                .fallback(unserved::answer),
        );
    // Combine the layers: each router layer adds a box that every request clones.
    let around = ServiceBuilder::new()
        .layer(
            CompressionLayer::new()
                .quality(CompressionLevel::Fastest)
                .compress_when(SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::SSE)),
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
