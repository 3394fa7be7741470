//! The rows of a view that a reader sees at one time: the live rows, less the expired and soft-deleted ones.

use std::sync::Arc;

use crate::filter::RowMask;
use crate::format::segment::Schedule;
use crate::lsm::TailView;
use crate::rows;
use crate::types::Timestamp;
use crate::types::system::{Cutoff, Cutoffs};

/// A span of time in which no row of a view expires.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period {
    /// The predicates that hide rows from its start. Scans of the tail apply them row by row.
    pub(crate) cutoffs: Cutoffs,
    next_expiry: Timestamp,
}

impl Period {
    /// Whether `cutoffs` hide the same rows.
    pub(super) fn holds_for(self, cutoffs: Cutoffs) -> bool {
        let is_same_period = match (self.cutoffs.expired, cutoffs.expired) {
            (Some(current_cutoff), Some(other)) => {
                (current_cutoff.until..self.next_expiry).contains(&other.until)
            }
            (current_cutoff, other) => current_cutoff == other,
        };
        is_same_period && self.cutoffs.soft_deleted == cutoffs.soft_deleted
    }
}

/// The visible rows of a view, valid until the next row expires.
#[derive(Debug, Clone)]
pub(crate) struct Visibility {
    pub(crate) period: Period,
    /// The visible rows of each segment.
    pub(crate) segments: Arc<[Arc<RowMask>]>,
    /// Live rows of the tail that are hidden.
    pub(crate) hidden_in_tail: u64,
    /// Live rows that have expired.
    pub(crate) expired: u64,
    /// Live rows that are soft-deleted and have not expired.
    pub(crate) soft_deleted: u64,
}

impl Visibility {
    /// Shows all live rows.
    pub(crate) fn all_live(live_masks: Arc<[Arc<RowMask>]>) -> Self {
        Self {
            period: Period {
                cutoffs: Cutoffs::default(),
                next_expiry: Timestamp::MAX,
            },
            segments: live_masks,
            hidden_in_tail: 0,
            expired: 0,
            soft_deleted: 0,
        }
    }

    /// Limits the validity by a row that is due at `time`.
    pub(super) fn limit_validity(&mut self, time: Timestamp) {
        self.period.next_expiry = self.period.next_expiry.min(time);
    }

    /// Hides the due rows of a segment. A mask that loses no row keeps its identity, which other caches are keyed by.
    pub(super) fn hide_in_segment(
        &mut self,
        segment_number: usize,
        cutoff: Cutoff,
        schedule: &Schedule,
    ) {
        let mask = &mut Arc::make_mut(&mut self.segments)[segment_number];
        let n_before = mask.count();
        if schedule
            .due(cutoff.until)
            .any(|row| mask.contains(row as usize))
        {
            let mask = Arc::make_mut(mask);
            schedule
                .due(cutoff.until)
                .for_each(|row| mask.set(row as usize, false));
        }
        let n_hidden = n_before - mask.count();
        self.count(cutoff, n_hidden as u64);
        self.limit_validity(schedule.next_after(cutoff.until).unwrap_or(Timestamp::MAX));
    }

    /// Counts the hidden rows of the tail.
    pub(super) fn hide_in_tail(&mut self, tail: &TailView) {
        for chunk in tail.chunks.iter() {
            let mut hidden_rows = RowMask::none(chunk.len());
            for cutoff in self.period.cutoffs.iter() {
                for (row, time) in rows::times(chunk.rows(), cutoff.attr) {
                    if time > cutoff.until {
                        self.limit_validity(time);
                    } else if chunk.is_visible(row, tail.seq) && !hidden_rows.contains(row) {
                        hidden_rows.set(row, true);
                        self.count(cutoff, 1);
                    }
                }
            }
            self.hidden_in_tail += hidden_rows.count() as u64;
        }
    }

    fn count(&mut self, cutoff: Cutoff, n_rows: u64) {
        if self.period.cutoffs.expired == Some(cutoff) {
            self.expired += n_rows
        } else {
            self.soft_deleted += n_rows
        }
    }
}
