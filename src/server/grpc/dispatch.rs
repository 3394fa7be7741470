//! The frame around each call: its key, its deadline, its status, and the logs, metrics and traces that HTTP has.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method as HttpMethod, StatusCode, Version, header};
use axum::response::Response;
use bytes::Bytes;
use elacsym_api::{Action, Service};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tonic::Code as GrpcCode;

use super::call::{Call, Reply};
use super::frames::Frames;
use super::methods::{self, Handler, Method};
use super::status;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::http::{
    NO_ROUTE, Observation, Permission, Problem, RouteKind, bearer, byte_stream, check_headers,
    check_proxy, report_stream_error,
};
use crate::runtime::clock::within_ms;

const CONTENT_TYPE: &str = "application/grpc";

/// Builds the router of the gRPC port, for [`crate::http::serve`].
pub fn router(service: Service) -> Router {
    router_for(service, respond)
}

/// Builds a router that passes on only requests of gRPC.
pub(super) fn router_for<F: Future<Output = Response> + Send + 'static>(
    service: Service,
    respond: fn(Service, Request) -> F,
) -> Router {
    Router::new().fallback_service(tower::service_fn(move |request| {
        let response = is_grpc(&request).then(|| respond(service.clone(), request));
        async move {
            Ok::<_, Infallible>(match response {
                Some(response) => response.await,
                None => refuse_http(),
            })
        }
    }))
}

fn refuse_http() -> Response {
    let error = Error::invalid(
        "this port serves gRPC: expected HTTP/2 and `content-type: application/grpc`; the HTTP API has a port of its own",
    );
    Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, error).render("", HeaderMap::new())
}

async fn respond(service: Service, request: Request) -> Response {
    let method = methods::find(request.uri().path());
    let (path, permission, kind) = method.map_or(
        (NO_ROUTE, Permission::Public, RouteKind::Repeatable),
        |method| (method.path, method.permission, method.kind),
    );
    let observation = Observation::begin(&service, &request, path, permission, kind);
    let call = |request, deadline_ms| run(&service, method, request, &observation, deadline_ms);
    observe(&observation, request, call).await
}

/// Runs a call, which gets the client's deadline in milliseconds, and reports its outcome.
pub(super) async fn observe<F: Future<Output = Result<Response>> + Send>(
    observation: &Observation<'_>,
    request: Request,
    call: impl FnOnce(Request, u64) -> F + Send,
) -> Response {
    observation.span().set_text("rpc.system.name", "grpc");
    let deadline_ms = request
        .headers()
        .get("grpc-timeout")
        .and_then(|value| parse_timeout(value.to_str().ok()?))
        .unwrap_or(u64::MAX);
    let limit_ms = deadline_ms.min(observation.time_limit_ms());
    let outcome = observation.run(limit_ms, call(request, deadline_ms)).await;
    let outcome = match outcome {
        Some(outcome) => outcome
            .flatten()
            .map_err(|error| (status::code_of(&error), Problem::from(error))),
        // A client's impatience is no failure of the server.
        None if limit_ms == deadline_ms => Err((
            GrpcCode::DeadlineExceeded,
            Problem::new(
                StatusCode::REQUEST_TIMEOUT,
                observation.timeout_error(limit_ms),
            ),
        )),
        None => Err((
            GrpcCode::DeadlineExceeded,
            observation.timeout_error(limit_ms).into(),
        )),
    };
    let (mut response, http_status) = match outcome {
        Ok(response) => (response, StatusCode::OK),
        Err((code, problem)) => {
            observation.report(&problem);
            let mut response = Response::default();
            *response.headers_mut() = status::failure(code, problem.error());
            (response, problem.status())
        }
    };
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    observation.end(http_status, response.headers_mut());
    response
}

/// Browsers always send `Origin` with a POST, so no web page can reach a server without keys through this port.
fn is_grpc(request: &Request) -> bool {
    let content_type = request
        .headers()
        .get(header::CONTENT_TYPE)
        .map(HeaderValue::as_bytes);
    let subtype = content_type.and_then(|value| value.strip_prefix(CONTENT_TYPE.as_bytes()));
    matches!(subtype, Some(b"" | b"+proto" | [b';', ..]))
        && request.version() == Version::HTTP_2
        && request.method() == HttpMethod::POST
        && !request.headers().contains_key(header::ORIGIN)
}

