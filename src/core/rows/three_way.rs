//! Three-way merges of documents and schemas. `None` is a missing document.

use super::fields::{Fields, unembedded_texts};
use crate::error::{Error, Result};
use crate::types::json::terms_name;
use crate::types::multi_vector::encoded_list;
use crate::types::nesting::{Container, is_below};
use crate::types::{AttributeSchema, AttributeType, DocId, NamespaceSchema, Value, limits, system};

/// The effect of a branch's version of a document on the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolution {
    /// The branch did not change it, or both sides agree.
    Unchanged,
    /// Only the branch changed it.
    Apply,
    /// Both changed it, in different ways.
    Conflict,
}

/// Compares the source's (`ours`) and the branch's (`theirs`) version of a document with the one that they shared.
pub fn resolve(
    base: Option<&Fields>,
    ours: Option<&Fields>,
    theirs: Option<&Fields>,
) -> Resolution {
    if theirs == base || theirs == ours {
        Resolution::Unchanged
    } else if ours == base {
        Resolution::Apply
    } else {
        Resolution::Conflict
    }
}

/// Adds to `ours` the attributes that the branch added, and the options that only the branch changed. No attribute is dropped.
///
/// Errors: `InvalidRequest` naming the attribute if the two disagree about a type or an embedding.
pub fn merge_schemas(
    base: &NamespaceSchema,
    ours: &NamespaceSchema,
    theirs: &NamespaceSchema,
) -> Result<NamespaceSchema> {
    check_embeddings(ours, theirs)?;
    let mut merged_schema = ours.clone();
    merged_schema.id_kind =
        merge_setting("the type of ids", ours.id_kind, theirs.id_kind, |kind| {
            kind.name()
        })?;
    merged_schema.metric = merge_setting(
        "the distance metric",
        ours.metric,
        theirs.metric,
        |metric| metric.name(),
    )?;
    for (name, attribute) in &theirs.attributes {
        match (base.get(name), ours.get(name)) {
            (Some(_), None) => {}
            // A hidden vector is added with its list.
            (None, None) if encoded_list(name).is_some() => {}
            (_, Some(our_attribute)) if our_attribute.multi_vector != attribute.multi_vector => {
                let describe = |attribute: &AttributeSchema| match attribute.multi_vector {
                    Some(shape) if shape.is_indexed => format!("{shape} with an index"),
                    _ => attribute.type_name(),
                };
                return Err(mismatch(
                    &format!("attribute `{name}`"),
                    describe(our_attribute),
                    describe(attribute),
                ));
            }
            (_, Some(our_attribute)) if our_attribute.metric != attribute.metric => {
                let [ours, theirs] = [ours, theirs].map(|schema| {
                    schema
                        .metric_by_name(name)
                        .map_or("none", |metric| metric.name())
                });
                return Err(mismatch(
                    &format!("the distance metric of `{name}`"),
                    ours,
                    theirs,
                ));
            }
            (None, None)
                if theirs.nesting.is_terms(name)
                    && theirs
                        .nesting
                        .source_list(name)
                        .is_some_and(|json| ours.get(json).is_some()) =>
            {
                return Err(mismatch(
                    &format!(
                        "attribute `{}`",
                        theirs.nesting.source_list(name).unwrap_or(name)
                    ),
                    "not filterable",
                    "filterable JSON",
                ));
            }
            (None, None) => {
                add_attribute(&mut merged_schema, name, attribute, ours.id_kind.is_some())?
            }
            (shared, Some(our_attribute)) => {
                let kind = common_type(our_attribute.kind, attribute.kind).ok_or_else(|| {
                    mismatch(
                        &format!("attribute `{name}`"),
                        our_attribute.kind,
                        attribute.kind,
                    )
                })?;
                let is_untouched = shared.is_some_and(|shared| {
                    AttributeSchema {
                        id: our_attribute.id,
                        kind: our_attribute.kind,
                        optional: our_attribute.optional,
                        ..shared.clone()
                    } == *our_attribute
                });
                let becomes_objects = is_list(theirs, name) && !is_list(ours, name);
                let options = if is_untouched || becomes_objects {
                    attribute
                } else {
                    our_attribute
                };
                merged_schema.attributes.insert(
                    name.clone(),
                    AttributeSchema {
                        id: our_attribute.id,
                        kind,
                        optional: our_attribute.optional,
                        embedding: our_attribute.embedding.clone(),
                        ..options.clone()
                    },
                );
            }
        }
    }
    merged_schema.metric = merged_schema
        .metric
        .filter(|_| merged_schema.needs_metric());
    for (name, text) in theirs
        .annotations
        .iter()
        .filter(|(name, _)| ours.annotations.get(*name) == base.annotations.get(*name))
    {
        merged_schema.annotations.insert(name.clone(), text.clone());
    }
    keep_one_tenant(&mut merged_schema, ours);
    merge_containers(&mut merged_schema, base, ours, theirs)?;
    check_lists(&merged_schema, ours, theirs)?;
    Ok(merged_schema)
}

