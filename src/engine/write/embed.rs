//! Gives the texts of a write their vectors before it is queued, so that no model is called under the log's lock or in a replay.
//!
//! The schema may change meanwhile. The write therefore records the embeddings that it was prepared for, and binding refuses it
//! under any others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::bind::{self, BoundWrite, EmbeddingPlan, TargetPlan};
use super::creation::may_create;
use super::operations;
use super::pressure::apply_backpressure;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::{State, TailView};
use crate::models::{ModelMeter, Models, TextRole};
use crate::namespace::{Namespace, NodeState, View, WriteRequest, not_found};
use crate::read::Documents;
use crate::rows::{Fields, raw};
use crate::types::document::{RawValue, WriteBatch};
use crate::types::embedding::EmbedChange;
use crate::types::{DocId, NamespaceName, NamespaceSchema, Value, limits};

/// Whether a write has to be prepared under a schema.
pub(crate) fn is_needed(schema: Option<&NamespaceSchema>, batch: &WriteBatch) -> bool {
    batch.declares_embedding()
        || (schema.is_some_and(NamespaceSchema::has_embeddings) && batch.has_values())
}

/// Whether a state may have documents. Those that only the tail has deleted from a segment still count.
pub(super) fn has_documents(state: &State, tail: &TailView) -> bool {
    tail.live_rows > 0 || state.segments.iter().any(|segment| segment.live_rows() > 0)
}

/// Returns the request with the vectors of its texts. `namespace` is `None` if the write would create it.
///
/// Errors: as a write that changed nothing, and those of the models. Cancel safe.
#[boxed]
pub(crate) async fn prepare(
    shared: &Arc<NodeState>,
    name: &NamespaceName,
    namespace: Option<&Arc<Namespace>>,
    request: &WriteRequest,
    meter: &ModelMeter,
) -> Result<WriteRequest> {
    let mut stored = None;
    match namespace {
        None if !may_create(&request.batch) => return Err(not_found(name)),
        None => {}
        Some(namespace) => {
            let view = namespace.live_view().await?;
            let mut receipts = view.state.keyed.iter();
            let is_replay = request
                .key
                .is_some_and(|key| receipts.any(|(_, receipt)| receipt.key.0 == key.key));
            // The commit answers these without looking at the documents.
            if is_replay || view.state.settings().read_only {
                return Ok(request.clone());
            }
            // A write that would be sent back must not be paid for.
            apply_backpressure(namespace).await?;
            stored = Some((namespace, view));
        }
    }
    let schema = stored.as_ref().map(|(_, view)| &*view.schema);
    load_declared_models(&shared.models, schema, &request.batch).await?;
    let make_plan = {
        let (shared, name, batch) = (Arc::clone(shared), name.clone(), Arc::clone(&request.batch));
        let view = stored.as_ref().map(|(_, view)| Arc::clone(view));
        move || plan(&shared, &name, view.as_deref(), WriteBatch::clone(&batch))
    };
    let (plan, batch) = shared.compute.run(make_plan).await??;
    let mut vectors = Vec::new();
    for target in &plan.targets {
        let stored_documents = match &stored {
            Some((namespace, view)) => read_stored(namespace, view, target).await,
            None => BTreeMap::new(),
        };
        vectors.push(vectors_of(shared, target, stored_documents, meter).await?);
    }
    Ok(WriteRequest {
        batch: Arc::new(plan.fill(batch, vectors)),
        key: request.key,
    })
}

/// Binds a write as if its texts had vectors. Errors: as [`bind::bind`]; `InvalidRequest` for an unknown model.
pub(crate) fn bind_draft(
    shared: &NodeState,
    schema: &NamespaceSchema,
    batch: &WriteBatch,
) -> Result<BoundWrite> {
    let (now, format_level) = (shared.clock.now(), shared.options.format_level);
    if !is_needed(Some(schema), batch) {
        return bind::bind(schema, batch, now, format_level);
    }
    let batch = identify_models(&shared.models, schema, batch.clone())?;
    let draft = EmbeddingPlan::new(schema, &batch, now)?.draft(batch);
    bind::bind(schema, &draft, now, format_level)
}

/// Loads the local models of new embeddings, whose fingerprints depend on their files. Planning reports unknown ones.
async fn load_declared_models(
    models: &Models,
    schema: Option<&NamespaceSchema>,
    batch: &WriteBatch,
) -> Result<()> {
    for (source, attribute) in batch.schema.iter().flat_map(|spec| &spec.attributes) {
        if let Some(spec) = attribute.embed.as_ref().and_then(EmbedChange::spec)
            && !schema.is_some_and(|schema| bind::is_declared(schema, source, spec))
            && let Ok((model, _)) = models.embedder(&spec.model)
        {
            model.load().await?;
        }
    }
    Ok(())
}

