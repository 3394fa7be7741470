//! State n: the result of applying slots 1..n. `apply` holds all the protocol's rules and nothing else.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::chain;
use super::entry::{ClaimKind, Entry, Id16, KeyedRequest, SlotHeader};
use super::invariant;
use super::segment::{DeletionUpdate, IndexUpdate, Segment, SegmentId};
use super::settings;
use crate::error::{Error, Result};
use crate::types::settings::Settings;
use crate::types::{
    NamespaceSchema, Nonce, ObjectRef, SlotHash, SlotName, Timestamp, WalSeq, limits,
};

/// Limits at which a log block is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rotation {
    /// Maximum slots per block.
    pub slots_max: u32,
    /// Body bytes after which a block is closed.
    pub bytes_max: u64,
}

impl Default for Rotation {
    fn default() -> Self {
        Self {
            slots_max: limits::BLOCK_SLOTS_MAX,
            bytes_max: limits::BLOCK_BYTES_MAX,
        }
    }
}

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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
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
        }
    }

    /// The location of slot `seq + 1`: every node derives the same one.
    pub fn next_slot(&self) -> SlotName {
        match self.blocks.last() {
            None => SlotName { block: 0, idx: 0 },
            Some(block) if self.is_full(block) => SlotName {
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
        self.blocks
            .last()
            .map_or(Anchor::NoManifest, anchor_of_block)
    }

    /// The anchor for rows read from the log below this state: the head of the oldest block read.
    pub fn tail_anchor(&self) -> Anchor {
        self.blocks
            .first()
            .map_or(Anchor::NoManifest, anchor_of_block)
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

    /// All objects that the state references.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.segments.iter().flat_map(|segment| segment.objects())
    }

    /// The namespace settings.
    pub fn settings(&self) -> Settings {
        settings::of_config(&self.config)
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

    /// Applies the entry of slot `seq + 1`.
    ///
    /// Errors: `Corrupted` if the slot is not the next one or violates an invariant; the state must then be discarded.
    pub fn apply(&mut self, header: &SlotHeader, entry: &Entry) -> Result<ApplyOutcome> {
        let expected = (self.seq.next(), self.next_slot());
        if (header.seq, header.slot) != expected {
            return Err(Error::corrupted(format!(
                "log slot out of place: expected seq {} at {}, found seq {} at {}",
                expected.0, expected.1, header.seq, header.slot
            )));
        }
        chain::check(self.slot_hash, header)?;
        let before = self.clone_for_check();
        self.advance_position(header, entry.counted_bytes(header));
        let applied = self.apply_entry(header, entry);
        self.remember_batch(header.seq, entry);
        if let Err(violation) = invariant::check(self, before.as_ref()) {
            debug_assert!(false, "{violation}");
            return Err(Error::corrupted(violation));
        }
        Ok(applied)
    }

    /// Transition invariants are checked only in debug builds (tests and models).
    fn clone_for_check(&self) -> Option<Self> {
        cfg!(debug_assertions).then(|| self.clone())
    }

    fn advance_position(&mut self, header: &SlotHeader, bytes: u64) {
        let opens_block = header.slot.idx == 0;
        if opens_block {
            self.blocks.push(Block {
                number: header.slot.block,
                first_seq: header.seq,
                head_nonce: header.nonce,
                slots: 0,
                bytes: 0,
            });
        }
        if let Some(block) = self.blocks.last_mut() {
            block.slots = block.slots.saturating_add(1);
            block.bytes = block.bytes.saturating_add(bytes);
        }
        self.seq = header.seq;
        self.written_at = header.written_at;
        self.slot_hash = header.link.and_then(|link| link.hash);
    }

    fn apply_entry(&mut self, header: &SlotHeader, entry: &Entry) -> ApplyOutcome {
        if self.life == Lifecycle::Reaped {
            return ApplyOutcome::NoOp("the namespace is gone");
        }
        match entry {
            Entry::Init {
                created_at_ms,
                rotation,
            } => self.apply_init(header, *created_at_ms, *rotation),
            Entry::Write(write) => {
                let applied = self.apply_schema(write.schema.as_ref());
                if applied == ApplyOutcome::Effective {
                    self.remember_keyed(header.seq, &write.keyed);
                }
                applied
            }
            Entry::Claim { claim, inputs } => self.apply_claim(header.seq, *claim, inputs),
            Entry::Abort { claim } => match self.end_claim(*claim) {
                Some(_) => ApplyOutcome::Effective,
                None => ApplyOutcome::NoOp("the claim is not active"),
            },
            Entry::Flush {
                claim,
                base,
                up_to,
                segments,
                deletions,
            } => self.apply_flush(*claim, *base, *up_to, segments, deletions),
            Entry::Compact {
                claim,
                inputs,
                outputs,
            } => self.apply_compact(*claim, inputs, outputs),
            Entry::IndexBuild { claim, built } => self.apply_build(*claim, built),
            Entry::Schema { schema, .. } => self.apply_schema(Some(schema)),
            Entry::Configure { settings, .. } => self.apply_configure(settings),
            Entry::Pin { id, at, owner } => self.apply_pin(header, *id, *at, owner),
            Entry::Unpin { id } => match self.pins.remove(id) {
                Some(_) => ApplyOutcome::Effective,
                None => ApplyOutcome::NoOp("there is no such pin"),
            },
            Entry::Truncate { floor, retained } => self.apply_truncate(*floor, retained),
            Entry::Drop { .. } => self.change_life(Lifecycle::Live, Lifecycle::Dropped),
            Entry::Undrop { record } => self.apply_undrop(*record),
            Entry::Reap => self.change_life(Lifecycle::Dropped, Lifecycle::Reaped),
            Entry::SetLevel { level } => {
                self.level = self.level.max(*level);
                ApplyOutcome::Effective
            }
            Entry::Lost { schema, .. } => self.apply_schema(schema.as_ref()),
        }
    }

    /// Checks that the namespace is writable, then installs the entry's schema, if any.
    fn apply_schema(&mut self, schema: Option<&Arc<NamespaceSchema>>) -> ApplyOutcome {
        if self.life != Lifecycle::Live {
            return ApplyOutcome::NoOp("the namespace is dropped");
        }
        if self.settings().read_only {
            return ApplyOutcome::NoOp("the namespace is read-only");
        }
        if let Some(schema) = schema {
            self.schema = Arc::clone(schema);
        }
        ApplyOutcome::Effective
    }

    fn apply_init(
        &mut self,
        header: &SlotHeader,
        created_at_ms: i64,
        rotation: Option<Rotation>,
    ) -> ApplyOutcome {
        if header.seq != WalSeq(1) {
            return ApplyOutcome::NoOp("the namespace is already initialised");
        }
        self.created_at = Timestamp(created_at_ms);
        self.rotation = rotation.unwrap_or(self.rotation);
        ApplyOutcome::Effective
    }

    fn apply_configure(&mut self, settings: &BTreeMap<String, Option<String>>) -> ApplyOutcome {
        if self.life != Lifecycle::Live {
            return ApplyOutcome::NoOp("the namespace is dropped");
        }
        for (name, value) in settings {
            match value {
                Some(value) => self.config.insert(name.clone(), value.clone()),
                None => self.config.remove(name),
            };
        }
        ApplyOutcome::Effective
    }

    /// Ends a claim and returns its kind, if it was active.
    pub(super) fn end_claim(&mut self, claim: WalSeq) -> Option<ClaimKind> {
        self.merging.remove(&claim);
        self.claims.remove(&claim)
    }

    /// A flush that lost its claim or its base is a no-op, and its claim stays active, so that the
    /// flusher may rebase and try again under it.
    fn apply_flush(
        &mut self,
        claim: WalSeq,
        base: WalSeq,
        up_to: WalSeq,
        segments: &[Segment],
        deletions: &[DeletionUpdate],
    ) -> ApplyOutcome {
        if self.claims.get(&claim) != Some(&ClaimKind::Flush) {
            return ApplyOutcome::NoOp("the claim is not active");
        }
        if base != self.flushed_seq {
            return ApplyOutcome::NoOp("another flush came first");
        }
        // The entry itself sits at `seq`: it can only cover rows that lie before it.
        if up_to <= self.flushed_seq || up_to >= self.seq {
            return ApplyOutcome::NoOp("the flushed range does not lie in the tail");
        }
        let in_order = segments.windows(2).all(|pair| pair[0].id < pair[1].id);
        if !in_order || segments.iter().any(|segment| segment.id.claim != claim) {
            return ApplyOutcome::NoOp("the segments do not belong to the claim");
        }
        let Some(changed) = self.with_deletions(deletions) else {
            return ApplyOutcome::NoOp("the deletions of a segment have changed");
        };
        self.segments = changed;
        self.segments.extend(segments.iter().cloned().map(Arc::new));
        self.segments.sort_unstable_by_key(|segment| segment.id);
        self.end_claim(claim);
        self.flushed_seq = up_to;
        let first_needed = self
            .blocks
            .iter()
            .rposition(|block| block.first_seq <= up_to.next())
            .unwrap_or(0);
        self.blocks.drain(..first_needed);
        ApplyOutcome::Effective
    }

    /// The live segments with their deletions updated; `None` if one was removed or its generation changed.
    fn with_deletions(&self, updates: &[DeletionUpdate]) -> Option<Vec<Arc<Segment>>> {
        let mut segments = self.segments.clone();
        for update in updates {
            let at = self.segment_at(update.segment)?;
            let segment = Arc::make_mut(segments.get_mut(at)?);
            if segment.deletions.generation != update.base {
                return None;
            }
            segment.deletions.generation = update.base.checked_add(1)?;
            segment.deletions.rows = update.rows;
            segment.deletions.bitmap = update.bitmap.clone();
        }
        Some(segments)
    }

    /// Rows are unaffected, so concurrent deletions do not conflict. A no-op if another build replaced the index file first.
    fn apply_build(&mut self, claim: WalSeq, built: &IndexUpdate) -> ApplyOutcome {
        if self.claims.get(&claim) != Some(&ClaimKind::IndexBuild) {
            return ApplyOutcome::NoOp("the claim is not active");
        }
        let at = self.segment_at(built.segment);
        let Some(live) = at.and_then(|at| self.segments.get_mut(at)) else {
            return ApplyOutcome::NoOp("the segment is not live");
        };
        if live.index.path != built.base {
            return ApplyOutcome::NoOp("the segment's index was already replaced");
        }
        let segment = Arc::make_mut(live);
        segment.index = built.index.clone();
        segment.footer = built.footer;
        segment.stats = built.stats.clone();
        segment.unindexed.clone_from(&built.unindexed);
        segment.texts.clone_from(&built.texts);
        self.end_claim(claim);
        ApplyOutcome::Effective
    }

    fn segment_at(&self, id: SegmentId) -> Option<usize> {
        self.segments
            .binary_search_by_key(&id, |segment| segment.id)
            .ok()
    }

    /// Looks up a live segment.
    pub fn segment(&self, id: SegmentId) -> Option<&Arc<Segment>> {
        self.segments.get(self.segment_at(id)?)
    }

    /// A state can be pinned only while its objects are guaranteed to exist: the state just before this entry, a
    /// retained one, or one that is pinned already.
    fn apply_pin(
        &mut self,
        header: &SlotHeader,
        id: Id16,
        at: WalSeq,
        owner: &str,
    ) -> ApplyOutcome {
        let held = at.next() == header.seq
            || self.retained.contains(&at)
            || self.pins.values().any(|pin| pin.at == at);
        if !held || self.pins.contains_key(&id) {
            return ApplyOutcome::NoOp("the state is not retained");
        }
        let owner = owner.to_owned();
        self.pins.insert(id, PinState { at, owner });
        ApplyOutcome::Effective
    }

    fn apply_truncate(&mut self, floor: Option<u64>, retained: &[WalSeq]) -> ApplyOutcome {
        let oldest_needed = self.blocks.first().map_or(0, |block| block.number);
        if floor.is_some_and(|floor| floor >= oldest_needed) {
            return ApplyOutcome::NoOp("the blocks are still needed");
        }
        // A released manifest stays released even if listed again: it may already be deleted.
        let may_stay = |seq: &WalSeq| *seq < self.seq && self.retains(*seq);
        let retained: BTreeSet<WalSeq> = retained.iter().copied().filter(may_stay).collect();
        if retained.last() < self.retained.last() {
            return ApplyOutcome::NoOp("a newer truncation came first");
        }
        // The entry's `floor` is the last deletable block, the state's is the first retained one. It never decreases, so
        // a stale truncation is harmless.
        if let Some(floor) = floor {
            self.floor = self.floor.max(floor.saturating_add(1));
        }
        self.retained = retained;
        ApplyOutcome::Effective
    }

    /// Whether the manifest at `seq` has not been released by a truncation.
    pub fn retains(&self, seq: WalSeq) -> bool {
        let newest = self.retained.last();
        newest.is_none_or(|newest| seq > *newest) || self.retained.contains(&seq)
    }

    /// Whether the manifest at `seq` may be deleted: no future state retains it or can pin it.
    pub fn has_released(&self, seq: WalSeq) -> bool {
        !self.retains(seq) && !self.pins.values().any(|pin| pin.at == seq)
    }

    /// An undelete whose record was already applied is stale, and must not undo a later drop.
    fn apply_undrop(&mut self, record: Option<u64>) -> ApplyOutcome {
        if record.is_some_and(|record| self.restored_by() >= record) {
            return ApplyOutcome::NoOp("the namespace was restored by this record or a later one");
        }
        let applied = self.change_life(Lifecycle::Dropped, Lifecycle::Live);
        if applied == ApplyOutcome::Effective {
            self.restored = record.or(self.restored);
        }
        applied
    }

    /// The name record of the most recent undelete; 0 if there was none.
    pub fn restored_by(&self) -> u64 {
        self.restored.unwrap_or(0)
    }

    fn change_life(&mut self, from: Lifecycle, to: Lifecycle) -> ApplyOutcome {
        if self.life != from {
            return ApplyOutcome::NoOp("the namespace is in the wrong lifecycle stage");
        }
        self.life = to;
        ApplyOutcome::Effective
    }

    fn remember_batch(&mut self, seq: WalSeq, entry: &Entry) {
        let Some(batch) = entry.batch() else { return };
        self.batches.push_back((seq, batch));
        while self.batches.len() > limits::BATCH_IDS_KEPT {
            self.batches.pop_front();
            self.batches_from = self.batches.front().map_or(seq, |(first, _)| *first);
        }
    }

    fn remember_keyed(&mut self, seq: WalSeq, keyed: &[KeyedRequest]) {
        self.keyed
            .extend(keyed.iter().map(|request| (seq, request.clone())));
        let surplus = self.keyed.len().saturating_sub(limits::KEYED_REQUESTS_KEPT);
        self.keyed.drain(..surplus);
    }
}

fn anchor_of_block(block: &Block) -> Anchor {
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
