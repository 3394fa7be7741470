//! Skips the segments whose statistics rule out a match.

use crate::filter::{self, BoundFilter, Verdict};
use crate::read::output::ScanStats;
use crate::read::source::{self, Part, Source};

/// Prunes segments by their stats. Returns the remaining ones with their verdicts, and the scan statistics.
pub(in crate::read) fn prune_segments(
    source: &Source,
    filter: Option<&BoundFilter>,
) -> (Vec<(Part, Verdict)>, ScanStats) {
    let all_parts = source.parts();
    let n_segments = all_parts.len() as u64;
    let mut parts: Vec<(Part, Verdict)> = all_parts
        .into_iter()
        .filter_map(|part| {
            let verdict = match filter {
                None => Verdict::Always,
                Some(filter) => filter::prune(filter, &part.reader.segment().stats),
            };
            // A segment without live rows is pruned too.
            let may_match = verdict != Verdict::Never && part.live_mask.count() > 0;
            may_match.then_some((part, verdict))
        })
        .collect();
    source::divide_cache_budget(
        source.context.scan_bytes,
        parts.iter_mut().map(|(part, _)| part),
    );
    let n_segment_rows: u64 = parts
        .iter()
        .map(|(part, _)| part.live_mask.count() as u64)
        .sum();
    let n_tail_rows: usize = source.tail.chunks.iter().map(|chunk| chunk.len()).sum();
    let stats = ScanStats {
        scanned_rows: n_segment_rows + n_tail_rows as u64,
        segments_searched: parts.len() as u64,
        segments_pruned: n_segments - parts.len() as u64,
        ..ScanStats::default()
    };
    (parts, stats)
}
