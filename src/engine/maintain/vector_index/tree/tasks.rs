//! Runs one task of a tree's build.

use std::ops::Range;
use std::sync::Arc;

use futures::TryStreamExt;
use tokio::sync::Mutex;

use super::fill::fill;
use super::steps::round_at;
use super::working_files::{read_groups, read_input, read_plan, read_records};
use crate::boxed;
use crate::error::Result;
use crate::lsm::tree_build::{BuildInput, NewPartition, Records, TaskOutput, TreeTask, TreeWork};
use crate::maintain::vector_index::files::IndexFiles;
use crate::maintain::vector_index::members::{Member, base_reader, check_claim, push_vectors};
use crate::namespace::Namespace;
use crate::runtime::JobClaim;
use crate::types::ObjectRef;
use crate::vector::leaves::{Assigner, Round, Trainer, TreePlan, encode_partition};
use crate::vector::rabitq::BLOCK_ROWS;

/// A file of records has about this many bytes for each partition, and for this many at least.
const RECORD_BYTES_PER_PARTITION: usize = 1 << 20;
const RECORD_PARTITIONS_MIN: usize = 16;
/// A file of records takes at most the memory of a build divided by this: buffers grow in steps, and are copied into it.
const RECORD_FILE_DIVISOR: usize = 4;

/// Runs a task. The caller has seen its claim.
///
/// Errors: `Corrupted` naming the file; `Unavailable`, also once the claim has ended. Cancel safe: leaves only unreferenced files.
#[boxed]
pub(crate) async fn run_task(namespace: &Namespace, task: &TreeTask) -> Result<TaskOutput> {
    // A tree has too many tasks for each to wait.
    let _memory = JobClaim::at_once(namespace.shared.options.vector_index.build_bytes);
    let (input, round) = (
        &read_input(namespace, &task.input).await?,
        round_at(task.round)?,
    );
    check_claim(namespace, input)?;
    let plan = read_plan(namespace, input, &task.plan).await?;
    let output = match &task.work {
        TreeWork::Assign {
            segments,
            centroids,
            starts,
        } => {
            let assigner =
                start_assigner(namespace, input, (plan, round), centroids, starts.clone()).await?;
            assign(namespace, input, assigner, segments.clone(), starts.len()).await
        }
        TreeWork::Train(partition, records) => {
            train(namespace, input, (plan, round), partition, records).await
        }
        TreeWork::Fill(leaves, records) => fill(namespace, input, plan, leaves, records).await,
    }?;
    namespace.shared.metrics.index_build.tasks_total.inc();
    Ok(output)
}

async fn start_assigner(
    namespace: &Namespace,
    input: &BuildInput,
    (plan, round): (Arc<TreePlan>, Round),
    centroids: &[ObjectRef],
    starts: Vec<u32>,
) -> Result<Assigner> {
    let base = match base_reader(namespace, input).filter(|_| round != Round::Seed) {
        Some(reader) => reader
            .open_all_pages()
            .await?
            .and_then(|leaves| leaves.tree().cloned()),
        None => None,
    };
    let new_groups = read_groups(namespace, &plan, centroids).await?;
    let start = move || {
        let base_groups = base
            .iter()
            .flat_map(|base| (0..base.groups()).filter_map(|group| base.group(group)));
        Assigner::new(plan, round, base_groups.chain(&new_groups), starts)
    };
    namespace.shared.compute.run_background(start).await
}

/// The records that a task has uploaded.
struct RecordFiles<'a> {
    files: IndexFiles<'a>,
    uploaded: Vec<(usize, Records)>,
}

impl RecordFiles<'_> {
    async fn upload(&mut self, assigner: &mut Assigner) -> Result<()> {
        let (mut bytes, mut places) = (Vec::with_capacity(assigner.record_bytes()), Vec::new());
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
        if !bytes.is_empty() {
            let path = self.files.upload(bytes).await?.path;
            self.uploaded
                .extend(places.into_iter().map(|(partition, range, checksum)| {
                    let path = path.clone();
                    (
                        partition,
                        Records {
                            path,
                            range,
                            checksum,
                        },
                    )
                }));
        }
        Ok(())
    }
}

async fn assign(
    namespace: &Namespace,
    input: &BuildInput,
    assigner: Assigner,
    segments: Range<usize>,
    n_partitions: usize,
) -> Result<TaskOutput> {
    let members = Member::open_all(namespace, input, segments).await?;
    let members = Member::beyond_base(namespace, input, &members).await?;
    let max_bytes = namespace.shared.options.vector_index.build_memory() / RECORD_FILE_DIVISOR;
    let file_bytes =
        max_bytes.min(RECORD_BYTES_PER_PARTITION * n_partitions.max(RECORD_PARTITIONS_MIN));
    let record_files = Mutex::new(RecordFiles {
        files: IndexFiles::beside_others(namespace, input.claim),
        uploaded: Vec::new(),
    });
    let upload_if_full = |mut assigner: Assigner| {
        let record_files = &record_files;
        async move {
            if assigner.record_bytes() >= file_bytes {
                record_files.lock().await.upload(&mut assigner).await?;
            }
            Ok(assigner)
        }
    };
    let mut assigner = push_vectors(
        namespace,
        input,
        &members,
        (assigner, Assigner::push),
        upload_if_full,
    )
    .await?;
    let mut record_files = record_files.into_inner();
    record_files.upload(&mut assigner).await?;
    let calibration = match namespace
        .shared
        .compute
        .run_background(move || assigner.finish())
        .await?
    {
        Some(bytes) => Some(record_files.files.upload(bytes).await?),
        None => None,
    };
    Ok(TaskOutput::Assigned {
        records: record_files.uploaded,
        calibration,
    })
}

async fn train(
    namespace: &Namespace,
    input: &BuildInput,
    (plan, round): (Arc<TreePlan>, Round),
    partition: &NewPartition,
    records: &[Records],
) -> Result<TaskOutput> {
    let compute = &namespace.shared.compute;
    let groups = read_groups(namespace, &plan, std::slice::from_ref(&partition.file)).await?;
    let leaves = partition.leaves.start as usize..partition.leaves.end as usize;
    let mut trainer = compute
        .run_background(move || Trainer::new(plan, round, &groups, leaves))
        .await?;
    let mut reads = read_records(namespace, records);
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
        file: IndexFiles::beside_others(namespace, input.claim)
            .upload(bytes)
            .await?,
        leaves: 0..(n_groups * BLOCK_ROWS) as u32,
    })))
}
