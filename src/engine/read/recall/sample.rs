//! Recall of live traffic: a sample of approximate searches is rerun exactly in the background.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::measure::recall_ratio;
use crate::error::Result;
use crate::namespace::Namespace;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::Row;
use crate::read::search;
use crate::read::source::Source;
use crate::types::{AttrId, DocId};
use crate::vector::ivf::DEFAULT_MISS_RATE;

/// Measures the recall of an approximate search if it is sampled. Returns immediately.
pub(in crate::read) fn sample_recall(
    namespace: &Namespace,
    source: &Source,
    query: &BoundQuery,
    returned_rows: &[Row],
) {
    let shared = Arc::clone(&namespace.shared);
    let BoundRank::Vector { attribute, .. } = query.rank else {
        return;
    };
    // A query that lowers its recall target says nothing about index quality.
    if shared.shutdown.is_triggered() || source.context.miss_rate > DEFAULT_MISS_RATE {
        return;
    }
    let Some(permit) = shared.query_state.recall_sample.permit(source.live_bytes()) else {
        return;
    };
    let mut exact_query = BoundQuery {
        include: Vec::new(),
        compute: Vec::new(),
        ..query.clone()
    };
    if let BoundRank::Vector { exact, .. } = &mut exact_query.rank {
        *exact = true;
    }
    let (source, exact_query, returned_rows) = (
        source.in_background(),
        Arc::new(exact_query),
        returned_rows.to_vec(),
    );
    namespace.shared.tasks.spawn(async move {
        let _permit = permit;
        let truth = tokio::select! {
            biased;
            truth = search::run(&source, &exact_query) => truth.ok(),
            () = shared.shutdown.triggered() => None,
        };
        // A failed search says nothing about recall. The next query will surface the error.
        if let Some(truth) = truth {
            let ratio = recall_ratio(&returned_rows, &truth.result);
            shared.metrics.query.recall_ratio.observe(ratio);
            let tally_result = tally_segments(&source, attribute, (&returned_rows, &truth.result));
            // The next query that needs the data will surface a read error.
            let _ = tally_result.await;
        }
    });
}

/// Records per segment how many of the `nearest` rows a search on `attr` found. Errors: from the readers.
async fn tally_segments(
    source: &Source,
    attr: AttrId,
    (returned_rows, nearest_rows): (&[Row], &[Row]),
) -> Result<()> {
    let returned_ids: BTreeSet<&DocId> = returned_rows.iter().map(|row| &row.id).collect();
    let nearest_ids: Vec<DocId> = nearest_rows.iter().map(|row| row.id.clone()).collect();
    for part in source.parts() {
        let rows = part.reader.find(&nearest_ids).await?;
        let rows = nearest_ids.iter().zip(rows);
        let live_hits =
            rows.filter(|(_, row)| row.is_some_and(|row| part.live_mask.contains(row as usize)));
        let (mut n_found, mut n_nearest) = (0, 0);
        for (id, _) in live_hits {
            n_found += u64::from(returned_ids.contains(id));
            n_nearest += 1;
        }
        let segment = part.reader.segment();
        if let Some(recall) =
            source
                .context
                .recall_floor
                .count((segment.index.hash, attr), n_found, n_nearest)
        {
            tracing::warn!(
                object = %segment.index.path,
                recall,
                "recall below target, probing more clusters of this segment"
            );
        }
    }
    Ok(())
}
