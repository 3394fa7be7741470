//! Reads a group's inputs from segments before evaluation: documents for patches and conditions, and filter matches.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use arrow_array::RecordBatch;

use super::bind::{self, BoundWrite};
use super::purge;
use super::quota::Allowance;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::filter::Columns;
use crate::lsm::{TailLookup, indexing};
use crate::maintain;
use crate::namespace::{Log, Namespace, SizeBasis, View, WriteLimits, WriteRequest};
use crate::read;
use crate::rows::{self, raw};
use crate::types::document::RawValue;
use crate::types::operation::OperationKind;
use crate::types::system::Cutoffs;
use crate::types::write::WriteBatch;
use crate::types::{AttrId, DocId, IdKind, Timestamp};

/// Documents by id, each a batch of one row.
type DocumentsById = HashMap<DocId, RecordBatch>;

/// The segment data that a group needs, as of the state it is evaluated against.
#[derive(Debug, Default)]
pub(super) struct GroupInputs {
    /// Documents whose ids are not in the tail.
    pub(super) documents: DocumentsById,
    /// Ids whose documents exceeded the memory budget.
    pub(super) ids_over_budget: BTreeSet<DocId>,
    /// The filter matches of the first request, the only one that can have filters.
    pub(super) filter_matches: Option<FilterMatches>,
    /// The first request, if it has already been bound to the state's schema.
    pub(super) bound_write: Option<BoundWrite>,
    /// Logical bytes of the documents.
    pub(super) bytes: usize,
    /// The memory budget for documents, bytes.
    pub(super) max_bytes: u64,
    /// The time at which the group is evaluated.
    pub(super) now: Timestamp,
    pub(super) allowance: Allowance,
    /// The only documents that a request may write, by its position.
    pub(super) writable_ids: BTreeMap<usize, Arc<BTreeSet<DocId>>>,
}

/// The ids that a request's filters match, ascending.
#[derive(Debug, Default)]
pub(super) struct FilterMatches {
    pub(super) deletes: Vec<DocId>,
    pub(super) patches: Vec<DocId>,
    /// Whether more documents match than one write may change.
    pub(super) has_remaining_rows: bool,
    /// The reason the request is rejected, if any.
    pub(super) refusal_error: Option<Error>,
}

/// The outcome of looking up an id.
#[derive(Debug)]
pub(super) enum DocumentLookup {
    /// The document, as a one-row batch.
    Document(RecordBatch),
    /// No such document.
    Missing,
    /// The document may exist, but the memory budget was exhausted.
    OverBudget,
}

impl GroupInputs {
    /// Looks up an id that is not in the tail among the documents read from segments.
    pub(super) fn find_stored(&self, id: &DocId) -> DocumentLookup {
        match self.documents.get(id) {
            Some(document) => DocumentLookup::Document(document.clone()),
            None if self.ids_over_budget.contains(id) => DocumentLookup::OverBudget,
            None => DocumentLookup::Missing,
        }
    }
}

/// Reads the segment data that a group needs, skipping ids that have a newer version in the tail.
///
/// Errors: from the readers. Invalid requests are reported later, during evaluation. Cancel safe.
pub(super) async fn gather(
    namespace: &Arc<Namespace>,
    log: &Log,
    requests: &[WriteRequest],
    basis: SizeBasis,
) -> Result<GroupInputs> {
    let mut inputs = GroupInputs {
        max_bytes: namespace.shared.options.write_limits.stored_bytes,
        now: namespace.shared.clock.now(),
        ..GroupInputs::default()
    };
    let view = namespace.view();
    if log.state.settings().read_only {
        // Every request will be rejected or is an idempotent replay.
        return Ok(inputs);
    }
    // Only the first request of a group has filters.
    if let Some(first_request) = requests
        .first()
        .filter(|first_request| first_request.batch.is_by_filter())
    {
        add_matched(namespace, &mut inputs, log, &view, &first_request.batch).await?;
    }
    let list_named_ids = || Ok(Vec::from_iter(ids_not_in_tail(log, requests, named_ids)?));
    inputs.allowance = Allowance::read_by(basis, namespace, log, list_named_ids).await?;
    if let Some(filter_matches) = inputs
        .filter_matches
        .as_ref()
        .filter(|_| inputs.allowance.quotas.limits_size())
    {
        inputs.allowance.stored_ids.extend(
            filter_matches
                .deletes
                .iter()
                .chain(&filter_matches.patches)
                .cloned(),
        );
    }
    if log.state.segments.is_empty() {
        return Ok(inputs);
    }
    let mut ids_to_patch = ids_not_in_tail(log, requests, patched_ids)?;
    // Documents matched by filters have already been read.
    ids_to_patch.retain(|id| !inputs.documents.contains_key(id));
    let mut ids_to_test = ids_not_in_tail(log, requests, condition_ids)?;
    ids_to_test.retain(|id| !ids_to_patch.contains(id) && !inputs.documents.contains_key(id));
    let all_attrs: Vec<AttrId> = view
        .schema
        .attributes
        .values()
        .map(|attribute| attribute.id)
        .collect();
    let condition_attrs = condition_attributes(&view, requests);
    for (ids, attrs) in [(ids_to_patch, &all_attrs), (ids_to_test, &condition_attrs)] {
        let ids: Vec<DocId> = ids.into_iter().collect();
        add_documents(namespace, &mut inputs, &view, &ids, attrs).await?;
    }
    Ok(inputs)
}

