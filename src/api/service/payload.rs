//! Request and response bodies: size limits, memory reservation and decompression.

use std::any::Any;
use std::fmt;
use std::io::{Cursor, Read};
use std::sync::Arc;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use futures::StreamExt;

use super::Call;
use super::node::ServiceParts;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::runtime::clock::within_ms;
use crate::runtime::{ComputePool, CpuShare, MemoryBudget, Meter, Permit};
use crate::telemetry::Span;
use crate::types::limits;
use crate::wire::byte_stream::{ByteStream, IDLE_MS, stalled, truncated};

type ErasedValue = Box<dyn Any + Send>;
type ErasedParser = Box<dyn FnOnce(&[u8], &Meter) -> Result<ErasedValue> + Send>;

/// Largest body parsed on the event loop; larger ones would delay other requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Initial buffer capacity; doubles as needed.
const GROW_BYTES_MIN: u64 = 64 << 10;

/// The size from which a buffer waits for its turn in a crowded budget.
const TURN_BYTES_MIN: u64 = 1 << 20;
/// The usual memory of a body with its parsed form, relative to the body.
const USUAL_EXPANSION: u64 = 2;
/// The usual size of a decompressed body, relative to the compressed one.
const USUAL_GZIP_RATIO: u64 = 4;

/// Largest response exempt from the memory budget; connection buffers are larger anyway.
const FREE_RESPONSE_BYTES: usize = 64 << 10;

/// Memory limit for a parsed body: a multiple of its size plus a base for small bodies. Vectors and text expand one to four
/// times; only bodies of tiny values approach the limit.
const MAX_EXPANSION: u64 = 8;
const PARSED_BYTES_BASE: u64 = 64 << 20;

/// A request body that has not been read yet.
pub struct Body {
    /// The bytes.
    pub stream: ByteStream,
    /// The length that the sender announced.
    pub length: Option<u64>,
    /// Whether the bytes are compressed with gzip.
    pub is_gzip: bool,
}

impl fmt::Debug for Body {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Body").finish_non_exhaustive()
    }
}

/// A complete, decompressed body and its memory permits.
#[derive(Debug)]
pub struct Payload {
    bytes: Bytes,
    permits: Vec<Permit>,
    budget: MemoryBudget,
    compute: Arc<ComputePool>,
    share: Option<CpuShare>,
}

/// The memory reserved for a request's body and its parsed form. Hold it until the request completes.
#[derive(Debug)]
#[must_use = "the memory is released when this is dropped"]
pub struct Reservation {
    _permits: Vec<Permit>,
}

/// A response body that holds a memory permit until it is sent.
pub(super) struct ChargedResponse {
    pub(super) bytes: Vec<u8>,
    pub(super) _permits: Vec<Permit>,
}

impl AsRef<[u8]> for ChargedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub(super) fn charge_response(
    budget: impl FnOnce() -> MemoryBudget,
    bytes: Vec<u8>,
) -> Result<Bytes> {
    if bytes.len() <= FREE_RESPONSE_BYTES {
        return Ok(bytes.into());
    }
    let permit = budget().try_reserve(bytes.len() as u64, 0)?;
    Ok(Bytes::from_owner(ChargedResponse {
        bytes,
        _permits: vec![permit],
    }))
}

impl Payload {
    pub(super) async fn receive(
        service_parts: &ServiceParts,
        budget: MemoryBudget,
        share: Option<CpuShare>,
        body: Body,
    ) -> Result<Self> {
        let limit = service_parts
            .settings
            .max_body_bytes
            .min(limits::REQUEST_BODY_BYTES_MAX as u64);
        let budget = budget_for(budget, body.length);
        let buffer = Buffer::new(budget, expected_memory(&body));
        let mut buffer = read(buffer, body.stream, body.length, limit).await?;
        if body.is_gzip {
            buffer = CpuShare::scope(share.clone(), gunzip(&service_parts.compute, buffer, limit))
                .await?;
        }
        buffer.permits.extend(buffer.turn);
        Ok(Self {
            bytes: buffer.bytes.into(),
            permits: buffer.permits,
            budget: buffer.budget,
            compute: Arc::clone(&service_parts.compute),
            share,
        })
    }

