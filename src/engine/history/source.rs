//! The source of a copy or backup, and verified transfers of its files.
//!
//! A source is not pinned: history retention keeps its files for a while, and if one is collected all the same, the transfer
//! begins again from a newer checkpoint, with the files that it has.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future;
use futures::stream::{self, StreamExt};

use super::check_running;
use crate::boxed;
use crate::catalog::name::{self, NameBinding};
use crate::error::{Error, Fact, Result};
use crate::format::segment::object_ref;
use crate::format::{corrupt, deletions, path};
use crate::lsm::entry::KeyedRequest;
use crate::lsm::state::Lifecycle;
use crate::lsm::{BitmapLocation, Checkpoint, Deletions, SegmentId};
use crate::maintain;
use crate::maintain::erasure::{VectorIndexes, rewrite_before_checkpoint};
use crate::namespace::{
    EngineOptions, Namespace, NodeState, View, World, is_missing, not_found, open_log,
};
use crate::segment::missing;
use crate::store::{Bucket, Ownership, create_once, read_verified};
use crate::telemetry::Metrics;
use crate::types::{NamespaceId, NamespaceName, ObjectRef, limits};

/// Limits on the files in flight. A larger file travels alone.
const FILES_IN_FLIGHT_MAX: usize = 16;
const BYTES_IN_FLIGHT_MAX: u64 = 128 << 20;
/// Checkpoints tried when the source keeps replacing its files.
const CAPTURE_ATTEMPTS_MAX: usize = 8;

/// A holder of documents to copy.
#[derive(Debug)]
pub(crate) enum Source {
    /// A namespace of this engine.
    Own(Arc<Namespace>),
    /// A namespace in another bucket, which is only read.
    Remote(Arc<dyn Bucket>, NamespaceName),
    /// An earlier state of a namespace of this engine.
    Past(Arc<Namespace>, Arc<View>),
    /// A backup, and the name of its namespace.
    Backup(Capture, NamespaceName),
}

/// A checkpoint without vector indexes, and the means to read its files.
#[derive(Debug, Clone)]
pub(crate) struct Capture {
    pub(super) namespace: NamespaceId,
    pub(super) checkpoint: Checkpoint,
    /// The receipts of the writes in the checkpoint. A backup keeps none.
    pub(super) receipts: Vec<KeyedRequest>,
    pub(super) bucket: Arc<dyn Bucket>,
    /// The files that hold an unflushed tail and exist only in memory.
    pub(super) files_in_memory: BTreeMap<String, Bytes>,
}

/// The identity of a file's contents.
pub(super) type ContentId = (u128, u64);

pub(super) fn content_id(file: &ObjectRef) -> ContentId {
    (file.hash, file.bytes)
}

impl Source {
    /// The incarnation whose lineage `target` joins by receiving these documents: that of a backup under its own name.
    pub(super) fn origin_for(&self, target: &NamespaceName) -> Option<NamespaceId> {
        match self {
            Self::Backup(capture, name) if name == target => Some(capture.namespace),
            _ => None,
        }
    }

    /// Takes a checkpoint of all writes acknowledged before this call. Errors: `NotFound`, `Unavailable`, `Corrupted`.
    #[boxed]
    pub(super) async fn capture(&self, shared: &NodeState) -> Result<Capture> {
        match self {
            Self::Own(namespace) => {
                rewrite_before_checkpoint(namespace, VectorIndexes::Omitted).await?;
                let (checkpoint, state) = maintain::checkpoint(namespace).await?;
                Ok(Capture {
                    namespace: namespace.id(),
                    receipts: state.receipts_through(checkpoint.seq),
                    checkpoint: checkpoint.without_vector_indexes(),
                    bucket: Arc::clone(&shared.bucket),
                    files_in_memory: BTreeMap::new(),
                })
            }
            Self::Remote(bucket, name) => capture_remote(shared, bucket, name).await,
            Self::Past(namespace, view) => capture_view(namespace, view, &shared.bucket).await,
            Self::Backup(capture, _) => Ok(capture.clone()),
        }
    }
}

/// The files that were missing in earlier attempts of a transfer.
#[derive(Debug, Default)]
pub(super) struct TransferRestarts(Vec<String>);

impl TransferRestarts {
    /// Allows another attempt if `error` reports a file that may have been replaced. One that is missing twice is lost.
    pub(super) fn allow_retry(&mut self, error: Error) -> Result<()> {
        let Some(key) = error
            .object()
            .filter(|_| is_missing(&error) && self.0.len() < CAPTURE_ATTEMPTS_MAX)
        else {
            return Err(error);
        };
        if self.0.iter().any(|missing_key| missing_key == key) {
            return Err(lost_file_error(key));
        }
        self.0.push(key.to_owned());
        Ok(())
    }
}

