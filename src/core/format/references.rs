//! The objects referenced by a namespace's states, and the classification of unreferenced ones.

use std::collections::{BTreeMap, BTreeSet};

use super::path;
use crate::error::{Error, Result};
use crate::lsm::{Deletions, Segment, SegmentId, State};
use crate::types::{NamespaceId, ObjectRef, WalSeq};

/// The committed deletions of a segment at one of its generations.
#[derive(Debug, Clone)]
pub struct Bitmap {
    /// The deleted rows and their count.
    pub deletions: Deletions,
    /// Rows of the segment.
    pub rows: u64,
    /// The key of the referencing manifest or slot.
    pub named_by: String,
}

/// The objects referenced by a set of states. Grows with the number of segments live in any of them.
#[derive(Debug, Clone, Default)]
pub struct References {
    /// Also keyed by index file, because an index may have been rebuilt.
    segments: BTreeMap<(SegmentId, String), (Segment, String)>,
    bitmaps: BTreeMap<(SegmentId, u32), Bitmap>,
    /// The files of vector indexes by key, each with the first object to reference it.
    vector_index_files: BTreeMap<String, (ObjectRef, String)>,
    paths: BTreeSet<String>,
}

/// The reachability of an object under `seg/`, `dv/` or `wal/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reachability {
    /// Referenced by a state, part of the live log, or Iceberg metadata of a manifest that is kept.
    Referenced,
    /// Written under an active claim, so it may still be committed.
    Pending(WalSeq),
    /// Belongs to a claim or slot newer than the given state.
    Newer,
    /// Permanently unreferenced; only takes up space.
    Orphan,
    /// The key has a form that this version does not write.
    Unrecognized,
}

impl References {
    /// Adds a state's references; `named_by` is the key of the manifest or slot that produced it.
    ///
    /// Errors: `Corrupted` if it disagrees with an earlier state about a segment or its deletions.
    pub fn add_state(&mut self, named_by: &str, state: &State) -> Result<()> {
        for segment in &state.segments {
            self.add_segment(named_by, segment)?;
        }
        Ok(())
    }

    fn add_segment(&mut self, named_by: &str, segment: &Segment) -> Result<()> {
        let conflict = |existing_named_by: &str, what: &str| {
            Error::corrupted(format!(
                "object `{named_by}` disagrees with `{existing_named_by}` about {what} of segment {}",
                segment.id
            ))
        };
        for file in segment.vector_index_files() {
            if self.paths.insert(file.path.clone()) {
                let reference = (file.clone(), named_by.to_owned());
                self.vector_index_files.insert(file.path.clone(), reference);
            }
        }
        let bare_segment = Segment {
            deletions: Deletions::default(),
            vector_indexes: Vec::new(),
            ..segment.clone()
        };
        let key_range = (segment.id, String::new())..;
        let mut later_segments = self.segments.range(key_range);
        if let Some(((id, _), (existing, existing_named_by))) = later_segments.next()
            && *id == segment.id
            && document_fields(existing) != document_fields(&bare_segment)
        {
            return Err(conflict(existing_named_by, "the documents"));
        }
        let key = (segment.id, bare_segment.index.path.clone());
        match self.segments.get(&key) {
            Some((existing, _)) if *existing == bare_segment => {}
            Some((_, existing_named_by)) => return Err(conflict(existing_named_by, "the files")),
            None => {
                self.paths.insert(bare_segment.parquet.path.clone());
                self.paths.insert(bare_segment.index.path.clone());
                self.segments
                    .insert(key, (bare_segment, named_by.to_owned()));
            }
        }
        let deletions = &segment.deletions;
        match self.bitmaps.get(&(segment.id, deletions.generation)) {
            Some(existing) if existing.deletions == *deletions => {}
            Some(existing) => return Err(conflict(&existing.named_by, "the deletions")),
            None => {
                if let crate::lsm::BitmapLocation::Stored(object) = &deletions.bitmap {
                    self.paths.insert(object.path.clone());
                }
                let bitmap = Bitmap {
                    deletions: deletions.clone(),
                    rows: segment.rows,
                    named_by: named_by.to_owned(),
                };
                self.bitmaps
                    .insert((segment.id, deletions.generation), bitmap);
            }
        }
        Ok(())
    }

    /// Adds objects that only branches reference.
    pub fn add_pinned(&mut self, keys: impl IntoIterator<Item = String>) {
        self.paths.extend(keys);
    }

