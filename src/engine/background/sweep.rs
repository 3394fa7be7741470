//! The sweep over all names, a few per round: finds unflushed rows that no hint covers.

use std::collections::VecDeque;

use crate::catalog::Catalog;
use crate::error::Result;
use crate::types::{NamespaceName, limits};

/// Names requested per listing.
const NAMES_PER_PAGE: usize = 500;

/// The progress of the sweep.
#[derive(Debug)]
pub(super) struct Sweep {
    /// Interval between sweeps, milliseconds; 0 for never.
    interval_ms: u64,
    /// The start time of the next sweep.
    next_ms: u64,
    /// Names listed but not yet checked.
    names: VecDeque<NamespaceName>,
    cursor: SweepCursor,
}

/// The position of the name listing.
#[derive(Debug, PartialEq, Eq)]
enum SweepCursor {
    /// No sweep is in progress.
    Idle,
    /// Continue after this name, or from the start.
    After(Option<NamespaceName>),
    /// All names of this sweep have been listed.
    Listed,
}

impl Sweep {
    /// Schedules the first sweep at an offset into the period derived from `random`, so that nodes are staggered and one that
    /// restarts often still sweeps occasionally.
    pub(super) fn new(now_ms: u64, interval_ms: u64, random: u128) -> Self {
        let phase_ms = (random % u128::from(interval_ms.max(1))) as u64;
        Self {
            interval_ms,
            next_ms: now_ms.saturating_add(phase_ms),
            names: VecDeque::new(),
            cursor: SweepCursor::Idle,
        }
    }

    /// Whether a sweep is due or in progress.
    pub(super) fn is_active(&self, now_ms: u64) -> bool {
        self.interval_ms > 0 && (self.cursor != SweepCursor::Idle || now_ms >= self.next_ms)
    }

    /// Returns the names to check in this round. Errors: as `Catalog::list`; the sweep resumes in the next round.
    pub(super) async fn next_names(
        &mut self,
        catalog: &Catalog,
        now_ms: u64,
    ) -> Result<Vec<NamespaceName>> {
        if self.cursor == SweepCursor::Idle {
            self.next_ms = now_ms.saturating_add(self.interval_ms);
            self.cursor = SweepCursor::After(None);
        }
        if let (true, SweepCursor::After(start_after)) = (self.names.is_empty(), &self.cursor) {
            let page = catalog
                .list("", start_after.as_ref(), NAMES_PER_PAGE)
                .await?;
            self.names = page.names.into();
            self.cursor = match page.next_after {
                Some(last_name) => SweepCursor::After(Some(last_name)),
                None => SweepCursor::Listed,
            };
        }
        let n_names = self.names.len().min(limits::SWEPT_PER_ROUND_MAX);
        let names = self.names.drain(..n_names).collect();
        if self.names.is_empty() && self.cursor == SweepCursor::Listed {
            self.cursor = SweepCursor::Idle;
        }
        Ok(names)
    }
}
