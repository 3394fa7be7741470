//! The logical bytes of the live documents.
//!
//! A segment records only the bytes of all its rows, so those of its deleted rows are read from its file: once, and only where a
//! quota decides by them or they are few.

use std::sync::Arc;

use futures::TryStreamExt;

use super::bookkeeping::{Deletions, Measurement};
use super::delete_cache::row_count;
use super::errors::with_segment_context;
use super::handle::Namespace;
use super::view::View;
use crate::boxed;
use crate::error::Result;
use crate::filter::RowMask;
use crate::lsm::{Checkpoint, Segment};
use crate::rows;
use crate::segment::{SegmentBatch, SegmentReader};
use crate::store::cache::Purpose;
use crate::types::quota::Footprint;
use crate::types::{AttrId, NamespaceName};

/// Bytes of the segments with deleted rows, up to which reports measure those rows.
const REPORTED_BYTES_MAX: u64 = 256 << 20;

/// The treatment of a segment's deleted rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SizeBasis {
    /// Counts them as if they were live.
    UpperBound,
    /// Takes them to be of average size.
    Estimate,
    /// Reads them.
    Exact,
}

impl Namespace {
    /// Returns the size of a view, as quotas count it. Its bytes are exact if a quota limits them. Cancel safe.
    pub(crate) async fn footprint(&self, view: &View) -> Result<Footprint> {
        self.footprint_by(SizeBasis::Exact, view).await
    }

    /// Like `footprint`, with another basis under a quota of bytes.
    #[boxed]
    pub(crate) async fn footprint_by(&self, basis: SizeBasis, view: &View) -> Result<Footprint> {
        let basis = if self.has_storage_quota() {
            basis
        } else {
            SizeBasis::Estimate
        };
        let (rows, bytes) = self.live_totals_by(basis, view).await?;
        Ok(Footprint {
            rows: rows + view.tail.live_rows,
            bytes: bytes + view.tail.live_bytes,
        })
    }

    /// Returns the number of visible segment rows, and their logical bytes for a report. Cancel safe.
    #[boxed]
    pub(crate) async fn live_totals(&self, view: &View) -> Result<(u64, u64)> {
        // A damaged column must not fail a description.
        if self.has_storage_quota()
            && self.is_cheap_to_measure(view).await?
            && let Ok(totals) = self.live_totals_by(SizeBasis::Exact, view).await
        {
            return Ok(totals);
        }
        self.live_totals_by(SizeBasis::Estimate, view).await
    }

    /// Returns the logical bytes of a view's segments for statistics: of all live rows, and by segment those that committed
    /// deletions leave. `None` if they are too many to measure, or cannot be read. Cancel safe.
    #[boxed]
    pub(crate) async fn measure_for_stats(&self, view: &View) -> Option<(u64, Vec<u64>)> {
        if !self.has_storage_quota() && !self.is_cheap_to_measure(view).await.ok()? {
            return None;
        }
        let committed_bytes = self.committed_bytes(&view.state.segments).await.ok()?;
        let (_, live_bytes) = self.live_totals_by(SizeBasis::Exact, view).await.ok()?;
        Some((live_bytes, committed_bytes))
    }

    /// Returns the size of a checkpoint of this namespace, exact where that decides whether it fits `target`. Cancel safe.
    #[boxed]
    pub(crate) async fn checkpoint_footprint(
        &self,
        checkpoint: &Checkpoint,
        target: &NamespaceName,
    ) -> Result<Footprint> {
        let mut bytes = checkpoint
            .segments
            .iter()
            .map(|segment| segment.logical_bytes)
            .sum();
        let limit = self.shared.quotas.for_name(target).max_storage_bytes;
        if limit.is_some_and(|limit| bytes > limit) {
            bytes = self
                .committed_bytes(&checkpoint.segments)
                .await?
                .iter()
                .sum();
        }
        Ok(Footprint {
            rows: checkpoint.rows(),
            bytes,
        })
    }

    async fn is_cheap_to_measure(&self, view: &View) -> Result<bool> {
        let live_masks = self.live_rows(view).await?;
        let segments = view.state.segments.iter().zip(live_masks.iter());
        let partly_deleted = segments.filter(|(_, mask)| mask.count() < mask.len());
        let n_bytes: u64 = partly_deleted
            .map(|(segment, _)| segment.logical_bytes)
            .sum();
        Ok(n_bytes <= REPORTED_BYTES_MAX)
    }

