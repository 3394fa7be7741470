//! Values from before a change of type, as that change would have converted them.

use super::build::ColumnBuilder;
use super::fields::Fields;
use super::{cast, cell};
use crate::types::{AttributeType, NamespaceSchema, ScalarType, Value};

/// Whether an attribute can change from one type to the other and keep its values. It gets a new number then.
pub fn is_conversion(from: AttributeType, to: AttributeType) -> bool {
    let is_numbers = matches!(
        from,
        AttributeType::Array(ScalarType::Int | ScalarType::Uint | ScalarType::Float)
    );
    is_numbers && to.is_vector()
}

/// Whether a value still has the type from before a conversion to `kind`.
pub fn is_unconverted(kind: AttributeType, value: &Value) -> bool {
    kind.is_vector() && matches!(value, Value::Array(_))
}

/// Converts the values of a document to the types of a later schema. Those that do not fit stay as they are.
pub fn convert(schema: &NamespaceSchema, fields: &mut Fields) {
    for (name, value) in fields {
        if let Some(attribute) = schema.get(name)
            && is_unconverted(attribute.kind, value)
            && let Some(converted) = stored_vector(attribute.kind, value)
        {
            *value = converted;
        }
    }
}

/// The vector of a list, rounded as its column rounds it.
fn stored_vector(kind: AttributeType, list: &Value) -> Option<Value> {
    let mut column = ColumnBuilder::new(kind, 1);
    column.push(&cast::vector_of(kind, list).ok()?).ok()?;
    Some(cell::value_of(column.finish().ok()?.as_ref(), 0))
}