/// Parses a timeout such as `250m`, to milliseconds.
fn parse_timeout(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit_ns: u64 = match unit {
        "H" => 3_600_000_000_000,
        "M" => 60_000_000_000,
        "S" => 1_000_000_000,
        "m" => 1_000_000,
        "u" => 1_000,
        "n" => 1,
        _ => return None,
    };
    Some(
        unit_ns
            .saturating_mul(digits.parse().ok()?)
            .div_ceil(1_000_000),
    )
}

async fn run(
    service: &Service,
    method: Option<&'static Method>,
    request: Request,
    observation: &Observation<'_>,
    deadline_ms: u64,
) -> Result<Response> {
    check_headers(request.headers())?;
    check_proxy(service, &request)?;
    let Some(method) = method else {
        let message = format!(
            "no such method: `{:.200}`; reflection lists them",
            request.uri().path()
        );
        return Err(Error::new(ErrorKind::NotFound, Code::NoSuchRoute, message));
    };
    let (handler, shape) = match method.handler {
        Handler::Public(handler) => return handler(service.clone(), request).await,
        Handler::Authenticated(handler, shape) => (handler, shape),
    };
    let (parts, body) = request.into_parts();
    let caller = service.authenticate(bearer(&parts.headers)).await?;
    observation.caller.set(caller.name());
    match method.permission {
        Permission::Public | Permission::Key => {}
        Permission::InPath(action) | Permission::InBody(action) => {
            caller.check_any_namespace(action)?
        }
        Permission::Owner => caller.check_any_namespace(Action::Maintain)?,
        Permission::Operator => drop(caller.operator()?),
    }
    let call = Call {
        caller,
        path: method.path,
        permission: method.permission,
        shape,
        frames: Frames::new(&parts.headers, byte_stream(body))?,
        headers: parts.headers,
        start_time: observation.start_time(),
        namespace_label: observation.namespace.clone(),
        reservation: None,
    };
    Ok(match handler(call).await? {
        Reply::Whole(bytes) => whole_response(bytes),
        Reply::Stream(messages) => {
            let stream = OpenStream {
                messages,
                service: service.clone(),
                path: method.path,
                end_ms: observation.start_time().0.saturating_add(deadline_ms),
            };
            response(stream::unfold(Some(stream), |stream| async {
                Some(stream?.next_frame().await)
            }))
        }
    })
}

/// The response with these framed messages.
pub(super) fn whole_response(bytes: Bytes) -> Response {
    response(stream::iter([
        Frame::data(bytes),
        Frame::trailers(status::success()),
    ]))
}

fn response(frames: impl Stream<Item = Frame<Bytes>> + Send + 'static) -> Response {
    Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>))))
}

/// A response that goes on after its handler has returned.
struct OpenStream {
    messages: BoxStream<'static, Result<Bytes>>,
    service: Service,
    path: &'static str,
    /// The client's deadline on the monotonic clock.
    end_ms: u64,
}

impl OpenStream {
    /// Waits for the next frame. Returns the stream too, unless that was its status.
    async fn next_frame(mut self) -> (Frame<Bytes>, Option<Self>) {
        let left_ms = self
            .end_ms
            .saturating_sub(self.service.clock().monotonic_ms());
        let trailers = match within_ms(left_ms, self.messages.next()).await {
            Some(Some(Ok(bytes))) => return (Frame::data(bytes), Some(self)),
            Some(Some(Err(error))) => {
                report_stream_error(&self.service, self.path, &error);
                status::failure(status::code_of(&error), &error)
            }
            Some(None) => status::success(),
            None => status::failure(
                GrpcCode::DeadlineExceeded,
                &Error::unavailable("the stream has reached its deadline"),
            ),
        };
        (Frame::trailers(trailers), None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_is_rounded_up_to_milliseconds_in_every_unit() {
        let timeouts = ["2H", "2M", "2S", "2m", "2001u", "2n"].map(parse_timeout);
        assert_eq!(timeouts, [7_200_000, 120_000, 2_000, 2, 3, 1].map(Some));
        assert_eq!(["", "S", "2", "-2S", "2é"].map(parse_timeout), [None; 5]);
    }
}
