//! Requests and responses for single documents and batches of operations.

use serde::Serialize;
use serde_json::{Map, Value};

use super::envelope::{self, take_attribute};
use crate::error::{Error, Result};
use crate::filter;
use crate::runtime::Meter;
use crate::types::DistanceMetric;
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::operation::{DocumentOperation, OperationFailure, OperationKind};
use crate::types::system::{EXPIRES_AT, TTL_SECONDS};
use crate::types::write::{WriteBatch, WriteChanges, WriteOutcome};
use crate::wire::json::common::{Keyword, Ttl};
use crate::wire::json::fields::{Lazy, Object, object, required};
use crate::wire::json::reader::{clip, invalid, parse_object, unknown_variant, wrong_type};
use crate::wire::namespace::schema::SchemaUpdate;

/// The lifetime of a single document, as a query parameter or a field of the body.
pub const TTL_OPTION: &str = "ttl_seconds";

object! {
    /// Operations that apply in order and commit together. Each may fail alone.
    #[schemars(extend("required" = ["operations"]))]
    pub struct Batch {
        /// Types and options of attributes.
        schema: Option<SchemaUpdate>,
        /// The distance metric, fixed by the first vector. Defaults to `cosine_distance`.
        distance_metric: Option<Keyword<DistanceMetric>>,
        /// The lifetime of upserted and updated documents that set none.
        ttl_seconds: Option<Ttl>,
        @streamed {
            /// Each has an `id` and an `op`: `upsert`, `update_metadata`, `delete`, `soft_delete` or `restore`. The first two
            /// also take `vector`, `metadata`, and `ttl_seconds` or `expires_at`.
            #[schemars(with = "Vec<super::rows::Row<'static>>")]
            operations: Vec<Document>,
        }
    }
}

object! {
    /// A new expiry, in one of two forms. Null removes the expiry.
    pub struct ExpiryUpdate<'a> {
        /// Seconds from now.
        ttl_seconds: Lazy<'a, &'a Value>,
        /// Unix seconds, or ISO 8601 text.
        expires_at: Lazy<'a, &'a Value>,
    }
}

/// Builds the write for operations.
pub fn operations_write(operations: Vec<DocumentOperation>) -> WriteBatch {
    WriteBatch {
        default_metric: Some(DistanceMetric::Cosine),
        ..WriteBatch::new(WriteChanges::Operations(operations))
    }
}

/// Parses a batch. Errors: `Malformed` if any operation has the wrong shape; otherwise as for a write.
pub fn parse_batch(body: &[u8], meter: &Meter) -> Result<WriteBatch> {
    let (operations, options) = envelope::parse_list(body, meter, "operations")?;
    build_batch(operations, &options)
}

pub(crate) fn build_batch(
    operations: Vec<Document>,
    options: &Map<String, Value>,
) -> Result<WriteBatch> {
    let mut batch = Batch {
        operations,
        ..Batch::read("", options)?
    };
    let operations = std::mem::take(&mut batch.operations)
        .into_iter()
        .enumerate();
    let operations = operations.map(|(index, record)| {
        parse_operation(record).map_err(|error| error.within(&format!("`operations[{index}]`")))
    });
    Ok(batch.into_write(operations.collect::<Result<_>>()?))
}

/// Builds the write for operations and the other fields of a batch. Errors: as for a write.
pub fn build_operations(
    operations: Vec<DocumentOperation>,
    options: &Map<String, Value>,
) -> Result<WriteBatch> {
    Ok(Batch::read("", options)?.into_write(operations))
}

impl Batch {
    fn into_write(self, operations: Vec<DocumentOperation>) -> WriteBatch {
        WriteBatch {
            schema: self.schema.map(|schema| schema.0),
            distance_metric: self.distance_metric.map(|metric| metric.0),
            ttl_seconds: self.ttl_seconds.map(|ttl| ttl.0),
            ..operations_write(operations)
        }
    }
}

fn parse_operation(mut record: Document) -> Result<DocumentOperation> {
    let name = required(take_attribute(&mut record.attributes, "op"), "", "op")?.to_string();
    let kind = OperationKind::ALL
        .into_iter()
        .find(|kind| kind.name().eq_ignore_ascii_case(&name));
    let kind = kind.ok_or_else(|| {
        unknown_variant("op", &name, &OperationKind::ALL.map(OperationKind::name))
    })?;
    let document = record_to_document(record)?;
    match (kind, document.attributes.first()) {
        (OperationKind::Upsert | OperationKind::Patch, _) | (_, None) => {
            Ok(DocumentOperation { kind, document })
        }
        (_, Some((other, _))) => Err(Error::invalid(format!(
            "`{}` takes only an `id`, found `{}`",
            kind.name(),
            clip(other)
        ))),
    }
}

