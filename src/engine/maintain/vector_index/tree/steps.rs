//! The steps of a tree's build: from the outputs of some tasks to the next ones.

use std::sync::Arc;

use super::calibrate::calibrate;
use super::workspace::Workspace;
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::vector_index::TreeRoot;
use crate::lsm::TreeFiles;
use crate::lsm::tree_build::{
    BuildInput, FilledLeaves, NewPartition, Records, TaskOutput, TreeBuild, TreeTask, TreeWork,
};
use crate::lsm::vector_policy::initial_room;
use crate::maintain::vector_index::files::WrittenIndex;
use crate::types::ObjectRef;
use crate::vector::leaves::{Round, StoredLeaf};
use crate::vector::rabitq::BLOCK_ROWS;

/// The state of a build after a step.
pub(in crate::maintain::vector_index) enum Next {
    /// The outputs of these tasks, of which there is at least one, take it further.
    Tasks(Box<TreeBuild>, Vec<TreeTask>),
    Done(WrittenIndex),
}

/// The round at a position. Errors: `InvalidRequest`.
pub(super) fn round_at(position: usize) -> Result<Round> {
    Round::ALL.get(position).copied().ok_or_else(unfit_error)
}

fn unfit_error() -> Error {
    Error::invalid(
        "the step of an index build does not follow the one before: pass on what each step returns, unchanged",
    )
}

fn with_tasks(build: TreeBuild, all_work: impl IntoIterator<Item = TreeWork>) -> Next {
    let task = |work| TreeTask {
        input: build.input.clone(),
        plan: build.plan.clone(),
        round: build.round,
        work,
    };
    let tasks = all_work.into_iter().map(task).collect();
    Next::Tasks(Box::new(build), tasks)
}

/// The files of the new centroids, each once.
fn centroid_files(build: &TreeBuild) -> Vec<ObjectRef> {
    let mut files: Vec<ObjectRef> = build
        .partitions
        .iter()
        .map(|partition| partition.file.clone())
        .collect();
    files.dedup();
    files
}

/// Begins a round.
pub(super) fn assign_step(build: TreeBuild) -> Next {
    let round = Round::ALL[build.round];
    let first_leaf = |group: u32| group * BLOCK_ROWS as u32;
    let base_starts = build
        .base_partitions
        .iter()
        .map(|groups| first_leaf(groups.start));
    let mut starts: Vec<u32> = base_starts.filter(|_| round == Round::Fill).collect();
    let base_end = build
        .base_partitions
        .last()
        .filter(|_| round != Round::Seed);
    let mut end = base_end.map_or(0, |groups| first_leaf(groups.end));
    for partition in &build.partitions {
        starts.push(end);
        end += partition.leaves.len() as u32;
    }
    starts.extend((round == Round::Fill).then_some(end));
    let files = centroid_files(&build);
    let assign = |segments| TreeWork::Assign {
        segments,
        centroid_files: files.clone(),
        starts: starts.clone(),
    };
    let all_work: Vec<TreeWork> = build.batches.iter().cloned().map(assign).collect();
    with_tasks(build, all_work)
}

/// Takes the outputs of the last tasks, in their order. Errors: also `InvalidRequest` if they are those of others.
#[boxed]
pub(in crate::maintain::vector_index) async fn advance(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    mut build: TreeBuild,
    outputs: Vec<TaskOutput>,
) -> Result<Next> {
    let round = round_at(build.round)?;
    let used_files = std::mem::take(&mut build.round_files);
    let next = match (outputs.first(), round) {
        (Some(TaskOutput::Assigned { .. }), _) if outputs.len() == build.batches.len() => {
            partition_step(workspace, input, build, outputs).await
        }
        (Some(TaskOutput::Trained(_)), Round::Seed | Round::Refine)
            if outputs.len() == build.partitions.len() =>
        {
            next_round(workspace, build, outputs).await
        }
        (Some(TaskOutput::Filled { .. }), Round::Fill) => finish(workspace, input, build, outputs)
            .await
            .map(Next::Done),
        _ => Err(unfit_error()),
    }?;
    workspace.delete(used_files).await;
    Ok(next)
}

