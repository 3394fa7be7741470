//! The files of a vector index that spans segments: its root, and the maps from its row numbers to the rows of a segment.
//!
//! Format: `docs/format/vector-index.md`.

use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::deletions;
use super::frame::{self, Cursor, ObjectKind, corrupt};
use crate::error::{Error, Fact, Result};
use crate::lsm::vector_index::{BRANCH_LEVEL, LEVEL, TREE_LEVEL};
use crate::lsm::{IndexedRows, TreeFiles, VectorIndex};
use crate::types::DistanceMetric;
use crate::vector::leaves::{RootKind, Tree};

pub use crate::lsm::segment::LeafLocation;

/// The payload of a directory without leaves.
const EMPTY_DIRECTORY: [u8; 4] = [0; 4];

/// The decoded root of a tree.
#[derive(Debug)]
pub struct TreeRoot {
    /// The means of the branches, and the pages that are loaded.
    pub tree: Arc<Tree>,
    files: LeafFiles,
}

/// The offset of each file of leaves within all leaves.
#[derive(Debug)]
struct LeafFiles(Vec<u64>);

impl TreeRoot {
    /// Encodes the file of a root.
    pub fn seal(kind: RootKind, root: &[u8]) -> Vec<u8> {
        let level = match kind {
            RootKind::Groups => TREE_LEVEL,
            RootKind::Branches => BRANCH_LEVEL,
        };
        frame::seal_at(ObjectKind::VectorTree, level, root)
    }

    /// The nodes that the root of a tree lists.
    pub fn kind(tree: &TreeFiles) -> RootKind {
        match tree.lists_branches {
            true => RootKind::Branches,
            false => RootKind::Groups,
        }
    }

    /// Encodes the file that stands for the root if no row has a vector.
    pub fn seal_empty() -> Vec<u8> {
        frame::seal_at(ObjectKind::VectorDirectory, LEVEL, &EMPTY_DIRECTORY)
    }

    /// Decodes the root of an index that is not [outdated](VectorIndex::is_outdated); `None` if no row has a vector.
    ///
    /// Errors: `Corrupted` naming the file; `Unavailable` for an unknown format.
    pub fn decode(
        index: &VectorIndex,
        metric: DistanceMetric,
        dims: usize,
        bytes: &[u8],
    ) -> Result<Option<Self>> {
        let key = index.key();
        let Some(files) = &index.tree else {
            let payload = open(key, ObjectKind::VectorDirectory, bytes)?;
            if payload != EMPTY_DIRECTORY || !index.leaves.is_empty() {
                return Err(corrupt(
                    key,
                    "leaves of an index without a tree",
                    "none",
                    "some",
                ));
            }
            return Ok(None);
        };
        let (level, payload) = frame::open_any(key, ObjectKind::VectorTree, bytes)?;
        frame::check_level(key, level, index.level())?;
        let tree = Tree::from_root(Self::kind(files), metric, dims, payload);
        let tree = tree.map_err(|error| in_object(error, key))?;
        if !index
            .pages()
            .iter()
            .map(|file| &file.bytes)
            .eq(tree.partition_bytes())
        {
            return Err(corrupt(
                key,
                "partitions",
                "those of its files of pages",
                "others",
            ));
        }
        Ok(Some(Self {
            files: LeafFiles::new(index, tree.leaf_bytes())?,
            tree: Arc::new(tree),
        }))
    }

    /// Locates a leaf; `None` if it is empty or its page is not loaded.
    pub fn locate(&self, leaf: u32) -> Option<LeafLocation> {
        let (range, checksum) = self.tree.leaf(leaf)?;
        self.files.locate(range, checksum)
    }
}

impl LeafFiles {
    /// Errors: `Corrupted` unless the files have `leaf_bytes`.
    fn new(index: &VectorIndex, leaf_bytes: u64) -> Result<Self> {
        let (mut starts, mut file_bytes) = (Vec::new(), 0_u64);
        for file in &index.leaves {
            starts.push(file_bytes);
            file_bytes = file_bytes.saturating_add(file.bytes);
        }
        if leaf_bytes != file_bytes {
            return Err(corrupt(
                index.key(),
                "bytes of leaves",
                file_bytes,
                leaf_bytes,
            ));
        }
        Ok(Self(starts))
    }

    fn locate(&self, range: Range<u64>, checksum: u32) -> Option<LeafLocation> {
        let file = self
            .0
            .partition_point(|start| *start <= range.start)
            .checked_sub(1)?;
        let start = self.0.get(file).filter(|_| !range.is_empty())?;
        Some(LeafLocation {
            file,
            range: range.start - start..range.end - start,
            checksum,
        })
    }
}

/// Names the file whose bytes an error is about.
pub fn in_object(error: Error, key: &str) -> Error {
    error
        .within(&format!("object `{key}`"))
        .with_fact(Fact::Object(key.into()))
}

/// A row of a segment, and its number in an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NumberedRow {
    /// The number in the index.
    pub number: u32,
    /// The row of the segment.
    pub row: u32,
}

/// Encodes a row map. No number or row may repeat.
///
/// A compaction keeps the order of each input's rows, so there are no more runs than the index once had segments.
pub fn encode_row_map(mut rows: Vec<NumberedRow>) -> Vec<u8> {
    rows.sort_unstable();
    let mut payload = Vec::new();
    for run in rows.chunk_by(|a, b| a.row < b.row) {
        let row_numbers: RoaringBitmap = run.iter().map(|entry| entry.number).collect();
        let rows: RoaringBitmap = run.iter().map(|entry| entry.row).collect();
        for mut bitmap in [row_numbers, rows] {
            bitmap.optimize();
            let bytes = deletions::encode(&bitmap);
            payload.extend((bytes.len() as u32).to_le_bytes());
            payload.extend(bytes);
        }
    }
    frame::seal_at(ObjectKind::RowMap, LEVEL, &payload)
}

