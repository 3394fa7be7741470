//! A namespace's log in the bucket: the IO driver for the state machines in `lsm`.
//!
//! Owns: appending a slot, reading slots, checking anchors, renewing freshness proofs.
//! Must not know: rows' meaning, requests, names. Read `append.rs` first.

mod advance;
mod append;
mod probe;
mod search;

use std::sync::Arc;

use crate::error::{Error, Fact, Result};
use crate::format::{Slot, path, wal as codec};
use crate::lsm::{Anchor, SlotHeader};
use crate::store::{Bucket, StoreKind, VerifiedRead, read_verified};
use crate::types::{Clock, Entropy, NamespaceId, SlotName, Timestamp, limits};

pub use crate::lsm::Proof;
pub use advance::AdvanceOutcome;
pub(crate) use advance::gap_error;
pub use append::AppendStatus;
pub use probe::ProbeOutcome;
pub use search::SlotReader;

/// Options for writing logs.
#[derive(Debug, Clone, Copy)]
pub struct WalOptions {
    /// Whether to check the anchor even when the store's clock would allow skipping it.
    pub always_check_anchor: bool,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            always_check_anchor: true,
        }
    }
}

/// A stateless handle to one namespace's log.
#[derive(Debug, Clone)]
pub struct Wal {
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    id: NamespaceId,
    may_skip_anchor: bool,
}

/// The result of reading a slot.
#[derive(Debug)]
enum ReadSlot {
    /// The complete, verified slot, and its bytes.
    Found(Box<Slot>, bytes::Bytes),
    /// The slot does not exist.
    Missing {
        /// The store's time in the response, if reported.
        store_date: Option<Timestamp>,
    },
    /// The log was truncated past the slot, and erasure has emptied it.
    Erased,
}

impl Wal {
    /// Creates a handle.
    pub fn new(
        bucket: Arc<dyn Bucket>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        id: NamespaceId,
        options: WalOptions,
    ) -> Self {
        // A store without its own clock cannot prove freshness; a local one has no grace period to rely on.
        let may_skip_anchor = bucket.kind() == StoreKind::Http && !options.always_check_anchor;
        Self {
            bucket,
            clock,
            entropy,
            id,
            may_skip_anchor,
        }
    }

    /// The namespace that owns the log.
    pub fn id(&self) -> NamespaceId {
        self.id
    }

    /// The bucket that stores the log.
    pub fn bucket(&self) -> &dyn Bucket {
        &*self.bucket
    }

    /// Reads and verifies one slot; `None` if it does not exist.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming the object.
    pub async fn read_slot(&self, slot: SlotName) -> Result<Option<Slot>> {
        Ok(self.read_encoded_slot(slot).await?.map(|(slot, _)| slot))
    }

    /// Like [`Self::read_slot`], and also returns the slot's bytes.
    pub(crate) async fn read_encoded_slot(
        &self,
        slot: SlotName,
    ) -> Result<Option<(Slot, bytes::Bytes)>> {
        Ok(match self.find_slot(slot).await? {
            ReadSlot::Found(slot, bytes) => Some((*slot, bytes)),
            ReadSlot::Missing { .. } | ReadSlot::Erased => None,
        })
    }

    async fn find_slot(&self, slot: SlotName) -> Result<ReadSlot> {
        let key = path::slot(self.id, slot);
        let decode = |bytes: bytes::Bytes| {
            if codec::is_erased(&bytes) {
                return Ok(ReadSlot::Erased);
            }
            let decoded_slot = codec::decode(&key, &bytes)?;
            check_location(&key, slot, &decoded_slot.header)?;
            Ok(ReadSlot::Found(Box::new(decoded_slot), bytes))
        };
        let read_result = read_verified(&key, || self.bucket.get(&key), decode);
        Ok(match read_result.await? {
            VerifiedRead::Missing { store_date } => ReadSlot::Missing { store_date },
            VerifiedRead::Found(outcome) => outcome,
        })
    }

    /// Whether a response with this store date can be trusted without an anchor check.
    fn is_fresh(&self, proof: Proof, reply: Option<Timestamp>) -> bool {
        self.may_skip_anchor && proof.is_fresh(self.plausible(reply))
    }

    /// Returns the date of a response if this node's clock roughly agrees. A wrong date would make an old proof seem fresh.
    fn plausible(&self, date: Option<Timestamp>) -> Option<Timestamp> {
        date.filter(|date| date.0.abs_diff(self.clock.now().0) <= limits::CLOCK_SKEW_MS_MAX)
    }

    /// Reads only the header of a slot; `None` if it does not exist.
    async fn read_header(&self, slot: SlotName) -> Result<Option<SlotHeader>> {
        let key = path::slot(self.id, slot);
        let decode = |bytes: bytes::Bytes| {
            if codec::is_erased(&bytes) {
                return Ok(None);
            }
            let header = codec::decode_header(&key, &bytes)?;
            check_location(&key, slot, &header)?;
            Ok(Some(header))
        };
        let get_header = || self.bucket.get_range(&key, 0..codec::HEADER_BYTES as u64);
        Ok(read_verified(&key, get_header, decode)
            .await?
            .found()
            .flatten())
    }

    /// Checks an anchor with a new read.
    ///
    /// Errors: `Unavailable`.
    pub async fn anchor_holds(&self, anchor: Anchor) -> Result<bool> {
        match anchor {
            Anchor::Head { slot, nonce } => Ok(self
                .read_header(slot)
                .await?
                .is_some_and(|head| head.nonce == nonce)),
            Anchor::NoManifest => {
                let prefix = path::manifest_prefix(self.id);
                let listing = self.bucket.list(&prefix, None, Some(1)).await?;
                Ok(listing.is_empty())
            }
        }
    }
}

/// Checks the location recorded in a slot's header: an intact slot under the wrong key is corruption too.
fn check_location(key: &str, slot: SlotName, header: &SlotHeader) -> Result<()> {
    if header.slot == slot {
        return Ok(());
    }
    Err(Error::corrupted(format!(
        "object `{key}` is damaged: place: expected {slot}, found {}",
        header.slot
    ))
    .with_fact(Fact::Object(key.into()))
    .with_fact(Fact::Expected(format!("place: {slot}")))
    .with_fact(Fact::Found(header.slot.to_string())))
}
