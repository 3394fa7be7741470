//! Checks the attributes and the metric that a query names against the schema.

use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::{AttrId, AttributeType, DistanceMetric, NamespaceSchema, ScalarType};

/// Builds the error for an attribute that is not in the schema.
pub(super) fn not_found(name: &str) -> Error {
    let name: String = name.chars().take(200).collect();
    Error::invalid(format!("attribute `{name}` not found"))
}

/// Resolves a vector attribute and validates a query vector against it.
pub fn bind_vector(
    schema: &NamespaceSchema,
    name: &str,
    raw_vector: &RawValue,
) -> Result<(AttrId, Vec<f32>)> {
    let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
    let mut vector = Vec::new();
    let AttributeType::Vector { dims, .. } = attribute.kind else {
        let hint = match attribute.kind {
            AttributeType::Array(ScalarType::Float | ScalarType::Int | ScalarType::Uint)
                if raw::vector(raw_vector, &mut vector).is_ok() =>
            {
                vector_declaration_hint(schema, name, vector.len())
            }
            _ => String::new(),
        };
        return Err(Error::invalid(format!(
            "cannot rank by attribute `{name}`: expected a vector, found {}{hint}",
            attribute.type_name()
        )));
    };
    raw::vector(raw_vector, &mut vector).map_err(|mismatch| {
        Error::invalid(format!(
            "query vector for attribute `{name}`: {}",
            mismatch.describe()
        ))
    })?;
    if vector.len() != dims as usize {
        return Err(Error::invalid(format!(
            "query vector for attribute `{name}`: expected {dims} dimensions, found {}",
            vector.len()
        )));
    }
    Ok((attribute.id, vector))
}

/// The dense vector that a name stands for, which may be that of its text, with its dimensions. Errors: `InvalidRequest`.
pub(super) fn dense_vector<'a>(
    schema: &'a NamespaceSchema,
    name: &'a str,
) -> Result<(&'a str, u32)> {
    let target = schema.embedding_of(name).map_or(name, |(target, _)| target);
    let attribute = schema.get(target).ok_or_else(|| not_found(name))?;
    let dims = schema.dims_of(target).ok_or_else(|| {
        Error::invalid(format!(
            "attribute `{name}`: expected a vector, or a string with `embed` in the schema, found {}",
            attribute.type_name()
        ))
    })?;
    Ok((target, dims))
}

/// Builds the error hint on declaring a numeric list as a vector.
fn vector_declaration_hint(schema: &NamespaceSchema, name: &str, dims: usize) -> String {
    let declaration = format!("\"{name}\": {{\"type\": \"[{dims}]f32\", \"ann\": true}}");
    let metric = if schema.vectors().is_empty() {
        " and a \"distance_metric\""
    } else {
        ""
    };
    format!(
        ": to convert its lists to vectors, send a write with only \"schema\": {{{declaration}}}{metric}"
    )
}

/// Returns the metric of an attribute; a requested metric must match it.
pub(super) fn bind_metric(
    requested_metric: Option<DistanceMetric>,
    attr: AttrId,
    schema: &NamespaceSchema,
) -> Result<DistanceMetric> {
    let metric = schema
        .metric_of(attr)
        .ok_or_else(|| Error::internal("a vector attribute without a distance metric"))?;
    match requested_metric {
        Some(requested_metric) if requested_metric != metric => Err(Error::invalid(format!(
            "`distance_metric`: expected {}, found {}",
            metric.name(),
            requested_metric.name()
        ))),
        _ => Ok(metric),
    }
}
