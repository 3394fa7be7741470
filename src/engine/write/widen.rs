//! Finds the `int` attributes that a document needs as `float`. Pure.

use super::bind::Validator;
use super::numbers::fractional_paths;
use crate::rows::cast::widened;
use crate::rows::raw;
use crate::types::document::{AttributeSpec, Document, SchemaSpec};
use crate::types::write::WriteBatch;
use crate::types::{NamespaceSchema, Timestamp};

/// The schema change that admits the fractions of a document of `write`; empty if the document is invalid even then.
pub(crate) fn required_change(
    schema: &NamespaceSchema,
    write: &WriteBatch,
    document: &Document,
    is_patch: bool,
    now: Timestamp,
) -> SchemaSpec {
    let mut spec = SchemaSpec::default();
    for path in fractional_paths(document) {
        if let Some(kind) = schema
            .get(&path)
            .and_then(|attribute| widened(attribute.kind))
        {
            spec.attributes.insert(path, AttributeSpec::plain(kind));
        }
    }
    if spec.attributes.is_empty() {
        return spec;
    }
    // The document has no vectors for its texts yet.
    let wider_schema = apply_change(schema, &spec).without_embeddings();
    let plain_write = write
        .declares_embedding()
        .then(|| options_without_embed(write));
    let write = plain_write.as_ref().unwrap_or(write);
    let validation = Validator::new(&wider_schema, write, now).and_then(|mut validator| {
        let id = raw::lenient_id(schema.id_kind, &document.id)?;
        validator.validate(&id, document.attributes.clone(), is_patch)
    });
    validation.map_or_else(|_| SchemaSpec::default(), |_| spec)
}

/// The parts of a write that a [`Validator`] reads, without its embeddings.
fn options_without_embed(write: &WriteBatch) -> WriteBatch {
    let mut schema = write.schema.clone();
    for attribute in schema
        .iter_mut()
        .flat_map(|spec| spec.attributes.values_mut())
    {
        attribute.embed = None;
    }
    WriteBatch {
        schema,
        ttl_seconds: write.ttl_seconds,
        distance_metric: write.distance_metric,
        default_metric: write.default_metric,
        indexes_new_text: write.indexes_new_text,
        unfilters_long_text: write.unfilters_long_text,
        ..WriteBatch::default()
    }
}

/// The types after a change from [`required_change`]. Good for validating only: the real change also renumbers the attributes.
pub(crate) fn apply_change(schema: &NamespaceSchema, spec: &SchemaSpec) -> NamespaceSchema {
    let mut wider_schema = schema.clone();
    for (name, attribute) in &mut wider_schema.attributes {
        if let Some(declaration) = spec.attributes.get(name) {
            attribute.kind = declaration.kind;
        }
    }
    wider_schema
}
