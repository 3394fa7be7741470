//! The builder of writes.

use std::sync::Arc;

use super::attribute::Attribute;
use super::document::{Document, Literal, document_bytes, entries_bytes, value_bytes};
use super::filter::Filter;
use super::idempotency;
use super::validate::check_range;
use crate::engine::IdempotencyKey;
use crate::error::{Error, Fact, Result};
use crate::filter::parse_condition;
use crate::types::condition::Condition;
use crate::types::document::RawValue;
use crate::types::position::{Position, PositionChange};
use crate::types::schema::validate_attribute_name;
use crate::types::write::{
    CreateMode, DeleteByFilter, DocumentChanges, PatchByFilter, WriteBatch, WriteChanges,
};
use crate::types::{AttributeType, DistanceMetric, IdKind, limits};

const JSON_DEPTH_MAX: usize = 128;

/// The attributes that a patch sets.
type Patch = Vec<(Arc<str>, RawValue)>;

/// An atomic change to a namespace, of at most 256 MiB. Each id may occur once.
///
/// The schema applies first, then the delete by filter, the patch by filter, and the operations by id.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Write {
    changes: DocumentChanges,
    /// The schema and the options.
    batch: WriteBatch,
    delete_by_filter: Option<Filter>,
    patches_by_filter: Vec<(Filter, Patch)>,
    condition: Option<Filter>,
    json_condition: Option<serde_json::Value>,
    allows_partial: bool,
    idempotency_key: Option<String>,
}

impl Write {
    /// Starts an empty write.
    pub fn new() -> Self {
        Self::default()
    }

    /// Inserts documents, or replaces them in full.
    pub fn upsert(mut self, documents: impl IntoIterator<Item: Into<Document>>) -> Self {
        let documents = documents.into_iter().map(|document| document.into().0);
        self.changes
            .upserts
            .get_or_insert_default()
            .extend(documents);
        self
    }

    /// Sets attributes other than vectors on existing documents. Unknown ids are ignored.
    pub fn patch(mut self, patches: impl IntoIterator<Item: Into<Document>>) -> Self {
        let patches = patches.into_iter().map(|patch| patch.into().0);
        self.changes.patches.get_or_insert_default().extend(patches);
        self
    }

    /// Deletes documents by id.
    pub fn delete(mut self, ids: impl IntoIterator<Item: Into<Literal>>) -> Self {
        let ids = ids.into_iter().map(|id| id.into().0);
        self.changes.deletes.get_or_insert_default().extend(ids);
        self
    }

    /// Deletes all documents that match.
    pub fn delete_by_filter(mut self, filter: Filter) -> Self {
        self.delete_by_filter = self
            .delete_by_filter
            .into_iter()
            .chain([filter])
            .reduce(Filter::or);
        self
    }

    /// Sets attributes on all documents that match. At most once per write.
    pub fn patch_by_filter<'a>(
        mut self,
        filter: Filter,
        attributes: impl IntoIterator<Item = (&'a str, impl Into<Literal>)>,
    ) -> Self {
        let patch = attributes
            .into_iter()
            .map(|(name, value)| (name.into(), value.into().0));
        self.patches_by_filter.push((filter, patch.collect()));
        self
    }

    /// Lets a delete or patch by filter stop at the limit of one write instead of failing. Repeat the write while its outcome
    /// has `rows_remaining`.
    pub fn allow_partial(mut self) -> Self {
        self.allows_partial = true;
        self
    }

    /// Skips each operation by id unless the stored document matches. An upsert of a new id always applies.
    pub fn only_if(mut self, condition: Filter) -> Self {
        self.condition = self
            .condition
            .into_iter()
            .chain([condition])
            .reduce(Filter::and);
        self
    }

    /// Like [`only_if`](Self::only_if), for a condition of the HTTP API, which can refer to the new document:
    /// `["version", "Lt", {"$ref_new": "version"}]`. Replaces an earlier one.
    pub fn only_if_json(mut self, condition: serde_json::Value) -> Self {
        self.json_condition = Some(condition);
        self
    }

    /// Creates the namespace if it is missing, even without documents.
    pub fn create_namespace(mut self, ids: IdKind) -> Self {
        self.batch.create_mode = CreateMode::IfMissing;
        self.batch.schema.get_or_insert_default().id_kind = Some(ids);
        self
    }

    /// Declares an attribute instead of inferring it, or changes its indexes.
    pub fn declare(mut self, name: &str, attribute: Attribute) -> Self {
        let schema = self.batch.schema.get_or_insert_default();
        schema.attributes.insert(name.to_owned(), attribute.0);
        self
    }

    /// Drops an attribute with all its values, if it exists.
    pub fn drop_attribute(mut self, name: &str) -> Self {
        let schema = self.batch.schema.get_or_insert_default();
        schema.drops.insert(name.to_owned());
        self
    }

    /// Sets the distance metric. The first write with vectors fixes it, by default to cosine distance.
    pub fn metric(mut self, metric: DistanceMetric) -> Self {
        self.batch.distance_metric = Some(metric);
        self
    }

    /// Lets the upserted and patched documents expire after so many seconds.
    pub fn ttl_seconds(mut self, seconds: u64) -> Self {
        self.batch.ttl_seconds = Some(seconds);
        self
    }

    /// Commits a move within an outside source, such as a queue, with the write. Unless the namespace is at `from`, as its description
    /// tells, the write fails with the code `PositionChanged`.
    pub fn position(mut self, source: &str, from: Position, to: Position) -> Self {
        let source = source.to_owned();
        self.batch.position = Some(PositionChange { source, from, to });
        self
    }

