//! Feeds the frames of an upload to its source, and runs the source on compute threads.

use futures::StreamExt;

use super::source::{ParsedPiece, Source, Step};
use super::target::Target;
use crate::error::Result;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::wire::byte_stream::{ByteStream, IDLE_MS, stalled, truncated};

/// Body bytes decoded per step.
const STEP_BYTES: usize = 1 << 20;
/// Frames per step, and the pause in the body after which those that have arrived are decoded.
const STEP_FRAMES: usize = 1_024;
const PAUSE_MS: u64 = 20;
/// Maximum wait for memory to decode a piece.
const MEMORY_WAIT_MS: u64 = 120_000;
const RETRY_MS: u64 = 200;
/// Limits on discarding the rest of the body: its size, and a pause in it.
const DISCARDED_BYTES_MAX: usize = 32 << 20;
const DISCARD_IDLE_MS: u64 = 2_000;

/// Reads the body up to the next piece; `None` at its end.
pub(super) async fn read_piece(
    target: &dyn Target,
    mut source: Source,
    frames: &mut ByteStream,
) -> Result<(Source, Option<ParsedPiece>)> {
    let mut waiting_since_ms = None;
    loop {
        let run_step = move || {
            let step = source.step();
            (source, step)
        };
        let (returned_source, step) = target.compute().run(run_step).await?;
        source = returned_source;
        let wait_start_ms = waiting_since_ms.take();
        match step? {
            Step::Piece(parsed_piece) => return Ok((source, Some(parsed_piece))),
            Step::End => return Ok((source, None)),
            Step::NeedInput => feed_source(&mut source, frames).await?,
            Step::Busy => {}
            Step::Wait(error) => {
                let now_ms = target.clock().monotonic_ms();
                if now_ms
                    >= *waiting_since_ms.insert(wait_start_ms.unwrap_or(now_ms)) + MEMORY_WAIT_MS
                {
                    return Err(error);
                }
                sleep_ms(RETRY_MS).await;
            }
        }
        // A file may take long to its first piece.
        target.confirm().await?;
    }
}

/// Feeds one step's worth of the body to the source, or less if the body pauses.
async fn feed_source(source: &mut Source, frames: &mut ByteStream) -> Result<()> {
    let mut n_bytes = 0;
    for n_frames in 0..STEP_FRAMES {
        let timeout_ms = if n_frames == 0 { IDLE_MS } else { PAUSE_MS };
        match within_ms(timeout_ms, frames.next()).await {
            None if n_frames == 0 => return Err(stalled()),
            None => break,
            Some(None) => {
                source.end();
                break;
            }
            Some(Some(Ok(bytes))) => {
                n_bytes += bytes.len();
                source.push(bytes);
            }
            Some(Some(Err(error))) => return Err(truncated(error)),
        }
        if n_bytes >= STEP_BYTES {
            break;
        }
    }
    Ok(())
}

/// Discards the rest of a body: browsers drop a successful response that interrupts their upload.
pub(super) async fn discard_rest(frames: &mut ByteStream) {
    let mut n_bytes = 0;
    while n_bytes < DISCARDED_BYTES_MAX
        && let Some(Some(Ok(bytes))) = within_ms(DISCARD_IDLE_MS, frames.next()).await
    {
        n_bytes += bytes.len();
    }
}
