//! Background warm-up of frequently searched vectors: loads their codes, joins them, and indexes recurring filters.

use std::sync::Arc;

use parking_lot::Mutex;

use super::joined_index::PartialBuild;
use super::joining::{self, Group};
use super::source::Source;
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
pub(super) enum WarmupJob {
    /// Loads the codes of an index into memory.
    Load(Index),
    /// Joins the codes of some indexes.
    Join(Group),
    /// Builds an index of a filter's matches.
    Build(PartialBuild),
}

/// An index of a segment's vectors.
#[derive(Debug)]
pub(super) struct Index {
    reader: SegmentReader,
    attribute: AttrId,
    clusters: Arc<VectorClusters>,
}

impl Index {
    pub(super) fn new(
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
        if joining::was_joined(bucket, id, *attribute, reader).await {
            reader.resident_codes(*attribute).note_joined();
        }
        reader.load_ids().await
    }
}

impl WarmupQueue {
    pub(super) fn note(&self, work: WarmupJob) {
        self.0.lock().push(work);
    }
}

/// Spawns the warm-up jobs that a read scheduled. Returns immediately.
pub(super) fn spawn_warmup(namespace: &Arc<Namespace>, source: &Source) {
    for work in std::mem::take(&mut *source.warmup.0.lock()) {
        let (tasks, namespace) = (&namespace.shared.tasks, Arc::clone(namespace));
        tasks.spawn(async move {
            let shared = &namespace.shared;
            let _permit = shared.warming.acquire().await;
            let done = tokio::select! {
                biased;
                () = shared.shutdown.triggered() => Ok(()),
                done = run_warmup(&namespace, work) => done,
            };
            if let Err(error) = done {
                let error = error.chain();
                tracing::warn!(namespace = %namespace.name, error, "vector index warm-up failed");
            }
        });
    }
}

async fn run_warmup(namespace: &Namespace, work: WarmupJob) -> Result<()> {
    let index = match work {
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
    let all = path::segment_prefix(namespace.id());
    namespace.shared.cache.evict_codes(&all, is_searched);
    loaded
}
