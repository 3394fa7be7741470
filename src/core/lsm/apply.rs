//! State transitions: the effect of each log entry on a state. See also `merge.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::checkpoint::{self, Checkpoint, MERGE_BASE, Parent, RestoreSource, Snapshot};
use super::entry::{ClaimKind, Entry, Id16, KeyedRequest, SlotHeader, WriteEntry};
use super::load::Load;
use super::segment::{DeletionUpdate, IndexUpdate, IndexedRows, Segment, SegmentId};
use super::state::{ApplyOutcome, Block, Lifecycle, PinState, State};
use super::types::Rotation;
use super::vector_index::{BuiltVectorIndex, remove_indexes};
use super::{chain, invariant};
use crate::error::{Error, Result};
use crate::types::{NamespaceSchema, SlotName, Timestamp, WalSeq, limits, position};

impl State {
    /// Applies the entry of slot `seq + 1`.
    ///
    /// Errors: `Corrupted` if the slot is not the next one or violates an invariant; the state must then be discarded.
    pub fn apply(&mut self, header: &SlotHeader, entry: &Entry) -> Result<ApplyOutcome> {
        let previous_seq = match entry {
            Entry::Fork { checkpoint, .. } if self.seq == WalSeq(0) => checkpoint.seq,
            _ => self.seq,
        };
        let next_position = (previous_seq.next(), self.next_slot());
        if (header.seq, header.slot) != next_position {
            return Err(Error::corrupted(format!(
                "log slot out of place: expected seq {} at {}, found seq {} at {}",
                next_position.0, next_position.1, header.seq, header.slot
            )));
        }
        let link = chain::link_of(header, entry);
        chain::check(self.slot_hash, header.seq, link)?;
        let state_before = self.clone_for_check();
        self.slot_hash = link.and_then(|link| link.hash);
        self.advance_position(header, entry.counted_bytes(header));
        let outcome = self.apply_entry(header, entry);
        self.remember_batch(header.seq, entry);
        if outcome == ApplyOutcome::Effective {
            self.track_change(entry);
        }
        if let Err(violation) = invariant::check(self, state_before.as_ref()) {
            debug_assert!(false, "{violation}");
            return Err(Error::corrupted(violation));
        }
        Ok(outcome)
    }

    /// Transition invariants are checked only in debug builds (tests and models).
    fn clone_for_check(&self) -> Option<Self> {
        cfg!(debug_assertions).then(|| self.clone())
    }

    fn advance_position(&mut self, header: &SlotHeader, bytes: u64) {
        let is_block_head = header.slot.idx == 0;
        if is_block_head {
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
            Entry::Write(write) => self.apply_write(header.seq, write),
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
            Entry::VectorIndex { claim, built } => self.apply_vector_index(*claim, built),
            Entry::DropVectorIndex { directory } => self.apply_drop_vector_index(directory),
            Entry::Schema { schema, .. } => self.apply_schema(Some(schema)),
            Entry::Configure { settings, .. } => self.apply_configure(settings),
            Entry::Pin { id, at, owner } => self.apply_pin(header, *id, *at, owner),
            Entry::Unpin { id } => match self.pins.remove(id) {
                Some(_) => ApplyOutcome::Effective,
                None => ApplyOutcome::NoOp("there is no such pin"),
            },
            Entry::Truncate { floor, retained } => self.apply_truncate(*floor, retained),
            Entry::Drop { .. } => self.change_lifecycle(Lifecycle::Live, Lifecycle::Dropped),
            Entry::Undrop { record } => self.apply_undrop(*record),
            Entry::Reap => self.apply_reap(),
            Entry::SetLevel { level } => {
                self.level = self.level.max(*level);
                ApplyOutcome::Effective
            }
            Entry::Lost { schema, .. } => self.apply_schema(schema.as_ref()),
            Entry::Fork {
                rotation,
                parent,
                checkpoint,
            } => {
                if header.slot != (SlotName { block: 0, idx: 0 }) {
                    return ApplyOutcome::NoOp("the namespace is already initialised");
                }
                (self.created_at, self.rotation) = (header.written_at, *rotation);
                self.apply_fork(checkpoint, parent.as_ref());
                ApplyOutcome::Effective
            }
            Entry::Snapshots { changes, .. } => self.apply_snapshots(changes),
            Entry::Restore {
                source, checkpoint, ..
            } => self.apply_restore(*source, checkpoint),
            Entry::Erase { step } => {
                self.apply_erasure(*step);
                ApplyOutcome::Effective
            }
        }
    }

