//! The time that one request has computed and waited.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::types::Clock;
use crate::types::lock::Mutex;

tokio::task_local! {
    static CURRENT: Option<RequestTimes>;
}

/// The cause of a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// A permit for a query, or the delay of a write.
    Admission,
    /// The check of the log, and the effects of its newest entries.
    Log,
    /// A thread of the compute pool.
    Cpu,
    /// The object store or the disk cache.
    Store,
}

/// The times of a request, shared by clones. Overlapping waits with the same cause count once.
#[derive(Debug, Clone)]
pub struct RequestTimes(Arc<TimesState>);

#[derive(Debug)]
struct TimesState {
    clock: Arc<dyn Clock>,
    cpu_us: AtomicU64,
    is_large: AtomicBool,
    /// Indexed by [`Wait`].
    stopwatches: Mutex<[Stopwatch; 4]>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Stopwatch {
    n_waits: u32,
    /// The beginning of the oldest running wait.
    since_us: u64,
    total_us: u64,
}

/// A running wait, which ends on drop.
#[derive(Debug)]
#[must_use = "the wait ends when the guard is dropped"]
pub struct WaitGuard {
    times: RequestTimes,
    cause: Wait,
}

impl Wait {
    /// Begins a wait of the current request, if there is one.
    pub fn begin(self) -> Option<WaitGuard> {
        RequestTimes::current().map(|times| times.begin(self))
    }
}

impl RequestTimes {
    /// Starts at zero.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(TimesState {
            clock,
            cpu_us: AtomicU64::new(0),
            is_large: AtomicBool::new(false),
            stopwatches: Mutex::default(),
        }))
    }

    /// Runs a future so that its waits and its jobs on the compute pool count in `times`.
    pub fn scope<F: Future>(times: Option<Self>, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(times, future)
    }

    /// The times of the current request.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Whether the request waits for `cause` now.
    pub fn is_waiting(&self, cause: Wait) -> bool {
        self.0.stopwatches.lock()[cause as usize].n_waits > 0
    }

    /// The time that the request has waited for `cause`, including a running wait, milliseconds.
    pub fn waited_ms(&self, cause: Wait) -> u64 {
        let stopwatch = self.0.stopwatches.lock()[cause as usize];
        let mut waited_us = stopwatch.total_us;
        if stopwatch.n_waits > 0 {
            waited_us += self.elapsed_us(stopwatch);
        }
        waited_us / 1_000
    }

    /// The CPU time of the request's finished jobs on the compute pool, microseconds.
    pub fn cpu_us(&self) -> u64 {
        self.0.cpu_us.load(Ordering::Relaxed)
    }

    /// Keeps the further jobs of the current request out of the lane of short queries. Its CPU time would do so only after its first
    /// jobs, which may hold all threads of that lane.
    pub fn mark_current_as_large() {
        if let Some(times) = Self::current() {
            times.0.is_large.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn is_large(&self) -> bool {
        self.0.is_large.load(Ordering::Relaxed)
    }

    pub(super) fn charge(&self, cpu_us: u64) {
        self.0.cpu_us.fetch_add(cpu_us, Ordering::Relaxed);
    }

    pub(super) fn begin(self, cause: Wait) -> WaitGuard {
        {
            let stopwatch = &mut self.0.stopwatches.lock()[cause as usize];
            if stopwatch.n_waits == 0 {
                stopwatch.since_us = self.0.clock.monotonic_us();
            }
            stopwatch.n_waits += 1;
        }
        WaitGuard { times: self, cause }
    }

    fn elapsed_us(&self, stopwatch: Stopwatch) -> u64 {
        let now_us = self.0.clock.monotonic_us();
        now_us.saturating_sub(stopwatch.since_us)
    }
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        let stopwatch = &mut self.times.0.stopwatches.lock()[self.cause as usize];
        stopwatch.n_waits -= 1;
        if stopwatch.n_waits == 0 {
            stopwatch.total_us += self.times.elapsed_us(*stopwatch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::ManualClock;

    #[test]
    fn overlapping_waits_count_once_and_a_running_wait_counts_too() {
        let clock = Arc::new(ManualClock::default());
        let times = RequestTimes::new(clock.clone());
        let first = times.clone().begin(Wait::Store);
        clock.advance_ms(3);
        let second = times.clone().begin(Wait::Store);
        let _running = times.clone().begin(Wait::Log);
        clock.advance_ms(4);
        drop(first);
        clock.advance_ms(5);
        drop(second);
        clock.advance_ms(100);
        let causes = [Wait::Store, Wait::Log, Wait::Cpu];
        assert_eq!(causes.map(|cause| times.waited_ms(cause)), [12, 109, 0]);
        assert_eq!(
            causes.map(|cause| times.is_waiting(cause)),
            [false, true, false]
        );
    }
}
