//! The columns of a table, and the segments that Iceberg readers would misread.

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::format::segment::{ELEMENT_ID_OFFSET, Footer, ID_FIELD_ID, VALUE_ID_OFFSET, column_id};
use crate::rows::layout;
use crate::types::system::EXPIRES_AT;
use crate::types::{
    AttributeSchema, AttributeType, Bound, IdKind, NamespaceSchema, ScalarType, VectorElement,
};

/// The treatment of attributes with 16-bit floats. Iceberg has no type for them, and its Java library reads them under none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Float16Columns {
    /// Leaves them out.
    Omitted,
    /// Declares them as `float`, for readers that widen what the files hold.
    Widened,
}

impl Float16Columns {
    fn shows(self, attribute: &AttributeSchema) -> bool {
        let has_float16 = matches!(
            attribute.kind,
            AttributeType::Sparse
                | AttributeType::Vector {
                    element: VectorElement::F16,
                    ..
                }
        );
        self == Self::Widened || !has_float16
    }
}

/// The attributes that a table shows, in the order in which they were added.
pub(super) fn columns(
    schema: &NamespaceSchema,
    float16: Float16Columns,
) -> impl Iterator<Item = (&str, &AttributeSchema)> {
    let attributes = attributes(schema).into_iter();
    attributes.filter(move |(_, attribute)| float16.shows(attribute))
}

/// The names of the attributes that a table leaves out for their type.
pub(super) fn omitted_columns(schema: &NamespaceSchema, float16: Float16Columns) -> Vec<String> {
    let attributes = attributes(schema).into_iter();
    attributes
        .filter(|(_, attribute)| !float16.shows(attribute))
        .map(|(name, _)| name.to_owned())
        .collect()
}

/// The attributes that are not the server's own.
fn attributes(schema: &NamespaceSchema) -> Vec<(&str, &AttributeSchema)> {
    let attributes = layout::attributes_in_order(schema).into_iter();
    attributes
        .filter(|(name, _)| {
            (!name.starts_with('$') || *name == EXPIRES_AT) && !schema.nesting.is_terms(name)
        })
        .collect()
}

/// The fields of an Iceberg schema. The `doc` of each is the type in the API.
pub(super) fn fields(schema: &NamespaceSchema, float16: Float16Columns) -> Vec<Value> {
    let id_type = match schema.id_kind.unwrap_or(IdKind::Uint) {
        IdKind::Uint => ScalarType::Uint,
        IdKind::Uuid => ScalarType::Uuid,
        IdKind::String => ScalarType::String,
    };
    let id = json!({"id": ID_FIELD_ID, "name": "id", "required": true, "type": scalar_type(id_type), "doc": id_type.name()});
    let columns = columns(schema, float16).map(|(name, attribute)| {
        let id = column_id(attribute.id);
        json!({"id": id, "name": name, "required": false, "type": column_type(id, attribute.kind), "doc": attribute.type_name()})
    });
    [id].into_iter().chain(columns).collect()
}

/// The schema with these fields. Its id is their hash: a manifest names it, and serves in tables with any other schemas.
pub(super) fn with_fields(fields: &[Value]) -> (u32, Value) {
    // Readers hold it in a signed integer of 32 bits.
    let id = (xxh3_64(json!(fields).to_string().as_bytes()) >> 33) as u32;
    (
        id,
        json!({"type": "struct", "schema-id": id, "fields": fields}),
    )
}

fn column_type(id: u64, kind: AttributeType) -> Value {
    let list = |element: &str| json!({"type": "list", "element-id": id + ELEMENT_ID_OFFSET, "element": element, "element-required": true});
    match kind {
        AttributeType::Scalar(kind) => scalar_type(kind).into(),
        AttributeType::Array(kind) => list(scalar_type(kind)),
        AttributeType::ArrayUnknown => list("boolean"),
        AttributeType::Bytes => "binary".into(),
        AttributeType::Vector {
            dims,
            element: VectorElement::I8,
        } => format!("fixed[{dims}]").into(),
        AttributeType::Vector { .. } => list("float"),
        AttributeType::Sparse | AttributeType::SparseF32 => json!({
            "type": "map",
            "key-id": id + ELEMENT_ID_OFFSET,
            "key": "string",
            "value-id": id + VALUE_ID_OFFSET,
            "value": "float",
            "value-required": true,
        }),
    }
}

fn scalar_type(kind: ScalarType) -> &'static str {
    match kind {
        ScalarType::String => "string",
        ScalarType::Int | ScalarType::Uint => "long",
        ScalarType::Float => "double",
        ScalarType::Uuid => "uuid",
        ScalarType::Datetime => "timestamp",
        ScalarType::Bool => "boolean",
    }
}

/// Whether a segment must be rewritten first: it predates format level 6, or has a list whose type was unknown then.
pub fn is_outdated(footer: &Footer, schema: &NamespaceSchema) -> bool {
    let has_other_type = |(_, attribute): &(&str, &AttributeSchema)| {
        footer
            .column(attribute.id)
            .is_some_and(|column| column.kind != attribute.kind)
    };
    !footer.has_iceberg_schema() || attributes(schema).iter().any(has_other_type)
}

/// Names a column in which a segment has an unsigned integer from 2^63, deleted rows included.
pub fn large_unsigned_column<'a>(footer: &Footer, schema: &'a NamespaceSchema) -> Option<&'a str> {
    if matches!(footer.stats().id_max, Bound::Uint(max) if i64::try_from(max).is_err()) {
        return Some("id");
    }
    let is_large = |(_, attribute): &(&str, &AttributeSchema)| {
        matches!(
            attribute.kind,
            AttributeType::Scalar(ScalarType::Uint) | AttributeType::Array(ScalarType::Uint)
        ) && footer.has_negative_integers(attribute.id)
    };
    attributes(schema)
        .into_iter()
        .find(is_large)
        .map(|(name, _)| name)
}
