//! The build of one vector index under a claim: feeds vectors to the builder, uploads and commits.
//!
//! A build trains an index on all rows, or appends the new ones to the largest index that it replaces.

use std::sync::Arc;

use futures::TryStreamExt;

use super::files::{IndexFiles, WrittenIndex, discarded_error};
use super::leaf_merge::LeafMerge;
use super::members::{Member, count_vectors, split_off_indexed};
use crate::boxed;
use crate::error::Result;
use crate::format::vector_index::DirectoryWriter;
use crate::lsm::vector_index::{BuiltVectorIndex, IndexMember};
use crate::lsm::vector_policy::{IndexJob, initial_room, live_share};
use crate::lsm::{Entry, IndexedRows, LoadJob, Segment, State, VectorIndex};
use crate::maintain::commit::commit_claimed;
use crate::namespace::{Namespace, View, with_segment_context};
use crate::runtime::shutdown::Shutdown;
use crate::segment::{VectorIndexReader, VectorPiece};
use crate::store::cache::{Purpose, ScanShare};
use crate::types::{AttrId, AttributeType, NamespaceSchema, WalSeq};
use crate::vector::ivf::build::SerialExecutor;
use crate::vector::leaves::{BuildOptions, Builder, Progress};

/// The work of a build.
#[derive(Debug, Clone, Copy)]
pub(super) struct BuildWork {
    /// The live rows that it indexed from their vectors.
    pub(super) rows: u64,
    pub(super) is_append: bool,
}

/// An index with appended rows.
struct GrownIndex {
    written: WrittenIndex,
    n_vectors: u64,
    /// The room that is left.
    room: u64,
}

/// A build in progress.
struct Build<'a> {
    namespace: &'a Namespace,
    claim: WalSeq,
    attribute: AttrId,
    files: IndexFiles<'a>,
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
    let (built_index, work) = tokio::select! {
        biased;
        () = stop.triggered() => Err(discarded_error(namespace, "the server is shutting down")),
        outcome = build(namespace, claim, view, job) => outcome,
    }?;
    match commit_claimed(
        namespace,
        claim,
        Entry::VectorIndex {
            claim,
            built: built_index,
        },
    )
    .await?
    {
        Ok(state) => Ok((state, work)),
        Err(reason) => Err(discarded_error(namespace, reason)),
    }
}

async fn build(
    namespace: &Namespace,
    claim: WalSeq,
    view: &View,
    job: &IndexJob,
) -> Result<(BuiltVectorIndex, BuildWork)> {
    let segments = job.inputs.iter().map(|id| view.state.segment(*id).cloned());
    let segments: Option<Vec<Arc<Segment>>> = segments.collect();
    let segments = segments.ok_or_else(|| discarded_error(namespace, "a segment is gone"))?;
    let files = IndexFiles::new(namespace, claim);
    let is_base = |reader: &&VectorIndexReader| job.base.as_deref() == Some(reader.index());
    let base = view.vector_indexes.iter().find(is_base);
    build_over(
        namespace,
        claim,
        &view.state.schema,
        &segments,
        job,
        base,
        files,
    )
    .await
}

/// Builds an index of `attribute` over the segments of a distributed load, and lists it in them. Their ids must differ.
#[boxed]
pub(crate) async fn index_unpublished(
    namespace: &Namespace,
    load: &LoadJob,
    attribute: AttrId,
    segments: &mut [Arc<Segment>],
) -> Result<()> {
    let job = IndexJob {
        attribute,
        inputs: segments.iter().map(|segment| segment.id).collect(),
        replaced: Vec::new(),
        base: None,
    };
    // Other workers, and earlier attempts of this one, number their files under the same claim.
    let first_number = namespace.shared.entropy.next_u128() as u32 / 2;
    let files = IndexFiles::new(namespace, load.claim).starting_at(first_number);
    let (built, _) = build_over(
        namespace,
        load.claim,
        &load.schema,
        segments,
        &job,
        None,
        files,
    )
    .await?;
    for member in built.members {
        if let Some(segment) = segments
            .iter_mut()
            .find(|segment| segment.id == member.segment)
        {
            Arc::make_mut(segment).vector_indexes.push(IndexedRows {
                index: Arc::clone(&built.index),
                rows: member.rows,
                numbering: member.numbering,
            });
        }
    }
    Ok(())
}

