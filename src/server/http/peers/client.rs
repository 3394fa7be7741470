//! The caller's side. Each connection is driven by the task that uses it: a pooled client would wake another thread for every call.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::{Pin, pin};
use std::sync::Arc;

use axum::http::{HeaderMap, Request, Response, StatusCode, header};
use bytes::Bytes;
use elacsym_api::access::Identity;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, join, select};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};

use super::frames::{CALL_BYTES_MAX, Frames, PROTOCOL};
use super::{PATH, TOKEN, TRACEPARENT, token_of};
use crate::engine::Transport;
use crate::error::{Error, Result};
use crate::fleet::{ServerId, ServerRecord};
use crate::http::connection::Transport as Stream;
use crate::http::tls::Tls;
use crate::telemetry::Span;
use crate::types::Clock;
use crate::types::lock::Mutex;

/// The time for which an unused connection is kept, milliseconds.
const IDLE_MS: u64 = 10_000;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The connections to other servers.
pub(crate) struct PeerClient {
    identity: Arc<Identity>,
    tls: Option<Tls>,
    clock: Arc<dyn Clock>,
    pool: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    idle_connections: BTreeMap<ServerId, Vec<Connection>>,
    next_sweep_ms: u64,
}

struct Connection {
    protocol: Protocol,
    /// Whether it carries the calls that fit a frame, or the others.
    is_for_small_calls: bool,
    /// The event loop that watches its socket.
    runtime: runtime::Id,
    used_at_ms: u64,
}

enum Protocol {
    Frames(Frames),
    Http(HttpConnection),
}

struct HttpConnection {
    sender: http1::SendRequest<Full<Bytes>>,
    driver: Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>,
}

impl fmt::Debug for PeerClient {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("PeerClient").finish_non_exhaustive()
    }
}

impl PeerClient {
    /// Creates a client. With `tls`, the other servers must have the same certificate.
    pub(crate) fn new(identity: Arc<Identity>, tls: Option<Tls>, clock: Arc<dyn Clock>) -> Self {
        Self {
            identity,
            tls,
            clock,
            pool: Mutex::default(),
        }
    }

    fn take_idle(&self, server: ServerId, is_small: bool) -> Option<Connection> {
        let (mut pool, now_ms, runtime) = (
            self.pool.lock(),
            self.clock.monotonic_ms(),
            Handle::current().id(),
        );
        if now_ms >= pool.next_sweep_ms {
            pool.next_sweep_ms = now_ms + IDLE_MS;
            pool.idle_connections.retain(|_, connections| {
                connections.retain(|connection| now_ms < connection.used_at_ms + IDLE_MS);
                !connections.is_empty()
            });
        }
        let connections = pool.idle_connections.get_mut(&server)?;
        let position = connections.iter().rposition(|connection| {
            connection.runtime == runtime && connection.is_for_small_calls == is_small
        })?;
        Some(connections.remove(position))
    }

    async fn open_stream(&self, server: &ServerRecord) -> Result<Box<dyn Stream>, Failure> {
        let socket = TcpStream::connect((server.host.as_str(), server.port_number())).await?;
        socket.set_nodelay(true)?;
        Ok(match &self.tls {
            Some(tls) => Box::new(
                tls.peer_connector()
                    .await?
                    .connect(ServerName::from(socket.peer_addr()?.ip()), socket)
                    .await?,
            ),
            None => Box::new(socket),
        })
    }

    async fn connect(&self, server: &ServerRecord, is_small: bool) -> Result<Protocol, Failure> {
        if is_small && let Some(frames) = self.upgrade(server).await? {
            return Ok(Protocol::Frames(frames));
        }
        let stream = TokioIo::new(self.open_stream(server).await?);
        let (sender, driver) = http1::handshake(stream).await?;
        let driver = Box::pin(driver);
        Ok(Protocol::Http(HttpConnection { sender, driver }))
    }

