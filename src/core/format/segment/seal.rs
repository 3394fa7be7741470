//! Sealing: encodes rows as the two files of a segment and verifies both by reading them back.

use std::collections::BTreeMap;

use arrow_array::{Array, RecordBatch};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::clusters::{self, Codes, SharedClusters};
use super::dialect::Dialect;
use super::executor::{InlineExecutor, PairExecutor, join};
use super::footer::Footer;
use super::footer_draft::FooterDraft;
use super::head::{ColumnHead, Head, RowOrder, names};
use super::id_filter::IdFilter;
use super::indexes::{self, IndexDraft, SealedRows};
use super::read_back::{PLACEHOLDER_KEY, slice_file};
use super::sums::{BlockSums, SUM_BLOCK_BYTES};
use super::verify::verify_documents;
use super::{ids, metadata, parquet, schedule, sort, stats};
use crate::error::{Error, Result};
use crate::rows::{self, layout};
use crate::types::{
    AttrId, FooterRef, IdKind, NamespaceSchema, ObjectRef, Stats, TextIndexes, WalSeq, limits,
};

/// Minimum bytes prefetched with the footer, file size permitting. Transferring them takes about as long as one more request.
const LEAD_BYTES_MIN: usize = 1 << 20;

/// Maximum bytes of term dictionaries and attribute indexes prefetched with the footer; a vector query may not need them.
const LEAD_BYTES_MAX: usize = 4 << 20;

/// The size at which an id block ends. Random ids touch a block each.
const ID_BLOCK_BYTES: usize = 8 << 10;

/// The two files of a new segment and the metadata for its log entry.
#[derive(Debug, Clone)]
pub struct SealedSegment {
    /// The documents.
    pub parquet: Bytes,
    /// The index file, ending in the footer.
    pub index: Bytes,
    /// XXH3-128 of `parquet` and of `index`.
    pub hashes: [u128; 2],
    /// The location of the footer in the index file.
    pub footer: FooterRef,
    /// The row count.
    pub rows: u64,
    /// The bytes of all values, as `rows::logical_bytes` counts them.
    pub logical_bytes: u64,
    /// Summary statistics.
    pub stats: Stats,
    /// Attributes that have values but no index because they were not filterable, ascending.
    pub unindexed: Vec<AttrId>,
    /// Text indexes.
    pub texts: TextIndexes,
    /// The tenant attribute that its codes follow.
    pub tenant: Option<AttrId>,
}

/// Builds a reference to a file: path, length and hash.
pub fn object_ref(path: String, bytes: &[u8]) -> ObjectRef {
    ObjectRef {
        path,
        bytes: bytes.len() as u64,
        hash: xxh3_128(bytes),
    }
}

/// Seals rows into a segment: at least one row, ids unique, in any order.
///
/// The output is decoded and compared with the rows, vectors byte for byte at the ranges in the footer. Takes about three times
/// the rows' memory. Errors: `Internal` for duplicate ids, no rows, too many rows or failed verification; `Corrupted` if a
/// batch does not match the schema.
pub fn seal(batches: &[RecordBatch], schema: &NamespaceSchema) -> Result<SealedSegment> {
    seal_with_clusters(batches, schema, &SharedClusters::default(), &InlineExecutor)
}

/// Like [`seal`], but reuses suitable centroids from other segments. The files do not depend on `executor`.
pub fn seal_with_clusters(
    batches: &[RecordBatch],
    schema: &NamespaceSchema,
    shared: &SharedClusters,
    executor: &dyn PairExecutor,
) -> Result<SealedSegment> {
    let chunks = sort::sort_by_id(batches, schema)?;
    let write_parquet = || write_documents(&chunks, schema);
    let build_codes = || clusters::build_vector_indexes(&chunks, schema, shared, executor);
    let (codes, documents) = if schema.vectors().is_empty() {
        (build_codes(), write_parquet())
    } else {
        join(executor, build_codes, write_parquet)
    };
    finish(documents?, &chunks, schema, codes)
}

/// Sorted rows and the indexes of their vectors: the part of a segment that does not depend on its log position.
#[derive(Debug)]
pub struct SegmentDraft {
    chunks: Vec<RecordBatch>,
    codes: Codes,
}

