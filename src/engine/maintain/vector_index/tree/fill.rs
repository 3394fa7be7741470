//! The task that writes the leaves of one partition: the entries that the base has in them, and those of its records.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;

use super::workspace::Workspace;
use crate::boxed;
use crate::error::{Error, Result};
use crate::lsm::tree_build::{BuildInput, FilledLeaves, Records, TaskOutput};
use crate::maintain::vector_index::members::{NewNumbers, base_reader, check_claim};
use crate::namespace::Namespace;
use crate::segment::Leaves;
use crate::store::cache::Admission;
use crate::vector::leaves::{Entries, Group, Page, StoredLeaf, TreePlan, encode_partition};
use crate::vector::rabitq::BLOCK_ROWS;

/// The records of one pass, and a file of leaves, each take the memory of a build divided by this.
const PASS_DIVISOR: usize = 3;
const FILE_DIVISOR: usize = 4;
/// Leaves that are read and written in one job.
const BATCH_LEAVES: usize = BLOCK_ROWS;

/// The same leaves in the base.
struct BaseLeaves {
    leaves: Arc<Leaves>,
    first_leaf: u32,
    renumbering: Arc<NewNumbers>,
}

/// The state that the jobs of a pass hand on.
struct Output {
    entries: Entries,
    stored: Vec<StoredLeaf>,
    /// The leaves that are not uploaded yet.
    bytes: Vec<u8>,
}

#[boxed]
pub(super) async fn fill(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    plan: Arc<TreePlan>,
    leaves: &FilledLeaves,
    records: &[Records],
) -> Result<TaskOutput> {
    let namespace = workspace.namespace;
    let (groups, base) = match leaves {
        FilledLeaves::Added(file) => (workspace.read_groups(&plan, file).await?, None),
        FilledLeaves::OfBase(groups) => open_base(namespace, input, Some(groups.clone())).await?,
        FilledLeaves::Outliers => open_base(namespace, input, None).await?,
    };
    let (compute, memory_bytes) = (
        &namespace.shared.compute,
        namespace.shared.options.vector_index.build_memory(),
    );
    let record_bytes: u64 = records.iter().map(Records::bytes).sum();
    let n_passes = (record_bytes as usize)
        .div_ceil((memory_bytes / PASS_DIVISOR).max(1))
        .max(1);
    let all_leaves: Vec<u32> = (0..(groups.len() * BLOCK_ROWS).max(1) as u32).collect();
    let mut files = workspace.index_files();
    let mut uploaded = Vec::new();
    let (mut stored, mut bytes) = (Vec::new(), Vec::new());
    for pass in all_leaves.chunks(all_leaves.len().div_ceil(n_passes)) {
        let entries = Entries::new(&plan, pass[0]..pass[0] + pass.len() as u32);
        let entries = read_entries(workspace, entries, records).await?;
        let mut output = Output {
            entries,
            stored,
            bytes,
        };
        for batch in pass.chunks(BATCH_LEAVES) {
            check_claim(namespace, input)?;
            let (batch, base_leaves) = (batch.to_vec(), read_base(base.as_ref(), batch).await?);
            let renumbering = base.as_ref().map(|base| Arc::clone(&base.renumbering));
            output = compute
                .run_background(move || output.write(batch, base_leaves, renumbering.as_deref()))
                .await?;
            if output.bytes.len() >= (memory_bytes / FILE_DIVISOR).max(1) {
                uploaded.push(files.upload(std::mem::take(&mut output.bytes)).await?);
            }
        }
        (stored, bytes) = (output.stored, output.bytes);
    }
    if !bytes.is_empty() {
        uploaded.push(files.upload(bytes).await?);
    }
    let checksum = stored.last().map_or(0, |leaf| leaf.checksum);
    let encode = move || {
        let filled = groups.into_iter().zip(stored.as_chunks().0);
        let groups: Vec<Group> = filled
            .map(|(group, leaves)| group.with_leaves(leaves))
            .collect();
        (!groups.is_empty()).then(|| encode_partition(&groups, crc32c::crc32c))
    };
    Ok(TaskOutput::Filled {
        leaves: uploaded,
        pages: match compute.run_background(encode).await? {
            Some(pages) => Some(files.upload(pages).await?),
            None => None,
        },
        checksum,
    })
}

/// Opens some groups of the base, or else its outliers. There are none without a base.
async fn open_base(
    namespace: &Namespace,
    input: &BuildInput,
    numbers: Option<Range<u32>>,
) -> Result<(Vec<Group>, Option<BaseLeaves>)> {
    let Some(reader) = base_reader(namespace, input) else {
        return Ok((Vec::new(), None));
    };
    let index = reader.open().await?;
    let tree = index.leaves.as_ref().map(|leaves| (leaves, leaves.tree()));
    let tree = tree.filter(|(_, tree)| {
        numbers
            .as_ref()
            .is_none_or(|numbers| numbers.end <= tree.groups())
    });
    let (leaves, tree) =
        tree.ok_or_else(|| Error::invalid("the task of an index build does not fit its base"))?;
    let numbers = numbers.unwrap_or(tree.groups()..tree.groups());
    reader
        .load_pages(leaves, numbers.clone().map(Page::Group).collect())
        .await?;
    let base = BaseLeaves {
        leaves: Arc::clone(leaves),
        first_leaf: numbers.start * BLOCK_ROWS as u32,
        renumbering: NewNumbers::new(namespace, input, &index).await?,
    };
    Ok((
        numbers
            .filter_map(|number| tree.group(number).cloned())
            .collect(),
        Some(base),
    ))
}

async fn read_entries(
    workspace: &Workspace<'_>,
    mut entries: Entries,
    records: &[Records],
) -> Result<Entries> {
    let mut reads = workspace.read_records(records);
    while let Some(bytes) = reads.try_next().await? {
        let push = move || {
            entries.push(&bytes);
            entries
        };
        entries = workspace
            .namespace
            .shared
            .compute
            .run_background(push)
            .await?;
    }
    Ok(entries)
}

/// The leaves of a batch that are not empty in the base, ascending, and numbered like it.
async fn read_base(base: Option<&BaseLeaves>, batch: &[u32]) -> Result<Vec<(u32, Bytes)>> {
    let Some(base) = base else {
        return Ok(Vec::new());
    };
    let leaves = batch.iter().map(|leaf| base.first_leaf + leaf).collect();
    let leaves = base
        .leaves
        .read(leaves, Admission::Bypass)
        .await?
        .into_iter();
    Ok(leaves
        .map(|(leaf, bytes)| (leaf - base.first_leaf, bytes))
        .collect())
}

impl Output {
    fn write(
        mut self,
        batch: Vec<u32>,
        base_leaves: Vec<(u32, Bytes)>,
        renumbering: Option<&NewNumbers>,
    ) -> Self {
        let mut base_leaves = base_leaves.into_iter().peekable();
        for leaf in batch {
            let (_, base_leaf) = base_leaves
                .next_if(|(number, _)| *number == leaf)
                .unwrap_or_default();
            let start = self.bytes.len();
            self.entries.write_leaf(
                leaf,
                &base_leaf,
                |number| renumbering?.get(number),
                &mut self.bytes,
            );
            self.stored.push(StoredLeaf {
                bytes: (self.bytes.len() - start) as u64,
                checksum: crc32c::crc32c(&self.bytes[start..]),
            });
        }
        self
    }
}
