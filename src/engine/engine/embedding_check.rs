//! The check that every text has the vector of its model, and the repair of those that do not.

use std::sync::Arc;

use super::Engine;
use crate::background::backfill::texts::{
    StoredText, ids_after, read_texts, text_filter, unembedded_filter,
};
use crate::boxed;
use crate::catalog::ModelCharge;
use crate::error::Result;
use crate::maintain;
use crate::models::TextRole;
use crate::namespace::{Namespace, View};
use crate::read::{self, Documents};
use crate::rows::derived::may_share_text;
use crate::types::embedding::{Backfill, Embedding, EmbeddingUpdate};
use crate::types::{DocId, NamespaceName, Value};
use crate::write::{self, MODEL_AUTHOR, Replacement};

/// Ids that a finding lists.
const LISTED_IDS_MAX: usize = 10;
/// Texts that are compared at a time.
const BATCH_TEXTS_MAX: usize = 256;
/// Attempts to replace a batch of vectors while writers change its documents.
const REPLACE_TRIES_MAX: u32 = 8;

/// The options of a check of embeddings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EmbeddingCheck {
    /// Whether the models embed every text again, to compare the result with its stored vector.
    pub compares_vectors: bool,
    /// Whether missing vectors get a backfill, and those that differ are replaced.
    pub repairs: bool,
}

/// The way in which a document's vector is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum VectorFault {
    /// The text has none, though the backfill is complete.
    Missing,
    /// The model gives the text another. A client may have written this one.
    Different,
}

/// The documents of one embedding that have one fault.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VectorFinding {
    /// The vector attribute.
    pub attribute: String,
    /// The fault.
    pub fault: VectorFault,
    /// The number of documents, hidden ones included.
    pub n_documents: u64,
    /// The first of their ids.
    pub ids: Vec<DocId>,
}

impl VectorFinding {
    fn add<'a>(&mut self, ids: impl ExactSizeIterator<Item = &'a DocId>) {
        self.n_documents += ids.len() as u64;
        let n_unlisted = LISTED_IDS_MAX - self.ids.len();
        self.ids.extend(ids.take(n_unlisted).cloned());
    }
}

/// The check of one embedding.
struct VectorChecker<'a> {
    engine: &'a Engine,
    namespace: &'a Arc<Namespace>,
    target: &'a str,
    embedding: &'a Embedding,
    repairs: bool,
}

/// Checks the vectors of a namespace's embeddings. Errors: as `query`; those of the models, and of `write` for a repair.
///
/// Cancel safe: completed repairs persist.
#[boxed]
pub async fn check_embeddings(
    engine: &Engine,
    name: &NamespaceName,
    options: EmbeddingCheck,
) -> Result<Vec<VectorFinding>> {
    let namespace = engine.catalog.open_live(name).await?;
    let schema = Arc::clone(&namespace.view().schema);
    let mut findings = Vec::new();
    for (target, embedding) in schema.embeddings() {
        let checker = VectorChecker {
            engine,
            namespace: &namespace,
            target,
            embedding,
            repairs: options.repairs,
        };
        if options.compares_vectors {
            findings.push(checker.find(VectorFault::Different).await?);
        }
        let missing = checker.find(VectorFault::Missing).await?;
        if options.repairs && missing.n_documents > 0 {
            let resume = EmbeddingUpdate::SetBackfill(Backfill::Running);
            engine.embeddings().update(name, target, resume).await?;
        }
        findings.push(missing);
    }
    findings.retain(|finding| finding.n_documents > 0);
    Ok(findings)
}

