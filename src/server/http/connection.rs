//! A connection's socket, and the watchdog that closes it when it makes no progress.
//!
//! Received bytes are no progress, or a client could hold a connection by sending its headers one byte at a time.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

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
    pub(super) _permit: OwnedSemaphorePermit,
    pub(super) _loop_assignment: Assignment,
}

impl Socket {
    fn record_write(&self, write_result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if write_result.is_ready() {
            self.activity.has_written.store(true, Ordering::Relaxed);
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
        let write_result = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.record_write(write_result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write_result = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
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
