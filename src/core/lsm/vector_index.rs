//! Vector indexes that span segments: their metadata, and their files.
//!
//! Each segment lists the indexes that cover its rows, and an index lives as long as one segment does so. Checkpoints, pins and
//! garbage collection therefore treat its files like any other file of a segment. An index is derived: removing it is always safe,
//! and its rows are then searched segment by segment. A build reserves its segments with the claim of a compaction.
//!
//! Reasons: `docs/decisions/0030-one-tree-at-every-size.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::segment::{IndexedRows, RowNumbers, Segment, SegmentId, VectorIndex};
use crate::types::{AttrId, NamespaceSchema, ObjectRef};

/// The format level that introduced vector indexes across segments.
pub const LEVEL: u16 = 6;
/// The format level that introduced trees.
pub const TREE_LEVEL: u16 = 11;
/// The format level that introduced roots which list only the branches.
pub const BRANCH_LEVEL: u16 = 16;

/// A segment's share of a new index.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IndexMember {
    /// The segment's id.
    pub segment: SegmentId,
    /// Number of its rows that the index covers.
    pub rows: u64,
    /// The numbers of those rows in the index.
    pub numbering: RowNumbers,
}

/// The result of a build.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuiltVectorIndex {
    /// The new index.
    pub index: Arc<VectorIndex>,
    /// The segments that it covers, ascending.
    pub members: Vec<IndexMember>,
    /// The directory keys of the indexes that it replaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<String>,
}

/// The format level that a list of segments requires.
pub fn required_level<'a>(segments: impl Iterator<Item = &'a Segment>) -> u16 {
    let level = |segment: &Segment| {
        let levels = segment
            .vector_indexes
            .iter()
            .map(|indexed| indexed.index.level());
        levels
            .chain(segment.tenant.map(|_| NamespaceSchema::TENANT_LEVEL))
            .max()
    };
    segments.filter_map(level).max().unwrap_or(1)
}

/// The files of some segments, each once, although several may share a vector index.
pub(super) fn distinct_objects(segments: &[Arc<Segment>]) -> impl Iterator<Item = &ObjectRef> {
    let own_files = segments.iter().flat_map(|segment| segment.own_files());
    own_files.chain(vector_index_files(segments))
}

/// The files of the vector indexes of some segments, each once.
pub(super) fn vector_index_files(segments: &[Arc<Segment>]) -> impl Iterator<Item = &ObjectRef> {
    let mut seen_keys = BTreeSet::new();
    let all_indexed = segments.iter().flat_map(|segment| &segment.vector_indexes);
    all_indexed.flat_map(move |indexed| {
        let new_index = seen_keys
            .insert(indexed.index.key())
            .then_some(&*indexed.index);
        new_index
            .into_iter()
            .flat_map(VectorIndex::files)
            .chain(indexed.row_map())
    })
}

impl VectorIndex {
    /// Whether it is from before trees. No search reads such an index, and maintenance drops it.
    pub fn is_outdated(&self) -> bool {
        self.tree.is_none() && !self.leaves.is_empty()
    }

    /// The format level that a reader must support.
    pub fn level(&self) -> u16 {
        match &self.tree {
            None => LEVEL,
            Some(tree) if tree.lists_branches => BRANCH_LEVEL,
            Some(_) => TREE_LEVEL,
        }
    }
}

impl Segment {
    /// Number of rows that no index of `attribute` covers, deleted ones included.
    pub fn rows_without_index(&self, attribute: AttrId) -> u64 {
        self.vector_indexes
            .iter()
            .filter(|indexed| indexed.index.attribute == attribute)
            .fold(self.rows, |rest, indexed| rest.saturating_sub(indexed.rows))
    }

    /// Whether the segment lists each index once, and no more rows than it has.
    pub(super) fn has_consistent_vector_indexes(&self) -> bool {
        self.vector_indexes.iter().all(|indexed| {
            let all_indexes = self.vector_indexes.iter();
            let same_attribute =
                all_indexes.filter(|other| other.index.attribute == indexed.index.attribute);
            let rows = same_attribute.clone().map(|other| other.rows);
            let same_index =
                same_attribute.filter(|other| other.index.key() == indexed.index.key());
            let fits_numbers = match indexed.numbering {
                RowNumbers::From(first) => {
                    indexed.rows == self.rows
                        && self.rows.saturating_add(first.into()) <= indexed.index.numbers.into()
                }
                RowNumbers::Mapped(_) => indexed.rows <= indexed.index.numbers.into(),
            };
            fits_numbers
                && indexed.rows > 0
                && rows.fold(0, u64::saturating_add) <= self.rows
                && same_index.count() == 1
        })
    }
}

