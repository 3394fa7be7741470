//! The sweep over all names, a few per round: finds unflushed rows that no hint covers.

use std::collections::VecDeque;

use crate::engine::Engine;
use crate::error::Result;
use crate::types::{NamespaceName, limits};

/// Names requested per listing.
const NAMES_A_PAGE: usize = 500;

/// The progress of the sweep.
#[derive(Debug)]
pub(super) struct Sweep {
    /// Interval between sweeps, milliseconds; 0 for never.
    every_ms: u64,
    /// The start time of the next sweep.
    next_ms: u64,
    /// Names listed but not yet checked.
    names: VecDeque<NamespaceName>,
    place: SweepCursor,
}

/// The position of the name listing.
#[derive(Debug, PartialEq, Eq)]
enum SweepCursor {
    /// No sweep is in progress.
    Rest,
    /// Continue after this name, or from the start.
    After(Option<NamespaceName>),
    /// All names of this sweep have been listed.
    Listed,
}

impl Sweep {
    /// Schedules the first sweep at an offset into the period derived from `random`, so that nodes are staggered and one that
    /// restarts often still sweeps occasionally.
    pub(super) fn new(now_ms: u64, every_ms: u64, random: u128) -> Self {
        let phase_ms = (random % u128::from(every_ms.max(1))) as u64;
        Self {
            every_ms,
            next_ms: now_ms.saturating_add(phase_ms),
            names: VecDeque::new(),
            place: SweepCursor::Rest,
        }
    }

    /// Whether a sweep is due or in progress.
    pub(super) fn is_on(&self, now_ms: u64) -> bool {
        self.every_ms > 0 && (self.place != SweepCursor::Rest || now_ms >= self.next_ms)
    }

    /// Returns the names to check in this round. Errors: as `Engine::list`; the sweep resumes in the next round.
    pub(super) async fn next(
        &mut self,
        engine: &Engine,
        now_ms: u64,
    ) -> Result<Vec<NamespaceName>> {
        if self.place == SweepCursor::Rest {
            self.next_ms = now_ms.saturating_add(self.every_ms);
            self.place = SweepCursor::After(None);
        }
        if let (true, SweepCursor::After(after)) = (self.names.is_empty(), &self.place) {
            let page = engine.list("", after.as_ref(), NAMES_A_PAGE).await?;
            self.names = page.names.into();
            self.place = match page.next_after {
                Some(last) => SweepCursor::After(Some(last)),
                None => SweepCursor::Listed,
            };
        }
        let n = self.names.len().min(limits::SWEPT_PER_ROUND_MAX);
        let share = self.names.drain(..n).collect();
        if self.names.is_empty() && self.place == SweepCursor::Listed {
            self.place = SweepCursor::Rest;
        }
        Ok(share)
    }
}
