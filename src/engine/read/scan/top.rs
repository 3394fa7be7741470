//! The best rows of a batch or a segment, in a form that can be merged.

use std::sync::Arc;

use crate::filter::RowMask;
use crate::query::order::{BoundOrder, OrderTop, SortKey};
use crate::read::source::{PartId, RowAddress};
use crate::rows;
use crate::segment::SegmentBatch;
use crate::types::DocId;

/// A row with its sort key, comparable across parts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::read) struct SortedRow {
    pub(in crate::read) key: SortKey,
    pub(in crate::read) address: RowAddress,
    pub(in crate::read) id: DocId,
    /// The group key for per-group limits; empty if there is no such limit.
    pub(in crate::read) group_key: Box<[u8]>,
}

impl SortedRow {
    pub(in crate::read) fn group_key(&self) -> &[u8] {
        &self.group_key
    }
}

/// The best rows of one segment.
#[derive(Debug)]
pub(in crate::read) enum SegmentTop {
    /// Distances and rows, in any order.
    Nearest {
        segment_number: usize,
        top_rows: Vec<(f64, u32)>,
        /// Whether the rows were selected by their codes.
        by_codes: bool,
    },
    /// Sorted.
    Ordered(Vec<SortedRow>),
}

impl SegmentTop {
    pub(in crate::read) fn is_by_codes(&self) -> bool {
        matches!(self, Self::Nearest { by_codes: true, .. })
    }
}

/// Returns the top `k` rows of a batch among those in `mask`.
pub(in crate::read) fn top_of_batch(
    part: PartId,
    SegmentBatch { rows, batch }: &SegmentBatch,
    mask: &RowMask,
    order: &Arc<BoundOrder>,
    k: usize,
) -> Vec<SortedRow> {
    let mut top = OrderTop::new(Arc::clone(order), k);
    top.offer_rows(0, batch, mask);
    let ids = rows::id_column(batch);
    let best_rows = top.into_sorted().into_iter().filter_map(|ranked| {
        Some(SortedRow {
            key: ranked.key,
            address: part.address(rows.number(ranked.row)?),
            id: rows::id_at(ids, ranked.row),
            group_key: ranked.alike,
        })
    });
    best_rows.collect()
}
