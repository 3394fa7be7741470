//! Binds writes: validates ids, extends the schema, and converts values into one batch of rows.
//!
//! Must not know: stored data, sequences, JSON. Read `schema.rs` first, then `rows.rs`.

mod condition;
mod embedding;
mod expiry;
mod infer;
mod json;
mod long_text;
mod nested;
mod normalize;
mod row_list;
mod rows;
mod schema;
mod supplied;
mod tenant;
mod texts;
mod validator;
mod vectors;

use arrow_array::RecordBatch;

pub use condition::BoundCondition;
pub(crate) use embedding::embeddings_of;
pub(super) use embedding::{check_prepared, is_declared, start_backfills};
pub(crate) use nested::check_paths;
pub(super) use schema::integers_to_widen;
pub use schema::{bind_schema, lists_to_cast};
pub(super) use supplied::SuppliedVectors;
pub(super) use texts::{EmbeddingPlan, TargetPlan};
pub(super) use validator::Validator;

use self::row_list::RowList;
use self::vectors::NewVectors;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::filter::{self, BoundFilter};
use crate::rows::{Cast, PatchedAttribute, raw};
use crate::types::condition::Condition;
use crate::types::document::{Document, RawValue};
use crate::types::write::{CreateMode, WriteBatch, WriteOrigin};
use crate::types::{AttrId, DocId, IdKind, NamespaceSchema, RowSet, Timestamp};

/// A write that is fully validated against its resulting schema.
#[derive(Debug, Clone)]
pub struct BoundWrite {
    /// The schema after the write.
    pub schema: NamespaceSchema,
    /// Whether the write changes the schema.
    pub schema_changed: bool,
    /// The write in stored form, if that differs from the request.
    pub normalized: Option<Box<WriteBatch>>,
    /// The ids of the upserts, in order.
    pub ids: Vec<DocId>,
    /// The upserted rows, in the layout of `schema`.
    pub rows: RecordBatch,
    /// The patches by id.
    pub patches: BoundPatches,
    /// The ids to delete, in order.
    pub deletes: Vec<DocId>,
    /// The filter of documents to delete.
    pub delete_filter: Option<BoundFilter>,
    /// The filter of documents to patch, and the patch to apply.
    pub patch_filter: Option<(BoundFilter, BoundPatches)>,
    /// Attributes to cast in the patched documents.
    pub casts: Vec<Cast>,
    /// The condition on upserts.
    pub upsert_condition: Option<BoundCondition>,
    /// The condition on patches by id.
    pub patch_condition: Option<BoundCondition>,
    /// The condition on deletes by id.
    pub delete_condition: Option<BoundCondition>,
    /// Logical bytes of `rows`.
    pub bytes: u64,
}

/// Typed patches.
#[derive(Debug, Clone)]
pub struct BoundPatches {
    /// The ids, in order; a single placeholder for a patch by filter.
    pub ids: Vec<DocId>,
    /// A row per patch, in the schema's layout except for the id type. Attributes that a patch omits are also null.
    pub rows: RecordBatch,
    /// The attributes that each patch sets.
    pub given: Vec<PatchedAttribute>,
}

