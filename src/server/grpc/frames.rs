//! The framing of messages. Ours, because tonic's buffers a whole message before the memory budget can refuse it.

use std::io;
use std::sync::Arc;

use axum::http::HeaderMap;
use bytes::Bytes;
use elacsym_api::wire::byte_stream::{ByteStream, IDLE_MS, stalled, truncated};
use elacsym_api::{Body, Caller, Payload};
use futures::stream::{self, Fuse, StreamExt};
use prost::Message;
use tokio::sync::Mutex;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::clock::within_ms;

/// A flag for compression, and a length.
const PREFIX_BYTES: usize = 5;

/// The messages of a request.
pub(super) struct Frames {
    /// Shared with the stream of the current message.
    source: Arc<Mutex<Source>>,
    has_gzip: bool,
}

struct Source {
    chunks: Fuse<ByteStream>,
    unread: Bytes,
}

impl Source {
    /// Takes up to `max_bytes`; `None` at the end.
    async fn take(&mut self, max_bytes: usize) -> io::Result<Option<Bytes>> {
        while self.unread.is_empty() {
            match self.chunks.next().await {
                Some(chunk) => self.unread = chunk?,
                None => return Ok(None),
            }
        }
        Ok(Some(self.unread.split_to(max_bytes.min(self.unread.len()))))
    }

    async fn prefix(&mut self) -> io::Result<Option<[u8; PREFIX_BYTES]>> {
        let (mut prefix, mut n_read) = ([0; PREFIX_BYTES], 0);
        while n_read < PREFIX_BYTES {
            let bytes = match self.take(PREFIX_BYTES - n_read).await? {
                Some(bytes) => bytes,
                None if n_read == 0 => return Ok(None),
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
            };
            prefix[n_read..][..bytes.len()].copy_from_slice(&bytes);
            n_read += bytes.len();
        }
        Ok(Some(prefix))
    }
}

impl Frames {
    /// Errors: `InvalidRequest` for an unknown compression.
    pub(super) fn new(headers: &HeaderMap, chunks: ByteStream) -> Result<Self> {
        let has_gzip = match headers
            .get("grpc-encoding")
            .map(|value| value.to_str().unwrap_or("?"))
        {
            None | Some("identity") => false,
            Some("gzip") => true,
            Some(other) => {
                let message = format!(
                    "unsupported `grpc-encoding`: expected gzip or identity, found `{other:.100}`"
                );
                return Err(Error::new(
                    ErrorKind::InvalidRequest,
                    Code::UnsupportedEncoding,
                    message,
                ));
            }
        };
        let source = Source {
            chunks: chunks.fuse(),
            unread: Bytes::new(),
        };
        Ok(Self {
            source: Arc::new(Mutex::new(source)),
            has_gzip,
        })
    }

    /// Receives the next message; `None` at the end. Errors: as `Caller::receive`.
    pub(super) async fn next(&mut self, caller: &Caller) -> Result<Option<Payload>> {
        let Some([flag, length @ ..]) = self.prefix().await? else {
            return Ok(None);
        };
        if flag > u8::from(self.has_gzip) {
            return Err(Error::malformed(format!(
                "invalid message: expected a first byte of 0, or of 1 with `grpc-encoding: gzip`, found {flag}"
            )));
        }
        let length = u32::from_be_bytes(length);
        let take = |(source, n_left): (Arc<Mutex<Source>>, usize)| async move {
            if n_left == 0 {
                return Ok(None);
            }
            let bytes = source
                .lock()
                .await
                .take(n_left)
                .await?
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            let n_left = n_left - bytes.len();
            Ok(Some((bytes, (source, n_left))))
        };
        let body = Body {
            stream: stream::try_unfold((Arc::clone(&self.source), length as usize), take).boxed(),
            length: Some(length.into()),
            is_gzip: flag == 1,
        };
        caller.receive(body).await.map(Some)
    }

    /// Receives the only message. Errors: as `next`.
    pub(super) async fn only(&mut self, caller: &Caller) -> Result<Payload> {
        let count_error =
            |found: &str| Error::malformed(format!("expected one message, found {found}"));
        let payload = self
            .next(caller)
            .await?
            .ok_or_else(|| count_error("none"))?;
        match self.prefix().await? {
            None => Ok(payload),
            Some(_) => Err(count_error("several")),
        }
    }

    async fn prefix(&mut self) -> Result<Option<[u8; PREFIX_BYTES]>> {
        let mut source = self.source.lock().await;
        within_ms(IDLE_MS, source.prefix())
            .await
            .ok_or_else(stalled)?
            .map_err(truncated)
    }
}

/// Appends a message with its prefix. Errors: `TooLarge` above the 4 GiB that a prefix can announce.
pub(super) fn append(frames: &mut Vec<u8>, message: &impl Message) -> Result<()> {
    begin(frames, message.encoded_len())?;
    message
        .encode(frames)
        .map_err(|error| Error::internal("cannot encode the response").with_source(error))
}

/// Frames an encoded message. Errors: as [`append`].
#[cfg(feature = "qdrant")]
pub(super) fn single(message: &[u8]) -> Result<Vec<u8>> {
    let mut frames = Vec::new();
    begin(&mut frames, message.len())?;
    frames.extend_from_slice(message);
    Ok(frames)
}

fn begin(frames: &mut Vec<u8>, n_bytes: usize) -> Result<()> {
    let length = u32::try_from(n_bytes).map_err(|_| {
        let message = format!(
            "the response has {n_bytes} bytes, which is too much for one message: use `StreamQuery`"
        );
        Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
    })?;
    frames.reserve(PREFIX_BYTES + n_bytes);
    frames.push(0);
    frames.extend(length.to_be_bytes());
    Ok(())
}
