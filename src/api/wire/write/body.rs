//! The body of a write.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, MapAccess, Visitor};
use serde_json::{Map, Value};

use super::by_filter::FilterPatch;
use super::condition::ConditionExpr;
use super::position::PositionMove;
use super::rows::{Cells, Columns, Rows};
use crate::error::{Error, Result};
use crate::runtime::Meter;
use crate::types::DistanceMetric;
use crate::types::document::{Document, RawValue};
use crate::types::encryption::Encryption;
use crate::types::write::{CreateMode, DeleteByFilter, DocumentChanges, PatchByFilter, WriteBatch};
use crate::wire::encryption::EncryptionSettings;
use crate::wire::history::copy::{BranchSource, CopySource, Fork, NameOr};
use crate::wire::json::common::{FilterExpr, Keyword, Ttl};
use crate::wire::json::fields::{Object, object};
use crate::wire::json::other_names;
use crate::wire::json::reader as json;
use crate::wire::json::reader::{
    KeySet, Name, Scope, Step, unknown_field, unknown_field_suggesting,
};
use crate::wire::json::value::Names;
use crate::wire::namespace::schema::SchemaUpdate;
use crate::wire::sharding::{ShardSettings, num_shards};

object! {
    /// An atomic write: all of its operations apply, or none.
    pub struct Write {
        /// Deletes matching documents, before all other operations.
        delete_by_filter: Option<FilterExpr>,
        /// Whether to delete up to the limit, instead of failing, if too many documents match.
        delete_by_filter_allow_partial: Option<bool>,
        /// Patches matching documents, after `delete_by_filter`.
        patch_by_filter: Option<FilterPatch>,
        /// Whether to patch up to the limit, instead of failing, if too many documents match.
        patch_by_filter_allow_partial: Option<bool>,
        /// Types and options of attributes.
        schema: Option<SchemaUpdate>,
        /// The distance metric: required with the first vectors, and fixed afterwards.
        distance_metric: Option<Keyword<DistanceMetric>>,
        /// Restricts upserts to documents that match or do not exist.
        upsert_condition: Option<ConditionExpr>,
        /// Restricts patches by id to documents that match.
        patch_condition: Option<ConditionExpr>,
        /// Restricts deletes by id to documents that match.
        delete_condition: Option<ConditionExpr>,
        /// Creates the namespace even without documents if true, and never if false.
        create_namespace: Option<bool>,
        /// Whether to return the upserted, patched and deleted ids.
        return_affected_ids: Option<bool>,
        /// The lifetime of upserted and patched documents without `$ttl_seconds` or `$expires_at` (extension).
        ttl_seconds: Option<Ttl>,
        /// The position in an outside source that commits with this write (extension).
        position: Option<PositionMove>,
        /// Creates the namespace as a copy of another. Excludes all other fields but `sharding` and `encryption`.
        copy_from_namespace: Option<NameOr<CopySource>>,
        /// Creates the namespace as a branch of another, without copying data. Excludes all other fields but `encryption`.
        branch_from_namespace: Option<NameOr<BranchSource>>,
        /// Shards a namespace that has no number of shards yet. Another number is refused.
        sharding: Option<ShardSettings>,
        /// The encryption that a new namespace gets. An existing one must have it already.
        encryption: Option<EncryptionSettings>,
        /// Has no effect: backpressure always applies.
        disable_backpressure: Option<bool>,
        @streamed {
            /// Documents to insert or replace.
            #[schemars(with = "Option<Vec<super::rows::Row<'static>>>")]
            upsert_rows: Option<Vec<Document>>,
            /// Documents to insert or replace, as columns.
            #[schemars(with = "Option<Columns<'static>>")]
            upsert_columns: Option<Vec<Document>>,
            /// Partial updates of existing documents.
            #[schemars(with = "Option<Vec<super::rows::Row<'static>>>")]
            patch_rows: Option<Vec<Document>>,
            /// Partial updates of existing documents, as columns.
            #[schemars(with = "Option<Columns<'static>>")]
            patch_columns: Option<Vec<Document>>,
            /// Ids of documents to delete.
            #[schemars(with = "Option<Vec<crate::wire::query::views::IdView<'static>>>")]
            deletes: Option<Vec<RawValue>>,
        }
    }
}

