//! Maps byte ranges to blocks and back. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::CachedFile;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::limits::{CACHE_READ_BYTES_MAX, FILE_BLOCK_BYTES};

/// Returns the set of blocks that the ranges overlap.
///
/// Errors: `Corrupted` if the checksum count does not match the file length or a range is out of bounds (both come from
/// stored data), `TooLarge` above the per-read limit.
pub(super) fn overlapped_blocks(file: &CachedFile, ranges: &[Range<u64>]) -> Result<BTreeSet<u32>> {
    let n_blocks = file.bytes.div_ceil(FILE_BLOCK_BYTES);
    let n_sums = (file.sums.as_ref()).map_or(n_blocks, |sums| sums.len() as u64);
    if n_blocks != n_sums || n_blocks > u64::from(u32::MAX) {
        return Err(Error::corrupted(format!(
            "checksums of `{}` do not match its {} bytes: expected {n_blocks}, found {n_sums}",
            file.path, file.bytes
        )));
    }
    let mut block_numbers = BTreeSet::new();
    let mut n_bytes = 0_u64;
    for range in ranges {
        check_range(file, range)?;
        n_bytes = n_bytes.saturating_add(range.end - range.start);
        check_size(file, n_bytes)?;
        block_numbers.extend(block_range(range));
        check_size(file, block_numbers.len() as u64 * FILE_BLOCK_BYTES)?;
    }
    Ok(block_numbers)
}

/// Errors: `Corrupted` if the range is out of bounds.
pub(super) fn check_range(file: &CachedFile, range: &Range<u64>) -> Result<()> {
    if range.start <= range.end && range.end <= file.bytes {
        return Ok(());
    }
    Err(Error::corrupted(format!(
        "range of `{}` is out of bounds: expected it within {} bytes, found {} to {}",
        file.path, file.bytes, range.start, range.end
    )))
}

fn check_size(file: &CachedFile, n_bytes: u64) -> Result<()> {
    // An unaligned read touches up to two extra blocks.
    if n_bytes <= CACHE_READ_BYTES_MAX {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::TooLarge,
        Code::TooLarge,
        format!(
            "read of `{}` is too large: expected at most {CACHE_READ_BYTES_MAX} bytes at once",
            file.path
        ),
    ))
}

/// Returns the block numbers that a bounds-checked range overlaps.
pub(super) fn block_range(range: &Range<u64>) -> Range<u32> {
    if range.is_empty() {
        return 0..0;
    }
    let first_block = range.start / FILE_BLOCK_BYTES;
    let last_block = (range.end - 1) / FILE_BLOCK_BYTES;
    first_block as u32..last_block as u32 + 1
}

/// The blocks of a read, before its ranges are copied out of them.
#[derive(Debug)]
pub struct Assembly {
    pub(super) file: CachedFile,
    pub(super) ranges: Vec<Range<u64>>,
    pub(super) blocks: BTreeMap<u32, Bytes>,
}

impl Assembly {
    /// Returns the ranges, in their order.
    pub fn finish(self) -> Result<Vec<Bytes>> {
        cut(&self.file, &self.ranges, &self.blocks)
    }
}

/// Extracts the ranges from the blocks listed by [`overlapped_blocks`].
///
/// Small ranges are copied, so that a page does not keep a whole block alive.
pub(super) fn cut(
    file: &CachedFile,
    ranges: &[Range<u64>],
    blocks: &BTreeMap<u32, Bytes>,
) -> Result<Vec<Bytes>> {
    ranges
        .iter()
        .map(|range| cut_range(file, range, blocks))
        .collect()
}

fn cut_range(
    file: &CachedFile,
    range: &Range<u64>,
    blocks: &BTreeMap<u32, Bytes>,
) -> Result<Bytes> {
    let block_numbers = block_range(range);
    let mut buffer = BytesMut::new();
    for block_number in block_numbers.clone() {
        let block_start = u64::from(block_number) * FILE_BLOCK_BYTES;
        let block = blocks
            .get(&block_number)
            .ok_or_else(|| missing_block(file, block_number))?;
        let start_in_block = range.start.saturating_sub(block_start) as usize;
        let end_in_block = (range.end - block_start).min(block.len() as u64) as usize;
        if block_numbers.len() == 1 && 4 * (end_in_block - start_in_block) >= block.len() {
            return Ok(block.slice(start_in_block..end_in_block));
        }
        if buffer.is_empty() {
            buffer.reserve((range.end - range.start) as usize);
        }
        buffer.extend_from_slice(&block[start_in_block..end_in_block]);
    }
    Ok(buffer.freeze())
}

