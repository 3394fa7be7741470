//! Infers the types of undeclared attributes from the first typed value or, for numbers, from all values in the request.

use std::sync::Arc;

use super::row_list::RowList;
use crate::error::{Error, Fact, Result};
use crate::rows::raw::{self, Mismatch};
use crate::types::document::{Document, RawValue};
use crate::types::{AttributeType, NamespaceSchema, RowSet, ScalarType, VectorElement, schema};
use crate::write::numbers::fractional_paths;

/// The only attribute name that is inferred as a vector.
pub(super) const VECTOR_ATTRIBUTE_NAME: &str = "vector";

/// Attributes inferred as integers or integer lists from the current request. A later float in the request widens them.
#[derive(Debug, Clone, Default)]
pub(super) struct InferredIntegers(RowSet<Arc<str>>);

/// Adds unknown attributes to the schema, and infers the element type of lists that were empty so far. Mismatches in later values
/// are detected when rows are built.
///
/// `integers` starts empty and is shared across the calls for one request.
pub(super) fn infer(
    new_schema: &mut NamespaceSchema,
    row_list: RowList,
    documents: &[Document],
    integers: &mut InferredIntegers,
) -> Result<()> {
    // Fast path for most cells: names whose type is final.
    let final_names: Vec<String> = new_schema
        .attributes
        .iter()
        .filter(|(_, attribute)| attribute.kind != AttributeType::ArrayUnknown)
        .map(|(name, _)| name.clone())
        .filter(|name| !integers.0.contains(name.as_str()))
        .collect();
    let mut resolved_names: RowSet<&str> = final_names.iter().map(String::as_str).collect();
    for (row, document) in documents.iter().enumerate() {
        for (shared, value) in &document.attributes {
            let name = shared.as_ref();
            if resolved_names.contains(name) {
                continue;
            }
            if integers.0.contains(name) {
                if widen(new_schema, name, value) {
                    integers.0.remove(name);
                    resolved_names.insert(name);
                }
                continue;
            }
            schema::validate_attribute_name(name)
                .map_err(|error| with_row_context(row_list, row, document, &error))?;
            if *value == RawValue::Null {
                continue;
            }
            let previous_kind = new_schema.get(name).map(|attribute| attribute.kind);
            let kind = infer_type(name, value, previous_kind.is_some())
                .map_err(|type_mismatch| mismatch(row_list, row, document, name, &type_mismatch))?;
            match (previous_kind, kind) {
                (None, kind) => {
                    new_schema
                        .add(name, kind, true)
                        .map_err(|error| with_row_context(row_list, row, document, &error))?;
                }
                (Some(AttributeType::ArrayUnknown), AttributeType::Array(_)) => {
                    if let Some(attribute) = new_schema.attributes.get_mut(name) {
                        attribute.kind = kind;
                    }
                }
                (Some(_), _) => {}
            }
            match kind {
                AttributeType::ArrayUnknown => {}
                AttributeType::Scalar(ScalarType::Int) | AttributeType::Array(ScalarType::Int) => {
                    integers.0.insert(Arc::clone(shared));
                }
                _ => {
                    resolved_names.insert(name);
                }
            }
        }
    }
    Ok(())
}

/// Widens an integer attribute to float if the value is a float or, for a list attribute, contains one.
fn widen(new_schema: &mut NamespaceSchema, name: &str, value: &RawValue) -> bool {
    let Some(attribute) = new_schema.attributes.get_mut(name) else {
        return false;
    };
    let kind = match (attribute.kind, value) {
        (AttributeType::Scalar(_), RawValue::Float(_)) => AttributeType::Scalar(ScalarType::Float),
        (AttributeType::Array(_), value) if infer_element(value) == Some(ScalarType::Float) => {
            AttributeType::Array(ScalarType::Float)
        }
        _ => return false,
    };
    attribute.kind = kind;
    true
}