    fn has_storage_quota(&self) -> bool {
        let quotas = self.shared.quotas.for_name(&self.name);
        quotas.max_storage_bytes.is_some()
    }

    async fn live_totals_by(&self, basis: SizeBasis, view: &View) -> Result<(u64, u64)> {
        let (live_masks, mut n_rows, mut n_bytes) = (self.live_rows(view).await?, 0, 0);
        for (reader, mask) in view.segments.iter().zip(live_masks.iter()) {
            let (segment, n_live) = (reader.segment(), mask.count() as u64);
            n_rows += n_live;
            n_bytes += match basis {
                SizeBasis::UpperBound => segment.logical_bytes,
                SizeBasis::Estimate => {
                    let weight = u128::from(segment.logical_bytes) * u128::from(n_live);
                    (weight / u128::from(segment.rows.max(1))) as u64
                }
                SizeBasis::Exact => self.measure(reader, mask, Deletions::All).await?,
            };
        }
        let mut measured = self.measured_segments.0.lock();
        measured.retain(|(id, _), _| view.state.segment(*id).is_some());
        Ok((n_rows, n_bytes))
    }

    /// The bytes of the rows that its committed deletions leave of each segment.
    async fn committed_bytes(&self, segments: &[Arc<Segment>]) -> Result<Vec<u64>> {
        let mut sizes = Vec::new();
        for segment in segments {
            let mut mask = RowMask::all(row_count(segment)?);
            for row in self.read_deletions(segment).await? {
                mask.set(row as usize, false);
            }
            sizes.push(
                self.measure(
                    &self.shared.reader(segment),
                    &Arc::new(mask),
                    Deletions::Flushed,
                )
                .await?,
            );
        }
        Ok(sizes)
    }

    /// The bytes of some rows of a segment, from the known set that differs least from them: all, none, or the last measured.
    #[boxed]
    async fn measure(
        &self,
        reader: &SegmentReader,
        mask: &Arc<RowMask>,
        deletions: Deletions,
    ) -> Result<u64> {
        let segment = reader.segment();
        if mask.count() == mask.len() {
            return Ok(segment.logical_bytes);
        }
        let last = [Deletions::Flushed, Deletions::All].map(|deletions| {
            let measured = self.measured_segments.0.lock();
            measured.get(&(segment.id, deletions)).cloned()
        });
        let nearest_end = if 2 * mask.count() >= mask.len() {
            (Arc::new(RowMask::all(mask.len())), segment.logical_bytes)
        } else {
            (Arc::new(RowMask::none(mask.len())), 0)
        };
        let changes = |(known, bytes): Measurement| {
            (bytes, difference(mask, &known), difference(&known, mask))
        };
        let (known_bytes, added, removed) = (last.into_iter().flatten().map(changes))
            .chain([changes(nearest_end)])
            .min_by_key(|(_, added, removed)| added.count() + removed.count())
            .expect("the chain ends with an item");
        let bytes = async {
            let bytes = known_bytes + read_bytes(reader, &added).await?;
            Ok(bytes.saturating_sub(read_bytes(reader, &removed).await?))
        };
        let bytes = bytes
            .await
            .map_err(|error| with_segment_context(error, segment))?;
        let mut measured = self.measured_segments.0.lock();
        measured.insert((segment.id, deletions), (Arc::clone(mask), bytes));
        Ok(bytes)
    }
}

/// The rows of `mask` that `other` lacks.
fn difference(mask: &RowMask, other: &RowMask) -> RowMask {
    let mut rows = other.clone();
    rows.not();
    rows.and(mask);
    rows
}

/// Reads all columns of some rows, past the cache, and sums their logical bytes.
async fn read_bytes(reader: &SegmentReader, mask: &RowMask) -> Result<u64> {
    if mask.count() == 0 {
        return Ok(0);
    }
    let footer = reader.footer().await?;
    let attrs: Vec<AttrId> = footer.columns().iter().map(|column| column.attr).collect();
    // A segment has fewer than 2^32 rows.
    let row_numbers = mask.iter().map(|row| row as u32).collect();
    let bytes = |read: SegmentBatch| Ok(rows::logical_bytes(&read.batch));
    let purpose = Purpose::load();
    let sizes = reader.columns(&attrs, true, Some(row_numbers), &purpose, bytes);
    let sizes: Vec<u64> = sizes.await?.try_collect().await?;
    Ok(sizes.iter().sum())
}