/// Evaluates the first request's filters against the state before the group, and reads the segment documents they patch.
async fn add_matched(
    namespace: &Arc<Namespace>,
    inputs: &mut GroupInputs,
    log: &Log,
    view: &View,
    batch: &WriteBatch,
) -> Result<()> {
    // A request that fails to bind is rejected during evaluation.
    let Ok(bound_write) = bind::bind(&log.state.schema, batch, inputs.now) else {
        return Ok(());
    };
    if let Err(refusal_error) = check_unindexed_scan(view, &bound_write) {
        inputs.filter_matches = Some(FilterMatches {
            refusal_error: Some(refusal_error),
            ..FilterMatches::default()
        });
        inputs.bound_write = Some(bound_write);
        return Ok(());
    }
    let cutoffs = Cutoffs::at(&view.schema, inputs.now);
    let (filter_matches, documents) =
        match_filters(namespace, log, view, batch, &bound_write, cutoffs).await?;
    inputs.filter_matches = Some(filter_matches);
    #[expect(clippy::disallowed_methods, reason = "a sum is the same in any order")]
    let bytes: u64 = documents
        .values()
        .map(|document| rows::row_bytes(document, 0))
        .sum();
    inputs.bytes += bytes as usize;
    inputs.documents = documents;
    inputs.bound_write = Some(bound_write);
    Ok(())
}

async fn match_filters(
    namespace: &Arc<Namespace>,
    log: &Log,
    view: &View,
    batch: &WriteBatch,
    bound_write: &BoundWrite,
    cutoffs: Cutoffs,
) -> Result<(FilterMatches, DocumentsById)> {
    let mut filter_matches = FilterMatches::default();
    let mut documents = DocumentsById::default();
    let limits = namespace.shared.options.write_limits;
    let mut budget = limits.stored_bytes;
    if let Some(cutoff) = batch.purge().and_then(|purge| purge.cutoff(&view.schema)) {
        (filter_matches.deletes, filter_matches.has_remaining_rows) =
            purge::due_ids(namespace, log, view, cutoff).await?;
    }
    if let (Some(filter), Some(delete)) = (
        &bound_write.delete_filter,
        &batch.documents().delete_by_filter,
    ) {
        let max_rows = limits.delete_by_filter_rows;
        // A soft-deleted match must not survive to be restored.
        let cutoffs = Cutoffs {
            soft_deleted: None,
            ..cutoffs
        };
        let (mut ids, has_more) = read::matching_ids(
            namespace,
            view,
            filter,
            cutoffs,
            max_rows,
            maintain::on_read,
        )
        .await?;
        let fitting_ids = ids
            .iter()
            .take_while(|id| try_spend(&mut budget, id_bytes(id)));
        let n_fit = fitting_ids.count();
        let exceeded_limit = ExceededLimit::detect(has_more, n_fit < ids.len());
        ids.truncate(n_fit);
        if let Some(exceeded_limit) = exceeded_limit
            && !delete.allow_partial
        {
            filter_matches.refusal_error =
                Some(exceeded_limit.refusal("delete_by_filter", max_rows, limits));
            return Ok((filter_matches, DocumentsById::default()));
        }
        (filter_matches.deletes, filter_matches.has_remaining_rows) =
            (ids, exceeded_limit.is_some());
    }
    if let (Some((filter, patch)), Some(patch_request)) = (
        &bound_write.patch_filter,
        &batch.documents().patch_by_filter,
    ) {
        let max_rows = limits.patch_by_filter_rows;
        let cutoffs = if batch.origin.is_derived() {
            Cutoffs::default()
        } else {
            cutoffs
        };
        // Over-fetch: the ids just deleted no longer count and may be the smallest.
        let fetch_limit = max_rows.saturating_add(filter_matches.deletes.len());
        let (mut ids, mut has_more) = read::matching_ids(
            namespace,
            view,
            filter,
            cutoffs,
            fetch_limit,
            maintain::on_read,
        )
        .await?;
        ids.retain(|id| filter_matches.deletes.binary_search(id).is_err());
        has_more |= ids.len() > max_rows;
        ids.truncate(max_rows);
        let fitting_documents =
            read_within_budget(namespace, log, view, &ids, &patch.rows, budget).await?;
        let n_fit = fitting_documents.0;
        documents = fitting_documents.1;
        let exceeded_limit = ExceededLimit::detect(has_more, n_fit < ids.len());
        ids.truncate(n_fit);
        if let Some(exceeded_limit) = exceeded_limit
            && !patch_request.allow_partial
        {
            filter_matches.refusal_error =
                Some(exceeded_limit.refusal("patch_by_filter", max_rows, limits));
            return Ok((filter_matches, DocumentsById::default()));
        }
        filter_matches.patches = ids;
        filter_matches.has_remaining_rows |= exceeded_limit.is_some();
    }
    Ok((filter_matches, documents))
}

