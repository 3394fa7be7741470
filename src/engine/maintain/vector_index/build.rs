//! The build of one vector index under a claim: numbers the rows, feeds their vectors to the builder, uploads and commits.

use std::sync::Arc;

use futures::TryStreamExt;

use super::files::{IndexFiles, NO_NUMBER};
use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::format::vector_index::DirectoryWriter;
use crate::lsm::vector_index::{BuiltVectorIndex, IndexMember};
use crate::lsm::vector_policy::{IndexJob, live_share};
use crate::lsm::{Entry, IndexedRows, LoadJob, Segment, State, VectorIndex};
use crate::maintain::commit::commit_claimed;
use crate::namespace::{Namespace, View, with_segment_context};
use crate::runtime::shutdown::Shutdown;
use crate::segment::{SegmentReader, VectorPiece};
use crate::store::cache::{Purpose, ScanShare};
use crate::types::{AttrId, AttributeType, NamespaceSchema, ObjectRef, WalSeq};
use crate::vector::ivf::build::SerialExecutor;
use crate::vector::leaves::{BuildOptions, Builder, Progress};

/// A segment's share of the index.
struct Member {
    reader: SegmentReader,
    /// The number of each row; `NO_NUMBER` for one that another index covers.
    row_numbers: Vec<u32>,
    /// The numbered rows that are not deleted.
    live_rows: RowMask,
    /// The number of those that have a vector.
    n_vectors: usize,
}

/// A build in progress.
struct Build<'a> {
    namespace: &'a Namespace,
    claim: WalSeq,
    attribute: AttrId,
    members: Vec<Arc<Member>>,
    files: IndexFiles<'a>,
}

/// Builds and commits an index, unless `stop` is triggered first. Returns the resulting state, and the live rows that it covers.
#[boxed]
pub(super) async fn build_claimed(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    view: &View,
    job: &IndexJob,
    stop: &Shutdown,
) -> Result<(Arc<State>, u64)> {
    let built_index = tokio::select! {
        biased;
        () = stop.triggered() => Err(discarded_error(namespace, "the server is shutting down")),
        built_index = build(namespace, claim, view, job) => built_index,
    }?;
    let live_rows = built_index.index.live_rows;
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
        Ok(state) => Ok((state, live_rows)),
        Err(reason) => Err(discarded_error(namespace, reason)),
    }
}

