//! The task that finds the leaves for the rows of some segments, and stores records for the partitions of those leaves.

use std::ops::Range;
use std::sync::Arc;

use super::workspace::Workspace;
use crate::boxed;
use crate::error::{Error, Result};
use crate::lsm::tree_build::{BuildInput, Records, TaskOutput};
use crate::maintain::vector_index::members::{Member, check_claim, push_vectors};
use crate::types::ObjectRef;
use crate::types::lock::Mutex;
use crate::vector::leaves::{Assigner, RowCentroids, TreePlan};

/// A slice of the centroids, and a batch of rows that waits for the slices, each take the memory of a build divided by this.
pub(super) const SLICE_DIVISOR: usize = 3;
/// A file of records has about this many bytes for each partition, and for this many at least.
const RECORD_BYTES_PER_PARTITION: usize = 1 << 20;
const RECORD_PARTITIONS_MIN: usize = 16;
/// A file of records takes at most the memory of a build divided by this: buffers grow in steps, and are copied into it.
const RECORD_FILE_DIVISOR: usize = 4;

/// All centroids of a round, in slices of whole partitions.
pub(super) struct CentroidSlices {
    plan: Arc<TreePlan>,
    /// The files of each slice; at least one.
    slices: Vec<Vec<ObjectRef>>,
    /// The only slice, which stays in memory. Several slices are read again for each batch of rows.
    resident: Option<Arc<RowCentroids>>,
}

impl CentroidSlices {
    /// Divides the files of partitions. Errors: `Corrupted` naming the file; `Unavailable`; `InvalidRequest` without any file.
    pub(super) async fn open(
        workspace: &Workspace<'_>,
        plan: &Arc<TreePlan>,
        files: &[ObjectRef],
    ) -> Result<Self> {
        let options = workspace.namespace.shared.options.vector_index;
        let mut centroids = Self {
            plan: Arc::clone(plan),
            slices: divide(files, (options.build_memory() / SLICE_DIVISOR) as u64),
            resident: None,
        };
        match &centroids.slices[..] {
            [] => {
                return Err(Error::invalid(
                    "the task of an index build names no centroids",
                ));
            }
            [files] => centroids.resident = Some(centroids.read(workspace, files, 0).await?),
            _ => {}
        }
        Ok(centroids)
    }

    async fn read(
        &self,
        workspace: &Workspace<'_>,
        files: &[ObjectRef],
        first_leaf: u32,
    ) -> Result<Arc<RowCentroids>> {
        let mut partitions = Vec::new();
        for file in files {
            partitions.push(workspace.read_groups(&self.plan, file).await?);
        }
        let plan = Arc::clone(&self.plan);
        let prepare = move || Arc::new(RowCentroids::new(&plan, first_leaf, partitions));
        workspace
            .namespace
            .shared
            .compute
            .run_background(prepare)
            .await
    }

    /// Passes each slice by the batch of an assigner, which then has the records of those rows.
    async fn write_batch(
        &self,
        workspace: &Workspace<'_>,
        input: &BuildInput,
        mut assigner: Assigner,
    ) -> Result<Assigner> {
        let namespace = workspace.namespace;
        let mut first_leaf = 0;
        for (position, files) in self.slices.iter().enumerate() {
            check_claim(namespace, input)?;
            let slice = match &self.resident {
                Some(slice) => Arc::clone(slice),
                None => self.read(workspace, files, first_leaf).await?,
            };
            first_leaf = slice.end_leaf();
            let is_last = position + 1 == self.slices.len();
            let rank = move || {
                match is_last {
                    true => assigner.write_batch(&slice),
                    false => assigner.compare_batch(&slice),
                }
                assigner
            };
            assigner = namespace.shared.compute.run_background(rank).await?;
        }
        Ok(assigner)
    }
}

/// Divides files into runs, each of at most `max_bytes` or of one file.
fn divide(files: &[ObjectRef], max_bytes: u64) -> Vec<Vec<ObjectRef>> {
    let mut runs = Vec::<Vec<ObjectRef>>::new();
    let mut run_bytes = 0;
    for file in files {
        run_bytes += file.bytes;
        match runs.last_mut().filter(|_| run_bytes <= max_bytes) {
            Some(run) => run.push(file.clone()),
            None => {
                runs.push(vec![file.clone()]);
                run_bytes = file.bytes;
            }
        }
    }
    runs
}

#[boxed]
pub(super) async fn assign(
    workspace: &Workspace<'_>,
    input: &BuildInput,
    assigner: Assigner,
    centroids: &CentroidSlices,
    segments: Range<usize>,
) -> Result<TaskOutput> {
    let namespace = workspace.namespace;
    let members = Member::open_all(namespace, input, segments).await?;
    let members = Member::beyond_base(namespace, input, &members).await?;
    let memory_bytes = namespace.shared.options.vector_index.build_memory();
    let n_partitions = assigner.n_partitions().max(RECORD_PARTITIONS_MIN);
    let file_bytes =
        (memory_bytes / RECORD_FILE_DIVISOR).min(RECORD_BYTES_PER_PARTITION * n_partitions);
    let batch_bytes = match centroids.resident {
        Some(_) => 1,
        None => (memory_bytes / SLICE_DIVISOR).max(1),
    };
    let stored_records = Mutex::new(Vec::new());
    let empty_if_full = |mut assigner: Assigner, (batch_bytes, file_bytes): (usize, usize)| {
        let stored_records = &stored_records;
        async move {
            if assigner.batch_bytes() >= batch_bytes {
                assigner = centroids.write_batch(workspace, input, assigner).await?;
            }
            if assigner.record_bytes() >= file_bytes {
                let records = store_records(workspace, &mut assigner).await?;
                stored_records.lock().extend(records);
            }
            Ok(assigner)
        }
    };
    let after_window = |assigner| empty_if_full(assigner, (batch_bytes, file_bytes));
    let receiver = (assigner, Assigner::push as _);
    let assigner = push_vectors(namespace, input, &members, receiver, after_window).await?;
    let assigner = empty_if_full(assigner, (1, 1)).await?;
    let compute = &namespace.shared.compute;
    let calibration = match compute.run_background(move || assigner.finish()).await? {
        Some(bytes) => Some(workspace.put(bytes).await?),
        None => None,
    };
    let records = std::mem::take(&mut *stored_records.lock());
    Ok(TaskOutput::Assigned {
        records,
        calibration,
    })
}

/// Stores the records that an assigner holds as one file. Returns the records of each partition that has any.
async fn store_records(
    workspace: &Workspace<'_>,
    assigner: &mut Assigner,
) -> Result<Vec<(usize, Records)>> {
    let mut bytes = Vec::with_capacity(assigner.record_bytes());
    let mut places = Vec::new();
    for (partition, records) in assigner.take_records().into_iter().enumerate() {
        if !records.is_empty() {
            let start = bytes.len() as u64;
            places.push((
                partition,
                start..start + records.len() as u64,
                crc32c::crc32c(&records),
            ));
            bytes.extend(records);
            tokio::task::yield_now().await;
        }
    }
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let file = workspace.put(bytes).await?;
    let in_file = |(partition, range, checksum)| {
        let path = file.path.clone();
        (
            partition,
            Records {
                path,
                range,
                checksum,
            },
        )
    };
    Ok(places.into_iter().map(in_file).collect())
}
