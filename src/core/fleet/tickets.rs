//! The rule that makes a forwarded write apply once (`docs/decisions/0018-forwarded-writes-need-approval.md`).
//!
//! The committer asks the forwarder before each slot that it tries. A forwarder that stops waiting closes its ticket, after which
//! the write can only be in the slot that it approved last.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::lsm::entry::Id16;
use crate::types::WalSeq;
use crate::types::write::WriteOutcome;

/// A committer's request to put forwarded writes into a slot. All slots that it tried for them before are lost.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Intent {
    /// The position of the slot.
    pub seq: WalSeq,
    /// The id of the entry.
    pub batch: Id16,
    /// The writes of one forwarder.
    pub writes: Vec<Proposal>,
}

/// A write in an intent.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proposal {
    /// The forwarder's name for the write.
    pub ticket: Id16,
    /// The committer's name for it, which tells apart the copies of a call that arrived twice.
    pub delivery: Id16,
    /// Counts the intents of the delivery, which may arrive out of order.
    pub attempt: u32,
    /// The outcome if the slot is won.
    pub outcome: WriteOutcome,
}

/// The only entry that may hold a forwarded write.
#[derive(Debug, Clone)]
pub struct Approval {
    /// The position of the slot.
    pub seq: WalSeq,
    /// The id of the entry.
    pub batch: Id16,
    /// The write.
    pub proposal: Proposal,
}

/// The writes that a server has forwarded and still waits for.
#[derive(Debug, Clone, Default)]
pub struct Tickets(BTreeMap<Id16, Option<Approval>>);

impl Tickets {
    /// Begins to wait for a write.
    pub fn open(&mut self, ticket: Id16) {
        self.0.insert(ticket, None);
    }

    /// Returns for each write of an intent whether it may be committed.
    pub fn approve(&mut self, intent: Intent) -> Vec<bool> {
        let Intent { seq, batch, writes } = intent;
        let approve = |proposal: Proposal| {
            let Some(approval) = self.0.get_mut(&proposal.ticket) else {
                return false;
            };
            let is_newest = approval.as_ref().is_none_or(|earlier| {
                earlier.proposal.delivery == proposal.delivery
                    && earlier.proposal.attempt <= proposal.attempt
            });
            if is_newest {
                *approval = Some(Approval {
                    seq,
                    batch,
                    proposal,
                });
            }
            is_newest
        };
        writes.into_iter().map(approve).collect()
    }

    /// Refuses all later intents for a write, and returns the last one that was approved.
    pub fn close(&mut self, ticket: Id16) -> Option<Approval> {
        self.0.remove(&ticket).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_refuses_a_second_delivery_an_older_attempt_and_everything_once_closed() {
        let intent = |delivery, attempt: u32| Intent {
            seq: WalSeq(attempt.into()),
            batch: Id16(0),
            writes: vec![Proposal {
                ticket: Id16(7),
                delivery: Id16(delivery),
                attempt,
                outcome: WriteOutcome::default(),
            }],
        };
        let mut tickets = Tickets::default();
        tickets.open(Id16(7));
        for (delivery, attempt, is_approved) in
            [(1, 1, true), (1, 2, true), (2, 3, false), (1, 1, false)]
        {
            assert_eq!(tickets.approve(intent(delivery, attempt)), [is_approved]);
        }
        assert_eq!(
            tickets.close(Id16(7)).map(|approval| approval.seq),
            Some(WalSeq(2))
        );
        assert_eq!(tickets.approve(intent(1, 3)), [false]);
    }
}
