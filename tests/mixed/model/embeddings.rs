//! The embeddings of a namespace, after `docs/models.md`. Their vectors change no document of the model.

use super::namespace::Namespace;
use super::{Model, Outcomes};
use crate::call::{EmbeddingChange, TEXT};

impl Model {
    /// Records that a read has found all backfills of a namespace complete.
    pub(crate) fn complete_backfills(&mut self, name: &str) {
        if let Some(namespace) = self.namespaces.get_mut(name) {
            namespace.contents.may_lack_vectors = false;
        }
    }
}

impl Namespace {
    pub(super) fn change_embedding(
        &self,
        target: &'static str,
        change: EmbeddingChange,
    ) -> Outcomes<Self> {
        let unchanged = |status| (status, self.clone());
        let mut after = self.clone();
        let contents = &mut after.contents;
        let mut may_refuse = false;
        match (change, contents.embeddings.get(target).copied()) {
            (EmbeddingChange::Add, Some(_)) | (EmbeddingChange::Pause, Some(_)) => {}
            (EmbeddingChange::Add, None) => {
                // The attribute of the texts exists for certain only if a document has one.
                let mut documents = contents.documents.values();
                may_refuse = contents.plain_vectors.contains(target)
                    || !documents.any(|fields| fields.contains_key(TEXT));
                let is_primary = contents.embeddings.is_empty();
                contents.embeddings.insert(target, is_primary);
                contents.may_lack_vectors = true;
            }
            // The embedding is looked up before the commit, and by it.
            (_, None) => return vec![unchanged(404), unchanged(400)],
            (EmbeddingChange::Resume, Some(_)) => contents.may_lack_vectors = true,
            (EmbeddingChange::MakePrimary, Some(is_primary)) => {
                may_refuse = !is_primary && contents.may_lack_vectors;
                for (name, is_primary) in &mut contents.embeddings {
                    *is_primary = *name == target;
                }
            }
            (EmbeddingChange::End, Some(true)) if contents.embeddings.len() > 1 => {
                return vec![unchanged(400)];
            }
            (EmbeddingChange::End, Some(_)) => {
                contents.embeddings.remove(target);
                contents.plain_vectors.insert(target);
            }
        }
        let refusal = may_refuse.then(|| unchanged(400));
        Vec::from_iter(refusal.into_iter().chain([(200, after)]))
    }
}
