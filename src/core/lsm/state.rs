//! State n: the result of applying slots 1..n. The transitions are in `apply.rs`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::checkpoint::{Checkpoint, Parent, RestoreSource, Snapshot};
use super::entry::{ClaimKind, Id16, KeyedRequest};
use super::erasure::Erasure;
use super::segment::{Segment, SegmentId, VectorIndex};
use super::settings;
use super::types::Rotation;
use super::vector_index::{distinct_objects, vector_index_files};
use crate::types::encryption::EncryptionKey;
use crate::types::position::Positions;
use crate::types::settings::Settings;
use crate::types::{NamespaceSchema, Nonce, ObjectRef, SlotHash, SlotName, Timestamp, WalSeq};

/// A log block, tracked from the block of the first unflushed slot onwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Block {
    /// The block number.
    pub number: u64,
    /// The sequence of its head.
    pub first_seq: WalSeq,
    /// The nonce of its head.
    pub head_nonce: Nonce,
    /// Slots written so far.
    pub slots: u32,
    /// Body bytes written so far.
    pub bytes: u64,
}

/// A pin, which protects a state from garbage collection.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PinState {
    /// The pinned state.
    pub at: WalSeq,
    /// The pin's owner.
    pub owner: String,
}

/// The lifecycle stage of a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lifecycle {
    /// Serving requests.
    #[default]
    Live,
    /// Hidden, but restorable.
    Dropped,
    /// Permanently deleted.
    Reaped,
}

/// The result of applying the slots up to `seq`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct State {
    /// The last slot applied; 0 before the first.
    pub seq: WalSeq,
    /// The format level that readers must support.
    pub level: u32,
    /// Block rotation limits.
    pub rotation: Rotation,
    /// Creation time, by the creating node's clock.
    pub created_at: Timestamp,
    /// Time of the newest entry, by its writer's clock; informational.
    pub written_at: Timestamp,
    /// The lifecycle stage.
    pub life: Lifecycle,
    /// The schema.
    pub schema: Arc<NamespaceSchema>,
    /// Settings of the namespace.
    pub config: BTreeMap<String, String>,
    /// Rows up to here live in segments.
    pub flushed_seq: WalSeq,
    /// Live segments, ascending by id.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        with = "super::segment_list"
    )]
    pub segments: Vec<Arc<Segment>>,
    /// Blocks from that of `flushed_seq + 1` to the present one; empty only before the first slot.
    pub blocks: Vec<Block>,
    /// Active claims by sequence.
    pub claims: BTreeMap<WalSeq, ClaimKind>,
    /// Input segments of each active merge claim; the sets are disjoint.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub merging: BTreeMap<WalSeq, Vec<SegmentId>>,
    /// Pins by id.
    pub pins: BTreeMap<Id16, PinState>,
    /// Manifests retained in addition to the newest two.
    pub retained: BTreeSet<WalSeq>,
    /// Blocks below this number may have been deleted. Never decreases.
    pub floor: u64,
    /// The most recent batch ids, oldest first.
    pub batches: VecDeque<(WalSeq, Id16)>,
    /// Every entry from here on that has a batch id is in `batches`.
    pub batches_from: WalSeq,
    /// Recent requests with an idempotency key, oldest first.
    pub keyed: VecDeque<(WalSeq, KeyedRequest)>,
    /// The name record of the most recent undelete, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<u64>,
    /// The hash of slot `seq`, if it is part of a hash chain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot_hash: Option<SlotHash>,
    /// The source, if the namespace is a branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Parent>,
    /// The position of the last fork or restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset_at: Option<WalSeq>,
    /// Snapshots by name. Shared, since every commit clones the state.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: Arc<BTreeMap<String, Snapshot>>,
    /// The position of the last distributed load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loaded_at: Option<WalSeq>,
    /// The places up to which the documents have applied outside sources.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub positions: Arc<Positions>,
    /// The record of erasures, from the first one on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<Erasure>,
}

/// The outcome of applying an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ApplyOutcome {
    /// The entry took effect.
    Effective,
    /// The entry is in the log but had no effect: the commit was late or lost a race.
    NoOp(&'static str),
}

/// The condition that proves that no slot after a state has been deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Anchor {
    /// This block head must still carry this nonce.
    Head {
        /// The head.
        slot: SlotName,
        /// The head's nonce when it was applied.
        nonce: Nonce,
    },
    /// No slot is known: there must be no manifest, since a truncated log always has one.
    NoManifest,
}

