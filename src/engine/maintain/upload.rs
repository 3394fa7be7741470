//! Uploads that precede the commit of a flush, merge or index build, keyed by the claim's unique seq.

use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use futures::TryFutureExt;
use futures::future;
use futures::stream::{self, BoxStream, StreamExt};
use roaring::RoaringBitmap;

use super::clusters::clusters_to_share;
use crate::error::{Error, Result};
use crate::format::segment::{self as codec, SealedSegment};
use crate::format::{deletions, path};
use crate::lsm::{BitmapLocation, DeletionUpdate, Deletions, Segment, SegmentId};
use crate::namespace::{Namespace, SEARCHED_WITHIN_MS, SegmentDeletes, View};
use crate::rows;
use crate::runtime::{FailPoint, JobClaim, failpoint};
use crate::segment::{SegmentFile, TwoThreadExecutor};
use crate::store::{Ownership, StoreKind, create_once};
use crate::types::limits::FILE_BLOCK_BYTES;
use crate::types::{NamespaceId, ObjectRef, WalSeq};

/// The memory that sealing takes beside the rows, as a multiple of them: a sorted copy, and the files.
pub(crate) const SEAL_MEMORY_FACTOR: u64 = 2;

/// A new segment that evicts other blocks may have this fraction of what one scan may cache.
const SCAN_SHARE_DIVISOR: u64 = 2;

/// Bytes that are verified and copied into the cache between two yields: whole blocks.
const COPY_STEP_BYTES: usize = 16 * FILE_BLOCK_BYTES as usize;

/// Seals the live rows of a view's tail, one segment at a time.
///
/// A segment has a column for every attribute. So rows from before a wide attribute was added grow, and become several segments.
pub(crate) fn seal_tail<'a>(
    namespace: &'a Namespace,
    view: &'a Arc<View>,
) -> BoxStream<'a, Result<SealedSegment>> {
    let row_width = view.schema.row_width().max(1);
    let target_rows = namespace.compaction_policy(&view.state).target_rows;
    let max_rows = target_rows.max(view.tail.memory_bytes / row_width);
    let parts = async move {
        let tail = Arc::clone(view);
        let visible_rows = move || tail.tail.visible();
        let batches = namespace
            .shared
            .compute
            .run_background(visible_rows)
            .await??;
        let parts = rows::split_batches(batches, usize::try_from(max_rows).unwrap_or(usize::MAX));
        Ok::<_, Error>(stream::iter(parts).then(move |batches| seal_rows(namespace, view, batches)))
    };
    parts.try_flatten_stream().boxed()
}

async fn seal_rows(
    namespace: &Namespace,
    view: &View,
    batches: Vec<RecordBatch>,
) -> Result<SealedSegment> {
    let n_rows: u64 = batches.iter().map(|batch| batch.num_rows() as u64).sum();
    let shared = clusters_to_share(namespace, view, n_rows).await;
    let schema = view.schema.with_seq();
    let row_bytes = view.tail.memory_bytes.max(n_rows * schema.row_width());
    let work = move || {
        let _memory = JobClaim::at_once(SEAL_MEMORY_FACTOR * row_bytes);
        codec::seal_with_clusters(&batches, &schema, &shared, &TwoThreadExecutor)
    };
    namespace.shared.compute.run_background(work).await?
}

/// Uploads a segment; `point` encloses the index file.
pub(crate) async fn upload_segment(
    namespace: &Namespace,
    claim: WalSeq,
    segment_number: u32,
    sealed_segment: SealedSegment,
    point: FailPoint,
) -> Result<Segment> {
    let segment = describe_segment(
        namespace.id(),
        SegmentId {
            claim,
            n: segment_number,
        },
        &sealed_segment,
    );
    let documents_upload = put_new(namespace, &segment.parquet.path, sealed_segment.parquet);
    let index_upload = async {
        let upload_failpoint = failpoint::reach(point);
        if upload_failpoint.before().await.is_some() {
            return Err(Error::unavailable("failpoint of an upload"));
        }
        put_new(namespace, &segment.index.path, sealed_segment.index).await?;
        match upload_failpoint.after().await {
            Some(_) => Err(Error::outcome_unknown("failpoint of an upload")),
            None => Ok(()),
        }
    };
    future::try_join(documents_upload, index_upload).await?;
    Ok(segment)
}

/// Like [`upload_segment`], for a segment that replaces rows which queries may have in memory. Caches it while the namespace is
/// being searched on a remote store: the next queries would otherwise read it back in thousands of small requests.
///
/// `began_ms` is the monotonic time at which the job began. Its rows may have been erased if the caches were emptied since.
pub(super) async fn upload_and_cache_segment(
    namespace: &Namespace,
    claim: WalSeq,
    segment_number: u32,
    sealed_segment: SealedSegment,
    point: FailPoint,
    began_ms: u64,
) -> Result<Segment> {
    let files = [
        (SegmentFile::Index, sealed_segment.index.clone()),
        (SegmentFile::Documents, sealed_segment.parquet.clone()),
    ];
    let segment = upload_segment(namespace, claim, segment_number, sealed_segment, point).await?;
    if is_worth_caching(namespace, &segment)
        && !namespace.shared.has_cleared_since(began_ms)
        && let Err(error) = cache_segment(namespace, &segment, files, began_ms).await
    {
        let error = error.chain();
        tracing::debug!(namespace = %namespace.name, error, "new segment is not cached");
    }
    Ok(segment)
}