    /// Opens a connection for frames; `None` if an earlier release or a proxy on the way refuses that.
    async fn upgrade(&self, server: &ServerRecord) -> Result<Option<Frames>, Failure> {
        let token = self.identity.token_for(server.id);
        let request = Request::get(PATH)
            .header(header::HOST, "elacsym")
            .header(header::CONNECTION, "upgrade")
            .header(header::UPGRADE, PROTOCOL)
            .header(TOKEN, &token)
            .body(Full::<Bytes>::default())?;
        let stream = TokioIo::new(self.open_stream(server).await?);
        let (mut sender, driver) = http1::handshake(stream).await?;
        // Dropping the sender and the response ends the driver.
        let frames = async move {
            let response = sender.send_request(request).await?;
            // A server that does not know this one yet has not refused the protocol.
            if !matches!(
                response.status(),
                StatusCode::SWITCHING_PROTOCOLS | StatusCode::UNAUTHORIZED
            ) {
                return Ok(None);
            }
            verify(server, &token, &response)?;
            let upgraded = hyper::upgrade::on(response).await?;
            let parts = upgraded
                .downcast::<TokioIo<Box<dyn Stream>>>()
                .map_err(|_| "the upgraded connection is of another type")?;
            Ok(Some(Frames::new(parts.io.into_inner())))
        };
        join(frames.boxed(), driver.with_upgrades().boxed()).await.0
    }

    /// Never repeats a call: a caller whose call fails does the work itself.
    async fn exchange(&self, server: &ServerRecord, body: Bytes) -> Result<Bytes, Failure> {
        let is_small = body.len() <= CALL_BYTES_MAX;
        let mut connection = match self.take_idle(server.id, is_small) {
            Some(connection) => connection,
            None => Connection {
                protocol: Box::pin(self.connect(server, is_small)).await?,
                is_for_small_calls: is_small,
                runtime: Handle::current().id(),
                used_at_ms: 0,
            },
        };
        let mut trace_headers = HeaderMap::new();
        Span::current().inject(&mut trace_headers);
        let (answer, is_open) = match &mut connection.protocol {
            Protocol::Frames(frames) => {
                let traceparent = trace_headers.get(TRACEPARENT);
                let traceparent = traceparent.map_or(&[][..], |value| value.as_bytes());
                (frames.call(traceparent, &body).await?.into(), true)
            }
            Protocol::Http(http) => Box::pin(self.post(server, http, trace_headers, body)).await?,
        };
        if is_open {
            connection.used_at_ms = self.clock.monotonic_ms();
            let mut pool = self.pool.lock();
            let connections = pool.idle_connections.entry(server.id).or_default();
            connections.push(connection);
        }
        Ok(answer)
    }

    /// Returns the answer, and whether the connection is still open.
    async fn post(
        &self,
        server: &ServerRecord,
        HttpConnection { sender, driver }: &mut HttpConnection,
        trace_headers: HeaderMap,
        body: Bytes,
    ) -> Result<(Bytes, bool), Failure> {
        let token = self.identity.token_for(server.id);
        let mut request = Request::post(PATH)
            .header(header::HOST, "elacsym")
            .header(TOKEN, &token)
            .body(Full::new(body))?;
        request.headers_mut().extend(trace_headers);
        let answer = async {
            sender.ready().await?;
            let response = sender.send_request(request).await?;
            verify(server, &token, &response)?;
            Ok::<_, Failure>(response.into_body().collect().await?.to_bytes())
        };
        match select(pin!(answer), driver).await {
            Either::Left((answer, _)) => Ok((answer?, true)),
            // A server that shuts down closes the connection after its answer.
            Either::Right((outcome, answer)) => {
                outcome?;
                let answer = answer.now_or_never().ok_or("the connection was closed")?;
                Ok((answer?, false))
            }
        }
    }
}

/// Checks that the server itself has answered. It signs the token only if it accepts the request.
fn verify(
    server: &ServerRecord,
    token: &str,
    response: &Response<Incoming>,
) -> Result<(), Failure> {
    if Identity::is_reply_of(server, token, token_of(response.headers())) {
        return Ok(());
    }
    let status = response.status();
    Err(format!("expected the server's signature, found status {status} without it").into())
}

impl Transport for PeerClient {
    fn call<'a>(
        &'a self,
        server: &'a ServerRecord,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes>> {
        async move {
            self.exchange(server, request)
                .await
                .map_err(|cause| Error::unavailable("cannot call the server").with_source(cause))
        }
        .boxed()
    }
}
