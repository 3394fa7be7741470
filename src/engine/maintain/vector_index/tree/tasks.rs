//! Runs one task of a tree's build.

use std::ops::Range;
use std::sync::Arc;

use futures::TryStreamExt;

use super::fill::fill;
use super::steps::round_at;
use super::workspace::Workspace;
use crate::boxed;
use crate::error::Result;
use crate::lsm::tree_build::{BuildInput, NewPartition, Records, TaskOutput, TreeTask, TreeWork};
use crate::maintain::vector_index::members::{Member, base_reader, check_claim, push_vectors};
use crate::types::ObjectRef;
use crate::types::lock::Mutex;
use crate::vector::leaves::{Assigner, Round, Trainer, TreePlan, encode_partition};
use crate::vector::rabitq::BLOCK_ROWS;

/// A file of records has about this many bytes for each partition, and for this many at least.
const RECORD_BYTES_PER_PARTITION: usize = 1 << 20;
const RECORD_PARTITIONS_MIN: usize = 16;
/// A file of records takes at most the memory of a build divided by this: buffers grow in steps, and are copied into it.
const RECORD_FILE_DIVISOR: usize = 4;

/// Runs a task. Errors: `Corrupted` naming the file; `Unavailable`, also once the claim has ended. Cancel safe.
#[boxed]
pub(super) async fn run_task(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    task: &TreeTask,
) -> Result<TaskOutput> {
    let namespace = workspace.namespace;
    let round = round_at(task.round)?;
    check_claim(namespace, input)?;
    let plan = workspace.read_plan(input, &task.plan).await?;
    let output = match &task.work {
        TreeWork::Assign {
            segments,
            centroids,
            starts,
        } => {
            let assigner =
                start_assigner(workspace, input, (plan, round), centroids, starts.clone()).await?;
            assign(workspace, input, assigner, segments.clone(), starts.len()).await
        }
        TreeWork::Train(partition, records) => {
            train(workspace, (plan, round), partition, records).await
        }
        TreeWork::Fill(leaves, records) => fill(workspace, input, plan, leaves, records).await,
    }?;
    namespace.shared.metrics.index_build.tasks_total.inc();
    Ok(output)
}

async fn start_assigner(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    (plan, round): (Arc<TreePlan>, Round),
    centroids: &[ObjectRef],
    starts: Vec<u32>,
) -> Result<Assigner> {
    let namespace = workspace.namespace;
    let base = match base_reader(namespace, input).filter(|_| round != Round::Seed) {
        Some(reader) => reader
            .open_all_pages()
            .await?
            .map(|leaves| Arc::clone(leaves.tree())),
        None => None,
    };
    let new_groups = workspace.read_groups(&plan, centroids).await?;
    let start = move || {
        let base_groups = base
            .iter()
            .flat_map(|base| (0..base.groups()).filter_map(|group| base.group(group)));
        Assigner::new(plan, round, base_groups.chain(&new_groups), starts)
    };
    namespace.shared.compute.run_background(start).await
}

/// Stores the records that an assigner holds as one file. Returns the records of each partition that has any.
async fn store_records(
    workspace: &Workspace<'_>,
    assigner: &mut Assigner,
) -> Result<Vec<(usize, Records)>> {
    let mut bytes = Vec::with_capacity(assigner.record_bytes());
    let mut places = Vec::new();
    for (partition, records) in assigner.take_records().into_iter().enumerate() {
        if !records.is_empty() {
            let start = bytes.len() as u64;
            places.push((
                partition,
                start..start + records.len() as u64,
                crc32c::crc32c(&records),
            ));
            bytes.extend(records);
            tokio::task::yield_now().await;
        }
    }
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let file = workspace.put(bytes).await?;
    let in_file = |(partition, range, checksum)| {
        let path = file.path.clone();
        (
            partition,
            Records {
                path,
                range,
                checksum,
            },
        )
    };
    Ok(places.into_iter().map(in_file).collect())
}

async fn assign(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    assigner: Assigner,
    segments: Range<usize>,
    n_partitions: usize,
) -> Result<TaskOutput> {
    let namespace = workspace.namespace;
    let members = Member::open_all(namespace, input, segments).await?;
    let members = Member::beyond_base(namespace, input, &members).await?;
    let max_bytes = namespace.shared.options.vector_index.build_memory() / RECORD_FILE_DIVISOR;
    let file_bytes =
        max_bytes.min(RECORD_BYTES_PER_PARTITION * n_partitions.max(RECORD_PARTITIONS_MIN));
    let stored_records = Mutex::new(Vec::new());
    let store_if_full = |mut assigner: Assigner| {
        let stored_records = &stored_records;
        async move {
            if assigner.record_bytes() >= file_bytes {
                let records = store_records(workspace, &mut assigner).await?;
                stored_records.lock().extend(records);
            }
            Ok(assigner)
        }
    };
    let mut assigner = push_vectors(
        namespace,
        input,
        &members,
        (assigner, Assigner::push),
        store_if_full,
    )
    .await?;
    let mut records = std::mem::take(&mut *stored_records.lock());
    records.extend(store_records(workspace, &mut assigner).await?);
    let share = namespace
        .shared
        .compute
        .run_background(move || assigner.finish());
    let calibration = match share.await? {
        Some(bytes) => Some(workspace.put(bytes).await?),
        None => None,
    };
    Ok(TaskOutput::Assigned {
        records,
        calibration,
    })
}

async fn train(
    workspace: &Workspace<'_>,
    (plan, round): (Arc<TreePlan>, Round),
    partition: &NewPartition,
    records: &[Records],
) -> Result<TaskOutput> {
    let compute = &workspace.namespace.shared.compute;
    let groups = workspace
        .read_groups(&plan, std::slice::from_ref(&partition.file))
        .await?;
    let leaves = partition.leaves.start as usize..partition.leaves.end as usize;
    let mut trainer = compute
        .run_background(move || Trainer::new(plan, round, &groups, leaves))
        .await?;
    let mut reads = workspace.read_records(records);
    while let Some(bytes) = reads.try_next().await? {
        let push = move || {
            trainer.push(&bytes);
            trainer
        };
        trainer = compute.run_background(push).await?;
    }
    let finish = move || {
        let groups = trainer.finish();
        (!groups.is_empty()).then(|| (groups.len(), encode_partition(&groups, crc32c::crc32c)))
    };
    let Some((n_groups, bytes)) = compute.run_background(finish).await? else {
        return Ok(TaskOutput::Trained(None));
    };
    Ok(TaskOutput::Trained(Some(NewPartition {
        file: workspace.put(bytes).await?,
        leaves: 0..(n_groups * BLOCK_ROWS) as u32,
    })))
}