/// The element type of a list: that of its first element, or float for mixed numbers. `None` unless the value is a non-empty list
/// of scalars.
fn infer_element(value: &RawValue) -> Option<ScalarType> {
    match value {
        RawValue::Numbers { values, .. } if values.is_empty() => None,
        RawValue::Numbers { integers: true, .. } => Some(ScalarType::Int),
        RawValue::Numbers { .. } => Some(ScalarType::Float),
        RawValue::Array(items) => match raw::infer_scalar(items.first()?)? {
            ScalarType::Int if items.iter().any(|item| matches!(item, RawValue::Float(_))) => {
                Some(ScalarType::Float)
            }
            first => Some(first),
        },
        _ => None,
    }
}

fn infer_type(name: &str, value: &RawValue, is_declared: bool) -> Result<AttributeType, Mismatch> {
    if name == VECTOR_ATTRIBUTE_NAME && !is_declared {
        let mut values = Vec::new();
        raw::vector(value, &mut values)?;
        // `raw::vector` bounds the length far below this type's range.
        let dims = u32::try_from(values.len()).unwrap_or(u32::MAX);
        return Ok(AttributeType::Vector {
            dims,
            element: VectorElement::F32,
        });
    }
    if let Some(kind) = raw::infer_scalar(value) {
        return Ok(AttributeType::Scalar(kind));
    }
    if raw::list_len(value) == Some(0) {
        return Ok(AttributeType::ArrayUnknown);
    }
    infer_element(value)
        .map(AttributeType::Array)
        .ok_or_else(|| {
            let found_type = match value {
                RawValue::Array(items) => items.first().map_or("array", RawValue::type_name),
                other => other.type_name(),
            };
            let found_type = match value {
                RawValue::Array(_) => format!("array of {found_type}"),
                _ => found_type.to_owned(),
            };
            let expected_types =
                "a string, number, bool or list of one of them, or a declared type";
            Mismatch::new(expected_types, found_type)
        })
}

/// Adds the row to an error.
pub(super) fn with_row_context(
    row_list: RowList,
    row: usize,
    document: &Document,
    error: &Error,
) -> Error {
    let message = format!(
        "{}: {}",
        row_label(row_list, row, document),
        error.message()
    );
    row_list.locate(row, Error::new(error.kind(), error.code(), message))
}

/// Builds a type mismatch error that names the row and attribute.
pub(super) fn mismatch(
    row_list: RowList,
    row: usize,
    document: &Document,
    name: &str,
    type_mismatch: &Mismatch,
) -> Error {
    let advice = widening_advice(document, name, type_mismatch).unwrap_or_default();
    let name: String = name.chars().take(200).collect();
    let message = format!(
        "{}: attribute `{name}`: {}{advice}",
        row_label(row_list, row, document),
        type_mismatch.describe()
    );
    let found = Fact::Found(type_mismatch.found.clone());
    row_list
        .locate(row, Error::invalid(message))
        .with_fact(found)
}

/// Names the schema change that admits a fraction to an integer attribute.
fn widening_advice(document: &Document, name: &str, type_mismatch: &Mismatch) -> Option<String> {
    let (_, value) = document
        .attributes
        .iter()
        .find(|(attribute, _)| &**attribute == name)?;
    let kind = match raw::list_len(value) {
        Some(_) => "[]float",
        None => "float",
    };
    let is_fraction = type_mismatch.expected.starts_with(ScalarType::Int.name())
        && fractional_paths(document).contains(name);
    is_fraction.then(|| {
        let schema = serde_json::json!({ name: kind });
        format!(": to store fractions, first send a write with only \"schema\": {schema}")
    })
}

/// Names a row by index and id.
pub(super) fn row_label(row_list: RowList, row: usize, document: &Document) -> String {
    match &document.id {
        RawValue::Int(id) => format!("{row_list} {row} (id {id})"),
        RawValue::Uint(id) => format!("{row_list} {row} (id {id})"),
        RawValue::String(id) => format!("{row_list} {row} (id `{id}`)"),
        // A patch by filter has no id.
        RawValue::Null => row_list.to_string(),
        _ => format!("{row_list} {row}"),
    }
}
