//! The files that a tree's build passes between its tasks. No state refers to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};

use crate::error::{Error, Result};
use crate::format::frame::corrupt;
use crate::format::vector_index::in_object;
use crate::lsm::tree_build::{BuildInput, Records};
use crate::maintain::delete::delete_objects;
use crate::maintain::vector_index::files::IndexFiles;
use crate::namespace::Namespace;
use crate::segment::missing;
use crate::store::read_verified;
use crate::types::lock::Mutex;
use crate::types::{ObjectRef, WalSeq};
use crate::vector::leaves::{Group, TreePlan, decode_partition};

/// The most reads of records, or deletes, in flight.
const REQUEST_CONCURRENCY: usize = 16;
/// The reads in flight take at most the memory of a build divided by this.
const READS_DIVISOR: u64 = 8;

/// The place of the working files of one build.
pub(in crate::maintain::vector_index) struct Workspace<'a> {
    pub(super) namespace: &'a Namespace,
    claim: WalSeq,
    /// The files of a small build, which one server runs alone. That spares about thirty requests.
    memory: Option<Mutex<BTreeMap<String, Bytes>>>,
}

impl<'a> Workspace<'a> {
    /// A workspace that other servers can read.
    pub(in crate::maintain::vector_index) fn in_bucket(
        namespace: &'a Namespace,
        claim: WalSeq,
    ) -> Self {
        Self {
            namespace,
            claim,
            memory: None,
        }
    }

    pub(super) fn in_memory(namespace: &'a Namespace, claim: WalSeq) -> Self {
        Self {
            memory: Some(Mutex::new(BTreeMap::new())),
            ..Self::in_bucket(namespace, claim)
        }
    }

    /// Whether other servers can run its tasks.
    pub(super) fn is_shared(&self) -> bool {
        self.memory.is_none()
    }

    /// The means to upload files of the index itself.
    pub(super) fn index_files(&self) -> IndexFiles<'a> {
        IndexFiles::beside_others(self.namespace, self.claim)
    }

    /// Stores a working file.
    pub(super) async fn put(&self, bytes: Vec<u8>) -> Result<ObjectRef> {
        let Some(memory) = &self.memory else {
            return self.index_files().upload(bytes).await;
        };
        let (file, bytes) = self.index_files().name(bytes).await?;
        memory.lock().insert(file.path.clone(), bytes);
        Ok(file)
    }

    pub(super) async fn put_input(&self, input: &BuildInput) -> Result<ObjectRef> {
        let bytes = serde_json::to_vec(input).map_err(|error| {
            Error::internal("cannot encode the input of a build").with_source(error)
        });
        self.put(bytes?).await
    }

    fn held_file(&self, key: &str) -> Option<Bytes> {
        self.memory.as_ref()?.lock().get(key).cloned()
    }

    /// Reads a whole file, also one of an index. Errors: `Corrupted` naming it; `Unavailable`.
    async fn read_bytes(&self, file: &ObjectRef) -> Result<Bytes> {
        match self.held_file(&file.path) {
            Some(bytes) => Ok(bytes),
            None => self.namespace.shared.index_storage().read_file(file).await,
        }
    }

    /// Like [`Self::read_bytes`], and decodes the file in the background.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        file: &ObjectRef,
        decode: impl FnOnce(&[u8]) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let shared = &self.namespace.shared;
        let bytes = self.read_bytes(file).await?;
        let decoded = shared
            .compute
            .run_background(move || decode(&bytes))
            .await?;
        decoded.map_err(|error| in_object(error, &file.path))
    }

    pub(super) async fn read_plan(
        &self,
        input: &BuildInput,
        file: &ObjectRef,
    ) -> Result<Arc<TreePlan>> {
        let metric = input.metric;
        let dims = input.dims;
        let decode = move |bytes: &[u8]| TreePlan::from_bytes(metric, dims, bytes).map(Arc::new);
        self.read(file, decode).await
    }

    /// Reads the centroids in the file of a partition.
    pub(super) async fn read_groups(
        &self,
        plan: &Arc<TreePlan>,
        file: &ObjectRef,
    ) -> Result<Vec<Group>> {
        let plan = Arc::clone(plan);
        let decode = move |bytes: &[u8]| decode_partition(plan.space(), bytes);
        self.read(file, decode).await
    }

    /// Reads records, in order. Errors: `Corrupted` naming their file; `Unavailable`.
    pub(super) fn read_records<'r>(
        &'r self,
        all_records: &'r [Records],
    ) -> BoxStream<'r, Result<Bytes>> {
        let read = move |position: usize| async move {
            let Records {
                path,
                range,
                checksum,
            } = &all_records[position];
            if let Some(bytes) = self.held_file(path) {
                return Ok(bytes.slice(range.start as usize..range.end as usize));
            }
            let verify = |bytes: Bytes| match crc32c::crc32c(&bytes) {
                found if found == *checksum => Ok(bytes),
                found => Err(corrupt(path, "crc32c of records", checksum, found)),
            };
            let fetch = || self.namespace.shared.bucket.get_range(path, range.clone());
            let outcome = read_verified(path, fetch, verify).await?;
            outcome.found().ok_or_else(|| missing(path))
        };
        let sizes = all_records.iter().map(Records::bytes);
        let read_bytes = self.namespace.shared.options.vector_index.build_bytes / READS_DIVISOR;
        let n_reads = read_bytes / sizes.max().unwrap_or(0).max(1);
        stream::iter(0..all_records.len())
            .map(read)
            .buffered((n_reads as usize).clamp(1, REQUEST_CONCURRENCY))
            .boxed()
    }

    /// Deletes files that no further task needs. What a failure leaves is collected with the claim's other garbage.
    pub(super) async fn delete(&self, mut keys: Vec<String>) {
        if let Some(memory) = &self.memory {
            return memory.lock().retain(|key, _| !keys.contains(key));
        }
        keys.sort_unstable();
        keys.dedup();
        let namespace = self.namespace;
        if let Err(error) = delete_objects(&namespace.shared, keys).await {
            tracing::debug!(namespace = %namespace.name, error = error.chain(), "failed to delete the working files of a build");
        }
    }
}

/// Reads the input of a task that another server has planned. Errors: `Corrupted` naming the file; `Unavailable`.
pub(super) async fn read_input(namespace: &Namespace, file: &ObjectRef) -> Result<BuildInput> {
    let shared = &namespace.shared;
    let bytes = shared.index_storage().read_file(file).await?;
    let decode = move || serde_json::from_slice(&bytes);
    let input = shared.compute.run_background(decode).await?;
    input.map_err(|error| {
        Error::unavailable("cannot decode the input of a build").with_source(error)
    })
}