/// Removes the indexes whose key passes `is_removed`. Returns whether there were any.
pub(super) fn remove_indexes(
    segments: &mut [Arc<Segment>],
    is_removed: impl Fn(&str) -> bool,
) -> bool {
    let keeps_index = |indexed: &IndexedRows| !is_removed(indexed.index.key());
    let mut has_removed = false;
    for segment in segments {
        if !segment.vector_indexes.iter().all(keeps_index) {
            Arc::make_mut(segment).vector_indexes.retain(keeps_index);
            has_removed = true;
        }
    }
    has_removed
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::lsm::entry::ClaimKind;
    use crate::lsm::state::{ApplyOutcome, State};
    use crate::lsm::tests::{claimed, flush, segment, step};
    use crate::lsm::{Checkpoint, Entry, MergeInput};
    use crate::types::WalSeq;

    fn file(path: String) -> ObjectRef {
        ObjectRef {
            path,
            bytes: 1,
            hash: 1,
        }
    }

    pub(in crate::lsm) fn index(name: &str, rows: u32) -> Arc<VectorIndex> {
        Arc::new(VectorIndex {
            attribute: AttrId(0),
            numbers: rows,
            live_rows: rows.into(),
            directory: file(name.to_owned()),
            leaves: vec![file(format!("{name} leaves"))],
            tree: None,
        })
    }

    fn claim_segments(state: &mut State, positions: &[usize]) -> WalSeq {
        let inputs = positions.iter().map(|at| state.segments[*at].id).collect();
        let claim = ClaimKind::Compact;
        step(state, &Entry::Claim { claim, inputs });
        state.seq
    }

    /// The commit of an index over all rows of both segments.
    fn commit(claim: WalSeq, name: &str, replaced: &[&str]) -> Entry {
        let member = |n| IndexMember {
            segment: segment(2, n).id,
            rows: 10,
            numbering: RowNumbers::From(10 * n),
        };
        Entry::VectorIndex {
            claim,
            built: BuiltVectorIndex {
                index: index(name, 20),
                members: vec![member(0), member(1)],
                replaced: replaced.iter().map(|key| (*key).to_owned()).collect(),
            },
        }
    }

    /// Two segments of ten rows, covered by the index `first`.
    fn indexed_state() -> State {
        let mut state = claimed();
        let segments = vec![segment(2, 0), segment(2, 1)];
        step(&mut state, &flush(2, 0, segments, Vec::new()));
        let claim = claim_segments(&mut state, &[0, 1]);
        let outcome = step(&mut state, &commit(claim, "first", &[]));
        assert_eq!(outcome, ApplyOutcome::Effective);
        state
    }

    fn index_keys(state: &State) -> Vec<&str> {
        let indexes = state.vector_indexes().into_iter();
        indexes.map(|index| index.key()).collect()
    }

    #[test]
    fn files_of_a_shared_vector_index_are_referenced_once_and_left_out_of_copies() {
        let state = indexed_state();
        assert!(state.merging.is_empty());
        assert_eq!(state.objects().count(), 2 * 2 + 2);
        let checkpoint = Checkpoint::of(&state, state.seq);
        assert_eq!(checkpoint.objects().count(), 2 * 2 + 2);
        assert_eq!(checkpoint.without_vector_indexes().objects().count(), 2 * 2);
    }

    #[test]
    fn vector_index_commit_needs_its_claim_and_never_covers_a_row_twice() {
        let mut state = indexed_state();
        let narrow_claim = claim_segments(&mut state, &[0]);
        for unclaimed in [WalSeq(1), narrow_claim] {
            let outcome = step(&mut state, &commit(unclaimed, "second", &["first"]));
            assert!(matches!(outcome, ApplyOutcome::NoOp(_)));
        }
        let claim = narrow_claim;
        step(&mut state, &Entry::Abort { claim });
        let claim = claim_segments(&mut state, &[0, 1]);
        step(&mut state, &commit(claim, "second", &[]));
        assert_eq!(index_keys(&state), ["first"]);
        step(&mut state, &commit(claim, "second", &["first"]));
        assert_eq!(index_keys(&state), ["second"]);
    }

    #[test]
    fn compaction_carries_a_vector_index_over_unless_it_was_dropped_meanwhile() {
        for is_dropped in [false, true] {
            let mut state = indexed_state();
            let claim = claim_segments(&mut state, &[0, 1]);
            if is_dropped {
                let directory = "first".to_owned();
                step(&mut state, &Entry::DropVectorIndex { directory });
            }
            let input = |n| MergeInput {
                segment: segment(2, n).id,
                generation: 0,
            };
            let output = Segment {
                rows: 20,
                vector_indexes: vec![IndexedRows {
                    index: index("first", 20),
                    rows: 20,
                    numbering: RowNumbers::Mapped(file("map".to_owned())),
                }],
                ..segment(claim.0, 0)
            };
            let compaction = Entry::Compact {
                claim,
                inputs: vec![input(0), input(1)],
                outputs: vec![output],
            };
            assert_eq!(compaction.level(), LEVEL);
            assert_eq!(step(&mut state, &compaction), ApplyOutcome::Effective);
            assert_eq!(index_keys(&state).is_empty(), is_dropped);
            assert_eq!(state.vector_index_file("map").is_none(), is_dropped);
        }
    }
}
