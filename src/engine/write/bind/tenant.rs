//! The rules for the attribute whose values are tenants.

use crate::error::{Error, Result};
use crate::types::document::AttributeSpec;
use crate::types::{AttributeType, NamespaceSchema, ScalarType};

/// Errors: `InvalidRequest` if the declaration makes a tenant of a type that names none.
pub(super) fn check_type(name: &str, spec: &AttributeSpec) -> Result<()> {
    match spec.kind {
        AttributeType::Scalar(
            ScalarType::String | ScalarType::Int | ScalarType::Uint | ScalarType::Uuid,
        ) => Ok(()),
        kind if spec.tenant == Some(true) => Err(Error::invalid(format!(
            "attribute `{name}`: `tenant` needs type string, int, uint or uuid, found {kind}"
        ))),
        _ => Ok(()),
    }
}

/// Errors: `InvalidRequest` if a schema has two such attributes, or cannot filter by its one.
pub(super) fn check(schema: &NamespaceSchema) -> Result<()> {
    let mut tenants = schema
        .attributes
        .iter()
        .filter(|(_, attribute)| attribute.tenant);
    match (tenants.next(), tenants.next()) {
        (Some((first, _)), Some((second, _))) => Err(Error::invalid(format!(
            "expected one attribute with `tenant`, found `{first}` and `{second}`: set it to false for one of them"
        ))),
        (Some((name, attribute)), None) if !attribute.filterable => Err(Error::invalid(format!(
            "attribute `{name}`: `tenant` needs `filterable`, found false: set `tenant` to false too"
        ))),
        _ => Ok(()),
    }
}
