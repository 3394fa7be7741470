//! The start of a tree's build: samples the new rows, and divides the work.

use std::ops::Range;
use std::sync::Arc;

use super::steps::{Next, assign_step};
use super::workspace::Workspace;
use crate::boxed;
use crate::error::Result;
use crate::lsm::tree_build::{BuildInput, NewPartition, TreeBuild};
use crate::maintain::vector_index::members::{Member, Window, base_reader, count_vectors};
use crate::namespace::{Namespace, with_segment_context};
use crate::vector::leaves::{BuildOptions, Round, Tree, TreePlan, encode_partition};
use crate::vector::rabitq::BLOCK_ROWS;

/// Tasks that assign the rows of one partition: short ones share a step more evenly.
const BATCHES_PER_PARTITION: u64 = 3;
/// Sampled vectors that are read at once.
const SAMPLE_BATCH_ROWS: usize = 1_024;

/// The options for `n_vectors` of an input.
pub(super) fn build_options(
    namespace: &Namespace,
    input: &BuildInput,
    n_vectors: u32,
) -> BuildOptions {
    BuildOptions {
        metric: input.metric,
        dims: input.dims,
        rows: n_vectors,
        seed: input.claim.0,
        memory_bytes: namespace.shared.options.vector_index.build_memory(),
    }
}

/// Plans a tree of the members, and returns its first tasks. `new_members` lack the vectors that the input's base has.
#[boxed]
pub(in crate::maintain::vector_index) async fn begin(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    members: &[Arc<Member>],
    new_members: &[Arc<Member>],
) -> Result<Next> {
    let namespace = workspace.namespace;
    let partition_rows = partition_rows(namespace, input);
    let base = open_base(namespace, input).await?;
    let n_vectors = count_vectors(members);
    let n_added = count_vectors(new_members);
    let count_partitions = |n_rows: u32| u64::from(n_rows).div_ceil(partition_rows).max(1);
    let base_partitions = base
        .as_ref()
        .map(|base| divide(base, count_partitions(n_vectors - n_added)));
    let (options, n_partitions) = (
        build_options(namespace, input, n_added),
        count_partitions(n_added) as usize,
    );
    let n_sampled = TreePlan::sample_rows(options, base.as_deref(), n_partitions);
    let (rows, vectors) = sample(input, new_members, n_sampled).await?;
    let make_plan = move || match base.as_deref().filter(|_| n_added == 0) {
        Some(base) => (TreePlan::without_rows(base), None),
        None => {
            let (plan, parents) =
                TreePlan::new(options, base.as_deref(), (&rows, vectors), n_partitions);
            (plan, Some(parents))
        }
    };
    let (plan, parents) = namespace.shared.compute.run_background(make_plan).await?;
    let mut partitions = Vec::new();
    if let Some(parents) = parents {
        let file = workspace
            .put(encode_partition(&parents.groups, crc32c::crc32c))
            .await?;
        let ends = parents
            .starts
            .iter()
            .skip(1)
            .copied()
            .chain([(parents.groups.len() * BLOCK_ROWS) as u32]);
        partitions.extend(
            parents
                .starts
                .iter()
                .zip(ends)
                .map(|(start, end)| NewPartition {
                    file: file.clone(),
                    leaves: *start..end,
                }),
        );
    }
    let build = TreeBuild {
        claim: input.claim,
        input: workspace.put_input(input).await?,
        plan: workspace.put(plan.to_bytes()).await?,
        round: if n_added == 0 {
            Round::ALL.len() - 1
        } else {
            0
        },
        batches: batches(new_members, partition_rows / BATCHES_PER_PARTITION),
        base_partitions: base_partitions.unwrap_or_default(),
        partitions,
        n_vectors,
        n_added,
        round_files: Vec::new(),
    };
    Ok(assign_step(build))
}

/// The tree that the input's rows are appended to, with all its branches.
async fn open_base(namespace: &Namespace, input: &BuildInput) -> Result<Option<Arc<Tree>>> {
    let Some(reader) = base_reader(namespace, input) else {
        return Ok(None);
    };
    let Some(leaves) = reader.open_leaves().await? else {
        return Ok(None);
    };
    let branches = leaves.tree().branch_pages().collect();
    reader.load_pages(&leaves, branches).await?;
    Ok(Some(Arc::clone(leaves.tree())))
}

/// Divides the groups of a tree into up to `count` runs of about equal bytes. So a partition that has grown is split.
fn divide(tree: &Tree, count: u64) -> Vec<Range<u32>> {
    let all_bytes = tree.group_range(tree.groups() - 1).end.max(1);
    let partition_of =
        |group: &u32| (tree.group_range(*group).start * count / all_bytes).min(count - 1);
    let groups: Vec<u32> = (0..tree.groups()).collect();
    let runs = groups.chunk_by(|a, b| partition_of(a) == partition_of(b));
    runs.map(|run| run[0]..run[0] + run.len() as u32).collect()
}

/// Divides members into at least one run, each of about `n_vectors` or one segment.
fn batches(members: &[Arc<Member>], n_vectors: u64) -> Vec<Range<usize>> {
    let (mut batches, mut start, mut count) = (Vec::new(), 0, 0);
    for (position, member) in members.iter().enumerate() {
        let n_own = member.vector_rows.count() as u64;
        if count > 0 && n_own > 0 && count + n_own > n_vectors {
            batches.push(start..position);
            count = 0;
        }
        // Members of the base need not be opened again.
        start = if count == 0 { position } else { start };
        count += n_own;
    }
    batches.push(start..members.len());
    batches
}

/// Reads up to `count` vectors, one from each of as many equal runs. Their numbers ascend.
async fn sample(input: &BuildInput, members: &[Arc<Member>], count: usize) -> Result<Window> {
    const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;
    let n_vectors = u64::from(count_vectors(members));
    let count = n_vectors.min(count as u64);
    // Not at equal distances, since the kinds of rows may take turns.
    let ordinal = |run: u64| {
        let (start, end) = (run * n_vectors / count, (run + 1) * n_vectors / count);
        start + ((run as f64 * GOLDEN_RATIO).fract() * (end - start) as f64) as u64
    };
    let (mut ordinals, mut next_ordinal) = ((0..count).map(ordinal).peekable(), 0);
    let (mut numbers, mut vectors) = (Vec::new(), Vec::with_capacity(count as usize * input.dims));
    for member in members {
        let is_drawn = |_: &usize| {
            next_ordinal += 1;
            ordinals.next_if_eq(&(next_ordinal - 1)).is_some()
        };
        // A segment's row count fits in a u32.
        let rows: Vec<u32> = member
            .vector_rows
            .iter()
            .filter(is_drawn)
            .map(|row| row as u32)
            .collect();
        for rows in rows.chunks(SAMPLE_BATCH_ROWS) {
            let read = member.reader.row_vectors(input.attribute, rows).await;
            read.map_err(|error| with_segment_context(error, member.reader.segment()))?
                .for_each(|row, vector| {
                    numbers.push(member.numbers.of(row));
                    vectors.extend_from_slice(vector);
                });
        }
        tokio::task::yield_now().await;
    }
    Ok((numbers, vectors))
}

/// The rows of a partition of the input's tree.
pub(in crate::maintain::vector_index) fn partition_rows(
    namespace: &Namespace,
    input: &BuildInput,
) -> u64 {
    let sizes = namespace.shared.options.vector_index_sizes();
    sizes(input.dims).partition_rows
}