/// Leaves at most one tenant attribute, which is filterable. If each side has declared another, the source's stays.
fn keep_one_tenant(merged_schema: &mut NamespaceSchema, ours: &NamespaceSchema) {
    let attributes = merged_schema.attributes.values();
    let kept_id = attributes
        .filter(|attribute| attribute.tenant && attribute.filterable)
        .map(|attribute| attribute.id)
        .min_by_key(|id| Some(*id) != ours.tenant());
    for attribute in merged_schema.attributes.values_mut() {
        attribute.tenant = Some(attribute.id) == kept_id;
    }
}

/// Checks that both sides fill the same vectors in the same way. A merge copies vectors, and calls no model.
fn check_embeddings(ours: &NamespaceSchema, theirs: &NamespaceSchema) -> Result<()> {
    for (name, _) in ours.embeddings().chain(theirs.embeddings()) {
        let [our_embedding, their_embedding] =
            [ours, theirs].map(|schema| schema.get(name)?.embedding.as_ref());
        if our_embedding
            .iter()
            .chain(&their_embedding)
            .any(|embedding| embedding.backfill.is_some())
        {
            return Err(Error::invalid(format!(
                "cannot merge: attribute `{name}` has a backfill that is not complete: wait for it on both sides"
            )));
        }
        if !our_embedding
            .zip(their_embedding)
            .is_some_and(|(ours, theirs)| ours.is_equivalent(theirs))
        {
            let [ours, theirs] =
                [our_embedding, their_embedding].map(|embedding| match embedding {
                    Some(embedding) => format!(
                        "the embedding of `{}` by `{}` ({})",
                        embedding.source, embedding.model, embedding.fingerprint
                    ),
                    None => "no embedding".to_owned(),
                });
            return Err(mismatch(&format!("attribute `{name}`"), ours, theirs));
        }
    }
    Ok(())
}

/// Adds the containers that are new in the branch, or that hold an attribute which the merge adds.
fn merge_containers(
    merged_schema: &mut NamespaceSchema,
    base: &NamespaceSchema,
    ours: &NamespaceSchema,
    theirs: &NamespaceSchema,
) -> Result<()> {
    let added_names: Vec<&String> = theirs
        .attributes
        .keys()
        .filter(|name| ours.get(name).is_none() && merged_schema.get(name).is_some())
        .collect();
    for (path, container) in &theirs.nesting.0 {
        let holds_added = added_names
            .iter()
            .any(|name| *name == path || is_below(name, path));
        if base.nesting.get(path) == Some(*container) && !holds_added {
            continue;
        }
        // A list that was always empty can become one of objects, and so can one that was declared for them.
        let can_become_list = |existing: &AttributeSchema| {
            let was_shared = base
                .get(path)
                .is_some_and(|shared| shared.kind == existing.kind);
            *container == Container::List
                && (existing.kind == AttributeType::ArrayUnknown || was_shared)
        };
        let is_compatible = match ours.nesting.get(path) {
            Some(existing) => existing == *container,
            None => ours.get(path).is_none_or(can_become_list),
        };
        if !is_compatible {
            return Err(mismatch(
                &format!("attribute `{path}`"),
                "another type",
                "an object or a list of objects",
            ));
        }
        merged_schema.nesting.0.insert(path.clone(), *container);
    }
    if merged_schema.nesting.0.len() > limits::ATTRIBUTES_MAX {
        return Err(Error::invalid(format!(
            "cannot merge: expected at most {} objects and lists of objects, found {}: drop some first",
            limits::ATTRIBUTES_MAX,
            merged_schema.nesting.0.len()
        )));
    }
    Ok(())
}

