//! Gives the texts of a write their vectors before it is queued, so that no model is called under the log's lock or in a replay.
//!
//! The schema may change meanwhile. The write therefore records the embeddings that it was prepared for, and binding refuses it
//! under any others. No model is paid before the write has its memory and has passed the checks of its commit.

use std::sync::Arc;

use super::bind::{self, BoundWrite, EmbeddingPlan};
use super::creation::{FirstWrite, check_first_write, may_create};
use super::group::has_documents;
use super::growth::{COLUMN_COPIES, added_bytes};
use super::pressure::apply_backpressure;
use super::rehearsal::{Rehearsal, rehearse};
use super::vectors::{PaidVectors, WriteVectors, without_stale_vectors};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::models::{ModelMeter, Models};
use crate::namespace::{GrowthPermit, Namespace, NodeState, WriteRequest, WriteTerms, not_found};
use crate::types::embedding::{EmbedChange, EmbedSpec};
use crate::types::write::WriteBatch;
use crate::types::{NamespaceName, NamespaceSchema, limits};

/// Copies of a model's vectors beside those in columns: as the model returns them, and as the request holds them.
const VECTOR_COPIES: u64 = 2;

/// The means of one request to pay for vectors.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Payment<'a> {
    pub(crate) meter: &'a ModelMeter,
    pub(crate) paid: &'a PaidVectors,
    /// Whether texts that would change no document are left out. The commit refuses the write if they then do.
    pub(crate) may_skip: bool,
}

/// Whether a write has to be prepared under a schema.
pub(crate) fn is_needed(schema: Option<&NamespaceSchema>, batch: &WriteBatch) -> bool {
    batch.declares_embedding()
        || (schema.is_some_and(NamespaceSchema::has_embeddings) && batch.has_values())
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
    payment: Payment<'_>,
) -> Result<(WriteRequest, WriteTerms)> {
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
                return Ok((request.clone(), WriteTerms::default()));
            }
            // A write that would be sent back must not be paid for.
            apply_backpressure(namespace).await?;
            stored = Some((namespace, view));
        }
    }
    let schema = stored
        .as_ref()
        .map_or_else(Arc::default, |(_, view)| Arc::clone(&view.schema));
    load_declared_models(&shared.models, &schema, &request.batch).await?;
    let had_documents = *payment.paid.had_documents.get_or_init(|| {
        let stored = stored.as_ref();
        stored.is_some_and(|(_, view)| has_documents(&view.state, &view.tail))
    });
    let mut batch = Arc::clone(&request.batch);
    if had_documents && let Some((namespace, view)) = &stored {
        batch = without_stale_vectors(namespace, view, batch).await?;
    }
    let make_plan = {
        let shared = Arc::clone(shared);
        let schema = Arc::clone(&schema);
        move || {
            let (plan, batch) = plan(&shared, &schema, Arc::unwrap_or_clone(batch))?;
            let bytes = COLUMN_COPIES * added_bytes(&plan.schema, &batch)
                + VECTOR_COPIES * plan.vector_bytes() as u64;
            Ok::<_, Error>((Arc::new(plan), Arc::new(batch), bytes))
        }
    };
    let (plan, batch, bytes) = shared.compute.run(make_plan).await??;
    let mut terms = WriteTerms {
        memory: payment.paid.reserve(shared, name, bytes).await?,
        writable_ids: None,
    };
    let stored = stored
        .as_ref()
        .map(|(namespace, view)| (&***namespace, view));
    let mut vectors = WriteVectors::find_stored(shared, &plan, stored, &terms.memory).await?;
    if !vectors.is_complete() {
        let draft = Draft {
            plan: Arc::clone(&plan),
            batch: Arc::clone(&batch),
            memory: terms.memory.clone(),
        };
        if let Some(rehearsal) = admit(shared, name, namespace, schema, draft).await?
            && payment.may_skip
            && vectors.skip_unwritten(&batch, &rehearsal)
        {
            terms.writable_ids = Some(Arc::new(rehearsal.ids));
        }
    }
    let may_return = terms.writable_ids.is_some();
    let vectors = vectors
        .complete(shared, &batch, payment.meter, payment.paid, may_return)
        .await?;
    let request = WriteRequest {
        batch: Arc::new(plan.fill(Arc::unwrap_or_clone(batch), vectors)),
        key: request.key,
    };
    Ok((request, terms))
}

/// A write that is yet to get its vectors, with the memory for its columns.
struct Draft {
    plan: Arc<EmbeddingPlan>,
    batch: Arc<WriteBatch>,
    memory: GrowthPermit,
}

impl Draft {
    /// The write with placeholders for vectors.
    fn to_batch(&self) -> WriteBatch {
        self.plan.draft(WriteBatch::clone(&self.batch))
    }
}

