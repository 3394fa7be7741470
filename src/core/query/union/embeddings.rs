//! The vectors that a text attribute stands for in a query over several namespaces.
//!
//! A query is bound to one vector attribute and one model. A namespace that embeds the text otherwise would lose its rows unnoticed.

use std::collections::BTreeSet;

use super::{NamedSchema, incomparable, row_queries};
use crate::error::Result;
use crate::query::embed::{self, BoundEmbed, QueryModel};
use crate::query::request::{QueryRequest, Subquery, VectorInput};
use crate::types::NamespaceSchema;
use crate::types::embedding::Embedding;

/// The vector attribute that a name stands for in one schema, and the embedding by which the query's vector is made, if any.
struct Target {
    attribute: String,
    embedding: Option<Embedding>,
}

impl Target {
    fn of_text(text: BoundEmbed) -> Self {
        let embedding = match text.model {
            QueryModel::Schema(embedding) => Some(embedding),
            QueryModel::Named(_) => None,
        };
        Self {
            attribute: text.attribute,
            embedding,
        }
    }

    /// The primary embedding of a text attribute.
    fn of_source(schema: &NamespaceSchema, source: &str) -> Option<Self> {
        let (attribute, embedding) = schema.embedding_of(source)?;
        Some(Self {
            attribute: attribute.to_owned(),
            embedding: Some(embedding.clone()),
        })
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        let mut embeddings = self.embedding.iter().zip(&other.embedding);
        self.attribute == other.attribute && embeddings.all(|(own, other)| own.is_equivalent(other))
    }
}

/// Checks that each name by which a request finds an embedding leads to the same one in all namespaces that have the name.
///
/// Errors: `InvalidRequest`.
pub fn check_embeddings(request: &QueryRequest, all: &[NamedSchema<'_>]) -> Result<()> {
    let mut sources = BTreeSet::<&str>::new();
    let mut texts = BTreeSet::new();
    for (name, vector) in request.subqueries.iter().flat_map(embed::vectors) {
        match vector {
            VectorInput::Values(_) => {}
            VectorInput::Rows(_) => sources.extend([name.as_str()]),
            VectorInput::Text(text) => {
                if texts.insert((name, &text.model)) {
                    let find = |schema: &NamespaceSchema| {
                        text.bind(schema, name).ok().map(Target::of_text)
                    };
                    check_targets(name, all, find)?;
                }
            }
        }
    }
    let refinements = row_queries(request).map(|query| &query.refinement);
    let refinements = refinements.chain([&request.fused.refinement]).flatten();
    sources
        .extend(refinements.filter_map(|options| options.diversity.as_ref()?.attribute.as_deref()));
    for subquery in &request.subqueries {
        if let Subquery::Search(query) = subquery
            && let Some(search) = &query.search
            && search.semantic.is_some_and(|weight| weight > 0.0)
        {
            let is_searched = |source: &&str| {
                let mut fields = search.fields.iter();
                search.fields.is_empty() || fields.any(|field| field.attribute == *source)
            };
            let embeddings = all.iter().flat_map(|(_, schema)| schema.embeddings());
            let embedded_names = embeddings.map(|(_, embedding)| embedding.source.as_str());
            sources.extend(embedded_names.filter(is_searched));
        }
    }
    for source in sources {
        check_targets(source, all, |schema| Target::of_source(schema, source))?;
    }
    Ok(())
}

/// Checks that `find` leads to the same target in each namespace that has the name or the target's attribute.
fn check_targets(
    name: &str,
    all: &[NamedSchema<'_>],
    find: impl Fn(&NamespaceSchema) -> Option<Target>,
) -> Result<()> {
    let mut targets = all
        .iter()
        .filter_map(|(namespace, schema)| Some((namespace, find(schema)?)));
    let Some((first_namespace, first)) = targets.next() else {
        return Ok(());
    };
    for (namespace, schema) in all {
        if schema.get(name).is_none() && schema.get(&first.attribute).is_none() {
            continue;
        }
        let other = find(schema);
        if !other
            .as_ref()
            .is_some_and(|other| other.is_equivalent(&first))
        {
            let difference = format!(
                "attribute `{name}` has different models or vectors, {} and {},",
                describe(Some(&first)),
                describe(other.as_ref())
            );
            return Err(incomparable(&difference, first_namespace, namespace));
        }
    }
    Ok(())
}

fn describe(target: Option<&Target>) -> String {
    let Some(target) = target else {
        return "none".to_owned();
    };
    match &target.embedding {
        Some(embedding) => format!("`{}` by `{}`", target.attribute, embedding.model),
        None => format!("`{}`", target.attribute),
    }
}
