//! The two schemas that a segment's Parquet file can have, and the format level of each.
//!
//! Format: `docs/format/segment.md`.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_schema::{DataType, Field, FieldRef, Fields, Schema};

use crate::error::{Error, Result};
use crate::format::frame;
use crate::rows::{layout, sparse};
use crate::types::{AttrId, AttributeType, IdKind, NamespaceSchema, ScalarType};

/// The format level from which Parquet files are in the Iceberg dialect.
pub const ICEBERG_LEVEL: u16 = 6;
/// The field metadata key of a column's type as the API names it. Signed integers and plain lists do not reveal it.
const TYPE_KEY: &str = "elacsym:type";
/// The field id of the ids in [`Dialect::Iceberg`], above those of all attributes. An index rebuild reads no footer, so this is
/// what stops a version without that dialect, which expects 0, from taking unsigned columns for signed ones.
pub(in crate::format) const ID_FIELD_ID: u64 = 500_000_000;
/// Added to a column's field id to number its list element or map key.
pub(in crate::format) const ELEMENT_ID_OFFSET: u64 = ID_FIELD_ID;
/// Added to a column's field id to number its map value.
pub(in crate::format) const VALUE_ID_OFFSET: u64 = 2 * ELEMENT_ID_OFFSET;
/// The name that the Parquet specification gives to the elements of a list.
pub(super) const ELEMENT_FIELD: &str = "element";
/// The names that the Parquet specification gives to the parts of a map.
const MAP_NAMES: sparse::MapNames = ["key_value", "key", "value"];

/// The conventions of a Parquet file's schema. Both store the same values in the same pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// The types of the rows in memory; only columns have field ids. Only files below [`ICEBERG_LEVEL`] have it.
    Arrow,
    /// Signed integers, plain lists and a field id on every field, as Iceberg readers require.
    Iceberg,
}

impl Dialect {
    /// The dialect of a file with this schema.
    pub(super) fn of_file(file_schema: &Schema) -> Self {
        let id = file_schema.fields().first();
        if id.is_some_and(|id| id.metadata().get(TYPE_KEY).is_some()) {
            Self::Iceberg
        } else {
            Self::Arrow
        }
    }

    /// The format level of a footer that describes such a file.
    pub(super) fn level(self) -> u16 {
        match self {
            Self::Arrow => frame::LEVEL,
            Self::Iceberg => ICEBERG_LEVEL,
        }
    }

    /// The field id of the id column.
    pub(super) fn id_field_id(self) -> u64 {
        match self {
            Self::Arrow => 0,
            Self::Iceberg => ID_FIELD_ID,
        }
    }

    /// The type with which ids are encoded and decoded.
    pub(super) fn id_type(self, kind: IdKind) -> DataType {
        self.leaf_type(&layout::id_type(kind))
    }

    /// The type with which an attribute is encoded and decoded. Vectors are fixed-size lists here in both dialects, which
    /// spares computing and checking offsets; see [`with_plain_lists`].
    pub(super) fn column_type(self, attr: AttrId, kind: AttributeType) -> DataType {
        let child = |name: &str, in_memory: &DataType, id_offset: u64| {
            let field = Field::new(name, self.leaf_type(in_memory), false);
            Arc::new(match self {
                Self::Arrow => field,
                Self::Iceberg => field.with_metadata(id_metadata(id_offset + column_id(attr))),
            })
        };
        let element = |item: &FieldRef| child(ELEMENT_FIELD, item.data_type(), ELEMENT_ID_OFFSET);
        match layout::attribute_type(kind) {
            DataType::List(item) => DataType::List(element(&item)),
            // Parquet would store each 8-bit integer in four bytes.
            DataType::FixedSizeList(item, dims) if *item.data_type() == DataType::Int8 => {
                DataType::FixedSizeBinary(dims)
            }
            DataType::FixedSizeList(item, dims) => DataType::FixedSizeList(element(&item), dims),
            DataType::Map(..) => {
                let [entries, key, value] = MAP_NAMES;
                let entry = Fields::from(vec![
                    child(key, &DataType::Utf8, ELEMENT_ID_OFFSET),
                    child(value, &sparse::Width::of(kind).data_type(), VALUE_ID_OFFSET),
                ]);
                let entries = Field::new(entries, DataType::Struct(entry), false);
                DataType::Map(Arc::new(entries), false)
            }
            other => self.leaf_type(&other),
        }
    }

