//! Finds a vector for each text of a write: its document's own, one that is paid for already, or else the model's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use super::bind::{EmbeddingPlan, SuppliedVectors, TargetPlan};
use super::rehearsal::Rehearsal;
use crate::boxed;
use crate::error::{Error, ErrorKind, Result};
use crate::models::{ModelMeter, TextRole, TokenEstimate, UnreadTexts};
use crate::namespace::{GrowthPermit, MissingObject, Namespace, NodeState, View, is_missing};
use crate::read::Documents;
use crate::rows::{Fields, raw};
use crate::types::document::RawValue;
use crate::types::lock::Mutex;
use crate::types::write::WriteBatch;
use crate::types::{DocId, NamespaceName, NamespaceSchema, Value};

/// Vectors by the model's fingerprint, the dimensions, and then the text.
type VectorsByText = BTreeMap<(String, u32), BTreeMap<Arc<str>, RawValue>>;

/// The vectors of a write that may be sent again, whole or without a text that failed, and their memory. None is paid twice.
#[derive(Debug, Default)]
pub(crate) struct PaidVectors {
    vectors: Mutex<(VectorsByText, GrowthPermit)>,
    /// The texts of all writes so far that their models have not read whole.
    pub(super) unread: Mutex<UnreadTexts>,
    /// Whether the namespace had documents at the first of these writes. If not, none of their vectors was read from it.
    pub(super) had_documents: OnceLock<bool>,
}

impl PaidVectors {
    /// Reserves the memory of a write, or shares that of the failed one.
    pub(super) async fn reserve(
        &self,
        shared: &NodeState,
        name: &NamespaceName,
        bytes: u64,
    ) -> Result<GrowthPermit> {
        let held_memory = self.vectors.lock().1.clone();
        if held_memory.bytes() >= bytes {
            return Ok(held_memory);
        }
        if let Ok(memory) = shared.work_memory.growth.try_reserve(name, bytes) {
            return Ok(memory);
        }
        // Two loads that each held some memory could wait for each other.
        drop(held_memory);
        self.clear();
        shared.work_memory.growth.reserve(name, bytes).await
    }

    pub(crate) fn clear(&self) {
        *self.vectors.lock() = Default::default();
    }
}

/// The vector of each text of each target, as far as it is known.
#[derive(Debug)]
pub(super) struct WriteVectors {
    plan: Arc<EmbeddingPlan>,
    by_target: Vec<Vec<Option<RawValue>>>,
    memory: GrowthPermit,
}

impl WriteVectors {
    /// Begins with the stored vectors of unchanged texts. Cancel safe.
    #[boxed]
    pub(super) async fn find_stored(
        shared: &NodeState,
        plan: &Arc<EmbeddingPlan>,
        stored: Option<(&Namespace, &Arc<View>)>,
        memory: &GrowthPermit,
    ) -> Result<Self> {
        let mut by_target = Vec::new();
        for (index, target) in plan.targets.iter().enumerate() {
            let documents = match stored {
                Some((namespace, view)) => read_stored(namespace, view, target).await,
                None => BTreeMap::new(),
            };
            let bytes = documents.len() * target.dims as usize * size_of::<f32>();
            let plan = Arc::clone(plan);
            let encode = move || unchanged_vectors(&plan.targets[index], &documents);
            by_target.push(shared.compute.run_sized(bytes as u64, encode).await?);
        }
        Ok(Self {
            plan: Arc::clone(plan),
            by_target,
            memory: memory.clone(),
        })
    }

    /// Whether no model is needed.
    pub(super) fn is_complete(&self) -> bool {
        self.by_target.iter().flatten().all(Option::is_some)
    }

    /// Gives placeholders to the texts that would change no document. Returns whether there are any.
    pub(super) fn skip_unwritten(&mut self, batch: &WriteBatch, rehearsal: &Rehearsal) -> bool {
        let mut has_skipped = false;
        for (target, vectors) in self.plan.targets.iter().zip(&mut self.by_target) {
            let placeholder = target.placeholder();
            for (text, vector) in target.texts.iter().zip(vectors) {
                if vector.is_none() && !rehearsal.writes(text.id(batch)) {
                    (*vector, has_skipped) = (Some(placeholder.clone()), true);
                }
            }
        }
        has_skipped
    }

