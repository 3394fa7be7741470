//! Exact distances from the full vectors of segments, for all matching rows or for candidates selected by codes.

use std::ops::Deref;
use std::sync::Arc;

use futures::future;
use futures::stream::TryStreamExt;

use super::inputs::{NearestQuery, ROWS_LOOKED_UP_MAX};
use crate::error::Result;
use crate::filter::RowMask;
use crate::namespace::with_segment_context;
use crate::read::scan::filter::is_sparse;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{CandidateRow, Part, find_part};
use crate::read::warmup::WarmupJob;
use crate::segment::{ResidentVectors, RowVectors, VectorPiece};
use crate::vector::ivf::SearchWork;
use crate::vector::{PreparedQuery, TopK};

/// Maximum bytes of resident vectors that are re-ranked on the calling task: a few hundred microseconds.
const RERANKED_IN_PLACE_BYTES: usize = 4 << 20;
/// Vectors that are prefetched ahead of the one being compared.
const AHEAD_ROWS: usize = 2;
/// Vectors whose first bytes are prefetched. Scattered rows each miss the TLB, and so several of those misses overlap.
const AHEAD_STARTS: usize = 8;
/// Candidates for each wanted row whose ids are fetched with the vectors. An id costs a block, sixty times as much as a vector.
const LIKELY_PER_RESULT: usize = 3;

/// Runs an exact scan over the matching rows of a segment.
pub(super) async fn compare_part(part: &Part, nearest: NearestQuery<'_>) -> Result<SegmentTop> {
    let top_rows = part.span().scope(compare_all(part, nearest)).await;
    Ok(SegmentTop::Nearest {
        segment_number: part.segment_number,
        top_rows: top_rows
            .map_err(|error| with_segment_context(error, part.reader.segment()))?
            .into_sorted(),
        by_codes: false,
    })
}

/// The nearest of all matching rows, by distance, then row.
async fn compare_all(part: &Part, nearest: NearestQuery<'_>) -> Result<TopK<u32, f64>> {
    let (mask, k) = (&part.live_mask, nearest.k);
    let query = PreparedQuery::new(nearest.metric, nearest.vector);
    let n_rows = mask.count();
    part.context.count_work(SearchWork::exact(n_rows));
    if n_rows <= ROWS_LOOKED_UP_MAX && is_sparse(n_rows, mask.len()) {
        // A segment's row count fits in a u32.
        let rows: Vec<u32> = mask.iter().map(|row| row as u32).collect();
        return compare_rows(part, &query, nearest, &rows, &rows).await;
    }
    let mut top_rows = TopK::new(k);
    let rows = Arc::clone(mask);
    let scan_window = move |pieces: &[VectorPiece]| {
        let mut top_rows = TopK::new(k);
        for piece in pieces {
            nearest_of(&query, piece, &rows, &mut top_rows);
        }
        Ok(top_rows)
    };
    let reader = &part.reader;
    let windows = reader.vectors(
        nearest.attribute,
        nearest.vector.len(),
        mask,
        &part.scan,
        scan_window,
    );
    let mut windows = windows.await?;
    while let Some(window) = windows.try_next().await? {
        top_rows.merge(window);
    }
    Ok(top_rows)
}

fn nearest_of(
    query: &PreparedQuery,
    piece: &VectorPiece,
    mask: &RowMask,
    top_rows: &mut TopK<u32, f64>,
) {
    let dims = query.dims();
    let vectors = piece.vectors();
    let n_vectors = vectors.len() / dims.max(1);
    let rows = piece.rows().filter(|row| mask.contains(*row as usize));
    let positions: Vec<(u32, usize)> = rows
        .filter_map(|row| Some((row, piece.at(row)?)))
        .filter(|(_, position)| *position < n_vectors)
        .collect();
    let vector = |position: usize| &vectors[position * dims..(position + 1) * dims];
    let mut offer = |row: u32, distance: f64| {
        // A tie on distance may still win on row number.
        if distance <= top_rows.threshold() {
            top_rows.push(distance, row);
        }
    };
    if is_sparse(positions.len(), n_vectors) {
        for (row, position) in positions {
            offer(row, query.finite_distance(vector(position)));
        }
        return;
    }
    let mut distances = vec![0.0; n_vectors];
    query.distances(&vectors[..n_vectors * dims], &mut distances);
    for (row, position) in positions {
        offer(row, query.finite(distances[position], vector(position)));
    }
}

