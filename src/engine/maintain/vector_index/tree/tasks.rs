//! Runs one task of a tree's build.

use std::sync::Arc;

use futures::TryStreamExt;

use super::assign::{CentroidSlices, assign};
use super::fill::fill;
use super::steps::round_at;
use super::workspace::Workspace;
use crate::boxed;
use crate::error::Result;
use crate::lsm::tree_build::{BuildInput, NewPartition, Records, TaskOutput, TreeTask, TreeWork};
use crate::maintain::vector_index::members::check_claim;
use crate::vector::leaves::{Assigner, Round, Trainer, TreePlan, encode_partition};
use crate::vector::rabitq::BLOCK_ROWS;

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
            centroid_files,
            starts,
        } => {
            let base = input.base.as_ref().filter(|_| round != Round::Seed);
            let base_files = base.map_or(&[][..], |base| base.pages());
            let files = [base_files, centroid_files].concat();
            let centroids = CentroidSlices::open(workspace, &plan, &files).await?;
            let assigner = Assigner::new(plan, round, starts.clone());
            assign(workspace, input, assigner, &centroids, segments.clone()).await
        }
        TreeWork::Train(partition, records) => {
            train(workspace, (plan, round), partition, records).await
        }
        TreeWork::Fill(leaves, records) => fill(workspace, input, plan, leaves, records).await,
    }?;
    namespace.shared.metrics.index_build.tasks_total.inc();
    Ok(output)
}

async fn train(
    workspace: &Workspace<'_>,
    (plan, round): (Arc<TreePlan>, Round),
    partition: &NewPartition,
    records: &[Records],
) -> Result<TaskOutput> {
    let compute = &workspace.namespace.shared.compute;
    let groups = workspace.read_groups(&plan, &partition.file).await?;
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
