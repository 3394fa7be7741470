//! The embeddings of a namespace: their progress, a second model for a text, and the comparison before a switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Engine;
use crate::background::backfill::texts::{first_unembedded, unembedded_filter};
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::State;
use crate::maintain::backfill_errors::{FAILED_TEXTS, redact};
use crate::models::InputLimits;
use crate::namespace::{Namespace, View};
use crate::query::comparison::{ComparedQuery, EmbeddingComparison, QueryComparison};
use crate::query::request::{Embed, Query, QueryRequest, RankBy, Subquery};
use crate::types::document::{AttributeSpec, SchemaSpec};
use crate::types::embedding::{Backfill, EmbedChange, EmbedSpec, Embedding, EmbeddingUpdate};
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, NamespaceName, NamespaceSchema, ScalarType};
use crate::{maintain, read};

/// Maximum queries of a comparison, and rows of each.
const COMPARED_QUERIES_MAX: usize = 200;
const COMPARED_ROWS_MAX: usize = 100;

/// An embedding, with the progress of its backfill.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EmbeddingStatus {
    /// The vector attribute that it fills.
    pub attribute: String,
    /// The dimensions of that attribute.
    pub dims: u32,
    /// The text, the model and the state.
    pub embedding: Embedding,
    /// The documents whose texts have no vector yet, hidden ones included. Blank texts count until the backfill is complete.
    pub remaining_rows: u64,
    /// The last error of a running backfill that has not got past it yet.
    pub last_error: Option<String>,
}

/// Finds the embedding that fills an attribute. Errors: `NotFound`.
fn find_embedding<'a>(schema: &'a NamespaceSchema, target: &str) -> Result<&'a Embedding> {
    let embedding = schema
        .get(target)
        .and_then(|attribute| attribute.embedding.as_ref());
    embedding.ok_or_else(|| {
        let names: Vec<String> = schema
            .embeddings()
            .map(|(name, _)| format!("`{name}`"))
            .collect();
        let advice = match names.is_empty() {
            true => "the namespace has no embedding".to_owned(),
            false => format!("expected {}", names.join(" or ")),
        };
        let target: String = target.chars().take(200).collect();
        Error::new(
            ErrorKind::NotFound,
            Code::EmbeddingNotFound,
            format!("no model fills attribute `{target}`: {advice}"),
        )
    })
}

fn change_batch(source: &str, change: EmbedChange) -> WriteBatch {
    let text = AttributeSpec {
        embed: Some(change),
        ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::String))
    };
    let spec = SchemaSpec {
        attributes: BTreeMap::from([(source.to_owned(), text)]),
        ..SchemaSpec::default()
    };
    WriteBatch::default().with_schema(spec)
}

/// The write that changes the embedding of `target`. Errors: `NotFound`.
fn update_batch(
    schema: &NamespaceSchema,
    target: &str,
    update: EmbeddingUpdate,
) -> Result<WriteBatch> {
    let source = &find_embedding(schema, target)?.source;
    Ok(change_batch(
        source,
        EmbedChange::Update(target.to_owned(), update),
    ))
}

/// Redacts the error of a status, and names a document if texts have caused it. The id is looked up now, so it leaves with its document.
#[boxed]
async fn explain_error(
    namespace: &Arc<Namespace>,
    view: &Arc<View>,
    status: &mut EmbeddingStatus,
) -> Result<()> {
    let message = match (&mut status.embedding.backfill, &mut status.last_error) {
        (Some(Backfill::Failed(message)), _) | (_, Some(message)) => message,
        _ => return Ok(()),
    };
    *message = redact(message);
    let attributes = (&*status.embedding.source, &*status.attribute);
    if message.starts_with(FAILED_TEXTS)
        && let Some(id) = first_unembedded(namespace, view, attributes).await?
    {
        *message = format!("{message}; the first without a vector is document `{id}`");
    }
    Ok(())
}

/// The embeddings of namespaces.
#[derive(Debug, Clone)]
pub struct Embeddings {
    pub(super) engine: Engine,
}

impl Embeddings {
    /// The lengths at which a model cuts documents. Errors: `InvalidRequest` for an unknown model; those of loading it. Cancel safe.
    #[boxed]
    pub async fn input_limits(&self, model: &str) -> Result<InputLimits> {
        self.engine
            .shared
            .models
            .embedder(model)?
            .0
            .input_limits()
            .await
    }

