//! Sealing: encodes rows as the two files of a segment and verifies both by reading them back.

use std::borrow::Cow;
use std::collections::BTreeMap;

use arrow_array::{Array, RecordBatch};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::clusters::{self, SharedClusters};
use super::dialect::Dialect;
use super::executor::{InlineExecutor, PairExecutor, join};
use super::footer::FooterDraft;
use super::head::{ColumnHead, Head, RowOrder, names, section_name, text_section_name};
use super::id_filter::IdFilter;
use super::sums::{BlockSums, SUM_BLOCK_BYTES};
use super::vectors::{Page, VectorPages};
use super::verify::{PLACEHOLDER_KEY, TextSums, mismatch, slice_file, verify, verify_documents};
use super::{ids, metadata, parquet, schedule, sort, stats, tenants};
use crate::error::{Error, Result};
use crate::index::{self, TextSection};
use crate::rows::{self, layout};
use crate::text::Analyzer;
use crate::types::{
    Analysis, AttrId, AttributeSchema, AttributeType, FooterRef, IdKind, NamespaceSchema,
    ObjectRef, Stats, TextIndexes, VectorElement, WalSeq, limits,
};

/// The indexes of vector attributes.
type Codes = BTreeMap<AttrId, clusters::Sections>;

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
    mut codes: Codes,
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
    let mut clusters = Vec::new();
    for (_, attribute) in schema.vectors() {
        if let AttributeType::Vector { dims, element } = attribute.kind {
            let shape = (dims, element);
            add_vectors(&mut draft, &mut index, file, chunks, (attribute.id, shape))?;
            if let Some(codes) = codes.remove(&attribute.id) {
                clusters.extend(add_codes(&mut draft, &mut index, attribute.id, codes));
                if let Some((tenant, metric)) =
                    schema.tenant().zip(schema.index_metric(attribute.id))
                {
                    let (codes, directory) = tenants::build(chunks, attribute.id, tenant, metric);
                    let name = |prefix| format!("{prefix}{}", attribute.id.0);
                    draft.section(name(names::TENANT_CODES), &mut index, &codes);
                    draft.part(name(names::TENANTS), &directory);
                }
            }
        }
    }
    // The start of the sections that searches read first: terms, attribute indexes and vector clusters.
    let mut terms_start = index.len();
    let mut text_sums = BTreeMap::new();
    for (attr, text) in schema.texts() {
        if has_values(&draft.head, attr) {
            let sums;
            (terms_start, sums) = add_text(&mut draft, &mut index, chunks, (attr, &text.analysis))?;
            text_sums.insert(attr, sums);
        }
    }
    let attributes_start = index.len();
    let mut unindexed_attrs = Vec::new();
    for (_, attribute) in layout::attributes_in_order(schema) {
        if !has_values(&draft.head, attribute.id) {
            continue;
        }
        let is_indexable = is_indexable(attribute.kind);
        if attribute.kind.is_sparse() || (is_indexable && attribute.filterable) {
            add_attribute(&mut draft, &mut index, chunks, attribute)?;
        } else if is_indexable && attribute.id != AttrId::SEQ {
            unindexed_attrs.push(attribute.id);
        }
    }
    let lead = add_lead(
        &mut draft,
        &mut index,
        [terms_start, attributes_start],
        clusters,
    );
    let lead = lead + add_id_filter(&mut draft, &mut index, (&id_filter, id_filter_position));
    draft.part(
        names::INDEX_SUMS.to_owned(),
        &BlockSums::of(&index).encode(),
    );
    let (footer, mut footer_ref) = draft.seal(index.len() as u64, dialect)?;
    footer_ref.lead = lead as u64;
    index.extend_from_slice(&footer);
    let index = Bytes::from(index);
    verify(&index, chunks, &footer_ref, (schema, &text_sums))?;
    Ok(IndexFile {
        index,
        footer: footer_ref,
        rows,
        logical_bytes,
        stats,
        unindexed: unindexed_attrs,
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

fn has_values(head: &Head, attr: AttrId) -> bool {
    let column = head.columns.get(&attr);
    column.is_some_and(|column| column.nulls < head.rows)
}

/// Whether a type supports a filter index. Lists that have always been empty have no type yet.
fn is_indexable(kind: AttributeType) -> bool {
    match kind {
        AttributeType::Scalar(_) | AttributeType::Array(_) => true,
        AttributeType::ArrayUnknown
        | AttributeType::Bytes
        | AttributeType::Sparse
        | AttributeType::SparseF32
        | AttributeType::Vector { .. } => false,
    }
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

/// Locates and verifies a vector column's values in the written file, and adds their page directory and checksums.
fn add_vectors(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    file: &Bytes,
    chunks: &[RecordBatch],
    (attr, shape): (AttrId, (u32, VectorElement)),
) -> Result<()> {
    let parquet_metadata = metadata::decode(PLACEHOLDER_KEY, file.len() as u64, file.clone())?;
    let root = draft.head.columns.range(..attr).count() + 1;
    let extents = metadata::pages(PLACEHOLDER_KEY, parquet_metadata.metadata(), attr, root)?;
    let mut vectors = chunks.iter().flat_map(|chunk| vector_bytes(chunk, attr));
    let mut validity = vec![0_u64; draft.head.rows.div_ceil(64) as usize];
    let (mut pages, mut value, mut checks) = (Vec::new(), 0_u32, Vec::new());
    let mut expected_bytes: Vec<u8> = Vec::new();
    for extent in extents {
        expected_bytes.clear();
        let first_value = value;
        for row in extent.rows.clone() {
            let vector = vectors.next().ok_or_else(|| mismatch("pages of vectors"))?;
            let Some(vector) = vector else {
                continue;
            };
            let start = expected_bytes.len();
            expected_bytes.extend_from_slice(&vector);
            let bytes = expected_bytes.get(start..).unwrap_or_default();
            checks.extend_from_slice(&crc32c::crc32c(bytes).to_le_bytes());
            if let Some(word) = validity.get_mut((row / 64) as usize) {
                *word |= 1 << (row % 64);
            }
            value += 1;
        }
        let values_offset = extent.end.saturating_sub(expected_bytes.len() as u64);
        if slice_file(file, values_offset..extent.end)? != expected_bytes {
            return Err(mismatch("bytes of vectors"));
        }
        pages.push(Page {
            first_row: extent.rows.start,
            first_value,
            values_offset,
        });
    }
    if vectors.next().is_some() {
        return Err(mismatch("pages of vectors"));
    }
    let start = index.len() as u64;
    index.extend_from_slice(&checks);
    let checks = start..index.len() as u64;
    let rows = draft.head.rows as u32;
    let validity = (value != rows).then_some(validity);
    let pages = VectorPages::new(attr, shape, rows, pages, validity, checks);
    let span = (pages.checks().start, pages.checks().end);
    let name = format!("{}{}", names::CHECKS, attr.0);
    draft.head.sections.insert(name, span);
    draft.part(format!("{}{}", names::PAGES, attr.0), &pages.encode_pages());
    if let Some(validity) = pages.encode_present() {
        draft.part(format!("{}{}", names::PRESENT, attr.0), &validity);
    }
    Ok(())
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

/// Appends the codes of a vector attribute and returns its cluster section, to be appended later.
fn add_codes(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    attr: AttrId,
    codes: clusters::Sections,
) -> Option<(String, Vec<u8>)> {
    let mut clusters = None;
    for (name, bytes) in codes {
        let section = format!("{name}{}", attr.0);
        match name {
            names::CLUSTERS => clusters = Some((section, bytes)),
            names::SIGNS => draft.part(section, &bytes),
            _ => draft.section(section, index, &bytes),
        }
    }
    clusters
}

/// Appends the index of a filterable or sparse vector attribute.
fn add_attribute(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    chunks: &[RecordBatch],
    attribute: &AttributeSchema,
) -> Result<()> {
    let attr = attribute.id;
    let start = index.len() as u64;
    let index_draft = match attribute.kind {
        kind if kind.is_sparse() => {
            let index_draft =
                index::build_sparse(chunks, attr, rows::sparse::Width::of(kind), start)?;
            index_draft.map(|index_draft| (index_draft.sections, index_draft.index.encode()))
        }
        kind => {
            let index_draft = index::build(chunks, attr, kind, start)?;
            index_draft.map(|index_draft| (index_draft.sections, index_draft.index.encode()))
        }
    };
    let Some((sections, directory)) = index_draft else {
        return Ok(());
    };
    for (section, bytes) in sections {
        draft.section(section_name(attr, section), index, &bytes);
    }
    let name = format!("{}{}", names::ATTRIBUTE, attr.0);
    draft.part(name, &directory);
    Ok(())
}

/// Appends the text index of an attribute; returns the end offset of its posting lists, and its checksums.
fn add_text(
    draft: &mut FooterDraft,
    index: &mut Vec<u8>,
    chunks: &[RecordBatch],
    (attr, analysis): (AttrId, &Analysis),
) -> Result<(usize, TextSums)> {
    let mut analyzer = Analyzer::new(analysis);
    let index_draft = index::build_text(chunks, attr, index.len() as u64, |texts, on_token| {
        analyzer.tokenize(texts, on_token);
    })?;
    let mut lists_end = index.len();
    for (section, bytes) in index_draft.sections {
        draft.section(text_section_name(attr, section), index, &bytes);
        if section == TextSection::Lists {
            lists_end = index.len();
        }
    }
    draft.part(
        format!("{}{}", names::TEXT, attr.0),
        &index_draft.index.encode(),
    );
    Ok((lists_end, (index_draft.sums, index_draft.position_sum)))
}

/// The bytes of the vectors of a chunk, row by row; `None` for a row without one.
fn vector_bytes(chunk: &RecordBatch, attr: AttrId) -> impl Iterator<Item = Option<Cow<'_, [u8]>>> {
    let nulls = rows::vector_nulls(chunk, attr);
    let vectors = rows::vectors(chunk, attr).into_iter();
    vectors.flat_map(move |vectors| {
        (0..vectors.len()).map(move |row| {
            let has_vector = nulls.is_none_or(|nulls| nulls.is_valid(row));
            has_vector.then(|| vectors.bytes(row..row + 1))
        })
    })
}