/// Hands each partition its records.
async fn partition_step(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    mut build: TreeBuild,
    outputs: Vec<TaskOutput>,
) -> Result<Next> {
    let is_last_round = Round::ALL[build.round] == Round::Fill;
    let n_others = if is_last_round {
        build.base_partitions.len() + 1
    } else {
        0
    };
    let (mut all_records, mut calibrations) = (
        vec![Vec::<Records>::new(); build.partitions.len() + n_others],
        Vec::new(),
    );
    for output in outputs {
        let TaskOutput::Assigned {
            records,
            calibration,
        } = output
        else {
            return Err(unfit_error());
        };
        for (partition, records) in records {
            if build.round_files.last() != Some(&records.path) {
                build.round_files.push(records.path.clone());
            }
            all_records
                .get_mut(partition)
                .ok_or_else(unfit_error)?
                .push(records);
        }
        calibrations.extend(calibration);
    }
    if !is_last_round {
        let partitions = build.partitions.clone().into_iter().zip(all_records);
        return Ok(with_tasks(
            build,
            partitions.map(|(partition, records)| TreeWork::Train(partition, records)),
        ));
    }
    if input.base.is_none() {
        let plan = workspace.read_plan(input, &build.plan).await?;
        let plan = calibrate(
            workspace,
            input,
            plan,
            &calibrations,
            &centroid_files(&build),
        )
        .await?;
        let old_plan = std::mem::replace(&mut build.plan, workspace.put(plan.to_bytes()).await?);
        let used_files = calibrations.into_iter().chain([old_plan]);
        build.round_files.extend(used_files.map(|file| file.path));
    }
    let of_base = build
        .base_partitions
        .clone()
        .into_iter()
        .map(FilledLeaves::OfBase);
    let added = centroid_files(&build).into_iter().map(FilledLeaves::Added);
    let all_leaves = of_base
        .chain(added)
        .chain([FilledLeaves::Outliers])
        .zip(all_records);
    Ok(with_tasks(
        build,
        all_leaves.map(|(leaves, records)| TreeWork::Fill(leaves, records)),
    ))
}

/// Takes the trained centroids.
async fn next_round(
    workspace: &Workspace<'_>,
    mut build: TreeBuild,
    outputs: Vec<TaskOutput>,
) -> Result<Next> {
    let mut partitions = Vec::new();
    for output in outputs {
        let TaskOutput::Trained(partition) = output else {
            return Err(unfit_error());
        };
        partitions.extend(partition);
    }
    let (old_files, is_last) = (centroid_files(&build), partitions.is_empty());
    if is_last && build.base_partitions.is_empty() {
        // No row was drawn, so the old centroids stay, each file as one partition.
        let whole_file = |same: &[NewPartition]| NewPartition {
            file: same[0].file.clone(),
            leaves: 0..same[same.len() - 1].leaves.end,
        };
        partitions.extend(
            build
                .partitions
                .chunk_by(|a, b| a.file == b.file)
                .map(whole_file),
        );
    } else {
        workspace
            .delete(old_files.into_iter().map(|file| file.path).collect())
            .await;
    }
    build.partitions = partitions;
    build.round = if is_last {
        Round::ALL.len() - 1
    } else {
        build.round + 1
    };
    Ok(assign_step(build))
}

/// Uploads the root.
async fn finish(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    build: TreeBuild,
    outputs: Vec<TaskOutput>,
) -> Result<WrittenIndex> {
    if outputs.len() != build.base_partitions.len() + build.partitions.len() + 1 {
        return Err(unfit_error());
    }
    let plan = workspace.read_plan(input, &build.plan).await?;
    let n_added = u64::from(build.n_added);
    let n_partitions = build.base_partitions.len() + build.partitions.len();
    let mut tree = TreeFiles {
        pages: Vec::new(),
        room: match &input.base {
            Some(base) => base.room().saturating_sub(n_added),
            None => initial_room(n_added),
        },
        lists_branches: workspace
            .namespace
            .shared
            .options
            .lists_branches(n_partitions),
    };
    let kind = TreeRoot::kind(&tree);
    let mut all_leaves = Vec::new();
    let mut root_parts = Vec::new();
    let mut outliers = StoredLeaf::default();
    for output in outputs {
        let TaskOutput::Filled {
            leaves,
            pages,
            checksum,
        } = output
        else {
            return Err(unfit_error());
        };
        if let Some(file) = pages {
            let plan = Arc::clone(&plan);
            let encode_part =
                move |bytes: &[u8]| kind.encode_part(plan.space(), bytes, crc32c::crc32c);
            root_parts.push(workspace.read(&file, encode_part).await?);
            tree.pages.push(file);
        } else {
            let bytes = leaves.iter().map(|file| file.bytes).sum();
            outliers = StoredLeaf { bytes, checksum };
        }
        all_leaves.extend(leaves);
    }
    let root = plan.encode_root(kind, build.n_vectors, &root_parts, outliers)?;
    let directory = workspace
        .index_files()
        .upload(TreeRoot::seal(kind, &root))
        .await?;
    let working_files = centroid_files(&build)
        .into_iter()
        .chain([build.input, build.plan]);
    workspace
        .delete(working_files.map(|file| file.path).collect())
        .await;
    Ok(WrittenIndex {
        directory,
        leaves: all_leaves,
        tree: Some(tree),
        n_appended: input.base.as_ref().map(|_| n_added),
    })
}
