//! Index files that failed a read and await verification.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::lsm::{Segment, SegmentId, State};
use crate::types::lock::Mutex;

/// Index files of live segments that failed a read.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<SuspectFiles>);

#[derive(Debug, Default)]
struct SuspectFiles {
    /// The suspect index file of each segment.
    index_paths: BTreeMap<SegmentId, String>,
    /// Files verified as intact, with the expiry of that result in monotonic milliseconds.
    verified_files: BTreeMap<SegmentId, (String, u64)>,
}

impl Suspects {
    /// Whether any file is suspect.
    pub(crate) fn has_any(&self) -> bool {
        !self.0.lock().index_paths.is_empty()
    }

    /// Adds a suspect unless it was recently verified. Returns whether the file is suspect.
    pub(crate) fn add(&self, segment: &Segment, now_ms: u64) -> bool {
        let mut files = self.0.lock();
        files
            .verified_files
            .retain(|_, (_, until_ms)| *until_ms > now_ms);
        let path = &segment.index.path;
        if files
            .verified_files
            .get(&segment.id)
            .is_some_and(|(verified_path, _)| verified_path == path)
        {
            return false;
        }
        files.index_paths.insert(segment.id, path.clone());
        true
    }

    /// Returns the segments of `state` with a suspect file, and forgets those since merged or reindexed.
    pub(crate) fn segments_in(&self, state: &State) -> Vec<Arc<Segment>> {
        let mut files = self.0.lock();
        let mut segments = Vec::new();
        files
            .index_paths
            .retain(|id, path| match state.segment(*id) {
                Some(segment) if segment.index.path == *path => {
                    segments.push(Arc::clone(segment));
                    true
                }
                _ => false,
            });
        segments
    }

    pub(crate) fn clear(&self, segment: &Segment) {
        self.0.lock().index_paths.remove(&segment.id);
    }

    pub(crate) fn mark_intact_until(&self, segment: &Segment, until_ms: u64) {
        let mut files = self.0.lock();
        files.index_paths.remove(&segment.id);
        let verified_file = (segment.index.path.clone(), until_ms);
        files.verified_files.insert(segment.id, verified_file);
    }
}
