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

/// Errors: `InvalidRequest` if a change leaves a schema with two such attributes, or unable to filter by its one.
pub(super) fn check(current_schema: &NamespaceSchema, new_schema: &NamespaceSchema) -> Result<()> {
    let mut tenants = new_schema
        .attributes
        .iter()
        .filter(|(_, attribute)| attribute.tenant);
    // Earlier versions stored schemas that break these rules. Such a schema takes every change that adds no fault.
    let adds_no_fault = tenants.clone().all(|(name, attribute)| {
        current_schema
            .get(name)
            .is_some_and(|current| current.tenant && (attribute.filterable || !current.filterable))
    });
    if adds_no_fault {
        return Ok(());
    }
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