    /// Has the models embed the remaining texts, equal ones once. If the write `may_return` to be prepared again, `paid` keeps them.
    ///
    /// Errors: those of the models, with the row and id of a text that one refuses. Cancel safe.
    #[boxed]
    pub(super) async fn complete(
        self,
        shared: &NodeState,
        batch: &WriteBatch,
        meter: &ModelMeter,
        paid: &PaidVectors,
        may_return: bool,
    ) -> Result<Vec<Vec<RawValue>>> {
        let key = |target: &TargetPlan| (target.embedding.fingerprint.clone(), target.dims);
        // Every model is looked up, and the quota asked for all, before the first is paid.
        let (mut calls, mut estimate) = (Vec::new(), TokenEstimate::default());
        for (target, vectors) in self.plan.targets.iter().zip(&self.by_target) {
            let texts = missing_texts(target, vectors, paid.vectors.lock().0.get(&key(target)));
            if !texts.is_empty() {
                let model = shared.models.embedder_for(&target.embedding).await?;
                estimate += model.estimate(&texts, TextRole::Document);
                calls.push((target, model, texts));
            }
        }
        meter.reserve(estimate)?;
        let (mut known, held_memory) = std::mem::take(&mut *paid.vectors.lock());
        let has_earlier_rows = !known.is_empty();
        for (target, model, texts) in calls {
            let embedding = model
                .embed_until_refusal(&texts, target.dims, meter)
                .await?;
            let refusal = embedding
                .refusal
                .map(|(index, error)| (Arc::clone(&texts[index]), error));
            let bytes = texts.len() * target.dims as usize * size_of::<f32>();
            let pairs = texts.into_iter().zip(embedding.vectors);
            let encode = move || {
                Vec::from_iter(
                    pairs.filter_map(|(text, vector)| Some((text, raw::of_vector(&vector?)))),
                )
            };
            let vectors = shared.compute.run_sized(bytes as u64, encode).await?;
            known.entry(key(target)).or_default().extend(vectors);
            if let Some((refused_text, error)) = refusal {
                *paid.vectors.lock() = (known, self.memory);
                let error = error.within(&format!("attribute `{}`", target.embedding.source));
                let text = target.texts.iter().find(|text| text.text == refused_text);
                return Err(text
                    .expect("the model got only texts of the plan")
                    .locate(batch, error));
            }
        }
        let mut by_target = Vec::new();
        for (target, vectors) in self.plan.targets.iter().zip(self.by_target) {
            let known = known.get(&key(target));
            let pairs = target.texts.iter().zip(vectors);
            let vectors =
                pairs.map(|(text, vector)| vector.or_else(|| known?.get(&text.text).cloned()));
            let vectors: Option<Vec<RawValue>> = vectors.collect();
            by_target.push(vectors.ok_or_else(|| Error::internal("a text has no vector"))?);
        }
        if may_return {
            *paid.vectors.lock() = (known, self.memory);
        } else if has_earlier_rows {
            // A load with many refusals goes on in smaller batches, whose vectors may be among these.
            for target in &self.plan.targets {
                let vectors = known.entry(key(target)).or_default();
                target
                    .texts
                    .iter()
                    .for_each(|text| drop(vectors.remove(&text.text)));
            }
            known.retain(|_, vectors| !vectors.is_empty());
            if !known.is_empty() {
                *paid.vectors.lock() = (known, held_memory);
            }
        }
        Ok(by_target)
    }
}

/// The distinct texts that have no vector, in the order of their documents.
fn missing_texts(
    target: &TargetPlan,
    vectors: &[Option<RawValue>],
    paid: Option<&BTreeMap<Arc<str>, RawValue>>,
) -> Vec<Arc<str>> {
    let mut seen_texts = BTreeSet::new();
    let pairs = target.texts.iter().zip(vectors);
    let texts = pairs
        .filter(|(_, vector)| vector.is_none())
        .map(|(pending, _)| &pending.text);
    texts
        .filter(|text| {
            !paid.is_some_and(|paid| paid.contains_key(*text)) && seen_texts.insert(*text)
        })
        .cloned()
        .collect()
}

