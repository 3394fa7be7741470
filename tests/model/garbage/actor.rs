//! An actor: a script of operations, its known state, and its progress in the current operation.

use std::collections::BTreeSet;
use std::sync::Arc;

use elacsym_core::lsm::{DeletionUpdate, Segment, SegmentId};
use elacsym_core::types::WalSeq;

use super::files::{DeletionMask, Key, Row};
use super::world::HashedState;

/// An operation in an actor's script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Op {
    /// Writes and deletes documents.
    Write { puts: u8, deletes: u8 },
    /// Flushes the tail.
    Flush,
    /// Merges the segments that `lsm::pick` selects.
    Merge,
    /// Rebuilds the index of the first segment.
    Build,
    /// Writes the manifest of the state it knows.
    Manifest,
    /// Aborts the oldest active claim, regardless of its worker's progress.
    Abort,
    /// Writes the manifest of the known state, then pins it.
    Pin,
    /// Pins the oldest state that is retained.
    PinRetained,
    /// Pins the state of the oldest manifest, which may be released before the pin commits.
    PinOldest,
    /// Releases the oldest pin.
    Unpin,
    /// Collects garbage.
    Collect,
}

/// An input segment of a merge.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Input {
    pub segment: SegmentId,
    /// The known generation of the segment's deletions, and the deleted rows.
    pub generation: u32,
    pub gone: DeletionMask,
    pub rows: Arc<[Row]>,
}

/// The progress of an operation. Size is irrelevant: the checker keeps mostly fingerprints, few worlds.
#[allow(clippy::large_enum_variant)]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Work {
    /// Not begun.
    Idle,
    /// Claimed, nothing uploaded.
    Claimed(WalSeq),
    /// A flush has uploaded its rows, but not its deletions.
    Rows {
        claim: WalSeq,
        base: WalSeq,
        up_to: WalSeq,
        segments: Vec<Segment>,
        attempt: u32,
    },
    /// A flush is fully uploaded.
    Flush {
        claim: WalSeq,
        base: WalSeq,
        up_to: WalSeq,
        segments: Vec<Segment>,
        deletions: Vec<DeletionUpdate>,
        attempt: u32,
    },
    /// A merge has uploaded its output, but not the concurrent deletions.
    Merged {
        claim: WalSeq,
        inputs: Vec<Input>,
        output: Arc<[Row]>,
        attempt: u32,
    },
    /// A merge is fully uploaded.
    Compact {
        claim: WalSeq,
        inputs: Vec<Input>,
        output: Arc<[Row]>,
        attempt: u32,
        segment: Option<Segment>,
    },
    /// A new index is uploaded.
    Built(WalSeq, SegmentId),
    /// The manifest of the state of this sequence is written.
    Pinning(WalSeq),
    /// The collector has read the newest state.
    Fresh(HashedState),
    /// Has determined the deletion candidates for this state.
    Candidates {
        of: HashedState,
        keys: BTreeSet<Key>,
    },
    /// Has written the manifest of that state.
    Written {
        of: HashedState,
        keys: BTreeSet<Key>,
    },
    /// Has listed the manifests.
    Listed {
        keys: BTreeSet<Key>,
        listed: Vec<u64>,
    },
    /// Has appended a truncation if one was due; is deleting these manifests.
    Dropping {
        keys: BTreeSet<Key>,
        manifests: Vec<u64>,
    },
    /// Is deleting these objects.
    Deleting(Vec<Key>),
}

/// An actor.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Actor {
    pub script: Arc<[Op]>,
    pub at: usize,
    pub state: HashedState,
    pub work: Work,
}

impl Actor {
    pub fn new(script: &[Op], state: HashedState) -> Self {
        Self {
            script: script.into(),
            at: 0,
            state,
            work: Work::Idle,
        }
    }

    pub fn op(&self) -> Option<Op> {
        self.script.get(self.at).copied()
    }

    /// Ends the current operation.
    pub fn finish(&mut self) {
        self.at += 1;
        self.work = Work::Idle;
    }
}