/// Binds a write to the schema of its namespace. Lifetimes start at `now`. On error, no part of the write may be applied.
///
/// Errors: `InvalidRequest` for everything the schema or a limit forbids; messages name the attribute,
/// what was expected and found, and the row by index and id. `Unavailable` if the write was not prepared for the
/// schema's embeddings.
pub fn bind(
    current_schema: &NamespaceSchema,
    write: &WriteBatch,
    now: Timestamp,
) -> Result<BoundWrite> {
    check_request_fields(write)?;
    if write.create_mode == CreateMode::Exclusive && *current_schema != NamespaceSchema::default() {
        let message =
            "the namespace already exists: write to it, change its schema, or delete it first";
        return Err(Error::new(
            ErrorKind::Conflict,
            Code::NamespaceExists,
            message,
        ));
    }
    let mut new_schema = schema::declare(
        current_schema,
        write.schema.as_ref(),
        write.distance_metric,
        write.origin.is_cast(),
    )?;
    check_prepared(&new_schema, write)?;
    let declared_schema = write.indexes_new_text.then(|| new_schema.clone());
    let normalized_write = normalize::write(&mut new_schema, write, now)?;
    let write = normalized_write.as_deref().unwrap_or(write);
    let changes = write.documents();
    let casts = casts(current_schema, &new_schema, write);
    let ids = bind_ids(&mut new_schema, write)?;
    let mut integers = infer::InferredIntegers::default();
    infer::infer(
        &mut new_schema,
        RowList::Upserts,
        write.upserts(),
        &mut integers,
    )?;
    long_text::unfilter(&mut new_schema, write, write.upserts());
    let filter_patch: Option<Document> = changes.patch_by_filter.as_ref().map(|patch| Document {
        id: RawValue::Null,
        attributes: patch.attributes.clone(),
    });
    for (row_list, patches) in [
        (RowList::Patches, write.patches()),
        (RowList::FilterPatch, filter_patch.as_slice()),
    ] {
        infer::infer(&mut new_schema, row_list, patches, &mut integers)?;
        long_text::unfilter(&mut new_schema, write, patches);
        if !write.origin.is_derived() {
            refuse_vectors(&new_schema, row_list, patches)?;
        }
    }
    if let Some(declared_schema) = &declared_schema {
        validator::index_new_text(declared_schema, &mut new_schema);
    }
    let metric = write.metric_for(&new_schema);
    NewVectors::new(current_schema).admit(current_schema, &mut new_schema)?;
    schema::finalize(&mut new_schema, write.schema.as_ref(), metric)?;
    let condition = |condition: &Option<Condition>, first_document: Option<&Document>| {
        let condition = condition.as_ref();
        condition
            .map(|condition| condition::bind(condition, &new_schema, first_document))
            .transpose()
    };
    let delete_filter = changes.delete_by_filter.as_ref();
    let delete_filter = delete_filter.map(|delete| filter::bind(&delete.filter, &new_schema));
    let patch_filter = match (&changes.patch_by_filter, &filter_patch) {
        (Some(patch), Some(document)) => {
            let filter = if write.origin.is_cast() {
                schema::documents_to_cast(&new_schema, &casts)
            } else {
                filter::bind(&patch.filter, &new_schema)?
            };
            let documents = std::slice::from_ref(document);
            let placeholder = vec![DocId::Uint(0)];
            let patch = bind_patches(&new_schema, RowList::FilterPatch, documents, placeholder)?;
            Some((filter, patch))
        }
        _ => None,
    };
    let (upserts, rows) = rows::build(&new_schema, write.upserts(), ids.upserts)?;
    Ok(BoundWrite {
        schema_changed: new_schema != *current_schema,
        ids: upserts,
        bytes: crate::rows::logical_bytes(&rows),
        rows,
        patches: bind_patches(&new_schema, RowList::Patches, write.patches(), ids.patches)?,
        deletes: ids.deletes,
        delete_filter: delete_filter.transpose()?,
        patch_filter,
        casts,
        upsert_condition: condition(&changes.upsert_condition, write.upserts().first())?,
        patch_condition: match &write.origin {
            WriteOrigin::Backfill(texts) => Some(condition::bind_backfill(texts, &new_schema)?),
            _ => condition(&changes.patch_condition, write.patches().first())?,
        },
        delete_condition: condition(&changes.delete_condition, None)?,
        schema: new_schema,
        normalized: normalized_write,
    })
}

/// Checks for missing or superfluous request fields, independently of the schema.
fn check_request_fields(write: &WriteBatch) -> Result<()> {
    let has_changes = write.is_upserting() || write.is_patching() || write.is_deleting();
    if !has_changes && write.schema.is_none() && write.position.is_none() {
        return Err(Error::invalid(
            "a write needs at least one of upserts, patches, deletes and schema",
        ));
    }
    let changes = write.documents();
    for (condition, present, name, needed) in [
        (
            &changes.upsert_condition,
            changes.upserts.is_some(),
            "upsert_condition",
            "upserts",
        ),
        (
            &changes.patch_condition,
            changes.patches.is_some(),
            "patch_condition",
            "patches",
        ),
        (
            &changes.delete_condition,
            changes.deletes.is_some(),
            "delete_condition",
            "deletes",
        ),
    ] {
        if condition.is_some() && !present {
            return Err(Error::invalid(format!("`{name}` needs {needed}")));
        }
    }
    let declares_id = write
        .schema
        .as_ref()
        .is_some_and(|spec| spec.id_kind.is_some());
    if write.create_mode.flag() == Some(true) && !declares_id {
        return Err(Error::invalid(
            "`create_namespace`: expected the type of `id` in `schema`, found none",
        ));
    }
    Ok(())
}