    pub(super) async fn from_bytes(
        service_parts: &ServiceParts,
        budget: MemoryBudget,
        bytes: Bytes,
    ) -> Result<Self> {
        let budget = budget_for(budget, Some(bytes.len() as u64));
        let permit = budget.reserve(bytes.len() as u64).await?;
        Ok(Self {
            bytes,
            permits: vec![permit],
            budget,
            compute: Arc::clone(&service_parts.compute),
            share: None,
        })
    }

    /// Runs `parse` over the body: on the compute pool if it is large.
    ///
    /// Allocations are charged to the meter. Cancel safe: once started, a parse runs to completion and keeps its permits.
    pub async fn parse<T: Send + 'static>(
        self,
        parse: impl FnOnce(&[u8], &Meter) -> Result<T> + Send + 'static,
    ) -> Result<(T, Reservation)> {
        let parse: ErasedParser = Box::new(move |bytes, meter| Ok(Box::new(parse(bytes, meter)?)));
        let (value, reservation) = self.parse_erased(parse).await?;
        let value = value
            .downcast()
            .map_err(|_| Error::internal("a parser returned a value of another type"))?;
        Ok((*value, reservation))
    }

    /// The body of `parse`, compiled once for all routes.
    fn parse_erased(self, parse: ErasedParser) -> Call<'static, (ErasedValue, Reservation)> {
        let Self {
            bytes,
            mut permits,
            budget,
            compute,
            share,
        } = self;
        let span = Span::child("parse");
        span.set_number("elacsym.bytes", bytes.len());
        let held_bytes = permits.iter().map(Permit::bytes).sum();
        let meter = Meter::new(
            budget,
            held_bytes,
            PARSED_BYTES_BASE + MAX_EXPANSION * bytes.len() as u64,
        );
        let is_small_body = bytes.len() <= INLINE_BYTES_MAX;
        let parse_body = move || {
            let value = parse(&bytes, &meter)?;
            permits.extend(meter.into_permits());
            Ok((value, Reservation { _permits: permits }))
        };
        Box::pin(async move {
            let _span = span;
            if is_small_body {
                return parse_body();
            }
            CpuShare::scope(share, async { compute.run(parse_body).await }).await?
        })
    }
}

/// Lets a body that is known to be small pass the large ones.
fn budget_for(budget: MemoryBudget, length: Option<u64>) -> MemoryBudget {
    if length.is_some_and(|bytes| bytes <= INLINE_BYTES_MAX as u64) {
        budget.for_small_request()
    } else {
        budget
    }
}

/// Estimates the memory that a request will take, if the length of its body is known.
fn expected_memory(body: &Body) -> Option<u64> {
    let ratio = if body.is_gzip { USUAL_GZIP_RATIO } else { 1 };
    Some(body.length?.saturating_mul(ratio * USUAL_EXPANSION))
}

/// Reads a body. Memory is reserved as bytes arrive: announcing a length costs a client nothing.
async fn read(
    mut buffer: Buffer,
    mut frames: ByteStream,
    length: Option<u64>,
    limit: u64,
) -> Result<Buffer> {
    if let Some(bytes) = length.filter(|bytes| *bytes > limit) {
        return Err(too_large("the body", limit, &bytes.to_string()));
    }
    while let Some(frame) = within_ms(IDLE_MS, frames.next())
        .await
        .ok_or_else(stalled)?
    {
        let frame = frame.map_err(truncated)?;
        let bytes = (buffer.bytes.len() + frame.len()) as u64;
        if bytes > limit {
            return Err(too_large("the body", limit, &format!("at least {bytes}")));
        }
        if bytes > buffer.bytes.capacity() as u64 {
            buffer.grow(bytes, length.unwrap_or(limit)).await?;
        }
        buffer.bytes.extend_from_slice(&frame);
    }
    Ok(buffer)
}

/// A receive buffer and the permits for its capacity.
#[derive(Debug)]
struct Buffer {
    bytes: Vec<u8>,
    permits: Vec<Permit>,
    budget: MemoryBudget,
    /// The memory that the request will take, or 0 if that is unknown.
    expected_bytes: u64,
    /// The memory for which the request would wait for a turn. `None` if it has waited, or its size is unknown.
    turn_bytes: Option<u64>,
    turn: Option<Permit>,
}

impl Buffer {
    fn new(budget: MemoryBudget, turn_bytes: Option<u64>) -> Self {
        Self {
            bytes: Vec::new(),
            permits: Vec::new(),
            budget,
            expected_bytes: turn_bytes.unwrap_or(0),
            turn_bytes,
            turn: None,
        }
    }

