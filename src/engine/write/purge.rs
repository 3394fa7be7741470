//! Finds the ids of hidden documents to delete, from schedules instead of a scan.

use crate::error::Result;
use crate::lsm::TailLookup;
use crate::namespace::{Log, Namespace, View, with_segment_context};
use crate::rows;
use crate::types::DocId;
use crate::types::system::Cutoff;

/// Ids after which no further segment joins a commit. Bounds memory and the time that other writes wait.
const IDS_PER_COMMIT: usize = 250_000;

/// Returns ids of live documents that match `cutoff`, and whether there may be more. Errors: from the readers. Cancel safe.
pub(super) async fn due_ids(
    namespace: &Namespace,
    log: &Log,
    view: &View,
    cutoff: Cutoff,
) -> Result<(Vec<DocId>, bool)> {
    let mut ids = Vec::new();
    for chunk in view.tail.chunks.iter() {
        let due_rows =
            rows::due(chunk.rows(), cutoff).filter(|row| chunk.is_visible(*row, view.seq));
        ids.extend(due_rows.map(|row| rows::id_at(rows::id_column(chunk.rows()), row)));
    }
    for (segment, reader) in view.state.segments.iter().zip(view.segments.iter()) {
        if segment
            .stats
            .earliest(cutoff.attr)
            .is_none_or(|earliest| earliest > cutoff.until)
        {
            continue;
        }
        if ids.len() >= IDS_PER_COMMIT {
            return Ok((ids, true));
        }
        let due_rows = namespace.due_ids(segment, reader, cutoff).await;
        for id in due_rows.map_err(|error| with_segment_context(error, segment))? {
            // A version in the tail supersedes the segment's. Asking the tail spares the footers that `live_rows` reads.
            if matches!(log.tail.get(&id)?, TailLookup::Unknown) {
                ids.push(id);
            }
        }
    }
    Ok((ids, false))
}
