//! The queue in which writes wait for the next commit and form groups.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use tokio::sync::oneshot;

use super::node::GrowthPermit;
use crate::error::{Error, Result};
use crate::lsm::entry::Id16;
use crate::peers::Peer;
use crate::telemetry::Span;
use crate::types::lock::Mutex;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::types::{DocId, NamespaceName, limits};

/// Hashes of a request's `Idempotency-Key` and of its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct IdempotencyKey {
    /// First 16 bytes of the key's SHA-256.
    pub key: u128,
    /// First 16 bytes of the body's SHA-256.
    pub body: u128,
}

/// A write request awaiting commit.
#[derive(Debug, Clone)]
pub(crate) struct WriteRequest {
    pub(crate) batch: Arc<WriteBatch>,
    pub(crate) key: Option<IdempotencyKey>,
}

/// The terms on which this server has prepared a request.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteTerms {
    /// The memory that it grows into, held until its commit ends.
    pub(crate) memory: GrowthPermit,
    /// The only documents that it may write, if texts that would change none have placeholders for vectors.
    pub(crate) writable_ids: Option<Arc<BTreeSet<DocId>>>,
}

/// The reply channel of a request.
#[derive(Debug)]
pub(crate) struct WriteReply {
    pub(crate) sender: oneshot::Sender<Result<WriteOutcome>>,
    pub(crate) span: Span,
    pub(crate) forwarder: Option<Forwarder>,
    pub(crate) terms: WriteTerms,
}

/// The server that has forwarded a write, and must approve each slot for it.
#[derive(Debug)]
pub(crate) struct Forwarder {
    pub(crate) peer: Arc<Peer>,
    pub(crate) ticket: Id16,
    pub(crate) delivery: Id16,
    pub(crate) n_attempts: AtomicU32,
}

/// Requests waiting for the next commit.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue(Mutex<QueueState>);

#[derive(Debug, Default)]
struct QueueState {
    requests: VecDeque<(WriteRequest, WriteReply)>,
    /// Whether the commit task is running.
    is_committing: bool,
}

impl CommitQueue {
    /// Adds a request; `true` if the caller must start the committing task.
    pub(crate) fn enqueue(
        &self,
        name: &NamespaceName,
        request: WriteRequest,
        reply: WriteReply,
    ) -> Result<bool> {
        let mut queue = self.0.lock();
        if queue.requests.len() >= limits::WRITE_QUEUE_MAX {
            return Err(Error::unavailable(format!(
                "namespace `{name}` is at its limit of {} queued writes",
                limits::WRITE_QUEUE_MAX
            ))
            .with_retry_after_ms(1_000));
        }
        queue.requests.push_back((request, reply));
        Ok(!std::mem::replace(&mut queue.is_committing, true))
    }

    /// Returns requests of the last group to the front of the queue, in their order.
    pub(crate) fn put_back(&self, requests: Vec<(WriteRequest, WriteReply)>) {
        let mut queue = self.0.lock();
        for request in requests.into_iter().rev() {
            queue.requests.push_front(request);
        }
    }

    /// Takes the requests of the next commit. `None` tells the committing task to end.
    pub(crate) fn next_group(&self) -> Option<(Arc<[WriteRequest]>, Vec<WriteReply>)> {
        let mut queue = self.0.lock();
        let mut requests = Vec::new();
        let mut replies = Vec::new();
        let mut bytes = 0;
        while let Some((next_request, _)) = queue.requests.front() {
            bytes += next_request.batch.bytes;
            // Filters are evaluated against the state before the group, so a write by filter must come first.
            let needs_own_group =
                bytes > limits::GROUP_BYTES_MAX || next_request.batch.is_by_filter();
            if !requests.is_empty() && needs_own_group {
                break;
            }
            if let Some((request, reply)) = queue.requests.pop_front() {
                requests.push(request);
                replies.push(reply);
            }
        }
        if requests.is_empty() {
            queue.is_committing = false;
            return None;
        }
        Some((requests.into(), replies))
    }
}
