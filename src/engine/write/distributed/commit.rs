//! The commit of a load. Its entry is derived from exactly the state before its slot, and brought up to date after a lost one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::replaced::{replaced_rows, replaced_rows_of_small};
use super::{check_quotas, check_running};
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::wal::Body;
use crate::format::{Effects, path};
use crate::lsm::entry::WriteEntry;
use crate::lsm::state::BatchStatus;
use crate::lsm::{DeletionUpdate, Deletions, Entry, Load, LoadJob, Segment, SegmentId, State};
use crate::maintain;
use crate::namespace::{
    AppendAttempt, Namespace, SegmentDeletes, View, ensure_effective, is_missing,
};
use crate::read;
use crate::rows::{self, FieldReader, Fields};
use crate::segment::SegmentReader;
use crate::types::write::WriteOutcome;
use crate::types::{DocId, WalSeq, limits};

/// Rounds that each flush the tail and then contend for a slot.
const ROUNDS_MAX: u32 = 8;
/// The most that the entry repeats of the load's rows, bytes. For more, the tail is flushed again.
const REPEATED_BYTES_MAX: u64 = 32 << 20;

/// A segment of the load.
struct LoadedSegment {
    /// A reader that knows no deletions.
    reader: SegmentReader,
    /// The rows whose id a later segment has.
    replaced_rows: RoaringBitmap,
    /// The deleted rows of the last attempt, and their stored form.
    deletions: (RoaringBitmap, Deletions),
}

/// A commit in progress, and what earlier attempts have found.
struct Commit<'a> {
    namespace: &'a Arc<Namespace>,
    job: &'a LoadJob,
    segments: Vec<LoadedSegment>,
    /// The rows that the load replaces in each older segment.
    replaced: BTreeMap<SegmentId, RoaringBitmap>,
    /// The replaced rows joined with the committed deletions, by segment and generation; `None` if all were deleted already.
    updates: BTreeMap<(SegmentId, u32), Option<DeletionUpdate>>,
    next_bitmap_number: u32,
}

/// Publishes the segments of a load, in whose order later rows replace earlier ones. Repeating it returns the first commit.
///
/// Errors: `Conflict` if the load has ended; otherwise as a write. Cancel safe when run on its own task.
#[boxed]
pub(crate) async fn commit_load(
    namespace: &Arc<Namespace>,
    job: &LoadJob,
    segments: Vec<Segment>,
) -> Result<WriteOutcome> {
    let outcome = WriteOutcome {
        rows_upserted: Some(segments.iter().map(|segment| segment.rows).sum()),
        bytes_written: segments.iter().map(|segment| segment.logical_bytes).sum(),
        ..WriteOutcome::default()
    };
    let view = namespace.live_view().await?;
    if let Some(seq) = earlier_commit(namespace, &view, job)? {
        // The first call may have died before its manifest.
        maintain::put_manifest(namespace, &view.state).await;
        return Ok(WriteOutcome { seq, ..outcome });
    }
    check_quotas(&namespace.shared, &namespace.name)?;
    check_files(job, &segments)?;
    let mut commit = Commit::new(namespace, job, segments).await?;
    for _ in 0..ROUNDS_MAX {
        let (seq, state) = match commit.round().await {
            Ok(Some(commit)) => commit,
            Ok(None) => continue,
            // A merge may have replaced a segment that was being read.
            Err(error) if is_missing(&error) && !commit.is_own_file(&error) => continue,
            Err(error) => return Err(error),
        };
        // It keeps the files for history, even if a merge has replaced them by now.
        maintain::put_manifest(namespace, &state).await;
        maintain::consider_collection(namespace);
        let outcome = WriteOutcome { seq, ..outcome };
        namespace.shared.metrics.write.count_rows(&outcome);
        namespace.account.add_write(&outcome);
        return Ok(outcome);
    }
    Err(maintain::contended_error(namespace))
}

/// The position of the load's commit, if there is one. Errors: as `check_running`; `OutcomeUnknown` if the log has forgotten it.
fn earlier_commit(namespace: &Namespace, view: &View, job: &LoadJob) -> Result<Option<WalSeq>> {
    match view.state.find_batch(job.batch, job.claim) {
        BatchStatus::Committed(seq) => Ok(Some(seq)),
        BatchStatus::Forgotten
            if !view.state.is_loading(job.claim) && view.state.has_load_after(job.claim) =>
        {
            Err(Error::outcome_unknown(
                "the load has ended, and the log no longer records whether it was committed",
            ))
        }
        _ => check_running(namespace, &view.state, job).map(|()| None),
    }
}

