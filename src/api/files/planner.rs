//! The schema of a load, piece by piece: later ones may bring new attributes, or texts too long to filter by.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::VECTOR_ATTRIBUTE;
use super::plan::{Plan, plan};
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::{AttributeType, NamespaceSchema, ScalarType, limits};

const TEXT: AttributeType = AttributeType::Scalar(ScalarType::String);
const TEXTS: AttributeType = AttributeType::Array(ScalarType::String);

/// The attributes that a load has met.
#[derive(Debug)]
pub(crate) struct Planner {
    declared_schema: SchemaSpec,
    has_id_kind: bool,
    /// The attributes of the namespace, and those that earlier pieces had values of. Only the names count.
    known_types: BTreeMap<String, AttributeType>,
    /// The filterable text attributes that a long value may make unfilterable.
    filterable_texts: BTreeMap<String, AttributeType>,
    has_had_documents: bool,
}

/// The attributes of a piece that may need a declaration.
struct Novelties {
    /// The attributes that get their first value, with their type if that is text.
    new_types: BTreeMap<Arc<str>, Option<AttributeType>>,
    /// The attributes with a text too long to filter by.
    long_texts: BTreeSet<Arc<str>>,
}

impl Planner {
    /// With `may_change_existing`, long texts make the namespace's own attributes unfilterable too.
    pub(crate) fn new(
        schema: &NamespaceSchema,
        declared_schema: &SchemaSpec,
        may_change_existing: bool,
    ) -> Self {
        let attributes = || schema.attributes.iter();
        let filterable_texts = attributes().filter(|(name, attribute)| {
            may_change_existing
                && attribute.filterable
                && [TEXT, TEXTS].contains(&attribute.kind)
                && !declared_schema.attributes.contains_key(*name)
        });
        Self {
            declared_schema: declared_schema.clone(),
            has_id_kind: schema.id_kind.is_some(),
            known_types: attributes()
                .map(|(name, attribute)| (name.clone(), attribute.kind))
                .collect(),
            filterable_texts: filterable_texts
                .map(|(name, attribute)| (name.clone(), attribute.kind))
                .collect(),
            has_had_documents: false,
        }
    }

    /// Returns the declarations that a piece needs beyond those of earlier ones. `file_schema` gives the types of the file's columns.
    pub(crate) fn next(
        &mut self,
        documents: &[Document],
        file_schema: impl FnOnce() -> SchemaSpec,
    ) -> Plan {
        let Novelties {
            new_types,
            long_texts,
        } = self.look_at(documents);
        let mut next_plan = Plan::default();
        if !self.has_had_documents || !new_types.is_empty() {
            let file_schema = file_schema();
            let file_id_kind = file_schema.id_kind.filter(|_| !self.has_id_kind);
            next_plan = plan(
                documents,
                &self.known_types,
                file_schema,
                &self.declared_schema,
            );
            next_plan.schema.id_kind = next_plan.schema.id_kind.or(file_id_kind);
        }
        if self.has_had_documents {
            // The first piece has declared the rest. Earlier rows lack a later attribute, so it is no vector.
            let mut attributes = next_plan.schema.attributes;
            attributes.retain(|name, spec| {
                new_types.contains_key(name.as_str())
                    && !spec.kind.is_vector()
                    && !self.declared_schema.attributes.contains_key(name)
            });
            next_plan.notes.retain(|note| {
                attributes
                    .keys()
                    .any(|name| note.starts_with(&format!("`{name}`")))
            });
            (next_plan.schema, next_plan.has_vectors) = (SchemaSpec::default(), false);
            next_plan.schema.attributes = attributes;
        }
        self.has_had_documents |= !documents.is_empty();
        for (name, text_type) in new_types {
            let spec = next_plan.schema.attributes.get(&*name);
            let is_filterable_text = spec.is_none_or(|spec| {
                [TEXT, TEXTS].contains(&spec.kind) && spec.filterable != Some(false)
            }) && !self.declared_schema.attributes.contains_key(&*name)
                && &*name != VECTOR_ATTRIBUTE;
            self.filterable_texts.extend(
                text_type
                    .filter(|_| is_filterable_text)
                    .map(|kind| (name.to_string(), kind)),
            );
            self.known_types.insert(name.to_string(), TEXT);
        }
        for name in long_texts {
            if let Some((name, kind)) = self.filterable_texts.remove_entry(&*name) {
                next_plan.notes.push(format!(
                    "`{name}` is not filterable, since it has a text of more than {} bytes",
                    limits::FILTERABLE_VALUE_BYTES_MAX
                ));
                let spec = next_plan
                    .schema
                    .attributes
                    .entry(name)
                    .or_insert_with(|| AttributeSpec::plain(kind));
                spec.filterable = Some(false);
            }
        }
        next_plan
    }

    fn look_at(&self, documents: &[Document]) -> Novelties {
        let (mut new_types, mut long_texts) = (BTreeMap::new(), BTreeSet::new());
        // Most documents have the names of the one before, which saves the lookups.
        let mut seen_names: Vec<Option<&Arc<str>>> = Vec::new();
        for document in documents {
            seen_names.resize(seen_names.len().max(document.attributes.len()), None);
            for ((name, value), seen_name) in document.attributes.iter().zip(&mut seen_names) {
                let (texts, text_type) = match value {
                    RawValue::Null => continue,
                    RawValue::Array(items) if items.is_empty() => continue,
                    RawValue::Array(items) => (&items[..], TEXTS),
                    other => (std::slice::from_ref(other), TEXT),
                };
                let is_long = |text: &RawValue| matches!(text, RawValue::String(text) if text.len() > limits::FILTERABLE_VALUE_BYTES_MAX);
                if texts.iter().any(is_long) {
                    long_texts.insert(Arc::clone(name));
                }
                if seen_name
                    .replace(name)
                    .is_none_or(|seen_name| !Arc::ptr_eq(seen_name, name))
                    && !self.known_types.contains_key(&**name)
                {
                    let is_text = matches!(texts[0], RawValue::String(_));
                    new_types
                        .entry(Arc::clone(name))
                        .or_insert(is_text.then_some(text_type));
                }
            }
        }
        Novelties {
            new_types,
            long_texts,
        }
    }
}
