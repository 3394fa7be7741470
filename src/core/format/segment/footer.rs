//! The index file footer: a single blob with all metadata needed to read any part of a segment.
//!
//! Format: `docs/format/segment.md`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow_schema::FieldRef;
use bytes::Bytes;
use parquet::arrow::arrow_reader::ArrowReaderMetadata;
use xxhash_rust::xxh3::xxh3_128;

use super::clusters::VectorIndex;
use super::dialect::Dialect;
use super::head::{Column, Head, RowOrder, Span, names};
use super::id_filter::IdFilter;
use super::ids::{IdBlock, IdDirectory, IdRead, RowIdRead};
use super::indexes::Indexes;
use super::metadata;
use super::parquet::has_small_pages;
use super::parts::{Parts, section};
use super::signs::SignList;
use super::sums::BlockSums;
use super::tenants::TenantCodes;
use super::vectors::VectorPages;
use crate::error::Result;
use crate::format::frame::{self, Cursor, ObjectKind, corrupt};
use crate::format::json;
use crate::index::{AttributeIndex, IndexCoverage, SparseIndex, TextIndex};
use crate::types::{AttrId, DocId, FooterRef, IdKind, Stats, limits};

/// A decoded footer: the entry point to both files of a segment.
#[derive(Debug, Clone)]
pub struct Footer {
    key: Arc<str>,
    rows: u32,
    row_order: RowOrder,
    logical_bytes: u64,
    stats: Stats,
    sections: BTreeMap<String, Span>,
    parquet_sums: BlockSums,
    index_sums: BlockSums,
    ids: IdDirectory,
    columns: Vec<Column>,
    id_field: FieldRef,
    indexes: Indexes,
    parquet: ArrowReaderMetadata,
    parquet_part_bytes: usize,
}

impl Footer {
    /// Verifies the hash of the footer at `footer_ref` in the index file `key`, then decodes it.
    ///
    /// Errors: `Corrupted` if length or hash differ, and like `decode`.
    pub fn open(key: &str, footer_ref: &FooterRef, bytes: &[u8]) -> Result<Self> {
        if bytes.len() as u64 != footer_ref.bytes {
            return Err(corrupt(
                key,
                "length of the footer",
                footer_ref.bytes,
                bytes.len(),
            ));
        }
        let actual_hash = xxh3_128(bytes);
        if actual_hash != footer_ref.hash {
            return Err(corrupt(
                key,
                "hash of the footer",
                format_args!("{:032x}", footer_ref.hash),
                format_args!("{actual_hash:032x}"),
            ));
        }
        let footer = Self::decode(key, bytes)?;
        if footer.index_sums.bytes() != footer_ref.offset {
            return Err(corrupt(
                key,
                "offset of the footer",
                footer_ref.offset,
                footer.index_sums.bytes(),
            ));
        }
        Ok(footer)
    }

