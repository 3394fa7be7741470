//! Small calls on an upgraded connection. For those, HTTP and its router cost as much CPU as the work.
//!
//! A frame is a length and as many bytes. A call is the frames of its `traceparent` and its message, and an answer is one frame.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use elacsym_api::{PeerCaller, Service};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::http::connection::{Activity, Transport};
use crate::telemetry::Span;

/// The protocol in the `Upgrade` header.
pub(super) const PROTOCOL: &str = "elacsym-calls";
/// The largest call. Larger ones go by HTTP, which reserves memory as their bytes arrive.
pub(super) const CALL_BYTES_MAX: usize = 64 << 10;
/// Longer than a caller keeps an unused connection, since a call on a closed one would fail.
const STALL_MS: u64 = 60_000;

/// An upgraded connection. It must be dropped after an error, or if a future of it was cancelled.
pub(super) struct Frames(BufReader<Box<dyn Transport>>);

impl Frames {
    pub(super) fn new(stream: Box<dyn Transport>) -> Self {
        Self(BufReader::new(stream))
    }

    /// Sends a call and returns the answer.
    pub(super) async fn call(&mut self, traceparent: &[u8], message: &[u8]) -> io::Result<Vec<u8>> {
        self.write(&[traceparent, message]).await?;
        self.read(usize::MAX).await
    }

    /// Answers a server until it disconnects, stalls or loses its heartbeat, or this server drains.
    pub(super) async fn serve(mut self, service: &Service, caller: &PeerCaller) {
        let activity = Arc::<Activity>::default();
        let mut draining = pin!(service.draining());
        let calls = async {
            loop {
                tokio::select! {
                    biased;
                    has_call = self.has_input() => if !has_call { return },
                    () = &mut draining => return,
                }
                if self.answer(caller, &activity).await.is_none() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = calls => {}
            () = activity.stalled(STALL_MS) => {}
        }
    }

    /// Answers one call; `None` if the connection is of no further use. The caller then does the work itself.
    async fn answer(&mut self, caller: &PeerCaller, activity: &Arc<Activity>) -> Option<()> {
        let traceparent = self.read(CALL_BYTES_MAX).await.ok()?;
        let message = self.read(CALL_BYTES_MAX).await.ok()?;
        if !caller.has_heartbeat() {
            return None;
        }
        let traceparent = str::from_utf8(&traceparent).ok();
        let span = Span::continuing("fleet.answer", traceparent.filter(|text| !text.is_empty()));
        let request_guard = activity.begin_request();
        let answer = tokio::select! {
            biased;
            answer = span.scope(caller.answer_small(&message)) => answer.ok()?,
            // The caller has given up.
            _ = self.has_input() => return None,
        };
        drop((request_guard, span));
        self.write(&[&answer]).await.ok()
    }

    /// Waits for bytes, or for the end of the connection. Cancel safe.
    async fn has_input(&mut self) -> bool {
        self.0.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty())
    }

    async fn read(&mut self, max_bytes: usize) -> io::Result<Vec<u8>> {
        let length = self.0.read_u32_le().await? as usize;
        if length > max_bytes {
            let message = format!("expected a frame of at most {max_bytes} bytes, found {length}");
            return Err(io::Error::other(message));
        }
        let mut frame = vec![0; length];
        self.0.read_exact(&mut frame).await?;
        Ok(frame)
    }

    /// Writes frames with one system call.
    async fn write(&mut self, frames: &[&[u8]]) -> io::Result<()> {
        let sizes = frames.iter().map(|frame| size_of::<u32>() + frame.len());
        let mut bytes = Vec::with_capacity(sizes.sum());
        for frame in frames {
            let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
            bytes.extend_from_slice(&length.to_le_bytes());
            bytes.extend_from_slice(frame);
        }
        self.0.write_all(&bytes).await?;
        self.0.flush().await
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join;
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn frames_arrive_whole_however_the_bytes_are_split() {
        let sent: [&[u8]; 3] = [b"", b"a", &[7; 20_000]];
        for piece_bytes in [1, 3, 4_096, 1 << 20] {
            let (near, far) = duplex(piece_bytes);
            let (mut near, mut far) = (Frames::new(Box::new(near)), Frames::new(Box::new(far)));
            let receive = async {
                for frame in sent {
                    assert_eq!(far.read(CALL_BYTES_MAX).await.expect("a frame"), frame);
                }
            };
            join(near.write(&sent), receive).await.0.expect("sent");
        }
    }

    #[tokio::test]
    async fn truncated_or_oversized_frame_is_an_error() {
        let oversized = [&[5, 0, 0, 0][..], b"abcde"].concat();
        for bytes in [&[][..], &[2, 0], &[2, 0, 0, 0, b'a'], &oversized] {
            let (mut near, far) = duplex(64);
            near.write_all(bytes).await.expect("sent");
            drop(near);
            let outcome = Frames::new(Box::new(far)).read(4).await;
            assert!(outcome.is_err(), "{bytes:?}");
        }
    }
}
