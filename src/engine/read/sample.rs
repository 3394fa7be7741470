//! Recall of live traffic: a sample of approximate searches is rerun exactly in the background.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::recall::recall_of;
use super::scan;
use super::source::Source;
use crate::error::Result;
use crate::namespace::Namespace;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::Row;
use crate::types::{AttrId, DocId};
use crate::vector::ivf::MISSED;

/// Measures the recall of an approximate search if it is sampled. Returns immediately.
pub(super) fn sample_recall(
    namespace: &Namespace,
    source: &Source,
    query: &BoundQuery,
    found: &[Row],
) {
    let shared = Arc::clone(&namespace.shared);
    let BoundRank::Vector { attribute, .. } = query.rank else {
        return;
    };
    // A query that lowers its recall target says nothing about index quality.
    if shared.shutdown.is_triggered() || source.missed > MISSED {
        return;
    }
    let Some(permit) = shared.recall_sample.permit(source.live_bytes()) else {
        return;
    };
    let mut exact = BoundQuery {
        include: Vec::new(),
        compute: Vec::new(),
        ..query.clone()
    };
    if let BoundRank::Vector { exact, .. } = &mut exact.rank {
        *exact = true;
    }
    let (source, exact, found) = (source.in_background(), Arc::new(exact), found.to_vec());
    namespace.shared.tasks.spawn(async move {
        let _permit = permit;
        let truth = tokio::select! {
            biased;
            truth = scan::run(&source, &exact) => truth.ok(),
            () = shared.shutdown.triggered() => None,
        };
        // A failed search says nothing about recall. The next query will surface the error.
        if let Some(truth) = truth {
            let ratio = recall_of(&found, &truth.found);
            shared.metrics.query.recall_ratio.observe(ratio);
            let counted = tally_segments(&source, attribute, (&found, &truth.found));
            // The next query that needs the data will surface a read error.
            let _ = counted.await;
        }
    });
}

/// Records per segment how many of the `nearest` rows a search on `attr` found. Errors: from the readers.
async fn tally_segments(
    source: &Source,
    attr: AttrId,
    (found, nearest): (&[Row], &[Row]),
) -> Result<()> {
    let found: BTreeSet<&DocId> = found.iter().map(|row| &row.id).collect();
    let nearest: Vec<DocId> = nearest.iter().map(|row| row.id.clone()).collect();
    for part in source.parts() {
        let rows = part.reader.find(&nearest).await?;
        let rows = nearest.iter().zip(rows);
        let here = rows.filter(|(_, row)| row.is_some_and(|row| part.live.contains(row as usize)));
        let (mut n_found, mut all) = (0, 0);
        for (id, _) in here {
            n_found += u64::from(found.contains(id));
            all += 1;
        }
        let segment = part.reader.segment();
        if let Some(recall) = source.floor.count((segment.index.hash, attr), n_found, all) {
            tracing::warn!(
                object = %segment.index.path,
                recall,
                "recall below target, probing more clusters of this segment"
            );
        }
    }
    Ok(())
}
