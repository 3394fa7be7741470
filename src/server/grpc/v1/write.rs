//! Writes: their documents directly, their other fields through the JSON format. Each parser also returns the namespace.

use std::collections::BTreeMap;

use elacsym_api::wire::write::body::build_write;
use elacsym_api::wire::write::builder::{DocumentBuilder, raw_vector};
use elacsym_api::wire::write::documents::{build_operations, operations_write};
use serde_json::{Map, Value as Json, json};

use super::filter::filter_json;
use super::value::{object_json, raw_id, value_json};
use crate::error::{Error, Result};
use crate::filter;
use crate::grpc::json::{
    check_finite, enum_value, fields, optional, required, to_json, unless_default,
};
use crate::grpc::proto::v1::{self as proto, operation, value};
use crate::types::document::{Document, RawValue};
use crate::types::operation::{DocumentOperation, OperationKind};
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, DistanceMetric};

pub(super) fn parse_write(request: proto::WriteRequest) -> Result<(String, WriteBatch)> {
    let filter_patch = |patch: proto::PatchByFilter| {
        Ok(fields([
            ("filters", optional(patch.filters, filter_json)?),
            ("patch", object_json(patch.patch)?.into()),
        ])
        .into())
    };
    let options = fields([
        ("schema", schema_json(request.schema)?),
        (
            "distance_metric",
            metric_name(request.distance_metric)?.into(),
        ),
        (
            "upsert_condition",
            optional(request.upsert_condition, filter_json)?,
        ),
        (
            "patch_condition",
            optional(request.patch_condition, filter_json)?,
        ),
        (
            "delete_condition",
            optional(request.delete_condition, filter_json)?,
        ),
        (
            "delete_by_filter",
            optional(request.delete_by_filter, filter_json)?,
        ),
        (
            "delete_by_filter_allow_partial",
            unless_default(request.delete_by_filter_allow_partial),
        ),
        (
            "patch_by_filter",
            optional(request.patch_by_filter, filter_patch)?,
        ),
        (
            "patch_by_filter_allow_partial",
            unless_default(request.patch_by_filter_allow_partial),
        ),
        ("create_namespace", request.create_namespace.into()),
        (
            "return_affected_ids",
            unless_default(request.return_affected_ids),
        ),
        ("ttl_seconds", request.ttl_seconds.into()),
        ("position", to_json(request.position)?),
    ]);
    let mut builder = DocumentBuilder::default();
    let upserts = each("upsert_rows", request.upsert_rows, |message| {
        document(&mut builder, message)
    })?;
    let patches = each("patch_rows", request.patch_rows, |message| {
        document(&mut builder, message)
    })?;
    let deletes = each("deletes", request.deletes, |id| raw_id(Some(id)))?;
    Ok((
        request.namespace,
        build_write(&options, upserts, patches, deletes)?,
    ))
}

pub(super) fn parse_batch(request: proto::BatchRequest) -> Result<(String, WriteBatch)> {
    let options = fields([
        ("schema", schema_json(request.schema)?),
        (
            "distance_metric",
            metric_name(request.distance_metric)?.into(),
        ),
        ("ttl_seconds", request.ttl_seconds.into()),
    ]);
    let mut builder = DocumentBuilder::default();
    let operations = each("operations", request.operations, |operation| {
        let (kind, document) = match required(operation.kind, "Operation.kind")? {
            operation::Kind::Upsert(message) => {
                (OperationKind::Upsert, document(&mut builder, message)?)
            }
            operation::Kind::Patch(message) => {
                (OperationKind::Patch, document(&mut builder, message)?)
            }
            operation::Kind::Delete(id) => (OperationKind::Delete, bare_document(Some(id))?),
            operation::Kind::SoftDelete(id) => {
                (OperationKind::SoftDelete, bare_document(Some(id))?)
            }
            operation::Kind::Restore(id) => (OperationKind::Restore, bare_document(Some(id))?),
        };
        Ok(DocumentOperation { kind, document })
    })?;
    Ok((request.namespace, build_operations(operations, &options)?))
}

pub(super) fn parse_document(
    kind: OperationKind,
    request: proto::DocumentRequest,
) -> Result<(String, WriteBatch)> {
    let document = document(
        &mut DocumentBuilder::default(),
        required(request.document, "document")?,
    )?;
    let options = fields([("ttl_seconds", request.ttl_seconds.into())]);
    Ok((
        request.namespace,
        build_operations(vec![DocumentOperation { kind, document }], &options)?,
    ))
}