    /// Lists the affected ids in the outcome.
    pub fn return_ids(mut self) -> Self {
        self.batch.return_affected_ids = true;
        self
    }

    /// Makes the write safe to repeat, also from another process: a repetition changes nothing and returns the first outcome's
    /// counts. The key has 1 to 255 bytes, and a namespace remembers its last 1,024 keys.
    ///
    /// Another write under the same key fails with the code `IdempotencyKeyReused`.
    pub fn idempotency_key(mut self, key: &str) -> Self {
        self.idempotency_key = Some(key.to_owned());
        self
    }

    pub(super) fn into_keyed_batch(mut self) -> Result<(WriteBatch, Option<IdempotencyKey>)> {
        let text = self.idempotency_key.take();
        let batch = self.into_batch()?;
        let key = text.map(|text| idempotency::digests(&text, &batch));
        Ok((batch, key.transpose()?))
    }

    pub(super) fn into_batch(self) -> Result<WriteBatch> {
        let mut changes = self.changes;
        if let Some(filter) = self.delete_by_filter {
            changes.delete_by_filter = Some(DeleteByFilter {
                filter: filter.into_tree()?,
                allow_partial: self.allows_partial,
            });
        }
        for (filter, attributes) in self.patches_by_filter {
            let patch = PatchByFilter {
                filter: filter.into_tree()?,
                attributes,
                allow_partial: self.allows_partial,
                edits: Default::default(),
            };
            if changes.patch_by_filter.replace(patch).is_some() {
                return Err(Error::invalid("a write has at most one `patch_by_filter`"));
            }
        }
        let condition = match (self.condition, self.json_condition) {
            (None, None) => None,
            (Some(filter), None) => Some(Condition::from(filter.into_tree()?)),
            (None, Some(json)) => Some(parse_json_condition(&json)?),
            (Some(_), Some(_)) => {
                return Err(Error::invalid(
                    "a write has either `only_if` or `only_if_json`",
                ));
            }
        };
        if let Some(condition) = condition {
            if changes.upserts.is_none() && changes.patches.is_none() && changes.deletes.is_none() {
                return Err(Error::invalid(
                    "`only_if` needs `upsert`, `patch` or `delete`",
                ));
            }
            changes.set_condition(condition);
        }
        let mut batch = WriteBatch {
            changes: WriteChanges::Documents(changes),
            default_metric: Some(DistanceMetric::Cosine),
            ..self.batch
        };
        check_ids(&batch)?;
        check_dimensions(&batch)?;
        check_drops(&batch)?;
        batch.bytes = checked_bytes(&batch)?;
        Ok(batch)
    }
}

impl<I: IntoIterator<Item: Into<Document>>> From<I> for Write {
    /// Upserts the documents.
    fn from(documents: I) -> Self {
        Self::new().upsert(documents)
    }
}

fn parse_json_condition(json: &serde_json::Value) -> Result<Condition> {
    // The server's JSON reader has the same bound, on which the parser's recursion relies.
    let (mut level, mut depth) = (vec![json], 0);
    while !level.is_empty() {
        depth += 1;
        check_range("levels of `only_if_json`", 1..=JSON_DEPTH_MAX, depth)?;
        let children = level.into_iter().flat_map(|value| {
            let fields = value
                .as_object()
                .into_iter()
                .flat_map(|fields| fields.values());
            value.as_array().into_iter().flatten().chain(fields)
        });
        level = children.collect();
    }
    parse_condition("only_if_json", json)
}

fn check_ids(batch: &WriteBatch) -> Result<()> {
    for (operation, documents) in [("upsert", batch.upserts()), ("patch", batch.patches())] {
        if let Some(row) = documents
            .iter()
            .position(|document| document.id == RawValue::Null)
        {
            let message = format!("{operation} row {row}: expected an object with an `id`");
            return Err(Error::invalid(message).with_fact(Fact::Row(row)));
        }
    }
    Ok(())
}

/// Rejects vector types that could be stored in a schema but not read back.
fn check_dimensions(batch: &WriteBatch) -> Result<()> {
    let max_dims = limits::VECTOR_DIMS_MAX;
    for (name, attribute) in batch.schema.iter().flat_map(|schema| &schema.attributes) {
        if let AttributeType::Vector { dims, .. } = attribute.kind
            && !(1..=max_dims).contains(&(dims as usize))
        {
            return Err(Error::invalid(format!(
                "attribute `{name}`: expected 1 to {max_dims} dimensions, found {dims}"
            )));
        }
    }
    Ok(())
}

fn check_drops(batch: &WriteBatch) -> Result<()> {
    let Some(schema) = &batch.schema else {
        return Ok(());
    };
    for name in &schema.drops {
        validate_attribute_name(name)?;
        if schema.attributes.contains_key(name) {
            return Err(Error::invalid(format!(
                "attribute `{name}` is both declared and dropped: use two writes"
            )));
        }
    }
    Ok(())
}

/// Estimates the size of a write, which must fit one log slot.
fn checked_bytes(batch: &WriteBatch) -> Result<usize> {
    let documents = batch
        .upserts()
        .iter()
        .chain(batch.patches())
        .map(document_bytes);
    let ids = batch.deletes().iter().map(value_bytes);
    let patch = batch
        .documents()
        .patch_by_filter
        .iter()
        .map(|patch| entries_bytes(&patch.attributes));
    let bytes = documents.chain(ids).chain(patch).sum();
    let max_bytes = limits::REQUEST_BODY_BYTES_MAX;
    if bytes > max_bytes {
        return Err(Error::invalid(format!(
            "a write has at most {max_bytes} bytes, found {bytes}: split it, or use `load`"
        )));
    }
    Ok(bytes)
}