/// Checks that no side has plain values where the other has a list of objects: they would be read as parts of it.
fn check_lists(
    merged_schema: &NamespaceSchema,
    ours: &NamespaceSchema,
    theirs: &NamespaceSchema,
) -> Result<()> {
    let role = |schema: &NamespaceSchema, name: &str| match schema.nesting.source_list(name) {
        Some(list) => format!("part of the list of objects `{list}`"),
        None if schema.nesting.is_json(name) && schema.get(&terms_name(name)).is_some() => {
            "filterable JSON".to_owned()
        }
        None if schema.nesting.is_json(name) => "JSON".to_owned(),
        None if is_list(schema, name) => "a list of objects".to_owned(),
        None => "a plain attribute".to_owned(),
    };
    for name in merged_schema.attributes.keys() {
        let has_values = |schema: &NamespaceSchema| {
            schema
                .get(name)
                .is_some_and(|attribute| attribute.kind != AttributeType::ArrayUnknown)
        };
        let changes_list =
            merged_schema.nesting.source_list(name) != ours.nesting.source_list(name);
        let subject = || format!("attribute `{name}`");
        if has_values(ours) && changes_list {
            return Err(mismatch(
                &subject(),
                role(ours, name),
                role(merged_schema, name),
            ));
        }
        if has_values(theirs) && role(merged_schema, name) != role(theirs, name) {
            return Err(mismatch(
                &subject(),
                role(merged_schema, name),
                role(theirs, name),
            ));
        }
    }
    Ok(())
}

fn is_list(schema: &NamespaceSchema, name: &str) -> bool {
    schema.nesting.get(name) == Some(Container::List)
}

/// Checks a document of the branch, whose schema is `theirs`, as a write that replaces the source's version would be.
///
/// Errors: `InvalidRequest` naming the document and the attribute.
pub fn check_document(
    merged_schema: &NamespaceSchema,
    theirs: &NamespaceSchema,
    id: &DocId,
    fields: &Fields,
    ours: Option<&Fields>,
) -> Result<()> {
    if let Some((source, target)) = unembedded_texts(merged_schema, fields).next() {
        return Err(Error::invalid(format!(
            "cannot merge: document `{id}`: attribute `{target}`: expected the vector of `{source}`, found nothing: write the \
             text again in the branch"
        )));
    }
    for (name, attribute) in &merged_schema.attributes {
        let value = fields.get(name.as_str());
        let is_stricter = attribute.filterable
            && theirs
                .get(name)
                .is_some_and(|their_attribute| !their_attribute.filterable);
        let problem = match value {
            None if attribute.is_required() => format!(
                "expected {}, found nothing: give the document its vector in the branch",
                attribute.kind
            ),
            Some(value)
                if is_stricter && longest_text(value) > limits::FILTERABLE_VALUE_BYTES_MAX =>
            {
                format!(
                    "a filterable value has at most {} bytes, found {}: set \"filterable\": false in the namespace",
                    limits::FILTERABLE_VALUE_BYTES_MAX,
                    longest_text(value)
                )
            }
            _ => continue,
        };
        // A patch may leave what is older than the rule.
        if ours.is_none_or(|ours| ours.get(name.as_str()) != value) {
            return Err(Error::invalid(format!(
                "cannot merge: document `{id}`: attribute `{name}`: {problem}"
            )));
        }
    }
    Ok(())
}

fn longest_text(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(longest_text).max().unwrap_or(0),
        _ => 0,
    }
}

