//! Finds the snapshots and backups whose files hold erased documents, by reading them.

use std::sync::Arc;

use super::{Holder, HolderKind};
use crate::catalog::Catalog;
use crate::error::{Code, Result};
use crate::history::Access;
use crate::history::backup::Repository;
use crate::lsm::{Checkpoint, Deletions, Rotation, Segment, State, vector_policy};
use crate::namespace::{EngineOptions, Log, Namespace, NodeState, World};
use crate::store::Bucket;
use crate::telemetry::Metrics;
use crate::types::filter::Filter;
use crate::types::{NamespaceId, NamespaceName};
use crate::{filter, read};

/// The memory for the blocks that one search of a checkpoint reads.
const SEARCH_CACHE_BYTES: u64 = 64 << 20;

/// The erased documents: those that the request names, and those that had one of their ids.
pub(super) struct Subject {
    pub(super) request: Filter,
    pub(super) ids: Filter,
}

/// The snapshots of a namespace that hold the documents, or may. Errors: `Unavailable`, `Corrupted`.
pub(super) async fn snapshots(
    namespace: &Arc<Namespace>,
    subject: &Subject,
) -> Result<Vec<Holder>> {
    let mut holders = Vec::new();
    for (label, snapshot) in &*namespace.live_view().await?.state.snapshots {
        let state = match namespace.snapshot_state(*snapshot).await {
            Err(error) if error.code() == Code::StateNotRetained => continue,
            state => state?,
        };
        let checkpoint = Checkpoint::of(&state, snapshot.seq);
        let bucket = Arc::clone(&namespace.shared.bucket);
        let rows = count(
            &namespace.shared,
            bucket,
            &namespace.name,
            &checkpoint,
            subject,
        )
        .await?;
        // An index keeps the codes of rows that were merged away before the snapshot, without their ids.
        let rows = rows.filter(|rows| *rows > 0 || !vector_policy::has_lost_rows(&state));
        holders.extend(holder(HolderKind::Snapshot, &namespace.name, label, rows));
    }
    Ok(holders)
}

/// Opens the backups of a name; `None` if their directory does not exist yet. Errors: as `open_bucket`.
pub(super) async fn repository(
    shared: &Arc<NodeState>,
    name: &NamespaceName,
    url: Option<&str>,
) -> Result<Option<Repository>> {
    match Repository::at(shared, name, url, Access::Read).await {
        Err(error) if url.is_none() && error.code() == Code::ObjectNotFound => Ok(None),
        repository => repository.map(Some),
    }
}

/// The backups of a name that hold the documents, or may. Those of earlier tenants are not its own. Errors: `Unavailable`.
pub(super) async fn backups(
    catalog: &Catalog,
    repository: &Repository,
    name: &NamespaceName,
    subject: &Subject,
) -> Result<Vec<Holder>> {
    let list = repository.list().await?;
    let incarnations = catalog.tenant_incarnations(name).await?;
    let mut holders = Vec::new();
    for (label, backup) in &list.backups {
        if (incarnations.as_ref()).is_some_and(|ids| !ids.contains(&backup.namespace)) {
            continue;
        }
        let search = async {
            let (_, capture) = repository.open(label).await?;
            count(
                &catalog.shared,
                capture.bucket,
                name,
                &capture.checkpoint,
                subject,
            )
            .await
        };
        let rows = match search.await {
            Err(error) if error.code() == Code::BackupNotFound => continue,
            Err(error) if matches!(error.code(), Code::DataCorrupt | Code::ObjectMissing) => None,
            rows => rows?,
        };
        holders.extend(holder(HolderKind::Backup, name, label, rows));
    }
    for label in list
        .unreadable
        .iter()
        .chain(&repository.unfinished(&list.backups).await?)
    {
        holders.extend(holder(HolderKind::Backup, name, label, None));
    }
    Ok(holders)
}

fn holder(
    kind: HolderKind,
    name: &NamespaceName,
    label: &str,
    rows: Option<u64>,
) -> Option<Holder> {
    (rows != Some(0)).then(|| Holder {
        kind,
        namespace: name.clone(),
        name: Some(label.to_owned()),
        rows,
    })
}

/// Counts the rows of the subject in the files of a checkpoint, deleted ones included. `None` if there are none by id, and the filter
/// does not fit the checkpoint's schema.
async fn count(
    shared: &NodeState,
    bucket: Arc<dyn Bucket>,
    name: &NamespaceName,
    checkpoint: &Checkpoint,
    subject: &Subject,
) -> Result<Option<u64>> {
    let either = Filter::Or(vec![subject.request.clone(), subject.ids.clone()]);
    let (bound, is_whole) = match filter::bind(&either, &checkpoint.schema) {
        Ok(bound) => (Some(bound), true),
        Err(_) => (filter::bind(&subject.ids, &checkpoint.schema).ok(), false),
    };
    let Some(bound) = bound else { return Ok(None) };
    let namespace = open_files(shared, bucket, name, checkpoint)?;
    let rows = read::count_matching(&namespace, &namespace.view(), &bound, |_, _| ()).await?;
    Ok((is_whole || rows > 0).then_some(rows))
}

/// Opens a checkpoint as a namespace in which no row is deleted. It has caches of its own, so that nothing of it stays in the node's.
fn open_files(
    shared: &NodeState,
    bucket: Arc<dyn Bucket>,
    name: &NamespaceName,
    checkpoint: &Checkpoint,
) -> Result<Arc<Namespace>> {
    let world = World {
        bucket,
        disk: None,
        clock: Arc::clone(&shared.clock),
        entropy: Arc::clone(&shared.entropy),
        compute: Arc::clone(&shared.compute),
        metrics: Arc::new(Metrics::new()?),
    };
    let options = EngineOptions {
        cache_bytes: SEARCH_CACHE_BYTES,
        ..EngineOptions::default()
    };
    let node = Arc::new(NodeState::new(world, options));
    let undeleted = |segment: &Arc<Segment>| {
        Arc::new(Segment {
            deletions: Deletions::default(),
            vector_indexes: Vec::new(),
            ..Segment::clone(segment)
        })
    };
    let state = State {
        seq: checkpoint.seq,
        flushed_seq: checkpoint.seq,
        schema: Arc::clone(&checkpoint.schema),
        segments: checkpoint.segments.iter().map(undeleted).collect(),
        ..State::initial(Rotation::default())
    };
    let (wal, log) = (
        node.wal(NamespaceId(uuid::Uuid::nil())),
        Log::flushed(Arc::new(state)),
    );
    Ok(Namespace::new(node, (name.clone(), 0), wal, log, 0))
}
