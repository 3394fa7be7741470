//! Row-level security: the documents and attributes that a reader may see.

use super::NamespaceSchema;
use super::filter::Filter;
use super::multi_vector::encoded_list;
use super::nesting::is_below;

/// A row security policy. A query under it reads the namespace as if nothing else had been written.
#[derive(Debug, Clone, PartialEq, Hash, Default)]
pub struct RowPolicy {
    /// The condition for a document to be visible. It may name hidden attributes.
    pub filter: Option<Filter>,
    /// The hidden attributes. Each also hides the paths below it, and the vectors that embed it.
    pub hidden: Vec<String>,
}

impl RowPolicy {
    /// The schema without the hidden attributes.
    pub fn restrict(&self, schema: &NamespaceSchema) -> NamespaceSchema {
        // A list of objects is stored as whole elements, so one hidden key hides all of it.
        let hidden_roots: Vec<&str> = self
            .hidden
            .iter()
            .map(|name| schema.nesting.source_list(name).unwrap_or(name))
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
            let mut sources = attribute.embedding.iter();
            !is_hidden(encoded_list(name).unwrap_or(name))
                && !sources.any(|embedding| is_hidden(&embedding.source))
        });
        nesting
            .0
            .retain(|path, _| attributes.keys().any(|name| is_within(name, path)));
        visible_schema
    }
}
