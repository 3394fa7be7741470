//! Work that is repeated for as long as a process runs.

use super::clock::{ms_until_tick, sleep_ms};
use crate::error::{Error, ErrorKind, Result};
use crate::types::Clock;

/// The least pause between two log lines about one series of failures.
const REPEATED_WARNING_MS: u64 = 600_000;

/// Decides the pause before each run of a job, milliseconds.
pub trait Schedule: FnMut() -> u64 + Send {}

impl<T: FnMut() -> u64 + Send> Schedule for T {}

/// The same pause before each run.
pub fn after_pause(pause_ms: u64) -> impl Schedule {
    move || pause_ms
}

/// A run at each multiple of `interval_ms` on the monotonic clock, as [`super::clock::next_tick`] has it.
pub fn on_ticks(clock: &dyn Clock, interval_ms: u64) -> impl Schedule {
    move || ms_until_tick(clock, interval_ms)
}

/// A first run after `first_pause_ms`, and then as `schedule` has it.
pub fn first_after(first_pause_ms: u64, mut schedule: impl Schedule) -> impl Schedule {
    let mut first_pause_ms = Some(first_pause_ms);
    move || first_pause_ms.take().unwrap_or_else(&mut schedule)
}

/// Runs a job for ever that reports its own failures. Cancel safe if the job is.
pub async fn run<Run: Future<Output = ()>>(
    mut schedule: impl Schedule,
    mut job: impl FnMut() -> Run,
) {
    loop {
        sleep_ms(schedule()).await;
        job().await;
    }
}

/// Runs a job for ever. Logs `failure` for each new cause, and again every ten minutes. Cancel safe if the job is.
pub async fn repeat<Run: Future<Output = Result<()>>>(
    mut schedule: impl Schedule,
    failure: &'static str,
    mut job: impl FnMut() -> Run,
) {
    let mut warnings = Warnings::default();
    loop {
        let pause_ms = schedule();
        sleep_ms(pause_ms).await;
        match job().await {
            Ok(()) => warnings = Warnings::default(),
            Err(error) if warnings.is_due(pause_ms, &error) => {
                tracing::warn!(error = error.chain(), "{failure}");
            }
            Err(_) => {}
        }
    }
}

/// Decides which of a series of failures are logged.
#[derive(Default)]
struct Warnings {
    last_cause: Option<String>,
    /// The pauses since the last warning.
    quiet_ms: u64,
}

impl Warnings {
    fn is_due(&mut self, pause_ms: u64, error: &Error) -> bool {
        let cause = Some(match error.kind() {
            // The errors of one outage name different keys and requests.
            ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => String::new(),
            _ => error.chain(),
        });
        self.quiet_ms = self.quiet_ms.saturating_add(pause_ms);
        if cause == self.last_cause && self.quiet_ms < REPEATED_WARNING_MS {
            return false;
        }
        self.last_cause = cause;
        self.quiet_ms = 0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::clock::within_ms;

    #[tokio::test(start_paused = true)]
    async fn job_runs_after_each_pause_whether_or_not_it_fails() {
        let mut n_runs = 0;
        let job = || {
            n_runs += 1;
            std::future::ready(Err(Error::unavailable("no store")))
        };
        within_ms(10_500, repeat(after_pause(1_000), "cannot run", job)).await;
        assert_eq!(n_runs, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn first_pause_replaces_only_the_first_of_a_schedule() {
        let mut n_runs = 0;
        let job = || {
            n_runs += 1;
            std::future::ready(())
        };
        within_ms(2_500, run(first_after(100, after_pause(1_000)), job)).await;
        assert_eq!(n_runs, 3);
    }

    #[test]
    fn failure_is_logged_when_its_cause_changes_and_every_ten_minutes() {
        let mut warnings = Warnings::default();
        let error_at = |minute: u64| match minute {
            0..25 => Error::unavailable(format!("request {minute} has failed")),
            25..27 => Error::invalid("no certificate"),
            _ => Error::invalid("no key"),
        };
        let is_logged = |minute: &u64| warnings.is_due(60_000, &error_at(*minute));
        assert_eq!(
            Vec::from_iter((0..30).filter(is_logged)),
            [0, 10, 20, 25, 27]
        );
    }
}
