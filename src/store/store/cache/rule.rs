//! The rule by which every file is read, from the price of a request in bytes. Pure.
//!
//! A small file is read whole, near ranges share a request, and a larger file is fetched whole once its pieces have cost as much
//! (`rent.rs`). `docs/decisions/0029-reads-are-priced.md` has the reasons.

use std::ops::Range;

use super::coalesce::{RequestLimits, coalesce};
use crate::store::StoreKind;
use crate::types::limits;

/// Reading a file in pieces takes at least so many requests.
const PIECEWISE_REQUESTS_MIN: u64 = 2;
/// A file is small only if the memory cache holds so many of its size.
const SMALL_FILES_IN_MEMORY_MIN: u64 = 8;
/// The widest gap that a request spans. Requests of one query run side by side, so a gap saves only a fee and some CPU.
const WIDE_GAP_BYTES: u64 = 128 << 10;
/// The same for ranges whose gaps would add up to more than a first query can wait for.
const NARROW_GAP_BYTES: u64 = 32 << 10;
/// The size from which a file gets narrow gaps.
const LARGE_FILE_BYTES: u64 = 32 << 20;
/// The widest gap in the files of a large set, of which a first query awaits hundreds of pieces.
const SET_GAP_BYTES: u64 = 8 << 10;

/// The way in which the files of one store are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadRule {
    /// The bytes that cost as much as a request. `None` for a local store, whose files the operating system caches.
    request_price_bytes: Option<u64>,
    small_file_bytes: u64,
    gap_bytes_max: u64,
}

impl ReadRule {
    pub(super) fn new(store: StoreKind, request_price_bytes: u64, memory_bytes: u64) -> Self {
        match store {
            StoreKind::Http => Self {
                request_price_bytes: Some(request_price_bytes),
                small_file_bytes: (PIECEWISE_REQUESTS_MIN * request_price_bytes)
                    .min(memory_bytes / SMALL_FILES_IN_MEMORY_MIN),
                gap_bytes_max: WIDE_GAP_BYTES.min(request_price_bytes),
            },
            StoreKind::Local | StoreKind::Memory => Self {
                request_price_bytes: None,
                small_file_bytes: 0,
                gap_bytes_max: WIDE_GAP_BYTES,
            },
        }
    }

    /// The rule for files of `total_bytes` in all, from each of which a query awaits pieces at once. Unless they are small together,
    /// each is read in pieces, with the narrowest gaps.
    pub fn for_set(self, total_bytes: u64) -> Self {
        self.for_files(total_bytes, SET_GAP_BYTES)
    }

    /// The rule for files that are the parts of `total_bytes` of data. Each part is read as one file of that size would be, so a
    /// short last part is not fetched whole.
    pub fn for_parts(self, total_bytes: u64) -> Self {
        self.for_files(total_bytes, self.gap_bytes(total_bytes))
    }

    fn for_files(self, total_bytes: u64, gap_bytes: u64) -> Self {
        if self.is_small(total_bytes) {
            return self;
        }
        Self {
            small_file_bytes: 0,
            gap_bytes_max: gap_bytes.min(self.gap_bytes_max),
            ..self
        }
    }

    /// The bytes that cost as much as a request, given the prices of a million requests and of a GiB. Time is the only price of free
    /// bytes.
    pub fn request_price_bytes(million_requests_price: f64, gibibyte_price: f64) -> u64 {
        if gibibyte_price <= 0.0 {
            return limits::REQUEST_PRICE_BYTES;
        }
        let n_bytes = million_requests_price / 1e6 / gibibyte_price * (1_u64 << 30) as f64;
        limits::REQUEST_PRICE_BYTES.min(n_bytes as u64)
    }

    /// Whether requests have a price, so that every fetched byte is worth keeping.
    pub(super) fn is_priced(self) -> bool {
        self.request_price_bytes.is_some()
    }

    /// Whether the first read of a file fetches all of the file.
    pub fn is_small(self, file_bytes: u64) -> bool {
        file_bytes <= self.small_file_bytes
    }

    /// Whether so many requests have cost as much as the whole file.
    pub(super) fn has_paid_for(self, n_requests: u64, file_bytes: u64) -> bool {
        self.request_price_bytes
            .is_some_and(|price_bytes| n_requests.saturating_mul(price_bytes) >= file_bytes)
    }

    /// The aligned unit in which queries read a file that is being fetched whole. All its bytes are wanted then, and the fetch may take
    /// longer than hundreds of queries' pieces.
    pub(super) fn claimed_unit_bytes(self) -> u64 {
        self.request_price_bytes.unwrap_or_default() / 2
    }

    /// The bytes to fetch with a footer at `footer_offset`, if the query is likely to need `useful_bytes` of them.
    pub fn lead_bytes(self, footer_offset: u64, useful_bytes: u64) -> u64 {
        if self.is_small(footer_offset) {
            footer_offset
        } else if self.is_priced() {
            useful_bytes.min(footer_offset)
        } else {
            0
        }
    }