    /// Doubles the capacity, up to `limit` and to at least `bytes`.
    async fn grow(&mut self, bytes: u64, limit: u64) -> Result<()> {
        let held_bytes = self.bytes.capacity() as u64;
        let budget_bytes = self.budget.total_bytes();
        if bytes > budget_bytes {
            return Err(too_large(
                "the body",
                budget_bytes,
                &format!("at least {bytes}"),
            ));
        }
        let capacity = (2 * held_bytes)
            .max(GROW_BYTES_MIN)
            .min(limit.min(budget_bytes))
            .max(bytes);
        let extra_bytes = capacity.saturating_sub(held_bytes);
        if capacity >= TURN_BYTES_MIN
            && self.budget.is_crowded(extra_bytes)
            && let Some(turn_bytes) = self.turn_bytes.take()
        {
            self.turn = self.budget.wait_for_turn(turn_bytes).await;
            if self.turn.is_none() {
                // A body that cannot finish would only take the memory of those that have a turn.
                let missing_bytes = turn_bytes.min(budget_bytes).saturating_sub(held_bytes);
                drop(self.budget.try_reserve(missing_bytes, held_bytes)?);
            }
        }
        let total_bytes = self.expected_bytes.max(capacity);
        let extra_permit = self.budget.reserve_part(extra_bytes, total_bytes).await?;
        self.permits.push(extra_permit);
        // Both limits are far below `usize::MAX`.
        self.bytes
            .reserve_exact(capacity as usize - self.bytes.len());
        Ok(())
    }
}

/// Decompresses in steps, reserving memory before each, so a decompression bomb hits the limit or the budget before it can
/// exhaust memory.
async fn gunzip(compute: &ComputePool, compressed: Buffer, limit: u64) -> Result<Buffer> {
    let mut decoder = MultiGzDecoder::new(Cursor::new(compressed.bytes));
    let mut output = Buffer::new(compressed.budget, compressed.turn_bytes);
    output.turn = compressed.turn;
    loop {
        // One extra byte distinguishes a body over the limit from one exactly at it.
        let min_bytes = output.bytes.len() as u64 + 1;
        output.grow(min_bytes, limit + 1).await?;
        let free_bytes = output.bytes.capacity() - output.bytes.len();
        let decode_step = move || {
            let step = free_bytes as u64;
            let n_read = (&mut decoder).take(step).read_to_end(&mut output.bytes);
            (decoder, output, n_read)
        };
        let (decoder_back, output_back, n_read) = compute.run(decode_step).await?;
        (decoder, output) = (decoder_back, output_back);
        let n_read = n_read.map_err(|error| {
            Error::new(
                ErrorKind::InvalidRequest,
                Code::BadGzip,
                "the body is not gzip",
            )
            .with_source(error)
        })?;
        if output.bytes.len() as u64 > limit {
            let size_text = format!("at least {}", output.bytes.len());
            return Err(too_large("the decoded body", limit, &size_text));
        }
        if n_read < free_bytes {
            return Ok(output);
        }
    }
}

fn too_large(subject: &str, limit: u64, size_text: &str) -> Error {
    let message =
        format!("{subject} is too large: expected at most {limit} bytes, found {size_text}");
    Error::new(ErrorKind::TooLarge, Code::BodyTooLarge, message)
        .with_fact(Fact::Limit(limit))
        .with_fact(Fact::Found(size_text.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[tokio::test(start_paused = true)]
    async fn body_that_gets_no_turn_goes_on_only_if_all_of_it_fits() {
        let budget = MemoryBudget::new("bodies", 64 * MIB, 1);
        let _turn = budget.wait_for_turn(u64::MAX).await.expect("the first");
        let _held = budget.reserve(40 * MIB).await.expect("fits");
        for (expected_bytes, refusal) in [
            (24 * MIB, None),
            (25 * MIB, Some(ErrorKind::Unavailable)),
            (u64::MAX, Some(ErrorKind::Unavailable)),
        ] {
            let mut buffer = Buffer::new(budget.clone(), Some(expected_bytes));
            let outcome = buffer.grow(MIB, 12 * MIB).await;
            assert_eq!(outcome.err().map(|error| error.kind()), refusal);
        }
    }
}
