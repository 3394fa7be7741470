//! Values from before a change of type, as that change would have converted them.

use super::build::ColumnBuilder;
use super::fields::Fields;
use super::{cast, cell};
use crate::types::{AttrId, AttributeSchema, AttributeType, NamespaceSchema, ScalarType, Value};

const FLOAT: AttributeType = AttributeType::Scalar(ScalarType::Float);
const INT_ARRAY: AttributeType = AttributeType::Array(ScalarType::Int);
const UINT_ARRAY: AttributeType = AttributeType::Array(ScalarType::Uint);
const FLOAT_ARRAY: AttributeType = AttributeType::Array(ScalarType::Float);

/// Whether an attribute can change from one type to the other and keep its values. It gets a new number then.
pub fn is_conversion(from: AttributeType, to: AttributeType) -> bool {
    cast::widened(from) == Some(to)
        || (matches!(from, INT_ARRAY | UINT_ARRAY | FLOAT_ARRAY) && to.is_vector())
}

/// The attributes whose types changed, as a conversion changes them, in the entry that replaced one schema with the other.
pub fn retyped<'a>(
    old: &'a NamespaceSchema,
    new: &'a NamespaceSchema,
) -> impl Iterator<Item = (&'a str, &'a AttributeSchema, &'a AttributeSchema)> {
    old.attributes.iter().filter_map(|(name, from)| {
        let new_attribute = new.get(name)?;
        is_conversion(from.kind, new_attribute.kind).then_some((name.as_str(), from, new_attribute))
    })
}

/// Whether an entry left an attribute number unused. That tells a name that it dropped and used again from a conversion.
pub fn skips_a_number(old: &NamespaceSchema, new: &NamespaceSchema) -> bool {
    (old.next_attr_id..new.next_attr_id).any(|id| new.by_id(AttrId(id)).is_none())
}

/// Whether a value still has the type from before a conversion to `kind`.
pub fn is_unconverted(kind: AttributeType, value: &Value) -> bool {
    match (kind, value) {
        (AttributeType::Vector { .. }, Value::Array(_)) | (FLOAT, Value::Int(_)) => true,
        (FLOAT_ARRAY, Value::Array(items)) => matches!(items.first(), Some(Value::Int(_))),
        _ => false,
    }
}

/// Converts the values of a document to the types of a later schema. Those that do not fit stay as they are.
pub fn convert(schema: &NamespaceSchema, fields: &mut Fields) {
    for (name, value) in fields {
        let converted_value = match schema.get(name).map(|attribute| attribute.kind) {
            Some(kind) if !is_unconverted(kind, value) => None,
            Some(kind) if kind.is_vector() => stored_vector(kind, value),
            Some(_) => cast::floats_of(value).ok(),
            None => None,
        };
        if let Some(converted_value) = converted_value {
            *value = converted_value;
        }
    }
}

/// The vector of a list, rounded as its column rounds it.
fn stored_vector(kind: AttributeType, list: &Value) -> Option<Value> {
    let mut column = ColumnBuilder::new(kind, 1);
    column.push(&cast::list_to_vector(kind, list).ok()?).ok()?;
    Some(cell::value_of(column.finish().ok()?.as_ref(), 0))
}
