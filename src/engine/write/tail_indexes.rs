//! Merges and indexes the tail's chunks for a write before its commit, so that the writer pays for that work, and no query.

use std::sync::Arc;

use arrow_array::RecordBatch;

use crate::boxed;
use crate::error::Result;
use crate::lsm::{Chunk, UNMERGED_TEXT_CHUNK_ROWS_MIN};
use crate::namespace::{
    CODED_DIMS_MIN, CODED_ROWS_MIN, ChunkText, Log, LogGuard, Namespace, SEARCHED_WITHIN_MS,
    encode_vectors,
};
use crate::rows;
use crate::types::{AttrId, NamespaceSchema};

/// The size from which chunks are prepared. A query indexes a smaller one in about a millisecond.
const PREPARED_BYTES_MIN: u64 = 64 << 10;
/// Like `SEARCHED_WITHIN_MS`, for a small chunk, which may be merged again before a rare search comes.
const SMALL_SEARCHED_WITHIN_MS: u64 = 2_000;

/// Whether a write of `upserts` would form chunks that are worth preparing.
pub(super) fn is_large(log: &Log, upserts: &RecordBatch) -> bool {
    log.tail.draft_bytes(upserts, &log.state.schema) >= PREPARED_BYTES_MIN
}

/// Drafts the chunks of the next commit, with the indexes that queries have used lately. Errors: as `LogGuard::compute`.
#[boxed]
pub(super) async fn prepare(
    namespace: &Namespace,
    guard: &mut LogGuard<'_>,
    upserts: RecordBatch,
) -> Result<()> {
    let now_ms = namespace.shared.clock.monotonic_ms();
    let searched_within = |ms: u64| namespace.searches.since(now_ms.saturating_sub(ms));
    let for_large_chunks = searched_within(SEARCHED_WITHIN_MS);
    let for_small_chunks = searched_within(SMALL_SEARCHED_WITHIN_MS);
    let work = move |log: &mut Log| {
        let schema = Arc::clone(&log.state.schema);
        // The rows of a write that changes the schema may not fit this one. Its first search indexes them.
        for chunk in log.tail.draft(&upserts, &schema).unwrap_or_default() {
            let attrs = if chunk.len() >= UNMERGED_TEXT_CHUNK_ROWS_MIN {
                &for_large_chunks
            } else {
                &for_small_chunks
            };
            for attr in attrs {
                index(&chunk, *attr, &schema);
            }
        }
    };
    guard.compute(work).await
}

fn index(chunk: &Chunk, attr: AttrId, schema: &NamespaceSchema) {
    if let Some(full_text) = schema.by_id(attr).and_then(|attribute| attribute.full_text) {
        // A search that needs the index reports the error.
        drop(ChunkText::of(chunk, attr, full_text.analysis));
    } else if let Some(metric) = schema.index_metric(attr)
        && chunk.len() >= CODED_ROWS_MIN
        && rows::vectors(chunk.rows(), attr).is_some_and(|vectors| vectors.dims() >= CODED_DIMS_MIN)
    {
        encode_vectors(chunk, attr, metric);
    }
}