/// Converts a record, `{"id", "vector", "metadata", "ttl_seconds"}`, to a document. Other fields are attributes too.
pub(crate) fn record_to_document(record: Document) -> Result<Document> {
    let mut attributes = Vec::with_capacity(record.attributes.len());
    for (name, value) in record.attributes {
        match (&*name, value) {
            // Typed clients send their unset fields as null.
            (
                "vector" | "metadata" | "attributes" | "ttl_seconds" | "expires_at",
                RawValue::Null,
            ) => {}
            ("metadata" | "attributes", RawValue::Object(entries)) => attributes.extend(entries),
            ("metadata" | "attributes", other) => {
                return Err(wrong_type(&name, &other.to_json(), "a map"));
            }
            ("ttl_seconds", value) => attributes.push((TTL_SECONDS.into(), value)),
            ("expires_at", value) => attributes.push((EXPIRES_AT.into(), value)),
            (_, value) => attributes.push((name, value)),
        }
    }
    Ok(Document {
        id: record.id,
        attributes,
    })
}

/// Parses the attributes of the document `id`, which the body may repeat.
pub fn parse_document(body: &[u8], meter: &Meter, id: &RawValue) -> Result<RawAttributes> {
    let mut attributes = envelope::parse_attributes(body, meter)?;
    match take_attribute(&mut attributes, "id").map(|body_id| body_id.to_string()) {
        Some(body_id) if body_id != id.to_string() => Err(invalid(
            "id",
            format!("expected `{id}` as in the path, found `{}`", clip(&body_id)),
        )),
        _ => Ok(attributes),
    }
}

/// Parses an expiry update into a patch.
pub fn parse_expiry(body: &[u8], meter: &Meter) -> Result<RawAttributes> {
    let entries = parse_object(body, meter)?;
    let update = ExpiryUpdate::read("", &entries)?;
    if entries.is_empty() {
        return Err(Error::invalid(
            "expected `ttl_seconds` or `expires_at`; null removes the expiry",
        ));
    }
    let fields = [
        (TTL_SECONDS, update.ttl_seconds.raw()),
        (EXPIRES_AT, update.expires_at.raw()),
    ];
    Ok(fields
        .into_iter()
        .filter_map(|(name, value)| Some((name.into(), filter::raw(value?))))
        .collect())
}

/// The response to a change of one document, sent once it is durable.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CommitReply {
    /// Always `OK`.
    pub status: &'static str,
    /// The sequence number of the commit.
    pub seq: u64,
}

/// The result of purging expired documents.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ExpiryReply {
    /// Always `OK`.
    pub status: &'static str,
    /// Number of documents that were purged.
    pub expired_count: u64,
    /// Milliseconds since the request arrived.
    pub duration_ms: u64,
}

/// The result of a batch.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BatchReply {
    /// Number of operations that were applied.
    succeeded: u64,
    /// Number of operations that had no effect.
    failed: u64,
    /// The failed operations in order. Empty on an idempotent replay.
    errors: Vec<OperationError>,
    /// Milliseconds since the request arrived.
    duration_ms: u64,
    /// The sequence number of the commit.
    seq: u64,
}

/// A failed operation.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct OperationError {
    /// The position in `operations`, from 0.
    index: usize,
    /// The operation and its id, such as `soft_delete(doc3)`.
    operation: String,
    /// A human-readable message.
    error: String,
    /// The stable error code.
    r#type: &'static str,
}

/// The kind and id of each operation, kept to describe its failure.
pub fn labels(batch: &WriteBatch) -> Vec<(OperationKind, RawValue)> {
    let operations = batch.operations().into_iter().flatten();
    operations
        .map(|operation| (operation.kind, operation.document.id.clone()))
        .collect()
}

/// Converts a failure to an error, worded as VecStore does if the document is missing.
pub fn failure_to_error(failure: OperationFailure, kind: OperationKind, id: &str) -> Error {
    let is_missing = failure == OperationFailure::NotFound;
    let error = failure.into_error(kind, id);
    if is_missing {
        Error::new(
            error.kind(),
            error.code(),
            format!("Record not found: {id}"),
        )
    } else {
        error
    }
}

impl BatchReply {
    pub fn new(
        labels: &[(OperationKind, RawValue)],
        outcome: WriteOutcome,
        duration_ms: u64,
    ) -> Self {
        let succeeded = [
            outcome.rows_upserted,
            outcome.rows_patched,
            outcome.rows_deleted,
        ]
        .into_iter()
        .flatten()
        .sum();
        let errors = outcome.failures.into_iter().filter_map(|(index, failure)| {
            let (kind, id) = labels.get(index)?;
            let id = clip(&id.to_string());
            let error = failure_to_error(failure, *kind, &id);
            Some(OperationError {
                index,
                operation: format!("{}({id})", kind.name()),
                error: error.message().to_owned(),
                r#type: error.code().name(),
            })
        });
        Self {
            succeeded,
            failed: (labels.len() as u64).saturating_sub(succeeded),
            errors: errors.collect(),
            duration_ms,
            seq: outcome.seq.0,
        }
    }
}
