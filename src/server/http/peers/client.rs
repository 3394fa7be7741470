//! The caller's side. Each connection is driven by the task that uses it: a pooled client would wake another thread for every call.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::{Pin, pin};
use std::sync::Arc;

use axum::http::{Request, Response, header};
use bytes::Bytes;
use elacsym_api::access::Identity;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, select};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};

use super::{PATH, TOKEN, token_of};
use crate::engine::Transport;
use crate::error::{Error, Result};
use crate::fleet::{ServerId, ServerRecord};
use crate::http::connection::Transport as Stream;
use crate::http::tls::Tls;
use crate::telemetry::Span;
use crate::types::Clock;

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
    sender: http1::SendRequest<Full<Bytes>>,
    driver: Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>,
    /// The event loop that watches its socket.
    runtime: runtime::Id,
    used_at_ms: u64,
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

    fn take_idle(&self, server: ServerId) -> Option<Connection> {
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
        let position = connections
            .iter()
            .rposition(|connection| connection.runtime == runtime)?;
        Some(connections.remove(position))
    }

    async fn connect(&self, server: &ServerRecord) -> Result<Connection, Failure> {
        let socket = TcpStream::connect((server.host.as_str(), server.port)).await?;
        socket.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(
                tls.peer_connector()
                    .await?
                    .connect(ServerName::from(socket.peer_addr()?.ip()), socket)
                    .await?,
            ),
            None => Box::new(socket),
        };
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        Ok(Connection {
            sender,
            driver: Box::pin(driver),
            runtime: Handle::current().id(),
            used_at_ms: 0,
        })
    }

    /// Never repeats a call: a caller whose call fails does the work itself.
    async fn exchange(&self, server: &ServerRecord, body: Bytes) -> Result<Bytes, Failure> {
        let mut connection = match self.take_idle(server.id) {
            Some(connection) => connection,
            None => Box::pin(self.connect(server)).await?,
        };
        let request = Request::post(PATH)
            .header(header::HOST, "elacsym")
            .header(TOKEN, &*self.identity.token_for(server.id));
        let mut request = request.body(Full::new(body))?;
        Span::current().inject(request.headers_mut());
        let (sender, driver) = (&mut connection.sender, &mut connection.driver);
        let response = async {
            sender.ready().await?;
            self.read_response(server, sender.send_request(request).await?)
                .await
        };
        let bytes = match select(pin!(response), driver).await {
            Either::Left((bytes, _)) => bytes?,
            // A server that shuts down closes the connection after its answer.
            Either::Right((outcome, response)) => {
                outcome?;
                return response.now_or_never().ok_or("the connection was closed")?;
            }
        };
        connection.used_at_ms = self.clock.monotonic_ms();
        self.pool
            .lock()
            .idle_connections
            .entry(server.id)
            .or_default()
            .push(connection);
        Ok(bytes)
    }

    async fn read_response(
        &self,
        server: &ServerRecord,
        response: Response<hyper::body::Incoming>,
    ) -> Result<Bytes, Failure> {
        if !response.status().is_success()
            || !self.identity.verify(server, token_of(response.headers()))
        {
            return Err(format!(
                "expected status 200 with the server's token, found status {}",
                response.status()
            )
            .into());
        }
        Ok(response.into_body().collect().await?.to_bytes())
    }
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
