//! The effect of schema changes on a comparison of two states: they alter results without writing documents. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::filter;
use crate::rows::Fields;
use crate::types::filter::Filter;
use crate::types::nesting::Container;
use crate::types::{AttrId, AttributeSchema, AttributeType, NamespaceSchema};

/// The schemas that a reader sees at two states.
#[derive(Debug)]
pub(in crate::read) struct Evolution {
    old: Arc<NamespaceSchema>,
    new: Arc<NamespaceSchema>,
    /// Attributes that responses now place in other objects or lists.
    moved_attributes: BTreeSet<String>,
}

impl Evolution {
    pub(in crate::read) fn new(old: Arc<NamespaceSchema>, new: Arc<NamespaceSchema>) -> Self {
        let shared = old.attributes.keys().filter(|name| new.get(name).is_some());
        let moved_names = shared.filter(|name| !containers(&old, name).eq(containers(&new, name)));
        Self {
            moved_attributes: moved_names.cloned().collect(),
            old,
            new,
        }
    }

    /// Whether a document that nobody wrote may look different: an attribute was dropped, moved, or revived by a restore.
    pub(in crate::read) fn alters_documents(&self) -> bool {
        let is_in = |schema: &NamespaceSchema, name: &str, attribute: &AttributeSchema| {
            schema
                .get(name)
                .is_some_and(|same_name_attribute| same_name_attribute.id == attribute.id)
        };
        let (mut old, mut new) = (self.old.attributes.iter(), self.new.attributes.iter());
        !self.moved_attributes.is_empty()
            || old.any(|(name, old_attribute)| !is_in(&self.new, name, old_attribute))
            || new.any(|(name, new_attribute)| {
                new_attribute.id.0 < self.old.next_attr_id && !is_in(&self.old, name, new_attribute)
            })
    }

    /// Whether two versions of a document look the same to the reader.
    pub(in crate::read) fn is_same_document(&self, old: &Fields, new: &Fields) -> bool {
        let old_fields = old.iter().filter(|(name, _)| self.old.get(name).is_some());
        let new_fields = new.iter().filter(|(name, _)| self.new.get(name).is_some());
        old_fields.eq(new_fields)
            && !new
                .keys()
                .any(|name| self.moved_attributes.contains(&**name))
    }
}

/// The container, if any, at each level of an attribute's path.
fn containers(schema: &NamespaceSchema, name: &str) -> impl Iterator<Item = Option<Container>> {
    let dot_offsets = name.match_indices('.').map(|(offset, _)| offset);
    dot_offsets
        .chain([name.len()])
        .map(move |end| schema.nesting.get(name.get(..end)?))
}

/// Whether a filter selects the same stored rows under both schemas.
pub(in crate::read) fn selects_alike(
    filter: Option<&Filter>,
    old: &NamespaceSchema,
    new: &NamespaceSchema,
) -> bool {
    filter.is_none_or(|filter| {
        old == new || filter::bind(filter, old).ok() == filter::bind(filter, new).ok()
    })
}

/// The schema `old` with the attributes and options that only `new` has. The added attributes have no stored values.
pub(in crate::read) fn complete_schema(
    old: &NamespaceSchema,
    new: &NamespaceSchema,
) -> NamespaceSchema {
    let mut schema = NamespaceSchema {
        metric: old.metric.or(new.metric),
        ..old.clone()
    };
    for (name, new_attribute) in &new.attributes {
        let attribute = match old.get(name) {
            Some(old_attribute) if has_values_of(old_attribute.kind, new_attribute.kind) => {
                AttributeSchema {
                    id: old_attribute.id,
                    kind: new_attribute.kind,
                    filterable: old_attribute.filterable || new_attribute.filterable,
                    regex: old_attribute.regex || new_attribute.regex,
                    glob: old_attribute.glob || new_attribute.glob,
                    fuzzy: old_attribute.fuzzy || new_attribute.fuzzy,
                    tenant: old_attribute.tenant,
                    full_text: old_attribute.full_text.or(new_attribute.full_text),
                    optional: old_attribute.optional || new_attribute.optional,
                    embedding: old_attribute.embedding.clone(),
                    multi_vector: old_attribute.multi_vector,
                    metric: old_attribute.metric,
                    idf: old_attribute.idf,
                }
            }
            // Values of another type are not missing ones, except that a list was never found by a vector search.
            Some(old_attribute)
                if old_attribute.kind.is_vector() || !new_attribute.kind.is_vector() =>
            {
                continue;
            }
            _ if new_attribute.id.0 >= old.next_attr_id => new_attribute.clone(),
            // A restore revived the id, and the earlier rows may still have its column.
            _ => AttributeSchema {
                id: AttrId(old.next_attr_id.max(new.next_attr_id) + new_attribute.id.0),
                ..new_attribute.clone()
            },
        };
        if new.nesting.is_json(name) && old.get(name).is_none() {
            schema.nesting.0.insert(name.clone(), Container::Json);
        }
        schema.attributes.insert(name.clone(), attribute);
    }
    schema
}

fn has_values_of(old_type: AttributeType, new_type: AttributeType) -> bool {
    old_type == new_type
        || matches!(
            (old_type, new_type),
            (AttributeType::ArrayUnknown, AttributeType::Array(_))
        )
}
