//! The calibration of a new tree: the holder of the claim runs the calibration queries among the trained centroids.

use std::sync::Arc;

use futures::TryStreamExt;

use super::assign::SLICE_DIVISOR;
use super::workspace::Workspace;
use crate::boxed;
use crate::error::Result;
use crate::format::vector_index::in_object;
use crate::lsm::tree_build::{BuildInput, Records};
use crate::maintain::vector_index::members::check_claim;
use crate::types::ObjectRef;
use crate::vector::leaves::{Calibration, Page, PageLocation, RootKind, Tree, TreePlan};

/// Returns the plan with the spills and the stop threshold that suit the calibration queries, given the shares of the tasks and the
/// file of each partition.
///
/// Centroids that do not fit in memory are loaded page by page, and dropped between two calibration queries.
#[boxed]
pub(super) async fn calibrate(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    plan: Arc<TreePlan>,
    shares: &[ObjectRef],
    files: &[ObjectRef],
) -> Result<TreePlan> {
    let shared = &workspace.namespace.shared;
    let mut calibration = Calibration::new(&plan);
    for file in shares {
        let add = move |bytes: &[u8]| calibration.add(bytes).map(|()| calibration);
        calibration = workspace.read(file, add).await?;
    }
    let mut searches = calibration.into_searches(Arc::clone(&plan));
    let max_bytes = (shared.options.vector_index.build_memory() / SLICE_DIVISOR) as u64;
    let (root_parts, mut tree) = open_centroids(workspace, &plan, files, max_bytes).await?;
    let mut n_done_at_opening = 0;
    loop {
        check_claim(workspace.namespace, input)?;
        let searched_tree = Arc::clone(&tree);
        let run = move || (searches.run(&searched_tree), searches);
        let missing_pages;
        (missing_pages, searches) = shared.compute.run_background(run).await?;
        if missing_pages.is_empty() {
            let finish = move || searches.finish(&tree);
            return shared.compute.run_background(finish).await;
        }
        if tree.memory_bytes() > max_bytes && searches.n_done() > n_done_at_opening {
            tree = Arc::new(plan.open_centroids(RootKind::Branches, &root_parts)?);
            n_done_at_opening = searches.n_done();
        } else {
            load_pages(workspace, &tree, files, &missing_pages).await?;
        }
    }
}

/// Returns the part of the root for each partition, and the tree of that root: with all its pages if they take at most `max_bytes`.
async fn open_centroids(
    workspace: &Workspace<'_>,
    plan: &Arc<TreePlan>,
    files: &[ObjectRef],
    max_bytes: u64,
) -> Result<(Vec<Vec<u8>>, Arc<Tree>)> {
    let all_fit = files.iter().map(|file| file.bytes).sum::<u64>() <= max_bytes;
    let mut root_parts = Vec::new();
    let mut partitions = Vec::new();
    for file in files {
        let plan = Arc::clone(plan);
        let decode = move |bytes: &[u8]| {
            let part = RootKind::Branches.encode_part(plan.space(), bytes, crc32c::crc32c)?;
            Ok((part, all_fit.then(|| bytes.to_vec())))
        };
        let (part, bytes) = workspace.read(file, decode).await?;
        root_parts.push(part);
        partitions.extend(bytes);
    }
    let tree = plan.open_centroids(RootKind::Branches, &root_parts)?;
    let load = move || {
        for (partition, bytes) in partitions.into_iter().enumerate() {
            tree.load_partition(partition, &bytes)?;
        }
        Ok((root_parts, Arc::new(tree)))
    };
    workspace
        .namespace
        .shared
        .compute
        .run_background(load)
        .await?
}

async fn load_pages(
    workspace: &Workspace<'_>,
    tree: &Tree,
    files: &[ObjectRef],
    wanted: &[Page],
) -> Result<()> {
    let missing = tree.locate_missing(wanted);
    let as_run = |(_, location): &(Page, PageLocation)| Records {
        path: files[location.partition].path.clone(),
        range: location.range.clone(),
        checksum: location.checksum,
    };
    let runs: Vec<Records> = missing.iter().map(as_run).collect();
    let mut reads = workspace.read_records(&runs);
    for ((page, _), run) in missing.iter().zip(&runs) {
        let bytes = reads.try_next().await?.unwrap_or_default();
        let outcome = tree.load(*page, &bytes);
        outcome.map_err(|error| in_object(error, &run.path))?;
    }
    Ok(())
}
