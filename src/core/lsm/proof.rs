//! Freshness proofs: the time, by the store's clock, at which this node last verified that its state was the newest.

use crate::types::Timestamp;

/// A block is deleted only after a later block, a `Truncate` and the store's one-hour grace period: within
/// five minutes of a proof nothing after the proven state can have been deleted.
const FRESH_MS: i64 = 5 * 60 * 1_000;

/// The store's Date of the last anchored proof.
///
/// A proof belongs to a state: no slot *after that state* had been deleted at the date. It is also valid for later
/// states, but never for an older one, whose next slot may have been deleted long before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Proof {
    anchored_at: Option<Timestamp>,
}

impl Proof {
    /// Whether a response with this store Date can be trusted without an anchor check. False if the Date is missing or
    /// precedes the proof.
    pub fn is_fresh(self, reply: Option<Timestamp>) -> bool {
        match (self.anchored_at, reply) {
            (Some(anchored), Some(reply)) => (0..FRESH_MS).contains(&(reply.0 - anchored.0)),
            _ => false,
        }
    }

    /// Records a successful anchor check. `store_date` comes from the response that created the slot or reported it
    /// missing: the date of the anchor read would be too late, since the log may have advanced in between.
    pub fn renew(&mut self, store_date: Option<Timestamp>) {
        if store_date.is_some() {
            self.anchored_at = store_date;
        }
    }

    /// The newer of two proofs of one state.
    #[must_use]
    pub fn newer(self, other: Self) -> Self {
        Self {
            anchored_at: self.anchored_at.max(other.anchored_at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freshness_proof_holds_only_for_five_minutes_on_the_same_clock() {
        let at = |seconds: i64| Some(Timestamp(seconds * 1_000));
        let mut proof = Proof::default();
        assert!(!proof.is_fresh(at(0)), "nothing proven yet");
        proof.renew(at(1_000));
        let cases = [
            (at(1_000), true),
            (at(1_299), true),
            (at(1_300), false),
            (at(999), false),
            (None, false),
        ];
        for (reply, expected) in cases {
            assert_eq!(proof.is_fresh(reply), expected, "reply {reply:?}");
        }
        proof.renew(None);
        assert!(
            proof.is_fresh(at(1_001)),
            "an undated proof keeps the dated one"
        );
    }
}