impl State {
    /// The state before the first slot.
    pub fn initial(rotation: Rotation) -> Self {
        Self {
            seq: WalSeq(0),
            level: 1,
            rotation,
            created_at: Timestamp(0),
            written_at: Timestamp(0),
            life: Lifecycle::Live,
            schema: Arc::default(),
            config: BTreeMap::new(),
            flushed_seq: WalSeq(0),
            segments: Vec::new(),
            blocks: Vec::new(),
            claims: BTreeMap::new(),
            merging: BTreeMap::new(),
            pins: BTreeMap::new(),
            retained: BTreeSet::new(),
            floor: 0,
            batches: VecDeque::new(),
            batches_from: WalSeq(1),
            keyed: VecDeque::new(),
            restored: None,
            slot_hash: None,
            parent: None,
            reset_at: None,
            snapshots: Arc::default(),
            loaded_at: None,
            positions: Arc::default(),
            erasure: None,
        }
    }

    /// The location of slot `seq + 1`: every node derives the same one.
    pub fn next_slot(&self) -> SlotName {
        match self.blocks.last() {
            None => SlotName { block: 0, idx: 0 },
            Some(block) if self.is_full(block) || self.is_sealed() => SlotName {
                block: block.number.saturating_add(1),
                idx: 0,
            },
            Some(block) => SlotName {
                block: block.number,
                idx: block.slots,
            },
        }
    }

    fn is_full(&self, block: &Block) -> bool {
        block.slots >= self.rotation.slots_max || block.bytes >= self.rotation.bytes_max
    }

    /// The anchor that validates slots after this state, checked after creating or reading them: the head of *this*
    /// state's block, never that of the next slot's block.
    pub fn anchor(&self) -> Anchor {
        self.blocks.last().map_or(Anchor::NoManifest, block_anchor)
    }

    /// The anchor for rows read from the log below this state: the head of the oldest block read.
    pub fn tail_anchor(&self) -> Anchor {
        self.blocks.first().map_or(Anchor::NoManifest, block_anchor)
    }

    /// The location of slot `seq`, if the block table covers it.
    pub fn slot_of(&self, seq: WalSeq) -> Option<SlotName> {
        let block = self
            .blocks
            .iter()
            .rev()
            .find(|block| block.first_seq <= seq)?;
        let idx = u32::try_from(seq.0 - block.first_seq.0).ok()?;
        (idx < block.slots).then_some(SlotName {
            block: block.number,
            idx,
        })
    }