    /// Lists the embeddings by attribute. Reads the ids of the documents that a backfill has left.
    ///
    /// Errors: `NotFound`, `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn list(&self, name: &NamespaceName) -> Result<Vec<EmbeddingStatus>> {
        let attempt = || async {
            let namespace = self.engine.catalog.require(name).await?;
            let statuses = async {
                let (view, mut statuses) = (namespace.live_view().await?, Vec::new());
                for (attribute, embedding) in view.schema.embeddings() {
                    let filter = unembedded_filter(&view.schema, attribute);
                    let remaining_rows = match filter.filter(|_| embedding.backfill.is_some()) {
                        Some(filter) => {
                            read::count_matching(&namespace, &view, &filter, maintain::on_read)
                                .await?
                        }
                        None => 0,
                    };
                    let mut status = EmbeddingStatus {
                        attribute: attribute.to_owned(),
                        dims: view.schema.dims_of(attribute).unwrap_or(0),
                        embedding: embedding.clone(),
                        remaining_rows,
                        last_error: (view.state.backfill_error(attribute))
                            .filter(|_| embedding.backfill == Some(Backfill::Running))
                            .map(str::to_owned),
                    };
                    explain_error(&namespace, &view, &mut status).await?;
                    statuses.push(status);
                }
                Ok(statuses)
            };
            let statuses = self.engine.shared.inspect_damage(statuses.await);
            Attempt::from_outcome(namespace, statuses)
        };
        self.engine.catalog.retry(name, attempt).await
    }

    /// Embeds a text attribute, also one that another model embeds already. A backfill follows if there are documents.
    ///
    /// Errors and cancel safety: as `write`.
    #[boxed]
    pub async fn add(&self, name: &NamespaceName, source: &str, spec: EmbedSpec) -> Result<()> {
        if self
            .engine
            .describe(name)
            .await?
            .schema
            .get(source)
            .is_none()
        {
            let source: String = source.chars().take(200).collect();
            return Err(Error::invalid(format!(
                "`source`: attribute `{source}` not found"
            )));
        }
        let batch = change_batch(source, EmbedChange::Add(spec));
        self.engine
            .write_or_forward(name, batch, None)
            .await
            .map(drop)
    }

    /// Changes the embedding that fills an attribute. Errors: `NotFound`; otherwise, and cancel safety, as `write`.
    #[boxed]
    pub async fn update(
        &self,
        name: &NamespaceName,
        attribute: &str,
        update: EmbeddingUpdate,
    ) -> Result<()> {
        let is_resumed = update == EmbeddingUpdate::SetBackfill(Backfill::Running);
        let batch = update_batch(&self.engine.describe(name).await?.schema, attribute, update)?;
        if is_resumed {
            // A job that waits after an error goes on once that is cleared.
            let notes = |state: &State| state.notes_of_backfill_error(attribute, None);
            maintain::commit_notes(&self.engine.catalog.open_live(name).await?, notes).await?;
        }
        self.engine
            .write_or_forward(name, batch, None)
            .await
            .map(drop)
    }

    /// Runs each query on an embedding and on the primary one of its text. Errors: `NotFound`; as `query`. Cancel safe.
    #[boxed]
    pub async fn compare(
        &self,
        name: &NamespaceName,
        attribute: &str,
        queries: Vec<ComparedQuery>,
        limit: usize,
    ) -> Result<EmbeddingComparison> {
        for (field, count, max) in [
            ("queries", queries.len(), COMPARED_QUERIES_MAX),
            ("limit", limit, COMPARED_ROWS_MAX),
        ] {
            if !(1..=max).contains(&count) {
                return Err(Error::invalid(format!(
                    "`{field}`: expected 1 to {max}, found {count}"
                )));
            }
        }
        let schema = self.engine.describe(name).await?.schema;
        let candidate = find_embedding(&schema, attribute)?;
        let (primary_attribute, primary) = (schema.embedding_of(&candidate.source))
            .filter(|_| candidate.is_secondary)
            .ok_or_else(|| Error::invalid(format!("attribute `{attribute}` is the primary embedding: name the one to compare with it")))?;
        if primary.backfill.is_some() || candidate.backfill.is_some() {
            return Err(Error::invalid(
                "a backfill is not complete, so the results would not be comparable: wait for it",
            ));
        }
        // A query that is refused must not follow others that were paid for.
        for query in &queries {
            Embed::new(&query.text).bind(&schema, attribute)?;
            QueryComparison::new(query.clone(), schema.id_kind, Default::default(), limit)?;
        }
        let mut comparisons = Vec::new();
        for query in queries {
            let nearest = |attribute: &str| {
                let (attribute, vector) = (attribute.to_owned(), Embed::new(&query.text).into());
                Subquery::Rows(Query::new(
                    RankBy::Vector {
                        attribute,
                        vector,
                        exact: false,
                    },
                    limit,
                ))
            };
            let request = QueryRequest::new(vec![nearest(primary_attribute), nearest(attribute)]);
            let results = self.engine.query(name, &request).await?.found.into_iter();
            let mut rankings =
                results.map(|result| result.into_rows().into_iter().map(|row| row.id).collect());
            let rankings = [(); 2].map(|()| rankings.next().unwrap_or_default());
            comparisons.push(QueryComparison::new(
                query,
                schema.id_kind,
                rankings,
                limit,
            )?);
        }
        Ok(EmbeddingComparison::new(comparisons))
    }
}