    /// Lists each segment, without deletions and vector indexes, once per index file, with the first object to reference it. Entries of the same
    /// segment are adjacent.
    pub fn segments(&self) -> impl Iterator<Item = (&Segment, &str)> {
        self.segments
            .values()
            .map(|(segment, named_by)| (segment, named_by.as_str()))
    }

    /// Lists the files of vector indexes, each with the first object to reference it.
    pub fn vector_index_files(&self) -> impl Iterator<Item = (&ObjectRef, &str)> {
        self.vector_index_files
            .values()
            .map(|(file, named_by)| (file, named_by.as_str()))
    }

    /// All generations of deletions.
    pub fn bitmaps(&self) -> impl Iterator<Item = &Bitmap> {
        self.bitmaps.values()
    }

    /// Whether a state refers to an object.
    pub fn contains(&self, key: &str) -> bool {
        self.paths.contains(key)
    }

    /// Classifies an object under `seg/`, `dv/` or `wal/`. `newest_state` is the newest state, read before the object was listed: a
    /// claim that had ended by then authorises no more uploads.
    pub fn reachability(&self, id: NamespaceId, newest_state: &State, key: &str) -> Reachability {
        if self.contains(key) {
            return Reachability::Referenced;
        }
        if key.starts_with(&path::wal_prefix(id)) {
            return match path::parse_slot(id, key) {
                Ok(slot) if slot.block < newest_state.floor => Reachability::Orphan,
                Ok(slot) if slot >= newest_state.next_slot() => Reachability::Newer,
                Ok(_) => Reachability::Referenced,
                Err(_) => Reachability::Unrecognized,
            };
        }
        match path::parse_iceberg_file(id, key) {
            Some(manifest) if newest_state.has_released(manifest) => return Reachability::Orphan,
            Some(_) => return Reachability::Referenced,
            None => {}
        }
        let Some(claim) = path::claim_of(id, key) else {
            return Reachability::Unrecognized;
        };
        if claim > newest_state.seq {
            Reachability::Newer
        } else if newest_state.claims.contains_key(&claim) {
            Reachability::Pending(claim)
        } else {
            Reachability::Orphan
        }
    }
}