pub(super) fn parse_deletion(request: proto::DocumentIdRequest) -> Result<(String, WriteBatch)> {
    let operation = DocumentOperation {
        kind: OperationKind::Delete,
        document: bare_document(request.id)?,
    };
    Ok((request.namespace, operations_write(vec![operation])))
}

/// Converts the elements of the list `name`. An error names its element.
fn each<M, T>(
    name: &str,
    messages: Vec<M>,
    mut convert: impl FnMut(M) -> Result<T>,
) -> Result<Vec<T>> {
    let messages = messages.into_iter().enumerate();
    messages
        .map(|(index, message)| {
            convert(message).map_err(|error| error.within(&format!("`{name}[{index}]`")))
        })
        .collect()
}

fn document(builder: &mut DocumentBuilder, message: proto::Document) -> Result<Document> {
    builder.build(
        raw_id(message.id)?,
        &message.vector,
        message.attributes,
        raw_value,
    )
}

fn bare_document(id: Option<proto::Id>) -> Result<Document> {
    Ok(Document {
        id: raw_id(id)?,
        attributes: Vec::new(),
    })
}

/// Converts a value of a document. No vector in it becomes JSON values, which take eight times its memory.
fn raw_value(value: proto::Value) -> Result<RawValue> {
    match value.kind {
        Some(value::Kind::VectorValue(vector)) => raw_vector(&vector.values),
        Some(value::Kind::ListValue(list)) if list.values.iter().any(is_container) => {
            let items = list.values.into_iter().map(raw_value);
            items.collect::<Result<_>>().map(RawValue::Array)
        }
        Some(value::Kind::ObjectValue(object)) => {
            let entries = object.fields.into_iter();
            let entries = entries.map(|(name, value)| Ok((name.into(), raw_value(value)?)));
            entries.collect::<Result<_>>().map(RawValue::Object)
        }
        _ => Ok(filter::raw(&value_json(value)?)),
    }
}

fn is_container(value: &proto::Value) -> bool {
    use value::Kind::{ListValue, ObjectValue, VectorValue};
    matches!(
        value.kind,
        Some(VectorValue(_) | ListValue(_) | ObjectValue(_))
    )
}

pub(super) fn metric_message(metric: DistanceMetric) -> proto::DistanceMetric {
    match metric {
        DistanceMetric::Cosine => proto::DistanceMetric::CosineDistance,
        DistanceMetric::EuclideanSquared => proto::DistanceMetric::EuclideanSquared,
        DistanceMetric::DotProduct => proto::DistanceMetric::DotProduct,
        // No namespace has it.
        DistanceMetric::Manhattan => proto::DistanceMetric::Unspecified,
    }
}

pub(super) fn metric_name(number: i32) -> Result<Option<&'static str>> {
    let message: proto::DistanceMetric = enum_value(number, "distance_metric")?;
    Ok(DistanceMetric::ALL
        .into_iter()
        .find(|metric| metric_message(*metric) == message)
        .map(DistanceMetric::name))
}

/// Converts a schema; null if it is empty.
pub(super) fn schema_json(schema: BTreeMap<String, proto::AttributeSchema>) -> Result<Json> {
    let attributes = schema
        .into_iter()
        .map(|(name, attribute)| Ok((name, attribute_json(attribute)?)));
    Ok(unless_default(
        attributes.collect::<Result<Map<String, Json>>>()?,
    ))
}

fn attribute_json(attribute: proto::AttributeSchema) -> Result<Json> {
    let full_text = match (attribute.full_text_search, attribute.no_full_text_search) {
        (Some(_), true) => {
            return Err(Error::invalid(
                "expected `full_text_search` or `no_full_text_search`, found both",
            ));
        }
        (Some(options), false) => {
            check_finite([options.k1, options.b, options.k3]).and(to_json(options))?
        }
        (None, true) => false.into(),
        (None, false) => Json::Null,
    };
    let is_sparse = AttributeType::parse(&attribute.r#type).is_some_and(AttributeType::is_sparse);
    let options = fields([
        ("type", unless_default(attribute.r#type)),
        ("filterable", attribute.filterable.into()),
        ("full_text_search", full_text),
        ("regex", attribute.regex.into()),
        ("glob", attribute.glob.into()),
        ("fuzzy", attribute.fuzzy.into()),
        ("tenant", attribute.tenant.into()),
        ("drop", unless_default(attribute.drop)),
        (
            "sparse_knn",
            is_sparse
                .then(|| json!({"distance_metric": DistanceMetric::DotProduct.name()}))
                .into(),
        ),
    ]);
    Ok(options.into())
}
