//! Merge bookkeeping: recent merges, pauses and merge debt.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use super::backoff::BackgroundJob;
use super::claims::Claims;
use crate::lsm::SegmentId;
use crate::types::lock::Mutex;

/// Time for which a merge counts as recent, in milliseconds.
const RECENT_MERGE_AGE_MS: u64 = 60 * 1_000;

/// This node's compaction state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Compactor {
    pub(crate) job: BackgroundJob,
    pub(crate) claims: Mutex<Claims>,
    /// Unreadable segments, and the time until which merges exclude them.
    pub(crate) damaged_segments: Mutex<BTreeMap<SegmentId, u64>>,
    /// The last reported merge debt, in bytes.
    pub(in crate::namespace) debt: AtomicU64,
    /// Automatic merges since the last manual compaction.
    automatic_merges: Mutex<Option<RecentMerges>>,
    /// Number of `CompactionPause` guards.
    pub(crate) pauses: AtomicU64,
}

/// Automatic merges that preceded a manual compaction and left it nothing to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecentMerges {
    /// Deleted rows removed.
    pub removed_rows: u64,
    /// Milliseconds since the last of them finished.
    pub ago_ms: u64,
}

/// The set of merges to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CompactionScope {
    /// Merges that are due under the policy.
    Due,
    /// Merges of all segments below whole size, because they are read often.
    Small,
    /// Every merge that reduces the segment count or removes dead rows.
    All,
    /// The rewrite of one segment.
    Segment(crate::lsm::SegmentId),
}

impl Compactor {
    /// Whether a `CompactionPause` guard exists.
    pub(crate) fn is_paused(&self) -> bool {
        self.pauses.load(Ordering::Acquire) > 0
    }

    /// Makes a previously unreadable segment eligible for merges again.
    pub(crate) fn forget_damaged(&self, segment: SegmentId) {
        self.damaged_segments.lock().remove(&segment);
    }

    /// Records an automatic merge at monotonic time `now_ms`.
    pub(crate) fn record_automatic(&self, removed: u64, now_ms: u64) {
        let mut automatic_merges = self.automatic_merges.lock();
        let earlier_rows = automatic_merges
            .as_ref()
            .map_or(0, |earlier_merges| earlier_merges.removed_rows);
        *automatic_merges = Some(RecentMerges {
            removed_rows: earlier_rows.saturating_add(removed),
            ago_ms: now_ms,
        });
    }

    /// Clears the recorded automatic merges, and returns them if the last was recent.
    pub(crate) fn take_automatic(&self, now_ms: u64) -> Option<RecentMerges> {
        let mut recent_merges = self.automatic_merges.lock().take()?;
        recent_merges.ago_ms = now_ms.saturating_sub(recent_merges.ago_ms);
        (recent_merges.ago_ms <= RECENT_MERGE_AGE_MS).then_some(recent_merges)
    }
}
