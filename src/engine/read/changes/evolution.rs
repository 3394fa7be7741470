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
            schema.get(name).is_some_and(|own| own.id == attribute.id)
        };
        let (mut old, mut new) = (self.old.attributes.iter(), self.new.attributes.iter());
        !self.moved_attributes.is_empty()
            || old.any(|(name, one)| !is_in(&self.new, name, one))
            || new
                .any(|(name, one)| one.id.0 < self.old.next_attr_id && !is_in(&self.old, name, one))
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
    for (name, later) in &new.attributes {
        let attribute = match old.get(name) {
            Some(earlier) if has_values_of(earlier.kind, later.kind) => AttributeSchema {
                id: earlier.id,
                kind: later.kind,
                filterable: earlier.filterable || later.filterable,
                regex: earlier.regex || later.regex,
                glob: earlier.glob || later.glob,
                fuzzy: earlier.fuzzy || later.fuzzy,
                full_text: earlier.full_text.or(later.full_text),
                optional: earlier.optional || later.optional,
            },
            // Values of another type are not missing ones, except that a list was never found by a vector search.
            Some(earlier) if earlier.kind.is_vector() || !later.kind.is_vector() => continue,
            _ if later.id.0 >= old.next_attr_id => later.clone(),
            // A restore revived the id, and the earlier rows may still have its column.
            _ => AttributeSchema {
                id: AttrId(old.next_attr_id.max(new.next_attr_id) + later.id.0),
                ..later.clone()
            },
        };
        schema.attributes.insert(name.clone(), attribute);
    }
    schema
}

fn has_values_of(earlier: AttributeType, later: AttributeType) -> bool {
    earlier == later
        || matches!(
            (earlier, later),
            (AttributeType::ArrayUnknown, AttributeType::Array(_))
        )
}
