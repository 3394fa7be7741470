//! Selects frequently searched segments and schedules the build of their joined index.

use std::sync::Arc;

use super::inputs::ClusteredPart;
use super::joined::JoinedParts;
use crate::read::warm::join::Group;
use crate::read::warm::queue::WarmupJob;
use crate::types::AttrId;

/// Maximum ratio of joined to unjoined rows at which the index is rebuilt, which takes seconds. Until then, new segments are
/// searched separately.
const JOINED_A_ROW: usize = 8;

/// Minimum rows for a segment to be joined on its own: in-memory clusters are smaller than stored ones, which halves search time.
const ROWS_ALONE: usize = 1 << 13;

/// Schedules a join once all unjoined segments of a group are hot. Segments that are already joined are included.
pub(in crate::read) fn schedule_join(
    apart: &[ClusteredPart],
    joined: &[JoinedParts],
    attribute: AttrId,
) {
    let is_joinable = |a: &ClusteredPart, b: &ClusteredPart| {
        let (a, b) = (&a.clusters, &b.clusters);
        a.space.is_parallel(&b.space) && a.clusters.bits() == b.clusters.bits()
    };
    let mut groups: Vec<Vec<&ClusteredPart>> = Vec::new();
    for one in apart {
        match groups.iter_mut().find(|group| is_joinable(group[0], one)) {
            Some(group) => group.push(one),
            None => groups.push(vec![one]),
        }
    }
    let rows = |group: &[&ClusteredPart]| -> usize {
        let clusters = group.iter().map(|one| &one.clusters.clusters);
        clusters.map(|clusters| clusters.rows()).sum()
    };
    groups.retain(|group| group.iter().all(|one| one.codes.is_worth_joining()));
    for mut group in groups {
        let (first, new) = (group[0], rows(&group));
        let known = joined.iter().flat_map(JoinedParts::segments);
        group.extend(known.filter(|one| is_joinable(first, one)));
        let is_due = is_due(group.len(), rows(&group), new);
        if is_due && first.codes.note_joining() {
            let segments = group.into_iter();
            let segments =
                segments.map(|one| (one.part.reader.in_background(), Arc::clone(&one.clusters)));
            let segments = segments.collect();
            let group = Group {
                attribute,
                segments,
            };
            first.part.warmup.schedule(WarmupJob::Join(group));
        }
    }
}

/// Whether a join is worthwhile when `new` of the segments' `rows` are not joined yet.
fn is_due(segments: usize, rows: usize, new: usize) -> bool {
    (segments > 1 || rows >= ROWS_ALONE) && rows - new <= JOINED_A_ROW * new
}

#[cfg(test)]
mod tests {
    use super::is_due;

    #[test]
    fn join_is_due_for_several_segments_one_large_segment_or_many_new_rows() {
        for (segments, rows, new, expected) in [
            (1, 5_000, 5_000, false),
            (1, 100_000, 100_000, true),
            (2, 200, 200, true),
            (2, 90_000, 10_000, true),
            (2, 100_000, 10_000, false),
            (9, 100_000, 100_000, true),
        ] {
            assert_eq!(
                is_due(segments, rows, new),
                expected,
                "{segments} {rows} {new}"
            );
        }
    }
}
