//! The listener: accepts connections, serves each in a task and drains them on shutdown.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, header};
use futures::{FutureExt, TryFutureExt};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt;

use super::Tls;
use super::connection::{Socket, Transport};
use super::error::Problem;
use super::headers::HEADER_BYTES_MAX;
use super::region::without_region;
use crate::config::ServerSettings;
use crate::error::{Code, Error, ErrorKind};
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::runtime::in_place::RepollFuture;
use crate::runtime::{EventLoops, Shutdown};

/// Connections above the limit that are told so at the same time, and the time that each gets. Others are just closed.
const REFUSALS_MAX: usize = 64;
const REFUSAL_MS: u64 = 2_000;
/// Time that the peer of an idle connection gets to answer the GOAWAY of HTTP/2.
const GOODBYE_MS: u64 = 1_000;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// Backoff after `accept` runs out of file descriptors or memory.
const ACCEPT_BACKOFF_MS: u64 = 1_000;

/// Executor for the HTTP/2 streams of one connection. A lone stream stays on the connection's thread, which saves waking another.
/// A connection may carry a hundred at once, so the others are spread over all the runtime's workers.
#[derive(Debug, Clone)]
struct StreamExecutor {
    workers: Handle,
    /// The permit to run on the connection's thread.
    local_slot: Arc<Semaphore>,
}

impl<F> Executor<F> for StreamExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, stream: F) {
        // The stream ends with its connection.
        match Arc::clone(&self.local_slot).try_acquire_owned() {
            Ok(permit) => Handle::current().spawn(stream.inspect(move |_| drop(permit))),
            Err(_) => self.workers.spawn(stream),
        };
    }
}

/// A socket and the rules for its connections.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    tls: Option<Tls>,
    max_connections: usize,
    idle_timeout_ms: u64,
}

impl Listener {
    /// Creates a listener; with `tls`, for HTTPS only.
    pub fn new(socket: TcpListener, settings: &ServerSettings, tls: Option<Tls>) -> Self {
        Self {
            socket,
            tls,
            max_connections: settings.max_connections.min(Semaphore::MAX_PERMITS),
            idle_timeout_ms: settings.idle_timeout_ms,
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Self {
        Self::new(socket, &ServerSettings::default(), None)
    }
}

/// Serves `router` over HTTP/1 and HTTP/2, running connections on `event_loops`. After `stop`, stops accepting and waits for in-flight
/// requests.
///
/// Cancelling it closes all connections immediately.
pub async fn serve(
    listener: impl Into<Listener>,
    router: Router,
    event_loops: &EventLoops,
    stop: impl Future<Output = ()>,
) {
    let Listener {
        socket,
        tls,
        max_connections,
        idle_timeout_ms,
    } = listener.into();
    let (connection_slots, refusals) = (
        Arc::new(Semaphore::new(max_connections)),
        Arc::new(Semaphore::new(REFUSALS_MAX)),
    );
    let message = format!(
        "the server is at its limit of {max_connections} connections (`server.max_connections`)"
    );
    let at_capacity_router = refusal(
        Error::new(ErrorKind::Unavailable, Code::TooManyConnections, message)
            .with_retry_after_ms(1_000),
    );
    let stop_signal = Shutdown::new();
    let mut connections = JoinSet::new();
    let accept_loop = async {
        loop {
            let stream = accept(&socket).await;
            while connections.try_join_next().is_some() {}
            let admission = Arc::clone(&connection_slots)
                .try_acquire_owned()
                .map(|permit| (permit, &router, u64::MAX));
            let admission = admission.or_else(|_| {
                Arc::clone(&refusals)
                    .try_acquire_owned()
                    .map(|permit| (permit, &at_capacity_router, REFUSAL_MS))
            });
            // Deregister the socket from this event loop to move it to another.
            let (Ok((permit, router, lifetime_ms)), Ok(stream)) = (admission, stream.into_std())
            else {
                continue;
            };
            let connection = Connection {
                router: router.clone(),
                workers: Handle::current(),
                tls: tls.as_ref().map(Tls::acceptor),
                idle_timeout_ms,
                stop_signal: stop_signal.clone(),
            };
            let loop_assignment = event_loops.assign();
            let runtime = loop_assignment.runtime.clone();
            let task = RepollFuture::new(async move {
                keep_alive(&stream);
                let Ok(stream) = TcpStream::from_std(stream) else {
                    return;
                };
                let serve_connection =
                    connection.serve(Socket::new(stream, permit, loop_assignment));
                if let Some(Err(error)) = within_ms(lifetime_ms, serve_connection).await {
                    tracing::trace!(error = error.to_string(), "connection failed");
                }
            });
            connections.spawn_on(task, &runtime);
        }
    };
    let tls_reload_loop = async {
        match &tls {
            Some(tls) => tls.follow().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        () = accept_loop => {}
        () = tls_reload_loop => {}
        () = stop => {}
    }
    drop(socket);
    stop_signal.trigger();
    while connections.join_next().await.is_some() {}
}

/// Has the system probe a silent peer, since an open stream would outlast one that vanished. Best effort.
fn keep_alive(stream: &std::net::TcpStream) {
    if let Ok(stream) = stream.try_clone() {
        let _ = TcpSocket::from_std_stream(stream).set_keepalive(true);
    }
}

/// The means to serve one connection.
struct Connection {
    router: Router,
    workers: Handle,
    tls: Option<TlsAcceptor>,
    idle_timeout_ms: u64,
    stop_signal: Shutdown,
}

impl Connection {
    async fn serve(self, socket: Socket) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let activity = Arc::clone(&socket.activity);
        let (transport, router) = match self.tls {
            None => (Box::new(socket) as Box<dyn Transport>, self.router),
            Some(tls) => tokio::select! {
                opened = Box::pin(handshake(tls, socket, self.router)) => opened?,
                () = self.stop_signal.triggered() => return Ok(()),
                () = activity.stalled(self.idle_timeout_ms) => return Ok(()),
            },
        };
        let service = hyper::service::service_fn(|request: Request<_>| {
            let request_guard = activity.begin_request();
            let activity = Arc::clone(&activity);
            router
                .clone()
                .oneshot(without_region(request.map(Body::new)))
                .map_ok(move |response| {
                    drop(request_guard);
                    response.map(|body| activity.watch_body(body))
                })
        });
        let mut builder = Builder::new(StreamExecutor {
            workers: self.workers,
            local_slot: Arc::new(Semaphore::new(1)),
        });
        // Above the limit of `authorize`, whose response names the cause.
        builder
            .http2()
            .max_header_list_size(2 * HEADER_BYTES_MAX as u32);
        let connection = builder.serve_connection_with_upgrades(TokioIo::new(transport), service);
        let mut connection = pin!(connection);
        let patience_ms = tokio::select! {
            biased;
            ended = &mut connection => return ended,
            () = self.stop_signal.triggered() => self.idle_timeout_ms,
            () = activity.stalled(self.idle_timeout_ms) => GOODBYE_MS.min(self.idle_timeout_ms),
        };
        connection.as_mut().graceful_shutdown();
        tokio::select! {
            biased;
            ended = connection => ended,
            () = activity.stalled(patience_ms) => Ok(()),
        }
    }
}

/// Opens TLS. A client that speaks plain HTTP gets a router that only says so.
async fn handshake(
    tls: TlsAcceptor,
    socket: Socket,
    router: Router,
) -> io::Result<(Box<dyn Transport>, Router)> {
    let mut first_byte = [0];
    socket.stream.peek(&mut first_byte).await?;
    Ok(match first_byte {
        [TLS_HANDSHAKE_BYTE] => (Box::new(tls.accept(socket).await?), router),
        _ => (
            Box::new(socket),
            refusal(Error::invalid(
                "this port needs TLS: expected https://, found http://",
            )),
        ),
    })
}

/// A router that answers one request with `error`, and closes the connection.
fn refusal(error: Error) -> Router {
    let (problem, close) = (Problem::from(error), [(header::CONNECTION, "close")]);
    Router::new().fallback(move || async move { (close, problem.render("", HeaderMap::new())) })
}

/// Accepts the next connection. Cancel safe: no accepted connection is lost.
async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                // Responses are written whole, so Nagle's algorithm only adds delay. A failure means the peer is gone.
                let _ = stream.set_nodelay(true);
                return stream;
            }
            Err(error) if is_peer_error(&error) => {}
            Err(error) => {
                let error = error.to_string();
                tracing::error!(error, "cannot accept connections");
                sleep_ms(ACCEPT_BACKOFF_MS).await;
            }
        }
    }
}

