//! Declares JSON attributes, and converts their values to the stored form.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::rows::json;
use crate::types::NamespaceSchema;
use crate::types::document::{AttributeSpec, RawValue};
use crate::types::json::{TYPE_NAME, terms_name};

/// Declares an attribute that is of type `json`, or is meant to be. Errors: `InvalidRequest`.
pub(super) fn declare(
    schema: &mut NamespaceSchema,
    name: &str,
    spec: &AttributeSpec,
) -> Result<()> {
    let refuse = |problem: String| Err(Error::invalid(format!("attribute `{name}`: {problem}")));
    let flags = [
        spec.regex,
        spec.glob,
        spec.fuzzy,
        spec.tenant,
        spec.full_text.map(|text| text.is_some()),
    ];
    if spec.is_json
        && (flags.contains(&Some(true))
            || spec.embed.as_ref().is_some_and(|embed| !embed.is_removal()))
    {
        return refuse(format!(
            "type {TYPE_NAME} has no other option than `filterable`"
        ));
    }
    match (schema.nesting.is_json(name), schema.get(name)) {
        (true, _) if !spec.is_json => refuse(format!(
            "its type cannot change: expected {TYPE_NAME}, found {}",
            spec.kind
        )),
        (true, _) if spec.filterable == Some(schema.get(&terms_name(name)).is_none()) => refuse(
            format!("`filterable` cannot change for type {TYPE_NAME}: declare a new attribute"),
        ),
        (true, _) => Ok(()),
        (false, Some(existing)) => refuse(format!(
            "its type cannot change: expected {}, found {TYPE_NAME}",
            existing.type_name()
        )),
        (false, None) => schema.add_json(name, spec.filterable != Some(false)),
    }
}

/// The text of a value, and its terms if the attribute is filterable. Errors: `InvalidRequest` over a limit.
pub(super) fn stored_form(
    value: &RawValue,
    is_filterable: bool,
) -> Result<(RawValue, Vec<Arc<str>>)> {
    if *value == RawValue::Null {
        return Ok((RawValue::Null, Vec::new()));
    }
    let value = json::of_raw(value)?;
    let text = RawValue::String(json::text(&value)?);
    Ok((
        text,
        if is_filterable {
            json::terms(&value)?
        } else {
            Vec::new()
        },
    ))
}
