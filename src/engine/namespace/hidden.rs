//! Finds the expired and soft-deleted rows of a view. Segments whose statistics show none are not read.

use std::sync::Arc;

use futures::future;
use futures::stream::TryStreamExt;

use super::errors::with_segment_context;
use super::handle::Namespace;
use super::node::SEGMENT_CONCURRENCY;
use super::view::View;
use super::visibility::Visibility;
use crate::boxed;
use crate::error::{Error, ErrorKind, Result};
use crate::filter::RowMask;
use crate::format::segment::Schedule;
use crate::lsm::Segment;
use crate::rows;
use crate::segment::{SegmentBatch, SegmentReader};
use crate::store::cache::Purpose;
use crate::types::DocId;
use crate::types::system::{Cutoff, Cutoffs};

impl Namespace {
    /// The predicates that hide rows by this node's clock.
    pub(crate) fn cutoffs(&self, view: &View) -> Cutoffs {
        Cutoffs::at(&view.schema, self.shared.clock.now())
    }

    /// The rows of a view that `cutoffs` leave visible. Errors: from the readers, naming the segment. Cancel safe.
    pub(crate) async fn visibility(&self, view: &View, cutoffs: Cutoffs) -> Result<Visibility> {
        let live_masks = self.live_rows(view).await?;
        if cutoffs.is_empty() {
            return Ok(Visibility::all_live(live_masks));
        }
        // The lock lets concurrent queries share one computation.
        let mut cached_visibility = view.visibility.lock().await;
        if let Some(previous_visibility) = cached_visibility
            .as_ref()
            .filter(|previous_visibility| previous_visibility.period.holds_for(cutoffs))
        {
            return Ok(previous_visibility.clone());
        }
        let visibility = self.hide(view, live_masks, cutoffs).await?;
        Ok(cached_visibility.insert(visibility).clone())
    }

    /// Like [`Self::visibility`], among the given `live_masks` rows and without caching.
    #[boxed]
    pub(crate) async fn hide(
        &self,
        view: &View,
        live_masks: Arc<[Arc<RowMask>]>,
        cutoffs: Cutoffs,
    ) -> Result<Visibility> {
        let mut visibility = Visibility::all_live(live_masks);
        visibility.period.cutoffs = cutoffs;
        let mut due_segments = Vec::new();
        for (segment_number, reader) in view.segments.iter().enumerate() {
            for cutoff in cutoffs.iter() {
                match reader.segment().stats.earliest(cutoff.attr) {
                    Some(time) if time > cutoff.until => visibility.limit_validity(time),
                    Some(_) if visibility.segments[segment_number].count() > 0 => {
                        due_segments.push((segment_number, cutoff))
                    }
                    _ => {}
                }
            }
        }
        let compute = &self.shared.compute;
        for segments in due_segments.chunks(SEGMENT_CONCURRENCY) {
            let loads = segments.iter().map(|&(segment_number, cutoff)| async move {
                let schedule = self
                    .schedule(&view.segments[segment_number], cutoff)
                    .await?;
                Ok::<_, Error>((segment_number, cutoff, schedule))
            });
            let schedules = future::try_join_all(loads).await?;
            let n_bytes = schedules
                .iter()
                .map(|(.., schedule)| schedule.memory_bytes())
                .sum();
            let apply = move || {
                for (segment_number, cutoff, schedule) in schedules {
                    visibility.hide_in_segment(segment_number, cutoff, &schedule);
                }
                visibility
            };
            visibility = compute.run_sized(n_bytes, apply).await?;
        }
        let tail = view.tail.clone();
        let count = move || {
            visibility.hide_in_tail(&tail);
            visibility
        };
        compute.run_sized(view.tail.memory_bytes, count).await
    }

    /// The ids of a segment's due rows, less its committed deletions. Errors: from the reader. Cancel safe.
    pub(crate) async fn due_ids(
        &self,
        segment: &Segment,
        reader: &SegmentReader,
        cutoff: Cutoff,
    ) -> Result<Vec<DocId>> {
        let schedule = self.schedule(reader, cutoff).await?;
        let deleted_rows = self.read_deletions(segment).await?;
        let due_rows = schedule.due(cutoff.until);
        if let Some(ids) = schedule.ids() {
            let live_due_rows = due_rows
                .zip(ids)
                .filter(|(row, _)| !deleted_rows.contains(*row));
            return Ok(live_due_rows.map(|(_, id)| id.clone()).collect());
        }
        let mut due_rows: Vec<u32> = due_rows
            .filter(|row| !deleted_rows.contains(*row))
            .collect();
        due_rows.sort_unstable();
        let ids = |segment_batch: SegmentBatch| {
            Ok(Vec::from_iter(rows::ids_of(rows::id_column(
                &segment_batch.batch,
            ))))
        };
        let purpose = Purpose::load();
        reader
            .columns(&[], true, Some(due_rows.into()), &purpose, ids)
            .await?
            .try_concat()
            .await
    }

    /// Loads a schedule that covers `cutoff`. Errors: from the reader, naming the segment. Cancel safe.
    async fn schedule(&self, reader: &SegmentReader, cutoff: Cutoff) -> Result<Arc<Schedule>> {
        let load = async {
            match reader.stored_schedule(cutoff.attr).await {
                Ok(Some(stored)) if stored.covers(cutoff.until) => return Ok(stored),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::Corrupted => {
                    self.shared.report_damage(&error)
                }
                Err(error) => return Err(error),
            }
            reader.column_schedule(cutoff.attr).await
        };
        load.await
            .map_err(|error| with_segment_context(error, reader.segment()))
    }
}
