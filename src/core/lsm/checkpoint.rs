//! Checkpoints and snapshots, and the state transitions that fork, name and restore them.
//!
//! Reasons: `docs/decisions/0012-branches-pin-files.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entry::ClaimKind;
use super::segment::{BitmapLocation, Segment, SegmentId};
use super::settings;
use super::state::{ApplyOutcome, Lifecycle, State};
use super::vector_index::{self, distinct_objects, remove_indexes};
use crate::types::{NamespaceId, NamespaceSchema, ObjectRef, Timestamp, WalSeq};

/// The format level that introduced forks, snapshots, restores and pin objects.
pub const LEVEL: u16 = 5;
/// The snapshot that a branch shares with its source: its first state, or the last one merged.
pub const MERGE_BASE: &str = "merge-base";
/// The snapshot of a branch that is being merged. Each merge adds a dot and its own id.
pub const MERGE_HEAD: &str = "merge-head";

/// Whether a snapshot is that of a running or unfinished merge.
pub fn is_merge_head(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let suffix = name.strip_prefix(MERGE_HEAD);
    suffix.is_some_and(|suffix| suffix.is_empty() || suffix.strip_prefix('.').is_some_and(is_id))
}

/// The contents of a namespace at one position, all in segments, so that no log is needed to read them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checkpoint {
    /// The last entry included.
    pub seq: WalSeq,
    /// The schema.
    pub schema: Arc<NamespaceSchema>,
    /// The settings that a copy inherits.
    pub config: BTreeMap<String, String>,
    /// The segments, ascending by id.
    #[serde(with = "super::segment_list")]
    pub segments: Vec<Arc<Segment>>,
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

    /// The position after which a log can start from it. The segments may come from merges that were claimed after `seq`, and
    /// the new log must not repeat their claims.
    pub fn fork_seq(&self) -> WalSeq {
        let claims = self.segments.iter().map(|segment| segment.id.claim);
        claims.fold(self.seq, WalSeq::max)
    }

    /// All objects that it references, each once.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        distinct_objects(&self.segments)
    }

    /// The number of documents, hidden ones included.
    pub fn rows(&self) -> u64 {
        self.segments
            .iter()
            .map(|segment| segment.live_rows())
            .sum()
    }

    /// The size of its objects.
    pub fn bytes(&self) -> u64 {
        self.objects().map(|object| object.bytes).sum()
    }

    /// The format level that a reader must support.
    pub fn level(&self) -> u16 {
        let segments = self.segments.iter().map(Arc::as_ref);
        LEVEL
            .max(self.schema.level())
            .max(vector_index::required_level(segments))
    }

    /// Returns the checkpoint without vector indexes, as copies and backups take it. Their destination builds its own.
    #[must_use]
    pub fn without_vector_indexes(mut self) -> Self {
        remove_indexes(&mut self.segments, |_| true);
        self
    }

    /// Returns the checkpoint without vector indexes, and with each other object under the key that `new_key` gives it.
    #[must_use]
    pub fn relocated(&self, mut new_key: impl FnMut(&ObjectRef) -> String) -> Self {
        let mut checkpoint = self.clone().without_vector_indexes();
        for segment in checkpoint.segments.iter_mut().map(Arc::make_mut) {
            segment.parquet.path = new_key(&segment.parquet);
            segment.index.path = new_key(&segment.index);
            if let BitmapLocation::Stored(object) = &mut segment.deletions.bitmap {
                object.path = new_key(object);
            }
        }
        checkpoint
    }
}

/// A named checkpoint: the segments of a manifest that is never released while the name exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshot {
    /// The position whose documents it shows.
    pub seq: WalSeq,
    /// The manifest that lists its segments. Writes after `seq` are in that manifest's tail, which the snapshot ignores.
    pub manifest: WalSeq,
    /// Creation time, by the creating node's clock.
    pub created_at: Timestamp,
    /// The number of documents, hidden ones included.
    pub rows: u64,
}

/// The source that a branch borrows files from.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Parent {
    /// The incarnation that holds the branch's pin.
    pub namespace: NamespaceId,
    /// The name of that incarnation.
    pub name: String,
}

/// The guarantee that the objects of a restore still exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreSource {
    /// A snapshot holds the manifest at this position.
    Snapshot(WalSeq),
    /// The objects were uploaded under this claim.
    Claim(WalSeq),
}

impl State {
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