    /// The widest gap that a request to a file spans.
    pub fn gap_bytes(self, file_bytes: u64) -> u64 {
        if self.is_small(file_bytes) {
            file_bytes
        } else if file_bytes < LARGE_FILE_BYTES {
            self.gap_bytes_max
        } else {
            self.narrow_gap_bytes()
        }
    }

    /// Like [`Self::gap_bytes`], for ascending ranges that a query awaits in every segment at once. Spans the narrowest gaps, while
    /// together they are worth half a request.
    pub fn sparing_gap_bytes(self, ranges: &[Range<u64>]) -> u64 {
        let price_bytes = self
            .request_price_bytes
            .unwrap_or(limits::REQUEST_PRICE_BYTES);
        let mut gaps: Vec<u64> = (ranges.windows(2))
            .map(|pair| pair[1].start.saturating_sub(pair[0].end))
            .filter(|gap| *gap <= WIDE_GAP_BYTES)
            .collect();
        gaps.sort_unstable();
        let mut n_bytes = 0;
        let fitting = gaps.chunk_by(|a, b| a == b).take_while(|equal_gaps| {
            n_bytes += equal_gaps.iter().sum::<u64>();
            n_bytes <= price_bytes / 2
        });
        fitting.last().map_or(0, |equal_gaps| equal_gaps[0])
    }

    pub(super) fn narrow_gap_bytes(self) -> u64 {
        NARROW_GAP_BYTES.min(self.gap_bytes_max)
    }

    /// Groups ascending, disjoint ranges of a file into requests, each a run of indexes into `ranges`.
    pub fn requests(self, file_bytes: u64, ranges: &[Range<u64>]) -> Vec<Range<usize>> {
        coalesce(ranges, RequestLimits::with_gap(self.gap_bytes(file_bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn remote(request_price_bytes: u64) -> ReadRule {
        ReadRule::new(StoreKind::Http, request_price_bytes, 64 * MIB)
    }

    #[test]
    fn file_is_small_if_it_costs_at_most_two_requests_and_an_eighth_of_the_memory() {
        assert!(remote(MIB).is_small(2 * MIB));
        assert!(!remote(MIB).is_small(2 * MIB + 1));
        let little_memory = ReadRule::new(StoreKind::Http, MIB, 8 * MIB);
        assert!(little_memory.is_small(MIB) && !little_memory.is_small(MIB + 1));
    }

    #[test]
    fn local_files_are_never_fetched_whole() {
        let local = ReadRule::new(StoreKind::Local, MIB, 64 * MIB);
        assert!(!local.is_small(1));
        assert!(!local.has_paid_for(u64::MAX, 1));
        assert_eq!(local.lead_bytes(MIB, MIB), 0);
    }

    #[test]
    fn gaps_narrow_as_files_grow() {
        let ends = [0..1, 100 << 10..101 << 10, MIB..MIB + 1];
        let n_requests = |file_bytes| remote(MIB).requests(file_bytes, &ends).len();
        assert_eq!([2 * MIB, 31 * MIB, 32 * MIB].map(n_requests), [1, 2, 3]);
    }

    #[test]
    fn files_of_a_large_set_have_the_narrowest_gaps() {
        let gap_bytes = |file_bytes| remote(MIB).for_set(100 * MIB).gap_bytes(file_bytes);
        assert_eq!([MIB, 31 * MIB, 32 * MIB].map(gap_bytes), [SET_GAP_BYTES; 3]);
    }

    #[test]
    fn each_part_is_read_like_one_file_of_the_size_of_all_parts() {
        for total_bytes in [2 * MIB, 2 * MIB + 1, 31 * MIB, 90 * MIB] {
            let rule = remote(MIB).for_parts(total_bytes);
            for part_bytes in [MIB, total_bytes - MIB] {
                let is_small = remote(MIB).is_small(total_bytes);
                assert_eq!(rule.is_small(part_bytes), is_small, "{total_bytes}");
                if !is_small {
                    let gap_bytes = remote(MIB).gap_bytes(total_bytes);
                    assert_eq!(rule.gap_bytes(part_bytes), gap_bytes, "{total_bytes}");
                }
            }
        }
    }

    #[test]
    fn sparing_read_spans_only_the_gaps_that_are_together_worth_half_a_request() {
        let mut end = 0;
        let ranges = [1, 100, 100, 100, 100, 120, 120].map(|gap_kib| {
            end += (gap_kib << 10) + 1;
            end - 1..end
        });
        assert_eq!(remote(MIB).sparing_gap_bytes(&ranges), 100 << 10);
        assert_eq!(remote(MIB / 2).sparing_gap_bytes(&ranges), 0);
    }

    #[test]
    fn priced_bytes_make_reads_sparing() {
        assert_eq!(ReadRule::request_price_bytes(0.4, 0.0), MIB);
        assert_eq!(ReadRule::request_price_bytes(0.4, 1e-9), MIB);
        let price_bytes = ReadRule::request_price_bytes(0.4, 0.09);
        assert_eq!(price_bytes, 4_772);
        let rule = remote(price_bytes);
        assert!(!rule.is_small(10_000));
        assert_eq!(rule.gap_bytes(MIB), price_bytes);
        assert!(!rule.has_paid_for(200, MIB) && rule.has_paid_for(220, MIB));
    }
}