/// Checks that the load's claim protects all files: garbage collection may be deleting any others. Errors: `InvalidRequest`.
fn check_files(job: &LoadJob, segments: &[Segment]) -> Result<()> {
    let is_own = |key: &str| {
        path::parse_segment_file(job.namespace, key).is_ok_and(|(claim, ..)| claim == job.claim)
    };
    let mut files = segments.iter().flat_map(Segment::objects);
    match files.find(|file| !is_own(&file.path)) {
        Some(file) => Err(Error::invalid(format!(
            "file `{}` belongs to another load: expected claim {}",
            file.path, job.claim
        ))),
        None => Ok(()),
    }
}

impl<'a> Commit<'a> {
    async fn new(
        namespace: &'a Arc<Namespace>,
        job: &'a LoadJob,
        segments: Vec<Segment>,
    ) -> Result<Self> {
        let reader = |(mut segment, n): (Segment, u32)| {
            segment.id = SegmentId {
                claim: job.claim,
                n,
            };
            namespace.shared.reader(&Arc::new(segment))
        };
        let readers: Vec<SegmentReader> = segments.into_iter().zip(0..).map(reader).collect();
        let rows = replaced_rows(&[], &readers).await?;
        let segments = readers.into_iter().zip(rows);
        let segments = segments
            .filter(|(reader, rows)| rows.len() < reader.segment().rows)
            .map(|(reader, replaced_rows)| LoadedSegment {
                reader,
                replaced_rows,
                deletions: Default::default(),
            });
        Ok(Self {
            namespace,
            job,
            segments: segments.collect(),
            replaced: BTreeMap::new(),
            updates: BTreeMap::new(),
            // An earlier call may have uploaded bitmaps under the same claim.
            next_bitmap_number: namespace.shared.entropy.next_u128() as u32 / 2,
        })
    }

    fn is_own_file(&self, error: &Error) -> bool {
        let mut files = self
            .segments
            .iter()
            .flat_map(|loaded| loaded.reader.segment().objects());
        files.any(|file| Some(file.path.as_str()) == error.object())
    }

    /// Returns the position of the commit and a state that has it; `None` if the tail has too many of the load's ids, or every slot
    /// was lost.
    async fn round(&mut self) -> Result<Option<(WalSeq, Arc<State>)>> {
        let namespace = self.namespace;
        maintain::flush(namespace).await?;
        // Most of the work, before other writers have to wait.
        self.deletions(&namespace.view()).await?;
        self.published_segments(Vec::new()).await?;
        let mut guard = namespace.lock_log().await;
        for _ in 0..limits::LOST_SLOTS_MAX {
            let view = namespace.publish(guard.get_live().await?);
            if let Some(seq) = earlier_commit(namespace, &view, self.job)? {
                return Ok(Some((seq, Arc::clone(&view.state))));
            }
            let Some((effects, repeated_rows)) = self.rows_for_tail(&view).await? else {
                return Ok(None);
            };
            let entry = Entry::Write(WriteEntry {
                batch: self.job.batch,
                keyed: Vec::new(),
                schema: None,
                authors: Vec::new(),
                positions: Default::default(),
                load: Some(Box::new(Load {
                    claim: self.job.claim,
                    segments: self.published_segments(repeated_rows).await?,
                    deletions: self.deletions(&view).await?,
                })),
            });
            let body = Body::encode(&entry, &effects)?;
            let (attempt, due_work) = guard
                .append(Some(self.job.batch), entry, effects, body)
                .await?;
            maintain::after_commit(namespace, due_work);
            if let AppendAttempt::Committed(seq, apply_outcome) = attempt {
                ensure_effective(seq, apply_outcome)?;
                return Ok(Some((seq, Arc::clone(&namespace.view().state))));
            }
        }
        Ok(None)
    }

    /// The load's segments with their deletions, which include the rows of each that the entry repeats.
    ///
    /// A flush that began before the commit does not know these segments, so its version of such an id would be live twice.
    async fn published_segments(
        &mut self,
        repeated_rows: Vec<RoaringBitmap>,
    ) -> Result<Vec<Segment>> {
        let (mut segments, mut repeated_rows) = (Vec::new(), repeated_rows.into_iter());
        for loaded in &mut self.segments {
            let rows = repeated_rows.next().unwrap_or_default() | &loaded.replaced_rows;
            if rows.is_empty() {
                loaded.deletions = Default::default();
            } else if rows != loaded.deletions.0 {
                self.next_bitmap_number += 1;
                let bitmap = maintain::store_bitmap(
                    self.namespace,
                    self.job.claim,
                    self.next_bitmap_number,
                    &rows,
                )
                .await?;
                let deletions = Deletions {
                    generation: 1,
                    rows: rows.len(),
                    bitmap,
                };
                loaded.deletions = (rows, deletions);
            }
            segments.push(Segment {
                deletions: loaded.deletions.1.clone(),
                ..Segment::clone(loaded.reader.segment())
            });
        }
        Ok(segments)
    }

