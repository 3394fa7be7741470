//! The work of a load's workers: segments and vector indexes that no state refers to yet.

use std::sync::Arc;

use super::check_running;
use crate::boxed;
use crate::error::{Error, ErrorKind, Result};
use crate::format::segment::{SegmentDraft, SharedClusters};
use crate::lsm::tree_build::{LoadIndexing, TaskOutput, TreeTask};
use crate::lsm::{LoadJob, Segment};
use crate::maintain;
use crate::namespace::{GrowthPermit, Namespace};
use crate::runtime::{FailPoint, allocator};
use crate::segment::TwoThreadExecutor;
use crate::types::NamespaceSchema;
use crate::types::write::WriteBatch;
use crate::write::bind::bind;
use crate::write::bulk::{Batch, last_rows};
use crate::write::growth;

/// Random numbers tried for a segment. Workers do not coordinate, so two may draw the same.
const NUMBERS_MAX: u32 = 3;

/// A writer of segments for a distributed load. Nothing that it writes is visible before the load's commit.
#[derive(Debug)]
pub struct SegmentWriter {
    namespace: Arc<Namespace>,
    job: LoadJob,
    batches: Vec<Batch>,
    segments: Vec<Segment>,
}

impl SegmentWriter {
    /// Errors: `Conflict` if the load has ended.
    pub(crate) async fn new(namespace: Arc<Namespace>, job: LoadJob) -> Result<Self> {
        check_running(&namespace, &namespace.live_view().await?.state, &job)?;
        Ok(Self {
            namespace,
            job,
            batches: Vec::new(),
            segments: Vec::new(),
        })
    }

    /// Adds the upserts of a batch, and uploads a segment whenever one is full.
    ///
    /// Errors: `InvalidRequest` for documents that do not fit the load's schema; `Unavailable`.
    #[boxed]
    pub async fn write(&mut self, batch: WriteBatch) -> Result<()> {
        let mut batches = vec![Arc::new(batch)];
        while let Some(batch) = batches.pop() {
            let namespace = &self.namespace;
            match growth::reserve(&namespace.shared, &namespace.name, &self.job.schema, &batch)
                .await
            {
                Err(error) if error.kind() == ErrorKind::TooLarge && batch.upserts().len() > 1 => {
                    let mut options = Arc::unwrap_or_clone(batch);
                    let mut first_half = options.take_upserts();
                    let second_half = first_half.split_off(first_half.len() / 2);
                    for half in [second_half, first_half] {
                        let mut batch = options.clone();
                        if let Some(upserts) = batch.upserts_mut() {
                            *upserts = half;
                        }
                        batches.push(Arc::new(batch));
                    }
                }
                memory => self.add(batch, memory?).await?,
            }
        }
        Ok(())
    }

    async fn add(&mut self, batch: Arc<WriteBatch>, memory: GrowthPermit) -> Result<()> {
        let (shared, schema) = (&self.namespace.shared, Arc::clone(&self.job.schema));
        let now = shared.clock.now();
        let bind_batch = move || {
            let _memory = memory;
            bind(&schema, &batch, now)
        };
        let bound_write = shared.compute.run(bind_batch).await??;
        if bound_write.schema_changed {
            return Err(undeclared_error(&self.job.schema, &bound_write.schema));
        }
        let batch = Batch::new(bound_write, None);
        let with_batch = || self.batches.iter().chain([&batch]);
        let bytes: u64 = with_batch().map(|batch| batch.logical_bytes).sum();
        let n_rows: usize = with_batch().map(|batch| batch.ids.len()).sum();
        if bytes > self.job.segment_bytes || n_rows as u64 > self.job.segment_rows {
            self.upload().await?;
        }
        self.batches.push(batch);
        Ok(())
    }

    /// Uploads the remaining rows, and returns all segments in the order of their rows. Errors: `Unavailable`.
    #[boxed]
    pub async fn finish(self) -> Result<Vec<Segment>> {
        let mut writer = self;
        writer.upload().await?;
        Ok(writer.segments)
    }

