//! The build of a tree, in steps whose tasks any indexer or worker can run.
//!
//! Owns: the order of the steps (`begin.rs`, `steps.rs`), the tasks (`tasks.rs`, `fill.rs`), who runs them (`dispatch.rs`). Must not know:
//! the log. Each round is two steps: tasks over segments leave records in the bucket, and tasks over partitions consume them. All
//! files lie under one claim, and only the holder of that claim commits. So a task that fails is simply run again.

mod begin;
mod dispatch;
mod fill;
mod steps;
mod tasks;
mod working_files;

use std::sync::Arc;

use self::dispatch::dispatch;
use super::files::WrittenIndex;
use super::members::Member;
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::lsm::tree_build::{BuildInput, TaskOutput, TreeTask};
use crate::namespace::Namespace;
use crate::peers::Peer;

pub(super) use self::begin::begin;
pub(super) use self::steps::{Next, advance};
pub(crate) use self::tasks::run_task;

/// Writes a tree of all members, together with the indexers that are free.
#[boxed]
pub(super) async fn write_tree(
    namespace: &Namespace,
    input: &BuildInput,
    members: &[Arc<Member>],
    partition_rows: u64,
) -> Result<WrittenIndex> {
    let mut next = begin(namespace, input, members, partition_rows).await?;
    loop {
        match next {
            Next::Done(written) => return Ok(written),
            Next::Tasks(build, tasks) => {
                next = advance(namespace, input, *build, run_step(namespace, &tasks).await?).await?
            }
        }
    }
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
        output = run_task(namespace, task) => output,
    }
}

/// Runs tasks here and on the other indexers. Returns their outputs in order.
async fn run_step(namespace: &Namespace, tasks: &[TreeTask]) -> Result<Vec<TaskOutput>> {
    let indexers = namespace.shared.fleet.get().map(|fleet| fleet.indexers());
    let run_here = |position: usize| run_task(namespace, &tasks[position]);
    let run_on = |peer: Arc<Peer>, position: usize| async move {
        let task = Box::new(tasks[position].clone());
        let request = PeerRequest::Build(namespace.name.clone(), namespace.id(), task);
        match peer.call(&request).await {
            PeerResponse::Built(output) => Some(output),
            _ => None,
        }
    };
    dispatch(tasks.len(), run_here, indexers.unwrap_or_default(), run_on).await
}
