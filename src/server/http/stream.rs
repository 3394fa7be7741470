//! Streamed queries: server-sent events, and WebSockets that answer one query after another.

use axum::extract::FromRequestParts;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use elacsym_api::wire::byte_stream::IDLE_MS;
use elacsym_api::wire::query::body::{QueryBody, ResponseFormat, parse_query};
use elacsym_api::wire::query::stream::{Delimiters, Messages, encode_stream};
use elacsym_api::wire::status::ErrorReply;
use elacsym_api::{Action, Caller, Payload, Service, Tenant};
use futures::SinkExt;

use super::AppState;
use super::browser::SUBPROTOCOL;
use super::error::Problem;
use super::extract::{Namespace, StartTime};
use super::observe::report_stream_error;
use crate::error::{Error, ErrorKind, Result};
use crate::query::reply::QueryResponse;
use crate::runtime::clock::within_ms;

const EVENT_STREAM: &str = "text/event-stream";
pub(super) const EVENT_HEADERS: [(header::HeaderName, &str); 3] = [
    (header::CONTENT_TYPE, EVENT_STREAM),
    (header::CACHE_CONTROL, "no-cache"),
    // Otherwise nginx holds events back until its buffer is full.
    (header::HeaderName::from_static("x-accel-buffering"), "no"),
];
/// Largest query on a WebSocket, bytes. Each connection may buffer as much outside the memory budget.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Time without a message or ping after which a WebSocket is closed.
const SOCKET_IDLE_MS: u64 = 5 * 60 * 1_000;
/// Interval between pings on a quiet WebSocket. Proxies close one after a minute, and a browser cannot ping.
const PING_MS: u64 = 30_000;
/// The payload of those pings, by which their pongs are told from the client's own signs of life.
const PING_PAYLOAD: &[u8] = b"elacsym";

/// Whether a request prefers server-sent events: it lists them first, or does not list JSON. Also has its `Last-Event-ID`.
pub(super) struct WantsEvents(pub(super) bool, pub(super) Option<HeaderValue>);

impl FromRequestParts<AppState> for WantsEvents {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Self::Rejection> {
        Ok(Self(
            wants_events(&parts.headers),
            parts.headers.get("last-event-id").cloned(),
        ))
    }
}

fn wants_events(headers: &HeaderMap) -> bool {
    let values = headers
        .get_all(header::ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let types = values
        .flat_map(|value| value.split(','))
        .map(|range| range.split(';').next().unwrap_or_default().trim());
    let mut known_types = types.filter(|name| {
        [EVENT_STREAM, "application/json"]
            .iter()
            .any(|known_type| name.eq_ignore_ascii_case(known_type))
    });
    known_types
        .next()
        .is_some_and(|media_type| media_type.eq_ignore_ascii_case(EVENT_STREAM))
}

/// Runs a parsed query. Errors and cancel safety: as `Tenant::run_query`.
pub(super) async fn run_query(tenant: &Tenant, body: &mut QueryBody) -> Result<QueryResponse> {
    if body.follows {
        return Err(Error::invalid(format!(
            "`follow` needs `Accept: {EVENT_STREAM}`; otherwise repeat the query with `next_since`"
        )));
    }
    tenant.run_query(body).await
}

/// Encodes a response as messages. Errors and cancel safety: as `Caller::encode_result`.
pub(super) async fn encode_messages(
    caller: &Caller,
    response: QueryResponse,
    format: ResponseFormat,
    elapsed_ms: u64,
    delimiters: Delimiters,
) -> Result<Messages> {
    let result_bytes = response.memory_bytes();
    let encode = move || encode_stream(&response, format, elapsed_ms, delimiters);
    caller.encode_result(result_bytes, encode).await
}

/// Builds the response for messages framed as events.
pub(super) fn events(caller: &Caller, messages: Messages) -> Result<Response> {
    Ok((EVENT_HEADERS, caller.charge_response(messages.bytes)?).into_response())
}

/// `GET /v1/namespaces/{ns}/query/stream`.
pub(super) async fn socket(Namespace(name): Namespace, upgrade: Upgrade) -> Response {
    upgrade.serve(move |caller, start_time, payload| {
        let name = name.clone();
        async move {
            let tenant = caller.enter(name, Action::Read).await?;
            let (mut body, _reservation) = payload.parse(parse_query).await?;
            let response = run_query(&tenant, &mut body).await?;
            let elapsed_ms = start_time.elapsed_ms(caller.service());
            encode_messages(&caller, response, body.format, elapsed_ms, Delimiters::NONE).await
        }
    })
}

/// A request to open a WebSocket.
pub(super) struct Upgrade(WebSocketUpgrade, Caller);

impl FromRequestParts<AppState> for Upgrade {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let not_a_socket = |rejection: WebSocketUpgradeRejection| {
            let message = format!(
                "expected a WebSocket handshake ({rejection}); over plain HTTP, query with `Accept: {EVENT_STREAM}`"
            );
            Problem::new(StatusCode::BAD_REQUEST, Error::invalid(message))
        };
        let upgrade = WebSocketUpgrade::from_request_parts(parts, state)
            .await
            .map_err(not_a_socket)?;
        Ok(Self(
            upgrade
                .protocols([SUBPROTOCOL])
                .max_message_size(MESSAGE_BYTES_MAX)
                .max_frame_size(MESSAGE_BYTES_MAX)
                .read_buffer_size(8 << 10),
            Caller::from_request_parts(parts, state).await?,
        ))
    }
}

