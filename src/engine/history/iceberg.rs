//! A namespace as an Iceberg table: finds the states to show, and stores their metadata.
//!
//! Each snapshot rests on a manifest, whose retention keeps the segments and the metadata alike. So handing one out commits
//! nothing, and a namespace that nobody reads this way pays nothing. Reasons: `docs/decisions/0022-iceberg-snapshots-rest-on-manifests.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};
use roaring::RoaringBitmap;
use serde_json::Value;

use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::filter::RowMask;
use crate::format::iceberg::{self, Contents, File, Float16Columns, Snapshot, Table};
use crate::format::path;
use crate::format::segment::{Footer, ICEBERG_LEVEL};
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::lsm::{self, Checkpoint, SegmentId, State};
use crate::maintain::{self, CompactionReport};
use crate::namespace::{GrowthPermit, Log, Namespace, View, with_segment_context};
use crate::segment::SegmentReader;
use crate::store::StoreKind;
use crate::types::{NamespaceSchema, WalSeq};

/// Attempts when flushes and merges keep overtaking the state.
const ATTEMPTS_MAX: u32 = 8;
/// Concurrent reads or writes.
const CONCURRENCY: usize = 8;
/// The memory of one column of one tag as JSON, with its copies in the metadata and the response, bytes.
const COLUMN_BYTES: u64 = 4 << 10;

/// The treatment of unsigned integers from 2^63, which Iceberg has no type for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnsignedValues {
    /// A table that has one is refused.
    Exact,
    /// Such values show as the negative number with the same bits.
    Wrapped,
}

/// The treatment of values that Iceberg has no type for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IcebergOptions {
    /// The treatment of unsigned integers from 2^63.
    pub unsigned: UnsignedValues,
    /// The treatment of attributes with 16-bit floats.
    pub float16: Float16Columns,
}

impl From<UnsignedValues> for IcebergOptions {
    fn from(unsigned: UnsignedValues) -> Self {
        Self {
            unsigned,
            float16: Float16Columns::Omitted,
        }
    }
}

/// The stored metadata of a table.
#[derive(Debug, Clone)]
pub struct IcebergTable {
    /// The URL of its file.
    pub location: String,
    /// The contents of that file.
    pub metadata: Value,
}

/// Describes all writes acknowledged before this call as a table, flushing them if needed.
///
/// Errors: `InvalidRequest` for a table that readers would misread; as a flush. Cancel safe when run on its own task.
#[boxed]
pub(crate) async fn load_table(
    namespace: &Arc<Namespace>,
    options: IcebergOptions,
) -> Result<IcebergTable> {
    let bucket = &namespace.shared.bucket;
    if bucket.kind() == StoreKind::Memory {
        return Err(Error::invalid(
            "other programs cannot read a store in memory: use a directory or a bucket",
        ));
    }
    let (checkpoint, state) = retained_checkpoint(namespace).await?;
    let view = flushed_view(namespace, &state, checkpoint.seq);
    let mut table = Table {
        current: store_snapshot(namespace, &view, state.seq, options).await?,
        tags: Vec::new(),
        omitted_tags: Vec::new(),
    };
    let named_snapshots = state
        .snapshots
        .iter()
        .filter(|(name, _)| *name != MERGE_BASE && !is_merge_head(name));
    let schema = &state.schema;
    let mut tags = Vec::new();
    for (name, snapshot) in named_snapshots {
        tags.push(async move {
            (
                name.clone(),
                store_tag(namespace, name, *snapshot, schema, options).await,
            )
        });
    }
    let mut tags = stream::iter(tags).buffered(CONCURRENCY);
    let mut permits = Vec::new();
    while let Some((name, tag)) = tags.next().await {
        match tag {
            Ok((snapshot, memory)) => {
                table.tags.push((name, snapshot));
                permits.push(memory);
            }
            // Deleted meanwhile.
            Err(error) if error.code() == Code::StateNotRetained => {}
            Err(error) if error.code() == Code::SegmentsOutdated => {
                table
                    .omitted_tags
                    .push((name, "it has segments in an older format".to_owned()));
            }
            Err(error) if error.kind() == ErrorKind::InvalidRequest => {
                table.omitted_tags.push((name, error.message().to_owned()))
            }
            Err(error) => return Err(error),
        }
    }
    let root = root_url(namespace);
    let (metadata, file) = table.encode(root, namespace.id());
    let location = format!("{root}/{}", file.key);
    store_missing(namespace, state.seq, vec![file]).await?;
    Ok(IcebergTable { location, metadata })
}

