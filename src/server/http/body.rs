//! Request bodies: size limits, memory reservation and decompression.

use std::io::{Cursor, Read};

use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use futures::StreamExt;

use super::AppState;
use super::caller::Caller;
use super::error::Problem;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::runtime::clock::within_ms;
use crate::runtime::{MemoryBudget, Meter, Permit};
use crate::telemetry::Span;
use crate::types::limits;

/// Largest body parsed on the event loop; larger ones would delay other requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Eighths of the memory budget that the requests of a key may hold together, unless it is an operator's.
const KEY_EIGHTHS: u32 = 6;

/// Initial buffer capacity; doubles as needed.
const GROW_BYTES_MIN: u64 = 64 << 10;

/// Largest response exempt from the memory budget; connection buffers are larger anyway.
const ANSWER_BYTES_FREE: usize = 64 << 10;

/// Idle timeout while receiving a body.
pub(super) const IDLE_MS: u64 = 30_000;

/// Memory limit for a parsed body: a multiple of its size plus a base for small bodies. Vectors and text expand one to four
/// times; only bodies of tiny values approach the limit.
const PARSED_TIMES_MAX: u64 = 8;
const PARSED_BYTES_BASE: u64 = 64 << 20;

/// A complete, decompressed body and its memory permits.
#[derive(Debug)]
pub(super) struct Payload {
    bytes: Bytes,
    permits: Vec<Permit>,
    budget: MemoryBudget,
}

/// The memory reserved for a request's body and its parsed form. Hold it until the request completes.
#[derive(Debug)]
#[must_use = "the memory is released when this is dropped"]
pub(super) struct Reservation {
    _permits: Vec<Permit>,
}

/// A response body that holds a memory permit until it is sent.
struct ChargedResponse {
    bytes: Vec<u8>,
    _permit: Permit,
}

impl AsRef<[u8]> for ChargedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The caller's share of the memory budget.
pub(super) fn budget_of(caller: &Caller) -> MemoryBudget {
    let (budget, principal) = (&caller.state().budget, caller.principal());
    if principal.is_operator() {
        return budget.clone();
    }
    budget.share(&format!("key {}", principal.label()), KEY_EIGHTHS)
}

/// Charges a large response to the memory budget until it is sent. Errors: `Unavailable` if the budget is exhausted.
pub(super) fn charge_response(caller: &Caller, bytes: Vec<u8>) -> Result<Bytes> {
    if bytes.len() <= ANSWER_BYTES_FREE {
        return Ok(bytes.into());
    }
    let permit = budget_of(caller).try_reserve(bytes.len() as u64, 0)?;
    Ok(Bytes::from_owner(ChargedResponse {
        bytes,
        _permit: permit,
    }))
}

impl FromRequest<AppState> for Payload {
    type Rejection = Problem;

    /// Reads the body.
    ///
    /// Errors: 413 over the limit, before or after decompression; 415 for an unknown `Content-Encoding`; 400 for invalid gzip or
    /// a truncated body; 408 for a stalled one; 503 if the memory budget is exhausted.
    async fn from_request(
        request: Request,
        state: &AppState,
    ) -> std::result::Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let gzip = is_gzip(&parts.headers)?;
        let limit = state
            .settings
            .max_body_bytes
            .min(limits::REQUEST_BODY_BYTES_MAX as u64);
        let caller = parts.extensions.get::<Caller>();
        let budget = caller.map_or_else(|| state.budget.clone(), budget_of);
        let sent = receive(budget, &parts.headers, body, limit).await?;
        if !gzip {
            return Ok(sent);
        }
        Ok(gunzip(state, sent, limit).await?)
    }
}

impl Payload {
    /// Wraps a message that has arrived whole. Errors: `Unavailable` if the memory budget is exhausted.
    pub(super) async fn of(caller: &Caller, bytes: Bytes) -> Result<Self> {
        let budget = budget_of(caller);
        let permit = budget.reserve(bytes.len() as u64).await?;
        Ok(Self {
            bytes,
            permits: vec![permit],
            budget,
        })
    }

    /// Runs `parse` over the body: on the compute pool if it is large.
    ///
    /// Allocations are charged to the meter. Cancel safe: once started, a parse runs to completion and keeps its permits.
    pub(super) async fn parse<T: Send + 'static>(
        self,
        state: &AppState,
        parse: impl FnOnce(&[u8], &Meter) -> Result<T> + Send + 'static,
    ) -> Result<(T, Reservation)> {
        let span = Span::child("parse");
        span.number("elacsym.bytes", self.bytes.len());
        let held = self.permits.iter().map(Permit::bytes).sum();
        let limit = PARSED_BYTES_BASE + PARSED_TIMES_MAX * self.bytes.len() as u64;
        let meter = Meter::new(self.budget.clone(), held, limit);
        let inline = self.bytes.len() <= INLINE_BYTES_MAX;
        let work = move || {
            let Self {
                bytes, mut permits, ..
            } = self;
            let parsed = parse(&bytes, &meter)?;
            permits.extend(meter.into_permits());
            Ok((parsed, Reservation { _permits: permits }))
        };
        if inline {
            return work();
        }
        state.compute.run(work).await?
    }
}