impl SegmentDraft {
    /// Sorts and indexes rows without log positions. Arguments and errors: as [`seal_with_clusters`].
    pub fn new(
        batches: &[RecordBatch],
        schema: &NamespaceSchema,
        shared: &SharedClusters,
        executor: &dyn PairExecutor,
    ) -> Result<Self> {
        let chunks = sort::sort_by_id(batches, schema)?;
        let codes = clusters::build_vector_indexes(&chunks, schema, shared, executor);
        Ok(Self { chunks, codes })
    }

    /// Seals the rows as written at `seq`, which is stored if `schema` has a column for it. Errors: as [`seal`].
    pub fn seal(self, schema: &NamespaceSchema, seq: WalSeq) -> Result<SealedSegment> {
        let stamp = |chunk: &RecordBatch| {
            rows::align(
                &rows::with_seqs(chunk, vec![seq.0; chunk.num_rows()])?,
                schema,
            )
        };
        let chunks: Vec<RecordBatch> = self.chunks.iter().map(stamp).collect::<Result<_>>()?;
        finish(
            write_documents(&chunks, schema)?,
            &chunks,
            schema,
            self.codes,
        )
    }
}

/// Adds the index file to the documents.
fn finish(
    (file, head): (Bytes, Head),
    chunks: &[RecordBatch],
    schema: &NamespaceSchema,
    codes: Codes,
) -> Result<SealedSegment> {
    let index_file = derive(&file, head, chunks, schema, codes)?;
    Ok(SealedSegment {
        hashes: [xxh3_128(&file), xxh3_128(&index_file.index)],
        parquet: file,
        index: index_file.index,
        footer: index_file.footer,
        rows: index_file.rows,
        logical_bytes: index_file.logical_bytes,
        stats: index_file.stats,
        unindexed: index_file.unindexed,
        texts: index_file.texts,
        tenant: schema.tenant(),
    })
}

/// Writes the documents of a segment and reads them back.
fn write_documents(chunks: &[RecordBatch], schema: &NamespaceSchema) -> Result<(Bytes, Head)> {
    let file = Bytes::from(parquet::write(chunks, schema)?);
    let head = build_head(&file, chunks, schema)?;
    verify_documents(&file, head.clone(), chunks, schema)?;
    Ok((file, head))
}

/// The index file and metadata derived from a segment's documents.
#[derive(Debug)]
pub(super) struct IndexFile {
    pub(super) index: Bytes,
    pub(super) footer: FooterRef,
    pub(super) rows: u64,
    pub(super) logical_bytes: u64,
    pub(super) stats: Stats,
    pub(super) unindexed: Vec<AttrId>,
    pub(super) texts: TextIndexes,
}

/// Builds and verifies the index file for a Parquet file and its rows.
pub(super) fn derive(
    file: &Bytes,
    head: Head,
    chunks: &[RecordBatch],
    schema: &NamespaceSchema,
    codes: Codes,
) -> Result<IndexFile> {
    let (rows, kind) = (head.rows, head.id_kind);
    let logical_bytes = head.logical_bytes;
    let mut draft = FooterDraft {
        head,
        parts: Vec::new(),
    };
    let parquet_metadata = metadata::decode(PLACEHOLDER_KEY, file.len() as u64, file.clone())?;
    let dialect = Dialect::of_file(parquet_metadata.schema());
    let tail = metadata::tail_start(PLACEHOLDER_KEY, parquet_metadata.metadata())?;
    draft.part(
        names::PARQUET.to_owned(),
        slice_file(file, tail..file.len() as u64)?,
    );
    draft.part(
        names::PARQUET_SUMS.to_owned(),
        &BlockSums::of(file).encode(),
    );

    let (mut index, directory) = ids::build(kind, chunks, 0, ID_BLOCK_BYTES);
    let span = (0, index.len() as u64);
    draft.head.sections.insert(names::IDS.to_owned(), span);
    draft.part(names::ID_DIRECTORY.to_owned(), &directory.encode());
    let id_filter = directory.filter.encode();
    let id_filter_position = draft.parts.len();
    draft.part(names::ID_CHECKS.to_owned(), &directory.encode_checks());
    for attr in schema.system_attributes() {
        schedule::append(&mut draft, &mut index, chunks, attr)?;
    }
    let stats = draft.head.stats.clone();
    let rows_to_index = SealedRows {
        chunks,
        schema,
        parquet: file,
    };
    let mut indexes_draft = IndexDraft::new(rows_to_index, &mut draft, &mut index, codes);
    let lead_starts = indexes::build(&mut indexes_draft)?;
    let IndexDraft {
        lead_sections,
        text_sums,
        unindexed,
        ..
    } = indexes_draft;
    let lead = add_lead(&mut draft, &mut index, lead_starts, lead_sections);
    let lead = lead + add_id_filter(&mut draft, &mut index, (&id_filter, id_filter_position));
    draft.part(
        names::INDEX_SUMS.to_owned(),
        &BlockSums::of(&index).encode(),
    );
    let (footer, mut footer_ref) = draft.seal(index.len() as u64, dialect)?;
    footer_ref.lead = lead as u64;
    index.extend_from_slice(&footer);
    let index = Bytes::from(index);
    let footer = slice_file(&index, footer_ref.offset..index.len() as u64)?;
    let footer = Footer::open(PLACEHOLDER_KEY, &footer_ref, footer)?;
    footer.indexes().verify(rows_to_index, &index, &text_sums)?;
    Ok(IndexFile {
        index,
        footer: footer_ref,
        rows,
        logical_bytes,
        stats,
        unindexed,
        texts: TextIndexes::of(schema),
    })
}

