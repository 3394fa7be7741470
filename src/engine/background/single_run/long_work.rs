//! The work that may take a whole run: merges and index builds, and beside them backfills.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, join};
use futures::stream::{self, StreamExt};

use super::{NAMESPACES_AT_ONCE, Run, WorkKind};
use crate::boxed;
use crate::maintain;
use crate::namespace::{Namespace, flushed_seq_if_dirty};

/// The namespaces in which visits have found long work, and which stay open for it.
#[derive(Default)]
pub(super) struct LongWork {
    merges: Vec<Arc<Namespace>>,
    backfills: Vec<Arc<Namespace>>,
}

impl Run<'_> {
    /// Queues the long work that is due in a namespace. Beyond the limit on open namespaces, only a hint is left.
    pub(super) fn queue_long_work(&self, namespace: &Arc<Namespace>) {
        let queue_if_room = |queue: &mut Vec<Arc<Namespace>>, kind: WorkKind| {
            self.mark_unfinished(&namespace.name, kind, namespace.id());
            if queue.len() < self.jobs.shared.options.open_namespaces_max {
                queue.push(Arc::clone(namespace));
            }
        };
        let mut long_work = self.long_work.lock();
        if namespace.needs_merge_or_index() {
            queue_if_room(&mut long_work.merges, WorkKind::Merges);
        }
        if self.jobs.has_backfills(namespace) {
            queue_if_room(&mut long_work.backfills, WorkKind::Backfills);
        }
    }

    /// Does the long work that is queued now.
    #[boxed]
    pub(super) async fn do_long_work(&self) {
        let mut long_work = std::mem::take(&mut *self.long_work.lock());
        self.shuffle(&mut long_work.merges);
        self.shuffle(&mut long_work.backfills);
        let mut merges = Vec::new();
        for namespace in long_work.merges {
            merges.push(self.merge(namespace));
        }
        let mut backfills = Vec::new();
        for namespace in long_work.backfills {
            backfills.push(self.backfill(namespace));
        }
        join(run_in_turn(merges), run_in_turn(backfills)).await;
    }

    #[boxed]
    async fn merge(&self, namespace: Arc<Namespace>) {
        let name = namespace.name.clone();
        let merges = async move { maintain::merge_and_index(&namespace).await };
        if let Some(n_merges) = self.step(&name, merges).await {
            self.report.lock().merges += n_merges;
            self.mark_finished(&name, WorkKind::Merges);
        }
    }

    #[boxed]
    async fn backfill(&self, namespace: Arc<Namespace>) {
        let name = &namespace.name;
        let jobs = self.jobs.clone();
        let handle = Arc::clone(&namespace);
        let backfills = async move { Ok(jobs.advance_backfills(&handle).await) };
        let Some(must_wait) = self.step(name, backfills).await else {
            return;
        };
        self.flush(&namespace).await;
        if must_wait {
            self.report.lock().waiting_backfills.push(name.clone());
        } else if flushed_seq_if_dirty(&namespace.view()).is_none() {
            self.mark_finished(name, WorkKind::Backfills);
        }
    }
}

/// Starts jobs in their order, a few at a time.
fn run_in_turn(jobs: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, ()> {
    let outcomes = stream::iter(jobs).buffer_unordered(NAMESPACES_AT_ONCE);
    outcomes.collect::<()>().boxed()
}
