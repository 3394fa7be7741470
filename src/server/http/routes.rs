//! The route table. A route can only be added with the permission that it needs.

use std::sync::LazyLock;

use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, any, on};
use elacsym_api::Action::{Inspect, Maintain, Manage, Read, Write};

use super::paths::*;
use super::permission::Permission::{self, InBody, InPath, Key, Operator, Owner, Public};
use super::{
    AppState, admin, bulk, console, data_plane, documents, history, keys, maintenance, openapi,
    operations, process, stream, unserved, vecstore,
};

/// A method on a path, and the permission that it needs.
#[derive(Debug, Clone)]
pub struct Route {
    /// The method. `GET` includes `HEAD`.
    pub method: Method,
    /// The path pattern.
    pub path: &'static str,
    pub(super) permission: Permission,
}

/// All routes that have a handler, sorted by path.
pub fn routes() -> &'static [Route] {
    static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
        let mut routes = table().routes;
        routes.sort_by_key(|route| route.path);
        routes
    });
    &ROUTES
}

/// The routes of a path pattern.
pub(super) fn routes_of(path: &str) -> &'static [Route] {
    let rest = &routes()[routes().partition_point(|route| route.path < path)..];
    &rest[..rest.partition_point(|route| route.path == path)]
}

/// Builds the router, without middleware.
pub(super) fn router() -> Router<AppState> {
    let reserved = unserved::PATHS
        .into_iter()
        .fold(table().router, |router, path| {
            router.route(path, any(unserved::not_implemented))
        });
    // Other methods on these paths are not implemented yet.
    let router = [EXPORT, EXPORT_PAGES]
        .into_iter()
        .fold(reserved, |router, path| {
            router.route(path, any(unserved::not_implemented))
        });
    router
        .fallback(unserved::no_such_route)
        .method_not_allowed_fallback(unserved::wrong_method)
}

/// A router under construction, and the list of its routes.
#[derive(Default)]
pub(super) struct Table {
    router: Router<AppState>,
    routes: Vec<Route>,
}

impl Table {
    pub(super) fn add<T: 'static>(
        &mut self,
        method: Method,
        path: &'static str,
        permission: Permission,
        handler: impl Handler<T, AppState>,
    ) {
        let filter = MethodFilter::try_from(method.clone()).expect("a standard method");
        self.router = std::mem::take(&mut self.router).route(path, on(filter, handler));
        self.routes.push(Route {
            method,
            path,
            permission,
        });
    }
}