    /// The deletions of a view's segments after the load.
    async fn deletions(&mut self, view: &View) -> Result<Vec<DeletionUpdate>> {
        self.find_replaced(view).await?;
        let mut updates = Vec::new();
        for segment in &view.state.segments {
            let key = (segment.id, segment.deletions.generation);
            if !self.updates.contains_key(&key) {
                let update = self.update(segment).await?;
                self.updates.insert(key, update);
            }
            updates.extend(self.updates.get(&key).cloned().flatten());
        }
        Ok(updates)
    }

    /// Compares the load with the segments that earlier attempts have not seen.
    async fn find_replaced(&mut self, view: &View) -> Result<()> {
        let readers: Vec<SegmentReader> = self
            .segments
            .iter()
            .map(|loaded| loaded.reader.clone())
            .collect();
        let loaded_rows: u64 = readers.iter().map(|reader| reader.segment().rows).sum();
        let mut large_segments = Vec::new();
        for reader in view.segments.iter() {
            let segment = reader.segment();
            if self.replaced.contains_key(&segment.id) {
                continue;
            }
            // A flush between two attempts must not cost another pass over all of the load.
            if segment.rows.saturating_mul(readers.len() as u64) < loaded_rows {
                let rows = replaced_rows_of_small(reader, &readers).await?;
                self.replaced.insert(segment.id, rows);
            } else {
                large_segments.push(reader.clone());
            }
        }
        if !large_segments.is_empty() {
            let rows = replaced_rows(&large_segments, &readers).await?;
            let ids = large_segments.iter().map(|reader| reader.segment().id);
            self.replaced.extend(ids.zip(rows));
        }
        Ok(())
    }

    async fn update(&mut self, segment: &Segment) -> Result<Option<DeletionUpdate>> {
        let Some(replaced) = self
            .replaced
            .get(&segment.id)
            .filter(|rows| !rows.is_empty())
        else {
            return Ok(None);
        };
        let rows = self.namespace.read_deletions(segment).await? | replaced;
        if rows.len() == segment.deletions.rows {
            return Ok(None);
        }
        let deletes = SegmentDeletes {
            segment: segment.id,
            base: segment.deletions.generation,
            rows,
        };
        self.next_bitmap_number += 1;
        let number = self.next_bitmap_number;
        maintain::store_deletions(self.namespace, self.job.claim, number, deletes)
            .await
            .map(Some)
    }

    /// The load's version of each id that the tail has touched, and those rows of each segment; `None` if they are too large.
    async fn rows_for_tail(&self, view: &View) -> Result<Option<(Effects, Vec<RoaringBitmap>)>> {
        let touched_ids = view.tail.touched.between(view.state.flushed_seq, view.seq);
        let touched_ids: BTreeSet<DocId> = touched_ids
            .iter()
            .flat_map(|(_, ids)| rows::ids_of(ids))
            .collect();
        let touched_ids = Vec::from_iter(touched_ids);
        let (field_reader, mut bytes) = (FieldReader::new(&view.schema), 0);
        let mut documents: BTreeMap<DocId, Fields> = BTreeMap::new();
        let mut repeated_rows = Vec::new();
        for loaded in &self.segments {
            let (segment, rows) = (
                loaded.reader.segment(),
                loaded.reader.find(&touched_ids).await?,
            );
            let (ids, rows): (Vec<DocId>, RoaringBitmap) = touched_ids
                .iter()
                .zip(rows)
                .filter_map(|(id, row)| Some((id, row?)))
                .filter(|(_, row)| !loaded.replaced_rows.contains(*row))
                .map(|(id, row)| (id.clone(), row))
                .unzip();
            repeated_rows.push(rows);
            bytes += ids.len() as u64 * (segment.logical_bytes / segment.rows);
            if bytes > REPEATED_BYTES_MAX {
                return Ok(None);
            }
            for (index, fields) in
                read::documents_in(self.namespace, segment, &ids, &field_reader).await?
            {
                documents.insert(ids[index].clone(), fields);
            }
        }
        let documents: Vec<(&DocId, &Fields)> = documents.iter().collect();
        let upserts =
            (!documents.is_empty()).then(|| rows::fields::of_fields(&view.schema, &documents));
        let effects = Effects {
            upserts: upserts.transpose()?,
            deletes: None,
        };
        Ok(Some((effects, repeated_rows)))
    }
}