fn casts(
    current_schema: &NamespaceSchema,
    new_schema: &NamespaceSchema,
    write: &WriteBatch,
) -> Vec<Cast> {
    let spec = write.schema.iter().filter(|_| write.origin.is_cast());
    let lists = spec.flat_map(|spec| {
        lists_to_cast(current_schema, spec).chain(integers_to_widen(current_schema, spec))
    });
    let cast = |(name, old_id): (&str, AttrId)| {
        Some(Cast {
            name: name.to_owned(),
            from: old_id,
            to: new_schema.get(name)?.id,
        })
    };
    lists.filter_map(cast).collect()
}

/// Rejects patches to required vectors, as turbopuffer does. Operations on single documents allow them, and an embedding follows its text.
fn refuse_vectors(schema: &NamespaceSchema, row_list: RowList, patches: &[Document]) -> Result<()> {
    let vectors = schema.vectors().into_iter();
    let vectors: Vec<&str> = vectors
        .filter(|(_, attribute)| attribute.is_required() && attribute.embedding.is_none())
        .map(|(name, _)| name)
        .collect();
    if vectors.is_empty() {
        return Ok(());
    }
    for (row, patch) in patches.iter().enumerate() {
        let mut names = patch.attributes.iter().map(|(name, _)| name.as_ref());
        if let Some(name) = names.find(|name| vectors.contains(name)) {
            let text = format!("attribute `{name}`: a vector cannot be patched");
            return Err(infer::with_row_context(
                row_list,
                row,
                patch,
                &Error::invalid(text),
            ));
        }
    }
    Ok(())
}

fn bind_patches(
    schema: &NamespaceSchema,
    row_list: RowList,
    patches: &[Document],
    ids: Vec<DocId>,
) -> Result<BoundPatches> {
    // Patch ids do not fix the namespace's id kind, so their rows use their own.
    let patch_schema = NamespaceSchema {
        id_kind: Some(ids.first().map_or(IdKind::Uint, DocId::kind)),
        ..schema.clone()
    };
    let (ids, rows, patched_attributes) =
        rows::build_patches(&patch_schema, row_list, patches, ids)?;
    Ok(BoundPatches {
        ids,
        rows,
        given: patched_attributes,
    })
}

/// All ids of a request.
struct RequestIds {
    upserts: Vec<DocId>,
    patches: Vec<DocId>,
    deletes: Vec<DocId>,
}

/// Binds all ids; the first upsert of a namespace decides their kind if nothing declared it.
fn bind_ids(schema: &mut NamespaceSchema, write: &WriteBatch) -> Result<RequestIds> {
    let mut kind = schema.id_kind;
    let mut seen_ids = RowSet::default();
    seen_ids.reserve(write.upserts().len() + write.patches().len() + write.deletes().len());
    let mut bind = |row_list: RowList, row: usize, id: &RawValue| -> Result<DocId> {
        let id = raw::doc_id(kind, id).map_err(|error| {
            let message = format!("{row_list} {row}: {}", error.message());
            row_list.locate(row, Error::invalid(message))
        })?;
        kind = Some(id.kind());
        if !seen_ids.insert(id.clone()) {
            let message = format!("{row_list} {row}: id `{id}` occurs twice in one request");
            return Err(row_list.locate(row, Error::invalid(message)));
        }
        Ok(id)
    };
    let upserts = write
        .upserts()
        .iter()
        .enumerate()
        .map(|(row, document)| bind(RowList::Upserts, row, &document.id))
        .collect::<Result<Vec<_>>>()?;
    let patches = write
        .patches()
        .iter()
        .enumerate()
        .map(|(row, document)| bind(RowList::Patches, row, &document.id))
        .collect::<Result<Vec<_>>>()?;
    let deletes = write
        .deletes()
        .iter()
        .enumerate()
        .map(|(row, id)| bind(RowList::Deletes, row, id))
        .collect::<Result<Vec<_>>>()?;
    if let Some(first_id) = upserts.first() {
        schema.id_kind = Some(first_id.kind());
    }
    Ok(RequestIds {
        upserts,
        patches,
        deletes,
    })
}

#[cfg(test)]
mod tests;
