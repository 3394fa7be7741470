//! A segment of a source, with the state of its scan.

use std::sync::Arc;

use super::context::ReadContext;
use super::texts::Texts;
use crate::ThreadSafe;
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::RangeFilter;
use crate::segment::SegmentReader;
use crate::store::cache::{Purpose, ScanShare};
use crate::telemetry::Span;
use crate::types::AttrId;

/// A segment of a source.
#[derive(Debug, Clone, ThreadSafe)]
pub(in crate::read) struct Part {
    pub(in crate::read) segment_number: usize,
    pub(in crate::read) reader: SegmentReader,
    /// The rows to scan: initially the live rows, later narrowed by the filter.
    pub(in crate::read) live_mask: Arc<RowMask>,
    /// The part of a vector search's filter that `live_mask` does not reflect yet.
    pub(in crate::read) deferred_ranges: Option<Arc<DeferredRanges>>,
    pub(in crate::read) scan: Purpose,
    pub(in crate::read) texts: Option<Arc<Texts>>,
    pub(in crate::read) context: Arc<ReadContext>,
}

/// Ranges that are tested only on the rows that a search comes near.
#[derive(Debug)]
pub(in crate::read) struct DeferredRanges {
    pub(in crate::read) filter: RangeFilter,
    /// The estimated share of the segment's live rows that lie in them.
    pub(in crate::read) share: f64,
}

impl Part {
    /// Starts the span of a search in this segment.
    pub(in crate::read) fn span(&self) -> Span {
        let span = Span::child("search.segment");
        span.set_text("elacsym.key", &self.reader.segment().parquet.path);
        span
    }

    /// The target miss rate for an approximate search on `attr`.
    pub(in crate::read) fn miss_rate(&self, attr: AttrId) -> f64 {
        let index = self.reader.segment().index.hash;
        let context = &self.context;
        context
            .recall_floor
            .target_miss_rate((index, attr), context.miss_rate)
    }

    /// Unwraps a read of the index file; `None` if the file is unreadable and the caller should scan the documents instead.
    /// Errors: the read's, if the documents are no substitute or are too many.
    pub(in crate::read) fn or_fall_back<T>(&self, read: Result<T>) -> Result<Option<T>> {
        self.context
            .unreadable
            .or_fall_back(self.reader.segment(), read)
    }
}

/// Finds the segment with this number among `parts`, which are ascending.
pub(in crate::read) fn find_part(parts: &[Part], segment_number: usize) -> Option<&Part> {
    let position = parts.binary_search_by_key(&segment_number, |part| part.segment_number);
    parts.get(position.ok()?)
}

/// Divides a scan's cache budget among its segments in proportion to their sizes.
pub(in crate::read) fn divide_cache_budget<'a>(
    scan_bytes: u64,
    parts: impl Iterator<Item = &'a mut Part>,
) {
    let parts: Vec<&mut Part> = parts.collect();
    let file_bytes = |part: &Part| part.reader.segment().parquet.bytes;
    let total_bytes = parts.iter().map(|part| file_bytes(part));
    let total_bytes = total_bytes.fold(0, u64::saturating_add);
    for part in parts {
        let room_bytes = part.context.cache.room_bytes();
        let share = ScanShare::for_file(scan_bytes, file_bytes(part), total_bytes, room_bytes);
        part.scan = Purpose::Scan(share.within(&part.context.in_flight));
    }
}
