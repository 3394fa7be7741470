//! The observation of a request, over HTTP or gRPC: its id, time limit, logs, metrics and span.

use std::panic::AssertUnwindSafe;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use elacsym_api::Service;
use futures::FutureExt;

use super::error::{self, Problem};
use super::extract::{CommandCall, LogLabel, StartTime};
use super::permission::Permission;
use crate::error::{Error, Result};
use crate::runtime::clock::within_ms;
use crate::runtime::{RequestTimes, Wait, WorkClass};
use crate::telemetry::Span;
use crate::telemetry::metrics::known_method;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Maximum length of a client-supplied request id.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// The label for requests that match no route.
pub(crate) const NO_ROUTE: &str = "none";

/// The kind of work behind a route, which decides on its timeout and its counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RouteKind {
    Query,
    /// Other work that changes no result, such as a flush.
    Repeatable,
    /// A write of several documents.
    Write,
    /// A bulk load.
    Load,
    /// Other work that may have taken effect although it was cancelled.
    Change,
}

impl RouteKind {
    pub(super) fn may_change_data(self) -> bool {
        !matches!(self, Self::Query | Self::Repeatable)
    }
}

/// A request in flight, until it completes or is cancelled.
pub(crate) struct Observation<'a> {
    service: &'a Service,
    start_us: u64,
    pub(super) request_id: String,
    method: Method,
    route: &'static str,
    permission: Permission,
    kind: RouteKind,
    has_timeout: bool,
    pub(crate) namespace: LogLabel,
    /// The name of the caller's key, never the key itself.
    pub(crate) caller: LogLabel,
    span: Span,
    times: RequestTimes,
}