    fn leaf_type(self, in_memory: &DataType) -> DataType {
        match (self, in_memory) {
            (Self::Iceberg, DataType::UInt64) => DataType::Int64,
            _ => in_memory.clone(),
        }
    }
}

/// The schema with which a file is encoded: attributes by name, and the id as `id`.
///
/// Errors: `Internal` if attribute numbers have outgrown the field ids.
pub(super) fn file_schema(schema: &NamespaceSchema) -> Result<Schema> {
    let field_id_max = ID_FIELD_ID - 1;
    if u64::from(schema.next_attr_id) > field_id_max {
        return Err(Error::internal(format!(
            "attribute numbers: expected fewer than {field_id_max} to fit the field ids of Parquet, found {}",
            schema.next_attr_id
        )));
    }
    let id_kind = schema.id_kind.unwrap_or(IdKind::Uint);
    let id = Field::new(layout::ID_COLUMN, Dialect::Iceberg.id_type(id_kind), false);
    let mut fields = vec![annotate(id, ID_FIELD_ID, id_as_attribute(id_kind))];
    for (name, attribute) in layout::attributes_in_order(schema) {
        let column_type = Dialect::Iceberg.column_type(attribute.id, attribute.kind);
        let field = Field::new(name, column_type, true);
        fields.push(annotate(field, column_id(attribute.id), attribute.kind));
    }
    Ok(Schema::new(fields))
}

fn annotate(column: Field, field_id: u64, kind: AttributeType) -> Field {
    let mut metadata = id_metadata(field_id);
    metadata.insert(TYPE_KEY.to_owned(), kind.to_string());
    column.with_metadata(metadata)
}

/// The field id of an attribute's column.
pub(in crate::format) fn column_id(attr: AttrId) -> u64 {
    u64::from(attr.0) + 1
}

/// The metadata of a field that has only a field id.
pub(super) fn id_metadata(field_id: u64) -> HashMap<String, String> {
    HashMap::from([(layout::FIELD_ID_KEY.to_owned(), field_id.to_string())])
}

fn id_as_attribute(kind: IdKind) -> AttributeType {
    AttributeType::Scalar(match kind {
        IdKind::Uint => ScalarType::Uint,
        IdKind::Uuid => ScalarType::Uuid,
        IdKind::String => ScalarType::String,
    })
}

/// The type that a column of [`Dialect::Iceberg`] records; `None` for any other column.
pub(super) fn recorded_type(column: &Field) -> Option<AttributeType> {
    AttributeType::parse(column.metadata().get(TYPE_KEY)?)
}

/// Turns vectors into plain lists, for the Arrow schema embedded in a file of [`Dialect::Iceberg`]. The Parquet schema of both
/// kinds of list is the same.
pub(super) fn with_plain_lists(schema: &Schema) -> Schema {
    map_types(schema, |column| match column.data_type() {
        DataType::FixedSizeList(item, _) => DataType::List(Arc::clone(item)),
        other => other.clone(),
    })
}

/// Reverses [`with_plain_lists`].
pub(super) fn with_fixed_size_lists(schema: &Schema) -> Schema {
    map_types(schema, |column| {
        match (column.data_type(), recorded_type(column)) {
            (DataType::List(item), Some(AttributeType::Vector { dims, .. })) => {
                DataType::FixedSizeList(Arc::clone(item), i32::try_from(dims).unwrap_or(i32::MAX))
            }
            (other, _) => other.clone(),
        }
    })
}

fn map_types(schema: &Schema, new_type: impl Fn(&Field) -> DataType) -> Schema {
    let fields = schema.fields().iter().map(|field| {
        let column: &Field = field;
        column.clone().with_data_type(new_type(column))
    });
    Schema::new(fields.collect::<Vec<Field>>())
}