const COPY_FIELD: &str = "copy_from_namespace";
const BRANCH_FIELD: &str = "branch_from_namespace";

/// The request in the body of a write.
#[derive(Debug)]
pub enum WriteBody {
    Batch(Box<WriteBatch>),
    Fork(Fork),
}

type ParseResult<T, E> = std::result::Result<T, E>;

/// Parses the body of a write.
///
/// Rows bypass the JSON tree, so vectors are parsed into their final buffers. Errors: `InvalidRequest` for invalid JSON, invalid
/// values or unsupported features; `Malformed` for a wrong shape; the meter's error if memory is short.
pub fn parse_write(body: &[u8], meter: &Meter) -> Result<WriteBody> {
    let scope = Scope::new(meter);
    // Separate interners: duplicate names are detected by row index, which restarts for each operation.
    let (upsert_names, patch_names) = (Names::default(), Names::default());
    let rows = |names| Rows {
        scope: &scope,
        names,
        id: Some("id"),
        first_row_number: None,
    };
    let reader = Body {
        upserts: rows(&upsert_names),
        patches: rows(&patch_names),
    };
    let mut fields = json::parse(body, &scope, reader)?;
    let (name, fork) = match (
        fields.copy_from_namespace.take(),
        fields.branch_from_namespace.take(),
    ) {
        (None, None) => return Ok(WriteBody::Batch(Box::new(into_batch(fields, body.len())?))),
        (Some(copy), None) => {
            let mut copy = copy.into_copy(COPY_FIELD)?;
            copy.num_shards = num_shards(fields.sharding.take())?;
            copy.encryption = match (copy.encryption, fields.take_encryption()?) {
                (Some(inner), Some(outer)) if inner != outer => {
                    return Err(Error::invalid(
                        "expected `dest_encryption` or `encryption`, found two that differ",
                    ));
                }
                (inner, outer) => inner.or(outer),
            };
            (COPY_FIELD, Fork::Copy(copy))
        }
        (None, Some(_)) if fields.sharding.is_some() => {
            return Err(Error::invalid(
                "a branch has the `sharding` of its source: change it by updating the metadata",
            ));
        }
        (None, Some(branch)) => {
            let source = branch.into_name(BRANCH_FIELD)?;
            match fields.take_encryption()? {
                Some(encryption) => (BRANCH_FIELD, Fork::BranchWith(source, encryption)),
                None => (BRANCH_FIELD, Fork::Branch(source)),
            }
        }
        (Some(_), Some(_)) => {
            return Err(Error::invalid(format!(
                "expected `{COPY_FIELD}` or `{BRANCH_FIELD}`, found both"
            )));
        }
    };
    if fields.changes_anything() {
        Err(Error::invalid(format!(
            "`{name}` cannot be combined with documents or a schema: send them in a second write"
        )))
    } else {
        Ok(WriteBody::Fork(fork))
    }
}

/// Parses a write that must be the first of its namespace. Errors: as [`parse_write`].
pub fn parse_creation(body: &[u8], meter: &Meter) -> Result<WriteBatch> {
    match parse_write(body, meter)? {
        WriteBody::Batch(batch)
            if batch.schema.is_some() && batch.create_mode != CreateMode::Never =>
        {
            Ok(WriteBatch {
                create_mode: CreateMode::Exclusive,
                ..*batch
            })
        }
        _ => Err(Error::invalid(
            "expected the `schema` of the new namespace, such as {\"schema\": {\"id\": \"uint\"}}",
        )),
    }
}

