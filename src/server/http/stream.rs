//! Streamed queries: server-sent events, and WebSockets that answer one query after another.

use axum::extract::FromRequestParts;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::SinkExt;

use super::AppState;
use super::body::{IDLE_MS, Payload, charge_response};
use super::browser::SUBPROTOCOL;
use super::caller::Caller;
use super::dto::query::{QueryBody, parse_query};
use super::dto::status::ErrorReply;
use super::dto::stream::{Delimiters, Messages, encode_stream};
use super::error::Problem;
use super::extract::{Namespace, StartTime};
use super::permission::Action;
use super::tenant::Tenant;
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
const PING: &[u8] = b"elacsym";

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
    let mut known = types.filter(|name| {
        [EVENT_STREAM, "application/json"]
            .iter()
            .any(|known| name.eq_ignore_ascii_case(known))
    });
    known
        .next()
        .is_some_and(|first| first.eq_ignore_ascii_case(EVENT_STREAM))
}

/// Runs a parsed query. Errors and cancel safety: as `Tenant::query`.
pub(super) async fn run_query(tenant: &Tenant, body: &mut QueryBody) -> Result<QueryResponse> {
    if body.follows {
        return Err(Error::invalid(format!(
            "`follow` needs `Accept: {EVENT_STREAM}`; otherwise repeat the query with `next_since`"
        )));
    }
    if body.disable_cache {
        let allowed = tenant.caller().allow(Action::Inspect, tenant.name());
        allowed.map_err(|error| error.within("`disable_cache`"))?;
        Box::pin(tenant.state().engine.evict(tenant.name())).await?;
    }
    tenant.query(&mut body.asked).await
}

/// Builds the response for messages framed as events.
pub(super) fn events(caller: &Caller, messages: Messages) -> Result<Response> {
    Ok((EVENT_HEADERS, charge_response(caller, messages.bytes)?).into_response())
}

/// `GET /v1/namespaces/{ns}/query/stream`.
pub(super) async fn socket(Namespace(name): Namespace, upgrade: Upgrade) -> Response {
    upgrade.serve(move |caller, started, sent| {
        let name = name.clone();
        async move {
            let (state, tenant) = (caller.state(), caller.admit(name)?);
            let (mut body, _reservation) = sent.parse(state, parse_query).await?;
            let answers = run_query(&tenant, &mut body).await?;
            encode_stream(
                &answers,
                body.form,
                started.elapsed_ms(state),
                Delimiters::NONE,
            )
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
    /// Accepts the WebSocket, and replies to each message with those of `answer`, or with an error. Each message is
    /// authenticated anew.
    pub(super) fn serve<A, F>(self, answer: A) -> Response
    where
        A: Fn(Caller, StartTime, Payload) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Messages>> + Send,
    {
        let Self(upgrade, caller) = self;
        upgrade.on_upgrade(move |mut socket| async move {
            let (code, reason) = converse(&mut socket, &caller, &answer).await;
            let close = Message::Close(Some(CloseFrame {
                code,
                reason: reason.into(),
            }));
            // The peer may be gone. Closing the sink also answers a close of its own.
            let _ = within_ms(IDLE_MS, async {
                (socket.send(close).await, socket.close().await)
            })
            .await;
        })
    }
}

/// Answers messages until the connection is to be closed; returns the code and reason.
async fn converse<F>(
    socket: &mut WebSocket,
    caller: &Caller,
    answer: &(impl Fn(Caller, StartTime, Payload) -> F + Sync),
) -> (u16, &'static str)
where
    F: Future<Output = Result<Messages>> + Send,
{
    let state = caller.state();
    let mut idle_ms = 0;
    loop {
        let received = tokio::select! {
            biased;
            () = state.engine.draining() => return (close_code::AWAY, "the server is shutting down"),
            received = within_ms(PING_MS, socket.recv()) => received,
        };
        idle_ms = match &received {
            None => idle_ms + PING_MS,
            Some(Some(Ok(Message::Pong(payload)))) if payload == PING => idle_ms,
            Some(_) => 0,
        };
        let bytes = match received {
            None if idle_ms >= SOCKET_IDLE_MS => {
                return (close_code::NORMAL, "idle for five minutes");
            }
            None => match within_ms(IDLE_MS, socket.send(Message::Ping(PING.into()))).await {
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
        let (started, limit_ms) = (
            StartTime(state.clock.monotonic_ms()),
            state.settings.request_timeout_ms,
        );
        let reply = async {
            let messages = answer(
                caller.renew().await?,
                started,
                Payload::of(caller, bytes).await?,
            )
            .await?;
            Ok((charge_response(caller, messages.bytes)?, messages.ranges))
        };
        let timed_out = || {
            Err(
                Error::unavailable(format!("the query timed out after {limit_ms} ms"))
                    .with_retry_after_ms(1_000),
            )
        };
        let reply = within_ms(limit_ms, reply).await.unwrap_or_else(timed_out);
        let is_revoked = reply
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::Unauthenticated);
        let texts: Vec<Utf8Bytes> = match reply {
            Ok((bytes, ranges)) => ranges
                .into_iter()
                .filter_map(|range| bytes.slice(range).try_into().ok())
                .collect(),
            Err(error) => vec![error_message(state, "websocket", &error)],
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

pub(super) fn error_message(state: &AppState, route: &'static str, error: &Error) -> Utf8Bytes {
    let request_id = format!("{:032x}", state.entropy.next_u128());
    state.metrics.http.count_error(route, error.code().name());
    if super::error::status(error.kind()).is_server_error() {
        tracing::warn!(request_id, error = error.chain(), "streamed query failed");
    }
    serde_json::to_string(&ErrorReply::new(error, &request_id))
        .unwrap_or_default()
        .into()
}
