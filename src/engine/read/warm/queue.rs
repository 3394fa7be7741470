//! Background warm-up of frequently searched vectors: loads their codes, joins them, and indexes recurring filters.

use std::sync::Arc;

use parking_lot::Mutex;

use super::join::{self, Group};
use super::joined_index::PartialBuild;
use crate::error::Result;
use crate::format::path;
use crate::format::segment::VectorClusters;
use crate::namespace::Namespace;
use crate::segment::SegmentReader;
use crate::store::Bucket;
use crate::types::{AttrId, NamespaceId};

/// Warm-up jobs scheduled by one read.
#[derive(Debug, Default)]
pub(crate) struct WarmupQueue(Mutex<Vec<WarmupJob>>);

#[derive(Debug)]
pub(in crate::read) enum WarmupJob {
    /// Loads the codes of an index into memory.
    Load(Index),
    /// Joins the codes of some indexes.
    Join(Group),
    /// Builds an index of a filter's matches.
    Build(PartialBuild),
}

/// An index of a segment's vectors.
#[derive(Debug)]
pub(in crate::read) struct Index {
    reader: SegmentReader,
    attribute: AttrId,
    clusters: Arc<VectorClusters>,
}

impl Index {
    pub(in crate::read) fn new(
        reader: &SegmentReader,
        attribute: AttrId,
        clusters: &Arc<VectorClusters>,
    ) -> Self {
        Self {
            reader: reader.in_background(),
            attribute,
            clusters: Arc::clone(clusters),
        }
    }

    /// Loads the codes and the document ids into memory.
    async fn load(&self, bucket: &dyn Bucket, id: NamespaceId) -> Result<()> {
        let Self {
            reader,
            attribute,
            clusters,
        } = self;
        reader.load_codes(*attribute, clusters).await?;
        if join::was_joined(bucket, id, *attribute, reader).await {
            reader.resident_codes(*attribute).note_joined();
        }
        reader.load_ids().await
    }
}

impl WarmupQueue {
    pub(in crate::read) fn schedule(&self, job: WarmupJob) {
        self.0.lock().push(job);
    }
}

/// Spawns the warm-up jobs that a read scheduled. Returns immediately.
pub(in crate::read) fn spawn_warmup(namespace: &Arc<Namespace>, queue: &WarmupQueue) {
    for job in std::mem::take(&mut *queue.0.lock()) {
        let (tasks, namespace) = (&namespace.shared.tasks, Arc::clone(namespace));
        tasks.spawn(async move {
            let shared = &namespace.shared;
            let _permit = shared.warmup_passes.acquire().await;
            let outcome = tokio::select! {
                biased;
                () = shared.shutdown.triggered() => Ok(()),
                outcome = run_warmup(&namespace, job) => outcome,
            };
            if let Err(error) = outcome {
                let error = error.chain();
                tracing::warn!(namespace = %namespace.name, error, "vector index warm-up failed");
            }
        });
    }
}

async fn run_warmup(namespace: &Namespace, job: WarmupJob) -> Result<()> {
    let index = match job {
        WarmupJob::Join(group) => return group.join(&namespace.shared, namespace.id()).await,
        WarmupJob::Build(build) => return build.run(&namespace.shared.compute).await,
        WarmupJob::Load(index) => index,
    };
    let loaded = index.load(&*namespace.shared.bucket, namespace.id()).await;
    // Evict the codes of segments that were merged away.
    let view = namespace.view();
    let is_searched = |key: &str| {
        let mut segments = view.state.segments.iter();
        segments.any(|segment| key.starts_with(&segment.index.path))
    };
    let prefix = path::segment_prefix(namespace.id());
    namespace.shared.cache.evict_codes(&prefix, is_searched);
    loaded
}
