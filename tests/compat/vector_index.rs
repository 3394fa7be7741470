//! The goldens of vector indexes: their entries in the log and the manifest, a row map, and small stored indexes.

use std::sync::Arc;

use elacsym_engine::error::Result;
use elacsym_engine::format::Slot;
use elacsym_engine::format::path::{self, SegmentFile};
use elacsym_engine::format::vector_index::{
    NumberedRow, TreeRoot, decode_row_map, encode_row_map, identify,
};
use elacsym_engine::lsm::vector_index::{BuiltVectorIndex, IndexMember};
use elacsym_engine::lsm::{
    Entry, IndexedRows, RowNumbers, SegmentId, State, TreeFiles, VectorIndex,
};
use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::{DistanceMetric, Entropy, ObjectRef, WalSeq};
use elacsym_engine::vector::ivf::DEFAULT_MISS_RATE;
use elacsym_engine::vector::leaves::JointSearch;

use super::values;

/// Rows of each segment in `values`.
const SEGMENT_ROWS: u64 = 100_000;
/// Rows of the row map.
const MAPPED_ROWS: u32 = 600;
/// The size of a stored index.
const ROWS: u32 = 512;
const DIMS: usize = 64;

fn file(claim: u64, n: u32, bytes: u64) -> ObjectRef {
    let kind = SegmentFile::VectorIndex;
    ObjectRef {
        path: path::segment_file(values::namespace(), WalSeq(claim), n, kind),
        bytes,
        hash: 0x0f1e_2d3c_4b5a_6978_8796_a5b4_c3d2_e1f0,
    }
}

fn index() -> VectorIndex {
    let schema = values::state().schema;
    VectorIndex {
        attribute: schema.get("embedding").expect("the schema has it").id,
        numbers: 200_000,
        live_rows: 100_597,
        directory: file(4, 2, 50_000),
        leaves: vec![file(4, 0, 8_000_000), file(4, 1, 300_000)],
        tree: None,
    }
}

fn consecutive_rows() -> IndexedRows {
    IndexedRows {
        index: Arc::new(index()),
        rows: SEGMENT_ROWS,
        numbering: RowNumbers::From(100_000),
    }
}

fn mapped_rows(claim: u64) -> IndexedRows {
    IndexedRows {
        index: Arc::new(index()),
        rows: MAPPED_ROWS.into(),
        numbering: RowNumbers::Mapped(file(claim, 3, 700)),
    }
}

/// A state whose index covers all of one segment, some rows of the next, and none of the last.
pub(crate) fn state() -> State {
    let mut state = values::state_with_segments();
    let indexed_rows = [consecutive_rows(), mapped_rows(4)];
    for (segment, indexed) in state.segments.iter_mut().zip(indexed_rows) {
        Arc::make_mut(segment).vector_indexes.push(indexed);
    }
    state
}

/// A slot after one with a hash: every slot of level 6 is part of a chain.
fn linked_slot(entry: Entry) -> Slot {
    let mut slot = values::compact_slot();
    slot.header.link = values::linked_slot().header.link;
    slot.entry = entry;
    slot
}

/// The build of the index of [`state`], which replaces an older one.
pub(crate) fn build_slot() -> Slot {
    let member = |n, indexed: IndexedRows| IndexMember {
        segment: SegmentId {
            claim: WalSeq(2),
            n,
        },
        rows: indexed.rows,
        numbering: indexed.numbering,
    };
    linked_slot(Entry::VectorIndex {
        claim: WalSeq(4),
        built: BuiltVectorIndex {
            index: Arc::new(index()),
            members: vec![member(0, consecutive_rows()), member(1, mapped_rows(4))],
            replaced: vec![file(3, 1, 20_000).path],
        },
    })
}

pub(crate) fn drop_slot() -> Slot {
    linked_slot(Entry::DropVectorIndex {
        directory: index().directory.path,
    })
}

/// A merge whose output has a row map.
pub(crate) fn compact_slot() -> Slot {
    let mut entry = values::compact_slot().entry;
    if let Entry::Compact { outputs, .. } = &mut entry {
        outputs[0].vector_indexes.push(mapped_rows(12));
    }
    linked_slot(entry)
}

/// Two interleaved inputs of a merge, ascending by number. Numbers and rows pass 65,535.
fn numbered_rows() -> Vec<NumberedRow> {
    let half = MAPPED_ROWS / 2;
    let numbered_row = |position: u32| NumberedRow {
        number: position / half * 70_000 + position % half,
        row: 65_300 + position % half * 2 + position / half,
    };
    (0..MAPPED_ROWS).map(numbered_row).collect()
}

pub(crate) fn row_map() -> Vec<u8> {
    encode_row_map(numbered_rows())
}

pub(crate) fn is_row_map(bytes: &[u8]) -> Result<bool> {
    Ok(decode_row_map("map", bytes, &mapped_rows(4), SEGMENT_ROWS)? == numbered_rows())
}

/// The vector with a number. All are nearly orthogonal, so each is its own nearest by every metric.
fn vector(number: u32) -> Vec<f32> {
    let entropy = SeededEntropy::new(number.into());
    let component = |_| f32::from(entropy.next_u128() as u8) / 128.0 - 1.0;
    (0..DIMS).map(component).collect()
}

/// An index from before trees is never searched, but a check of its store still verifies it.
#[test]
fn golden_directory_of_each_metric_is_intact() {
    for name in ["euclidean", "cosine", "dot"] {
        let path = format!("tests/golden/vector-index/v1.{name}.directory");
        let bytes = std::fs::read(&path).expect("a golden file");
        assert_eq!(identify(&path, &bytes).expect("it is intact"), "directory");
    }
}

#[test]
fn golden_vector_index_of_each_metric_finds_the_nearest_row_among_few_candidates() {
    for (name, metric) in [
        ("euclidean", DistanceMetric::EuclideanSquared),
        ("cosine", DistanceMetric::Cosine),
        ("dot", DistanceMetric::DotProduct),
    ] {
        let stem = format!("tests/golden/vector-index/v2.{name}");
        let read = |kind| std::fs::read(format!("{stem}.{kind}")).expect("a golden file");
        let [root, pages, leaves] = ["root", "pages", "leaves"].map(read);
        let index = VectorIndex {
            leaves: vec![file(4, 0, leaves.len() as u64)],
            tree: Some(TreeFiles {
                pages: vec![file(4, 1, pages.len() as u64)],
                room: 0,
                lists_branches: false,
            }),
            ..index()
        };
        let opened = TreeRoot::decode(&index, metric, DIMS, &root);
        let opened = opened.expect("it decodes").expect("it has rows");
        opened
            .tree
            .load_partition(0, &pages)
            .expect("its pages decode");
        assert!(opened.tree.probed_leaves_max() > 1, "{name}");
        let leaf_bytes = |leaf: u32| {
            opened.locate(leaf).map_or(&leaves[..0], |location| {
                let bytes = &leaves[location.range.start as usize..location.range.end as usize];
                assert_eq!(crc32c::crc32c(bytes), location.checksum, "{name}: {leaf}");
                bytes
            })
        };
        for number in (0..ROWS).step_by(7) {
            let trees = vec![Arc::clone(&opened.tree)];
            let mut search = JointSearch::new(trees, &vector(number), 1, DEFAULT_MISS_RATE);
            while search.next_round().is_some() {
                search.scan(0, leaf_bytes, |_| true);
            }
            let candidates = search.finish();
            assert!(
                candidates.contains(&(0, number)) && candidates.len() <= ROWS as usize / 8,
                "{name}, row {number}: {candidates:?}"
            );
        }
    }
}