impl VectorChecker<'_> {
    /// The newest view; `None` if it has another embedding, or one that may lack vectors while those are looked for.
    async fn view(&self, fault: VectorFault) -> Result<Option<Arc<View>>> {
        let view = self.namespace.live_view().await?;
        let attribute = view.schema.get(self.target);
        let embedding = attribute.and_then(|attribute| attribute.embedding.as_ref());
        let is_checked = embedding.is_some_and(|embedding| {
            embedding.is_equivalent(self.embedding)
                && (fault == VectorFault::Different || embedding.backfill.is_none())
        });
        Ok(is_checked.then_some(view))
    }

    async fn find(&self, fault: VectorFault) -> Result<VectorFinding> {
        let mut finding = VectorFinding {
            attribute: self.target.to_owned(),
            fault,
            n_documents: 0,
            ids: Vec::new(),
        };
        let mut last_id = None;
        while let Some(view) = self.view(fault).await? {
            let filter = match fault {
                VectorFault::Missing => unembedded_filter(&view.schema, self.target),
                VectorFault::Different => text_filter(&view.schema, self.target),
            };
            let Some(filter) = filter else { break };
            let (ids, has_more) =
                ids_after(self.namespace, &view, filter, last_id.as_ref()).await?;
            for batch_ids in ids.chunks(read::ids_at_once(&view).min(BATCH_TEXTS_MAX)) {
                finding.add(self.find_among(fault, batch_ids).await?.iter());
            }
            if !has_more {
                break;
            }
            last_id = ids.last().cloned();
        }
        Ok(finding)
    }

    async fn find_among(&self, fault: VectorFault, ids: &[DocId]) -> Result<Vec<DocId>> {
        let Some(view) = self.view(fault).await? else {
            return Ok(Vec::new());
        };
        let names = (&*self.embedding.source, self.target);
        let mut texts = read_texts(self.namespace, &view, names, ids).await?;
        texts.retain(|stored| stored.vector.is_none() == (fault == VectorFault::Missing));
        if fault == VectorFault::Missing || texts.is_empty() {
            return Ok(texts.into_iter().map(|stored| stored.id).collect());
        }
        let inputs = Vec::from_iter(texts.iter().map(|stored| Arc::clone(&stored.text)));
        let charge = ModelCharge::new(&self.engine.catalog, &self.namespace.name, false);
        let model = self
            .engine
            .shared
            .models
            .embedder_for(self.embedding)
            .await?;
        let dims = view.schema.dims_of(self.target).unwrap_or(0);
        let vectors = model
            .embed(&inputs, TextRole::Document, dims, &charge.meter)
            .await?;
        let mut pairs = Vec::from_iter(texts.into_iter().zip(vectors));
        pairs.retain(|(stored, vector)| {
            (stored.vector.as_ref()).is_some_and(|stored| !may_share_text(stored, vector))
        });
        if self.repairs && !pairs.is_empty() {
            self.replace(&pairs).await?;
        }
        Ok(pairs.into_iter().map(|(stored, _)| stored.id).collect())
    }

    /// Stores the new vectors of those texts that have not changed meanwhile.
    async fn replace(&self, pairs: &[(StoredText, Vec<f32>)]) -> Result<()> {
        let ids = Vec::from_iter(pairs.iter().map(|(stored, _)| stored.id.clone()));
        for _ in 0..REPLACE_TRIES_MAX {
            let Some(view) = self.view(VectorFault::Different).await? else {
                return Ok(());
            };
            let versions = Documents::including_hidden(self.namespace, Arc::clone(&view)).await?;
            let mut documents = Vec::new();
            for ((stored, vector), version) in pairs.iter().zip(versions.get(&ids).await?) {
                let text = Value::String(Arc::clone(&stored.text));
                if let Some(mut fields) = version
                    && fields.get(&*self.embedding.source) == Some(&text)
                {
                    fields.insert(self.target.into(), Value::Vector(vector[..].into()));
                    documents.push((stored.id.clone(), Some(fields)));
                }
            }
            let replacement = Replacement {
                schema: Arc::clone(&view.schema),
                documents,
                author: Some(MODEL_AUTHOR.into()),
                undo: None,
            };
            if replacement.documents.is_empty()
                || write::replace(self.namespace, &view, replacement)
                    .await?
                    .is_some()
            {
                return Ok(());
            }
        }
        Err(maintain::contended_error(self.namespace))
    }
}
