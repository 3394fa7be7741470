//! Coalesced fetches: bounded in memory, verified per block, and retried once on a checksum mismatch.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use xxhash_rust::xxh3::xxh3_64;

use super::coalesce::{RequestLimits, coalesce};
use super::{Admission, CachedFile, Inner};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::runtime::{FailPoint, FairPermit, failpoint};
use crate::store::StoreKind;

/// The blocks that a fetch has got, by number. A damaged block fails only the readers that need it.
#[derive(Debug, Default)]
pub(super) struct FetchedBlocks {
    pub(super) intact: Vec<(u32, Bytes)>,
    pub(super) damaged: Vec<(u32, Error)>,
}

impl FetchedBlocks {
    /// Adds the blocks that are among the ascending `wanted_blocks`. Errors: `Corrupted` if one of them is damaged.
    pub(super) fn copy_into(
        &self,
        blocks: &mut BTreeMap<u32, Bytes>,
        wanted_blocks: &[u32],
    ) -> Result<()> {
        let is_wanted = |block: &u32| wanted_blocks.binary_search(block).is_ok();
        if let Some((_, error)) = self.damaged.iter().find(|(block, _)| is_wanted(block)) {
            return Err(error.duplicate());
        }
        let intact = self.intact.iter();
        blocks.extend(intact.filter(|(block, _)| is_wanted(block)).cloned());
        Ok(())
    }
}

/// Fetches ascending blocks in one request. Each is verified and copied into its own allocation.
///
/// Errors: `Unavailable`, as `BlockCache::read`. Cancel safe: the permit and memory are released.
pub(super) async fn blocks(
    inner: &Inner,
    file: &CachedFile,
    block_numbers: &[u32],
) -> Result<FetchedBlocks> {
    let mut fetched = FetchedBlocks::default();
    let (Some(first_block), Some(last_block)) = (block_numbers.first(), block_numbers.last())
    else {
        return Ok(fetched);
    };
    let run = *first_block..last_block + 1;
    let range = file.range_of(&run);
    let _permit = permit(inner, file).await?;
    // The body, plus the blocks copied from it.
    let _memory = inner
        .in_flight
        .reserve(2 * (range.end - range.start))
        .await?;

    let bad_blocks = get(inner, file, &run, block_numbers, &mut fetched.intact).await?;
    let (Some(first_block), Some(last_block)) = (bad_blocks.first(), bad_blocks.last()) else {
        return Ok(fetched);
    };
    let span = first_block.block_number..last_block.block_number + 1;
    let bad_numbers: Vec<u32> = bad_blocks.iter().map(|block| block.block_number).collect();
    tracing::warn!(
        object = %file.path,
        first_block = span.start,
        n_blocks = bad_numbers.len(),
        "checksum mismatch, refetching blocks"
    );
    inner
        .metrics
        .refetched_blocks_total
        .inc_by(bad_numbers.len() as u64);
    let bad_blocks = get(inner, file, &span, &bad_numbers, &mut fetched.intact).await?;
    inner
        .metrics
        .corrupt_blocks_total
        .inc_by(bad_blocks.len() as u64);
    let damage = |block: &BadBlock| (block.block_number, corrupted(file, block));
    fetched.damaged = bad_blocks.iter().map(damage).collect();
    Ok(fetched)
}

/// Unverified ranges of a file.
pub(super) struct ScatteredRanges {
    pub(super) pieces: Vec<Bytes>,
    /// Whether the page cache holds them. Each then has an allocation of its own; otherwise they are slices of responses.
    pub(super) is_in_page_cache: bool,
}