    /// Tells the record of erasures about an entry that has taken effect.
    fn track_change(&mut self, entry: &Entry) {
        match entry {
            Entry::Write(write) => self.note_change(self.seq, write.load.is_some()),
            Entry::Schema { .. } | Entry::Snapshots { .. } | Entry::Lost { .. } => {
                self.note_change(self.seq, false);
            }
            Entry::Restore { .. } => self.note_change(self.seq, true),
            // A bulk load is nothing but this entry.
            Entry::Flush {
                up_to,
                segments,
                deletions,
                ..
            } if !segments.is_empty() || !deletions.is_empty() => {
                self.note_change(*up_to, !deletions.is_empty());
            }
            _ => {}
        }
    }

    /// The last state stays for good. Under erasure it lists no segments, whose statistics hold ids and values.
    fn apply_reap(&mut self) -> ApplyOutcome {
        let outcome = self.change_lifecycle(Lifecycle::Dropped, Lifecycle::Reaped);
        if outcome == ApplyOutcome::Effective && self.erasure.is_some() {
            self.segments.clear();
            self.claims.clear();
            self.merging.clear();
            self.positions = Arc::default();
            self.reset();
        }
        outcome
    }

    fn apply_write(&mut self, seq: WalSeq, write: &WriteEntry) -> ApplyOutcome {
        let mut outcome = self.apply_schema(None);
        if let (ApplyOutcome::Effective, Some(load)) = (outcome, &write.load) {
            outcome = self.apply_load(load);
        }
        if outcome == ApplyOutcome::Effective {
            self.apply_schema(write.schema.as_ref());
            self.remember_keyed(seq, &write.keyed);
            if !write.positions.is_empty() {
                position::apply(Arc::make_mut(&mut self.positions), &write.positions);
            }
        }
        outcome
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
        let is_ascending = segments.windows(2).all(|pair| pair[0].id < pair[1].id);
        if !is_ascending || segments.iter().any(|segment| segment.id.claim != claim) {
            return ApplyOutcome::NoOp("the segments do not belong to the claim");
        }
        let Some(updated_segments) = self.with_deletions(deletions) else {
            return ApplyOutcome::NoOp("the deletions of a segment have changed");
        };
        self.segments = updated_segments;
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
    pub(super) fn with_deletions(&self, updates: &[DeletionUpdate]) -> Option<Vec<Arc<Segment>>> {
        let mut segments = self.segments.clone();
        for update in updates {
            let segment_index = self.segment_at(update.segment)?;
            let segment = Arc::make_mut(segments.get_mut(segment_index)?);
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
        let segment_index = self.segment_at(built.segment);
        let Some(live) =
            segment_index.and_then(|segment_index| self.segments.get_mut(segment_index))
        else {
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
        segment.tenant = built.tenant;
        self.end_claim(claim);
        ApplyOutcome::Effective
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
        let is_retained = at.next() == header.seq
            || self.retained.contains(&at)
            || self.pins.values().any(|pin| pin.at == at);
        if !is_retained || self.pins.contains_key(&id) {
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
        let is_retainable = |seq: &WalSeq| *seq < self.seq && self.retains(*seq);
        let retained: BTreeSet<WalSeq> = retained.iter().copied().filter(is_retainable).collect();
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

    /// An undelete whose record was already applied is stale, and must not undo a later drop.
    fn apply_undrop(&mut self, record: Option<u64>) -> ApplyOutcome {
        if record.is_some_and(|record| self.restored_by() >= record) {
            return ApplyOutcome::NoOp("the namespace was restored by this record or a later one");
        }
        let outcome = self.change_lifecycle(Lifecycle::Dropped, Lifecycle::Live);
        if outcome == ApplyOutcome::Effective {
            self.restored = record.or(self.restored);
        }
        outcome
    }

    fn change_lifecycle(&mut self, from: Lifecycle, to: Lifecycle) -> ApplyOutcome {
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
        let n_surplus = self.keyed.len().saturating_sub(limits::KEYED_REQUESTS_KEPT);
        self.keyed.drain(..n_surplus);
    }

    /// Starts a log from a checkpoint.
    fn apply_fork(&mut self, checkpoint: &Checkpoint, parent: Option<&Parent>) {
        self.schema = Arc::clone(&checkpoint.schema);
        self.config.clone_from(&checkpoint.config);
        self.segments.clone_from(&checkpoint.segments);
        // Earlier versions ignored `fork_seq`, and left such logs to the reaper.
        if checkpoint.fork_seq() > self.seq {
            self.renumber_segments();
        }
        self.parent = parent.cloned();
        self.reset();
        if parent.is_some() {
            let base = Snapshot {
                seq: self.seq,
                manifest: self.seq,
                created_at: self.created_at,
                rows: checkpoint.rows(),
            };
            Arc::make_mut(&mut self.snapshots).insert(MERGE_BASE.to_owned(), base);
        }
    }

    /// A released manifest may already be deleted, so it cannot become a snapshot.
    fn apply_snapshots(&mut self, changes: &BTreeMap<String, Option<Snapshot>>) -> ApplyOutcome {
        if self.life != Lifecycle::Live {
            return ApplyOutcome::NoOp("the namespace is dropped");
        }
        let is_retained = |new: &Snapshot| {
            new.seq <= new.manifest && new.manifest < self.seq && !self.has_released(new.manifest)
        };
        if !changes.values().flatten().all(is_retained) {
            return ApplyOutcome::NoOp("the state is not retained");
        }
        let snapshots = Arc::make_mut(&mut self.snapshots);
        for (name, change) in changes {
            match change {
                Some(snapshot) => snapshots.insert(name.clone(), *snapshot),
                None => snapshots.remove(name),
            };
        }
        self.level = self.level.max(checkpoint::LEVEL.into());
        ApplyOutcome::Effective
    }

    /// Replaces all documents and the schema. The segments get new ids, since their deletions start a new history, and all
    /// claims end, since their work builds on the replaced documents.
    fn apply_restore(&mut self, source: RestoreSource, checkpoint: &Checkpoint) -> ApplyOutcome {
        if self.life != Lifecycle::Live || self.settings().read_only {
            return ApplyOutcome::NoOp("the namespace is dropped or read-only");
        }
        if !self.can_restore(source) {
            return ApplyOutcome::NoOp("the snapshot or the claim is gone");
        }
        self.schema = Arc::new(NamespaceSchema {
            next_attr_id: checkpoint.schema.next_attr_id.max(self.schema.next_attr_id),
            ..NamespaceSchema::clone(&checkpoint.schema)
        });
        self.segments.clone_from(&checkpoint.segments);
        self.renumber_segments();
        self.claims.clear();
        self.merging.clear();
        // A checkpoint has no positions, and the current ones would claim writes that are gone.
        self.positions = Arc::default();
        self.reset();
        ApplyOutcome::Effective
    }

    /// Gives all segments ids under this entry.
    fn renumber_segments(&mut self) {
        let claim = self.seq;
        for (segment, n) in self.segments.iter_mut().zip(0..) {
            Arc::make_mut(segment).id = SegmentId { claim, n };
        }
    }

    /// Leaves no tail: the segments hold everything up to this entry.
    fn reset(&mut self) {
        self.flushed_seq = self.seq;
        self.reset_at = Some(self.seq);
        self.level = self.level.max(checkpoint::LEVEL.into());
        self.blocks.drain(..self.blocks.len().saturating_sub(1));
    }

    fn apply_load(&mut self, load: &Load) -> ApplyOutcome {
        if !self.is_loading(load.claim) {
            return ApplyOutcome::NoOp("the claim is not active");
        }
        let is_own = |segment: &Segment| segment.id.claim == load.claim;
        if !load.segments.is_sorted_by(|a, b| a.id < b.id) || !load.segments.iter().all(is_own) {
            return ApplyOutcome::NoOp("the segments do not belong to the claim");
        }
        let Some(updated_segments) = self.with_deletions(&load.deletions) else {
            return ApplyOutcome::NoOp("the deletions of a segment have changed");
        };
        self.segments = updated_segments;
        self.segments
            .extend(load.segments.iter().cloned().map(Arc::new));
        self.segments.sort_unstable_by_key(|segment| segment.id);
        self.end_claim(load.claim);
        self.loaded_at = Some(self.seq);
        ApplyOutcome::Effective
    }

    /// Rows are immutable and the claim keeps compactions away, so only a revocation conflicts.
    fn apply_vector_index(&mut self, claim: WalSeq, built: &BuiltVectorIndex) -> ApplyOutcome {
        let Some(claimed_segments) = self.merging.get(&claim) else {
            return ApplyOutcome::NoOp("the claim is not active");
        };
        let mut segments = self.segments.clone();
        remove_indexes(&mut segments, |key| {
            built.replaced.iter().any(|replaced| replaced == key)
        });
        for member in &built.members {
            let position = self.segment_at(member.segment);
            let position = position.filter(|_| claimed_segments.contains(&member.segment));
            let Some(segment) = position.and_then(|position| segments.get_mut(position)) else {
                return ApplyOutcome::NoOp("a segment is not one of the claim");
            };
            Arc::make_mut(segment).vector_indexes.push(IndexedRows {
                index: Arc::clone(&built.index),
                rows: member.rows,
                numbering: member.numbering.clone(),
            });
            if !segment.has_consistent_vector_indexes() {
                return ApplyOutcome::NoOp("the index does not fit the rows of a segment");
            }
        }
        self.segments = segments;
        self.end_claim(claim);
        ApplyOutcome::Effective
    }

    fn apply_drop_vector_index(&mut self, directory: &str) -> ApplyOutcome {
        if remove_indexes(&mut self.segments, |key| key == directory) {
            ApplyOutcome::Effective
        } else {
            ApplyOutcome::NoOp("there is no such vector index")
        }
    }
}
