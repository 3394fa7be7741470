//! The sweep over all names, a few per round: finds unflushed rows that no hint covers.

use std::collections::VecDeque;

use crate::catalog::{Catalog, NamePager};
use crate::error::Result;
use crate::types::{NamespaceName, limits};

/// The progress of the sweep.
#[derive(Debug)]
pub(super) struct Sweep {
    /// Interval between sweeps, milliseconds; 0 for never.
    interval_ms: u64,
    /// The start time of the next sweep.
    next_ms: u64,
    /// Names listed but not yet checked.
    names: VecDeque<NamespaceName>,
    /// The listing of the sweep in progress.
    pager: Option<NamePager>,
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
            pager: None,
        }
    }

    /// Whether a sweep is due or in progress.
    pub(super) fn is_active(&self, now_ms: u64) -> bool {
        self.interval_ms > 0 && (self.pager.is_some() || now_ms >= self.next_ms)
    }

    /// Returns the names to check in this round. Errors: as `NamePager::next`; the sweep resumes in the next round.
    pub(super) async fn next_names(
        &mut self,
        catalog: &Catalog,
        now_ms: u64,
    ) -> Result<Vec<NamespaceName>> {
        if self.pager.is_none() {
            self.next_ms = now_ms.saturating_add(self.interval_ms);
        }
        let pager = self.pager.get_or_insert_with(|| catalog.names(""));
        if self.names.is_empty() {
            self.names = pager.next().await?.unwrap_or_default().into();
        }
        let n_names = self.names.len().min(limits::SWEPT_PER_ROUND_MAX);
        let names = self.names.drain(..n_names).collect();
        if self.names.is_empty() && pager.has_ended() {
            self.pager = None;
        }
        Ok(names)
    }
}
