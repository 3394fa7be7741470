//! The chunks of the tail: their visible rows, and their division among threads.

use crate::error::Result;
use crate::filter::{self, BoundFilter, RowMask, TokenTest};
use crate::index::{FieldTerms, Occurrences, TextDetail};
use crate::lsm::{Chunk, TailView};
use crate::namespace::ChunkText;
use crate::read::source::Source;
use crate::rows;

/// Minimum rows per thread that justify splitting a scan.
const THREAD_ROWS_MIN: usize = 8_192;

/// Splits the chunks into ranges of about equal row count, one per thread.
pub(in crate::read) fn split_among_threads(
    tail: &TailView,
    n_threads: usize,
) -> Vec<std::ops::Range<usize>> {
    split_by_cost(tail, n_threads, Chunk::len)
}

/// Splits the chunks into ranges of about equal cost, one per thread. The unit of `cost` is a row that is scanned in full.
pub(super) fn split_by_cost(
    tail: &TailView,
    n_threads: usize,
    cost: impl Fn(&Chunk) -> usize,
) -> Vec<std::ops::Range<usize>> {
    let costs: Vec<usize> = tail.chunks.iter().map(|chunk| cost(chunk)).collect();
    let n_rows: usize = costs.iter().sum();
    let n_parts = (n_rows / THREAD_ROWS_MIN).clamp(1, n_threads.max(1));
    let rows_per_part = n_rows.div_ceil(n_parts).max(1);
    let mut chunk_ranges = Vec::with_capacity(n_parts);
    let (mut start, mut rows) = (0, 0);
    for (chunk_cost, end_chunk) in costs.into_iter().zip(1..) {
        rows += chunk_cost;
        if rows >= rows_per_part {
            chunk_ranges.push(start..end_chunk);
            (start, rows) = (end_chunk, 0);
        }
    }
    if start < tail.chunks.len() || chunk_ranges.is_empty() {
        chunk_ranges.push(start..tail.chunks.len());
    }
    chunk_ranges
}

/// The mask of a chunk's rows that are visible and match the filter, computed before ranking.
pub(in crate::read) fn matching_in_chunk(
    chunk: &Chunk,
    source: &Source,
    filter: Option<&BoundFilter>,
) -> Result<RowMask> {
    let mut mask = live_in_chunk(chunk, source);
    if let Some(filter) = filter {
        let mut failure = None;
        let mut look_up = |attr, test: &TokenTest| {
            let text = ChunkText::of(chunk, attr, test.analysis);
            let matches = text.and_then(|text| text.index.matching(test));
            matches.map_err(|error| failure = Some(error)).ok()?
        };
        let batch = rows::align(chunk.rows(), &source.schema)?;
        mask.and(&filter::eval_with(filter, &batch, &mut look_up));
        if let Some(error) = failure {
            return Err(error);
        }
    }
    Ok(mask)
}

/// The rows and positions of the terms of each field in a chunk.
pub(in crate::read) fn occurrences_in_chunk(
    chunk: &Chunk,
    fields: &[FieldTerms],
    detail: TextDetail,
) -> Result<Vec<Occurrences>> {
    let load = |field: &FieldTerms| {
        let text = ChunkText::of(chunk, field.attr, field.analysis)?;
        text.index.occurrences(&field.terms, detail)
    };
    fields.iter().map(load).collect()
}

/// The visible rows of a chunk.
pub(in crate::read) fn live_in_chunk(chunk: &Chunk, source: &Source) -> RowMask {
    if let Some(rows) = &source.tail_rows {
        return rows.mask(chunk);
    }
    let seq = source.tail.seq;
    let mut mask = if chunk.is_all_visible(seq) {
        RowMask::all(chunk.len())
    } else {
        RowMask::from_fn(chunk.len(), |row| chunk.is_visible(row, seq))
    };
    for cutoff in source.cutoffs.iter() {
        rows::due(chunk.rows(), cutoff).for_each(|row| mask.set(row, false));
    }
    mask
}
