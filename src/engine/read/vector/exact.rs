//! Exact distances from the full vectors of segments, for all matching rows or for candidates selected by codes.

use std::sync::Arc;

use futures::future;
use futures::stream::TryStreamExt;

use super::inputs::{ClusteredPart, NearestQuery};
use crate::error::Result;
use crate::filter::RowMask;
use crate::namespace::with_segment_context;
use crate::read::scan::filter::is_sparse;
use crate::read::scan::top::SegmentTop;
use crate::read::source::Part;
use crate::segment::{ResidentVectors, VectorPiece};
use crate::vector::ivf::{Candidate, SearchWork};
use crate::vector::{PreparedQuery, TopK};

/// Maximum rows of a segment that are read individually.
pub(in crate::read) const ROWS_LOOKED_UP_MAX: usize = 2_048;
/// Maximum bytes of resident vectors that are re-ranked on the calling task: a few hundred microseconds.
const RERANKED_IN_PLACE_BYTES: usize = 4 << 20;
/// Vectors that are prefetched ahead of the one being compared.
const AHEAD_ROWS: usize = 4;

/// Runs an exact scan over the matching rows of a segment.
pub(in crate::read) async fn compare_part(
    part: &Part,
    wanted: NearestQuery<'_>,
) -> Result<SegmentTop> {
    let best = part.span().scope(compare_all(part, wanted)).await;
    Ok(SegmentTop::Nearest {
        number: part.number,
        best: best
            .map_err(|error| with_segment_context(error, part.reader.segment()))?
            .into_sorted(),
        by_codes: false,
    })
}

/// The nearest of all matching rows, by distance, then row.
async fn compare_all(part: &Part, wanted: NearestQuery<'_>) -> Result<TopK<u32, f64>> {
    let (mask, k) = (&part.live, wanted.count);
    let query = PreparedQuery::new(wanted.metric, wanted.vector);
    let n_rows = mask.count();
    part.count_work(SearchWork::exact(n_rows));
    if n_rows <= ROWS_LOOKED_UP_MAX && is_sparse(n_rows, mask.len()) {
        // A segment's row count fits in a u32.
        let rows: Vec<u32> = mask.iter().map(|row| row as u32).collect();
        return compare_rows(part, &query, wanted, &rows).await;
    }
    let mut best = TopK::new(k);
    let rows = Arc::clone(mask);
    let each = move |pieces: &[VectorPiece]| {
        let mut best = TopK::new(k);
        for piece in pieces {
            nearest_of(&query, piece, &rows, &mut best);
        }
        Ok(best)
    };
    let reader = &part.reader;
    let windows = reader.vectors(
        wanted.attribute,
        wanted.vector.len(),
        mask,
        &part.scan,
        each,
    );
    let mut windows = windows.await?;
    while let Some(window) = windows.try_next().await? {
        best.merge(window);
    }
    Ok(best)
}

fn nearest_of(
    query: &PreparedQuery,
    piece: &VectorPiece,
    mask: &RowMask,
    best: &mut TopK<u32, f64>,
) {
    let dims = query.dims();
    let vectors = piece.vectors();
    let n_vectors = vectors.len() / dims.max(1);
    let rows = piece.rows().filter(|row| mask.contains(*row as usize));
    let wanted: Vec<(u32, usize)> = rows
        .filter_map(|row| Some((row, piece.at(row)?)))
        .filter(|(_, at)| *at < n_vectors)
        .collect();
    let vector = |at: usize| &vectors[at * dims..(at + 1) * dims];
    let mut offer = |row: u32, distance: f64| {
        // A tie on distance may still win on row number.
        if distance <= best.threshold() {
            best.push(distance, row);
        }
    };
    if is_sparse(wanted.len(), n_vectors) {
        for (row, at) in wanted {
            offer(row, query.finite_distance(vector(at)));
        }
        return;
    }
    let mut distances = vec![0.0; n_vectors];
    query.distances(&vectors[..n_vectors * dims], &mut distances);
    for (row, at) in wanted {
        offer(row, query.finite(distances[at], vector(at)));
    }
}