/// Rewrites up to `max_segments` of the segments that Iceberg readers would misread, and then of those in an older layout.
///
/// Errors and cancel safety: as a compaction.
#[boxed]
pub(crate) async fn rewrite_outdated(
    namespace: &Arc<Namespace>,
    max_segments: usize,
) -> Result<CompactionReport> {
    let view = namespace.live_view().await?;
    let footers = read_footers(&view).await?;
    let mut segments = outdated_segments(&view, &footers);
    if segments.is_empty() {
        let pairs = view.state.segments.iter().zip(&footers);
        segments.extend(
            pairs
                .filter(|(_, footer)| !footer.has_current_layout())
                .map(|(segment, _)| segment.id),
        );
    }
    segments.truncate(max_segments);
    maintain::rewrite(namespace, &segments).await
}

/// Returns a checkpoint and its state, whose manifest is the newest. Retention keeps a manifest for its whole period from the
/// moment that a newer one is written.
async fn retained_checkpoint(namespace: &Arc<Namespace>) -> Result<(Checkpoint, Arc<State>)> {
    let newest_manifest = || async {
        Ok::<_, Error>(
            maintain::list_manifests(namespace)
                .await?
                .first()
                .map(|(seq, _)| *seq),
        )
    };
    for _ in 0..ATTEMPTS_MAX {
        let (checkpoint, state) = maintain::checkpoint(namespace).await?;
        if newest_manifest().await? == Some(state.seq) {
            return Ok((checkpoint, state));
        }
        maintain::create_manifest(&namespace.shared, namespace.id(), &state).await?;
        // A collector that finds these files unreferenced has read a later state than this, and so sees the manifest.
        if newest_manifest().await? == Some(state.seq)
            && namespace.live_view().await?.state.covers(&checkpoint)
        {
            return Ok((checkpoint, state));
        }
    }
    Err(maintain::contended_error(namespace))
}

/// The view of a state's segments, which hold the documents at `seq`.
fn flushed_view(namespace: &Namespace, state: &State, seq: WalSeq) -> View {
    let log = Log::flushed(Arc::new(State {
        seq,
        ..state.clone()
    }));
    View::from_log(
        &log,
        Some(&namespace.view()),
        &namespace.shared.index_storage(),
    )
}

async fn store_tag(
    namespace: &Arc<Namespace>,
    name: &str,
    snapshot: lsm::Snapshot,
    current_schema: &NamespaceSchema,
    options: IcebergOptions,
) -> Result<(Snapshot, GrowthPermit)> {
    if name == Table::MAIN_BRANCH {
        return Err(Error::invalid("Iceberg reserves this name"));
    }
    let view = flushed_view(
        namespace,
        &namespace.snapshot_state(snapshot).await?,
        snapshot.seq,
    );
    for (column, attribute) in &view.schema.attributes {
        if current_schema
            .get(column)
            .is_some_and(|current| current.id != attribute.id)
        {
            return Err(Error::invalid(format!(
                "its column `{column}` has since been widened or replaced, so a filter on that would give some readers wrong rows: \
                 restore the snapshot to a new namespace, and read that"
            )));
        }
    }
    let bytes = COLUMN_BYTES * view.schema.attributes.len() as u64;
    let memory = namespace
        .shared
        .work_memory
        .growth
        .try_reserve(&namespace.name, bytes);
    let memory =
        memory.map_err(|error| error.within("the tags of the table, one for each snapshot"))?;
    let snapshot = store_snapshot(namespace, &view, snapshot.manifest, options).await?;
    Ok((snapshot, memory))
}