pub(super) fn lost_file_error(key: &str) -> Error {
    Error::corrupted(format!("object `{key}` is missing")).with_fact(Fact::Object(key.into()))
}

/// Reads a namespace of another bucket.
async fn capture_remote(
    local_node: &NodeState,
    bucket: &Arc<dyn Bucket>,
    name: &NamespaceName,
) -> Result<Capture> {
    let NameBinding::Live { id, record, .. } = name::resolve(&**bucket, name).await? else {
        return Err(not_found(name));
    };
    let world = World {
        bucket: Arc::clone(bucket),
        disk: None,
        clock: Arc::clone(&local_node.clock),
        entropy: Arc::clone(&local_node.entropy),
        compute: Arc::clone(&local_node.compute),
        metrics: Arc::new(Metrics::new()?),
    };
    let shared = Arc::new(NodeState::new(
        world,
        EngineOptions {
            cache_bytes: limits::CACHE_BYTES_MIN,
            ..local_node.options.clone()
        },
    ));
    let wal = shared.wal(id);
    let log = open_log(&shared, &wal, None).await?;
    let namespace = Namespace::new(shared, (name.clone(), record), wal, log, 0);
    let view = namespace.view();
    if view.state.life != Lifecycle::Live {
        return Err(not_found(name));
    }
    capture_view(&namespace, &view, bucket).await
}

/// Captures a view whose files are in `bucket`. Its tail is sealed in memory, as a flush would.
async fn capture_view(
    namespace: &Arc<Namespace>,
    view: &Arc<View>,
    bucket: &Arc<dyn Bucket>,
) -> Result<Capture> {
    let id = namespace.id();
    let (mut checkpoint, mut files_in_memory) = (
        Checkpoint::of(&view.state, view.seq.next()).without_vector_indexes(),
        BTreeMap::new(),
    );
    for (deletes, segment_number) in namespace
        .changed_segments(view, view.seq)
        .await?
        .into_iter()
        .zip(0..)
    {
        let bytes = Bytes::from(deletions::seal(&deletions::encode(&deletes.rows)));
        let file = object_ref(path::deletions(id, checkpoint.seq, segment_number), &bytes);
        files_in_memory.insert(file.path.clone(), bytes);
        for segment in checkpoint
            .segments
            .iter_mut()
            .filter(|segment| segment.id == deletes.segment)
        {
            Arc::make_mut(segment).deletions = Deletions {
                generation: deletes.base + 1,
                rows: deletes.rows.len(),
                bitmap: BitmapLocation::Stored(file.clone()),
            };
        }
    }
    let mut sealed_segments = maintain::seal_tail(namespace, view).zip(stream::iter(0..));
    while let Some((sealed_tail, n)) = sealed_segments.next().await {
        let sealed_tail = sealed_tail?;
        let segment = maintain::describe_segment(
            id,
            SegmentId {
                claim: checkpoint.seq,
                n,
            },
            &sealed_tail,
        );
        files_in_memory.extend([
            (segment.parquet.path.clone(), sealed_tail.parquet),
            (segment.index.path.clone(), sealed_tail.index),
        ]);
        checkpoint.segments.push(Arc::new(segment));
    }
    Ok(Capture {
        namespace: id,
        checkpoint,
        receipts: view.state.receipts_through(view.seq),
        bucket: Arc::clone(bucket),
        files_in_memory,
    })
}

/// Reads a file and verifies it against its reference. Errors: `Corrupted`; `Unavailable`, with code `object_missing` if so.
pub(super) async fn read_file(bucket: &dyn Bucket, file: &ObjectRef) -> Result<Bytes> {
    let describe = |file: &ObjectRef| format!("{} bytes with hash {:032x}", file.bytes, file.hash);
    let verify = |bytes: Bytes| match object_ref(file.path.clone(), &bytes) {
        actual if actual == *file => Ok(bytes),
        actual => Err(corrupt(
            &file.path,
            "content",
            describe(file),
            describe(&actual),
        )),
    };
    let read_result = read_verified(&file.path, || bucket.get(&file.path), verify).await?;
    read_result.found().ok_or_else(|| missing(&file.path))
}

