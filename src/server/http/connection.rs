//! A connection's socket, and the watchdog that closes it when it makes no progress.
//!
//! Received bytes are no progress, or a client could hold a connection by sending its headers one byte at a time.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::runtime::clock::sleep_ms;
use crate::runtime::event_loops::Assignment;

/// Looks that the watchdog takes within its timeout.
const CHECKS_PER_TIMEOUT: u64 = 4;

/// The most that a socket sends before the other connections of its event loop have their turn, bytes. A fast client would otherwise
/// keep the loop copying for the whole of a large response.
const TURN_BYTES: usize = 256 << 10;

/// A byte stream, encrypted or not.
pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// The signs of life of one connection.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// Handlers that are running, which have timeouts of their own, and streams that wait for their next message.
    requests: AtomicUsize,
    has_written: AtomicBool,
}

/// Guard that counts a handler as running.
pub(super) struct RequestGuard(Arc<Activity>);

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.has_written.store(true, Ordering::Relaxed);
        self.0.requests.fetch_sub(1, Ordering::Release);
    }
}

impl Activity {
    pub(super) fn begin_request(self: &Arc<Self>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::Relaxed);
        RequestGuard(Arc::clone(self))
    }

    /// Makes a streamed response count as running while it waits for the server, but not while it waits for its reader.
    pub(super) fn watch_body(self: Arc<Self>, body: Body) -> Body {
        if body.size_hint().exact().is_some() {
            return body;
        }
        Body::new(WatchedBody {
            body,
            activity: self,
            guard: None,
        })
    }

    /// Resolves once no handler has run and nothing was written for `timeout_ms`. Cancel safe.
    pub(super) async fn stalled(&self, timeout_ms: u64) {
        let mut idle_checks = 0;
        while idle_checks < CHECKS_PER_TIMEOUT {
            sleep_ms(timeout_ms.div_ceil(CHECKS_PER_TIMEOUT)).await;
            let is_active = self.requests.load(Ordering::Acquire) > 0
                || self.has_written.swap(false, Ordering::Relaxed);
            idle_checks = if is_active { 0 } else { idle_checks + 1 };
        }
    }
}

struct WatchedBody {
    body: Body,
    activity: Arc<Activity>,
    /// Set while the body has no frame ready.
    guard: Option<RequestGuard>,
}

impl HttpBody for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_ready() {
            self.guard = None;
        } else if self.guard.is_none() {
            self.guard = Some(self.activity.begin_request());
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A socket that reports its writes. Holds the connection's permit and its place on an event loop, also after an upgrade.
pub(super) struct Socket {
    pub(super) stream: TcpStream,
    pub(super) activity: Arc<Activity>,
    /// Sent since the socket last yielded.
    sent_bytes: usize,
    _permit: OwnedSemaphorePermit,
    _loop_assignment: Assignment,
}

impl Socket {
    pub(super) fn new(
        stream: TcpStream,
        permit: OwnedSemaphorePermit,
        loop_assignment: Assignment,
    ) -> Self {
        Self {
            stream,
            activity: Arc::default(),
            sent_bytes: 0,
            _permit: permit,
            _loop_assignment: loop_assignment,
        }
    }

    /// Yields once after each `TURN_BYTES`.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.sent_bytes < TURN_BYTES {
            return Poll::Ready(());
        }
        self.sent_bytes = 0;
        // Unlike a wakeup at once, this lets the runtime look for new requests first.
        pin!(tokio::task::yield_now()).poll(cx)
    }

    fn record_write(&mut self, write_result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if write_result.is_ready() {
            self.activity.has_written.store(true, Ordering::Relaxed);
        }
        if let Poll::Ready(Ok(n_bytes)) = write_result {
            self.sent_bytes += n_bytes;
        }
        write_result
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_turn(cx));
        let bytes = &bytes[..bytes.len().min(TURN_BYTES)];
        let write_result = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.record_write(write_result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A write of no bytes would mean that the socket is closed.
        let n_empty = slices.iter().take_while(|slice| slice.is_empty()).count();
        let slices = &slices[n_empty..];
        let n_small = slices
            .iter()
            .take_while(|slice| slice.len() <= TURN_BYTES)
            .count();
        if let (0, Some(large_slice)) = (n_small, slices.first()) {
            return self.poll_write(cx, large_slice);
        }
        ready!(self.poll_turn(cx));
        let write_result = Pin::new(&mut self.stream).poll_write_vectored(cx, &slices[..n_small]);
        self.record_write(write_result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::sync::Semaphore;

    use super::*;
    use crate::runtime::EventLoops;

    #[tokio::test]
    async fn large_response_arrives_whole_and_is_sent_in_turns() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let mut client = TcpStream::connect(address).await.expect("a connection");
        let (stream, _) = listener.accept().await.expect("a connection");
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned();
        let permit = permit.expect("a permit");
        let mut socket = Socket::new(stream, permit, EventLoops::default().assign());
        let body = Vec::from_iter((0..20 * TURN_BYTES).map(|offset| (offset % 251) as u8));
        let parts: [&[u8]; 5] = [b"", &body, b"between", &body, b"end"];
        let send = async {
            let mut slices = parts.map(io::IoSlice::new);
            let mut slices = &mut slices[..];
            let mut turn_bytes = 0;
            while !slices.is_empty() {
                let write = poll_fn(|cx| {
                    let poll = Pin::new(&mut socket).poll_write_vectored(cx, slices);
                    if poll.is_pending() {
                        turn_bytes = 0;
                    }
                    poll
                });
                let n_bytes = write.await.expect("a write");
                turn_bytes += n_bytes;
                assert!(n_bytes > 0 && turn_bytes <= 2 * TURN_BYTES, "{turn_bytes}");
                io::IoSlice::advance_slices(&mut slices, n_bytes);
            }
            socket.shutdown().await.expect("a shutdown");
        };
        let mut received = Vec::new();
        let ((), outcome) = tokio::join!(send, client.read_to_end(&mut received));
        outcome.expect("a read");
        assert!(received == parts.concat());
    }
}
