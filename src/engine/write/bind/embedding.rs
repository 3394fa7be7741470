//! The rules that keep a text and its vector together: for declarations of `embed`, and for the documents under them.

use std::collections::BTreeMap;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::document::{RawAttributes, RawValue, SchemaSpec};
use crate::types::embedding::{
    Backfill, EmbedChange, EmbedSpec, Embedding, EmbeddingUpdate, is_blank,
};
use crate::types::write::WriteBatch;
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType, VectorElement, limits};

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
            Some(EmbedChange::Update(target, update)) => {
                apply_update(new_schema, target, update)
                    .map_err(|error| error.within(&format!("attribute `{target}`")))?;
            }
            Some(change @ (EmbedChange::Declare(spec) | EmbedChange::Add(spec))) => {
                let result = match (new_schema.embedding_of(source), change) {
                    _ if is_declared(new_schema, source, spec) => Ok(()),
                    (Some((target, embedding)), EmbedChange::Declare(_)) => {
                        Err(Error::invalid(format!(
                            "it cannot change: expected model `{}`, attribute `{target}` and {} dimensions: to switch, add the other model \
                         with `PUT /v1/namespaces/{{ns}}/embeddings/{{attribute}}`",
                            embedding.model,
                            new_schema.dims_of(target).unwrap_or(0)
                        )))
                    }
                    _ => add(current_schema, new_schema, source, spec),
                };
                result.map_err(|error| error.within(&format!("attribute `{source}`: `embed`")))?;
            }
        }
    }
    Ok(())
}

/// Whether a declaration repeats any embedding of its text. Clients send theirs with each write, before a switch and after it.
pub(crate) fn is_declared(schema: &NamespaceSchema, source: &str, spec: &EmbedSpec) -> bool {
    schema.embeddings_of(source).any(|(target, embedding)| {
        spec.model == embedding.model
            && spec.attribute.as_deref().is_none_or(|name| name == target)
            && spec
                .dims
                .is_none_or(|dims| Some(dims) == schema.dims_of(target))
    })
}

fn apply_update(
    schema: &mut NamespaceSchema,
    target: &str,
    update: &EmbeddingUpdate,
) -> Result<()> {
    let embedding = schema
        .get(target)
        .and_then(|attribute| attribute.embedding.clone());
    let mut embedding = embedding.ok_or_else(|| Error::invalid("no model fills it"))?;
    match update {
        EmbeddingUpdate::SetBackfill(Backfill::Running) => {
            embedding.backfill = Some(Backfill::Running)
        }
        EmbeddingUpdate::SetBackfill(state) => {
            embedding.backfill = embedding.backfill.and(Some(state.clone()))
        }
        EmbeddingUpdate::MakePrimary if embedding.is_secondary && embedding.backfill.is_some() => {
            return Err(Error::invalid(
                "its backfill is not complete, so queries would miss documents: wait for it, or resume it",
            ));
        }
        EmbeddingUpdate::MakePrimary => {
            let others = schema
                .attributes
                .values_mut()
                .filter_map(|attribute| attribute.embedding.as_mut());
            others
                .filter(|other| other.source == embedding.source)
                .for_each(|other| other.is_secondary = true);
            embedding.is_secondary = false;
        }
        EmbeddingUpdate::Remove
            if !embedding.is_secondary && schema.embeddings_of(&embedding.source).count() > 1 =>
        {
            return Err(Error::invalid(format!(
                "queries on `{}` use it: first make another of its embeddings primary",
                embedding.source
            )));
        }
        EmbeddingUpdate::Remove => {}
    }
    if let Some(attribute) = schema.attributes.get_mut(target) {
        attribute.embedding = (*update != EmbeddingUpdate::Remove).then_some(embedding);
    }
    Ok(())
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
    let is_secondary = new_schema.embedding_of(source).is_some();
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
        is_secondary,
        backfill: None,
    });
    Ok(())
}

/// Gives a backfill to each new embedding whose texts may be stored already.
pub(crate) fn start_backfills(
    current_schema: &NamespaceSchema,
    new_schema: &mut NamespaceSchema,
    has_documents: impl Fn() -> bool,
) {
    let is_new = |id: AttrId| current_schema.by_id(id).is_none();
    let has_old_source = |embedding: &Embedding| {
        new_schema
            .get(&embedding.source)
            .is_some_and(|source| !is_new(source.id))
    };
    let targets: Vec<String> = (new_schema.attributes.iter())
        .filter(|(_, attribute)| {
            attribute.embedding.as_ref().is_some_and(has_old_source) && is_new(attribute.id)
        })
        .filter(|_| has_documents())
        .map(|(name, _)| name.clone())
        .collect();
    for (name, attribute) in &mut new_schema.attributes {
        if let Some(embedding) = attribute
            .embedding
            .as_mut()
            .filter(|_| targets.contains(name))
        {
            embedding.backfill = Some(Backfill::Running);
        }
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
    let is_prepared = |(target, embedding): (&str, &Embedding)| {
        write
            .embeddings
            .get(target)
            .is_some_and(|prepared| prepared.is_equivalent(embedding))
    };
    let has_same_count = new_schema.embeddings().count() == write.embeddings.len();
    if (has_same_count && new_schema.embeddings().all(is_prepared)) || !write.has_values() {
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
