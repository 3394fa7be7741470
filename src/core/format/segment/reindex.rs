//! Rebuilds the index file of an existing segment from its unchanged documents.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::clusters::{self, SharedClusters};
use super::columns::{self, ColumnRead};
use super::executor::PairExecutor;
use super::footer::Footer;
use super::head::{ColumnHead, Head, RowOrder};
use super::seal::{build_head, derive};
use super::{kinds, metadata};
use crate::error::Result;
use crate::format::frame::corrupt;
use crate::lsm::Segment;
use crate::rows::layout;
use crate::types::{
    AttrId, AttributeSchema, AttributeType, FooterRef, IdKind, NamespaceSchema, ObjectRef, Stats,
    TextIndexes, system,
};

/// A rebuilt index file and the metadata for its log entry.
#[derive(Debug, Clone)]
pub struct RebuiltIndex {
    /// The index file, ending in the footer.
    pub index: Bytes,
    /// The location of the footer.
    pub footer: FooterRef,
    /// Summary statistics, including newly filterable attributes.
    pub stats: Stats,
    /// Attributes with values and without an index, ascending.
    pub unindexed: Vec<AttrId>,
    /// Text indexes.
    pub texts: TextIndexes,
    /// The tenant attribute that its codes follow, also if no row has a value.
    pub tenant: Option<AttrId>,
}

/// Builds a new index file with the indexes that `schema` requires. Uses only the documents, so no earlier index file needs to
/// be readable.
///
/// Verifies the documents' hash, decodes them in full, then builds and verifies the index as sealing does, reusing suitable
/// centroids from `shared`. Takes about three times the rows' memory. Errors: `Corrupted` naming the documents if they do not
/// match `segment`; `Internal` if the new file fails verification.
pub fn reindex(
    segment: &Segment,
    file: &Bytes,
    schema: &NamespaceSchema,
    shared: &SharedClusters,
    executor: &dyn PairExecutor,
) -> Result<RebuiltIndex> {
    verify_object(&segment.parquet, file)?;
    let key = &segment.parquet.path;
    let parquet = metadata::decode(key, file.len() as u64, file.clone())?;
    let (id_kind, kinds) = kinds::infer_column_types(key, &parquet, schema)?;
    let columns = kinds.iter().map(|(attr, kind)| {
        let (kind, nulls) = (*kind, 0);
        (*attr, ColumnHead { kind, nulls })
    });
    let head = Head {
        rows: segment.rows,
        row_order: RowOrder::Ids,
        logical_bytes: segment.logical_bytes,
        id_kind,
        parquet_bytes: file.len() as u64,
        columns: columns.collect(),
        stats: segment.stats.clone(),
        sections: BTreeMap::new(),
        parts: BTreeMap::new(),
    };
    let documents = Footer::from_parquet(key, file, head)?;
    let attrs: Vec<AttrId> = kinds.keys().copied().collect();
    let mut column_read = ColumnRead::new(&documents, &attrs, true, None)?;
    let chunks = columns::read_all(&mut column_read, file)?;
    let tenant = schema.tenant();
    let schema = segment_schema(id_kind, &kinds, schema);
    let codes = clusters::build_vector_indexes(&chunks, &schema, shared, executor);
    let head = build_head(file, &chunks, &schema)?;
    let index_file = derive(file, head, &chunks, &schema, codes)?;
    let expected_size = (segment.rows, segment.logical_bytes);
    let actual_size = (index_file.rows, index_file.logical_bytes);
    if actual_size != expected_size {
        let (expected_size, actual_size) =
            (format!("{expected_size:?}"), format!("{actual_size:?}"));
        return Err(corrupt(
            key,
            "row count and logical bytes",
            expected_size,
            actual_size,
        ));
    }
    Ok(RebuiltIndex {
        index: index_file.index,
        footer: index_file.footer,
        stats: index_file.stats,
        unindexed: index_file.unindexed,
        texts: index_file.texts,
        tenant,
    })
}

/// Verifies an object's length and hash against its reference. Errors: `Corrupted` naming the object.
pub fn verify_object(object: &ObjectRef, bytes: &[u8]) -> Result<()> {
    let key = &object.path;
    if bytes.len() as u64 != object.bytes {
        return Err(corrupt(key, "length", object.bytes, bytes.len()));
    }
    let actual_hash = xxh3_128(bytes);
    if actual_hash != object.hash {
        let (expected, actual_hash) = (
            format!("{:032x}", object.hash),
            format!("{actual_hash:032x}"),
        );
        return Err(corrupt(key, "hash", expected, actual_hash));
    }
    Ok(())
}

/// The schema of a segment's columns, with the current index settings. Dropped attributes are not filterable.
fn segment_schema(
    id_kind: IdKind,
    kinds: &BTreeMap<AttrId, AttributeType>,
    current: &NamespaceSchema,
) -> NamespaceSchema {
    let attributes = kinds.iter().map(|(attr, kind)| {
        let name = current
            .name_of(*attr)
            .filter(|name| system::is_attribute(name));
        let current = current.by_id(*attr);
        let attribute = AttributeSchema {
            id: *attr,
            kind: *kind,
            filterable: current.is_some_and(|current| current.filterable),
            regex: false,
            glob: false,
            fuzzy: false,
            tenant: current.is_some_and(|current| current.tenant),
            full_text: current.and_then(|current| current.full_text),
            optional: false,
            embedding: None,
            multi_vector: None,
            metric: current.and_then(|current| current.metric),
            idf: false,
        };
        (
            name.map_or_else(|| layout::column_name(*attr), str::to_owned),
            attribute,
        )
    });
    NamespaceSchema {
        id_kind: Some(id_kind),
        metric: current.metric,
        attributes: attributes.collect(),
        next_attr_id: current.next_attr_id,
        nesting: current.nesting.clone(),
        annotations: Default::default(),
    }
}
