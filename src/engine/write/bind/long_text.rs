//! Makes the attributes unfilterable whose texts are too long to be filtered on.

use crate::types::document::{Document, RawValue};
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, NamespaceSchema, ScalarType, limits};

/// Changes the schema for `documents` in stored form, if their `write` allows that. An attribute that it declares filterable stays
/// so, and its long text is refused. So does the tenant attribute, by which the keys of all other tenants filter.
pub(super) fn unfilter(
    new_schema: &mut NamespaceSchema,
    write: &WriteBatch,
    documents: &[Document],
) {
    if !write.unfilters_long_text {
        return;
    }
    let is_declared_filterable = |name: &str| {
        let declaration = write
            .schema
            .as_ref()
            .and_then(|spec| spec.attributes.get(name));
        declaration.is_some_and(|declaration| declaration.filterable == Some(true))
    };
    let values = documents.iter().flat_map(|document| &document.attributes);
    for (name, _) in values.filter(|(name, value)| is_long(value) && !is_declared_filterable(name))
    {
        if let Some(attribute) = new_schema.attributes.get_mut(&**name)
            && !attribute.tenant
            && let AttributeType::Scalar(ScalarType::String)
            | AttributeType::Array(ScalarType::String) = attribute.kind
        {
            attribute.filterable = false;
        }
    }
}

fn is_long(value: &RawValue) -> bool {
    let is_long_text = |value: &RawValue| matches!(value, RawValue::String(text) if text.len() > limits::FILTERABLE_VALUE_BYTES_MAX);
    match value {
        RawValue::Array(elements) => elements.iter().any(is_long_text),
        value => is_long_text(value),
    }
}