    /// The unflushed entries that may have rows, ascending, with the batch ids that are still known. Opening the state reads only
    /// their slots.
    pub fn unflushed_batches(&self) -> impl Iterator<Item = (WalSeq, Option<Id16>)> + use<'_> {
        let first_seq = self.flushed_seq.next();
        let forgotten_seqs = first_seq.0..self.batches_from.0.min(self.seq.0 + 1);
        let known_batches = (self.batches.iter())
            .filter(move |(seq, _)| *seq >= first_seq.max(self.batches_from))
            .map(|(seq, batch)| (*seq, Some(*batch)));
        (forgotten_seqs.map(|seq| (WalSeq(seq), None))).chain(known_batches)
    }

    /// All objects that the state references, each once.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        distinct_objects(&self.segments)
    }

    /// The namespace settings.
    pub fn settings(&self) -> Settings {
        settings::of_config(&self.config)
    }

    /// The customer's key under which the store encrypts the namespace.
    pub fn encryption_key(&self) -> Option<EncryptionKey> {
        settings::encryption_key(&self.config)
    }

    /// Looks up whether a batch was committed; `from` is the earliest sequence it could have.
    pub fn find_batch(&self, id: Id16, from: WalSeq) -> BatchStatus {
        if let Some((seq, _)) = self.batches.iter().rev().find(|(_, batch)| *batch == id) {
            BatchStatus::Committed(*seq)
        } else if self.batches_from <= from {
            BatchStatus::Absent
        } else {
            BatchStatus::Forgotten
        }
    }

    /// Ends a claim and returns its kind, if it was active.
    pub(super) fn end_claim(&mut self, claim: WalSeq) -> Option<ClaimKind> {
        self.merging.remove(&claim);
        self.claims.remove(&claim)
    }

    pub(super) fn segment_at(&self, id: SegmentId) -> Option<usize> {
        self.segments
            .binary_search_by_key(&id, |segment| segment.id)
            .ok()
    }

    /// Looks up a live segment.
    pub fn segment(&self, id: SegmentId) -> Option<&Arc<Segment>> {
        self.segments.get(self.segment_at(id)?)
    }

    /// Whether the manifest at `seq` has not been released by a truncation.
    pub fn retains(&self, seq: WalSeq) -> bool {
        let newest_retained = self.retained.last();
        newest_retained.is_none_or(|newest_retained| seq > *newest_retained)
            || self.retained.contains(&seq)
    }

    /// Whether the manifest at `seq` may be deleted: no future state retains it or can pin it.
    pub fn has_released(&self, seq: WalSeq) -> bool {
        !self.retains(seq) && !self.is_pinned(seq)
    }

    /// Whether a pin or a snapshot holds the manifest at `seq`.
    pub fn is_pinned(&self, seq: WalSeq) -> bool {
        self.pins.values().any(|pin| pin.at == seq) || self.has_snapshot_of(seq)
    }

    /// The name record of the most recent undelete; 0 if there was none.
    pub fn restored_by(&self) -> u64 {
        self.restored.unwrap_or(0)
    }

    /// Whether a snapshot holds the manifest at `seq`.
    pub fn has_snapshot_of(&self, seq: WalSeq) -> bool {
        self.snapshots
            .values()
            .any(|snapshot| snapshot.manifest == seq)
    }

    /// Whether the state references every object of a checkpoint, so that none of them has become garbage.
    pub fn covers(&self, checkpoint: &Checkpoint) -> bool {
        let own_paths: BTreeSet<&str> = self.objects().map(|object| object.path.as_str()).collect();
        checkpoint
            .objects()
            .all(|object| own_paths.contains(object.path.as_str()))
    }

    /// Whether the segments still hold the contents of a checkpoint of this log, whatever was merged or indexed since.
    ///
    /// Their documents change only with `loaded_at` and `flushed_seq`. A bulk load raises the latter to its claim, which precedes its rows, so at the
    /// checkpoint's own position only a fork or a restore is known to be included.
    pub fn is_unchanged_since(&self, checkpoint: &Checkpoint) -> bool {
        let is_included = self.flushed_seq < checkpoint.seq
            || (self.flushed_seq == checkpoint.seq && self.reset_at == Some(checkpoint.seq));
        is_included
            && !self.has_load_after(checkpoint.seq)
            && self.schema == checkpoint.schema
            && settings::inherited(&self.config) == checkpoint.config
    }

    /// Whether the objects of a restore are guaranteed to exist.
    pub fn can_restore(&self, source: RestoreSource) -> bool {
        match source {
            RestoreSource::Snapshot(manifest) => self.has_snapshot_of(manifest),
            RestoreSource::Claim(claim) => self.claims.get(&claim) == Some(&ClaimKind::Write),
        }
    }

    /// The position of the last fork or restore; 0 if there was none. The log before it does not explain today's documents.
    pub fn reset_seq(&self) -> WalSeq {
        self.reset_at.unwrap_or_default()
    }

    /// Whether the claim of a load still protects its files.
    pub fn is_loading(&self, claim: WalSeq) -> bool {
        self.claims.get(&claim) == Some(&ClaimKind::Write)
    }

    /// Whether a load was published after `seq`. It changes the documents of the segments without raising `flushed_seq`.
    pub fn has_load_after(&self, seq: WalSeq) -> bool {
        self.loaded_at > Some(seq)
    }

    /// The vector indexes of the live segments, each once.
    pub fn vector_indexes(&self) -> Vec<&Arc<VectorIndex>> {
        let mut indexes: Vec<&Arc<VectorIndex>> = Vec::new();
        let segments = self.segments.iter();
        for indexed in segments.flat_map(|segment| &segment.vector_indexes) {
            if indexes.iter().all(|seen| seen.key() != indexed.index.key()) {
                indexes.push(&indexed.index);
            }
        }
        indexes
    }

    /// The size of all files of the vector indexes.
    pub fn vector_index_bytes(&self) -> u64 {
        vector_index_files(&self.segments)
            .map(|file| file.bytes)
            .sum()
    }

    /// Finds a file of a vector index by its key.
    pub fn vector_index_file(&self, key: &str) -> Option<(&Arc<VectorIndex>, &ObjectRef)> {
        let segments = self.segments.iter();
        segments
            .flat_map(|segment| &segment.vector_indexes)
            .find_map(|indexed| {
                let file = indexed.files().find(|file| file.path == key)?;
                Some((&indexed.index, file))
            })
    }

    /// The output of a compaction, without the indexes that were removed while it ran: their files may be gone.
    pub(super) fn without_removed_indexes(&self, output: &Segment) -> Segment {
        let mut output = output.clone();
        output
            .vector_indexes
            .retain(|indexed| self.vector_index_file(indexed.index.key()).is_some());
        output
    }
}

fn block_anchor(block: &Block) -> Anchor {
    Anchor::Head {
        slot: SlotName {
            block: block.number,
            idx: 0,
        },
        nonce: block.head_nonce,
    }
}

/// The commit status of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BatchStatus {
    /// Committed at this sequence.
    Committed(WalSeq),
    /// Definitely not in the log.
    Absent,
    /// Unknown: the retained batch ids do not reach back far enough.
    Forgotten,
}

impl Checkpoint {
    /// The flushed contents of `state`, which are those of position `seq`.
    pub fn of(state: &State, seq: WalSeq) -> Self {
        Self {
            seq,
            schema: Arc::clone(&state.schema),
            config: settings::inherited(&state.config),
            segments: state.segments.clone(),
        }
    }
}
