//! Forwarded writes: the forwarder's call and its fallback, and the committer's request for approval.
//!
//! `src/core/fleet/tickets.rs` has the rule that makes them apply once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::join_all;

use super::group::Disposition;
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::messages::{ForwardedWrite, PeerRequest, PeerResponse, PortableBatch};
use crate::fleet::{Approval, Intent, Proposal, ServerId};
use crate::lsm::entry::Id16;
use crate::lsm::state::BatchStatus;
use crate::lsm::{Entry, State};
use crate::maintain;
use crate::namespace::{Namespace, WriteReply, WriteRequest};
use crate::peers::{Fleet, Peer};
use crate::runtime::clock::within_ms;
use crate::types::WalSeq;
use crate::types::write::WriteOutcome;

/// The largest write that is forwarded. A larger one gains little from a group, and is committed in its server's turn.
const FORWARDED_BYTES_MAX: usize = 16 << 20;
/// The wait for a committer that answers pings, milliseconds.
const COMMIT_WAIT_MS: u64 = 5_000;
/// The time for which a forwarder may hold up a group, milliseconds.
const APPROVAL_WAIT_MS: u64 = 500;

/// A write that this server waits for. Once it is dropped, no further slot is approved.
struct OpenTicket<'a>(&'a Fleet, Id16);

impl OpenTicket<'_> {
    fn close(&self) -> Option<Approval> {
        self.0.tickets.lock().close(self.1)
    }
}

impl Drop for OpenTicket<'_> {
    fn drop(&mut self) {
        self.close();
    }
}

/// Has the namespace's preferred server commit a write. `None` means that it has not and never will, so the caller must.
///
/// Errors: `OutcomeUnknown` if the server fails and the log cannot be read. Cancel safe: the write may still happen.
#[boxed]
pub(crate) async fn forward(
    namespace: &Arc<Namespace>,
    request: &WriteRequest,
) -> Result<Option<WriteOutcome>> {
    let shared = &namespace.shared;
    // A server that shuts down no longer listens, so it could not approve.
    let fleet = shared
        .fleet
        .get()
        .filter(|_| request.batch.bytes <= FORWARDED_BYTES_MAX && !shared.shutdown.is_triggered());
    let route = fleet.and_then(|fleet| {
        Some((
            fleet,
            fleet.committer(&namespace.name)?,
            PortableBatch::new(&request.batch)?,
        ))
    });
    let Some((fleet, committer, batch)) = route else {
        return Ok(None);
    };
    // This server then follows the log, and can take over at once.
    namespace.touch();
    let ticket = OpenTicket(fleet, Id16(shared.entropy.next_u128()));
    let call = PeerRequest::Write(Box::new(ForwardedWrite {
        name: namespace.name.clone(),
        namespace: namespace.id(),
        ticket: ticket.1,
        key: request.key.map(|key| (key.key, key.body)),
        batch,
    }));
    let kind = call.kind();
    let bytes = shared
        .compute
        .run_sized(request.batch.bytes as u64, move || call.encode())
        .await??;
    fleet.tickets.lock().open(ticket.1);
    let response = within_ms(COMMIT_WAIT_MS, committer.call_encoded(kind, bytes)).await;
    match (response, ticket.close()) {
        (Some(PeerResponse::Written(outcome, delivery)), approval)
            if approval.as_ref().is_none_or(|approval| approval.proposal.delivery == delivery) => Ok(Some(outcome)),
        (_, None) => Ok(None),
        (_, Some(approval)) => shared.run_detached(settle(Arc::clone(namespace), approval)).await.map_err(|error| {
            Error::outcome_unknown("the server that was committing the write failed, and the log does not tell the outcome").with_source(error)
        }),
    }
}

/// Finds out whether an approved entry is in the log. If its slot is still free, an empty entry races it.
async fn settle(namespace: Arc<Namespace>, approval: Approval) -> Result<Option<WriteOutcome>> {
    let Approval {
        seq,
        batch,
        proposal,
    } = approval;
    namespace.current_view().await?;
    let fill_slot = |state: &State, batch| {
        Ok((state.seq < seq).then(|| Entry::Configure {
            batch,
            settings: BTreeMap::new(),
        }))
    };
    if maintain::commit_with(&namespace, fill_slot).await? == Some(seq) {
        return Ok(None);
    }
    let view = namespace.view();
    match view.state.find_batch(batch, seq) {
        BatchStatus::Committed(seq) => Ok(Some(WriteOutcome {
            seq,
            ..proposal.outcome
        })),
        BatchStatus::Absent if view.seq >= seq => Ok(None),
        _ => Err(Error::unavailable(format!(
            "the state at {} has no record of commit {seq}",
            view.seq
        ))),
    }
}

/// Asks the forwarders of a group's writes to approve a slot. Returns the positions of the writes that must stay out of it.
pub(super) async fn seek_approval(
    replies: &[WriteReply],
    dispositions: &[Disposition],
    seq: WalSeq,
    batch: Id16,
) -> BTreeSet<usize> {
    let mut intents: BTreeMap<ServerId, (&Peer, Vec<usize>, Vec<Proposal>)> = BTreeMap::new();
    for (position, (reply, disposition)) in replies.iter().zip(dispositions).enumerate() {
        if let (Some(forwarder), Disposition::Applies(outcome)) = (&reply.forwarder, disposition) {
            let (_, positions, writes) = intents.entry(forwarder.peer.record.id).or_insert((
                &forwarder.peer,
                Vec::new(),
                Vec::new(),
            ));
            positions.push(position);
            writes.push(Proposal {
                ticket: forwarder.ticket,
                delivery: forwarder.delivery,
                attempt: forwarder.n_attempts.fetch_add(1, Ordering::Relaxed),
                outcome: outcome.clone(),
            });
        }
    }
    let mut calls = Vec::new();
    for (peer, positions, writes) in intents.into_values() {
        calls.push(unapproved_positions(
            peer,
            positions,
            Intent { seq, batch, writes },
        ));
    }
    join_all(calls).await.into_iter().flatten().collect()
}

async fn unapproved_positions(
    peer: &Peer,
    mut positions: Vec<usize>,
    intent: Intent,
) -> Vec<usize> {
    if let Some(PeerResponse::Approvals(approvals)) =
        within_ms(APPROVAL_WAIT_MS, peer.call(&PeerRequest::Intent(intent))).await
    {
        let mut approvals = approvals.into_iter();
        positions.retain(|_| approvals.next() != Some(true));
    }
    positions
}
