//! The write path: enqueue, form a group, commit it, respond.
//!
//! Requests that arrive while a commit is in flight form the next group. A group is evaluated against the newest known state,
//! request by request, and becomes one slot. The commit runs on its own task, so a client that disconnects cannot leave it half
//! done. `writer.rs` is the entry. Read `group.rs` next, then `stage.rs`, `gather.rs`, `commit.rs`.

mod authors;
pub mod bind;
mod bulk;
mod cast;
mod commit;
mod creation;
pub(crate) mod distributed;
pub(crate) mod embed;
pub(crate) mod expiry;
mod forward;
mod gather;
mod group;
pub(crate) mod growth;
mod numbers;
mod operations;
mod pressure;
mod purge;
mod quota;
pub(crate) mod rehearsal;
mod replace;
mod stage;
mod tail_indexes;
#[cfg(test)]
mod tests;
mod vectors;
mod widen;
mod widener;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::oneshot;

use self::cast::write_with_casts;
use self::commit::{commit_group, observe_commit};
use self::pressure::apply_backpressure;
use crate::error::{Error, ErrorKind, Result};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::maintain;
use crate::namespace::{Forwarder, Namespace, WriteReply, WriteRequest, WriteTerms};
use crate::runtime::{CpuShare, WorkClass};
use crate::telemetry::Span;
use crate::types::WalSeq;
use crate::types::write::WriteOutcome;

pub(crate) use self::authors::{MODEL_AUTHOR, Selection};
pub use self::bulk::BulkLoad;
pub(crate) use self::creation::{FirstWrite, check_first_write, may_create};
pub(crate) use self::forward::forward;
pub(crate) use self::replace::{Replacement, replace};
pub(crate) use self::vectors::PaidVectors;
pub use self::widener::Widener;
pub(crate) use self::writer::Committer;
pub use self::writer::Writer;

/// Writes one request: resolves once it is durable and visible to every strong read.
///
/// Cancel safe: the write may still happen.
pub(crate) async fn write(
    namespace: &Arc<Namespace>,
    request: WriteRequest,
) -> Result<WriteOutcome> {
    write_on_terms(namespace, request, WriteTerms::default()).await
}

/// Like [`write`], for a request that this server has prepared.
pub(crate) async fn write_on_terms(
    namespace: &Arc<Namespace>,
    request: WriteRequest,
    terms: WriteTerms,
) -> Result<WriteOutcome> {
    match submit(namespace, request.clone(), terms, None).await {
        Err(refusal) if refusal.kind() == ErrorKind::InvalidRequest => {
            write_with_casts(namespace, request, refusal).await
        }
        result => result,
    }
}

/// Queues a request and waits for its outcome. The commit runs on its own task.
pub(crate) async fn submit(
    namespace: &Arc<Namespace>,
    request: WriteRequest,
    terms: WriteTerms,
    forwarder: Option<Forwarder>,
) -> Result<WriteOutcome> {
    let shared = &namespace.shared;
    namespace.touch();
    Span::child("admission")
        .scope(apply_backpressure(namespace))
        .await?;
    if request.batch.ends_embedding() {
        namespace.live_view().await?;
        maintain::commit_notes(namespace, State::notes_of_embeddings).await?;
    }
    let (sender, receiver) = oneshot::channel();
    let reply = WriteReply {
        sender,
        span: Span::child("write"),
        forwarder,
        terms,
    };
    if namespace.queue.enqueue(&namespace.name, request, reply)? {
        let commits = WorkClass::Write.scope(drain_queue(Arc::clone(namespace)));
        shared.tasks.spawn(CpuShare::inherit(commits));
    }
    receiver.await.unwrap_or_else(|_| {
        Err(Error::outcome_unknown(
            "the commit task ended without a result",
        ))
    })
}

/// Commits groups until the queue is empty.
async fn drain_queue(namespace: Arc<Namespace>) {
    loop {
        let mut guard = namespace.lock_log().await;
        // Form the group under the lock, so that it includes all requests that arrived during the last commit.
        let Some((requests, replies)) = namespace.queue.next_group() else {
            return;
        };
        let outcomes = {
            let span = Span::shared("commit", replies.iter().map(|reply| &reply.span));
            span.set_number("elacsym.requests", requests.len());
            let began_ms = namespace.shared.clock.monotonic_ms();
            let result = span
                .scope(commit_group(&namespace, &mut guard, &requests, &replies))
                .await;
            let n_answered = result
                .as_ref()
                .map_or(requests.len(), |outcomes| outcomes.iter().flatten().count());
            observe_commit(&namespace, result.as_ref().err(), n_answered, began_ms);
            result.unwrap_or_else(|error| {
                span.fail(error.code().name());
                requests
                    .iter()
                    .map(|_| Some(Err(error.duplicate())))
                    .collect()
            })
        };
        drop(guard);
        let mut deferred = Vec::new();
        for ((request, reply), outcome) in requests.iter().zip(replies).zip(outcomes) {
            let Some(outcome) = outcome else {
                deferred.push((request.clone(), reply));
                continue;
            };
            drop(reply.span);
            // The client may have disconnected; the write stands.
            let _ = reply.sender.send(outcome);
        }
        namespace.queue.put_back(deferred);
    }
}

/// Changes settings, given in their stored form. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
pub(crate) async fn configure(
    namespace: &Arc<Namespace>,
    settings: BTreeMap<String, Option<String>>,
) -> Result<WalSeq> {
    let entry = |batch| Entry::Configure {
        batch,
        settings: settings.clone(),
    };
    maintain::commit_in_lifecycle(namespace, Lifecycle::Live, entry).await
}