/// Decodes the row map of a segment of `segment_rows` rows, ascending by number.
///
/// Errors: `Corrupted` naming the file; `Unavailable` for an unknown format.
pub fn decode_row_map(
    key: &str,
    bytes: &[u8],
    indexed: &IndexedRows,
    segment_rows: u64,
) -> Result<Vec<NumberedRow>> {
    let mut cursor = Cursor::new(key, open(key, ObjectKind::RowMap, bytes)?);
    let (mut entries, mut all_rows) = (Vec::<NumberedRow>::new(), RoaringBitmap::new());
    while !cursor.is_empty() {
        let mut next_bitmap = |what: &str, end: u64| {
            let length = cursor.u32()? as usize;
            let bitmap = deletions::parse(key, cursor.bytes(length)?)?;
            match bitmap.max() {
                Some(max) if u64::from(max) >= end => {
                    Err(corrupt(key, what, format_args!("below {end}"), max))
                }
                _ => Ok(bitmap),
            }
        };
        let row_numbers = next_bitmap("row number", indexed.index.numbers.into())?;
        let rows = next_bitmap("row", segment_rows)?;
        let is_ascending = entries.last().map(|last| last.number) < row_numbers.min();
        if row_numbers.len() != rows.len() || !is_ascending || !all_rows.is_disjoint(&rows) {
            return Err(corrupt(
                key,
                "run",
                "one new row for each new number",
                "others",
            ));
        }
        let pairs = row_numbers.iter().zip(&rows);
        entries.extend(pairs.map(|(number, row)| NumberedRow { number, row }));
        all_rows |= rows;
    }
    if all_rows.len() != indexed.rows {
        return Err(corrupt(key, "rows", indexed.rows, all_rows.len()));
    }
    Ok(entries)
}

/// Names the kind of a file of a vector index, and verifies it unless it holds leaves or pages, whose checksums are in the directory.
///
/// Errors: `Corrupted`; `Unavailable` for an unknown format.
pub fn identify(key: &str, bytes: &[u8]) -> Result<&'static str> {
    if !bytes.starts_with(&frame::MAGIC) {
        Ok("leaves")
    } else if frame::is_complete(ObjectKind::RowMap, bytes) {
        open(key, ObjectKind::RowMap, bytes).map(|_| "row map")
    } else if frame::is_complete(ObjectKind::VectorTree, bytes) {
        open(key, ObjectKind::VectorTree, bytes).map(|_| "root")
    } else {
        open(key, ObjectKind::VectorDirectory, bytes).map(|_| "directory")
    }
}

fn open<'a>(key: &str, kind: ObjectKind, bytes: &'a [u8]) -> Result<&'a [u8]> {
    let (level, payload) = frame::open_any(key, kind, bytes)?;
    let expected_level = match kind {
        ObjectKind::VectorTree if level == BRANCH_LEVEL => BRANCH_LEVEL,
        ObjectKind::VectorTree => TREE_LEVEL,
        _ => LEVEL,
    };
    frame::check_level(key, level, expected_level)?;
    Ok(payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::RowNumbers;
    use crate::types::{AttrId, ObjectRef};

    fn indexed(numbers: u32, rows: u64) -> IndexedRows {
        let file = ObjectRef {
            path: "map".to_owned(),
            bytes: 1,
            hash: 1,
        };
        IndexedRows {
            index: Arc::new(VectorIndex {
                attribute: AttrId(0),
                numbers,
                live_rows: rows,
                directory: file.clone(),
                leaves: Vec::new(),
                tree: None,
            }),
            rows,
            numbering: RowNumbers::Mapped(file),
        }
    }

    fn entries(pairs: impl IntoIterator<Item = (u32, u32)>) -> Vec<NumberedRow> {
        let pairs = pairs.into_iter();
        pairs
            .map(|(number, row)| NumberedRow { number, row })
            .collect()
    }

    #[test]
    fn row_map_of_interleaved_inputs_round_trips_in_a_few_bits_a_row() {
        let mut rows = entries((0..60_000).map(|row| (row % 3 * 30_000 + row / 3, row)));
        let bytes = encode_row_map(rows.clone());
        assert!(bytes.len() < 60_000 / 2, "{}", bytes.len());
        rows.sort_unstable();
        let decoded = decode_row_map("map", &bytes, &indexed(90_000, 60_000), 60_000);
        assert_eq!(decoded.expect("intact"), rows);
    }

    #[test]
    fn row_map_that_disagrees_with_its_segment_or_index_is_corrupt() {
        for (pairs, numbers, count, segment_rows) in [
            (vec![(0, 0), (5, 1)], 5, 2, 2),
            (vec![(0, 0), (1, 2)], 5, 2, 2),
            (vec![(0, 0), (1, 1)], 5, 1, 2),
            (vec![(0, 1), (1, 1)], 5, 1, 2),
        ] {
            let bytes = encode_row_map(entries(pairs.clone()));
            let decoded = decode_row_map("map", &bytes, &indexed(numbers, count), segment_rows);
            assert_eq!(
                decoded.expect_err("refused").object(),
                Some("map"),
                "{pairs:?}"
            );
        }
    }
}
