//! Long-running operations that a client can start and poll.
//!
//! The node running an operation tracks it until a while after it ends, and `shared.rs` tells the others. Its effects are in
//! the log, so a crash loses the result but not the work.

mod shared;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryFutureExt};
use tokio::sync::oneshot;

use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::history::backup::BackupReport;
use crate::history::iceberg;
use crate::history::{CopyReport, ErasureReport, MergeReport, UndoReport};
use crate::maintain::CompactionReport;
use crate::maintain::erasure::ErasureProgress;
use crate::namespace::NodeState;
use crate::namespace::inherit_creation_guard;
use crate::telemetry::Span;
use crate::types::lock::Mutex;
use crate::types::{NamespaceName, Timestamp};
use crate::write::expiry::{self, CompactionOptions};

/// Operations tracked per node. Beyond this, the oldest finished ones are evicted.
const TRACKED_OPERATIONS_MAX: usize = 256;
/// Operations that one namespace may have running on a node.
const NAMESPACE_OPERATIONS_MAX: usize = 32;

/// The outcome and end time of an operation.
#[derive(Debug)]
pub struct OperationOutcome {
    /// End time, by this node's clock.
    pub at: Timestamp,
    /// The result. Errors: those of the work; `OutcomeUnknown` if it did not finish.
    pub outcome: Result<Report>,
}

/// The result of an operation.
#[derive(Debug, Clone)]
pub enum Report {
    /// A compaction.
    Compaction(CompactionReport),
    /// A copy.
    Copy(CopyReport),
    /// A restore.
    Restore(CopyReport),
    /// A backup, or the check of one, which copies nothing.
    Backup(BackupReport),
    /// A merge of a branch.
    Merge(MergeReport),
    /// An undo.
    Undo(UndoReport),
    /// An erasure.
    Erasure(ErasureReport),
}

/// Work that may outlast its request.
#[derive(Debug)]
pub struct Operation {
    id: u128,
    namespace: NamespaceName,
    /// Whether it is a compaction.
    pub is_compaction: bool,
    /// Start time, by this node's clock.
    pub began_at: Timestamp,
    /// The progress, if it is an erasure.
    pub progress: OnceLock<Arc<ErasureProgress>>,
    ended: Shared<BoxFuture<'static, Arc<OperationOutcome>>>,
}

impl Operation {
    /// The operation's id as 32 hexadecimal digits.
    pub fn token(&self) -> String {
        format!("{:032x}", self.id)
    }

    /// Waits until the operation succeeds or fails. Cancel safe.
    pub async fn ended(&self) -> Arc<OperationOutcome> {
        self.ended.clone().await
    }

    /// Returns the outcome without waiting, if there is one.
    pub fn has_ended(&self) -> Option<Arc<OperationOutcome>> {
        self.ended.clone().now_or_never()
    }
}

/// The sender of an operation's outcome.
type OutcomeSender = oneshot::Sender<OperationOutcome>;

/// The operations that this node tracks, oldest first.
#[derive(Debug, Default)]
struct OperationList(Mutex<VecDeque<Arc<Operation>>>);

impl OperationList {
    /// Registers an operation. Errors: `Unavailable` if too many are running.
    fn begin(
        &self,
        namespace: &NamespaceName,
        id: u128,
        began_at: Timestamp,
        is_compaction: bool,
    ) -> Result<(Arc<Operation>, OutcomeSender)> {
        let mut operations = self.0.lock();
        let own = operations
            .iter()
            .filter(|operation| operation.namespace == *namespace);
        if own
            .filter(|operation| operation.has_ended().is_none())
            .count()
            >= NAMESPACE_OPERATIONS_MAX
        {
            let message = format!(
                "namespace `{namespace}` already has {NAMESPACE_OPERATIONS_MAX} operations running on this node"
            );
            return Err(Error::unavailable(message).with_retry_after_ms(5_000));
        }
        if operations.len() >= TRACKED_OPERATIONS_MAX {
            let mut ended = operations.iter();
            let Some(oldest_ended_index) =
                ended.position(|operation| operation.has_ended().is_some())
            else {
                return Err(Error::unavailable(format!(
                    "{TRACKED_OPERATIONS_MAX} operations are already running on this node"
                ))
                .with_retry_after_ms(5_000));
            };
            operations.remove(oldest_ended_index);
        }
        let (sender, receiver) = oneshot::channel();
        let ended = receiver.map(move |result| {
            Arc::new(result.unwrap_or_else(|_| OperationOutcome {
                at: began_at,
                outcome: Err(Error::outcome_unknown("the task ended without a result")),
            }))
        });
        let operation = Arc::new(Operation {
            id,
            namespace: namespace.clone(),
            is_compaction,
            began_at,
            progress: OnceLock::new(),
            ended: ended.boxed().shared(),
        });
        operations.push_back(Arc::clone(&operation));
        Ok((operation, sender))
    }

    fn find(&self, namespace: &NamespaceName, token: &str) -> Option<Arc<Operation>> {
        let operations = self.0.lock();
        let operation = operations
            .iter()
            .find(|operation| operation.namespace == *namespace && operation.token() == token);
        operation.map(Arc::clone)
    }
}

/// The long operations of a node.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Operations {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
    list: Arc<OperationList>,
}