impl Upgrade {
    /// Accepts the WebSocket, and replies to each message with those of `handler`, or with an error. Each message is
    /// authenticated anew.
    pub(super) fn serve<A, F>(self, handler: A) -> Response
    where
        A: Fn(Caller, StartTime, Payload) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Messages>> + Send,
    {
        let Self(upgrade, caller) = self;
        upgrade.on_upgrade(move |mut socket| async move {
            let (code, reason) = serve_messages(&mut socket, &caller, &handler).await;
            let close_message = Message::Close(Some(CloseFrame {
                code,
                reason: reason.into(),
            }));
            // The peer may be gone. Closing the sink also answers a close of its own.
            let _ = within_ms(IDLE_MS, async {
                (socket.send(close_message).await, socket.close().await)
            })
            .await;
        })
    }
}

/// Answers messages until the connection is to be closed; returns the code and reason.
async fn serve_messages<F>(
    socket: &mut WebSocket,
    caller: &Caller,
    handler: &(impl Fn(Caller, StartTime, Payload) -> F + Sync),
) -> (u16, &'static str)
where
    F: Future<Output = Result<Messages>> + Send,
{
    let service = caller.service();
    let mut idle_ms = 0;
    loop {
        let incoming_message = tokio::select! {
            biased;
            () = service.draining() => return (close_code::AWAY, "the server is shutting down"),
            incoming_message = within_ms(PING_MS, socket.recv()) => incoming_message,
        };
        idle_ms = match &incoming_message {
            None => idle_ms + PING_MS,
            Some(Some(Ok(Message::Pong(payload)))) if payload == PING_PAYLOAD => idle_ms,
            Some(_) => 0,
        };
        let bytes = match incoming_message {
            None if idle_ms >= SOCKET_IDLE_MS => {
                return (close_code::NORMAL, "idle for five minutes");
            }
            None => match within_ms(IDLE_MS, socket.send(Message::Ping(PING_PAYLOAD.into()))).await
            {
                Some(Ok(())) => continue,
                _ => return (close_code::POLICY, "a ping was not read"),
            },
            Some(None | Some(Ok(Message::Close(_)))) => return (close_code::NORMAL, ""),
            Some(Some(Err(_))) => {
                return (
                    close_code::POLICY,
                    "expected valid messages of at most 1 MiB",
                );
            }
            Some(Some(Ok(Message::Ping(_) | Message::Pong(_)))) => continue,
            Some(Some(Ok(message))) => message.into_data(),
        };
        let (start_time, limit_ms) = (
            StartTime(service.clock().monotonic_ms()),
            service.settings().request_timeout_ms,
        );
        let reply = async {
            let messages = handler(
                caller.renew().await?,
                start_time,
                caller.payload(bytes).await?,
            )
            .await?;
            Ok((caller.charge_response(messages.bytes)?, messages.ranges))
        };
        let timeout_error = || {
            Err(
                Error::unavailable(format!("the query timed out after {limit_ms} ms"))
                    .with_retry_after_ms(1_000),
            )
        };
        let reply = within_ms(limit_ms, reply)
            .await
            .unwrap_or_else(timeout_error);
        let is_revoked = reply
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::Unauthenticated);
        let texts: Vec<Utf8Bytes> = match reply {
            Ok((bytes, ranges)) => ranges
                .into_iter()
                .filter_map(|range| bytes.slice(range).try_into().ok())
                .collect(),
            Err(error) => vec![error_message(service, "websocket", &error)],
        };
        let send = async {
            for text in texts {
                socket.feed(Message::Text(text)).await?;
            }
            socket.flush().await
        };
        if !matches!(within_ms(limit_ms.max(IDLE_MS), send).await, Some(Ok(()))) {
            return (close_code::POLICY, "the response was not read");
        }
        if is_revoked {
            return (close_code::POLICY, "the API key is no longer valid");
        }
    }
}

pub(super) fn error_message(service: &Service, route: &'static str, error: &Error) -> Utf8Bytes {
    let request_id = report_stream_error(service, route, error);
    serde_json::to_string(&ErrorReply::new(error, &request_id))
        .unwrap_or_default()
        .into()
}