/// The fields that an index rebuild leaves unchanged.
fn document_fields(segment: &Segment) -> (&ObjectRef, u64, u64) {
    (&segment.parquet, segment.rows, segment.logical_bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use uuid::Uuid;

    use super::*;
    use crate::lsm::entry::ClaimKind;
    use crate::lsm::state::Block;
    use crate::lsm::{BitmapLocation, Rotation};
    use crate::types::{Bound, FooterRef, Nonce, SlotName, Stats};

    fn id() -> NamespaceId {
        NamespaceId(Uuid::from_u128(7))
    }

    fn object(path: String) -> ObjectRef {
        ObjectRef {
            path,
            bytes: 9,
            hash: 3,
        }
    }

    fn segment(claim: u64) -> Segment {
        let claim = WalSeq(claim);
        Segment {
            id: SegmentId { claim, n: 0 },
            parquet: object(path::segment_parquet(id(), claim, 0)),
            index: object(path::segment_index(id(), claim, 0)),
            footer: FooterRef {
                offset: 0,
                bytes: 9,
                hash: 3,
                lead: 0,
            },
            rows: 5,
            logical_bytes: 40,
            stats: Stats {
                id_min: Bound::Uint(1),
                id_max: Bound::Uint(5),
                attributes: Vec::new(),
            },
            unindexed: Vec::new(),
            texts: None,
            tenant: None,
            vector_indexes: Vec::new(),
            deletions: Deletions::default(),
        }
    }

    /// A state at seq 20 and slot 3 of block 4, with claim 15 active.
    fn state(segments: Vec<Segment>) -> State {
        State {
            seq: WalSeq(20),
            flushed_seq: WalSeq(18),
            floor: 4,
            blocks: vec![Block {
                number: 4,
                first_seq: WalSeq(18),
                head_nonce: Nonce(1),
                slots: 3,
                bytes: 9,
            }],
            claims: [(WalSeq(15), ClaimKind::Flush)].into(),
            segments: segments.into_iter().map(Arc::new).collect(),
            ..State::initial(Rotation::default())
        }
    }

    fn stored(claim: u64) -> Deletions {
        Deletions {
            generation: 1,
            rows: 2,
            bitmap: BitmapLocation::Stored(object(path::deletions(id(), WalSeq(claim), 0))),
        }
    }

    #[test]
    fn uploaded_object_is_classed_as_referenced_pending_newer_or_orphan() {
        let newest_state = state(vec![Segment {
            deletions: stored(12),
            ..segment(10)
        }]);
        let mut references = References::default();
        references.add_state("m", &newest_state).expect("it agrees");
        let of = |claim: u64, want: Reachability| {
            let claim = WalSeq(claim);
            for key in [
                path::segment_parquet(id(), claim, 1),
                path::segment_index(id(), claim, 1),
                path::deletions(id(), claim, 1),
            ] {
                assert_eq!(
                    references.reachability(id(), &newest_state, &key),
                    want,
                    "{key}"
                );
            }
        };
        of(15, Reachability::Pending(WalSeq(15)));
        of(21, Reachability::Newer);
        // Aborted, and other uploads of claims that were committed.
        for claim in [11, 10, 12] {
            of(claim, Reachability::Orphan);
        }
        for key in [
            path::segment_parquet(id(), WalSeq(10), 0),
            path::segment_index(id(), WalSeq(10), 0),
            path::deletions(id(), WalSeq(12), 0),
        ] {
            let found = references.reachability(id(), &newest_state, &key);
            assert_eq!(found, Reachability::Referenced, "{key}");
        }
        let strange = format!("{}x", path::segment_prefix(id()));
        let found = references.reachability(id(), &newest_state, &strange);
        assert_eq!(found, Reachability::Unrecognized);
    }

    #[test]
    fn log_slot_is_an_orphan_below_the_floor_and_newer_past_the_state() {
        let (references, newest_state) = (References::default(), state(Vec::new()));
        for (block, idx, want) in [
            (3, 511, Reachability::Orphan),
            (4, 0, Reachability::Referenced),
            (4, 2, Reachability::Referenced),
            (4, 3, Reachability::Newer),
            (5, 0, Reachability::Newer),
        ] {
            let key = path::slot(id(), SlotName { block, idx });
            assert_eq!(
                references.reachability(id(), &newest_state, &key),
                want,
                "{key}"
            );
        }
    }

    #[test]
    fn references_hold_a_segment_once_and_each_deletion_generation() {
        let mut references = References::default();
        let older = state(vec![segment(10)]);
        let newer = state(vec![Segment {
            deletions: stored(12),
            ..segment(10)
        }]);
        for state in [&older, &newer, &older] {
            references.add_state("m", state).expect("they agree");
        }
        assert_eq!(references.segments().count(), 1);
        assert_eq!(references.bitmaps().count(), 2);
    }

    #[test]
    fn reindexed_segment_references_the_index_file_of_each_state() {
        let older = state(vec![segment(10)]);
        let built = path::segment_index(id(), WalSeq(12), 0);
        let rebuilt = || Segment {
            index: object(built.clone()),
            ..segment(10)
        };
        let newer = state(vec![rebuilt()]);
        let first = path::segment_index(id(), WalSeq(10), 0);
        let mut references = References::default();
        references.add_state("m2", &newer).expect("the first");
        let reachability =
            |references: &References, key: &str| references.reachability(id(), &newer, key);
        assert_eq!(reachability(&references, &first), Reachability::Orphan);
        references.add_state("m1", &older).expect("the same rows");
        for key in [&first, &built] {
            assert_eq!(reachability(&references, key), Reachability::Referenced);
        }
        assert_eq!(references.segments().count(), 2);
        // Different rows under the same segment id.
        let mut other = rebuilt();
        other.rows += 1;
        other.index.path = path::segment_index(id(), WalSeq(14), 0);
        let error = references.add_state("m3", &state(vec![other]));
        assert!(error.expect_err("other rows").message().contains("m3"));
    }

    #[test]
    fn states_that_disagree_about_a_segment_are_reported_as_corrupt() {
        let mut references = References::default();
        let first = state(vec![segment(10)]);
        references.add_state("m1", &first).expect("the first");
        let mut other = segment(10);
        other.parquet.hash ^= 1;
        let error = references.add_state("m2", &state(vec![other]));
        let error = error.expect_err("other files");
        assert!(error.message().contains("m1") && error.message().contains("m2"));
        let mut deleted = segment(10);
        deleted.deletions = stored(12);
        deleted.deletions.generation = 0;
        assert!(references.add_state("m2", &state(vec![deleted])).is_err());
    }
}
