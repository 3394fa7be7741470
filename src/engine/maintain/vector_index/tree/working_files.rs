//! The files that a tree's build passes between its tasks. No state refers to them.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};

use crate::error::{Error, Result};
use crate::format::frame::corrupt;
use crate::format::vector_index::in_object;
use crate::lsm::tree_build::{BuildInput, Records};
use crate::maintain::delete::delete_objects;
use crate::namespace::Namespace;
use crate::segment::missing;
use crate::store::read_verified;
use crate::types::ObjectRef;
use crate::vector::leaves::{Group, TreePlan, decode_partition};

/// Reads of records, and deletes, in flight.
const READ_CONCURRENCY: usize = 4;
const DELETE_CONCURRENCY: usize = 16;

pub(super) fn encode_input(input: &BuildInput) -> Result<Vec<u8>> {
    serde_json::to_vec(input)
        .map_err(|error| Error::internal("cannot encode the input of a build").with_source(error))
}

/// Reads a whole file and decodes it in the background. Errors: `Corrupted` naming it; `Unavailable`.
pub(super) async fn read<T: Send + 'static>(
    namespace: &Namespace,
    file: &ObjectRef,
    decode: impl FnOnce(&[u8]) -> Result<T> + Send + 'static,
) -> Result<T> {
    let bytes = namespace.shared.index_storage().read_file(file).await?;
    let decoded = namespace
        .shared
        .compute
        .run_background(move || decode(&bytes))
        .await?;
    decoded.map_err(|error| in_object(error, &file.path))
}

pub(super) async fn read_input(namespace: &Namespace, file: &ObjectRef) -> Result<BuildInput> {
    let decode = |bytes: &[u8]| {
        serde_json::from_slice(bytes).map_err(|error| {
            Error::unavailable("cannot decode the input of a build").with_source(error)
        })
    };
    read(namespace, file, decode).await
}

pub(super) async fn read_plan(
    namespace: &Namespace,
    input: &BuildInput,
    file: &ObjectRef,
) -> Result<Arc<TreePlan>> {
    let (metric, dims) = (input.metric, input.dims);
    read(namespace, file, move |bytes| {
        TreePlan::from_bytes(metric, dims, bytes).map(Arc::new)
    })
    .await
}

/// Reads the centroids in some files, in order.
pub(super) async fn read_groups(
    namespace: &Namespace,
    plan: &Arc<TreePlan>,
    files: &[ObjectRef],
) -> Result<Vec<Group>> {
    let mut groups = Vec::new();
    for file in files {
        let plan = Arc::clone(plan);
        groups.extend(
            read(namespace, file, move |bytes| {
                decode_partition(plan.space(), bytes)
            })
            .await?,
        );
    }
    Ok(groups)
}

/// Reads records, in order. Errors: `Corrupted` naming their file; `Unavailable`.
pub(super) fn read_records<'a>(
    namespace: &'a Namespace,
    all_records: &'a [Records],
) -> BoxStream<'a, Result<Bytes>> {
    let read = move |position: usize| async move {
        let Records {
            path,
            range,
            checksum,
        } = &all_records[position];
        let verify = |bytes: Bytes| match crc32c::crc32c(&bytes) {
            found if found == *checksum => Ok(bytes),
            found => Err(corrupt(path, "crc32c of records", checksum, found)),
        };
        let outcome = read_verified(
            path,
            || namespace.shared.bucket.get_range(path, range.clone()),
            verify,
        )
        .await?;
        outcome.found().ok_or_else(|| missing(path))
    };
    stream::iter(0..all_records.len())
        .map(read)
        .buffered(READ_CONCURRENCY)
        .boxed()
}

/// Deletes files that no further task needs. What a failure leaves is collected with the claim's other garbage.
pub(super) async fn delete(namespace: &Namespace, mut keys: Vec<String>) {
    keys.sort_unstable();
    keys.dedup();
    if let Err(error) = delete_objects(&*namespace.shared.bucket, keys, DELETE_CONCURRENCY).await {
        tracing::debug!(namespace = %namespace.name, error = error.chain(), "failed to delete the working files of a build");
    }
}
