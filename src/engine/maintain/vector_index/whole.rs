//! The build of an index in one piece: trains it on all rows, or appends the new ones to its base.

use std::future::ready;
use std::sync::Arc;

use super::files::{IndexFiles, WrittenIndex};
use super::leaf_merge::LeafMerge;
use super::members::{Member, NewNumbers, base_reader, count_vectors, push_vectors};
use crate::boxed;
use crate::error::Result;
use crate::format::vector_index::DirectoryWriter;
use crate::lsm::tree_build::BuildInput;
use crate::lsm::vector_policy::initial_room;
use crate::namespace::Namespace;
use crate::runtime::JobClaim;
use crate::segment::VectorIndexReader;
use crate::vector::executor::SerialExecutor;
use crate::vector::leaves::{BuildOptions, Builder, LeafIndex, Progress};

/// A build in progress.
struct Build<'a, 'b> {
    namespace: &'a Namespace,
    input: &'a BuildInput,
    options: BuildOptions,
    files: &'a mut IndexFiles<'b>,
}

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

/// Writes the index of all members. A base that cannot be read is reported, and left out.
#[boxed]
pub(super) async fn write_whole(
    namespace: &Namespace,
    input: &BuildInput,
    members: &[Arc<Member>],
    files: &mut IndexFiles<'_>,
) -> Result<WrittenIndex> {
    let options = build_options(namespace, input, count_vectors(members));
    let vector_bytes = u64::from(options.rows) * (input.dims * size_of::<f32>()) as u64;
    let _memory = JobClaim::wait_for(vector_bytes.min(options.memory_bytes as u64)).await;
    let mut build = Build {
        namespace,
        input,
        options,
        files,
    };
    if let Some(base) = base_reader(namespace, input).filter(|_| options.rows > 0) {
        match build.append(&base, members).await {
            Err(error) if base.is_damaged_by(&error) => namespace.shared.report_damage(&error),
            Ok(None) => {}
            Ok(Some(written)) => return Ok(written),
            Err(error) => return Err(error),
        }
    }
    build.train(members).await
}

impl Build<'_, '_> {
    /// Writes a new index of all rows.
    async fn train(&mut self, members: &[Arc<Member>]) -> Result<WrittenIndex> {
        let (mut writer, mut leaves) = (DirectoryWriter::default(), Vec::new());
        let mut builder = (self.options.rows > 0).then(|| Builder::new(self.options));
        let mut directory = None;
        while let Some(this_pass) = builder.take() {
            let (run, progress) = self.run_pass(this_pass, members).await?;
            let add_run = move || {
                if let Some(directory) = progress.directory() {
                    writer.add_leaves(directory, &run);
                }
                (run, progress, writer)
            };
            let (run, progress);
            (run, progress, writer) = self
                .namespace
                .shared
                .compute
                .run_background(add_run)
                .await?;
            if !run.is_empty() {
                leaves.push(self.files.upload(run).await?);
            }
            match progress {
                Progress::NextPass(next_pass) => builder = Some(next_pass),
                Progress::Done(finished) => directory = Some(finished),
            }
        }
        Ok(WrittenIndex {
            directory: self
                .files
                .upload(writer.finish(directory.as_deref()))
                .await?,
            leaves,
            pages: Vec::new(),
            room: initial_room(self.options.rows.into()),
            n_appended: None,
        })
    }

    /// Writes the index of `base` with the other rows appended; `None` if it has no vectors.
    #[boxed]
    async fn append(
        &mut self,
        base: &VectorIndexReader,
        members: &[Arc<Member>],
    ) -> Result<Option<WrittenIndex>> {
        let (namespace, options, open_base) = (self.namespace, self.options, base.open().await?);
        let Some(base_leaves) = open_base.leaves.clone() else {
            return Ok(None);
        };
        let LeafIndex::Whole(directory) = base_leaves.directory().clone() else {
            return Ok(None);
        };
        let new_members = Member::beyond_base(namespace, self.input, members).await?;
        let renumbering = NewNumbers::new(namespace, self.input, &open_base).await?;
        let rows = count_vectors(&new_members);
        let mut merge = LeafMerge::new(
            namespace,
            (base_leaves, &directory),
            renumbering,
            options.memory_bytes,
        );
        let mut progress = match rows {
            0 => Progress::Done(Box::new(directory.without_rows())),
            _ => Progress::NextPass(Builder::appending_to(
                directory,
                BuildOptions { rows, ..options },
            )),
        };
        let mut run = Vec::new();
        loop {
            if let Some(directory) = progress.directory() {
                merge = merge.add_run(directory, run, self.files).await?;
            }
            match progress {
                Progress::NextPass(builder) => {
                    (run, progress) = self.run_pass(builder, &new_members).await?
                }
                Progress::Done(directory) => {
                    let (directory, leaves) =
                        merge.finish(*directory, options.rows, self.files).await?;
                    return Ok(Some(WrittenIndex {
                        directory,
                        leaves,
                        pages: Vec::new(),
                        room: base.index().room().saturating_sub(rows.into()),
                        n_appended: Some(rows.into()),
                    }));
                }
            }
        }
    }

    /// Runs one pass of the builder. Returns the leaves that it wrote.
    async fn run_pass(
        &self,
        builder: Builder,
        members: &[Arc<Member>],
    ) -> Result<(Vec<u8>, Progress)> {
        let push = |builder: &mut Builder, rows: &[u32], vectors: &[f32]| {
            builder.push(rows, vectors, &SerialExecutor)
        };
        let builder = push_vectors(
            self.namespace,
            self.input,
            members,
            (builder, push),
            |builder| ready(Ok(builder)),
        )
        .await?;
        let compute = &self.namespace.shared.compute;
        compute.run_background(move || builder.end_pass()).await
    }
}
