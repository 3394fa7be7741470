//! The build of one vector index under a claim: numbers its rows, writes its tree and commits.

use std::sync::Arc;

use super::files::{IndexFiles, WrittenIndex, discarded_error};
use super::members::{Member, Numbers, base_reader, count_vectors, first_numbers};
use super::tree::write_tree;
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::vector_index::TreeRoot;
use crate::lsm::tree_build::BuildInput;
use crate::lsm::vector_index::{BuiltVectorIndex, IndexMember};
use crate::lsm::vector_policy::{IndexJob, live_share};
use crate::lsm::{Entry, RowNumbers, Segment, State, VectorIndex};
use crate::maintain::commit::commit_claimed;
use crate::namespace::{Namespace, View};
use crate::runtime::shutdown::Shutdown;
use crate::store::StoreKind;
use crate::types::{AttributeType, DistanceMetric, NamespaceSchema, WalSeq};

/// The work of a build.
#[derive(Debug, Clone, Copy)]
pub(super) struct BuildWork {
    /// The live rows that it indexed from their vectors.
    pub(super) rows: u64,
    pub(super) is_append: bool,
}

/// Builds and commits an index, unless `stop` is triggered first. Returns the resulting state.
#[boxed]
pub(super) async fn build_claimed(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    view: &View,
    job: &IndexJob,
    stop: &Shutdown,
) -> Result<(Arc<State>, BuildWork)> {
    let segments = job.inputs.iter().map(|id| view.state.segment(*id).cloned());
    let segments: Option<Vec<Arc<Segment>>> = segments.collect();
    let segments = segments.ok_or_else(|| discarded_error(namespace, "a segment is gone"))?;
    let mut input = input_of(namespace, claim, &view.state.schema, job, segments)?;
    // A slow index may owe that to rows that are gone, and an append would keep its calibration.
    if job.is_base_stale && is_base_slow(namespace, &input).await {
        input.base = None;
    }
    let shape = (input.metric, input.dims);
    let build_and_load = async {
        let (built, work) = build(namespace, input, IndexFiles::new(namespace, claim)).await?;
        load_ahead(namespace, &built, shape).await;
        Ok::<_, Error>((built, work))
    };
    let (built, work) = tokio::select! {
        biased;
        () = stop.triggered() => Err(discarded_error(namespace, "the server is shutting down")),
        outcome = build_and_load => outcome,
    }?;
    match commit_claimed(namespace, claim, Entry::VectorIndex { claim, built }).await? {
        Ok(state) => Ok((state, work)),
        Err(reason) => Err(discarded_error(namespace, reason)),
    }
}

/// Loads the leaves of a new index from a remote store before the commit, if the replaced index has resident leaves.
///
/// Otherwise each query after the commit would read single leaves, and those many requests would delay the load of the whole index.
#[boxed]
async fn load_ahead(
    namespace: &Namespace,
    built: &BuiltVectorIndex,
    shape: (DistanceMetric, usize),
) {
    let shared = &namespace.shared;
    let replaces_resident_leaves = namespace.view().vector_indexes.iter().any(|reader| {
        built
            .replaced
            .iter()
            .any(|key| *key == reader.index().key())
            && reader.resident_leaves().is_some()
    });
    let reader = shared.index_storage().reader(&built.index, &[], shape);
    // Queries use the replaced leaves until the commit, so both must fit.
    let has_room = reader.leaf_bytes() <= shared.cache.codes_room_bytes() / 2;
    if shared.bucket.kind() == StoreKind::Http
        && replaces_resident_leaves
        && has_room
        && let Err(error) = reader.make_resident_ahead().await
    {
        let error = error.chain();
        tracing::debug!(namespace = %namespace.name, error, "new vector index is not cached");
    }
}

/// The input of a job over these segments. Errors: `Unavailable` if its attribute is gone.
pub(super) fn input_of(
    namespace: &Namespace,
    claim: WalSeq,
    schema: &NamespaceSchema,
    job: &IndexJob,
    segments: Vec<Arc<Segment>>,
) -> Result<BuildInput> {
    let kind = schema.by_id(job.attribute).map(|attribute| attribute.kind);
    let (Some(AttributeType::Vector { dims, .. }), Some(metric)) =
        (kind, schema.index_metric(job.attribute))
    else {
        return Err(discarded_error(namespace, "its attribute is gone"));
    };
    Ok(BuildInput {
        claim,
        attribute: job.attribute,
        metric,
        dims: dims as usize,
        segments,
        replaced: job.replaced.clone(),
        base: job.base.clone(),
    })
}

/// Uploads an index. A base that cannot be read is reported, and left out.
#[boxed]
pub(super) async fn build(
    namespace: &Namespace,
    mut input: BuildInput,
    mut files: IndexFiles<'_>,
) -> Result<(BuiltVectorIndex, BuildWork)> {
    let members = Member::open_all(namespace, &input, 0..input.segments.len()).await?;
    let written = loop {
        if count_vectors(&members) == 0 {
            break WrittenIndex {
                directory: files.upload(TreeRoot::seal_empty()).await?,
                leaves: Vec::new(),
                tree: None,
                n_appended: None,
            };
        }
        let error = match write_tree(namespace, &input, &members).await {
            Ok(written) => break written,
            Err(error) => error,
        };
        if !base_reader(namespace, &input).is_some_and(|base| base.is_damaged_by(&error)) {
            return Err(error);
        }
        namespace.shared.report_damage(&error);
        input.base = None;
    };
    describe(namespace, &input, &members, written, files).await
}

async fn is_base_slow(namespace: &Namespace, input: &BuildInput) -> bool {
    let Some(base) = base_reader(namespace, input) else {
        return false;
    };
    // The append meets the same error, and works around it.
    let leaves = base.open().await.ok().and_then(|base| base.leaves);
    leaves.is_some_and(|leaves| leaves.tree().is_slow())
}

/// Uploads the row maps of a written index, and returns its metadata.
pub(super) async fn describe(
    namespace: &Namespace,
    input: &BuildInput,
    members: &[Arc<Member>],
    written: WrittenIndex,
    mut files: IndexFiles<'_>,
) -> Result<(BuiltVectorIndex, BuildWork)> {
    let (mut index_members, mut live_rows, mut estimated_rows) = (Vec::new(), 0, 0);
    for (segment, member) in input.segments.iter().zip(members) {
        live_rows += member.n_live;
        let numbering = match &member.numbers {
            Numbers::From(first_number) => Some((segment.rows, RowNumbers::From(*first_number))),
            Numbers::Listed(numbers) => files.store_numbers(numbers.to_vec()).await?,
        };
        if let Some((rows, numbering)) = numbering {
            estimated_rows += live_share(segment, rows);
            index_members.push(IndexMember {
                segment: segment.id,
                rows,
                numbering,
            });
        }
    }
    // The policy compares its estimates with this, and must not take a new index for a worn one.
    let live_rows = live_rows.min(estimated_rows);
    let index = VectorIndex {
        attribute: input.attribute,
        numbers: first_numbers(namespace, input)?.pop().unwrap_or(0),
        live_rows,
        directory: written.directory,
        leaves: written.leaves,
        tree: written.tree,
    };
    let built = BuiltVectorIndex {
        index: Arc::new(index),
        members: index_members,
        replaced: input.replaced.clone(),
    };
    let work = BuildWork {
        rows: written.n_appended.unwrap_or(live_rows),
        is_append: written.n_appended.is_some(),
    };
    Ok((built, work))
}