/// Looks up the models of new embeddings. Repeating a declaration needs no model.
fn identify_models(
    models: &Models,
    schema: &NamespaceSchema,
    mut batch: WriteBatch,
) -> Result<WriteBatch> {
    for (source, attribute) in batch
        .schema
        .iter_mut()
        .flat_map(|spec| &mut spec.attributes)
    {
        if let Some(EmbedChange::Declare(spec) | EmbedChange::Add(spec)) = &mut attribute.embed
            && !bind::is_declared(schema, source, spec)
        {
            let within_attribute =
                |error: Error| error.within(&format!("attribute `{source}`: `embed`"));
            let (_, identity) = models.embedder(&spec.model).map_err(within_attribute)?;
            spec.identity = Some(identity);
        }
    }
    Ok(batch)
}

/// Finds the texts of a write, and refuses it now if its commit would for a reason that needs no stored document.
fn plan(
    shared: &NodeState,
    name: &NamespaceName,
    view: Option<&View>,
    batch: WriteBatch,
) -> Result<(EmbeddingPlan, WriteBatch)> {
    let schema = view.map_or_else(Arc::default, |view| Arc::clone(&view.schema));
    let (now, format_level) = (shared.clock.now(), shared.options.format_level);
    let batch = identify_models(&shared.models, &schema, batch)?;
    let plan = EmbeddingPlan::new(&schema, &batch, now)?;
    if plan.schema != *schema {
        super::group::check_level(&plan.schema, format_level)?;
    }
    if plan.schema.vectors().len() > schema.vectors().len() {
        shared
            .quotas
            .for_name(name)
            .check_dimensions(&plan.schema)?;
    }
    let (n_texts, max) = (plan.n_texts(), limits::EMBEDDED_ROWS_MAX);
    if n_texts > max {
        let message = format!(
            "too many texts to embed in one write: expected at most {max}, found {n_texts}: split it, or use a bulk load"
        );
        return Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
            .with_fact(Fact::Limit(max as u64)));
    }
    if n_texts > 0 {
        let draft = plan.draft(batch.clone());
        match draft.operations {
            None => drop(bind::bind(&schema, &draft, now, format_level)?),
            Some(_) => drop(operations::fold(
                &schema,
                &draft,
                now,
                format_level,
                |_| Ok(None),
            )?),
        }
    }
    Ok((plan, batch))
}

/// Reads the stored text and vector of the documents whose texts may be unchanged.
async fn read_stored(
    namespace: &Namespace,
    view: &Arc<View>,
    target: &TargetPlan,
) -> BTreeMap<DocId, Fields> {
    let ids: BTreeSet<&DocId> = target
        .texts
        .iter()
        .flat_map(|text| &text.stored_id)
        .collect();
    let ids: Vec<DocId> = ids.into_iter().cloned().collect();
    let mut pair = NamespaceSchema::clone(&view.schema);
    pair.attributes
        .retain(|name, _| **name == *target.name || *name == target.embedding.source);
    if ids.is_empty() || !pair.has_embeddings() {
        return BTreeMap::new();
    }
    let read = async {
        let documents = Documents::including_hidden(namespace, Arc::clone(view)).await?;
        documents.with_schema(&pair).get(&ids).await
    };
    // This only saves calls. An upsert must not fail because a compaction has replaced a segment, or one is damaged.
    let documents = read.await.unwrap_or_else(|error| {
        tracing::info!(namespace = %namespace.name, error = error.chain(), "cannot read stored vectors, embedding all texts");
        Vec::new()
    });
    let pairs = ids.into_iter().zip(documents);
    pairs
        .filter_map(|(id, fields)| Some((id, fields?)))
        .collect()
}

/// Returns a vector for each text of a target: its document's own if the text is unchanged, otherwise the model's.
async fn vectors_of(
    shared: &NodeState,
    target: &TargetPlan,
    stored_documents: BTreeMap<DocId, Fields>,
    meter: &ModelMeter,
) -> Result<Vec<RawValue>> {
    /// The origin of one vector.
    enum Origin {
        Stored(Arc<[f32]>),
        /// The index of its text among the distinct ones that the model gets.
        Model(usize),
    }
    let (mut origins, mut new_texts, mut indexes) = (Vec::new(), Vec::new(), BTreeMap::new());
    for pending in &target.texts {
        let fields = pending
            .stored_id
            .as_ref()
            .and_then(|id| stored_documents.get(id));
        let stored_pair = fields.and_then(|fields| {
            fields
                .get(&*target.embedding.source)
                .zip(fields.get(&target.name))
        });
        origins.push(match stored_pair {
            Some((Value::String(text), Value::Vector(vector))) if *text == pending.text => {
                Origin::Stored(Arc::clone(vector))
            }
            _ => Origin::Model(*indexes.entry(&pending.text).or_insert_with(|| {
                new_texts.push(Arc::clone(&pending.text));
                new_texts.len() - 1
            })),
        });
    }
    let new_vectors = if new_texts.is_empty() {
        Vec::new()
    } else {
        let model = shared.models.embedder_for(&target.embedding).await?;
        model
            .embed(&new_texts, TextRole::Document, target.dims, meter)
            .await?
    };
    let bytes = origins.len() * target.dims as usize * size_of::<f32>();
    let encode = move || {
        let vectors = origins.iter().map(|origin| match origin {
            Origin::Stored(vector) => raw::of_vector(vector),
            Origin::Model(index) => raw::of_vector(&new_vectors[*index]),
        });
        vectors.collect()
    };
    shared.compute.run_sized(bytes as u64, encode).await
}
