//! Index files that failed a read and await verification.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::lsm::{Segment, SegmentId, State};

/// Index files of live segments that failed a read.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<SuspectFiles>);

#[derive(Debug, Default)]
struct SuspectFiles {
    /// The suspect index file of each segment.
    open: BTreeMap<SegmentId, String>,
    /// Files verified as intact, with the expiry of that result in monotonic milliseconds.
    whole: BTreeMap<SegmentId, (String, u64)>,
}

impl Suspects {
    /// Whether any file is suspect.
    pub(crate) fn any(&self) -> bool {
        !self.0.lock().open.is_empty()
    }

    /// Adds a suspect unless it was recently verified. Returns whether the file is suspect.
    pub(crate) fn add(&self, segment: &Segment, now_ms: u64) -> bool {
        let mut known = self.0.lock();
        known.whole.retain(|_, (_, until_ms)| *until_ms > now_ms);
        let path = &segment.index.path;
        if known
            .whole
            .get(&segment.id)
            .is_some_and(|(whole, _)| whole == path)
        {
            return false;
        }
        known.open.insert(segment.id, path.clone());
        true
    }

    /// Returns the segments of `state` with a suspect file, and forgets those since merged or reindexed.
    pub(crate) fn of(&self, state: &State) -> Vec<Arc<Segment>> {
        let mut known = self.0.lock();
        let mut found = Vec::new();
        known.open.retain(|id, path| match state.segment(*id) {
            Some(segment) if segment.index.path == *path => {
                found.push(Arc::clone(segment));
                true
            }
            _ => false,
        });
        found
    }

    pub(crate) fn clear(&self, segment: &Segment) {
        self.0.lock().open.remove(&segment.id);
    }

    pub(crate) fn clear_for(&self, segment: &Segment, until_ms: u64) {
        let mut known = self.0.lock();
        known.open.remove(&segment.id);
        let whole = (segment.index.path.clone(), until_ms);
        known.whole.insert(segment.id, whole);
    }
}
