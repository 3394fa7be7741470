//! The vector indexes of a distributed load, whose segments no state refers to yet. Their ids must differ.

use std::sync::Arc;

use super::build::{build, describe, input_of};
use super::files::IndexFiles;
use super::members::{Member, count_vectors};
use super::tree::{self, Next, Workspace, partition_rows};
use crate::boxed;
use crate::error::Result;
use crate::lsm::tree_build::{BuildInput, LoadIndexing};
use crate::lsm::vector_index::BuiltVectorIndex;
use crate::lsm::vector_policy::IndexJob;
use crate::lsm::{IndexedRows, LoadJob, Segment};
use crate::namespace::Namespace;
use crate::types::AttrId;

/// Builds an index of `attribute` over the segments, and lists it in them.
#[boxed]
pub(crate) async fn index_unpublished(
    namespace: &Namespace,
    load: &LoadJob,
    attribute: AttrId,
    segments: &mut [Segment],
) -> Result<()> {
    let input = load_input(namespace, load, attribute, segments)?;
    let (built, _) = build(
        namespace,
        input,
        IndexFiles::beside_others(namespace, load.claim),
    )
    .await?;
    list_in(segments, built);
    Ok(())
}

/// Takes the outputs of the last tasks, and returns the next ones. There are none once the segments list an index of each attribute.
#[boxed]
pub(crate) async fn advance_unpublished(
    namespace: &Namespace,
    load: &LoadJob,
    mut indexing: LoadIndexing,
) -> Result<LoadIndexing> {
    while let Some((_, attribute)) = load.schema.vectors().get(indexing.n_attributes) {
        if load.schema.index_metric(attribute.id).is_none() {
            indexing.n_attributes += 1;
            continue;
        }
        let input = load_input(namespace, load, attribute.id, &indexing.segments)?;
        let open_members = || Member::open_all(namespace, &input, 0..input.segments.len());
        let workspace = Workspace::in_bucket(namespace, load.claim);
        let next = if let Some(build) = indexing.build.take() {
            let outputs = std::mem::take(&mut indexing.outputs);
            tree::advance(&workspace, &input, build, outputs).await?
        } else {
            let members = open_members().await?;
            let n_vectors = u64::from(count_vectors(&members));
            if n_vectors <= partition_rows(namespace, &input) {
                index_unpublished(namespace, load, attribute.id, &mut indexing.segments).await?;
                indexing.n_attributes += 1;
                continue;
            }
            tree::begin(&workspace, &input, &members, &members).await?
        };
        match next {
            Next::Tasks(build, tasks) => {
                (indexing.build, indexing.tasks) = (Some(*build), tasks);
                return Ok(indexing);
            }
            Next::Done(written) => {
                let files = IndexFiles::beside_others(namespace, load.claim);
                let (built, _) =
                    describe(namespace, &input, &open_members().await?, written, files).await?;
                list_in(&mut indexing.segments, built);
                indexing.n_attributes += 1;
            }
        }
    }
    indexing.tasks.clear();
    Ok(indexing)
}

fn load_input(
    namespace: &Namespace,
    load: &LoadJob,
    attribute: AttrId,
    segments: &[Segment],
) -> Result<BuildInput> {
    let job = IndexJob {
        attribute,
        inputs: segments.iter().map(|segment| segment.id).collect(),
        replaced: Vec::new(),
        base: None,
        is_base_stale: false,
    };
    let segments = segments.iter().cloned().map(Arc::new).collect();
    input_of(namespace, load.claim, &load.schema, &job, segments)
}

fn list_in(segments: &mut [Segment], built: BuiltVectorIndex) {
    for member in built.members {
        if let Some(segment) = segments
            .iter_mut()
            .find(|segment| segment.id == member.segment)
        {
            segment.vector_indexes.push(IndexedRows {
                index: Arc::clone(&built.index),
                rows: member.rows,
                numbering: member.numbering,
            });
        }
    }
}