/// Fetches ascending ranges, as one batch from a local store, and otherwise joined across gaps of up to `gap_bytes`.
///
/// Errors and cancel safety: as [`blocks`].
#[boxed]
pub(super) async fn scattered_ranges(
    inner: &Inner,
    file: &CachedFile,
    wanted_ranges: &[Range<u64>],
    gap_bytes: u64,
    admission: Admission,
) -> Result<ScatteredRanges> {
    if inner.bucket.kind() == StoreKind::Local
        && !wanted_ranges.is_empty()
        && let Some(pieces) = through_page_cache(inner, file, wanted_ranges).await?
    {
        let n_bytes: usize = pieces.iter().map(Bytes::len).sum();
        inner.metrics.fetched_bytes_total.inc_by(n_bytes as u64);
        return Ok(ScatteredRanges {
            pieces,
            is_in_page_cache: true,
        });
    }
    let requests = coalesce(wanted_ranges, RequestLimits::with_gap(gap_bytes));
    if admission != Admission::Bypass {
        let sizes = wanted_ranges.iter().map(|range| range.end - range.start);
        inner.charge(file, requests.len(), sizes.sum());
    }
    let requests = requests
        .into_iter()
        .map(|request| ranges(inner, file, &wanted_ranges[request]));
    let responses = try_join_all(requests).await?;
    Ok(ScatteredRanges {
        pieces: responses.into_iter().flatten().collect(),
        is_in_page_cache: false,
    })
}

/// Reads ranges with at most one thread switch; `None` if the store does not read them so.
async fn through_page_cache(
    inner: &Inner,
    file: &CachedFile,
    ranges: &[Range<u64>],
) -> Result<Option<Vec<Bytes>>> {
    let try_read = || inner.bucket.try_get_ranges(&file.path, ranges);
    if let Some(pieces) = try_read() {
        // A search may make many such reads in a row.
        tokio::task::yield_now().await;
        return Ok(Some(pieces));
    }
    let _permit = permit(inner, file).await?;
    let is_loaded = inner.bucket.load_hint(&file.path, ranges).await;
    Ok(is_loaded.then(try_read).flatten())
}

/// Fetches ascending ranges in one request. Returns unverified slices of one allocation.
///
/// Errors and cancel safety: as [`blocks`].
pub(super) async fn ranges(
    inner: &Inner,
    file: &CachedFile,
    ranges: &[Range<u64>],
) -> Result<Vec<Bytes>> {
    let (Some(first_range), Some(last_range)) = (ranges.first(), ranges.last()) else {
        return Ok(Vec::new());
    };
    let _permit = permit(inner, file).await?;
    let _memory = inner
        .in_flight
        .reserve_clamped(last_range.end - first_range.start)
        .await?;
    let body = body(inner, file, first_range.start..last_range.end).await?;
    let slice_range = |range: &Range<u64>| {
        let body_offset = |offset: u64| ((offset - first_range.start) as usize).min(body.len());
        body.slice(body_offset(range.start)..body_offset(range.end))
    };
    Ok(ranges.iter().map(slice_range).collect())
}

/// Acquires a request permit, shared fairly between namespaces. The first two path components identify the namespace.
async fn permit(inner: &Inner, file: &CachedFile) -> Result<FairPermit> {
    let end = file
        .path
        .match_indices('/')
        .nth(1)
        .map(|(offset, _)| offset);
    let namespace = &file.path[..end.unwrap_or_default()];
    let permit = inner.gets.take(xxh3_64(namespace.as_bytes())).await;
    permit.map_err(|_| {
        Error::unavailable(format!(
            "too many concurrent block reads: no permit within {} ms",
            inner.wait_ms
        ))
        .with_retry_after_ms(1_000)
    })
}

/// A block that failed verification.
struct BadBlock {
    block_number: u32,
    mismatch: Mismatch,
}

enum Mismatch {
    Sum(u32),
    Bytes(usize),
}

/// Reads a run of blocks. Appends the wanted blocks that verify to `verified_blocks` and returns those that do not.
async fn get(
    inner: &Inner,
    file: &CachedFile,
    run: &Range<u32>,
    block_numbers: &[u32],
    verified_blocks: &mut Vec<(u32, Bytes)>,
) -> Result<Vec<BadBlock>> {
    let range = file.range_of(run);
    let body = body(inner, file, range.clone()).await?;
    let mut bad_blocks = Vec::new();
    for &block_number in block_numbers {
        match verify(file, block_number, &body, range.start) {
            Ok(bytes) => verified_blocks.push((block_number, Bytes::copy_from_slice(bytes))),
            Err(mismatch) => bad_blocks.push(BadBlock {
                block_number,
                mismatch,
            }),
        }
    }
    Ok(bad_blocks)
}

