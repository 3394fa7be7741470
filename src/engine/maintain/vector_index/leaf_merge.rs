//! Streams the leaves of an index through a merge with those of appended rows, and uploads the result.

use std::sync::Arc;

use bytes::Bytes;

use super::files::IndexFiles;
use super::members::NewNumbers;
use crate::error::Result;
use crate::format::vector_index::DirectoryWriter;
use crate::namespace::Namespace;
use crate::segment::Leaves;
use crate::store::cache::Admission;
use crate::types::ObjectRef;
use crate::vector::leaves::{Directory, LeafMerger};

/// Bytes of leaves that are read and merged in one job.
const BATCH_BYTES_MAX: u64 = 8 << 20;
/// A file of merged leaves takes the memory of a build divided by this. The builder holds a third for the appended rows.
const FILE_DIVISOR: usize = 4;

/// A merge in progress.
pub(super) struct LeafMerge<'a> {
    namespace: &'a Namespace,
    base: Arc<Leaves>,
    file_bytes: usize,
    next_leaf: u32,
    uploaded: Vec<ObjectRef>,
    output: Output,
}

/// The state that the jobs of a merge pass on.
struct Output {
    merger: LeafMerger,
    renumbering: Arc<NewNumbers>,
    writer: DirectoryWriter,
    /// The merged leaves that are not uploaded yet.
    bytes: Vec<u8>,
}

/// A leaf to merge: its number in the base, if it has one, and its appended entries.
type LeafInput = (Option<u32>, Bytes);

impl<'a> LeafMerge<'a> {
    pub(super) fn new(
        namespace: &'a Namespace,
        (base, directory): (Arc<Leaves>, &Arc<Directory>),
        renumbering: Arc<NewNumbers>,
        memory_bytes: usize,
    ) -> Self {
        Self {
            namespace,
            file_bytes: memory_bytes / FILE_DIVISOR,
            next_leaf: 0,
            uploaded: Vec::new(),
            output: Output {
                merger: LeafMerger::new(Arc::clone(directory)),
                renumbering,
                writer: DirectoryWriter::default(),
                bytes: Vec::new(),
            },
            base,
        }
    }

    /// Merges the next leaves, as far as `run` holds those of the `appended` rows.
    pub(super) async fn add_run(
        mut self,
        appended: &Directory,
        run: Vec<u8>,
        files: &mut IndexFiles<'_>,
    ) -> Result<Self> {
        let mut run = Bytes::from(run);
        loop {
            let batch = self.next_batch(appended, &mut run);
            if batch.is_empty() {
                return Ok(self);
            }
            let base_leaves = batch.iter().filter_map(|(leaf, _)| *leaf).collect();
            let base_leaves = self.base.read(base_leaves, Admission::Bypass).await?;
            let mut output = self.output;
            let merge = move || {
                output.push(&batch, base_leaves);
                output
            };
            self.output = self.namespace.shared.compute.run_background(merge).await?;
            if self.output.bytes.len() >= self.file_bytes {
                let bytes = std::mem::take(&mut self.output.bytes);
                self.uploaded.push(files.upload(bytes).await?);
            }
        }
    }

    /// Takes the next leaves from the start of `run`; none once it is used up.
    fn next_batch(&mut self, appended: &Directory, run: &mut Bytes) -> Vec<LeafInput> {
        let max_bytes = BATCH_BYTES_MAX.min(self.file_bytes as u64).max(1);
        let (mut batch, mut n_bytes) = (Vec::new(), 0);
        while n_bytes < max_bytes && (self.next_leaf as usize) < appended.leaves() {
            let range = appended.range(self.next_leaf);
            let length = range.end - range.start;
            if length > run.len() as u64 {
                break;
            }
            let base_leaf = self.output.merger.base_leaf(appended, self.next_leaf);
            n_bytes += length + self.base.total_bytes(base_leaf.as_slice());
            batch.push((base_leaf, run.split_to(length as usize)));
            self.next_leaf += 1;
        }
        batch
    }

    /// Uploads the last leaves, and the directory of an index of `n_vectors`. Returns that, and the files of leaves.
    pub(super) async fn finish(
        self,
        appended: Directory,
        n_vectors: u32,
        files: &mut IndexFiles<'_>,
    ) -> Result<(ObjectRef, Vec<ObjectRef>)> {
        let (output, mut leaves) = (self.output, self.uploaded);
        if !output.bytes.is_empty() {
            leaves.push(files.upload(output.bytes).await?);
        }
        let directory = output.merger.finish(appended, n_vectors);
        let directory = files.upload(output.writer.finish(Some(&directory))).await?;
        Ok((directory, leaves))
    }
}

impl Output {
    /// Merges a batch with the leaves of the base that are not empty, which are ascending.
    fn push(&mut self, batch: &[LeafInput], base_leaves: Vec<(u32, Bytes)>) {
        let mut base_leaves = base_leaves.into_iter().peekable();
        let renumber = |number| self.renumbering.get(number);
        for (base_leaf, appended_bytes) in batch {
            let found = base_leaves.next_if(|(leaf, _)| Some(*leaf) == *base_leaf);
            let (base_bytes, start) = (found.unwrap_or_default().1, self.bytes.len());
            self.merger
                .push(&base_bytes, appended_bytes, renumber, &mut self.bytes);
            self.writer.add_leaf(&self.bytes[start..]);
        }
    }
}
