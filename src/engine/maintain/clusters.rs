//! Reuse of live segments' centroids in new index files, which saves training.

use std::cmp::Reverse;

use crate::format::segment::{SharedClusters, is_indexed};
use crate::namespace::{Namespace, View};
use crate::types::AttributeType;
use crate::vector::ivf::build::is_similar_size;

/// Number of candidate segments, largest first.
const CANDIDATE_SEGMENTS_MAX: usize = 4;

/// Finds clusters for a new index of `rows` rows, from the largest segment with suitable ones.
///
/// Unreadable index files are skipped. Without a match, the new index trains its own centroids.
pub(crate) async fn clusters_to_share(
    namespace: &Namespace,
    view: &View,
    rows: u64,
) -> SharedClusters {
    let mut shared = SharedClusters::new();
    // Under erasure, a vector must leave with its own segment.
    let (Ok(vectors), None) = (u32::try_from(rows), view.state.erasure) else {
        return shared;
    };
    let segments = view.state.segments.iter();
    let mut segments: Vec<_> = segments
        .filter(|segment| is_similar_size(rows, segment.rows))
        .collect();
    segments.sort_by_key(|segment| Reverse(segment.rows));
    segments.truncate(CANDIDATE_SEGMENTS_MAX);
    for (_, attribute) in view.schema.vectors() {
        let (AttributeType::Vector { dims, element }, Some(metric)) =
            (attribute.kind, view.schema.index_metric(attribute.id))
        else {
            continue;
        };
        if !is_indexed(rows, dims as usize * element.bytes()) {
            continue;
        }
        for segment in &segments {
            let reader = namespace.shared.reader(segment).in_background();
            let clusters = reader.clusters(attribute.id, metric).await;
            if let Ok(Some(clusters)) = clusters
                && clusters.is_reusable(vectors)
            {
                shared.insert(attribute.id, clusters);
                break;
            }
        }
    }
    shared
}