/// Returns how many of these documents fit in `budget` bytes once patched, and those of them that are stored in segments.
async fn read_within_budget(
    namespace: &Arc<Namespace>,
    log: &Log,
    view: &View,
    ids: &[DocId],
    patch: &RecordBatch,
    mut budget: u64,
) -> Result<(usize, DocumentsById)> {
    let patch_bytes = rows::logical_bytes(patch);
    let attrs: Vec<AttrId> = view
        .schema
        .attributes
        .values()
        .map(|attribute| attribute.id)
        .collect();
    let mut n_fit = 0;
    let mut fitting_documents = DocumentsById::default();
    for ids in ids.chunks(read::ids_at_once(view)) {
        let mut ids_to_read = Vec::new();
        let mut bytes: HashMap<&DocId, u64> = HashMap::new();
        for id in ids {
            match log.tail.get(id)? {
                TailLookup::Document(document) => {
                    bytes.insert(id, rows::row_bytes(&document, 0));
                }
                TailLookup::Unknown => ids_to_read.push(id.clone()),
                TailLookup::Deleted => {}
            }
        }
        let mut stored_documents =
            read::stored_documents(namespace, view, &ids_to_read, &attrs).await?;
        for id in ids {
            let document = stored_documents.remove_entry(id);
            let stored_bytes = document.as_ref().map(|(_, row)| rows::row_bytes(row, 0));
            let bytes = bytes.get(id).copied().or(stored_bytes).unwrap_or(0);
            if !try_spend(&mut budget, bytes.saturating_add(patch_bytes)) {
                return Ok((n_fit, fitting_documents));
            }
            fitting_documents.extend(document);
            n_fit += 1;
        }
    }
    Ok((n_fit, fitting_documents))
}

/// Reads documents until the memory budget is exhausted.
async fn add_documents(
    namespace: &Arc<Namespace>,
    inputs: &mut GroupInputs,
    view: &View,
    ids: &[DocId],
    attrs: &[AttrId],
) -> Result<()> {
    for ids in ids.chunks(read::ids_at_once(view)) {
        if inputs.bytes as u64 > inputs.max_bytes {
            inputs.ids_over_budget.extend(ids.iter().cloned());
            continue;
        }
        let documents = read::stored_documents(namespace, view, ids, attrs).await?;
        for id in ids {
            if let Some(document) = documents.get(id) {
                inputs.bytes += rows::row_bytes(document, 0) as usize;
            }
        }
        inputs.documents.extend(documents);
    }
    Ok(())
}

/// Checks that a request's filters may scan the segments that lack an index they need under the request's schema. Errors:
/// `Unavailable` with code `index_building`.
fn check_unindexed_scan(view: &View, bound_write: &BoundWrite) -> Result<()> {
    let mut columns = Columns::default();
    let patch_filters = bound_write.patch_filter.iter().map(|(filter, _)| filter);
    for filter in bound_write.delete_filter.iter().chain(patch_filters) {
        filter.columns(&mut columns);
    }
    indexing::check_unindexed_scan(
        &view.state,
        &bound_write.schema,
        &columns.attrs,
        &columns.texts,
    )
}

