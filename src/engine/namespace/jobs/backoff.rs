//! Background jobs that run on one task at a time, with exponential backoff after failures.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use crate::runtime::Backoff;

/// A failed attempt may cost two slots.
const BACKOFF: Backoff = Backoff {
    first_ms: 1_000,
    max_ms: 10 * 60 * 1_000,
};

/// The time at which a job may run again.
#[derive(Debug, Default)]
pub(crate) struct NextAttempt {
    /// Earliest time of the next attempt, in monotonic milliseconds.
    not_before_ms: AtomicU64,
    /// Failures since the last success.
    failures: AtomicU32,
}

impl NextAttempt {
    /// Milliseconds until the next attempt may start.
    pub(crate) fn remaining_ms(&self, now_ms: u64) -> u64 {
        let not_before_ms = self.not_before_ms.load(Ordering::Acquire);
        not_before_ms.saturating_sub(now_ms)
    }

    pub(crate) fn record_success(&self) {
        self.failures.store(0, Ordering::Release);
    }

    pub(crate) fn record_failure(&self, now_ms: u64) {
        let failures = self.failures.fetch_add(1, Ordering::AcqRel);
        let backoff_ms = BACKOFF.pause_ms(failures.saturating_add(1));
        self.delay_until(now_ms.saturating_add(backoff_ms));
    }

    /// Delays the next attempt without counting a failure.
    pub(crate) fn delay_until(&self, not_before_ms: u64) {
        self.not_before_ms.store(not_before_ms, Ordering::Release);
    }
}

/// A per-namespace job that a single task runs in steps.
#[derive(Debug, Default)]
pub(crate) struct BackgroundJob {
    is_running: AtomicBool,
    pub(crate) backoff: NextAttempt,
}

impl BackgroundJob {
    /// Whether a task is running the job.
    pub(crate) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Acquire)
    }

    /// Marks the job as running. Returns `false` if it already is.
    pub(crate) fn begin(&self) -> bool {
        !self.is_running.swap(true, Ordering::AcqRel)
    }

    /// Ends a step. Returns `true` if the task should continue: work remains and no other task has started.
    pub(crate) fn end_step(&self, has_more: bool) -> bool {
        self.is_running.store(false, Ordering::Release);
        has_more && self.begin()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_with_each_failure_up_to_ten_minutes() {
        let backoff = NextAttempt::default();
        assert_eq!(backoff.remaining_ms(0), 0);
        for expected in [1_000, 2_000, 4_000] {
            backoff.record_failure(50);
            assert_eq!(backoff.remaining_ms(50), expected);
        }
        for _ in 0..40 {
            backoff.record_failure(50);
        }
        assert_eq!(backoff.remaining_ms(50), BACKOFF.max_ms);
        backoff.record_success();
        backoff.record_failure(50);
        assert_eq!(backoff.remaining_ms(1_040), 10);
    }
}