/// Re-ranks distinct candidates, all in `parts` and likeliest first, by their full vectors.
pub(super) async fn rerank_locally(
    parts: &[Part],
    mut candidates: Vec<CandidateRow>,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let n_likely = candidates.len().min(LIKELY_PER_RESULT * nearest.k);
    let likely_candidates = &candidates[..n_likely].to_vec();
    // Stable, so that the rows of a segment stay likeliest first.
    candidates.sort_by_key(|candidate| candidate.segment);
    let mut all_rows: Vec<u32> = candidates.iter().map(|candidate| candidate.row).collect();
    let (mut in_memory, mut to_fetch, mut later_rows) = (Vec::new(), Vec::new(), &mut all_rows[..]);
    let query = &PreparedQuery::new(nearest.metric, nearest.vector);
    let segment_top = |part: &Part, top_rows: TopK<u32, f64>| SegmentTop::Nearest {
        segment_number: part.segment_number,
        top_rows: top_rows.into_sorted(),
        by_codes: true,
    };
    let mut tops = Vec::new();
    let is_small = candidates.len() * size_of_val(nearest.vector) <= RERANKED_IN_PLACE_BYTES;
    for same_segment in candidates.chunk_by(|a, b| a.segment == b.segment) {
        let rows = later_rows
            .split_off_mut(..same_segment.len())
            .unwrap_or_default();
        let Some(part) = find_part(parts, same_segment[0].segment) else {
            continue;
        };
        part.context.count_work(SearchWork::exact(rows.len()));
        match part.reader.resident_vectors(nearest.attribute) {
            Some(vectors) if candidates.len() * vectors.row_bytes() <= RERANKED_IN_PLACE_BYTES => {
                rows.iter()
                    .take(AHEAD_STARTS)
                    .for_each(|row| vectors.prefetch_start(*row));
                in_memory.push((part, &*rows, vectors));
            }
            Some(_) => {
                rows.sort_unstable();
                to_fetch.push((part, &*rows));
            }
            None => {
                rows.sort_unstable();
                if let Some(load) = part.reader.record_vector_reads(rows.len()) {
                    let job = WarmupJob::Rows(part.reader.clone(), nearest.attribute, load);
                    part.context.warmup.schedule(job);
                }
                let cached =
                    is_small.then(|| part.reader.cached_row_vectors(nearest.attribute, rows));
                match cached.flatten() {
                    Some(vectors) => {
                        tops.push(segment_top(part, nearest_among(query, &vectors, nearest.k)));
                    }
                    None => to_fetch.push((part, &*rows)),
                }
            }
        }
    }
    for (part, rows, vectors) in in_memory {
        let top_rows = compare_resident(part, &vectors, query, rows, nearest.k);
        tops.push(segment_top(part, top_rows));
    }
    let fetches = to_fetch.into_iter().map(|(part, rows)| async move {
        let in_segment = likely_candidates
            .iter()
            .filter(|candidate| candidate.segment == part.segment_number);
        let mut likely_rows: Vec<u32> = in_segment.map(|candidate| candidate.row).collect();
        likely_rows.sort_unstable();
        let top_rows = compare_rows(part, query, nearest, rows, &likely_rows).await;
        let top_rows = top_rows.map_err(|error| with_segment_context(error, part.reader.segment()));
        top_rows.map(|top_rows| segment_top(part, top_rows))
    });
    tops.extend(future::try_join_all(fetches).await?);
    Ok(tops)
}

/// Returns the nearest of `rows`, which are likeliest first. The starts of the first [`AHEAD_STARTS`] are prefetched.
fn compare_resident(
    part: &Part,
    vectors: &ResidentVectors,
    query: &PreparedQuery,
    rows: &[u32],
    k: usize,
) -> TopK<u32, f64> {
    if let Some(ids) = part.reader.resident_ids() {
        ids.prefetch(&rows[..rows.len().min(LIKELY_PER_RESULT * k)]);
    }
    part.reader
        .count_codes((rows.len() * vectors.row_bytes()) as u64);
    let (mut top_rows, mut scratch) = (TopK::new(k), Vec::new());
    let first_rows = rows.iter().take(AHEAD_ROWS);
    first_rows.for_each(|row| vectors.prefetch(*row));
    for (index, row) in rows.iter().enumerate() {
        if let Some(later_row) = rows.get(index + AHEAD_STARTS) {
            vectors.prefetch_start(*later_row);
        }
        if let Some(upcoming_row) = rows.get(index + AHEAD_ROWS) {
            vectors.prefetch(*upcoming_row);
        }
        let vector = vectors.get(*row, &mut scratch);
        if let Some(vector) = vector.filter(|vector| vector.len() == query.dims()) {
            top_rows.push(query.finite_distance(vector), *row);
        }
    }
    top_rows
}

/// Returns the nearest of `rows`, which are ascending, by their full vectors. The ids of `likely_rows` are fetched meanwhile.
async fn compare_rows(
    part: &Part,
    query: &PreparedQuery,
    nearest: NearestQuery<'_>,
    rows: &[u32],
    likely_rows: &[u32],
) -> Result<TopK<u32, f64>> {
    let (reader, attribute) = (&part.reader, nearest.attribute);
    let vectors = reader.row_vectors(attribute, rows);
    let ids = reader.prefetch_ids(if nearest.is_bare { likely_rows } else { &[] });
    let (vectors, ()) = future::join(vectors, ids).await;
    let vectors = match part.or_fall_back(vectors)? {
        Some(vectors) => vectors,
        None => reader.row_vectors_by_blocks(attribute, rows).await?,
    };
    let (n_bytes, query, count) = (vectors.bytes(), query.clone(), nearest.k);
    let compare = move || nearest_among(&query, &vectors, count);
    part.context.compute.run_sized(n_bytes, compare).await
}

fn nearest_among(
    query: &PreparedQuery,
    vectors: &RowVectors<impl Deref<Target = [u8]>>,
    k: usize,
) -> TopK<u32, f64> {
    let mut top_rows = TopK::new(k);
    vectors.for_each(|row, vector| {
        if vector.len() == query.dims() {
            top_rows.push(query.finite_distance(vector), row);
        }
    });
    top_rows
}
