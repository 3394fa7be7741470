//! Background warm-up of frequently searched vectors: loads their codes, ids, full vectors and filtered columns into memory.

use std::sync::Arc;

use crate::error::Result;
use crate::format::path;
use crate::index::NumberRange;
use crate::namespace::{DueOnRead, Namespace, ReportDue};
use crate::runtime::WorkClass;
use crate::segment::{DueLoad, SegmentReader, VectorIndexReader};
use crate::types::lock::Mutex;
use crate::types::{AttrId, DistanceMetric};

/// Warm-up jobs scheduled by one read.
#[derive(Debug, Default)]
pub(crate) struct WarmupQueue(Mutex<Vec<WarmupJob>>);

/// Data to load into memory.
#[derive(Debug)]
pub(super) enum WarmupJob {
    /// The leaves of a vector index.
    Leaves(VectorIndexReader, DueLoad),
    /// The codes and the ids of one segment.
    Codes(SegmentReader, AttrId, DistanceMetric, DueLoad),
    /// The ids and the full vectors of one segment.
    Rows(SegmentReader, AttrId, DueLoad),
    /// The columns of one segment that these ranges test.
    Columns(SegmentReader, Vec<NumberRange>, DueLoad),
}

impl WarmupQueue {
    pub(super) fn schedule(&self, job: WarmupJob) {
        self.0.lock().push(job);
    }
}

/// Spawns the warm-up jobs that a read scheduled. Returns immediately. A damaged index that they meet is reported for repair.
pub(super) fn spawn_warmup(namespace: &Arc<Namespace>, queue: &WarmupQueue, report: ReportDue) {
    for job in std::mem::take(&mut *queue.0.lock()) {
        let (tasks, namespace) = (&namespace.shared.tasks, Arc::clone(namespace));
        tasks.spawn_background(async move {
            let shared = &namespace.shared;
            let _permit = shared.query_state.warmup_passes.acquire().await;
            evict_replaced_codes(&namespace);
            let outcome = tokio::select! {
                biased;
                () = shared.shutdown.triggered() => Ok(()),
                outcome = WorkClass::Warmup.scope(run_warmup(job)) => outcome,
            };
            if let Err(error) = outcome {
                shared.report_damage(&error);
                report(&namespace, DueOnRead::Repair(&error));
                let error = error.chain();
                tracing::warn!(namespace = %namespace.name, error, "vector index warm-up failed");
            }
        });
    }
}

async fn run_warmup(job: WarmupJob) -> Result<()> {
    match job {
        WarmupJob::Leaves(reader, load) => reader.load_leaves(load).await,
        WarmupJob::Codes(reader, attribute, metric, load) => {
            let reader = reader.in_background();
            if let Some(clusters) = reader.clusters(attribute, metric).await? {
                reader.load_codes(attribute, &clusters, load).await?;
            }
            reader.load_ids().await
        }
        WarmupJob::Columns(reader, ranges, load) => {
            reader
                .in_background()
                .load_sorted_columns(&ranges, load)
                .await
        }
        WarmupJob::Rows(reader, attribute, load) => {
            reader.in_background().load_rows(attribute, load).await
        }
    }
}

/// Frees the memory of segments and indexes that have been replaced.
fn evict_replaced_codes(namespace: &Namespace) {
    let view = namespace.view();
    let is_searched = |key: &str| view.state.objects().any(|file| key.starts_with(&file.path));
    let prefix = path::segment_prefix(namespace.id());
    namespace.shared.cache.evict_codes(&prefix, is_searched);
}