impl<'a> Observation<'a> {
    pub(crate) fn begin(
        service: &'a Service,
        request: &Request,
        route: &'static str,
        permission: Permission,
        kind: RouteKind,
    ) -> Self {
        service.metrics().http.inflight_requests.inc();
        Self {
            service,
            start_us: service.clock().monotonic_us(),
            request_id: callers_request_id(request.headers())
                .map_or_else(|| service.new_request_id(), str::to_owned),
            method: request.method().clone(),
            route,
            permission,
            kind,
            // A bulk load lasts as long as its body, which has its own idle timeout.
            has_timeout: kind != RouteKind::Load
                && !CommandCall::may_take_long(request.extensions()),
            namespace: LogLabel::default(),
            caller: LogLabel::default(),
            times: service.new_request_times(),
            // Probes and scrapes would drown the traces of requests.
            span: if permission == Permission::Public {
                Span::default()
            } else {
                Span::server(route, request.headers())
            },
        }
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn span(&self) -> &Span {
        &self.span
    }

    pub(crate) fn start_time(&self) -> StartTime {
        StartTime(self.start_us / 1_000)
    }

    pub(crate) fn time_limit_ms(&self) -> u64 {
        if self.has_timeout {
            self.service.settings().request_timeout_ms
        } else {
            u64::MAX
        }
    }

    /// Runs the handler in the request's span; `None` after `limit_ms`. Errors: `Internal` if it panics.
    pub(crate) async fn run<T>(
        &self,
        limit_ms: u64,
        handler: impl Future<Output = T> + Send,
    ) -> Option<Result<T>> {
        let class = if self.kind.may_change_data() {
            WorkClass::Write
        } else {
            WorkClass::Query
        };
        let handler = RequestTimes::scope(Some(self.times.clone()), class.scope(handler));
        let outcome = within_ms(
            limit_ms,
            AssertUnwindSafe(self.span.scope(handler)).catch_unwind(),
        )
        .await?;
        Some(outcome.map_err(|panic| panicked(&*panic)))
    }

    pub(crate) fn timeout_error(&self, limit_ms: u64) -> Error {
        Service::timeout_error(limit_ms, self.kind.may_change_data())
    }

    /// Logs and counts a failure.
    pub(crate) fn report(&self, problem: &Problem) {
        let (status, request_id) = (problem.status().as_u16(), self.request_id.as_str());
        let (route, code, error) = (
            self.route,
            problem.error().code().name(),
            problem.error().chain(),
        );
        let trace_id = self.span.trace_id();
        match status {
            500 => tracing::error!(request_id, trace_id, route, status, error, "request failed"),
            502.. => tracing::warn!(request_id, trace_id, route, status, error, "request failed"),
            // The message may quote the documents of the request.
            _ => tracing::debug!(
                request_id,
                trace_id,
                route,
                status,
                error = code,
                "request refused"
            ),
        }
        self.service.metrics().http.count_error(route, code);
        if problem.status().is_server_error() {
            self.span.fail(code);
        }
    }

    /// Logs and counts the request, and adds its id to the headers of the response.
    pub(crate) fn end(&self, status: StatusCode, headers: &mut HeaderMap) {
        if let Ok(id) = HeaderValue::from_str(&self.request_id) {
            headers.insert(REQUEST_ID, id);
        }
        let (metrics, seconds) = (
            self.service.metrics(),
            self.service.clock().seconds_since(self.start_us),
        );
        let (elapsed_ms, trace_id) = ((seconds * 1e3) as u64, self.span.trace_id());
        let (request_id, method, status) = (
            self.request_id.as_str(),
            self.method.as_str(),
            status.as_u16(),
        );
        let (route, namespace, key) = (self.route, self.namespace.get(), self.caller.get());
        // Without a key, anyone could fill the log.
        if self.permission.is_administrative() && !key.is_empty() {
            tracing::info!(target: "elacsym::audit", request_id, method, route, status, namespace, key, "administrative call");
        }
        if elapsed_ms > self.service.settings().slow_request_ms {
            tracing::info!(
                request_id,
                trace_id,
                method,
                route,
                status,
                elapsed_ms,
                namespace,
                key,
                admission_wait_ms = self.times.waited_ms(Wait::Admission),
                log_wait_ms = self.times.waited_ms(Wait::Log),
                cpu_wait_ms = self.times.waited_ms(Wait::Cpu),
                store_wait_ms = self.times.waited_ms(Wait::Store),
                cpu_ms = self.times.cpu_us() / 1_000,
                "slow request"
            );
        } else {
            tracing::debug!(
                request_id, trace_id, method, route, status, elapsed_ms, namespace, key, "request"
            );
        }
        metrics.http.observe(route, method, status, seconds);
        match (self.kind, status) {
            (RouteKind::Write | RouteKind::Load, _) => metrics.write.count_batch(status),
            (RouteKind::Query, 400 | 422) => metrics.query.validation_errors_total.inc(),
            _ => {}
        }
        let method = known_method(method);
        self.span
            .rename(format_args!("{method} {route}"))
            .set_text("http.request.method", method)
            .set_text("http.route", route)
            .set_number("http.response.status_code", status)
            .set_text("db.namespace", namespace)
            .set_text("elacsym.request_id", request_id);
    }
}

impl Drop for Observation<'_> {
    fn drop(&mut self) {
        self.service.metrics().http.inflight_requests.dec();
    }
}

/// Logs and counts an error in a stream, whose request has ended. Returns the id that the log gives it.
pub(crate) fn report_stream_error(service: &Service, route: &'static str, error: &Error) -> String {
    let request_id = service.new_request_id();
    service
        .metrics()
        .http
        .count_error(route, error.code().name());
    if error::status(error.kind()).is_server_error() {
        tracing::warn!(request_id, error = error.chain(), "streamed query failed");
    }
    request_id
}

/// The caller's request id if it is short and plain.
fn callers_request_id(headers: &HeaderMap) -> Option<&str> {
    let is_legal_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/+=".contains(&byte);
    headers
        .get(REQUEST_ID)
        .and_then(|value| value.to_str().ok())
        .filter(|id| {
            (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_legal_byte)
        })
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
