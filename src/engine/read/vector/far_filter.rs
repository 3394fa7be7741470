//! A filter that leads away from the query. The plan takes matches to lie evenly, and only the leaves show that they do not.
//!
//! The leaves would then be probed almost to the last, so the search is planned again without them, and scores the code of each match.

use super::inputs::NearestQuery;
use super::plan::IndexProbe;
use crate::namespace::{PROBED_SELECTIVITY_DIVISOR, SCANNED_SELECTIVITY_DIVISOR};
use crate::read::source::Part;
use crate::read::warmup::WarmupJob;
use crate::segment::resident_leaf_bytes_max;

/// The matches that chance may have kept from the first leaves.
const MISSED_MATCHES: u64 = 4;
/// The codes in leaves that a search may scan for each match. That costs about twice as much as scoring the matches.
const SCANNED_CODES_PER_MATCH: u64 = 8;
/// The searches after which the segments' codes are loaded for them.
const SEARCHES_PER_LOAD: u64 = 4;

/// The evidence that a search gathers about its filter.
#[derive(Debug, Clone, Copy)]
pub(super) struct FilterWatch {
    /// The matches in the probed indexes.
    n_matches: u64,
    /// The near rows that were tested, and those of them that match.
    n_tested: u64,
    n_near_matches: u64,
}

impl FilterWatch {
    /// Starts a watch; `None` if so many rows match that scoring each would cost more than probing most leaves, or if their segments have
    /// no codes to score.
    pub(super) fn new(probes: &[IndexProbe<'_>]) -> Option<Self> {
        let live_rows = |probe: &IndexProbe<'_>| probe.reader.index().live_rows;
        let matches = |probe: &IndexProbe<'_>| (probe.selectivity * live_rows(probe) as f32) as u64;
        let n_matches: u64 = probes.iter().map(matches).sum();
        let n_rows = probes.iter().map(live_rows).sum();
        let is_narrow = n_matches * (SCANNED_SELECTIVITY_DIVISOR as u64) < n_rows;
        let is_needed = |probe: &IndexProbe<'_>| {
            probe
                .reader
                .is_cheaper_than_segments(matches(probe) as usize)
        };
        (is_narrow && !probes.iter().any(is_needed)).then_some(Self {
            n_matches,
            n_tested: 0,
            n_near_matches: 0,
        })
    }

    #[inline]
    pub(super) fn record(&mut self, is_match: bool) {
        self.n_tested += 1;
        self.n_near_matches += u64::from(is_match);
    }

    /// Whether the near rows match less than half as often as the plan demands of an index, or the `n_codes` so far have cost too much.
    pub(super) fn leads_away(self, n_codes: u64) -> bool {
        2 * PROBED_SELECTIVITY_DIVISOR * (self.n_near_matches + MISSED_MATCHES) < self.n_tested
            || n_codes > SCANNED_CODES_PER_MATCH * self.n_matches
    }
}

/// Whether the codes of all these segments are resident. If not, counts the search towards their load, provided that they fit beside
/// `leaf_bytes`.
pub(super) fn has_resident_codes(
    parts: &[&Part],
    leaf_bytes: u64,
    nearest: NearestQuery<'_>,
) -> bool {
    let mut absent_codes = Vec::new();
    let mut all_bytes = leaf_bytes;
    for part in parts {
        let Some(segment) = part.reader.cached() else {
            return false;
        };
        // A segment without codes is so small that its vectors are compared.
        let Some(index) = segment.footer().vector_index(nearest.attribute) else {
            continue;
        };
        let n_bytes = index.codes_bytes();
        all_bytes += n_bytes;
        let codes = part.reader.resident_codes(nearest.attribute);
        if !codes.is_whole() {
            absent_codes.push((part, codes, n_bytes));
        }
    }
    for (part, codes, n_bytes) in &absent_codes {
        if all_bytes <= resident_leaf_bytes_max(part.reader.cache(), nearest.is_share)
            && let Some(load) = codes.record_reads(n_bytes.div_ceil(SEARCHES_PER_LOAD), *n_bytes)
        {
            let job =
                WarmupJob::Codes(part.reader.clone(), nearest.attribute, nearest.metric, load);
            part.context.warmup.schedule(job);
        }
    }
    absent_codes.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_leads_away_if_near_rows_rarely_match_or_the_leaves_have_cost_more_than_the_matches() {
        for (n_tested, n_near_matches, n_codes, expected) in [
            (800, 0, 800, true),
            (8_000, 90, 8_000, true),
            (300, 0, 300, false),
            (800, 6, 800, false),
            (8_000, 200, 80_000, false),
            (8_000, 200, 80_001, true),
        ] {
            let watch = FilterWatch {
                n_matches: 10_000,
                n_tested,
                n_near_matches,
            };
            assert_eq!(watch.leads_away(n_codes), expected, "{watch:?}, {n_codes}");
        }
    }
}
