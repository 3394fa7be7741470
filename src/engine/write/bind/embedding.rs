//! The rules that keep a text and its vector together: for declarations of `embed`, and for the documents under them.

use std::collections::BTreeMap;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::document::{RawAttributes, RawValue, SchemaSpec, WriteBatch};
use crate::types::embedding::{EmbedChange, EmbedSpec, Embedding, is_blank};
use crate::types::{AttributeType, NamespaceSchema, ScalarType, VectorElement, limits};

/// Applies the `embed` options of a request, once its attributes are in `new_schema`. Errors: `InvalidRequest`.
pub(super) fn declare(
    current_schema: &NamespaceSchema,
    new_schema: &mut NamespaceSchema,
    spec: &SchemaSpec,
) -> Result<()> {
    for (source, attribute) in &spec.attributes {
        match &attribute.embed {
            None => {}
            Some(EmbedChange::Remove) => {
                for attribute in new_schema.attributes.values_mut() {
                    attribute
                        .embedding
                        .take_if(|embedding| embedding.source == *source);
                }
            }
            Some(EmbedChange::Declare(spec)) => {
                let result = match new_schema.embedding_of(source) {
                    Some(_) => check_unchanged(new_schema, source, spec),
                    None => add(current_schema, new_schema, source, spec),
                };
                result.map_err(|error| error.within(&format!("attribute `{source}`: `embed`")))?;
            }
        }
    }
    Ok(())
}

fn check_unchanged(schema: &NamespaceSchema, source: &str, spec: &EmbedSpec) -> Result<()> {
    let differs = |(target, embedding): &(&str, &Embedding)| {
        spec.model != embedding.model
            || spec
                .attribute
                .as_deref()
                .is_some_and(|name| name != *target)
            || spec
                .dims
                .is_some_and(|dims| Some(dims) != schema.dims_of(target))
    };
    match schema.embedding_of(source).filter(differs) {
        None => Ok(()),
        Some((target, embedding)) => Err(Error::invalid(format!(
            "it cannot change: expected model `{}`, attribute `{target}` and {} dimensions: write the documents to a new namespace",
            embedding.model,
            schema.dims_of(target).unwrap_or(0)
        ))),
    }
}

fn add(
    current_schema: &NamespaceSchema,
    new_schema: &mut NamespaceSchema,
    source: &str,
    spec: &EmbedSpec,
) -> Result<()> {
    let text = AttributeType::Scalar(ScalarType::String);
    if new_schema
        .get(source)
        .is_none_or(|attribute| attribute.kind != text)
    {
        return Err(Error::invalid("expected an attribute of type string"));
    }
    if new_schema.embeddings().count() >= limits::EMBEDDINGS_MAX {
        return Err(Error::invalid(format!(
            "expected at most {} embedded attributes",
            limits::EMBEDDINGS_MAX
        )));
    }
    let identity = spec.identity.as_ref();
    let identity = identity
        .ok_or_else(|| schema_changed_error("the model of a new embedding was not looked up"))?;
    let target = spec
        .attribute
        .clone()
        .unwrap_or_else(|| format!("embed_{source}"));
    let dims = match new_schema.get(&target).map(|attribute| attribute.kind) {
        None => spec.dims.unwrap_or(identity.dims),
        Some(AttributeType::Vector { dims, element })
            if element != VectorElement::I8 && spec.dims.is_none_or(|wanted| wanted == dims) =>
        {
            dims
        }
        Some(kind) => {
            let dims = spec.dims.unwrap_or(identity.dims);
            return Err(Error::invalid(format!(
                "attribute `{target}`: expected [{dims}]f32 or [{dims}]f16, found {kind}"
            )));
        }
    };
    identity
        .check_dims(dims)
        .map_err(|problem| Error::invalid(format!("model `{}`: {problem}", spec.model)))?;
    if new_schema.get(&target).is_none() {
        let element = VectorElement::F32;
        new_schema.add(&target, AttributeType::Vector { dims, element }, false)?;
    }
    let stored_target = current_schema
        .get(&target)
        .filter(|attribute| attribute.kind.is_vector());
    let attribute = new_schema
        .attributes
        .get_mut(&target)
        .expect("added above if it was missing");
    if let Some(other) = &attribute.embedding {
        return Err(Error::invalid(format!(
            "attribute `{target}` holds the embedding of `{}`: name another",
            other.source
        )));
    }
    match stored_target {
        // A document without a text has no vector.
        None => attribute.optional = true,
        // Even if the namespace is empty now, an undo could bring such documents back.
        Some(stored) if stored.optional => {
            return Err(Error::invalid(format!(
                "attribute `{target}` is an optional vector, which documents may lack or have from another text: name a new one in \
                 `attribute`"
            )));
        }
        Some(_) => {}
    }
    attribute.embedding = Some(Embedding {
        source: source.to_owned(),
        model: spec.model.clone(),
        fingerprint: identity.fingerprint.clone(),
    });
    Ok(())
}

