//! Distributed loads: a driver fixes the schema and takes a claim, workers upload segments under it, and one entry publishes them.
//!
//! Owns: the claim (`mod.rs`), the workers' segments (`segments.rs`), the rows that the load replaces (`replaced.rs`), the commit
//! (`commit.rs`). Must not know: who runs the workers, file formats.
//! Protocol: `docs/decisions/0021-distributed-loads-commit-as-a-write.md`.

mod commit;
mod handle;
mod replaced;
mod segments;

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::bind::{BoundWrite, bind};
use super::bulk::needs_log;
use super::embed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::{deletions, path};
use crate::lsm::entry::{ClaimKind, Id16, WriteEntry};
use crate::lsm::{Entry, LoadJob, State};
use crate::maintain;
use crate::namespace::{Namespace, NodeState};
use crate::store::create_once;
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, NamespaceName, NamespaceSchema};

pub(crate) use self::commit::commit_load;
pub use self::handle::DistributedLoads;
pub use self::segments::SegmentWriter;
pub(crate) use self::segments::{advance_indexes, index_segments, run_index_task};

/// Checks that a namespace with this schema can take a distributed load of documents like those of `sample`, and binds them.
///
/// Errors: `InvalidRequest`.
pub(crate) fn bind_sample(
    shared: &NodeState,
    name: &NamespaceName,
    schema: &NamespaceSchema,
    sample: &WriteBatch,
) -> Result<BoundWrite> {
    check_quotas(shared, name)?;
    if schema.has_embeddings() || embed::is_needed(Some(schema), sample) {
        return Err(Error::invalid(
            "a distributed load calls no model: load the texts first and then add `embed`, which embeds them in the background",
        ));
    }
    bind(schema, sample, shared.clock.now())
}

fn check_quotas(shared: &NodeState, name: &NamespaceName) -> Result<()> {
    if !needs_log(shared, name) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "namespace `{name}` has a quota of size or dimensions, which a distributed load cannot check: lift it, or use a bulk load"
    )))
}

/// Commits the schema that a write of `sample` would leave, without its documents. Errors: as a write.
pub(crate) async fn declare(namespace: &Arc<Namespace>, sample: &WriteBatch) -> Result<()> {
    namespace.live_view().await?;
    let schema_entry = |state: &State, batch| {
        maintain::check_writable(namespace, state)?;
        let bound = bind_sample(&namespace.shared, &namespace.name, &state.schema, sample)?;
        Ok(bound.schema_changed.then(|| {
            Entry::Write(WriteEntry {
                batch,
                keyed: Vec::new(),
                schema: Some(Arc::new(bound.schema)),
                authors: Vec::new(),
                load: None,
                positions: Default::default(),
            })
        }))
    };
    maintain::commit_with(namespace, schema_entry)
        .await
        .map(drop)
}

/// Takes the claim of a load. Errors: as a write.
pub(crate) async fn begin(namespace: &Arc<Namespace>) -> Result<LoadJob> {
    let claim_entry = |state: &State, _| {
        maintain::check_writable(namespace, state)?;
        Ok(Some(Entry::Claim {
            claim: ClaimKind::Write,
            inputs: Vec::new(),
        }))
    };
    let claim = maintain::commit_with(namespace, claim_entry).await?;
    let claim = claim.ok_or_else(|| maintain::contended_error(namespace))?;
    // Garbage collection tells a claim's age by its files, and would never end one that has none.
    let empty_bitmap = deletions::seal(&deletions::encode(&RoaringBitmap::new()));
    let key = path::deletions(namespace.id(), claim, 0);
    if let Err(error) = create_once(&*namespace.shared.bucket, &key, empty_bitmap.into()).await {
        maintain::abort_claim(namespace, ClaimKind::Write, claim).await;
        return Err(error);
    }
    // So that this node ends the claim if the load is abandoned.
    maintain::consider_collection(namespace);
    let (shared, schema) = (&namespace.shared, Arc::clone(&namespace.view().schema));
    let policy = shared.options.compaction.policy;
    let sizes = shared.options.vector_index_sizes();
    let index_rows =
        schema
            .vectors()
            .into_iter()
            .filter_map(|(_, attribute)| match attribute.kind {
                AttributeType::Vector { dims, .. } => Some(sizes(dims as usize).partition_rows),
                _ => None,
            });
    Ok(LoadJob {
        namespace: namespace.id(),
        claim,
        batch: Id16(shared.entropy.next_u128()),
        segment_bytes: policy.target_bytes,
        segment_rows: policy.target_rows,
        index_rows: index_rows.min().unwrap_or(0),
        sample: None,
        schema,
    })
}

/// Ends a load without publishing it, best effort. Its files become garbage.
pub(crate) async fn abort(namespace: &Arc<Namespace>, job: &LoadJob) {
    if namespace.id() == job.namespace && namespace.current_view().await.is_ok() {
        maintain::abort_claim(namespace, ClaimKind::Write, job.claim).await;
        maintain::consider_collection(namespace);
    }
}

/// Checks that a load can still be published. Errors: `Conflict`; as `check_writable`.
fn check_running(namespace: &Namespace, state: &State, job: &LoadJob) -> Result<()> {
    maintain::check_writable(namespace, state)?;
    let cause = if namespace.id() != job.namespace {
        "the namespace was deleted".to_owned()
    } else if !state.is_loading(job.claim) {
        "it was aborted, the namespace was restored, or nothing was uploaded for `gc.claim_grace`"
            .to_owned()
    } else if let Some(conflict) = job.schema_conflict(&state.schema) {
        conflict
    } else {
        return Ok(());
    };
    let message = format!(
        "the load into namespace `{}` has ended, since {cause}: start it again",
        namespace.name
    );
    Err(Error::new(ErrorKind::Conflict, Code::LoadEnded, message))
}