/// Re-ranks the candidates by their full vectors.
pub(in crate::read) async fn rerank(
    indexed: &[ClusteredPart],
    mut chosen: Vec<Candidate>,
    wanted: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    chosen.sort_unstable_by_key(|candidate| {
        u64::from(candidate.index) << 32 | u64::from(candidate.row)
    });
    let rows: Vec<u32> = chosen.iter().map(|candidate| candidate.row).collect();
    let (mut resident, mut absent, mut rest) =
        (Vec::with_capacity(indexed.len()), Vec::new(), &rows[..]);
    for candidates in chosen.chunk_by(|a, b| a.index == b.index) {
        let (part, rows) = (
            &indexed[candidates[0].index as usize].part,
            rest.split_off(..candidates.len()).unwrap_or_default(),
        );
        part.count_work(SearchWork::exact(rows.len()));
        let vectors = part.reader.resident_vectors(wanted.attribute);
        match vectors
            .filter(|vectors| chosen.len() * vectors.row_bytes() <= RERANKED_IN_PLACE_BYTES)
        {
            Some(vectors) => {
                rows.iter()
                    .take(AHEAD_ROWS)
                    .for_each(|row| vectors.prefetch(*row));
                resident.push((part, rows, vectors));
            }
            None => absent.push((part, rows)),
        }
    }
    let query = &PreparedQuery::new(wanted.metric, wanted.vector);
    let scanned = |part: &Part, best| SegmentTop::Nearest {
        number: part.number,
        best,
        by_codes: true,
    };
    let resident = resident
        .into_iter()
        .map(|(part, rows, vectors)| scanned(part, compare_resident(part, &vectors, query, rows)));
    let mut found: Vec<SegmentTop> = resident.collect();
    let absent = absent.into_iter().map(|(part, rows)| async move {
        let best = compare_rows(part, query, wanted, rows).await;
        let best = best.map_err(|error| with_segment_context(error, part.reader.segment()));
        best.map(|best| scanned(part, best.into_sorted()))
    });
    found.extend(future::try_join_all(absent).await?);
    Ok(found)
}

/// Computes the distances of some rows, of which the first [`AHEAD_ROWS`] are prefetched.
fn compare_resident(
    part: &Part,
    vectors: &ResidentVectors,
    query: &PreparedQuery,
    rows: &[u32],
) -> Vec<(f64, u32)> {
    if let Some(ids) = part.reader.resident_ids() {
        ids.prefetch(rows);
    }
    part.reader
        .count_codes((rows.len() * vectors.row_bytes()) as u64);
    let (mut distances, mut scratch) = (Vec::with_capacity(rows.len()), Vec::new());
    for (at, row) in rows.iter().enumerate() {
        if let Some(ahead) = rows.get(at + AHEAD_ROWS) {
            vectors.prefetch(*ahead);
        }
        let vector = vectors
            .get(*row, &mut scratch)
            .filter(|vector| vector.len() == query.dims());
        distances.extend(vector.map(|vector| (query.finite_distance(vector), *row)));
    }
    distances
}

/// Returns the nearest of `rows`, which are ascending, by their full vectors.
async fn compare_rows(
    part: &Part,
    query: &PreparedQuery,
    wanted: NearestQuery<'_>,
    rows: &[u32],
) -> Result<TopK<u32, f64>> {
    let (reader, attribute) = (&part.reader, wanted.attribute);
    let vectors = reader.row_vectors(attribute, rows);
    let (vectors, ()) = future::join(vectors, reader.prefetch_ids(rows)).await;
    let vectors = match part.or_fall_back(vectors)? {
        Some(vectors) => vectors,
        None => reader.row_vectors_by_blocks(attribute, rows).await?,
    };
    let (n_bytes, query, count) = (vectors.bytes(), query.clone(), wanted.count);
    let compare = move || {
        let mut best = TopK::new(count);
        vectors.for_each(|row, vector| {
            if vector.len() == query.dims() {
                best.push(query.finite_distance(vector), row);
            }
        });
        best
    };
    part.compute.run_sized(n_bytes, compare).await
}
