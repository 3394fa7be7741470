//! This node's bookkeeping for the background jobs of a namespace. The jobs themselves are in `maintain`.

mod backoff;
mod claims;
mod merges;
mod suspects;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::sync::Mutex as AsyncMutex;

use self::backoff::NextAttempt;
use self::suspects::Suspects;
use crate::types::lock::Mutex;

pub(crate) use self::backoff::BackgroundJob;
pub(crate) use self::claims::{CLAIM_TIMEOUT_MS_MAX, Claims};
pub use self::merges::RecentMerges;
pub(crate) use self::merges::{CompactionScope, Compactor};

/// This node's flush state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Flusher {
    /// Held while a flush of this node runs.
    pub(crate) run_lock: AsyncMutex<()>,
    /// Whether a background flush is running or requested.
    pub(crate) is_requested: AtomicBool,
    /// Whether an age-based flush is scheduled.
    pub(crate) has_age_timer: AtomicBool,
    /// Whether this node has written to a large tail, and waits for the writes to pause.
    pub(crate) has_pause_timer: AtomicBool,
    /// Whether an index status request has scheduled a flush.
    pub(crate) has_status_timer: AtomicBool,
    /// End of the last flush, in monotonic milliseconds. 0 before the first.
    pub(crate) flushed_ms: AtomicU64,
    /// Backoff after a failed flush.
    pub(crate) backoff: NextAttempt,
    pub(crate) claims: Mutex<Claims>,
}

/// This node's index build state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    pub(crate) job: BackgroundJob,
    pub(crate) claims: Mutex<Claims>,
    pub(crate) suspects: Suspects,
}

/// This node's state of a namespace's vector indexes.
#[derive(Debug, Default)]
pub(crate) struct VectorBuilder {
    pub(crate) job: BackgroundJob,
    /// Held while this node builds an index, or compacts on request.
    pub(crate) run_lock: AsyncMutex<()>,
    /// The keys of the files that reads found corrupt or missing.
    pub(crate) damaged_files: Mutex<BTreeSet<String>>,
}

/// This node's garbage collection state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    pub(crate) job: BackgroundJob,
    /// Whether there may be garbage that no pass has seen.
    pub(crate) is_requested: AtomicBool,
}

/// This node's deletion of a namespace's truncated slots.
#[derive(Debug, Default)]
pub(crate) struct LogCleaner {
    pub(crate) job: BackgroundJob,
    /// The block below which slots may be deleted.
    pub(crate) floor: AtomicU64,
}
