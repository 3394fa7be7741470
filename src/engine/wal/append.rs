//! Appending one slot: drives `lsm::Append` against the bucket.

use super::{Proof, Wal};
use crate::error::{Error, Result};
use crate::format::{path, wal as codec};
use crate::lsm::{Anchor, Append, AppendEvent, AppendStep, Link, SlotHeader, State};
use crate::runtime::{FailPoint, failpoint};
use crate::store::{Attempts, CreateOutcome, GetOutcome, StoreError};
use crate::types::{Nonce, SlotName};

/// The outcome of an append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppendStatus {
    /// The entry is slot n+1, durable, and every later strong read sees it.
    Committed(SlotHeader),
    /// Another writer won slot n+1. Unless catching up finds the log truncated, the entry is definitely not
    /// in it; after a truncation that slot may be void, and the batch must be looked up.
    Lost,
    /// The log was truncated past this node's state: reopen and look the batch up.
    Reopen,
}

impl Wal {
    /// Puts the body into the slot after `state`.
    ///
    /// Errors: `Unavailable` if definitely nothing was written; `OutcomeUnknown` if the outcome could not be resolved.
    /// Cancel safety: none; run it on its own task, since a dropped append may still commit.
    pub async fn append(
        &self,
        state: &State,
        body: &mut codec::Body,
        proof: &mut Proof,
    ) -> Result<AppendStatus> {
        let (mut append, mut step) = Append::begin(state, self.nonce());
        let mut facts = SlotHeader {
            seq: state.seq.next(),
            slot: state.next_slot(),
            nonce: Nonce(0),
            written_at: self.clock.now(),
            body_bytes: body.len() as u64,
            link: Some(Link {
                previous: state.slot_hash,
                hash: None,
            }),
        };
        let mut n_creates = 0_u32;
        let (mut attempts, mut retry_after_ms) = (Attempts::default(), None);
        let mut last_failure: Option<String> = None;
        // The store's time in the `Created` response only: a slot found by reading back may be far behind the newest.
        let mut created_date = None;
        loop {
            let event = match step {
                AppendStep::Create { slot, nonce } => {
                    if n_creates > 0
                        && !self
                            .bucket
                            .back_off(&mut attempts, retry_after_ms.take())
                            .await
                    {
                        return Err(self.unknown_outcome_error(&facts, last_failure));
                    }
                    facts.nonce = nonce;
                    n_creates += 1;
                    let key = path::slot(self.id, slot);
                    match self.create_slot(&key, body, &facts).await {
                        Ok(CreateOutcome::Created { store_date }) => {
                            created_date = store_date;
                            AppendEvent::Created {
                                fresh: self.is_fresh(*proof, store_date),
                            }
                        }
                        Ok(CreateOutcome::Exists) => AppendEvent::Exists,
                        Ok(CreateOutcome::Unknown(error)) => {
                            retry_after_ms = error.retry_after_ms();
                            last_failure = Some(error.to_string());
                            if error.is_throttled() {
                                AppendEvent::Throttled
                            } else {
                                AppendEvent::Unknown
                            }
                        }
                        // A rejected first attempt means that nothing was written. A rejected retry says nothing about
                        // earlier attempts.
                        Err(error @ StoreError::Determinate { .. }) if n_creates == 1 => {
                            return Err(error.into());
                        }
                        Err(error) => {
                            last_failure = Some(error.to_string());
                            AppendEvent::Unknown
                        }
                    }
                }
                AppendStep::ReadSlot { slot } => self.read_nonce(slot, &mut last_failure).await,
                AppendStep::CheckAnchor(anchor) => match self.prove(anchor).await {
                    Ok(true) => {
                        proof.renew(self.plausible(created_date));
                        AppendEvent::AnchorHolds
                    }
                    Ok(false) => AppendEvent::AnchorBroken,
                    Err(error) => {
                        last_failure = Some(error.chain());
                        AppendEvent::AnchorUnread
                    }
                },
                AppendStep::Committed(nonce) => {
                    facts.nonce = nonce;
                    return Ok(AppendStatus::Committed(body.hashed(facts)));
                }
                AppendStep::Lost => return Ok(AppendStatus::Lost),
                AppendStep::Reopen => return Ok(AppendStatus::Reopen),
                AppendStep::GiveUp => return Err(self.unknown_outcome_error(&facts, last_failure)),
            };
            step = append.step(event, self.nonce());
        }
    }

