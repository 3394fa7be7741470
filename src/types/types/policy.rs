//! Row-level security: the documents and attributes that a reader may see.

use super::filter::Filter;
use super::json::JsonPath;
use super::multi_vector::encoded_list;
use super::nesting::{Container, is_below, path_splits};
use super::{AttributeType, NamespaceSchema, ScalarType};

/// A row security policy. A query under it reads the namespace as if nothing else had been written.
#[derive(Debug, Clone, PartialEq, Hash, Default)]
pub struct RowPolicy {
    /// The condition for a document to be visible. It may name hidden attributes.
    pub filter: Option<Filter>,
    /// The hidden attributes, by name or by a path as in filters. Each also hides the paths below it, and the vectors that embed it.
    pub hidden: Vec<String>,
}

impl RowPolicy {
    /// The schema without the hidden attributes. `origins` pairs vector attributes with the texts that once filled them.
    pub fn restrict(&self, schema: &NamespaceSchema, origins: &[(&str, &str)]) -> NamespaceSchema {
        let hidden_roots: Vec<String> = self
            .hidden
            .iter()
            .flat_map(|path| names_to_hide(path, schema))
            .collect();
        let is_within = |name: &str, root: &str| name == root || is_below(name, root);
        let mut visible_schema = schema.clone();
        let NamespaceSchema {
            attributes,
            nesting,
            ..
        } = &mut visible_schema;
        let is_hidden = |name: &str| hidden_roots.iter().any(|root| is_within(name, root));
        // A text can be guessed from its vector, or from its distance to queries.
        attributes.retain(|name, attribute| {
            let source = (attribute.embedding.as_ref()).map(|embedding| embedding.source.as_str());
            let earlier_sources = (origins.iter())
                .filter(|(vector, _)| vector == name)
                .map(|(_, text)| *text);
            !is_hidden(encoded_list(name).unwrap_or(name))
                && !earlier_sources.chain(source).any(is_hidden)
        });
        nesting
            .0
            .retain(|path, _| attributes.keys().any(|name| is_within(name, path)));
        visible_schema
    }
}

/// The attributes and objects that may hold the values at a path.
///
/// Any text can be the name of an attribute, and a key outlives schemas, so a path cannot be refused in advance. It is read in
/// every way that fits the schema, and each reading is hidden.
fn names_to_hide(path: &str, schema: &NamespaceSchema) -> Vec<String> {
    let nested_name = JsonPath::parse(path).ok().map(|path| path.attribute_name());
    let is_malformed = nested_name.is_none();
    let mut names = Vec::new();
    for reading in [path].into_iter().chain(nested_name.as_deref()) {
        let is_in_schema = schema.get(reading).is_some() || schema.nesting.get(reading).is_some();
        let hides_whole = |(name, steps): &(&str, &str)| match schema.nesting.get(name) {
            // These are stored whole, so one hidden key hides all their keys.
            Some(Container::List | Container::Json) => true,
            _ if is_in_schema => false,
            // A step that does not parse, such as `[*]`, may mean any key of the object.
            Some(Container::Object) => {
                is_malformed && (steps.starts_with('[') || steps.starts_with(".\""))
            }
            None => schema
                .get(name)
                .is_some_and(|attribute| steps.starts_with('[') || may_hold_keys(attribute.kind)),
        };
        let enclosing_names = path_splits(reading).filter(hides_whole);
        names.extend(enclosing_names.map(|(name, _)| name.to_owned()));
        names.push(reading.to_owned());
    }
    names
}

/// Whether a type can hold an object: objects with arbitrary keys are written as texts, or as sparse vectors.
fn may_hold_keys(kind: AttributeType) -> bool {
    kind.is_sparse()
        || matches!(
            kind,
            AttributeType::Scalar(ScalarType::String) | AttributeType::Array(ScalarType::String)
        )
}
