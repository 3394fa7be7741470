//! Per-request middleware: request id, timeout, panic recovery, error bodies, logging, metrics and tracing.

use std::panic::AssertUnwindSafe;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use elacsym_api::Service;
use futures::FutureExt;

use super::authorize::permission_of;
use super::error::Problem;
use super::extract::{CallerName, StartTime};
use super::paths::{
    BATCH, BULK, COMPACT, FLUSH, NAMESPACE, QUERY, VS_BATCH, VS_BATCH_UPSERT, VS_COMPACT,
    VS_EXPLAIN, VS_HYBRID, VS_QUERY, VS_QUERY_SHORT,
};
use super::permission::Permission;
use super::routes::routes_of;
use super::{AppState, unserved};
use crate::error::Error;
use crate::runtime::clock::within_ms;
use crate::telemetry::metrics::known_method;
use crate::telemetry::{Metrics, Span};
use crate::types::{Entropy, limits};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Maximum length of a client-supplied request id.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// The label for requests that match no route.
const NO_ROUTE: &str = "none";

/// Wraps a request. Cancel safe if the handler is; the in-flight gauge is always decremented.
pub(super) async fn observe(
    State(state): State<AppState>,
    mut request: Request,
    next_handler: Next,
) -> Response {
    let start_us = state.clock().monotonic_us();
    let start_time = StartTime(start_us / 1_000);
    let request_info = RequestInfo::new(&request, state.entropy());
    request.extensions_mut().insert(start_time);
    request.extensions_mut().insert(request_info.caller.clone());
    let _inflight = InflightGuard::new(state.metrics());
    let limit_ms = match request_info.route {
        // A bulk load lasts as long as its body, which has its own idle timeout.
        BULK => u64::MAX,
        _ => state.settings().request_timeout_ms,
    };
    let handler =
        AssertUnwindSafe(request_info.span.scope(next_handler.run(request))).catch_unwind();
    let response = match within_ms(limit_ms, handler).await {
        Some(Ok(response)) => response,
        Some(Err(panic)) => Problem::from(panicked(&*panic)).into_response(),
        None => Problem::from(request_info.timed_out(limit_ms)).into_response(),
    };
    let response = request_info.finish(state.metrics(), response);
    request_info.record(&state, &response, state.clock().seconds_since(start_us));
    response
}

/// Request attributes for logs and metrics.
struct RequestInfo {
    request_id: String,
    method: Method,
    route: &'static str,
    permission: Permission,
    namespace: String,
    caller: CallerName,
    span: Span,
}

impl RequestInfo {
    fn new(request: &Request, entropy: &dyn Entropy) -> Self {
        let route = route_label(request.extensions().get::<MatchedPath>());
        let permission = permission_of(request);
        Self {
            permission,
            request_id: request_id(request.headers(), entropy),
            method: request.method().clone(),
            route,
            namespace: namespace_label(route, request.uri().path()),
            caller: CallerName::default(),
            // Probes and scrapes would drown the traces of requests.
            span: if permission == Permission::Public {
                Span::default()
            } else {
                Span::server(route, request.headers())
            },
        }
    }

    /// Whether a cancelled request may have taken effect.
    fn may_change_data(&self) -> bool {
        // Flushes and compactions change no result, and can be repeated at will.
        !self.method.is_safe()
            && self.permission.exceeds_reading()
            && !matches!(self.route, FLUSH | COMPACT | VS_COMPACT)
    }

    fn timed_out(&self, limit_ms: u64) -> Error {
        Service::timeout_error(limit_ms, self.may_change_data())
    }

    /// Renders the error body, if any, and sets the request id header.
    fn finish(&self, metrics: &Metrics, mut response: Response) -> Response {
        if let Some(problem) = response.extensions_mut().remove::<Problem>() {
            self.log_problem(&problem);
            metrics
                .http
                .count_error(self.route, problem.error().code().name());
            if problem.status().is_server_error() {
                self.span.fail(problem.error().code().name());
            }
            let headers = std::mem::take(response.headers_mut());
            response = problem.render(&self.request_id, headers);
        }
        if let Ok(id) = HeaderValue::from_str(&self.request_id) {
            response.headers_mut().insert(REQUEST_ID, id);
        }
        response
    }