#[boxed]
async fn store_snapshot(
    namespace: &Namespace,
    view: &View,
    manifest: WalSeq,
    options: IcebergOptions,
) -> Result<Snapshot> {
    check_readable(namespace, view, options.unsigned).await?;
    let mut live_masks = Vec::new();
    for segment in &view.state.segments {
        let deleted_rows = namespace.read_deletions(segment).await;
        let mut mask = RowMask::all(segment.rows as usize);
        for row in deleted_rows.map_err(|error| with_segment_context(error, segment))? {
            mask.set(row as usize, false);
        }
        live_masks.push(Arc::new(mask));
    }
    let visible_masks = namespace
        .hide(view, live_masks.into(), namespace.cutoffs(view))
        .await?
        .segments;
    let (root, id) = (root_url(namespace).to_owned(), namespace.id());
    let (checkpoint, written_at) = (Checkpoint::of(&view.state, view.seq), view.state.written_at);
    let encode = move || {
        let hidden_rows = visible_masks.iter().map(|mask| complement(mask)).collect();
        Snapshot::new(
            &root,
            id,
            &Contents {
                checkpoint,
                hidden_rows,
                manifest,
                written_at,
                float16: options.float16,
            },
        )
    };
    let mut snapshot = namespace.shared.compute.run(encode).await?;
    store_missing(namespace, manifest, std::mem::take(&mut snapshot.files)).await?;
    Ok(snapshot)
}

fn complement(mask: &RowMask) -> RoaringBitmap {
    let mut other_rows = mask.clone();
    other_rows.not();
    other_rows.iter().map(|row| row as u32).collect()
}

async fn check_readable(
    namespace: &Namespace,
    view: &View,
    unsigned: UnsignedValues,
) -> Result<()> {
    let (name, footers) = (&namespace.name, read_footers(view).await?);
    let n_outdated = outdated_segments(view, &footers).len();
    if n_outdated > 0 {
        let message = format!(
            "namespace `{name}` has segments that Iceberg readers would misread ({n_outdated} of {}), since they predate format level \
             {ICEBERG_LEVEL} or the type of a list: rewrite them with `elacsym export {name} --format iceberg --rewrite`",
            footers.len()
        );
        let error = Error::new(ErrorKind::InvalidRequest, Code::SegmentsOutdated, message);
        return Err(error.with_fact(Fact::Found(n_outdated.to_string())));
    }
    let large_column = footers
        .iter()
        .find_map(|footer| iceberg::large_unsigned_column(footer, &view.schema));
    match large_column.filter(|_| unsigned == UnsignedValues::Exact) {
        None => Ok(()),
        Some(column) => Err(Error::invalid(format!(
            "column `{column}` of namespace `{name}` has an integer from 2^63, possibly in a deleted row, which Iceberg shows as \
             negative: to accept that, read the table `signed.{name}`, or export with `--signed`"
        ))),
    }
}

fn outdated_segments(view: &View, footers: &[Arc<Footer>]) -> Vec<SegmentId> {
    let segments = view.state.segments.iter().zip(footers);
    let outdated_segments =
        segments.filter(|(_, footer)| iceberg::is_outdated(footer, &view.schema));
    outdated_segments.map(|(segment, _)| segment.id).collect()
}

async fn read_footers(view: &View) -> Result<Vec<Arc<Footer>>> {
    let read = |reader: SegmentReader| async move {
        let footer = reader.footer_alone().await;
        footer.map_err(|error| with_segment_context(error, reader.segment()))
    };
    stream::iter(view.segments.to_vec())
        .map(read)
        .buffered(CONCURRENCY)
        .try_collect()
        .await
}

/// Stores the files that are missing or truncated. A key determines its contents, so racing servers write the same bytes.
async fn store_missing(
    namespace: &Namespace,
    manifest: WalSeq,
    mut files: Vec<File>,
) -> Result<()> {
    let bucket = &namespace.shared.bucket;
    let listing = bucket
        .list(&path::iceberg_prefix(namespace.id(), manifest), None, None)
        .await?;
    let stored_files: BTreeSet<(&str, u64)> = listing
        .iter()
        .map(|object| (object.key.as_str(), object.size_bytes))
        .collect();
    files.retain(|file| !stored_files.contains(&(file.key.as_str(), file.bytes.len() as u64)));
    let put = |file: File| async move { Ok(bucket.put(&file.key, file.bytes.into()).await?) };
    stream::iter(files)
        .map(put)
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

fn root_url(namespace: &Namespace) -> &str {
    namespace.shared.bucket.url().trim_end_matches('/')
}
