//! The embeddings of a tenant's namespace.

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::engine::EmbeddingStatus;
use crate::models::InputLimits;
use crate::query::comparison::{ComparedQuery, EmbeddingComparison};
use crate::types::embedding::{EmbedSpec, EmbeddingUpdate};

impl Tenant {
    /// Lists the embeddings, with the progress of their backfills. Needs [`Action::Inspect`].
    pub fn embeddings(&self) -> Call<'_, Vec<EmbeddingStatus>> {
        self.perform(Action::Inspect, async move {
            self.engine().embeddings().list(self.name()).await
        })
    }

    /// The lengths at which a model cuts documents, also before the namespace exists. Needs [`Action::Write`].
    pub fn model_input<'a>(&'a self, model: &'a str) -> Call<'a, InputLimits> {
        self.perform(Action::Write, async move {
            self.engine().embeddings().input_limits(model).await
        })
    }

    /// Embeds a text attribute, also beside another model. Needs [`Action::Write`], as any change of the schema.
    pub fn add_embedding<'a>(&'a self, source: &'a str, spec: EmbedSpec) -> Call<'a, ()> {
        self.perform(Action::Write, async move {
            self.engine()
                .embeddings()
                .add(self.name(), source, spec)
                .await
        })
    }

    /// Changes the embedding that fills an attribute. Needs [`Action::Write`].
    pub fn update_embedding<'a>(
        &'a self,
        attribute: &'a str,
        update: EmbeddingUpdate,
    ) -> Call<'a, ()> {
        self.perform(Action::Write, async move {
            self.engine()
                .embeddings()
                .update(self.name(), attribute, update)
                .await
        })
    }

    /// Compares an embedding with the primary one of its text. Needs [`Action::Maintain`]: its many queries pass no quota.
    pub fn compare_embedding<'a>(
        &'a self,
        attribute: &'a str,
        queries: Vec<ComparedQuery>,
        limit: usize,
    ) -> Call<'a, EmbeddingComparison> {
        self.perform(Action::Maintain, async move {
            self.engine()
                .embeddings()
                .compare(self.name(), attribute, queries, limit)
                .await
        })
    }
}
