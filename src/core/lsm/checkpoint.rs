//! Checkpoints and snapshots.
//!
//! Reasons: `docs/decisions/0012-branches-pin-files.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::segment::{BitmapLocation, Segment};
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
            .max(super::settings::required_level(&self.config))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::entry::Id16;
    use crate::lsm::state::{ApplyOutcome, State};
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
