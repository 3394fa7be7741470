//! Metadata of live segments: their files, deleted rows and vector indexes.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use crate::types::SegmentId;
use crate::types::{AttrId, FooterRef, ObjectRef, Stats, TextIndexes};

/// Metadata of one segment.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Segment {
    /// The segment's id.
    pub id: SegmentId,
    /// The documents.
    pub parquet: ObjectRef,
    /// The index file derived from the documents.
    pub index: ObjectRef,
    /// Location of the footer in `index`.
    pub footer: FooterRef,
    /// Rows, deleted ones included; at least one.
    pub rows: u64,
    /// Logical bytes of all rows.
    pub logical_bytes: u64,
    /// Statistics for pruning.
    pub stats: Stats,
    /// Indexable attributes that have values but no index, because they were not filterable when `index` was built. Ascending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unindexed: Vec<AttrId>,
    /// Text indexes in `index`; `None` if the file predates text indexes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub texts: Option<TextIndexes>,
    /// The attribute by whose values `index` orders a copy of its codes, where it has such codes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<AttrId>,
    /// Deleted rows.
    #[serde(default, skip_serializing_if = "Deletions::is_none")]
    pub deletions: Deletions,
    /// The vector indexes that cover its rows. Those of one attribute cover different rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vector_indexes: Vec<IndexedRows>,
}

impl Segment {
    /// Number of rows left after the committed deletions.
    pub fn live_rows(&self) -> u64 {
        self.rows.saturating_sub(self.deletions.rows)
    }

    /// All files that the segment refers to, including those of its vector indexes.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.own_files().chain(self.vector_index_files())
    }

    /// The files of its vector indexes, which other segments may share.
    pub fn vector_index_files(&self) -> impl Iterator<Item = &ObjectRef> {
        self.vector_indexes.iter().flat_map(IndexedRows::files)
    }

    /// The documents, the index file, and the deletion bitmap if stored separately.
    pub(super) fn own_files(&self) -> impl Iterator<Item = &ObjectRef> {
        let deletions = match &self.deletions.bitmap {
            BitmapLocation::Stored(object) => Some(object),
            BitmapLocation::Empty | BitmapLocation::Inline(_) => None,
        };
        [&self.parquet, &self.index].into_iter().chain(deletions)
    }
}

/// A leaf index over the vectors of one or more segments.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VectorIndex {
    /// The vector attribute.
    pub attribute: AttrId,
    /// The index numbers its rows from 0 to below this.
    pub numbers: u32,
    /// Rows that were live when it was built, or the policy's estimate of them if that was lower.
    pub live_rows: u64,
    /// The file of the root, or the directory of an index that is no tree.
    pub directory: ObjectRef,
    /// The files of leaves, in order.
    pub leaves: Vec<ObjectRef>,
    /// Absent if no row has a vector, and in an index that an older release built in one piece.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tree: Option<TreeFiles>,
}

/// The further metadata of an index that is a tree.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TreeFiles {
    /// The file of pages of each partition; at least one.
    pub pages: Vec<ObjectRef>,
    /// The rows that may still be appended before it is trained again.
    pub room: u64,
    /// Whether the root lists the branches, and not the groups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lists_branches: bool,
}

/// The place of a leaf.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeafLocation {
    /// The position of its file in [`VectorIndex::leaves`].
    pub file: usize,
    /// The bytes in that file.
    pub range: Range<u64>,
    /// The crc32c of those bytes.
    pub checksum: u32,
}

impl VectorIndex {
    /// The key of the directory, which identifies the index.
    pub fn key(&self) -> &str {
        &self.directory.path
    }

    /// The number of rows that may still be appended before it is trained again.
    pub fn room(&self) -> u64 {
        self.tree.as_ref().map_or(0, |tree| tree.room)
    }

    /// The file of pages of each partition.
    pub fn pages(&self) -> &[ObjectRef] {
        self.tree.as_ref().map_or(&[], |tree| &tree.pages)
    }

    /// Whether searches load only the pages that they need, and servers divide the leaves. The pages of a smaller index are read with
    /// its root, which saves a round trip.
    pub fn is_large(&self) -> bool {
        const SMALL_PARTITIONS_MAX: usize = 2;
        self.pages().len() > SMALL_PARTITIONS_MAX
    }

    /// The size of all leaves.
    pub fn leaf_bytes(&self) -> u64 {
        self.leaves.iter().map(|file| file.bytes).sum()
    }

    /// The files of the index itself, without row maps.
    pub fn files(&self) -> impl Iterator<Item = &ObjectRef> {
        [&self.directory]
            .into_iter()
            .chain(&self.leaves)
            .chain(self.pages())
    }
}

/// The rows of a segment that a vector index covers. It holds an entry for each that is live and has a vector.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IndexedRows {
    /// The index.
    pub index: Arc<VectorIndex>,
    /// Number of covered rows, deleted ones included; at least one.
    pub rows: u64,
    /// Their numbers in the index.
    pub numbering: RowNumbers,
}

impl IndexedRows {
    /// The files of the index, and the row map if there is one.
    pub fn files(&self) -> impl Iterator<Item = &ObjectRef> {
        self.index.files().chain(self.row_map())
    }

    pub(super) fn row_map(&self) -> Option<&ObjectRef> {
        match &self.numbering {
            RowNumbers::From(_) => None,
            RowNumbers::Mapped(file) => Some(file),
        }
    }
}

/// The numbers that a vector index gives the rows of a segment.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RowNumbers {
    /// All rows are covered, and numbered consecutively from this number.
    From(u32),
    /// A row map lists the covered rows and their numbers.
    Mapped(ObjectRef),
}

/// The committed deletions of one segment: documents deleted or superseded up to `flushed_seq`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deletions {
    /// Incremented on each change.
    pub generation: u32,
    /// Number of deleted rows.
    pub rows: u64,
    /// The deleted row numbers.
    pub bitmap: BitmapLocation,
}

impl Deletions {
    fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

/// The location of a serialised roaring bitmap of row numbers.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(
    tag = "place",
    content = "value",
    rename_all = "snake_case",
    deny_unknown_fields
)]
pub enum BitmapLocation {
    /// No bitmap: the set is empty.
    #[default]
    Empty,
    /// Inline, in base64.
    Inline(String),
    /// In an object of its own.
    Stored(ObjectRef),
}

/// A flush's update to the deletions of an existing segment.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeletionUpdate {
    /// The segment's id.
    pub segment: SegmentId,
    /// The generation this builds on.
    pub base: u32,
    /// Total number of deleted rows after the update.
    pub rows: u64,
    /// The complete deletion bitmap after the update.
    pub bitmap: BitmapLocation,
}

/// A new index file for an existing segment; the rows and their order are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IndexUpdate {
    /// The segment's id.
    pub segment: SegmentId,
    /// The key of the index file that this one replaces.
    pub base: String,
    /// The new index file.
    pub index: ObjectRef,
    /// Location of the footer in `index`.
    pub footer: FooterRef,
    /// Statistics, including newly filterable attributes.
    pub stats: Stats,
    /// Attributes without an index, as in `Segment`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unindexed: Vec<AttrId>,
    /// Text indexes in `index`; `None` if the file predates text indexes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub texts: Option<TextIndexes>,
    /// The tenant attribute, as in `Segment`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<AttrId>,
}