#[rustfmt::skip]
fn table() -> Table {
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    const PUT: Method = Method::PUT;
    const PATCH: Method = Method::PATCH;
    const DELETE: Method = Method::DELETE;
    let mut table = Table::default();
    console::add_routes(&mut table);
    table.add(GET, LIVEZ, Public, process::live);
    table.add(GET, READY, Public, process::ready);
    table.add(GET, READYZ, Public, process::ready);
    table.add(GET, HEALTH, Public, process::health);
    table.add(GET, METRICS, Public, process::metrics);
    table.add(GET, OPENAPI, Public, openapi::serve);
    table.add(GET, LIMITS, Key, admin::limits);
    table.add(GET, NAMESPACES, Key, data_plane::list);
    table.add(POST, NAMESPACE, InPath(Write), data_plane::write);
    table.add(DELETE, NAMESPACE, InPath(Manage), data_plane::delete);
    table.add(POST, QUERY, InPath(Read), data_plane::query);
    table.add(POST, EXPLAIN, InPath(Read), data_plane::explain);
    table.add(POST, RECALL, InPath(Read), data_plane::recall);
    table.add(GET, SCHEMA, InPath(Read), data_plane::schema);
    table.add(POST, SCHEMA, InPath(Write), data_plane::update_schema);
    table.add(GET, METADATA_V1, InPath(Read), data_plane::metadata_v1);
    table.add(PATCH, METADATA_V1, InPath(Manage), data_plane::update_metadata);
    table.add(GET, METADATA_V2, InPath(Read), data_plane::metadata_v2);
    table.add(GET, WARM, InPath(Inspect), data_plane::warm);
    table.add(GET, WARM_CACHE, InPath(Inspect), data_plane::warm);
    table.add(GET, PURGE_CACHE, InPath(Inspect), data_plane::purge_cache);
    table.add(POST, ESTIMATE, InPath(Inspect), data_plane::estimate);
    table.add(GET, EXPORT, InPath(Read), data_plane::export);
    table.add(GET, EXPORT_PAGES, InPath(Read), data_plane::export);
    table.add(GET, STREAM, InPath(Read), stream::socket);
    table.add(POST, FLUSH, InPath(Write), maintenance::flush);
    table.add(POST, COMPACT, InPath(Write), maintenance::compact);
    table.add(GET, OPERATION, InPath(Inspect), operations::status);
    table.add(POST, UNDELETE, InPath(Manage), maintenance::undelete);
    table.add(GET, COMPACTION, InPath(Inspect), maintenance::compaction);
    table.add(PUT, COMPACTION, InPath(Manage), maintenance::update_compaction);
    table.add(GET, STATS, InPath(Inspect), maintenance::stats);
    table.add(POST, BULK, InPath(Write), bulk::load);
    table.add(GET, DOCUMENT, InPath(Read), documents::get);
    table.add(PUT, DOCUMENT, InPath(Write), documents::put);
    table.add(PATCH, DOCUMENT, InPath(Write), documents::patch);
    table.add(DELETE, DOCUMENT, InPath(Write), documents::delete);
    table.add(POST, SOFT_DELETE, InPath(Write), documents::soft_delete);
    table.add(POST, RESTORE, InPath(Write), documents::restore);
    table.add(PUT, TTL, InPath(Write), documents::set_ttl);
    table.add(POST, BATCH, InPath(Write), documents::batch);
    table.add(POST, EXPIRE, InPath(Write), documents::expire);
    table.add(POST, ASYNC, InPath(Write), history::start_copy);
    table.add(GET, SNAPSHOTS, InPath(Inspect), history::snapshots);
    table.add(POST, SNAPSHOTS, InPath(Write), history::create_snapshot);
    table.add(DELETE, SNAPSHOT, InPath(Manage), history::delete_snapshot);
    table.add(POST, SNAPSHOT_RESTORE, InPath(Maintain), history::restore_snapshot);
    table.add(GET, BACKUPS, InPath(Maintain), history::backups);
    table.add(POST, BACKUPS, InPath(Maintain), history::create_backup);
    table.add(DELETE, BACKUP, InPath(Manage), history::delete_backup);
    table.add(POST, BACKUP_RESTORE, InPath(Maintain), history::restore_backup);
    table.add(GET, BACKUP_VERIFY, InPath(Maintain), history::verify_backup);
    table.add(POST, MERGE, InPath(Write), history::merge);
    table.add(POST, UNDO, InPath(Manage), history::undo);
    table.add(GET, VERSIONS, InPath(Inspect), history::versions);
    table.add(POST, VS_UPSERT, InBody(Write), vecstore::upsert);
    table.add(POST, VS_BATCH_UPSERT, InBody(Write), vecstore::batch_upsert);
    table.add(POST, VS_BATCH, InBody(Write), vecstore::batch_execute);
    table.add(POST, VS_QUERY, InBody(Read), vecstore::query);
    table.add(POST, VS_QUERY_SHORT, InBody(Read), vecstore::query);
    table.add(POST, VS_ESTIMATE, InBody(Inspect), vecstore::estimate);
    table.add(POST, VS_EXPLAIN, InBody(Read), vecstore::explain);
    table.add(POST, VS_HYBRID, InBody(Read), vecstore::hybrid);
    table.add(DELETE, VS_DELETE, InBody(Write), vecstore::delete);
    table.add(DELETE, EXPORT_PAGES, InBody(Write), vecstore::delete);
    table.add(POST, VS_SOFT_DELETE, InBody(Write), vecstore::soft_delete);
    table.add(POST, VS_RESTORE, InBody(Write), vecstore::restore);
    table.add(POST, VS_COMPACT, InBody(Write), vecstore::compact);
    table.add(GET, VS_STATS, InBody(Inspect), vecstore::stats);
    table.add(GET, VS_STREAM, InBody(Read), vecstore::socket);
    table.add(GET, TENANTS, Operator, admin::list);
    table.add(GET, VS_TENANTS, Operator, admin::list_bare);
    table.add(GET, TIERS, Key, admin::tiers);
    table.add(GET, AUDIT, Operator, admin::audit);
    table.add(GET, KEYS, Operator, keys::list);
    table.add(POST, KEYS, Operator, keys::create);
    table.add(GET, KEY, Operator, keys::get);
    table.add(DELETE, KEY, Operator, keys::revoke);
    table.add(POST, KEY_ROTATE, Operator, keys::rotate);
    table.add(GET, KEY_QUOTAS, Operator, keys::quotas);
    table.add(PUT, KEY_QUOTAS, Operator, keys::set_quotas);
    for [tenants, tenant, quotas, status, stats, totals] in [
        [TENANTS, TENANT, TENANT_QUOTAS, TENANT_STATUS, TENANT_STATS, TOTALS],
        [VS_TENANTS, VS_TENANT, VS_TENANT_QUOTAS, VS_TENANT_STATUS, VS_TENANT_STATS, VS_TOTALS],
    ] {
        table.add(POST, tenants, Operator, admin::create);
        table.add(GET, tenant, Owner, admin::get);
        table.add(DELETE, tenant, Operator, admin::delete);
        table.add(PUT, quotas, Operator, admin::set_quotas);
        table.add(PUT, status, Operator, admin::set_status);
        table.add(GET, stats, Owner, admin::stats);
        table.add(GET, totals, Operator, admin::totals);
    }
    table
}