    /// Empties a slot that the log has been truncated past. The key stays occupied, as the grace period needs. Errors: `Unavailable`.
    pub async fn erase_slot(&self, slot: SlotName) -> Result<()> {
        let key = path::slot(self.id, slot);
        Ok(self.bucket.put(&key, codec::erased_slot().into()).await?)
    }

    /// Sends a single create request for a slot.
    async fn create_slot(
        &self,
        key: &str,
        body: &mut codec::Body,
        facts: &SlotHeader,
    ) -> Result<CreateOutcome, StoreError> {
        let seal_failpoint = failpoint::reach(FailPoint::SealSlot);
        if seal_failpoint.before().await.is_some() {
            return Err(StoreError::determinate("create", key, "failpoint w1"));
        }
        let bytes = body.seal(facts);
        // Sealing has no response that could be lost.
        let _ = seal_failpoint.after().await;
        let lost_response = |_| StoreError::indeterminate("create", key, "failpoint w2");
        let create_failpoint = failpoint::reach(FailPoint::CreateSlot);
        if let Some(injected) = create_failpoint.before().await {
            return Ok(CreateOutcome::Unknown(lost_response(injected)));
        }
        let outcome = self.bucket.create(key, bytes).await;
        match create_failpoint.after().await {
            Some(injected) => Ok(CreateOutcome::Unknown(lost_response(injected))),
            None => outcome,
        }
    }

    /// The anchor check of an append.
    async fn prove(&self, anchor: Anchor) -> Result<bool> {
        let anchor_failpoint = failpoint::reach(FailPoint::CheckAnchor);
        if anchor_failpoint.before().await.is_some() {
            return Err(Error::unavailable("failpoint w3"));
        }
        let is_anchored = self.anchor_holds(anchor).await?;
        if anchor_failpoint.after().await.is_some() {
            return Err(Error::unavailable("failpoint w3"));
        }
        Ok(is_anchored && !failpoint::forces(FailPoint::ReopenLog))
    }

    async fn read_nonce(&self, slot: SlotName, last_failure: &mut Option<String>) -> AppendEvent {
        let key = path::slot(self.id, slot);
        let header = 0..codec::HEADER_BYTES as u64;
        let stored_header = match self.bucket.get_range(&key, header).await {
            Ok(GetOutcome::Missing { .. }) => return AppendEvent::SlotMissing,
            // As for any lost slot, catching up finds the truncation, and the batch is then looked up.
            Ok(GetOutcome::Found(object)) if codec::is_erased(&object.bytes) => {
                return AppendEvent::SlotFound { nonce: Nonce(0) };
            }
            Ok(GetOutcome::Found(object)) => codec::decode_header(&key, &object.bytes),
            Err(error) => Err(error.into()),
        };
        match stored_header {
            Ok(header) => AppendEvent::SlotFound {
                nonce: header.nonce,
            },
            Err(error) => {
                *last_failure = Some(error.chain());
                AppendEvent::SlotUnread
            }
        }
    }

    fn nonce(&self) -> Nonce {
        Nonce(self.entropy.next_u128())
    }

    fn unknown_outcome_error(&self, facts: &SlotHeader, last_failure: Option<String>) -> Error {
        Error::outcome_unknown(format!(
            "commit {} of namespace {} may or may not have happened: {}",
            facts.seq,
            self.id,
            last_failure.unwrap_or_else(|| "the store's response was inconclusive".to_owned())
        ))
    }
}