    async fn upload(&mut self) -> Result<()> {
        let batches = std::mem::take(&mut self.batches);
        if batches.iter().all(|batch| batch.ids.is_empty()) {
            return Ok(());
        }
        let (namespace, claim) = (&self.namespace, self.job.claim);
        let (schema, clusters) = (Arc::clone(&self.job.schema), self.sample_clusters().await);
        let stored_schema = schema.with_seq();
        let seal = move || {
            let draft = SegmentDraft::new(
                &last_rows(&batches)?,
                &schema,
                &clusters,
                &TwoThreadExecutor,
            )?;
            drop(batches);
            allocator::purge();
            // The position of the commit is unknown. That of the claim tells these versions from all others just as well.
            draft.seal(&stored_schema, claim)
        };
        let sealed_segment = namespace.shared.compute.run_background(seal).await??;
        let mut n_tried = 0;
        loop {
            let number = namespace.shared.entropy.next_u128() as u32;
            let upload = maintain::upload_segment(
                namespace,
                claim,
                number,
                sealed_segment.clone(),
                FailPoint::UploadFlush,
            );
            n_tried += 1;
            match upload.await {
                Err(error) if error.kind() == ErrorKind::Corrupted && n_tried < NUMBERS_MAX => {}
                segment => {
                    self.segments.push(segment?);
                    return Ok(());
                }
            }
        }
    }

    /// The centroids of the driver's sample. Without them a segment trains its own.
    async fn sample_clusters(&self) -> SharedClusters {
        let mut shared_clusters = SharedClusters::new();
        let Some(sample) = &self.job.sample else {
            return shared_clusters;
        };
        let reader = self.namespace.shared.reader(&Arc::new(sample.clone()));
        for (_, attribute) in self.job.schema.vectors() {
            if let Some(metric) = self.job.schema.index_metric(attribute.id)
                && let Ok(Some(clusters)) = reader.clusters(attribute.id, metric).await
            {
                shared_clusters.insert(attribute.id, clusters);
            }
        }
        shared_clusters
    }
}

fn undeclared_error(declared: &NamespaceSchema, needed: &NamespaceSchema) -> Error {
    let mut attributes = needed.attributes.iter();
    let subject = attributes
        .find(|(name, attribute)| declared.get(name) != Some(attribute))
        .map_or("a nested attribute".to_owned(), |(name, _)| {
            format!("attribute `{name}`")
        });
    Error::invalid(format!(
        "{subject} has no value in the first rows of the load, which fix its schema: declare it (`schema`)"
    ))
}

/// Builds an index of each vector attribute over some segments of a load, and returns them with it.
///
/// Errors: `Conflict` if the load has ended; `Unavailable`; `Corrupted`.
pub(crate) async fn index_segments(
    namespace: &Arc<Namespace>,
    job: &LoadJob,
    mut segments: Vec<Segment>,
) -> Result<Vec<Segment>> {
    check_running(namespace, &namespace.live_view().await?.state, job)?;
    let n_rows: u64 = segments.iter().map(|segment| segment.rows).sum();
    if n_rows >= namespace.shared.options.vector_index.min_rows.max(1) {
        for (_, attribute) in job.schema.vectors() {
            if job.schema.index_metric(attribute.id).is_some() {
                maintain::index_unpublished(namespace, job, attribute.id, &mut segments).await?;
            }
        }
    }
    Ok(segments)
}

/// Takes one step towards the indexes of all segments of a load. Errors: as `index_segments`.
pub(crate) async fn advance_indexes(
    namespace: &Arc<Namespace>,
    job: &LoadJob,
    indexing: LoadIndexing,
) -> Result<LoadIndexing> {
    check_running(namespace, &namespace.live_view().await?.state, job)?;
    maintain::advance_unpublished(namespace, job, indexing).await
}

/// Runs a task of such a step. Errors: as `index_segments`.
pub(crate) async fn run_index_task(
    namespace: &Arc<Namespace>,
    job: &LoadJob,
    task: &TreeTask,
) -> Result<TaskOutput> {
    check_running(namespace, &namespace.live_view().await?.state, job)?;
    maintain::run_shared_task(namespace, task).await
}