#[boxed]
async fn build_over(
    namespace: &Namespace,
    claim: WalSeq,
    schema: &NamespaceSchema,
    segments: &[Arc<Segment>],
    job: &IndexJob,
    base: Option<&VectorIndexReader>,
    files: IndexFiles<'_>,
) -> Result<(BuiltVectorIndex, BuildWork)> {
    let kind = schema.by_id(job.attribute).map(|attribute| attribute.kind);
    let (Some(AttributeType::Vector { dims, .. }), Some(metric)) = (kind, schema.metric) else {
        return Err(discarded_error(namespace, "its attribute is gone"));
    };
    let (mut members, mut n_numbers) = (Vec::new(), 0);
    for segment in segments {
        members.push(Member::open(namespace, segment, job, &mut n_numbers).await?);
    }
    let n_vectors = count_vectors(&members);
    let options = BuildOptions {
        metric,
        dims: dims as usize,
        rows: n_vectors,
        seed: claim.0,
        memory_bytes: namespace.shared.options.vector_index.build_memory(),
    };
    let mut build = Build {
        namespace,
        claim,
        attribute: job.attribute,
        files,
    };
    let appended = match base.filter(|_| n_vectors > 0) {
        Some(base) => build.append_unless_damaged(base, &members, options).await?,
        None => None,
    };
    let n_appended = appended.as_ref().map(|appended| appended.n_vectors);
    let (written, room) = match appended {
        Some(appended) => (appended.written, appended.room),
        None => (
            build.train(&members, options).await?,
            initial_room(n_vectors.into()),
        ),
    };
    let (mut index_members, mut live_rows, mut estimated_rows) = (Vec::new(), 0, 0);
    for (id, member) in job.inputs.iter().zip(&members) {
        live_rows += member.live_rows.count() as u64;
        if let Some((rows, numbering)) = build
            .files
            .store_numbers(member.row_numbers.to_vec())
            .await?
        {
            estimated_rows += live_share(member.reader.segment(), rows);
            index_members.push(IndexMember {
                segment: *id,
                rows,
                numbering,
            });
        }
    }
    // The policy compares its estimates with this, and must not take a new index for a worn one.
    let live_rows = live_rows.min(estimated_rows);
    let built = BuiltVectorIndex {
        index: Arc::new(VectorIndex {
            attribute: job.attribute,
            numbers: VectorIndex::numbers_for(live_rows, room).max(n_numbers),
            live_rows,
            directory: written.directory,
            leaves: written.leaves,
        }),
        members: index_members,
        replaced: job.replaced.clone(),
    };
    let work = BuildWork {
        rows: n_appended.unwrap_or(live_rows),
        is_append: n_appended.is_some(),
    };
    Ok((built, work))
}

impl Build<'_> {
    /// Writes a new index of all rows.
    async fn train(
        &mut self,
        members: &[Arc<Member>],
        options: BuildOptions,
    ) -> Result<WrittenIndex> {
        let (mut writer, mut leaves) = (DirectoryWriter::default(), Vec::new());
        if options.rows == 0 {
            let directory = self.files.upload(writer.finish(None)).await?;
            return Ok(WrittenIndex { directory, leaves });
        }
        let mut builder = Builder::new(options);
        loop {
            let (run, progress) = self.run_pass(builder, members, options.dims).await?;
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
                Progress::NextPass(next_builder) => builder = next_builder,
                Progress::Done(directory) => {
                    let directory = self.files.upload(writer.finish(Some(&directory))).await?;
                    return Ok(WrittenIndex { directory, leaves });
                }
            }
        }
    }

    /// Writes the index of `base` with the other rows appended; `None` if it has no vectors, or cannot be read.
    async fn append_unless_damaged(
        &mut self,
        base: &VectorIndexReader,
        members: &[Arc<Member>],
        options: BuildOptions,
    ) -> Result<Option<GrownIndex>> {
        match self.append(base, members, options).await {
            Err(error) if base.is_damaged_by(&error) => {
                self.namespace.shared.report_damage(&error);
                Ok(None)
            }
            outcome => outcome,
        }
    }

    #[boxed]
    async fn append(
        &mut self,
        base: &VectorIndexReader,
        members: &[Arc<Member>],
        options: BuildOptions,
    ) -> Result<Option<GrownIndex>> {
        let Some(base_leaves) = base.open().await?.leaves else {
            return Ok(None);
        };
        let (new_members, new_numbers) =
            split_off_indexed(self.namespace, members, base.index()).await?;
        let (directory, rows) = (
            Arc::clone(base_leaves.directory()),
            count_vectors(&new_members),
        );
        let mut merge = LeafMerge::new(
            self.namespace,
            base_leaves,
            new_numbers,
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
                merge = merge.add_run(directory, run, &mut self.files).await?;
            }
            match progress {
                Progress::NextPass(builder) => {
                    (run, progress) = self.run_pass(builder, &new_members, options.dims).await?;
                }
                Progress::Done(directory) => {
                    let written = merge
                        .finish(*directory, options.rows, &mut self.files)
                        .await?;
                    return Ok(Some(GrownIndex {
                        written,
                        n_vectors: rows.into(),
                        room: base.index().room().saturating_sub(rows.into()),
                    }));
                }
            }
        }
    }

    /// Runs one pass of the builder. Returns the leaves that it wrote.
    async fn run_pass(
        &self,
        mut builder: Builder,
        members: &[Arc<Member>],
        dims: usize,
    ) -> Result<(Vec<u8>, Progress)> {
        for member in members.iter().filter(|member| member.n_vectors > 0) {
            let outcome = self.push_member(builder, member, dims).await;
            builder =
                outcome.map_err(|error| with_segment_context(error, member.reader.segment()))?;
        }
        let compute = &self.namespace.shared.compute;
        compute.run_background(move || builder.end_pass()).await
    }

    /// Pushes the vectors of a member, one short job for each window so that flushes get their turn.
    async fn push_member(
        &self,
        mut builder: Builder,
        member: &Arc<Member>,
        dims: usize,
    ) -> Result<Builder> {
        let window_member = Arc::clone(member);
        let extract = move |pieces: &[VectorPiece]| Ok(window_member.extract(pieces, dims));
        let uncached_scan = Purpose::Scan(ScanShare::new(0));
        let windows = (member.reader).vectors(
            self.attribute,
            dims,
            &member.live_rows,
            &uncached_scan,
            extract,
        );
        let mut windows = windows.await?;
        while let Some((row_numbers, vectors)) = windows.try_next().await? {
            if !self.namespace.view().state.claims.contains_key(&self.claim) {
                return Err(discarded_error(self.namespace, "its claim was revoked"));
            }
            let push = move || {
                builder.push(&row_numbers, &vectors, &SerialExecutor);
                builder
            };
            builder = self.namespace.shared.compute.run_background(push).await?;
        }
        Ok(builder)
    }
}