impl Operations {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
            list: Arc::default(),
        }
    }

    /// Like `Engine::compact`, but returns once the namespace is open. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn begin_compaction(
        &self,
        name: &NamespaceName,
        options: CompactionOptions,
    ) -> Result<Arc<Operation>> {
        let namespace = self.catalog.open_live(name).await?;
        let work = async move {
            namespace
                .shared
                .inspect_damage(expiry::purge_and_compact(&namespace, options).await)
        };
        self.spawn_operation(name, true, work.map_ok(Report::Compaction).boxed())
    }

    /// Starts to rewrite up to `max_segments` of the segments that Iceberg readers would misread. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn begin_rewrite(
        &self,
        name: &NamespaceName,
        max_segments: usize,
    ) -> Result<Arc<Operation>> {
        let namespace = self.catalog.open_live(name).await?;
        let work = async move {
            let report = iceberg::rewrite_outdated(&namespace, max_segments).await;
            namespace
                .shared
                .inspect_damage(report)
                .map(Report::Compaction)
        };
        self.spawn_operation(name, true, work.boxed())
    }

    /// Starts other work on a namespace as an operation. Errors: `Unavailable` if too many are running.
    pub fn begin(
        &self,
        name: &NamespaceName,
        work: BoxFuture<'static, Result<Report>>,
    ) -> Result<Arc<Operation>> {
        let work = inherit_creation_guard(Span::current().scope(work));
        self.spawn_operation(name, false, work.boxed())
    }

    fn spawn_operation(
        &self,
        name: &NamespaceName,
        is_compaction: bool,
        work: BoxFuture<'static, Result<Report>>,
    ) -> Result<Arc<Operation>> {
        let shared = Arc::clone(&self.shared);
        let id = shared.entropy.next_u128();
        let (operation, sender) = self
            .list
            .begin(name, id, shared.clock.now(), is_compaction)?;
        self.shared.tasks.spawn(async move {
            let outcome = work.await;
            let ended_at = shared.clock.now();
            // The receiver may have been dropped.
            let _ = sender.send(OperationOutcome {
                at: ended_at,
                outcome,
            });
        });
        Ok(operation)
    }

    /// Finds an operation that this node started on a namespace. Errors: `NotFound`, also after eviction.
    pub fn find(&self, name: &NamespaceName, token: &str) -> Result<Arc<Operation>> {
        self.list.find(name, token).ok_or_else(|| {
            Error::new(
                ErrorKind::NotFound,
                Code::OperationNotFound,
                format!("this node has no operation `{token}` on namespace `{name}`"),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> NamespaceName {
        NamespaceName::parse(text).expect("a legal name")
    }

    fn begin(operations: &OperationList, id: u128) -> Result<(Arc<Operation>, OutcomeSender)> {
        operations.begin(&name("books"), id, Timestamp(5), true)
    }

    #[tokio::test]
    async fn operation_is_found_by_namespace_and_token_and_keeps_its_outcome() {
        let operations = OperationList::default();
        let (operation, sender) = begin(&operations, 7).expect("room");
        let token = operation.token();
        assert!(operations.find(&name("films"), &token).is_none());
        assert!(operations.find(&name("books"), "7").is_none());
        let found = operations.find(&name("books"), &token).expect("known");
        assert!(found.has_ended().is_none());
        let ended = OperationOutcome {
            at: Timestamp(9),
            outcome: Err(Error::unavailable("claimed")),
        };
        sender.send(ended).expect("somebody listens");
        for _ in 0..2 {
            let ended = found.has_ended().expect("it was told");
            assert_eq!(ended.at, Timestamp(9));
            let error = ended.outcome.as_ref().expect_err("it failed");
            assert_eq!(error.message(), "claimed");
        }
    }

    #[tokio::test]
    async fn operation_whose_task_ends_without_a_result_has_an_unknown_outcome() {
        let (operation, sender) = begin(&OperationList::default(), 7).expect("room");
        drop(sender);
        let ended = operation.ended().await;
        let error = ended.outcome.as_ref().expect_err("nobody answers");
        assert_eq!(error.code(), Code::OutcomeUnknown);
    }

    #[test]
    fn one_namespace_leaves_places_to_the_others() {
        let operations = OperationList::default();
        let running =
            (0..NAMESPACE_OPERATIONS_MAX as u128).map(|id| begin(&operations, id).expect("room"));
        let mut running = Vec::from_iter(running);
        assert!(begin(&operations, 998).is_err());
        assert!(
            operations
                .begin(&name("films"), 999, Timestamp(5), true)
                .is_ok()
        );
        running.pop();
        assert!(begin(&operations, 998).is_ok());
    }

    #[test]
    fn oldest_finished_operation_is_evicted_but_never_a_running_one() {
        let operations = OperationList::default();
        let own_name = |id: u128| name(&format!("books-{id}"));
        let begin = |operations: &OperationList, id| {
            operations.begin(&own_name(id), id, Timestamp(5), true)
        };
        let mut running: Vec<_> = (0..TRACKED_OPERATIONS_MAX as u128)
            .map(|id| begin(&operations, id).expect("room"))
            .collect();
        let refused = begin(&operations, 999).expect_err("full");
        assert_eq!(refused.code(), Code::Unavailable);
        drop(running.split_off(10));
        let (_kept, _sender) = begin(&operations, 999).expect("room again");
        let knows = |id: u128| operations.find(&own_name(id), &format!("{id:032x}"));
        assert!(knows(9).is_some() && knows(10).is_none() && knows(11).is_some());
        assert!(knows(999).is_some());
    }
}
