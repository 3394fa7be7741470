//! The build of a tree, in steps whose tasks any indexer or worker can run.
//!
//! Owns: the order of the steps (`begin.rs`, `steps.rs`, `calibrate.rs`), the tasks (`tasks.rs`), who runs them (`dispatch.rs`). Must not
//! know: the log. Each round is two steps: tasks over segments leave records in a `Workspace`, and tasks over partitions consume them. All
//! files lie under one claim, and only the holder of that claim commits. So a task that fails is simply run again.

mod assign;
mod begin;
mod calibrate;
mod dispatch;
mod fill;
mod steps;
mod tasks;
mod workspace;

use std::sync::Arc;

use self::begin::build_options;
use self::dispatch::dispatch;
use self::tasks::run_task;
use self::workspace::read_input;
use super::files::WrittenIndex;
use super::members::{Member, count_vectors};
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::lsm::tree_build::{BuildInput, TaskOutput, TreeTask};
use crate::namespace::Namespace;
use crate::peers::Peer;
use crate::runtime::JobClaim;
use crate::vector::leaves::Entries;

pub(super) use self::begin::{begin, partition_rows};
pub(super) use self::steps::{Next, advance};
pub(super) use self::workspace::Workspace;

/// The records of a build stay in memory if they take at most its memory divided by this.
const HELD_RECORDS_DIVISOR: usize = 4;

/// Writes a tree of all members, of which some have a vector. The indexers that are free help with a tree of several partitions.
#[boxed]
pub(super) async fn write_tree(
    namespace: &Namespace,
    input: &BuildInput,
    members: &[Arc<Member>],
) -> Result<WrittenIndex> {
    let n_vectors = u64::from(count_vectors(members));
    let new_members = Member::beyond_base(namespace, input, members).await?;
    let options = build_options(namespace, input, count_vectors(&new_members));
    let is_small = n_vectors <= partition_rows(namespace, input)
        && Entries::max_record_bytes(options)
            <= (options.memory_bytes / HELD_RECORDS_DIVISOR) as u64;
    let workspace = if is_small {
        Workspace::in_memory(namespace, input.claim)
    } else {
        Workspace::in_bucket(namespace, input.claim)
    };
    let vector_bytes = n_vectors * (input.dims * size_of::<f32>()) as u64;
    let _memory = JobClaim::wait_for(vector_bytes.min(options.memory_bytes as u64)).await;
    let mut next = begin(&workspace, input, members, &new_members).await?;
    loop {
        match next {
            Next::Done(written) => return Ok(written),
            Next::Tasks(build, tasks) => {
                let outputs = run_step(&workspace, input, &tasks).await?;
                next = advance(&workspace, input, *build, outputs).await?;
            }
        }
    }
}

/// Runs a task that another server or a load's driver has planned. The caller has seen its claim.
///
/// Errors: `Corrupted` naming the file; `Unavailable`, also once the claim has ended. Cancel safe: leaves only unreferenced files.
#[boxed]
pub(crate) async fn run_shared_task(namespace: &Namespace, task: &TreeTask) -> Result<TaskOutput> {
    // A tree has too many tasks for each to wait.
    let _memory = JobClaim::at_once(namespace.shared.options.vector_index.build_bytes);
    let input = read_input(namespace, &task.input).await?;
    run_task(&Workspace::in_bucket(namespace, input.claim), &input, task).await
}

/// Runs a task for another server, unless this one is building. Errors: also `Unavailable` if it is, or shuts down.
#[boxed]
pub(crate) async fn run_task_for_peer(
    namespace: &Arc<Namespace>,
    task: &TreeTask,
) -> Result<TaskOutput> {
    let shared = &namespace.shared;
    let permit = shared.job_permits.vector_index_builds.try_acquire();
    if permit.is_err() || !shared.options.compaction.enabled {
        return Err(Error::unavailable("this server takes no build now"));
    }
    // The task checks its claim against this server's view.
    namespace.live_view().await?;
    tokio::select! {
        biased;
        () = shared.shutdown.triggered() => Err(Error::unavailable("the server is shutting down")),
        output = run_shared_task(namespace, task) => output,
    }
}

/// Runs tasks here and on the other indexers. Returns their outputs in order.
async fn run_step(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    tasks: &[TreeTask],
) -> Result<Vec<TaskOutput>> {
    let namespace = workspace.namespace;
    let indexers = match namespace.shared.fleet.get() {
        Some(fleet) if workspace.is_shared() => fleet.indexers(),
        _ => Vec::new(),
    };
    let run_here = |position: usize| run_task(workspace, input, &tasks[position]);
    let run_on = |peer: Arc<Peer>, position: usize| async move {
        let task = Box::new(tasks[position].clone());
        let request = PeerRequest::Build(namespace.name.clone(), namespace.id(), task);
        match peer.call(&request).await {
            PeerResponse::Built(output) => Some(output),
            _ => None,
        }
    };
    dispatch(tasks.len(), run_here, indexers, run_on).await
}
