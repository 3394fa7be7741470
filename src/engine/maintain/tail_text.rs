//! Builds the text indexes of the tail as it grows, so that a search under heavy writes need not build them all first.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::lsm::{Chunk, UNMERGED_TEXT_CHUNK_ROWS_MIN};
use crate::namespace::{ChunkText, Namespace, View};
use crate::types::{Analysis, AttrId};

/// Time after the last search of an attribute in which its new rows are indexed, in milliseconds. A load that nobody searches pays
/// for no index before its flush.
const SEARCHED_WITHIN_MS: u64 = 30_000;

/// Indexes the recently searched attributes of the chunks that are merged no more, unless that is under way.
pub(super) fn consider_tail_text(namespace: &Arc<Namespace>, view: &View) {
    let is_final = |chunk: &&Arc<Chunk>| chunk.len() >= UNMERGED_TEXT_CHUNK_ROWS_MIN;
    let mut chunks = view.tail.chunks.iter().filter(is_final).peekable();
    if chunks.peek().is_none() {
        return;
    }
    let (texts, shared) = (&namespace.tail_texts, &namespace.shared);
    let (now_ms, searched_ms) = (
        shared.clock.monotonic_ms(),
        texts.searched_ms.lock().clone(),
    );
    let searched = searched_ms
        .into_iter()
        .filter(|(_, ms)| now_ms <= ms + SEARCHED_WITHIN_MS);
    let indexes: Vec<(AttrId, Analysis)> = searched
        .filter_map(|(attr, _)| Some((attr, view.schema.by_id(attr)?.full_text?.analysis)))
        .collect();
    if indexes.is_empty() || texts.is_indexing.swap(true, Ordering::AcqRel) {
        return;
    }
    let (handle, chunks): (_, Vec<Arc<Chunk>>) = (Arc::clone(namespace), chunks.cloned().collect());
    shared.tasks.spawn(async move {
        let build = move || {
            for (chunk, (attr, analysis)) in chunks
                .iter()
                .flat_map(|chunk| indexes.iter().map(move |index| (chunk, index)))
            {
                // A search that needs the index reports the error.
                drop(ChunkText::of(chunk, *attr, *analysis));
            }
        };
        drop(handle.shared.compute.run(build).await);
        handle
            .tail_texts
            .is_indexing
            .store(false, Ordering::Release);
    });
}
