//! The listener: accepts connections, serves each in a task and drains them on shutdown.

use std::io;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tower::ServiceExt;

use super::region::without_region;
use crate::runtime::EventLoops;
use crate::runtime::clock::sleep_ms;
use crate::runtime::in_place::RepollFuture;

/// Backoff after `accept` runs out of file descriptors or memory.
const EXHAUSTED_MS: u64 = 1_000;

/// Executor for HTTP/2 streams. A connection may carry a hundred at once, so they are spread over all the runtime's workers.
#[derive(Debug, Clone)]
struct Streams(Handle);

impl<F> Executor<F> for Streams
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, stream: F) {
        // The stream ends with its connection.
        self.0.spawn(stream);
    }
}

/// Serves `router` over HTTP/1 and HTTP/2, running connections on `loops`. After `stop`, stops accepting and waits for in-flight
/// requests.
///
/// Cancelling it closes all connections immediately.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    loops: &EventLoops,
    stop: impl Future<Output = ()>,
) {
    let service = router.map_request(|request: Request<_>| without_region(request.map(Body::new)));
    let builder = Builder::new(Streams(Handle::current()));
    let graceful = GracefulShutdown::new();
    let mut connections = JoinSet::new();
    let mut stop = std::pin::pin!(stop);
    loop {
        let stream = tokio::select! {
            stream = accept(&listener) => stream,
            () = &mut stop => break,
        };
        while connections.try_join_next().is_some() {}
        // Deregister the socket from this event loop to move it to another.
        let Ok(stream) = stream.into_std() else {
            continue;
        };
        let service = TowerToHyperService::new(service.clone());
        let (builder, watcher, assigned) = (builder.clone(), graceful.watcher(), loops.assign());
        let runtime = assigned.runtime.clone();
        let connection = RepollFuture::new(async move {
            let _assigned = assigned;
            let Ok(stream) = TcpStream::from_std(stream) else {
                return;
            };
            let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
            if let Err(error) = watcher.watch(connection.into_owned()).await {
                tracing::trace!(error = error.to_string(), "connection failed");
            }
        });
        connections.spawn_on(connection, &runtime);
    }
    drop(listener);
    graceful.shutdown().await;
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
                sleep_ms(EXHAUSTED_MS).await;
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
    use crate::runtime::Shutdown;
    use crate::runtime::clock::within_ms;

    #[tokio::test]
    async fn stop_answers_open_requests_ends_idle_connections_and_accepts_no_more() {
        let (begun, gate) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
        let handler = {
            let (begun, gate) = (Arc::clone(&begun), Arc::clone(&gate));
            move || async move {
                begun.add_permits(1);
                gate.acquire().await.map(|_| "done").unwrap_or_default()
            }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let stop = Shutdown::new();
        let stopped = stop.clone();
        let router = Router::new().route("/", get(handler));
        let loops = EventLoops::default();
        let server = serve(listener, router, &loops, async move {
            stopped.triggered().await;
        });
        let client = async {
            let mut idle = TcpStream::connect(address).await.expect("a connection");
            let mut open = TcpStream::connect(address).await.expect("a connection");
            let request = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";
            open.write_all(request).await.expect("sent");
            let _ = begun.acquire().await.expect("a handler");
            stop.trigger();
            let mut rest = Vec::new();
            idle.read_to_end(&mut rest).await.expect("an end");
            assert!(rest.is_empty());
            let refused = TcpStream::connect(address).await;
            assert!(refused.is_err(), "accepted after the stop");
            gate.add_permits(1);
            let mut answer = String::new();
            open.read_to_string(&mut answer).await.expect("an answer");
            assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
            assert!(answer.ends_with("\r\n\r\ndone"), "{answer}");
        };
        tokio::join!(server, client);
    }

    /// A thread busy with one client does not block other clients.
    #[tokio::test]
    async fn requests_of_two_clients_are_answered_at_the_same_time() {
        let together = Arc::new(Barrier::new(2));
        // The barrier opens only if both handlers run at once, each blocking its thread.
        let handler = move || async move { together.wait().is_leader().to_string() };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let router = Router::new().route("/", get(handler));
        let loops = EventLoops::start(2).expect("threads start");
        let server = serve(listener, router, &loops, std::future::pending());
        let ask = || async {
            let mut stream = TcpStream::connect(address).await.expect("a connection");
            let request = b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
            stream.write_all(request).await.expect("sent");
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.expect("an answer");
            answer.ends_with("\r\n\r\ntrue")
        };
        let clients = async { tokio::join!(ask(), ask()) };
        tokio::select! {
            answered = within_ms(60_000, clients) => {
                assert!(matches!(answered, Some((true, false) | (false, true))), "{answered:?}");
            }
            () = server => unreachable!("nothing stops it"),
        }
    }
}