/// The stored vector of each text that its document has already.
fn unchanged_vectors(
    target: &TargetPlan,
    documents: &BTreeMap<DocId, Fields>,
) -> Vec<Option<RawValue>> {
    let vectors = target.texts.iter().map(|pending| {
        let fields = documents.get(pending.stored_id.as_ref()?)?;
        match (
            fields.get(&*target.embedding.source)?,
            fields.get(&target.name)?,
        ) {
            (Value::String(text), Value::Vector(vector)) if *text == pending.text => {
                Some(raw::of_vector(vector))
            }
            _ => None,
        }
    });
    vectors.collect()
}

/// Returns a write without the vectors that its documents have already for other texts, so that the new texts are embedded.
///
/// Errors: from the readers, unless a segment is damaged. Cancel safe.
#[boxed]
pub(super) async fn without_stale_vectors(
    namespace: &Namespace,
    view: &Arc<View>,
    mut batch: Arc<WriteBatch>,
) -> Result<Arc<WriteBatch>> {
    // Another server has prepared the write, or the engine has made it.
    if !batch.embeddings.is_empty() || batch.origin.is_derived() || !view.schema.has_embeddings() {
        return Ok(batch);
    }
    let compute = &namespace.shared.compute;
    let bytes = batch.bytes as u64;
    let find = {
        let schema = Arc::clone(&view.schema);
        let batch = Arc::clone(&batch);
        let now = namespace.shared.clock.now();
        move || SuppliedVectors::find(&schema, &batch, now)
    };
    for supplied in compute.run_sized(bytes, find).await?? {
        let ids: BTreeSet<DocId> = supplied.ids().cloned().collect();
        let read = read_pairs(namespace, view, &supplied.source, &supplied.target, ids).await;
        // An upsert must not fail because the document that it replaces is lost.
        let documents = match read {
            Err(error) if error.kind() == ErrorKind::Corrupted => continue,
            Err(error) if is_missing(&error) => match namespace.diagnose_missing(error).await? {
                MissingObject::Lost(_) => continue,
                MissingObject::Replaced(_) => {
                    let message = "a segment was replaced during the write: send it again";
                    return Err(Error::unavailable(message));
                }
            },
            read => read?,
        };
        let remove_stale = move || {
            let stale = supplied.into_stale(&documents);
            if !stale.is_empty() {
                stale.remove_from(Arc::make_mut(&mut batch));
            }
            batch
        };
        batch = compute.run_sized(bytes, remove_stale).await?;
    }
    Ok(batch)
}

/// Reads the stored text and vector of the documents whose texts may be unchanged.
async fn read_stored(
    namespace: &Namespace,
    view: &Arc<View>,
    target: &TargetPlan,
) -> BTreeMap<DocId, Fields> {
    let ids: BTreeSet<DocId> = target
        .texts
        .iter()
        .filter_map(|text| text.stored_id.clone())
        .collect();
    let read = read_pairs(namespace, view, &target.embedding.source, &target.name, ids).await;
    // This only saves calls. An upsert must not fail because a compaction has replaced a segment, or one is damaged.
    read.unwrap_or_else(|error| {
        tracing::info!(namespace = %namespace.name, error = error.chain(), "cannot read stored vectors, embedding all texts");
        BTreeMap::new()
    })
}

/// Reads the text in `source` and the vector in `target` of stored documents, if the view has that embedding.
async fn read_pairs(
    namespace: &Namespace,
    view: &Arc<View>,
    source: &str,
    target: &str,
    ids: BTreeSet<DocId>,
) -> Result<BTreeMap<DocId, Fields>> {
    let mut pair = NamespaceSchema::clone(&view.schema);
    pair.attributes
        .retain(|name, _| name.as_str() == target || name.as_str() == source);
    if ids.is_empty() || !pair.has_embeddings() {
        return Ok(BTreeMap::new());
    }
    let ids = Vec::from_iter(ids);
    let documents = Documents::including_hidden(namespace, Arc::clone(view)).await?;
    let documents = documents.with_schema(&pair).get(&ids).await?;
    let pairs = ids.into_iter().zip(documents);
    Ok(pairs
        .filter_map(|(id, fields)| Some((id, fields?)))
        .collect())
}
