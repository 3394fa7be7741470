//! The outermost middleware: observes a request, limits its time, and renders its error.

use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use elacsym_api::wire::iceberg;

use super::authorize::permission_of;
use super::error::Problem;
use super::observe::{NO_ROUTE, Observation, RouteKind};
use super::paths::{
    BATCH, BULK, COMPACT, FLUSH, ICEBERG, MCP, NAMESPACE, QUERY, VS_BATCH, VS_BATCH_UPSERT,
    VS_COMPACT, VS_EXPLAIN, VS_HYBRID, VS_QUERY, VS_QUERY_SHORT,
};
use super::permission::Permission;
use super::routes::routes_of;
use super::{AppState, unserved};
use crate::types::limits;

/// Wraps a request. Cancel safe if the handler is.
pub(super) async fn supervise(
    State(state): State<AppState>,
    mut request: Request,
    next_handler: Next,
) -> Response {
    let (route, permission) = (
        route_label(request.extensions().get()),
        permission_of(&request),
    );
    let kind = route_kind(request.method(), route, permission);
    let observation = Observation::begin(&state, &request, route, permission, kind);
    observation
        .namespace
        .set(namespace_label(route, request.uri().path()));
    request.extensions_mut().insert(observation.start_time());
    request.extensions_mut().insert(observation.caller.clone());
    let is_iceberg = request.uri().path().starts_with(ICEBERG);
    let limit_ms = observation.time_limit_ms();
    let mut response = match observation.run(limit_ms, next_handler.run(request)).await {
        Some(Ok(response)) => response,
        Some(Err(error)) => Problem::from(error).into_response(),
        None => Problem::from(observation.timeout_error(limit_ms)).into_response(),
    };
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        observation.report(&problem);
        response = problem.render(
            &observation.request_id,
            std::mem::take(response.headers_mut()),
        );
        if is_iceberg {
            let body = iceberg::error(
                problem.error(),
                problem.status().as_u16(),
                &observation.request_id,
            );
            *response.body_mut() = body.to_string().into();
        }
    }
    observation.end(response.status(), response.headers_mut());
    response
}

fn route_kind(method: &Method, route: &str, permission: Permission) -> RouteKind {
    match (method.as_str(), route) {
        ("POST", BULK) => RouteKind::Load,
        ("POST", NAMESPACE | BATCH | VS_BATCH_UPSERT | VS_BATCH) => RouteKind::Write,
        ("POST", QUERY | VS_QUERY | VS_QUERY_SHORT | VS_EXPLAIN | VS_HYBRID) => RouteKind::Query,
        (_, FLUSH | COMPACT | VS_COMPACT) => RouteKind::Repeatable,
        _ if !method.is_safe() && (permission.exceeds_reading() || route == MCP) => {
            RouteKind::Change
        }
        _ => RouteKind::Repeatable,
    }
}

fn route_label(matched_path: Option<&MatchedPath>) -> &'static str {
    let Some(matched_path) = matched_path else {
        return NO_ROUTE;
    };
    let served_paths = routes_of(matched_path.as_str())
        .iter()
        .map(|route| route.path);
    served_paths
        .chain(unserved::RESERVED_PATHS)
        .find(|path| *path == matched_path.as_str())
        .unwrap_or(NO_ROUTE)
}

/// The raw namespace segment of the path, for logs; empty if the route has none.
fn namespace_label<'a>(route: &str, path: &'a str) -> &'a str {
    let mut segments = route.split('/').zip(path.split('/'));
    let name = segments
        .find(|(pattern, _)| *pattern == "{ns}")
        .map_or("", |(_, name)| name);
    &name[..name.floor_char_boundary(limits::NAMESPACE_NAME_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind::{OutcomeUnknown, Unavailable};
    use crate::http::paths::*;

    #[test]
    fn timed_out_request_that_may_change_data_reports_an_unknown_outcome() {
        for (method, route, kind) in [
            (Method::POST, NAMESPACE, OutcomeUnknown),
            (Method::DELETE, NAMESPACE, OutcomeUnknown),
            (Method::POST, SCHEMA, OutcomeUnknown),
            (Method::POST, UNDELETE, OutcomeUnknown),
            (Method::PATCH, METADATA_V1, OutcomeUnknown),
            (Method::PUT, COMPACTION, OutcomeUnknown),
            (Method::POST, SNAPSHOTS, OutcomeUnknown),
            (Method::DELETE, SNAPSHOT, OutcomeUnknown),
            (Method::POST, SNAPSHOT_RESTORE, OutcomeUnknown),
            (Method::POST, BACKUPS, OutcomeUnknown),
            (Method::DELETE, BACKUP, OutcomeUnknown),
            (Method::POST, BACKUP_RESTORE, OutcomeUnknown),
            (Method::POST, ASYNC, OutcomeUnknown),
            (Method::POST, MERGE, OutcomeUnknown),
            (Method::POST, UNDO, OutcomeUnknown),
            (Method::POST, VS_UPSERT, OutcomeUnknown),
            (Method::POST, KEYS, OutcomeUnknown),
            (Method::POST, FLUSH, Unavailable),
            (Method::POST, ESTIMATE, Unavailable),
            (Method::POST, VS_QUERY, Unavailable),
            (Method::POST, QUERY, Unavailable),
            (Method::GET, SCHEMA, Unavailable),
            (Method::GET, METADATA_V1, Unavailable),
            (Method::HEAD, COMPACTION, Unavailable),
        ] {
            let served_route = routes_of(route).iter().find(|served_route| {
                served_route.method == method || (served_route.method.is_safe() && method.is_safe())
            });
            let route_kind = route_kind(&method, route, served_route.expect("a route").permission);
            let error = elacsym_api::Service::timeout_error(1, route_kind.may_change_data());
            assert_eq!(error.kind(), kind, "{method} {route}");
        }
    }
}