/// Copies the files into the cache in steps, and stops once the caches have been emptied.
async fn cache_segment(
    namespace: &Namespace,
    segment: &Segment,
    files: [(SegmentFile, Bytes); 2],
    began_ms: u64,
) -> Result<()> {
    let shared = &namespace.shared;
    let reader = shared.reader(&Arc::new(segment.clone()));
    for (file, contents) in files {
        // Reads the footer, so it must not hold the lock.
        let cached_file = reader.cached_file(file).await?;
        for start in (0..contents.len()).step_by(COPY_STEP_BYTES) {
            let Some(clearing_lock) = shared.lock_unless_cleared_since(began_ms).await else {
                return Ok(());
            };
            let part = contents.slice(start..contents.len().min(start + COPY_STEP_BYTES));
            let cache = &shared.cache;
            cache.take_written_blocks(&cached_file, start as u64, &part);
            drop(clearing_lock);
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

fn is_worth_caching(namespace: &Namespace, segment: &Segment) -> bool {
    let shared = &namespace.shared;
    let since_ms = shared
        .clock
        .monotonic_ms()
        .saturating_sub(SEARCHED_WITHIN_MS);
    let room_bytes =
        (shared.cache.scan_bytes() / SCAN_SHARE_DIVISOR).max(shared.cache.unused_bytes());
    shared.bucket.kind() == StoreKind::Http
        && segment.index.bytes + segment.parquet.bytes <= room_bytes
        && !namespace.searches.since(since_ms).is_empty()
}

/// Describes a sealed segment under the keys that `id` gives it.
pub(crate) fn describe_segment(
    namespace: NamespaceId,
    id: SegmentId,
    sealed_segment: &SealedSegment,
) -> Segment {
    let reference = |path, file: &Bytes, hash| ObjectRef {
        path,
        bytes: file.len() as u64,
        hash,
    };
    Segment {
        id,
        parquet: reference(
            path::segment_parquet(namespace, id.claim, id.n),
            &sealed_segment.parquet,
            sealed_segment.hashes[0],
        ),
        index: reference(
            path::segment_index(namespace, id.claim, id.n),
            &sealed_segment.index,
            sealed_segment.hashes[1],
        ),
        footer: sealed_segment.footer,
        rows: sealed_segment.rows,
        logical_bytes: sealed_segment.logical_bytes,
        stats: sealed_segment.stats.clone(),
        unindexed: sealed_segment.unindexed.clone(),
        texts: Some(sealed_segment.texts.clone()),
        tenant: sealed_segment.tenant,
        deletions: Deletions::default(),
        vector_indexes: Vec::new(),
    }
}

pub(crate) async fn store_deletions(
    namespace: &Namespace,
    claim: WalSeq,
    attempt: u32,
    segment_deletes: SegmentDeletes,
) -> Result<DeletionUpdate> {
    let bitmap = store_bitmap(namespace, claim, attempt, &segment_deletes.rows).await?;
    Ok(DeletionUpdate {
        segment: segment_deletes.segment,
        base: segment_deletes.base,
        rows: segment_deletes.rows.len(),
        bitmap,
    })
}

/// Inlines a small bitmap in the log, or uploads a large one under `claim` and `attempt`.
pub(crate) async fn store_bitmap(
    namespace: &Namespace,
    claim: WalSeq,
    attempt: u32,
    rows: &RoaringBitmap,
) -> Result<BitmapLocation> {
    let bitmap = deletions::encode(rows);
    if bitmap.len() <= deletions::INLINE_BYTES_MAX {
        return Ok(BitmapLocation::Inline(deletions::to_text(&bitmap)));
    }
    let key = path::deletions(namespace.id(), claim, attempt);
    let object = Bytes::from(deletions::seal(&bitmap));
    let reference: ObjectRef = codec::object_ref(key.clone(), &object);
    put_new(namespace, &key, object).await?;
    Ok(BitmapLocation::Stored(reference))
}

/// Uploads an object that only this claim may write.
pub(super) async fn put_new(namespace: &Namespace, key: &str, bytes: Bytes) -> Result<()> {
    let create_outcome = create_once(&*namespace.shared.bucket, key, bytes).await?;
    match create_outcome {
        Ownership::Ours => Ok(()),
        Ownership::Other(_) => Err(Error::corrupted(format!(
            "object `{key}` already exists: expected its claim to be the only writer"
        ))),
    }
}