/// Whether the peer disconnected before the connection was accepted.
fn is_peer_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
    )
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn shutdown_drains_requests_closes_idle_connections_and_refuses_new_ones() {
        let (started_requests, gate) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
        let handler = {
            let (started_requests, gate) = (Arc::clone(&started_requests), Arc::clone(&gate));
            move || async move {
                started_requests.add_permits(1);
                gate.acquire().await.map(|_| "done").unwrap_or_default()
            }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let stop = Shutdown::new();
        let stop_signal = stop.clone();
        let router = Router::new().route("/", get(handler));
        let event_loops = EventLoops::default();
        let server = serve(listener, router, &event_loops, async move {
            stop_signal.triggered().await;
        });
        let client = async {
            let mut idle_connection = TcpStream::connect(address).await.expect("a connection");
            let mut busy_connection = TcpStream::connect(address).await.expect("a connection");
            let request = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";
            busy_connection.write_all(request).await.expect("sent");
            let _ = started_requests.acquire().await.expect("a handler");
            stop.trigger();
            let mut remaining_bytes = Vec::new();
            idle_connection
                .read_to_end(&mut remaining_bytes)
                .await
                .expect("an end");
            assert!(remaining_bytes.is_empty());
            let late_connection = TcpStream::connect(address).await;
            assert!(late_connection.is_err(), "accepted after the stop");
            gate.add_permits(1);
            let mut answer = String::new();
            busy_connection
                .read_to_string(&mut answer)
                .await
                .expect("an answer");
            assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
            assert!(answer.ends_with("\r\n\r\ndone"), "{answer}");
        };
        tokio::join!(server, client);
    }

    /// A thread busy with one client does not block other clients.
    #[tokio::test]
    async fn server_handles_requests_of_two_clients_in_parallel() {
        let barrier = Arc::new(Barrier::new(2));
        // The barrier opens only if both handlers run at once, each blocking its thread.
        let handler = move || async move { barrier.wait().is_leader().to_string() };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let router = Router::new().route("/", get(handler));
        let event_loops = EventLoops::start(2).expect("threads start");
        let server = serve(listener, router, &event_loops, std::future::pending());
        let send_request = || async {
            let mut stream = TcpStream::connect(address).await.expect("a connection");
            let request = b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
            stream.write_all(request).await.expect("sent");
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.expect("an answer");
            answer.ends_with("\r\n\r\ntrue")
        };
        let clients = async { tokio::join!(send_request(), send_request()) };
        tokio::select! {
            answered = within_ms(60_000, clients) => {
                assert!(matches!(answered, Some((true, false) | (false, true))), "{answered:?}");
            }
            () = server => unreachable!("nothing stops it"),
        }
    }
}