fn missing_block(file: &CachedFile, block: u32) -> Error {
    Error::internal(format!(
        "block {block} of `{}` is missing after its fetch",
        file.path
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::cache::coalesce::{RequestLimits, coalesce};

    fn file(bytes: u64) -> CachedFile {
        CachedFile {
            path: "f".into(),
            bytes,
            hash: 0,
            sums: Some(vec![0; bytes.div_ceil(FILE_BLOCK_BYTES) as usize].into()),
        }
    }

    #[test]
    fn invalid_range_or_checksum_count_is_reported_as_corruption() {
        #[allow(clippy::reversed_empty_ranges, reason = "it is what is refused")]
        for range in [0..11, 11..11, 5..4, 0..u64::MAX] {
            let error = overlapped_blocks(&file(10), &[range]).expect_err("refused");
            assert_eq!(error.kind(), ErrorKind::Corrupted);
        }
        let file_lacking_sums = CachedFile {
            bytes: FILE_BLOCK_BYTES + 1,
            ..file(10)
        };
        let error = overlapped_blocks(&file_lacking_sums, &[]).expect_err("refused");
        assert_eq!(
            error.message(),
            "checksums of `f` do not match its 65537 bytes: expected 2, found 1"
        );
    }

    #[test]
    fn read_that_touches_too_many_blocks_is_too_large() {
        let file = file(CACHE_READ_BYTES_MAX * 2);
        let max_range = 0..CACHE_READ_BYTES_MAX;
        assert!(overlapped_blocks(&file, std::slice::from_ref(&max_range)).is_ok());
        let one_more = CACHE_READ_BYTES_MAX..CACHE_READ_BYTES_MAX + 1;
        let oversized_range = 0..CACHE_READ_BYTES_MAX + 1;
        for ranges in [
            &[max_range, one_more][..],
            std::slice::from_ref(&oversized_range),
        ] {
            let error = overlapped_blocks(&file, ranges).expect_err("refused");
            assert_eq!(error.kind(), ErrorKind::TooLarge);
        }
        // Tiny ranges far apart hold a whole block each while the read runs.
        let scattered_ranges: Vec<_> = (0..5_000)
            .map(|n| n * FILE_BLOCK_BYTES..n * FILE_BLOCK_BYTES + 1)
            .collect();
        assert!(overlapped_blocks(&file, &scattered_ranges).is_err());
    }

    proptest! {
        #[test]
        fn ranges_assembled_from_blocks_match_the_file(
            bytes in 1_u64..400_000,
            cuts in proptest::collection::vec((0.0_f64..=1.0, 0.0_f64..=1.0), 0..12),
        ) {
            let content: Vec<u8> = (0..bytes).map(|offset| (offset * 31 + (offset >> 8)) as u8).collect();
            let file = file(bytes);
            let ranges: Vec<_> = cuts
                .into_iter()
                .map(|(a, b)| ((a.min(b) * bytes as f64) as u64)..((a.max(b) * bytes as f64) as u64))
                .collect();
            let block_numbers: Vec<u32> = overlapped_blocks(&file, &ranges).expect("they fit").into_iter().collect();
            // Every wanted byte is in a request.
            let of_blocks: Vec<_> = block_numbers.iter().map(|block| file.range_of(&(*block..block + 1))).collect();
            let requests = coalesce(&of_blocks, RequestLimits::with_gap(2 * FILE_BLOCK_BYTES));
            for range in ranges.iter().filter(|range| !range.is_empty()) {
                for offset in [range.start, range.end - 1] {
                    let span = |request: &Range<usize>| of_blocks[request.start].start..of_blocks[request.end - 1].end;
                    prop_assert!(requests.iter().any(|request| span(request).contains(&offset)));
                }
            }
            let blocks = block_numbers.iter().map(|block| {
                let block_bytes = file.range_of(&(*block..block + 1));
                (*block, Bytes::copy_from_slice(&content[block_bytes.start as usize..block_bytes.end as usize]))
            });
            let assembled_ranges = cut(&file, &ranges, &blocks.collect()).expect("all blocks are there");
            for (range, range_bytes) in ranges.iter().zip(assembled_ranges) {
                prop_assert_eq!(&content[range.start as usize..range.end as usize], &range_bytes[..]);
            }
        }
    }
}
