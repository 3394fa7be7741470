//! The appends of this node, which spare its strong reads the wait for the log's lock.
//!
//! If an append began after a read and has committed, its slot was free when the read began. So the view that it has published
//! holds every write that was acknowledged before the read, on any node.

use std::pin::pin;

use tokio::sync::Notify;

use crate::types::lock::Mutex;

/// The appends to one log. They run one at a time, and are numbered from 1.
#[derive(Debug, Default)]
pub(super) struct OwnAppends {
    progress: Mutex<AppendProgress>,
    ended: Notify,
}

/// The numbers of the last appends that have reached each stage.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct AppendProgress {
    pub(super) begun: u64,
    ended: u64,
    /// Committed, and visible in the view.
    pub(super) published: u64,
}

/// An append that ends on drop.
#[derive(Debug)]
pub(super) struct RunningAppend<'a>(&'a OwnAppends);

impl OwnAppends {
    pub(super) fn progress(&self) -> AppendProgress {
        *self.progress.lock()
    }

    /// Must precede the first request of an append, under the log's lock.
    pub(super) fn begin(&self) -> RunningAppend<'_> {
        self.progress.lock().begun += 1;
        RunningAppend(self)
    }

    /// Waits for the end of the append that runs now, if any. Cancel safe.
    pub(super) async fn wait_for_running(&self) {
        let running = self.progress().begun;
        loop {
            let mut notification = pin!(self.ended.notified());
            notification.as_mut().enable();
            if self.progress().ended >= running {
                return;
            }
            notification.await;
        }
    }
}

impl RunningAppend<'_> {
    pub(super) fn mark_published(&self) {
        let mut progress = self.0.progress.lock();
        progress.published = progress.begun;
    }
}

impl Drop for RunningAppend<'_> {
    fn drop(&mut self) {
        self.0.progress.lock().ended += 1;
        self.0.ended.notify_waiters();
    }
}
