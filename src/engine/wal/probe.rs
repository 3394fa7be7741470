//! Checking whether a state is still the newest: drives `lsm::Probe` against the bucket.

use super::{Proof, Wal};
use crate::error::Result;
use crate::format::{path, wal as codec};
use crate::lsm::{Anchor, Probe, ProbeEvent, ProbeStep};
use crate::store::GetOutcome;
use crate::store::count::record_log_check;

/// The outcome of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// The state was the newest at some moment after the call began.
    Current {
        /// The state's freshness proof, renewed if the anchor was checked.
        proof: Proof,
    },
    /// The log has new slots or was truncated past this state: catch up.
    Behind,
}

impl Wal {
    /// Checks whether the state of `probe` is still the newest. `proof` must belong to that state or an earlier one.
    /// Costs one GET, plus one for the anchor unless the proof is fresh by the store's clock.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming a corrupt block head. Cancel safe: nothing changes.
    pub async fn probe(&self, probe: Probe, mut proof: Proof) -> Result<ProbeOutcome> {
        let mut missing_date = None;
        let mut step = probe.begin();
        loop {
            let event = match step {
                ProbeStep::ReadSlot { slot } => {
                    let key = path::slot(self.id, slot);
                    let header = 0..codec::HEADER_BYTES as u64;
                    match self.bucket.get_range(&key, header).await? {
                        GetOutcome::Found(header) => {
                            record_log_check(header.bytes.len());
                            ProbeEvent::Found
                        }
                        GetOutcome::Missing { store_date } => {
                            missing_date = store_date;
                            let is_fresh = self.is_fresh(proof, store_date);
                            ProbeEvent::Missing { fresh: is_fresh }
                        }
                    }
                }
                ProbeStep::CheckAnchor(anchor) => {
                    if self.anchor_holds(anchor).await? {
                        if let Anchor::Head { .. } = anchor {
                            record_log_check(codec::HEADER_BYTES);
                        }
                        proof.renew(self.plausible(missing_date));
                        ProbeEvent::AnchorHolds
                    } else {
                        ProbeEvent::AnchorBroken
                    }
                }
                ProbeStep::Current => return Ok(ProbeOutcome::Current { proof }),
                ProbeStep::Behind => return Ok(ProbeOutcome::Behind),
            };
            step = probe.step(event);
        }
    }
}
