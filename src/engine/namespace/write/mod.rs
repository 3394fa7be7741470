//! The write path: enqueue, form a group, commit it, respond.
//!
//! Requests that arrive while a commit is in flight form the next group. A group is evaluated against the newest known state,
//! request by request, and becomes one slot. The commit runs on its own task, so a client that disconnects cannot leave it half
//! done. Read `group.rs` next, then `stage.rs`, `gather.rs`, `commit.rs`.

mod authors;
mod cast;
mod commit;
mod gather;
mod group;
mod pressure;
mod stage;
#[cfg(test)]
mod tests;

pub(in crate::namespace) use commit::AppendAttempt;

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::IdempotencyKey;
use super::handle::Namespace;
use crate::error::{Error, ErrorKind, Result};
use crate::telemetry::Span;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::types::limits;

/// A write request awaiting commit.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) batch: Arc<WriteBatch>,
    pub(crate) key: Option<IdempotencyKey>,
}

/// The reply channel of a request.
#[derive(Debug)]
struct Reply {
    sender: oneshot::Sender<Result<WriteOutcome>>,
    span: Span,
}

/// Requests waiting for the next commit.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue(Mutex<QueueState>);

#[derive(Debug, Default)]
struct QueueState {
    requests: VecDeque<(Request, Reply)>,
    /// Whether the commit task is running.
    running: bool,
}

impl Namespace {
    /// Writes one request: resolves once it is durable and visible to every strong read.
    ///
    /// Cancel safe: the write may still happen.
    pub(crate) async fn write(self: &Arc<Self>, request: Request) -> Result<WriteOutcome> {
        match self.submit(request.clone()).await {
            Err(refused) if refused.kind() == ErrorKind::InvalidRequest => {
                self.write_with_casts(request, refused).await
            }
            written => written,
        }
    }

    async fn submit(self: &Arc<Self>, request: Request) -> Result<WriteOutcome> {
        self.touch();
        Span::child("admission").scope(self.hold_back()).await?;
        let (sender, answer) = oneshot::channel();
        let reply = Reply {
            sender,
            span: Span::child("write"),
        };
        if self.enqueue(request, reply)? {
            let namespace = Arc::clone(self);
            self.shared
                .tasks
                .spawn(async move { namespace.commit_groups().await });
        }
        answer.await.unwrap_or_else(|_| {
            Err(Error::outcome_unknown(
                "the commit task ended without a result",
            ))
        })
    }

    /// Adds a request; `true` if the caller must start the committing task.
    fn enqueue(&self, request: Request, reply: Reply) -> Result<bool> {
        let mut waiting = self.queue.0.lock();
        if waiting.requests.len() >= limits::WRITE_QUEUE_MAX {
            return Err(Error::unavailable(format!(
                "namespace `{}` is at its limit of {} queued writes",
                self.name,
                limits::WRITE_QUEUE_MAX
            ))
            .with_retry_after_ms(1_000));
        }
        waiting.requests.push_back((request, reply));
        Ok(!std::mem::replace(&mut waiting.running, true))
    }

    /// Commits groups until the queue is empty.
    async fn commit_groups(self: &Arc<Self>) {
        loop {
            let mut slot = self.log.lock().await;
            // Form the group under the lock, so that it includes all requests that arrived during the last commit.
            let Some((requests, replies)) = self.next_group() else {
                return;
            };
            let outcomes = {
                let span = Span::shared("commit", replies.iter().map(|reply| &reply.span));
                span.number("elacsym.requests", requests.len())
                    .scope(self.commit_group(&mut slot, requests))
                    .await
            };
            drop(slot);
            for (reply, outcome) in replies.into_iter().zip(outcomes) {
                drop(reply.span);
                // The client may have disconnected; the write stands.
                let _ = reply.sender.send(outcome);
            }
        }
    }

    fn next_group(&self) -> Option<(Arc<[Request]>, Vec<Reply>)> {
        let mut waiting = self.queue.0.lock();
        let mut requests = Vec::new();
        let mut replies = Vec::new();
        let mut bytes = 0;
        while let Some((next, _)) = waiting.requests.front() {
            bytes += next.batch.bytes;
            // Filters are evaluated against the state before the group, so a write by filter must come first.
            let later = bytes > limits::GROUP_BYTES_MAX || next.batch.is_by_filter();
            if !requests.is_empty() && later {
                break;
            }
            if let Some((request, reply)) = waiting.requests.pop_front() {
                requests.push(request);
                replies.push(reply);
            }
        }
        if requests.is_empty() {
            waiting.running = false;
            return None;
        }
        Some((requests.into(), replies))
    }
}