/// Builds the footer head for a Parquet file, without any index sections.
pub(super) fn build_head(
    file: &Bytes,
    chunks: &[RecordBatch],
    schema: &NamespaceSchema,
) -> Result<Head> {
    let rows: u64 = chunks.iter().map(|chunk| chunk.num_rows() as u64).sum();
    let stats = stats::compute(chunks, schema).filter(|_| rows <= limits::SEGMENT_ROWS_MAX);
    let Some(stats) = stats else {
        return Err(Error::internal(format!(
            "rows of a segment: expected 1 to {}, found {rows}",
            limits::SEGMENT_ROWS_MAX
        )));
    };
    Ok(Head {
        rows,
        row_order: RowOrder::Ids,
        logical_bytes: chunks.iter().map(rows::logical_bytes).sum(),
        id_kind: schema.id_kind.unwrap_or(IdKind::Uint),
        parquet_bytes: file.len() as u64,
        columns: column_heads(chunks, schema),
        stats,
        sections: BTreeMap::new(),
        parts: BTreeMap::new(),
    })
}

fn column_heads(chunks: &[RecordBatch], schema: &NamespaceSchema) -> BTreeMap<AttrId, ColumnHead> {
    let attributes = layout::attributes_in_order(schema).into_iter();
    attributes
        .map(|(_, attribute)| {
            let columns = chunks
                .iter()
                .filter_map(|chunk| layout::column(chunk, attribute.id));
            let head = ColumnHead {
                kind: attribute.kind,
                nulls: columns.map(|column| column.null_count() as u64).sum(),
            };
            (attribute.id, head)
        })
        .collect()
}

/// Appends the cluster sections, which every vector search reads first, next to the footer. Returns the bytes to prefetch with
/// the footer, from the first of `starts` that is within the limit.
fn add_lead(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    starts: [usize; 2],
    clusters: Vec<(String, Vec<u8>)>,
) -> usize {
    let is_small = |start: &usize| index.len() - start <= LEAD_BYTES_MAX;
    let lead_start = starts.into_iter().find(is_small).unwrap_or(index.len());
    for (name, bytes) in clusters {
        draft.section(name, index, &bytes);
    }
    let lead_start = lead_start.min(index.len().saturating_sub(LEAD_BYTES_MIN));
    index.len() - lead_start / SUM_BLOCK_BYTES * SUM_BLOCK_BYTES
}

/// Stores a filter: at a position among the parts of the footer, or before the footer if it would be most of that. A vector search then
/// need not read it. Returns the bytes that it has added to `index`.
fn add_id_filter(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    (filter, position): (&[u8], usize),
) -> usize {
    let name = || names::ID_FILTER.to_owned();
    // Half a block is room for the head and the last checksums.
    if filter.len() <= draft.parts.len() + SUM_BLOCK_BYTES / 2 {
        draft.insert_part(name(), position, filter);
        return 0;
    }
    draft.insert_part(name(), position, &IdFilter::open().encode());
    draft.section(name(), index, filter);
    filter.len()
}
