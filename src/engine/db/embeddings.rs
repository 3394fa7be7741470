//! The embeddings of a namespace, and the switch to another model.

use super::Namespace;
use crate::engine::EmbeddingStatus;
use crate::error::Result;
use crate::query::comparison::{ComparedQuery, EmbeddingComparison};
use crate::types::embedding::{EmbedSpec, EmbeddingUpdate};

impl Namespace {
    /// Lists the embeddings, with the progress of their backfills.
    pub async fn embeddings(&self) -> Result<Vec<EmbeddingStatus>> {
        let (engine, name) = self.target()?;
        engine.embeddings().list(&name).await
    }

    /// Has a model fill a new vector `attribute` from the text in `source`, also beside another model. Stored texts are embedded in
    /// the background.
    pub async fn add_embedding(&self, attribute: &str, source: &str, model: &str) -> Result<()> {
        let (engine, name) = self.target()?;
        let spec = EmbedSpec {
            attribute: Some(attribute.to_owned()),
            ..EmbedSpec::new(model)
        };
        engine.embeddings().add(&name, source, spec).await
    }

    /// Pauses or resumes the backfill of an embedding, makes it the primary one, or ends it.
    pub async fn update_embedding(&self, attribute: &str, update: EmbeddingUpdate) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.embeddings().update(&name, attribute, update).await
    }

    /// Compares the first `limit` hits of an embedding with those of the primary one.
    pub async fn compare_embedding(
        &self,
        attribute: &str,
        queries: Vec<ComparedQuery>,
        limit: usize,
    ) -> Result<EmbeddingComparison> {
        let (engine, name) = self.target()?;
        engine
            .embeddings()
            .compare(&name, attribute, queries, limit)
            .await
    }
}