    fn log_problem(&self, problem: &Problem) {
        let (status, request_id) = (problem.status().as_u16(), self.request_id.as_str());
        let (route, error) = (self.route, problem.error().chain());
        let trace_id = self.span.trace_id();
        match status {
            500 => tracing::error!(request_id, trace_id, route, status, error, "request failed"),
            502.. => tracing::warn!(request_id, trace_id, route, status, error, "request failed"),
            _ => {
                // The message may quote the documents of the request.
                let error = problem.error().code().name();
                tracing::debug!(
                    request_id,
                    trace_id,
                    route,
                    status,
                    error,
                    "request refused"
                );
            }
        }
    }

    fn record(&self, state: &AppState, response: &Response, seconds: f64) {
        let (elapsed_ms, trace_id) = ((seconds * 1e3) as u64, self.span.trace_id());
        let status = response.status().as_u16();
        let (request_id, method) = (self.request_id.as_str(), self.method.as_str());
        let (route, namespace) = (self.route, self.namespace.as_str());
        let key = self.caller.name();
        // Without a key, anyone could fill the log.
        if self.permission.is_administrative() && !key.is_empty() {
            tracing::info!(target: "elacsym::audit", request_id, method, route, status, namespace, key, "administrative call");
        }
        if elapsed_ms > state.settings().slow_request_ms {
            tracing::info!(
                request_id,
                trace_id,
                method,
                route,
                status,
                elapsed_ms,
                namespace,
                key,
                "slow request"
            );
        } else {
            tracing::debug!(
                request_id, trace_id, method, route, status, elapsed_ms, namespace, key, "request"
            );
        }
        state.metrics().http.observe(route, method, status, seconds);
        match (method, route, status) {
            ("POST", NAMESPACE | BULK | BATCH | VS_BATCH_UPSERT | VS_BATCH, _) => {
                state.metrics().write.count_batch(status)
            }
            ("POST", QUERY | VS_QUERY | VS_QUERY_SHORT | VS_EXPLAIN | VS_HYBRID, 400 | 422) => {
                state.metrics().query.validation_errors_total.inc()
            }
            _ => {}
        }
        let method = known_method(method);
        self.span
            .rename(format_args!("{method} {route}"))
            .text("http.request.method", method)
            .text("http.route", route)
            .number("http.response.status_code", status)
            .text("db.namespace", namespace)
            .text("elacsym.request_id", request_id);
    }
}

/// Guard that counts a request as in flight until it completes or is cancelled.
struct InflightGuard<'a>(&'a Metrics);

impl<'a> InflightGuard<'a> {
    fn new(metrics: &'a Metrics) -> Self {
        metrics.http.inflight_requests.inc();
        Self(metrics)
    }
}

impl Drop for InflightGuard<'_> {
    fn drop(&mut self) {
        self.0.http.inflight_requests.dec();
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
fn namespace_label(route: &str, path: &str) -> String {
    let mut segments = route.split('/').zip(path.split('/'));
    let name = segments
        .find(|(pattern, _)| *pattern == "{ns}")
        .map_or("", |(_, name)| name);
    name.chars()
        .take(limits::NAMESPACE_NAME_BYTES_MAX)
        .collect()
}

/// The caller's request id if it is short and plain, else a random one.
fn request_id(headers: &HeaderMap, entropy: &dyn Entropy) -> String {
    let is_legal_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/+=".contains(&byte);
    headers
        .get(REQUEST_ID)
        .and_then(|value| value.to_str().ok())
        .filter(|id| {
            (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_legal_byte)
        })
        .map_or_else(|| format!("{:032x}", entropy.next_u128()), str::to_owned)
}

/// Converts a panic to an error. Its message may be sensitive, so it is logged but not returned.
fn panicked(panic: &(dyn std::any::Any + Send)) -> Error {
    let text = panic
        .downcast_ref::<&'static str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message");
    Error::internal("internal error: the request hit a bug in this server")
        .with_source(format!("a handler panicked: {text}"))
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
            let request = RequestInfo {
                request_id: String::new(),
                method: method.clone(),
                route,
                permission: served_route.expect("a route").permission,
                namespace: String::new(),
                caller: CallerName::default(),
                span: Span::default(),
            };
            assert_eq!(request.timed_out(1).kind(), kind, "{method} {route}");
        }
    }
}
