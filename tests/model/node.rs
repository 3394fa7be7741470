//! A node: a script of operations, its known state, and its progress in the current operation.

use std::sync::Arc;

use elacsym_core::lsm::Proof;
use elacsym_core::lsm::{
    Advance, AdvanceStep, Anchor, Append, AppendStep, Entry, Probe, ProbeStep, State,
};
use elacsym_core::types::{Nonce, Timestamp, WalSeq};

use crate::world::{Batches, Manifest, Rows};

/// An operation in a node's script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Op {
    /// Writes a batch with `inserts` conditional inserts of one id.
    Write { batch: u8, inserts: u8 },
    /// A strong read.
    Read,
    /// A strong read by a node that has to open first, from the advisory head if there is one.
    ColdRead,
    /// Claims a flush.
    Claim,
    /// Uploads the segment of the claim.
    Upload,
    /// Commits what was uploaded.
    Flush,
    /// Aborts the oldest active claim.
    Abort,
    /// Writes the manifest of the current state.
    Manifest,
    /// Appends the truncation that the manifests allow.
    Truncate,
    /// Deletes what a truncation released.
    Delete,
    /// Drops the namespace.
    Drop,
    /// Restores the namespace.
    Undrop,
    /// Permanently ends the log of a dropped namespace.
    Reap,
    /// Removes what is left of a namespace that has ended.
    Remove,
}

/// The reason for catching up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CatchUpReason {
    /// To serve a read that must contain these batches.
    Read(Batches),
    /// To append again.
    Retry,
    /// To find out whether its batch was committed, at or after this sequence.
    LookUp(WalSeq),
    /// To know what may be deleted.
    Sweep,
}

/// The progress of a node. Size is irrelevant: the checker keeps mostly fingerprints, few worlds.
#[allow(clippy::large_enum_variant)]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Phase {
    /// Between operations.
    Ready,
    /// Appending.
    Append {
        machine: Append,
        next: AppendStep,
        entry: Entry,
        from: WalSeq,
        /// The store's clock when it returned `Created`.
        created_at: Option<Timestamp>,
    },
    /// Checking whether the state is still the newest.
    Probe {
        machine: Probe,
        next: ProbeStep,
        /// The batches that the read must contain.
        must: Batches,
        anchored_early: bool,
        /// The store's clock when it reported the slot missing.
        missing_at: Option<Timestamp>,
    },
    /// Catching up.
    Advance {
        machine: Advance,
        next: AdvanceStep,
        rows: Rows,
        why: CatchUpReason,
        /// The anchor of the oldest slot read, where the node is opening.
        opened: Option<(Anchor, Option<u64>)>,
        found: u8,
        anchored_early: bool,
        /// The store's clock when it reported the slot missing.
        missing_at: Option<Timestamp>,
    },
    /// Has to open: from the head, or from the newest manifest of the list.
    Open { why: CatchUpReason, list: bool },
    /// Reads the tail below a manifest, from this sequence.
    Tail {
        manifest: Arc<Manifest>,
        at: u64,
        rows: Rows,
        why: CatchUpReason,
        list: bool,
    },
    /// Deletes blocks up to and including this one.
    Delete { last: u64 },
    /// Removes what is left of the namespace.
    Remove,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Node {
    pub script: Arc<[Op]>,
    /// The next operation of the script.
    pub at: usize,
    pub id: u8,
    pub state: Arc<State>,
    pub rows: Rows,
    pub phase: Phase,
    pub nonces: u8,
    /// The last anchored proof of the state or of one before it.
    pub proof: Proof,
    pub claim: Option<WalSeq>,
    /// `base` and `up_to` of what was uploaded.
    pub uploaded: Option<(WalSeq, WalSeq)>,
    /// Whether the node must open before its next operation.
    pub closed: bool,
    /// The entry of a truncation that lost its slot: it is not computed again.
    pub truncation: Option<Entry>,
}

impl Node {
    /// A node that knows `state`.
    pub fn new(id: u8, script: &[Op], state: Arc<State>, rows: Rows) -> Self {
        Self {
            script: script.into(),
            at: 0,
            id,
            state,
            rows,
            phase: Phase::Ready,
            nonces: 0,
            proof: Proof::default(),
            claim: None,
            uploaded: None,
            closed: false,
            truncation: None,
        }
    }

    pub fn op(&self) -> Option<Op> {
        self.script.get(self.at).copied()
    }

    /// A globally unique nonce.
    pub fn fresh_nonce(&mut self) -> Nonce {
        self.nonces += 1;
        Nonce(u128::from(self.id) * 100 + u128::from(self.nonces))
    }

    /// Ends the current operation.
    pub fn finish(&mut self) {
        self.at += 1;
        self.phase = Phase::Ready;
        self.truncation = None;
    }
}