async fn build(
    namespace: &Namespace,
    claim: WalSeq,
    view: &View,
    job: &IndexJob,
) -> Result<BuiltVectorIndex> {
    let segments = job.inputs.iter().map(|id| view.state.segment(*id).cloned());
    let segments: Option<Vec<Arc<Segment>>> = segments.collect();
    let segments = segments.ok_or_else(|| discarded_error(namespace, "a segment is gone"))?;
    let files = IndexFiles::new(namespace, claim);
    build_over(namespace, claim, &view.state.schema, &segments, job, files).await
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
    };
    // Other workers, and earlier attempts of this one, number their files under the same claim.
    let first_number = namespace.shared.entropy.next_u128() as u32 / 2;
    let files = IndexFiles::new(namespace, load.claim).starting_at(first_number);
    let built = build_over(namespace, load.claim, &load.schema, segments, &job, files).await?;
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
    files: IndexFiles<'_>,
) -> Result<BuiltVectorIndex> {
    let kind = schema.by_id(job.attribute).map(|attribute| attribute.kind);
    let (Some(AttributeType::Vector { dims, .. }), Some(metric)) = (kind, schema.metric) else {
        return Err(discarded_error(namespace, "its attribute is gone"));
    };
    let (mut members, mut n_numbers) = (Vec::new(), 0);
    for segment in segments {
        members.push(Arc::new(
            open_member(namespace, segment, job, &mut n_numbers).await?,
        ));
    }
    let options = BuildOptions {
        metric,
        dims: dims as usize,
        // No more than there are numbers.
        rows: members.iter().map(|member| member.n_vectors as u32).sum(),
        seed: claim.0,
        memory_bytes: namespace.shared.options.vector_index.build_memory(),
    };
    let mut build = Build {
        namespace,
        claim,
        attribute: job.attribute,
        members,
        files,
    };
    let (directory, leaves) = build.write_index(options).await?;
    let (mut index_members, mut live_rows, mut estimated_rows) = (Vec::new(), 0, 0);
    for (id, member) in job.inputs.iter().zip(&build.members) {
        live_rows += member.live_rows.count() as u64;
        if let Some((rows, numbering)) = build
            .files
            .store_numbers(member.row_numbers.clone())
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
    Ok(BuiltVectorIndex {
        index: Arc::new(VectorIndex {
            attribute: job.attribute,
            numbers: n_numbers,
            // The policy compares its estimates with this, and must not take a new index for a worn one.
            live_rows: live_rows.min(estimated_rows),
            directory,
            leaves,
        }),
        members: index_members,
        replaced: job.replaced.clone(),
    })
}

/// Numbers the rows of a segment that no remaining index covers, from `next_number` on.
///
/// Committed deletions hold in every state that will have the index, so their rows need no entry. Deletions in the tail do not.
async fn open_member(
    namespace: &Namespace,
    segment: &Arc<Segment>,
    job: &IndexJob,
    next_number: &mut u32,
) -> Result<Member> {
    let (shared, attribute) = (&namespace.shared, job.attribute);
    // A segment's row count fits in a u32.
    let n_rows = segment.rows as u32;
    let mut covered_rows = RowMask::all(n_rows as usize);
    for indexed in &segment.vector_indexes {
        let is_replaced = job.replaced.iter().any(|key| key == indexed.index.key());
        if indexed.index.attribute == attribute && !is_replaced {
            let other_rows = shared
                .index_storage()
                .member_rows(indexed, segment.rows)
                .await?;
            other_rows.for_each(n_rows, |entry| covered_rows.set(entry.row as usize, false));
        }
    }
    let first_number = *next_number;
    *next_number = first_number
        .checked_add(covered_rows.count() as u32)
        .ok_or_else(|| discarded_error(namespace, "its segments have more than 2^32 rows"))?;
    let reader = shared.reader(segment).in_background();
    let in_segment = |error| with_segment_context(error, segment);
    let deleted_rows = namespace
        .read_deletions(segment)
        .await
        .map_err(in_segment)?;
    let footer = reader.footer().await.map_err(in_segment)?;
    let number_rows = move || {
        let mut row_numbers = vec![NO_NUMBER; n_rows as usize];
        for (row, row_number) in covered_rows.iter().zip(first_number..) {
            row_numbers[row] = row_number;
        }
        let mut live_rows = covered_rows;
        deleted_rows
            .iter()
            .for_each(|row| live_rows.set(row as usize, false));
        let pages = footer.vector_pages(attribute);
        let has_vector =
            |row: &usize| pages.is_some_and(|pages| pages.value_of(*row as u32).is_some());
        let n_vectors = live_rows.iter().filter(has_vector).count();
        Member {
            reader,
            row_numbers,
            live_rows,
            n_vectors,
        }
    };
    shared.compute.run_background(number_rows).await
}

impl Build<'_> {
    /// Runs the builder's passes. Returns the uploaded directory and leaves.
    async fn write_index(&mut self, options: BuildOptions) -> Result<(ObjectRef, Vec<ObjectRef>)> {
        let (mut writer, mut leaves) = (DirectoryWriter::default(), Vec::new());
        if options.rows == 0 {
            return Ok((self.files.upload(writer.finish(None)).await?, leaves));
        }
        let mut builder = Builder::new(options);
        loop {
            for member in &self.members {
                let outcome = self.push_member(builder, member, options.dims).await;
                builder = outcome
                    .map_err(|error| with_segment_context(error, member.reader.segment()))?;
            }
            let end_pass = move || {
                let (run, progress) = builder.end_pass();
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
                .run_background(end_pass)
                .await?;
            if !run.is_empty() {
                leaves.push(self.files.upload(run).await?);
            }
            match progress {
                Progress::NextPass(next_builder) => builder = next_builder,
                Progress::Done(directory) => {
                    let bytes = writer.finish(Some(&directory));
                    return Ok((self.files.upload(bytes).await?, leaves));
                }
            }
        }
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

impl Member {
    /// The numbers and the vectors of the live rows on some pages.
    fn extract(&self, pieces: &[VectorPiece], dims: usize) -> (Vec<u32>, Vec<f32>) {
        let (mut row_numbers, mut vectors) = (Vec::new(), Vec::new());
        for piece in pieces {
            let page_vectors = piece.vectors();
            vectors.reserve(page_vectors.len());
            for row in piece
                .rows()
                .filter(|row| self.live_rows.contains(*row as usize))
            {
                let vector = piece
                    .at(row)
                    .and_then(|position| page_vectors.get(position * dims..(position + 1) * dims));
                if let Some(vector) = vector {
                    row_numbers.push(self.row_numbers[row as usize]);
                    vectors.extend_from_slice(vector);
                }
            }
        }
        (row_numbers, vectors)
    }
}

fn discarded_error(namespace: &Namespace, reason: &str) -> Error {
    Error::unavailable(format!(
        "vector index build of namespace `{}` was discarded: {reason}",
        namespace.name
    ))
}
