//! The build of a tree, in steps whose tasks any indexer or worker can run.
//!
//! Owns: the order of the steps (`begin.rs`, `steps.rs`), the tasks (`tasks.rs`, `fill.rs`), who runs them (`mod.rs`). Must not know:
//! the log. Each round is two steps: tasks over segments leave records in the bucket, and tasks over partitions consume them. All
//! files lie under one claim, and only the holder of that claim commits. So a task that fails is simply run again.

mod begin;
mod fill;
mod steps;
mod tasks;
mod working_files;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{join_all, try_join};

use super::files::WrittenIndex;
use super::members::Member;
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::lsm::tree_build::{BuildInput, TaskOutput, TreeTask};
use crate::namespace::Namespace;
use crate::peers::Peer;
use crate::types::lock::Mutex;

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
    let permit = shared.job_permits.vector_index_builds.try_acquire().ok();
    let _permit = permit
        .filter(|_| shared.options.compaction.enabled)
        .ok_or_else(|| Error::unavailable("this server takes no build now"))?;
    // It must know the claim.
    namespace.live_view().await?;
    tokio::select! {
        biased;
        () = shared.shutdown.triggered() => Err(Error::unavailable("the server is shutting down")),
        output = run_task(namespace, task) => output,
    }
}

/// The tasks of one step.
struct Step<'a> {
    namespace: &'a Namespace,
    tasks: &'a [TreeTask],
    /// The positions of those that nobody runs, the next one last.
    waiting: Mutex<Vec<usize>>,
    outputs: Mutex<BTreeMap<usize, TaskOutput>>,
}

/// Runs tasks here and on other indexers, each of which takes the next when it is free. Returns their outputs in order.
async fn run_step(namespace: &Namespace, tasks: &[TreeTask]) -> Result<Vec<TaskOutput>> {
    let step = Step {
        namespace,
        tasks,
        waiting: Mutex::new((0..tasks.len()).rev().collect()),
        outputs: Mutex::default(),
    };
    let helpers = namespace
        .shared
        .fleet
        .get()
        .map(|fleet| fleet.indexers())
        .unwrap_or_default();
    let mut remote_runs = Vec::new();
    for peer in &helpers {
        remote_runs.push(step.run_on(peer));
    }
    try_join(step.run_here(), join_all(remote_runs).map(Ok)).await?;
    // Those that an indexer has given back last.
    step.run_here().await?;
    Ok(std::mem::take(&mut *step.outputs.lock())
        .into_values()
        .collect())
}

impl Step<'_> {
    fn take(&self) -> Option<usize> {
        self.waiting.lock().pop()
    }

    async fn run_here(&self) -> Result<()> {
        while let Some(position) = self.take() {
            let output = run_task(self.namespace, &self.tasks[position]).await?;
            self.outputs.lock().insert(position, output);
        }
        Ok(())
    }

    /// Ends at the first task that the indexer does not finish.
    async fn run_on(&self, peer: &Peer) {
        while let Some(position) = self.take() {
            let task = Box::new(self.tasks[position].clone());
            match peer
                .call(&PeerRequest::Build(
                    self.namespace.name.clone(),
                    self.namespace.id(),
                    task,
                ))
                .await
            {
                PeerResponse::Built(output) => drop(self.outputs.lock().insert(position, output)),
                _ => return self.waiting.lock().push(position),
            }
        }
    }
}