    /// Decodes a footer after verifying its envelope.
    ///
    /// Errors: `Corrupted` naming `key`; `Unavailable` for an unknown format.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        let (level, payload) = frame::open_any(key, ObjectKind::Footer, bytes)?;
        let mut cursor = Cursor::new(key, payload);
        let head_bytes = cursor.u32()? as usize;
        let head: Head = json::decode(key, "head of the footer", cursor.bytes(head_bytes)?)?;
        let parts = Parts {
            key,
            spans: &head.parts,
            bytes: payload.get(4 + head_bytes..).unwrap_or_default(),
        };
        let rows = u32::try_from(head.rows)
            .ok()
            .filter(|rows| *rows > 0 && head.rows <= limits::SEGMENT_ROWS_MAX)
            .ok_or_else(|| corrupt(key, "rows", "1 to 2^31", head.rows))?;
        let ids = section(key, &head.sections, names::IDS)?;
        let tail = parts.get(names::PARQUET)?;
        let parquet = metadata::decode(key, head.parquet_bytes, Bytes::copy_from_slice(tail))?;
        frame::check_level(key, level, Dialect::of_file(parquet.schema()).level())?;
        let (id_field, columns) = metadata::columns(key, &parquet, &head)?;
        let index_bytes = head.sections.values().map(|span| span.1).max().unwrap_or(0);
        Ok(Self {
            key: key.into(),
            rows,
            row_order: head.row_order,
            logical_bytes: head.logical_bytes,
            parquet_sums: BlockSums::decode(
                key,
                head.parquet_bytes,
                parts.get(names::PARQUET_SUMS)?,
            )?,
            index_sums: BlockSums::decode(key, index_bytes, parts.get(names::INDEX_SUMS)?)?,
            ids: IdDirectory::decode(
                key,
                head.id_kind,
                ids,
                parts.get(names::ID_DIRECTORY)?,
                parts.get(names::ID_FILTER)?,
                parts.find(names::ID_CHECKS)?,
            )?,
            indexes: Indexes::open(&head, &parts)?,
            columns,
            id_field,
            parquet,
            parquet_part_bytes: tail.len(),
            stats: head.stats,
            sections: head.sections,
        })
    }

    /// Creates a footer for reading the columns of a Parquet file without its index file. It supports no id, vector or index
    /// lookups, and `head` has no parts. Errors: `Corrupted` naming `key` if the columns do not match `head`.
    pub(super) fn from_parquet(key: &str, file: &Bytes, head: Head) -> Result<Self> {
        let rows = u32::try_from(head.rows)
            .ok()
            .filter(|rows| *rows > 0 && head.rows <= limits::SEGMENT_ROWS_MAX)
            .ok_or_else(|| corrupt(key, "rows", "1 to 2^31", head.rows))?;
        let parquet = metadata::decode(key, file.len() as u64, file.clone())?;
        let (id_field, columns) = metadata::columns(key, &parquet, &head)?;
        Ok(Self {
            key: key.into(),
            rows,
            row_order: head.row_order,
            logical_bytes: head.logical_bytes,
            parquet_sums: BlockSums::of(&[]),
            index_sums: BlockSums::of(&[]),
            ids: IdDirectory::empty(head.id_kind),
            indexes: Indexes::default(),
            columns,
            id_field,
            parquet,
            parquet_part_bytes: 0,
            stats: head.stats,
            sections: head.sections,
        })
    }

    /// Locates and decodes a footer without a reference to it; `None` unless it lies entirely in `end`, the last bytes of the
    /// index file.
    ///
    /// Errors: like `decode`.
    pub fn find(key: &str, end: &[u8]) -> Result<Option<Self>> {
        let mut starts = end.windows(frame::MAGIC.len()).enumerate().rev();
        let footer = starts.find_map(|(offset, magic)| {
            let footer = end.get(offset..).filter(|_| magic == frame::MAGIC)?;
            frame::is_complete(ObjectKind::Footer, footer).then_some(footer)
        });
        footer.map(|footer| Self::decode(key, footer)).transpose()
    }

    /// The key of the index file it came from.
    pub fn key(&self) -> &Arc<str> {
        &self.key
    }

    /// Rows of the segment, deleted ones included.
    pub fn rows(&self) -> u32 {
        self.rows
    }

    /// The sort order of the rows.
    pub fn row_order(&self) -> RowOrder {
        self.row_order
    }

    /// The bytes of all values, as `rows::logical_bytes` counts them.
    pub fn logical_bytes(&self) -> u64 {
        self.logical_bytes
    }

    /// The segment's summary statistics.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The kind of its ids.
    pub fn id_kind(&self) -> IdKind {
        self.ids.kind
    }

    /// Checksums of the whole Parquet file.
    pub fn parquet_sums(&self) -> &BlockSums {
        &self.parquet_sums
    }

    /// Checksums of the index file up to where the footer starts.
    pub fn index_sums(&self) -> &BlockSums {
        &self.index_sums
    }

    /// The columns, sorted by attribute.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Finds an attribute's column; `None` if no row can have a value.
    pub fn column(&self, attr: AttrId) -> Option<&Column> {
        let column_index = self
            .columns
            .binary_search_by_key(&attr, |column| column.attr);
        self.columns.get(column_index.ok()?)
    }

    /// The uncompressed size of these columns, optionally with the ids. Used to size reads.
    pub fn column_bytes(&self, attrs: &[AttrId], with_id: bool) -> u64 {
        let ids = with_id.then_some(0);
        let columns = attrs.iter().filter_map(|attr| self.column(*attr));
        let roots: Vec<usize> = ids
            .into_iter()
            .chain(columns.map(|column| column.root))
            .collect();
        metadata::uncompressed_bytes(self.parquet.metadata(), &roots)
    }

    /// The byte range of a named section of the index file.
    pub fn section(&self, name: &str) -> Option<Range<u64>> {
        self.sections.get(name).map(|span| span.0..span.1)
    }

    /// The byte ranges of all sections of the index file.
    pub fn sections(&self) -> &BTreeMap<String, (u64, u64)> {
        &self.sections
    }

    /// Finds the pages of a vector attribute; `None` if the segment has no such column.
    pub fn vector_pages(&self, attr: AttrId) -> Option<&VectorPages> {
        self.indexes.get(attr)
    }

    /// Finds the index of a vector attribute; `None` if it needs an exact scan.
    pub fn vector_index(&self, attr: AttrId) -> Option<VectorIndex> {
        self.indexes.get(attr).cloned()
    }

    /// The signs of a vector attribute in the order of the rows, if the segment has a list of them.
    pub fn sign_list(&self, attr: AttrId) -> Option<&Arc<SignList>> {
        self.indexes.get(attr)
    }

    /// The ascending ranges of the index file that few queries read, so that a warm-up loads them last. `is_covered` tells the
    /// attributes whose rows are in a vector index.
    pub fn seldom_read_ranges(&self, is_covered: impl Fn(AttrId) -> bool) -> Vec<Range<u64>> {
        self.indexes.seldom_read_ranges(is_covered)
    }

    /// The codes of a vector attribute in the order of the tenants, if the segment has them.
    pub fn tenant_codes(&self, attr: AttrId) -> Option<&Arc<TenantCodes>> {
        self.indexes.get(attr)
    }

    /// Returns an attribute's filter index, or the reason it has none.
    pub fn indexed(&self, attr: AttrId) -> IndexCoverage {
        match (
            self.indexes.get::<Arc<AttributeIndex>>(attr),
            self.column(attr),
        ) {
            (Some(index), _) => IndexCoverage::By(Arc::clone(index)),
            (None, Some(column)) if column.nulls < u64::from(self.rows) => IndexCoverage::Not,
            (None, _) => IndexCoverage::Absent,
        }
    }

    /// The inverted index of a sparse vector attribute, if the segment has one.
    pub fn sparse(&self, attr: AttrId) -> Option<&Arc<SparseIndex>> {
        self.indexes.get(attr)
    }

    /// The text index of an attribute, if the segment has one.
    pub fn text(&self, attr: AttrId) -> Option<&Arc<TextIndex>> {
        self.indexes.get(attr)
    }

    /// Whether an id may be in the segment; there are no false negatives.
    pub fn may_contain(&self, id: &DocId) -> bool {
        self.ids.may_contain(id)
    }

    /// The range of the [`IdFilter`], if it is too large for the footer. The footer's own then admits every id.
    pub fn id_filter_range(&self) -> Option<Range<u64>> {
        self.section(names::ID_FILTER)
    }

    /// Lists the distinct id blocks needed to look up `ids`, sorted by offset. Skips ids that the Bloom filter rules out. `ids`
    /// may be in any order.
    pub fn id_reads(&self, ids: &[DocId]) -> Vec<IdRead> {
        self.id_reads_through(ids, None)
    }

    /// Like [`Self::id_reads`], with the filter from [`Self::id_filter_range`] if that is at hand.
    pub fn id_reads_through(&self, ids: &[DocId], filter: Option<&IdFilter>) -> Vec<IdRead> {
        self.ids.reads(ids, filter)
    }

    /// Lists the id blocks that hold the ids of the sorted `rows`; `None` if they must be read from the Parquet file.
    pub fn row_id_reads(&self, rows: &[u32]) -> Option<Vec<RowIdRead>> {
        let RowOrder::Ids = self.row_order;
        self.ids.row_reads(rows)
    }

    /// The last id block that starts at or before `id`, if any. Assumes rows are sorted by id.
    pub fn id_block_before(&self, id: &DocId) -> Option<Range<u64>> {
        self.ids.block_before(id)
    }

    /// Whether both files have the layout that sealing gives them: small pages, small id blocks and positions.
    pub fn has_current_layout(&self) -> bool {
        has_small_pages(self.parquet.metadata()) && self.has_id_checksums()
    }

    /// Whether id blocks have checksums of their own, and so need no whole blocks of the file to be verified.
    pub fn has_id_checksums(&self) -> bool {
        self.ids.has_checksums()
    }

    /// The CRC-32C of the id block with this range.
    pub fn id_checksum(&self, range: &Range<u64>) -> Option<u32> {
        self.ids.checksum(range)
    }

    /// Decodes an id block from the bytes of an `IdRead`. Errors: like `IdBlock::decode`.
    pub fn id_block<'a>(&'a self, bytes: &'a [u8]) -> Result<IdBlock<'a>> {
        IdBlock::decode(&self.key, self.ids.kind, u64::from(self.rows), bytes)
    }

    /// The row that follows each row group of the Parquet file.
    pub fn row_group_ends(&self) -> impl Iterator<Item = u32> {
        let groups = self.parquet.metadata().row_groups().iter();
        groups.scan(0_u32, |end, group| {
            *end = end.saturating_add(u32::try_from(group.num_rows()).unwrap_or(u32::MAX));
            Some(*end)
        })
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        // Decoded Parquet metadata is several times its encoded size.
        size_of::<Self>()
            + self
                .parquet
                .metadata()
                .memory_size()
                .max(self.parquet_part_bytes)
            + (self.parquet_sums.sums().len() + self.index_sums.sums().len()) * 4
            + self.ids.memory_bytes()
            + self.indexes.memory_bytes()
            + self.columns.len() * (size_of::<Column>() + 256)
            + self.stats.attributes.len() * 256
    }

    pub(super) fn indexes(&self) -> &Indexes {
        &self.indexes
    }

    pub(super) fn parquet(&self) -> &ArrowReaderMetadata {
        &self.parquet
    }

    pub(super) fn id_field(&self) -> &FieldRef {
        &self.id_field
    }

    /// Rows per read batch.
    pub(super) fn batch_rows(&self) -> usize {
        super::batch_rows(self.logical_bytes)
    }
}
