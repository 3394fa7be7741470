//! Coalesces nearby ranges into requests. Pure.

use std::ops::Range;

use crate::types::limits;

/// Size limits of a request, bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RequestLimits {
    /// Maximum gap between two ranges of a request.
    pub gap_bytes: u64,
    /// Maximum request size; a single range may exceed it.
    pub request_bytes: u64,
}

impl RequestLimits {
    /// The cache's limit on a request, with a gap.
    pub(super) fn with_gap(gap_bytes: u64) -> Self {
        Self {
            gap_bytes,
            request_bytes: limits::CACHE_GET_BYTES_MAX,
        }
    }
}

/// Groups ascending, disjoint ranges into the fewest requests within the limits. Returns each request as a run of
/// indexes into `ranges`.
pub(super) fn coalesce(ranges: &[Range<u64>], limits: RequestLimits) -> Vec<Range<usize>> {
    let mut requests: Vec<Range<usize>> = Vec::new();
    let mut request_span = 0..0;
    for (index, range) in ranges.iter().enumerate() {
        match requests.last_mut() {
            Some(last_request) if fits(&request_span, range, limits) => {
                last_request.end = index + 1
            }
            _ => {
                requests.push(index..index + 1);
                request_span.start = range.start;
            }
        }
        request_span.end = range.end;
    }
    requests
}

fn fits(request_span: &Range<u64>, range: &Range<u64>, limits: RequestLimits) -> bool {
    let gap = range.start.saturating_sub(request_span.end);
    let n_bytes = range.end.saturating_sub(request_span.start);
    gap <= limits.gap_bytes && n_bytes <= limits.request_bytes
}

#[cfg(test)]
#[allow(clippy::single_range_in_vec_init, reason = "one request is expected")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SMALL_LIMITS: RequestLimits = RequestLimits {
        gap_bytes: 2,
        request_bytes: 8,
    };

    /// Ranges of one byte each.
    fn bytes(offsets: &[u64]) -> Vec<Range<u64>> {
        offsets.iter().map(|offset| *offset..offset + 1).collect()
    }

    #[test]
    fn ranges_are_coalesced_only_within_the_gap_and_size_limits() {
        assert!(coalesce(&[], SMALL_LIMITS).is_empty());
        assert_eq!(coalesce(&bytes(&[3, 4, 5]), SMALL_LIMITS), [0..3]);
        assert_eq!(coalesce(&bytes(&[0, 3]), SMALL_LIMITS), [0..2]);
        assert_eq!(coalesce(&bytes(&[0, 4]), SMALL_LIMITS), [0..1, 1..2]);
        assert_eq!(coalesce(&[0..90, 91..92], SMALL_LIMITS), [0..1, 1..2]);
    }

    #[test]
    fn adjacent_ranges_are_split_at_the_request_size_limit() {
        let ranges = bytes(&(10..30).collect::<Vec<_>>());
        assert_eq!(coalesce(&ranges, SMALL_LIMITS), [0..8, 8..16, 16..20]);
    }

    proptest! {
        #[test]
        fn coalescing_covers_all_ranges_within_limits_without_needless_splits(
            steps in proptest::collection::vec((0_u64..6, 1_u64..9), 0..200),
            gap_bytes in 0_u64..6,
            request_bytes in 8_u64..40,
        ) {
            let limits = RequestLimits { gap_bytes, request_bytes };
            let mut end = 0;
            let ranges: Vec<Range<u64>> = steps
                .into_iter()
                .map(|(gap, length)| {
                    let start = end + gap;
                    end = start + length;
                    start..end
                })
                .collect();
            let requests = coalesce(&ranges, limits);
            // Every wanted range is in exactly one request, in order.
            let covered_indexes: Vec<usize> = requests.iter().cloned().flatten().collect();
            prop_assert_eq!(covered_indexes, (0..ranges.len()).collect::<Vec<_>>());
            let span = |request: &Range<usize>| ranges[request.start].start..ranges[request.end - 1].end;
            for request in &requests {
                let span = span(request);
                prop_assert!(span.end - span.start <= request_bytes);
                for pair in ranges[request.clone()].windows(2) {
                    prop_assert!(pair[1].start - pair[0].end <= gap_bytes, "bridged {pair:?}");
                }
            }
            for pair in requests.windows(2) {
                let (request_span, next_range) = (span(&pair[0]), &ranges[pair[1].start]);
                // Every split is necessary: the next range exceeds the gap or size limit.
                prop_assert!(
                    next_range.start - request_span.end > gap_bytes || next_range.end - request_span.start > request_bytes
                );
            }
        }
    }
}
