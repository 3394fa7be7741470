//! The best rows of a batch or a segment, in a form that can be merged.

use std::sync::Arc;

use crate::filter::RowMask;
use crate::fleet::scans::{NearestRows, OrderedRow, ScanResult};
use crate::query::order::{BoundOrder, OrderTop, SortKey};
use crate::read::source::{CandidateRow, PartId, RowAddress};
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

/// A row of a segment that is ranked by text alone, before its id is read.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct ScoredCandidate {
    /// The tier and the score.
    pub(in crate::read) rank: (f64, f64),
    pub(in crate::read) segment: usize,
    pub(in crate::read) row: u32,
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
    /// Rows of any segments whose rerank a share of a sharded query leaves to its root, likeliest first.
    Candidates(Vec<CandidateRow>),
    /// Sorted.
    Ordered(Vec<SortedRow>),
    /// In any order. Only those that can win get ids, and none leaves this server without one.
    Scored(Vec<ScoredCandidate>),
}

impl SegmentTop {
    pub(in crate::read) fn is_by_codes(&self) -> bool {
        matches!(self, Self::Nearest { by_codes: true, .. })
    }
}

/// Converts the best rows of the segments with these `numbers` for another server, without those beyond `max_distance`.
pub(in crate::read) fn into_result(
    tops: Vec<SegmentTop>,
    numbers: &[usize],
    max_distance: f64,
) -> ScanResult {
    let position = |segment: usize| numbers.partition_point(|number| *number < segment);
    let mut result = ScanResult::default();
    for top in tops {
        match top {
            SegmentTop::Nearest {
                segment_number,
                top_rows: mut rows,
                by_codes,
            } => {
                rows.retain(|(distance, _)| {
                    distance.partial_cmp(&max_distance) != Some(std::cmp::Ordering::Greater)
                });
                result.nearest.push(NearestRows {
                    segment: position(segment_number),
                    rows,
                    by_codes,
                });
            }
            SegmentTop::Candidates(candidates) => {
                let candidates = candidates.into_iter();
                let candidates =
                    candidates.map(|CandidateRow { segment, row }| (position(segment), row));
                result.candidates.extend(candidates);
            }
            SegmentTop::Scored(_) => {}
            SegmentTop::Ordered(rows) => {
                for SortedRow {
                    key,
                    address,
                    id,
                    group_key,
                } in rows
                {
                    if let RowAddress::Segment { segment, row } = address {
                        result.ordered.push(OrderedRow {
                            segment: position(segment),
                            row,
                            id,
                            key,
                            group_key,
                        });
                    }
                }
            }
        }
    }
    result
}

/// Reverses [`into_result`]; `None` if the result names another segment.
pub(in crate::read) fn from_result(
    result: ScanResult,
    numbers: &[usize],
) -> Option<Vec<SegmentTop>> {
    let nearest = result.nearest.into_iter().map(
        |NearestRows {
             segment,
             rows,
             by_codes,
         }| {
            Some(SegmentTop::Nearest {
                segment_number: *numbers.get(segment)?,
                top_rows: rows,
                by_codes,
            })
        },
    );
    let ordered = result.ordered.into_iter().map(
        |OrderedRow {
             segment,
             row,
             id,
             key,
             group_key,
         }| {
            Some(SortedRow {
                key,
                address: RowAddress::Segment {
                    segment: *numbers.get(segment)?,
                    row,
                },
                id,
                group_key,
            })
        },
    );
    let candidates = result.candidates.into_iter().map(|(segment, row)| {
        let segment = *numbers.get(segment)?;
        Some(CandidateRow { segment, row })
    });
    nearest
        .chain([
            candidates
                .collect::<Option<_>>()
                .map(SegmentTop::Candidates),
            ordered.collect::<Option<_>>().map(SegmentTop::Ordered),
        ])
        .collect()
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