/// The ids selected by `select_ids` that are not in the tail.
fn ids_not_in_tail<'a>(
    log: &Log,
    requests: &'a [WriteRequest],
    select_ids: impl Fn(&'a WriteBatch) -> Vec<&'a RawValue>,
) -> Result<BTreeSet<DocId>> {
    // Segments imply documents, so the id kind is fixed.
    let kind: Option<IdKind> = log.state.schema.id_kind;
    let mut ids = BTreeSet::new();
    for id in requests
        .iter()
        .flat_map(|request| select_ids(&request.batch))
    {
        // An invalid id is rejected during evaluation.
        if let Ok(id) = raw::lenient_id(kind, id)
            && matches!(log.tail.get(&id)?, TailLookup::Unknown)
        {
            ids.insert(id);
        }
    }
    Ok(ids)
}

/// All ids that a request names.
fn named_ids(batch: &WriteBatch) -> Vec<&RawValue> {
    let operations = batch
        .operations()
        .into_iter()
        .flatten()
        .map(|operation| &operation.document);
    let documents = batch
        .upserts()
        .iter()
        .chain(batch.patches())
        .chain(operations);
    documents
        .map(|document| &document.id)
        .chain(batch.deletes())
        .collect()
}

/// Subtracts `bytes` from `budget`; `false` if they do not fit.
fn try_spend(budget: &mut u64, bytes: u64) -> bool {
    let remaining_bytes = budget.checked_sub(bytes);
    *budget = remaining_bytes.unwrap_or(0);
    remaining_bytes.is_some()
}

fn id_bytes(id: &DocId) -> u64 {
    match id {
        DocId::Uint(_) => 8,
        DocId::Uuid(_) => 16,
        DocId::String(text) => text.len() as u64,
    }
}

/// The limit that a write by filter exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExceededLimit {
    Rows,
    Bytes,
}

impl ExceededLimit {
    fn detect(rows: bool, bytes: bool) -> Option<Self> {
        match (rows, bytes) {
            (_, true) => Some(Self::Bytes),
            (true, false) => Some(Self::Rows),
            (false, false) => None,
        }
    }

    /// The error for a write that may not be partial. `max_rows` is its row limit.
    fn refusal(self, name: &str, max_rows: usize, limits: WriteLimits) -> Error {
        let limit = match self {
            Self::Rows => format!("{max_rows} rows"),
            Self::Bytes => format!("{} bytes of changes", limits.stored_bytes),
        };
        Error::new(
            ErrorKind::InvalidRequest,
            Code::ByFilterTooMuch,
            format!(
                "`{name}` matches too much: expected at most {limit}; set `{name}_allow_partial` to apply it up to the limit"
            ),
        )
    }
}

fn patched_ids(batch: &WriteBatch) -> Vec<&RawValue> {
    let kinds = &[
        OperationKind::Patch,
        OperationKind::SoftDelete,
        OperationKind::Restore,
    ];
    let patches = batch.patches().iter().map(|patch| &patch.id);
    patches.chain(operation_ids(batch, kinds)).collect()
}

fn operation_ids<'a>(
    batch: &'a WriteBatch,
    kinds: &'static [OperationKind],
) -> impl Iterator<Item = &'a RawValue> {
    let operations = batch.operations().into_iter().flatten();
    operations
        .filter(|operation| kinds.contains(&operation.kind))
        .map(|operation| &operation.document.id)
}

/// The ids whose documents conditions read. Patches are excluded, as they read whole documents.
fn condition_ids(batch: &WriteBatch) -> Vec<&RawValue> {
    let upserts = batch.upserts().iter().map(|document| &document.id);
    let upserts = upserts.filter(|_| batch.documents().upsert_condition.is_some());
    let deletes = batch.deletes().iter();
    let deletes = deletes.filter(|_| batch.documents().delete_condition.is_some());
    upserts
        .chain(deletes)
        .chain(operation_ids(batch, &[OperationKind::Delete]))
        .collect()
}

/// Attributes that conditions may read: those enabled for filters, patterns or full-text search, or that a request in the group
/// may enable.
fn condition_attributes(view: &View, requests: &[WriteRequest]) -> Vec<AttrId> {
    let specs = requests
        .iter()
        .filter_map(|request| request.batch.schema.as_ref());
    let declared_names: BTreeSet<&str> = specs
        .flat_map(|spec| spec.attributes.keys().map(String::as_str))
        .collect();
    let attributes = view.schema.attributes.iter();
    attributes
        .filter(|(name, attribute)| {
            let is_declared = declared_names.contains(name.as_str()) && !attribute.kind.is_vector();
            let by_pattern = attribute.regex || attribute.glob || attribute.fuzzy;
            attribute.filterable || by_pattern || attribute.full_text.is_some() || is_declared
        })
        .map(|(_, attribute)| attribute.id)
        .collect()
}