/// Refuses a write as its commit would. Returns the documents that it would store, unless it stores all that it names.
async fn admit(
    shared: &Arc<NodeState>,
    name: &NamespaceName,
    namespace: Option<&Arc<Namespace>>,
    schema: Arc<NamespaceSchema>,
    draft: Draft,
) -> Result<Option<Rehearsal>> {
    let (node, quotas) = (Arc::clone(shared), shared.quotas.for_name(name));
    let Some(namespace) = namespace else {
        let name = name.clone();
        let check = move || {
            Ok(Some(
                match check_first_write(&node, &name, &draft.to_batch())? {
                    FirstWrite::Creation(id_kind, ids) => Rehearsal {
                        id_kind,
                        ids: ids.into_iter().collect(),
                    },
                    FirstWrite::Failure(_) => Rehearsal::default(),
                },
            ))
        };
        return shared.compute.run(check).await?;
    };
    let batch = &draft.batch;
    if quotas.limits_size()
        || batch.is_patching()
        || batch.reads_documents()
        || batch.operations().is_some()
    {
        let memory = draft.memory.clone();
        let batch = Arc::new(shared.compute.run(move || draft.to_batch()).await?);
        return rehearse(namespace, WriteRequest { batch, key: None }, memory).await;
    }
    // Plain upserts depend on no stored document, so they need not hold up the log.
    let check = move || {
        let now = node.clock.now();
        let bound_write = bind::bind(&schema, &draft.to_batch(), now)?;
        quotas.check_dimensions(&bound_write.schema).map(|()| None)
    };
    shared.compute.run(check).await?
}

/// Binds a write as if its texts had vectors.
///
/// Errors: as [`bind::bind`]; `InvalidRequest` for an unknown model; `TooLarge` or `Unavailable` without memory for its columns.
pub(crate) fn bind_draft(
    shared: &NodeState,
    name: &NamespaceName,
    schema: &NamespaceSchema,
    batch: &WriteBatch,
) -> Result<BoundWrite> {
    let now = shared.clock.now();
    if !is_needed(Some(schema), batch) {
        let _memory = shared
            .work_memory
            .growth
            .try_reserve(name, added_bytes(schema, batch))?;
        return bind::bind(schema, batch, now);
    }
    let batch = identify_models(&shared.models, schema, batch.clone())?;
    let plan = EmbeddingPlan::new(schema, &batch, now)?;
    let _memory = shared
        .work_memory
        .growth
        .try_reserve(name, added_bytes(&plan.schema, &batch))?;
    bind::bind(schema, &plan.draft(batch), now)
}

/// Loads the local models of new embeddings, whose fingerprints depend on their files. Planning reports unknown ones.
async fn load_declared_models(
    models: &Models,
    schema: &NamespaceSchema,
    batch: &WriteBatch,
) -> Result<()> {
    for (source, attribute) in batch.schema.iter().flat_map(|spec| &spec.attributes) {
        if let Some(spec) = attribute.embed.as_ref().and_then(EmbedChange::spec)
            && !bind::is_declared(schema, source, spec)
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
        let Some(EmbedChange::Declare(spec) | EmbedChange::Add(spec)) = &mut attribute.embed else {
            continue;
        };
        let within_attribute =
            |error: Error| error.within(&format!("attribute `{source}`: `embed`"));
        if bind::is_declared(schema, source, spec) {
            let embeddings = schema.embeddings_of(source).map(|(_, embedding)| embedding);
            for embedding in embeddings.filter(|embedding| embedding.model == spec.model) {
                check_fingerprint(spec, &embedding.fingerprint).map_err(within_attribute)?;
            }
        } else {
            let (_, identity) = models.embedder(&spec.model).map_err(within_attribute)?;
            check_fingerprint(spec, &identity.fingerprint).map_err(within_attribute)?;
            spec.identity = Some(identity);
        }
    }
    Ok(batch)
}

/// Checks that a schema from elsewhere, and so the vectors that come with it, mean this model by its name.
fn check_fingerprint(spec: &EmbedSpec, own_fingerprint: &str) -> Result<()> {
    let Some(fingerprint) = spec
        .fingerprint
        .as_deref()
        .filter(|fingerprint| *fingerprint != own_fingerprint)
    else {
        return Ok(());
    };
    let message = format!(
        "model `{}` is not the one of this schema: expected fingerprint {fingerprint:.64}, found {own_fingerprint}: name a model with \
         the same weights and prefixes, or leave out `fingerprint` and the vectors to have the texts embedded anew",
        spec.model
    );
    Err(Error::new(
        ErrorKind::InvalidRequest,
        Code::ModelChanged,
        message,
    ))
}

/// Finds the texts of a write. Errors: `InvalidRequest` for its declarations; `TooLarge`.
fn plan(
    shared: &NodeState,
    schema: &NamespaceSchema,
    batch: WriteBatch,
) -> Result<(EmbeddingPlan, WriteBatch)> {
    let batch = identify_models(&shared.models, schema, batch)?;
    let plan = EmbeddingPlan::new(schema, &batch, shared.clock.now())?;
    let (n_texts, max) = (plan.n_texts(), limits::EMBEDDED_ROWS_MAX);
    if n_texts > max {
        let message = format!(
            "too many texts to embed in one write: expected at most {max}, found {n_texts}: split it, or use a bulk load"
        );
        return Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
            .with_fact(Fact::Limit(max as u64)));
    }
    Ok((plan, batch))
}
