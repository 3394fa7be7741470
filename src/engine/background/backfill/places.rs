//! The places in which a server's backfills work. A job holds one for a turn, and never while it waits.

use std::sync::atomic::{AtomicUsize, Ordering};

use xxhash_rust::xxh3::xxh3_64;

use crate::runtime::{FairPermit, FairSemaphore, SemaphoreLimits};
use crate::types::NamespaceName;

/// Backfills that work at a time.
const PLACES: usize = 16;
/// Backfills among them whose last call has failed. A failing call is slow, so they must not have all.
const FAILING_PLACES: usize = PLACES / 2;
/// The time after which a job queues again, milliseconds.
const QUEUE_MS: u64 = 3_600_000;

/// The places of one server. A free one goes to the tenant that holds the fewest.
pub(super) struct Places {
    all: FairSemaphore,
    failing: FairSemaphore,
    n_queued: AtomicUsize,
}

/// A place, which is free again when this is dropped.
pub(super) struct Place {
    _permit: FairPermit,
    _failing_permit: Option<FairPermit>,
}

impl Places {
    pub(super) fn new() -> Self {
        let semaphore = |total| {
            FairSemaphore::new(SemaphoreLimits {
                total,
                per_key: total,
                waiting: usize::MAX,
                wait_ms: QUEUE_MS,
            })
        };
        Self {
            all: semaphore(PLACES),
            failing: semaphore(FAILING_PLACES),
            n_queued: AtomicUsize::new(0),
        }
    }

    /// Waits for a place.
    pub(super) async fn take(&self, tenant: &NamespaceName, is_failing: bool) -> Place {
        let key = xxh3_64(tenant.as_str().as_bytes());
        self.n_queued.fetch_add(1, Ordering::Relaxed);
        let mut failing_permit = None;
        if is_failing {
            failing_permit = Some(take_permit(&self.failing, key).await);
        }
        let permit = take_permit(&self.all, key).await;
        self.n_queued.fetch_sub(1, Ordering::Relaxed);
        Place {
            _permit: permit,
            _failing_permit: failing_permit,
        }
    }

    /// Whether any job waits for one.
    pub(super) fn are_wanted(&self) -> bool {
        self.n_queued.load(Ordering::Relaxed) > 0
    }
}

async fn take_permit(semaphore: &FairSemaphore, key: u64) -> FairPermit {
    loop {
        if let Ok(permit) = semaphore.take(key).await {
            return permit;
        }
    }
}
