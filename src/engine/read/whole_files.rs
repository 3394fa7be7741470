//! Fetches files whole in the background, once queries have paid as much for their pieces.

use std::sync::Arc;

use super::source::Spread;
use crate::namespace::{Namespace, View};
use crate::runtime::WorkClass;
use crate::store::StoreKind;
use crate::store::count::RequestCounter;

/// Starts the fetches that a finished query has made due in a view, smallest file first. Returns immediately.
///
/// Not to be called after a speculative run: the fetches would compete with the run that replaces a wrong guess.
pub(super) fn spawn_due_fetches(namespace: &Namespace, view: &View) {
    let shared = &namespace.shared;
    let has_fetched =
        || RequestCounter::current().is_none_or(|counter| counter.snapshot().read_bytes > 0);
    if shared.bucket.kind() != StoreKind::Http || !shared.works_in_background() || !has_fetched() {
        return;
    }
    // The servers of a sharded namespace each cache only a share of a file.
    if Spread::new(namespace, view).is_some() {
        return;
    }
    let index_files = view
        .vector_indexes
        .iter()
        .flat_map(|reader| reader.piecewise_files());
    let segment_files = view
        .segments
        .iter()
        .flat_map(|reader| reader.piecewise_files());
    let mut due_fetches: Vec<_> = index_files
        .chain(segment_files)
        .filter_map(|(object, file)| Some((shared.cache.claim_whole(object)?, file)))
        .collect();
    due_fetches.sort_by_key(|(_, file)| file.bytes);
    for (fetch, file) in due_fetches {
        let node = Arc::clone(shared);
        shared.tasks.spawn_background(async move {
            let run = async {
                let _permit = node.query_state.whole_fetches.acquire().await;
                WorkClass::Warmup.scope(fetch.run(&file)).await
            };
            // A query that needs the same bytes meets the error again, and reports it.
            if let Some(Err(error)) = node.shutdown.unless_triggered(run).await {
                tracing::debug!(object = %file.path, error = error.chain(), "file was not fetched whole");
            }
        });
    }
}
