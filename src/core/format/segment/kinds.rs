//! Inference of column types from a Parquet file, with the namespace schema resolving ambiguities.

use std::collections::BTreeMap;

use arrow_schema::DataType;
use parquet::arrow::arrow_reader::ArrowReaderMetadata;

use super::dialect::{Dialect, recorded_type};
use super::metadata::field_id;
use crate::error::Result;
use crate::format::frame::corrupt;
use crate::types::{AttrId, AttributeType, IdKind, NamespaceSchema, ScalarType, VectorElement};

const SCALAR_TYPES: [ScalarType; 7] = [
    ScalarType::String,
    ScalarType::Int,
    ScalarType::Uint,
    ScalarType::Float,
    ScalarType::Uuid,
    ScalarType::Datetime,
    ScalarType::Bool,
];

/// Finds the kind of the ids and the type of each attribute's column.
///
/// A column that records no type takes it from `schema` unless the column contradicts it, as with lists that were always empty
/// and so untyped. A dropped attribute may then be mistaken for a type with the same storage, but is never queried. Errors:
/// `Corrupted` naming `key` if a column is not valid in a segment.
pub(super) fn infer_column_types(
    key: &str,
    parquet: &ArrowReaderMetadata,
    schema: &NamespaceSchema,
) -> Result<(IdKind, BTreeMap<AttrId, AttributeType>)> {
    let invalid = |expected: &str, found: &dyn std::fmt::Display| {
        corrupt(key, "columns of the Parquet file", expected, found)
    };
    let dialect = Dialect::of_file(parquet.schema());
    let mut fields = parquet.schema().fields().iter();
    let id = fields
        .next()
        .filter(|field| field_id(field) == Some(dialect.id_field_id()));
    let id_kind = id
        .and_then(|field| {
            let mut id_kinds = [IdKind::Uint, IdKind::Uuid, IdKind::String].into_iter();
            id_kinds.find(|kind| dialect.id_type(*kind) == *field.data_type())
        })
        .ok_or_else(|| invalid("ids first", &"others"))?;
    let mut kinds = BTreeMap::new();
    for field in fields {
        let attr = field_id(field)
            .and_then(|id| id.checked_sub(1))
            .and_then(|id| u32::try_from(id).ok())
            .map(AttrId)
            .ok_or_else(|| invalid("numbered attributes", field.name()))?;
        let declared_type = schema.by_id(attr).map(|attribute| attribute.kind);
        let kind = match dialect {
            Dialect::Arrow => infer_type(field.data_type(), declared_type),
            Dialect::Iceberg => recorded_type(field),
        };
        let kind = kind.ok_or_else(|| invalid("the type of an attribute", field.data_type()))?;
        kinds.insert(attr, kind);
    }
    Ok((id_kind, kinds))
}

/// Infers an attribute type from the file's Arrow type, preferring `declared` if its storage matches.
fn infer_type(stored_type: &DataType, declared: Option<AttributeType>) -> Option<AttributeType> {
    let scalars = SCALAR_TYPES.into_iter().map(AttributeType::Scalar);
    let arrays = SCALAR_TYPES.into_iter().map(AttributeType::Array);
    let other_types = [
        AttributeType::ArrayUnknown,
        AttributeType::Bytes,
        AttributeType::Sparse,
    ];
    let dims = match stored_type {
        DataType::FixedSizeList(_, dims) | DataType::FixedSizeBinary(dims) => Some(*dims),
        _ => None,
    };
    let dims = dims.and_then(|dims| u32::try_from(dims).ok());
    let vectors = dims.into_iter().flat_map(|dims| {
        let elements = VectorElement::ALL.into_iter();
        elements.map(move |element| AttributeType::Vector { dims, element })
    });
    let mut candidates = declared
        .into_iter()
        .chain(other_types)
        .chain(scalars)
        .chain(arrays)
        .chain(vectors);
    candidates.find(|kind| file_type(*kind) == *stored_type)
}

/// The type of a column of [`Dialect::Arrow`], which is the same for every attribute number.
fn file_type(kind: AttributeType) -> DataType {
    Dialect::Arrow.column_type(AttrId(0), kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attribute_type_is_recovered_from_the_stored_column_type() {
        let vectors = [1, 16, 768].into_iter().flat_map(|dims| {
            let elements = VectorElement::ALL.into_iter();
            elements.map(move |element| AttributeType::Vector { dims, element })
        });
        let others = [
            AttributeType::ArrayUnknown,
            AttributeType::Bytes,
            AttributeType::Sparse,
        ];
        let scalars = SCALAR_TYPES.into_iter().map(AttributeType::Scalar);
        let arrays = SCALAR_TYPES.into_iter().map(AttributeType::Array);
        for kind in scalars.chain(arrays).chain(vectors).chain(others) {
            let stored_type = file_type(kind);
            assert_eq!(infer_type(&stored_type, Some(kind)), Some(kind));
            let unknown = infer_type(&stored_type, None).expect("it is stored so");
            let stored = file_type(unknown);
            assert_eq!(stored, stored_type, "{kind} taken for {unknown}");
        }
        // A list whose element type was inferred after the segment was written.
        let empty = file_type(AttributeType::ArrayUnknown);
        let declared = Some(AttributeType::Array(ScalarType::String));
        assert_eq!(
            infer_type(&empty, declared),
            Some(AttributeType::ArrayUnknown)
        );
        assert_eq!(infer_type(&DataType::Int8, None), None);
    }
}