    /// Starts a log from a checkpoint.
    pub(super) fn apply_fork(&mut self, checkpoint: &Checkpoint, parent: Option<&Parent>) {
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
    pub(super) fn apply_snapshots(
        &mut self,
        changes: &BTreeMap<String, Option<Snapshot>>,
    ) -> ApplyOutcome {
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
        self.level = self.level.max(LEVEL.into());
        ApplyOutcome::Effective
    }

    /// Replaces all documents and the schema. The segments get new ids, since their deletions start a new history, and all
    /// claims end, since their work builds on the replaced documents.
    pub(super) fn apply_restore(
        &mut self,
        source: RestoreSource,
        checkpoint: &Checkpoint,
    ) -> ApplyOutcome {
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
        self.level = self.level.max(LEVEL.into());
        self.blocks.drain(..self.blocks.len().saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::entry::Id16;
    use crate::lsm::tests::{claimed, flush, segment, step};
    use crate::lsm::{Entry, Rotation, SlotHeader};
    use crate::types::Nonce;

    /// A state with one segment and two open claims, and its checkpoint.
    fn flushed() -> (State, Checkpoint) {
        let mut state = claimed();
        step(&mut state, &flush(2, 0, vec![segment(2, 0)], Vec::new()));
        let checkpoint = Checkpoint::of(&state, state.seq);
        (state, checkpoint)
    }

    fn set(name: &str, at: Option<WalSeq>) -> Entry {
        let snapshot = at.map(|at| Snapshot {
            seq: at,
            manifest: at,
            created_at: Timestamp(0),
            rows: 10,
        });
        Entry::Snapshots {
            batch: Id16(1),
            changes: [(name.to_owned(), snapshot)].into(),
        }
    }

    fn restore(source: RestoreSource, checkpoint: &Checkpoint) -> Entry {
        Entry::Restore {
            batch: Id16(2),
            source,
            checkpoint: checkpoint.clone(),
        }
    }

    #[test]
    fn fork_continues_from_its_checkpoint_and_applies_only_as_first_entry() {
        let (mut source, checkpoint) = flushed();
        let parent = Parent {
            namespace: NamespaceId(uuid::Uuid::nil()),
            name: "books".to_owned(),
        };
        let fork = Entry::Fork {
            rotation: Rotation::default(),
            parent: Some(parent),
            checkpoint: checkpoint.clone(),
        };
        let mut branch = State::initial(Rotation::default());
        let header = SlotHeader {
            seq: checkpoint.seq.next(),
            slot: branch.next_slot(),
            nonce: Nonce(1),
            written_at: Timestamp(9),
            body_bytes: 1,
            link: None,
        };
        assert_eq!(
            branch.apply(&header, &fork).expect("in place"),
            ApplyOutcome::Effective
        );
        assert_eq!((branch.seq, branch.flushed_seq), (header.seq, header.seq));
        assert_eq!(branch.segments, source.segments);
        assert!(branch.claims.is_empty() && branch.has_snapshot_of(header.seq));
        assert!(matches!(step(&mut source, &fork), ApplyOutcome::NoOp(_)));
    }

    #[test]
    fn snapshot_retains_its_manifest_across_truncation_unless_already_released() {
        let (mut state, Checkpoint { seq, .. }) = flushed();
        assert_eq!(
            step(&mut state, &set("kept", Some(seq))),
            ApplyOutcome::Effective
        );
        let retained = vec![state.seq];
        step(
            &mut state,
            &Entry::Truncate {
                floor: None,
                retained,
            },
        );
        assert!(!state.has_released(seq));
        step(&mut state, &set("kept", None));
        assert!(state.has_released(seq));
        assert!(matches!(
            step(&mut state, &set("again", Some(seq))),
            ApplyOutcome::NoOp(_)
        ));
    }

    #[test]
    fn restore_needs_its_snapshot_or_claim_and_fences_all_claimed_work() {
        let (mut state, checkpoint) = flushed();
        let from_snapshot = restore(RestoreSource::Snapshot(checkpoint.seq), &checkpoint);
        for unheld in [
            &from_snapshot,
            &restore(RestoreSource::Claim(WalSeq(3)), &checkpoint),
        ] {
            assert!(matches!(step(&mut state, unheld), ApplyOutcome::NoOp(_)));
        }
        step(&mut state, &set("kept", Some(checkpoint.seq)));
        assert_eq!(step(&mut state, &from_snapshot), ApplyOutcome::Effective);
        assert_eq!(
            (state.flushed_seq, state.segments[0].id.claim),
            (state.seq, state.seq)
        );
        assert!(state.covers(&checkpoint) && state.claims.is_empty());
    }
}
