//! Calls for the steps of a distributed load. The driver declares, begins and commits; workers on any node write and index.

use std::sync::Arc;

use super::SegmentWriter;
use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::Result;
use crate::lsm::tree_build::{LoadIndexing, TaskOutput, TreeTask};
use crate::lsm::{LoadJob, Segment};
use crate::namespace::NodeState;
use crate::types::NamespaceName;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::write::growth;

/// The loads that several workers write.
#[derive(Debug, Clone, ThreadSafe)]
pub struct DistributedLoads {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
}

impl DistributedLoads {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
        }
    }

    /// Gives a namespace the schema that a write of `sample` would, and creates it if needed. Stores no document.
    ///
    /// Errors: as `Engine::write`.
    #[boxed]
    pub async fn declare(&self, name: &NamespaceName, sample: WriteBatch) -> Result<()> {
        let namespace = self.catalog.find(name).await?;
        let schema = namespace.as_ref().map_or_else(Arc::default, |namespace| {
            Arc::clone(&namespace.view().schema)
        });
        // The sample is only bound, so its columns exist once.
        let _memory = self
            .shared
            .work_memory
            .growth
            .reserve(name, growth::added_bytes(&schema, &sample))
            .await?;
        if namespace.is_none() {
            // An invalid sample creates nothing.
            super::bind_sample(&self.shared, name, &schema, &sample)?;
            self.catalog.find_or_create(name).await?;
        }
        let sample = Arc::new(sample);
        let declare = |namespace| {
            let sample = Arc::clone(&sample);
            async move { super::declare(&namespace, &sample).await }
        };
        self.catalog.with_namespace(name, declare).await
    }

    /// Begins a load of documents with the namespace's present schema. Errors: `NotFound`; as `Engine::write`.
    #[boxed]
    pub async fn begin(&self, name: &NamespaceName) -> Result<LoadJob> {
        self.catalog
            .with_namespace(
                name,
                |namespace| async move { super::begin(&namespace).await },
            )
            .await
    }

    /// Opens a writer of segments for a load. Errors: `NotFound`; `Conflict` if the load has ended; `Unavailable`.
    #[boxed]
    pub async fn segment_writer(
        &self,
        name: &NamespaceName,
        job: &LoadJob,
    ) -> Result<SegmentWriter> {
        SegmentWriter::new(self.catalog.open_live(name).await?, job.clone()).await
    }

    /// Builds the vector indexes of some segments of a load, with up to `index_rows` rows. Returns the segments that list them.
    ///
    /// Errors: as [`segment_writer`](Self::segment_writer). Cancel safe.
    #[boxed]
    pub async fn index(
        &self,
        name: &NamespaceName,
        job: &LoadJob,
        segments: Vec<Segment>,
    ) -> Result<Vec<Segment>> {
        super::index_segments(&self.catalog.open_live(name).await?, job, segments).await
    }

    /// Takes one step towards the vector indexes of a load with more than `index_rows` rows. Begin with its segments alone; then run
    /// the tasks of the result, and pass it back with their outputs, until it has no tasks.
    ///
    /// Errors: as [`segment_writer`](Self::segment_writer). Cancel safe, but a step cannot be repeated once it has succeeded.
    #[boxed]
    pub async fn advance_index(
        &self,
        name: &NamespaceName,
        job: &LoadJob,
        indexing: LoadIndexing,
    ) -> Result<LoadIndexing> {
        super::advance_indexes(&self.catalog.open_live(name).await?, job, indexing).await
    }

    /// Runs a task of such a step, on any node. Errors: as [`segment_writer`](Self::segment_writer). Cancel safe.
    #[boxed]
    pub async fn run_index_task(
        &self,
        name: &NamespaceName,
        job: &LoadJob,
        task: &TreeTask,
    ) -> Result<TaskOutput> {
        super::run_index_task(&self.catalog.open_live(name).await?, job, task).await
    }

    /// Publishes the segments of a load in one commit, as an upsert of their rows in order. Repeating it is safe.
    ///
    /// Errors: `Conflict` if the load has ended; as `Engine::write`. Cancel safe: the commit may still happen.
    #[boxed]
    pub async fn commit(
        &self,
        name: &NamespaceName,
        job: &LoadJob,
        segments: Vec<Segment>,
    ) -> Result<WriteOutcome> {
        let commit = |namespace| {
            let (job, segments) = (job.clone(), segments.clone());
            async move { super::commit_load(&namespace, &job, segments).await }
        };
        self.catalog.with_namespace(name, commit).await
    }

    /// Ends a load that is not committed, so that its files are collected. After a failure, the claim expires instead.
    #[boxed]
    pub async fn abort(&self, name: &NamespaceName, job: &LoadJob) -> Result<()> {
        let abort = |namespace| {
            let job = job.clone();
            async move {
                super::abort(&namespace, &job).await;
                Ok(())
            }
        };
        self.catalog.with_namespace(name, abort).await
    }
}