/// Runs `action` on files, as many at a time as the memory budget allows. Adds those that succeed to `finished_files`.
pub(super) async fn for_each_file<'a, F>(
    shared: &NodeState,
    mut files: &'a [ObjectRef],
    finished_files: &mut Vec<ObjectRef>,
    action: impl Fn(&'a ObjectRef) -> F + Send,
) -> Result<()>
where
    F: Future<Output = Result<()>> + Send,
{
    while !files.is_empty() {
        check_running(shared)?;
        let mut bytes = 0_u64;
        let fitting_files = files.iter().take(FILES_IN_FLIGHT_MAX).take_while(|file| {
            bytes = bytes.saturating_add(file.bytes);
            bytes <= BYTES_IN_FLIGHT_MAX
        });
        let group;
        (group, files) = files.split_at(fitting_files.count().max(1));
        let _memory = shared
            .work_memory
            .bulk
            .reserve_clamped(group.iter().map(|file| file.bytes).sum())
            .await?;
        let outcomes = future::join_all(group.iter().map(&action)).await;
        finished_files.extend(
            group
                .iter()
                .zip(&outcomes)
                .filter(|(_, outcome)| outcome.is_ok())
                .map(|(file, _)| file.clone()),
        );
        outcomes.into_iter().collect::<Result<()>>()?;
    }
    Ok(())
}

/// The files that a destination has, and the copies that one checkpoint still needs there.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The key of each file that is complete in the destination.
    pub(super) present_keys: BTreeMap<ContentId, String>,
    /// The keys of the files to copy.
    planned_copies: BTreeMap<ContentId, String>,
    /// Files copied so far.
    pub(super) copied_files: Vec<ObjectRef>,
}

impl Transfer {
    /// Returns a checkpoint as it will be in the destination. `new_key` names each file that is not present.
    pub(super) fn plan(
        &mut self,
        checkpoint: &Checkpoint,
        mut new_key: impl FnMut(&ObjectRef) -> String,
    ) -> Checkpoint {
        self.planned_copies.clear();
        checkpoint.relocated(|file| match self.present_keys.get(&content_id(file)) {
            Some(key) => key.clone(),
            None => self
                .planned_copies
                .entry(content_id(file))
                .or_insert_with(|| new_key(file))
                .clone(),
        })
    }

    /// Copies the planned files; with `verify_copy`, each is then verified in the destination.
    pub(super) async fn run(
        &mut self,
        shared: &NodeState,
        source_capture: &Capture,
        target_bucket: &dyn Bucket,
        verify_copy: bool,
    ) -> Result<()> {
        let mut keys = std::mem::take(&mut self.planned_copies);
        let planned_keys = keys.clone();
        let files: Vec<ObjectRef> = source_capture
            .checkpoint
            .objects()
            .filter(|file| keys.remove(&content_id(file)).is_some())
            .cloned()
            .collect();
        let (mut copied_files, planned_keys) = (Vec::new(), &planned_keys);
        let copy = |file| {
            copy_file(
                source_capture,
                file,
                target_bucket,
                &planned_keys[&content_id(file)],
                verify_copy,
            )
        };
        let outcome = for_each_file(shared, &files, &mut copied_files, copy).await;
        self.present_keys.extend(
            copied_files
                .iter()
                .map(|file| (content_id(file), planned_keys[&content_id(file)].clone())),
        );
        shared
            .metrics
            .history
            .copied_bytes_total
            .inc_by(copied_files.iter().map(|file| file.bytes).sum());
        self.copied_files.extend(copied_files);
        outcome
    }

    /// The bytes copied so far.
    pub(super) fn copied_bytes(&self) -> u64 {
        self.copied_files.iter().map(|file| file.bytes).sum()
    }
}

async fn copy_file(
    source_capture: &Capture,
    file: &ObjectRef,
    target_bucket: &dyn Bucket,
    key: &str,
    verify_copy: bool,
) -> Result<()> {
    let bytes = match source_capture.files_in_memory.get(&file.path) {
        Some(bytes) => bytes.clone(),
        None => read_file(&*source_capture.bucket, file).await?,
    };
    if let Ownership::Other(_) = create_once(target_bucket, key, bytes).await? {
        return Err(Error::corrupted(format!(
            "object `{key}` already exists: expected this copy to be its only writer"
        )));
    }
    if verify_copy {
        let copy = ObjectRef {
            path: key.to_owned(),
            ..file.clone()
        };
        read_file(target_bucket, &copy).await.map_err(|error| {
            if is_missing(&error) {
                lost_file_error(key)
            } else {
                error
            }
        })?;
    }
    Ok(())
}
