//! The state of a contended log, and of a commit that waits for its turn at it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::node::NodeState;

/// The signs of contention for one log.
#[derive(Debug, Default)]
pub(super) struct Contention {
    pub(super) has_waiters: Arc<AtomicBool>,
    /// Monotonic times.
    pub(super) busy_until_us: AtomicU64,
    pub(super) next_check_ms: AtomicU64,
}

/// The standing of one commit.
#[derive(Debug, Default)]
pub(super) struct Turn {
    pub(super) n_lost: u32,
    pub(super) marker: Option<QueueMarker>,
}

/// A place in the queue, given up on drop.
#[derive(Debug)]
pub(super) struct QueueMarker {
    pub(super) shared: Arc<NodeState>,
    pub(super) key: String,
}

impl Drop for QueueMarker {
    fn drop(&mut self) {
        let (bucket, key) = (
            Arc::clone(&self.shared.bucket),
            std::mem::take(&mut self.key),
        );
        // After a failure the next in the queue deletes it.
        self.shared
            .tasks
            .spawn(async move { drop(bucket.delete(&key).await) });
    }
}