/// Builds a write from its documents and its other fields. An empty list is absent. Errors: as [`parse_write`].
pub fn build_write(
    options: &Map<String, Value>,
    upserts: Vec<Document>,
    patches: Vec<Document>,
    deletes: Vec<RawValue>,
) -> Result<WriteBatch> {
    let documents = WriteDocuments {
        upserts: (!upserts.is_empty()).then_some(upserts),
        patches: (!patches.is_empty()).then_some(patches),
        deletes: (!deletes.is_empty()).then_some(deletes),
        bytes: 0,
    };
    documents.into_batch(options)
}

/// The documents of a write that did not come as JSON. `None` stands for an absent field.
#[derive(Default)]
pub struct WriteDocuments {
    pub upserts: Option<Vec<Document>>,
    pub patches: Option<Vec<Document>>,
    pub deletes: Option<Vec<RawValue>>,
    /// The size of their values.
    pub bytes: usize,
}

impl WriteDocuments {
    /// Builds the write from them and its other fields. Errors: as [`parse_write`].
    pub fn into_batch(self, options: &Map<String, Value>) -> Result<WriteBatch> {
        let fields = Write {
            upsert_rows: self.upserts,
            patch_rows: self.patches,
            deletes: self.deletes,
            ..Write::read("", options)?
        };
        if fields.copy_from_namespace.is_some() || fields.branch_from_namespace.is_some() {
            return Err(Error::invalid(
                "a copy or a branch cannot be combined with documents: send them in a second write",
            ));
        }
        into_batch(fields, self.bytes)
    }
}

impl Write {
    fn take_encryption(&mut self) -> Result<Option<Encryption>> {
        let settings = self.encryption.take();
        settings
            .map(|settings| settings.parse("encryption"))
            .transpose()
    }

    fn changes_anything(&self) -> bool {
        let documents = [
            &self.upsert_rows,
            &self.upsert_columns,
            &self.patch_rows,
            &self.patch_columns,
        ];
        documents.iter().any(|documents| documents.is_some())
            || self.deletes.is_some()
            || self.delete_by_filter.is_some()
            || self.patch_by_filter.is_some()
            || self.schema.is_some()
            || self.distance_metric.is_some()
            || self.ttl_seconds.is_some()
            || self.position.is_some()
    }
}

/// Builds the batch and validates constraints across fields.
fn into_batch(mut fields: Write, body_bytes: usize) -> Result<WriteBatch> {
    let encryption = fields.take_encryption()?;
    let changes = DocumentChanges {
        upserts: rows_or_columns("upsert", fields.upsert_rows, fields.upsert_columns)?,
        patches: rows_or_columns("patch", fields.patch_rows, fields.patch_columns)?,
        deletes: fields.deletes,
        delete_by_filter: fields.delete_by_filter.map(|filter| DeleteByFilter {
            filter: filter.0,
            allow_partial: fields.delete_by_filter_allow_partial.unwrap_or(false),
        }),
        patch_by_filter: fields.patch_by_filter.map(|patch| PatchByFilter {
            allow_partial: fields.patch_by_filter_allow_partial.unwrap_or(false),
            ..patch.0
        }),

        upsert_condition: fields.upsert_condition.map(|condition| condition.0),
        patch_condition: fields.patch_condition.map(|condition| condition.0),
        delete_condition: fields.delete_condition.map(|condition| condition.0),
    };
    let batch = WriteBatch {
        schema: fields.schema.map(|schema| schema.0),
        distance_metric: fields.distance_metric.map(|metric| metric.0),
        create_mode: fields.create_namespace.into(),
        return_affected_ids: fields.return_affected_ids.unwrap_or(false),
        bytes: body_bytes,
        num_shards: num_shards(fields.sharding)?,
        ttl_seconds: fields.ttl_seconds.map(|ttl| ttl.0),
        position: fields.position.map(PositionMove::into_change).transpose()?,
        encryption,
        ..changes.into()
    };
    let changes = batch.documents();
    for (condition, has_operation, name, required_fields) in [
        (
            &changes.upsert_condition,
            changes.upserts.is_some(),
            "upsert_condition",
            "`upsert_rows` or `upsert_columns`",
        ),
        (
            &changes.patch_condition,
            changes.patches.is_some(),
            "patch_condition",
            "`patch_rows` or `patch_columns`",
        ),
        (
            &changes.delete_condition,
            changes.deletes.is_some(),
            "delete_condition",
            "`deletes`",
        ),
    ] {
        if condition.is_some() && !has_operation {
            return Err(Error::invalid(format!(
                "`{name}` without {required_fields}"
            )));
        }
    }
    let has_changes = batch.is_upserting() || batch.is_patching() || batch.is_deleting();
    if !has_changes && batch.schema.is_none() && batch.position.is_none() {
        return Err(Error::invalid(
            "the write does nothing: expected `upsert_rows`, `patch_rows`, `deletes`, `schema` or another operation",
        ));
    }
    Ok(batch)
}