/// Checks that no new embedding leaves stored texts without their vectors. Errors: `InvalidRequest`.
pub(crate) fn check_stored_texts(
    current_schema: &NamespaceSchema,
    new_schema: &NamespaceSchema,
    has_documents: impl FnOnce() -> bool,
) -> Result<()> {
    let id_in =
        |schema: &NamespaceSchema, name: &str| schema.get(name).map(|attribute| attribute.id);
    let is_new = |name: &str| id_in(current_schema, name) != id_in(new_schema, name);
    let mut embeddings = new_schema.embeddings();
    match embeddings.find(|(target, embedding)| is_new(target) && !is_new(&embedding.source)) {
        Some((_, embedding)) if has_documents() => Err(Error::invalid(format!(
            "attribute `{}`: `embed`: the namespace has documents, whose texts would lack their vectors: write them to a new \
             namespace that declares `embed`, or name a vector that they all have in `attribute`",
            embedding.source
        ))),
        _ => Ok(()),
    }
}

/// The embeddings of a schema, as a write records them.
pub(crate) fn embeddings_of(schema: &NamespaceSchema) -> BTreeMap<String, Embedding> {
    let embeddings = schema.embeddings();
    embeddings
        .map(|(target, embedding)| (target.to_owned(), embedding.clone()))
        .collect()
}

/// Checks that a write got its vectors under the embeddings that it commits under.
///
/// Errors: `Unavailable` with code `schema_changed`, after which the write must be prepared again.
pub(crate) fn check_prepared(new_schema: &NamespaceSchema, write: &WriteBatch) -> Result<()> {
    let prepared = write
        .embeddings
        .iter()
        .map(|(target, embedding)| (target.as_str(), embedding));
    if new_schema.embeddings().eq(prepared) || !write.has_values() {
        return Ok(());
    }
    Err(schema_changed_error(
        "the embeddings of the namespace changed during the write",
    ))
}

fn schema_changed_error(problem: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::SchemaChanged,
        format!("{problem}: send it again"),
    )
}

/// Finds a value among attributes in stored form.
pub(super) fn value_of<'a>(attributes: &'a RawAttributes, name: &str) -> Option<&'a RawValue> {
    let mut attributes = attributes.iter();
    attributes
        .find(|(other_name, _)| **other_name == *name)
        .map(|(_, value)| value)
}

/// Checks that a document in stored form leaves no text without its vector, or with that of an earlier text.
pub(super) fn check_document(
    target: &str,
    embedding: &Embedding,
    attributes: &RawAttributes,
    is_patch: bool,
) -> Result<()> {
    let source = &embedding.source;
    let is_consistent = match (value_of(attributes, source), value_of(attributes, target)) {
        (Some(RawValue::String(text)), None | Some(RawValue::Null)) if !is_blank(text) => false,
        (Some(_), None) | (None, Some(RawValue::Null)) => !is_patch,
        _ => true,
    };
    if is_consistent {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "attribute `{target}`: expected the vector of `{source}`, found nothing: to remove both, set `{source}` to null"
    )))
}
