//! The probes that the readers of a namespace share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::ThreadId;

use futures::future::{BoxFuture, WeakShared};

use super::view::View;
use crate::error::{Error, Result};
use crate::types::lock::Mutex;

/// Probes in a row that served one reader each, after which only one in so many waits for others. The yield costs a system call,
/// and a second poll of the whole request.
const UNSHARED_ROUNDS_PER_YIELD: u64 = 16;

pub(super) type ProbeResult = Result<Arc<View>, Arc<Error>>;

/// The shared probes of a namespace.
#[derive(Debug, Default)]
pub(crate) struct ProbeRounds {
    /// The latest probes, possibly still in flight.
    pub(super) latest_rounds: Mutex<Vec<LatestRound>>,
    /// The probes that were created since a reader last joined one.
    pub(super) n_unshared: AtomicU64,
    /// The delayed probe that followers wait for.
    pub(super) poll: Mutex<Option<WeakShared<BoxFuture<'static, ProbeResult>>>>,
}

impl ProbeRounds {
    /// Whether the latest probe should wait for more readers.
    pub(super) fn expects_readers(&self) -> bool {
        let n_unshared = self.n_unshared.load(Ordering::Relaxed);
        n_unshared < UNSHARED_ROUNDS_PER_YIELD
            || n_unshared.is_multiple_of(UNSHARED_ROUNDS_PER_YIELD)
    }
}

#[derive(Debug)]
pub(super) struct LatestRound {
    /// The thread whose readers it serves; `None` for all.
    pub(super) thread: Option<ThreadId>,
    pub(super) has_begun: Arc<AtomicBool>,
    pub(super) round: WeakShared<BoxFuture<'static, ProbeResult>>,
}
