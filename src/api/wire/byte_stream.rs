//! A body as it arrives, and the ways in which its transfer fails.

use std::io;

use bytes::Bytes;
use futures::stream::BoxStream;

use crate::error::{Code, Error, ErrorKind};

/// Idle timeout while receiving a body, milliseconds.
pub const IDLE_MS: u64 = 30_000;

/// Bytes in frames of any size.
pub type ByteStream = BoxStream<'static, io::Result<Bytes>>;

pub fn stalled() -> Error {
    let message = format!("the body stalled: no data received for {IDLE_MS} ms");
    Error::new(ErrorKind::Unavailable, Code::BodyStalled, message)
}

pub fn truncated(cause: io::Error) -> Error {
    Error::invalid("the body is truncated").with_source(cause)
}