fn is_gzip(headers: &HeaderMap) -> std::result::Result<bool, Problem> {
    let mut encodings = headers.get_all(header::CONTENT_ENCODING).iter();
    let value = match (encodings.next(), encodings.next()) {
        (None, _) => return Ok(false),
        (Some(value), None) => value.to_str().unwrap_or("?").trim().to_ascii_lowercase(),
        (Some(_), Some(_)) => "several".to_owned(),
    };
    match value.as_str() {
        "" | "identity" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => {
            let found: String = other.chars().take(100).collect();
            let message = format!(
                "unsupported `Content-Encoding`: expected gzip or identity, found `{found}`"
            );
            let error = Error::new(
                ErrorKind::InvalidRequest,
                Code::UnsupportedEncoding,
                message,
            );
            Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, error))
        }
    }
}

/// Reads a body. Memory is reserved as bytes arrive: announcing a length costs a client nothing.
async fn receive(
    budget: MemoryBudget,
    headers: &HeaderMap,
    body: Body,
    limit: u64,
) -> std::result::Result<Payload, Problem> {
    let announced = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if let Some(bytes) = announced.filter(|bytes| *bytes > limit) {
        return Err(too_large("the body", limit, &bytes.to_string()).into());
    }
    let mut buffer = Buffer::new(budget);
    let mut frames = body.into_data_stream();
    loop {
        let frame = match within_ms(IDLE_MS, frames.next()).await {
            Some(None) => return Ok(buffer.finish()),
            Some(Some(Ok(frame))) => frame,
            Some(Some(Err(error))) => {
                return Err(Error::invalid("the body is truncated")
                    .with_source(error)
                    .into());
            }
            None => return Err(stalled()),
        };
        let bytes = (buffer.bytes.len() + frame.len()) as u64;
        if bytes > limit {
            return Err(too_large("the body", limit, &format!("at least {bytes}")).into());
        }
        if bytes > buffer.bytes.capacity() as u64 {
            buffer.grow(bytes, announced.unwrap_or(limit)).await?;
        }
        buffer.bytes.extend_from_slice(&frame);
    }
}

/// A receive buffer and the permits for its capacity.
#[derive(Debug)]
struct Buffer {
    bytes: Vec<u8>,
    permits: Vec<Permit>,
    budget: MemoryBudget,
}

impl Buffer {
    fn new(budget: MemoryBudget) -> Self {
        Self {
            bytes: Vec::new(),
            permits: Vec::new(),
            budget,
        }
    }

    /// Doubles the capacity, up to `limit` and to at least `bytes`.
    async fn grow(&mut self, bytes: u64, limit: u64) -> Result<()> {
        let held = self.bytes.capacity() as u64;
        let most = self.budget.total_bytes();
        if bytes > most {
            return Err(too_large("the body", most, &format!("at least {bytes}")));
        }
        let room = (2 * held)
            .max(GROW_BYTES_MIN)
            .min(limit.min(most))
            .max(bytes);
        let more = self.budget.reserve(room.saturating_sub(held)).await?;
        self.permits.push(more);
        // Both limits are far below `usize::MAX`.
        self.bytes.reserve_exact(room as usize - self.bytes.len());
        Ok(())
    }

    fn finish(self) -> Payload {
        Payload {
            bytes: Bytes::from(self.bytes),
            permits: self.permits,
            budget: self.budget,
        }
    }
}

/// Decompresses in steps, reserving memory before each, so a decompression bomb hits the limit or the budget before it can
/// exhaust memory.
async fn gunzip(state: &AppState, sent: Payload, limit: u64) -> Result<Payload> {
    let mut decoder = MultiGzDecoder::new(Cursor::new(sent.bytes));
    let mut decoded = Buffer::new(sent.budget);
    loop {
        // One extra byte distinguishes a body over the limit from one exactly at it.
        let wanted = decoded.bytes.len() as u64 + 1;
        decoded.grow(wanted, limit + 1).await?;
        let free = decoded.bytes.capacity() - decoded.bytes.len();
        let work = move || {
            let step = free as u64;
            let read = (&mut decoder).take(step).read_to_end(&mut decoded.bytes);
            (decoder, decoded, read)
        };
        let (decoder_back, decoded_back, read) = state.compute.run(work).await?;
        (decoder, decoded) = (decoder_back, decoded_back);
        let read = read.map_err(|error| {
            Error::new(
                ErrorKind::InvalidRequest,
                Code::BadGzip,
                "the body is not gzip",
            )
            .with_source(error)
        })?;
        if decoded.bytes.len() as u64 > limit {
            let found = format!("at least {}", decoded.bytes.len());
            return Err(too_large("the decoded body", limit, &found));
        }
        if read < free {
            return Ok(decoded.finish());
        }
    }
}

fn too_large(what: &str, limit: u64, found: &str) -> Error {
    let message = format!("{what} is too large: expected at most {limit} bytes, found {found}");
    Error::new(ErrorKind::TooLarge, Code::BodyTooLarge, message)
        .with_fact(Fact::Limit(limit))
        .with_fact(Fact::Found(found.to_string()))
}

pub(super) fn stalled() -> Problem {
    let message = format!("the body stalled: no data received for {IDLE_MS} ms");
    let error = Error::new(ErrorKind::Unavailable, Code::BodyStalled, message);
    Problem::new(StatusCode::REQUEST_TIMEOUT, error)
}