/// Reads a range from the store.
async fn body(inner: &Inner, file: &CachedFile, range: Range<u64>) -> Result<Bytes> {
    let fetch_failpoint = failpoint::reach(FailPoint::FetchBlocks);
    let mut should_corrupt = fetch_failpoint.before().await.is_some();
    let outcome = inner.bucket.get_range(&file.path, range).await?;
    let mut body = outcome
        .into_bytes()
        .ok_or_else(|| missing_object_error(file))?;
    should_corrupt |= fetch_failpoint.after().await.is_some();
    if should_corrupt {
        body = flip_bit(&body);
    }
    inner.metrics.fetched_bytes_total.inc_by(body.len() as u64);
    Ok(body)
}

/// Flips one bit, simulating corruption in transit or in memory.
fn flip_bit(body: &Bytes) -> Bytes {
    let mut bytes = body.to_vec();
    if let Some(first_byte) = bytes.first_mut() {
        *first_byte ^= 1;
    }
    bytes.into()
}

/// Verifies a block within a body starting at `body_start`, and returns its bytes.
fn verify<'a>(
    file: &CachedFile,
    block_number: u32,
    body: &'a Bytes,
    body_start: u64,
) -> Result<&'a [u8], Mismatch> {
    let range = file.range_of(&(block_number..block_number + 1));
    let range_in_body = (range.start - body_start) as usize..(range.end - body_start) as usize;
    let Some(bytes) = body.get(range_in_body.clone()) else {
        return Err(Mismatch::Bytes(
            body.len().saturating_sub(range_in_body.start),
        ));
    };
    let Some(sums) = &file.sums else {
        return Ok(bytes);
    };
    let sum = crc32c::crc32c(bytes);
    // The reader has checked that there is a checksum for each block.
    if sums.get(block_number as usize) == Some(&sum) {
        Ok(bytes)
    } else {
        Err(Mismatch::Sum(sum))
    }
}

/// Returns copies of the complete, valid blocks in `bytes`, which begin at offset `start`.
pub(super) fn blocks_in(
    file: &CachedFile,
    start: u64,
    bytes: &Bytes,
) -> impl Iterator<Item = (u32, Bytes)> {
    let end = start.saturating_add(bytes.len() as u64);
    let block_numbers =
        (0..file.n_blocks()).skip_while(move |block_number| file.start_of(*block_number) < start);
    let block_numbers =
        block_numbers.take_while(move |block_number| file.start_of(*block_number) < end);
    block_numbers.filter_map(move |block_number| {
        let block = verify(file, block_number, bytes, start).ok()?;
        Some((block_number, Bytes::copy_from_slice(block)))
    })
}

fn missing_object_error(file: &CachedFile) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::ObjectMissing,
        format!(
            "object `{}` is missing: it may have been replaced",
            file.path
        ),
    )
    .with_fact(Fact::Object(file.path.to_string()))
    .with_retry_after_ms(1_000)
}

fn corrupted(file: &CachedFile, block: &BadBlock) -> Error {
    let range = file.range_of(&(block.block_number..block.block_number + 1));
    let (expected, found) = match block.mismatch {
        Mismatch::Sum(found_sum) => {
            let sums = file.sums.as_deref().unwrap_or_default();
            let expected = sums.get(block.block_number as usize).copied();
            (
                format!("crc32c {:08x}", expected.unwrap_or_default()),
                format!("crc32c {found_sum:08x}"),
            )
        }
        Mismatch::Bytes(found_bytes) => (
            format!("{} bytes", range.end - range.start),
            format!("{found_bytes} bytes"),
        ),
    };
    Error::corrupted(format!(
        "object `{}` is damaged at offset {}: expected {expected}, found {found}",
        file.path, range.start
    ))
    .with_fact(Fact::Object(file.path.to_string()))
    .with_fact(Fact::Offset(range.start))
    .with_fact(Fact::Expected(expected.to_string()))
    .with_fact(Fact::Found(found.to_string()))
}