fn add_attribute(
    merged_schema: &mut NamespaceSchema,
    name: &str,
    attribute: &AttributeSchema,
    has_documents: bool,
) -> Result<()> {
    if let Some(name) = [system::EXPIRES_AT, system::DELETED_AT]
        .into_iter()
        .find(|system| *system == name)
    {
        merged_schema.ensure_system_attribute(name);
        return Ok(());
    }
    if merged_schema.nesting.get(name) == Some(Container::Object) {
        return Err(mismatch(
            &format!("attribute `{name}`"),
            "an object",
            attribute.kind,
        ));
    }
    if attribute.is_required() && has_documents {
        return Err(mismatch(
            &format!("attribute `{name}`"),
            "missing",
            attribute.kind,
        ));
    }
    if let Some(shape) = attribute.multi_vector {
        merged_schema.add_multi_vector(name, shape)?;
        merged_schema.set_own_metric(name, attribute.metric);
        return Ok(());
    }
    let id = merged_schema.add(name, attribute.kind, attribute.filterable)?;
    merged_schema.attributes.insert(
        name.to_owned(),
        AttributeSchema {
            id,
            ..attribute.clone()
        },
    );
    Ok(())
}

fn common_type(ours: AttributeType, theirs: AttributeType) -> Option<AttributeType> {
    match (ours, theirs) {
        (AttributeType::ArrayUnknown, known @ AttributeType::Array(_))
        | (known @ AttributeType::Array(_), AttributeType::ArrayUnknown) => Some(known),
        _ => (ours == theirs).then_some(ours),
    }
}

fn merge_setting<T: Copy + PartialEq>(
    subject: &str,
    ours: Option<T>,
    theirs: Option<T>,
    name: impl Fn(T) -> &'static str,
) -> Result<Option<T>> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) if ours != theirs => {
            Err(mismatch(subject, name(ours), name(theirs)))
        }
        _ => Ok(ours.or(theirs)),
    }
}

fn mismatch(subject: &str, ours: impl std::fmt::Display, theirs: impl std::fmt::Display) -> Error {
    Error::invalid(format!(
        "cannot merge: {subject} is {ours} in the namespace and {theirs} in the branch; make the schemas agree first"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::fields::parse_version as version;
    use crate::types::{IdKind, ScalarType};

    #[test]
    fn three_way_merge_conflicts_only_if_both_sides_changed_differently() {
        for (base, ours, theirs, expected) in [
            ("a1", "a2", "a1", Resolution::Unchanged),
            ("a1", "a2", "a2", Resolution::Unchanged),
            ("a1", "-", "-", Resolution::Unchanged),
            ("a1", "a1", "a2", Resolution::Apply),
            ("a1", "a1", "-", Resolution::Apply),
            ("-", "-", "a1", Resolution::Apply),
            ("a1", "a2", "a3", Resolution::Conflict),
            ("a1", "-", "a2", Resolution::Conflict),
            ("a1", "a2", "-", Resolution::Conflict),
            ("-", "a1", "a2", Resolution::Conflict),
        ] {
            let [base, ours, theirs] = [base, ours, theirs].map(version);
            assert_eq!(
                resolve(base.as_ref(), ours.as_ref(), theirs.as_ref()),
                expected,
                "{base:?} {ours:?} {theirs:?}"
            );
        }
    }

    #[test]
    fn schema_merge_matches_attributes_by_name_and_refuses_conflicting_types() {
        let (text, number) = (
            AttributeType::Scalar(ScalarType::String),
            AttributeType::Scalar(ScalarType::Int),
        );
        let with = |schema: &NamespaceSchema, name, kind| {
            let mut schema = schema.clone();
            schema.add(name, kind, true).expect("room");
            schema
        };
        let empty = NamespaceSchema {
            id_kind: Some(IdKind::Uint),
            ..NamespaceSchema::default()
        };
        let base = with(&with(&empty, "title", text), "gone", text);
        let (mut ours, mut theirs) = (with(&base, "year", number), with(&base, "genre", text));
        ours.attributes.remove("gone");
        theirs.attributes.get_mut("title").expect("shared").regex = true;
        let merged_schema = merge_schemas(&base, &ours, &theirs).expect("no conflict");
        let ids: Vec<_> = merged_schema
            .attributes
            .iter()
            .map(|(name, one)| (name.as_str(), one.id.0, one.regex))
            .collect();
        assert_eq!(
            ids,
            [("genre", 3, false), ("title", 0, true), ("year", 2, false)]
        );
        let error = merge_schemas(&base, &ours, &with(&base, "year", text)).expect_err("two types");
        assert!(
            error
                .message()
                .contains("`year` is int in the namespace and string in the branch"),
            "{error}"
        );
    }
}