/// The documents of an operation, which come as rows or as columns.
fn rows_or_columns(
    operation: &str,
    rows: Option<Vec<Document>>,
    columns: Option<Vec<Document>>,
) -> Result<Option<Vec<Document>>> {
    match (rows, columns) {
        (Some(_), Some(_)) => Err(Error::invalid(format!(
            "expected `{operation}_rows` or `{operation}_columns`, found both"
        ))),
        (rows, columns) => Ok(rows.or(columns)),
    }
}

#[derive(Debug, Clone, Copy)]
struct Body<'a> {
    upserts: Rows<'a>,
    patches: Rows<'a>,
}

impl<'de> DeserializeSeed<'de> for Body<'_> {
    type Value = Write;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<Write, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Body<'_> {
    type Value = Write;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map such as {\"upsert_rows\": [{\"id\": 1}]}")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> ParseResult<Write, A::Error> {
        let scope = self.upserts.scope;
        let mut fields = Write::default();
        let mut seen_keys = KeySet::default();
        while let Some(name) = map.next_key::<String>()? {
            seen_keys.insert_unique(scope, &name)?;
            match name.as_str() {
                "upsert_rows" => fields.upsert_rows = rows(&name, self.upserts, &mut map)?,
                "patch_rows" => fields.patch_rows = rows(&name, self.patches, &mut map)?,
                "upsert_columns" => {
                    fields.upsert_columns = columns(&name, self.upserts, &mut map)?;
                }
                "patch_columns" => fields.patch_columns = columns(&name, self.patches, &mut map)?,
                "deletes" => {
                    let step = Step::Field(Name::from("deletes"));
                    let cells = Cells { scope, ids: true };
                    fields.deletes = scope.within(step, || map.next_value_seed(cells))?;
                }
                field if Write::names().contains(&field) => {
                    let value = json::next_tree(scope, &mut map)?;
                    scope.to_serde_result(fields.set("", field, &value))?;
                }
                _ => return Err(scope.refuse(unknown_write_field(&name))),
            }
        }
        Ok(fields)
    }
}

fn rows<'de, A: MapAccess<'de>>(
    name: &str,
    rows: Rows<'_>,
    map: &mut A,
) -> ParseResult<Option<Vec<Document>>, A::Error> {
    let step = Step::Field(Name::from(name));
    rows.scope.within(step, || map.next_value_seed(rows))
}

fn columns<'de, A: MapAccess<'de>>(
    name: &str,
    rows: Rows<'_>,
    map: &mut A,
) -> ParseResult<Option<Vec<Document>>, A::Error> {
    let step = Step::Field(Name::from(name));
    rows.scope
        .within(step, || map.next_value_seed(Columns(rows)))
}

fn unknown_write_field(name: &str) -> Error {
    if let Some(form) = other_names::suggest_for_write(name) {
        return unknown_field_suggesting(name, form);
    }
    unknown_field(name, &Write::names())
}
