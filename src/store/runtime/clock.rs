//! Clocks and entropy: the only file that reads time or randomness.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::types::{Clock, Entropy, Timestamp};

/// The clocks of the operating system.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Starts the monotonic clock at 0.
    #[allow(
        clippy::disallowed_methods,
        reason = "the one place that reads the monotonic clock"
    )]
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    #[allow(
        clippy::disallowed_methods,
        reason = "the one place that reads the wall clock"
    )]
    fn now(&self) -> Timestamp {
        let to_ms = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        Timestamp(match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since_epoch) => to_ms(since_epoch),
            Err(before_epoch) => -to_ms(before_epoch.duration()),
        })
    }

    fn monotonic_us(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// A manually advanced clock, for tests and simulation.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
    monotonic_ms: AtomicU64,
}

impl ManualClock {
    /// Creates a clock with wall time `now` and monotonic time 0.
    pub fn new(now: Timestamp) -> Self {
        Self {
            now_ms: AtomicI64::new(now.0),
            monotonic_ms: AtomicU64::new(0),
        }
    }

    /// Advances wall and monotonic time by `ms` milliseconds.
    pub fn advance_ms(&self, ms: u64) {
        let wall_ms = i64::try_from(ms).unwrap_or(i64::MAX);
        self.now_ms.fetch_add(wall_ms, Ordering::SeqCst);
        self.monotonic_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Sets only the wall time, possibly backwards, as NTP or an administrator would.
    pub fn set_now(&self, now: Timestamp) {
        self.now_ms.store(now.0, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.now_ms.load(Ordering::SeqCst))
    }

    fn monotonic_ms(&self) -> u64 {
        self.monotonic_ms.load(Ordering::SeqCst)
    }
}

/// The operating system's RNG.
#[derive(Debug, Clone, Copy, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    /// Panics if the OS provides no randomness: a predictable nonce could not prove ownership of a slot.
    #[allow(
        clippy::disallowed_methods,
        reason = "the one place that reads randomness"
    )]
    fn next_u128(&self) -> u128 {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect("the operating system provides randomness");
        u128::from_le_bytes(bytes)
    }
}

/// A deterministic RNG, for tests, simulation and ids that are no secret.
#[derive(Debug)]
pub struct SeededEntropy {
    state: AtomicU64,
}

impl SeededEntropy {
    /// Starts at `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            state: AtomicU64::new(seed),
        }
    }

    /// Advances SplitMix64: a golden-ratio counter followed by a bijective mix.
    ///
    /// Source: Steele, Lea, Flood, Fast Splittable Pseudorandom Number Generators (2014).
    fn next_u64(&self) -> u64 {
        const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;
        let previous_state = self.state.fetch_add(GOLDEN_GAMMA, Ordering::SeqCst);
        let bits = previous_state.wrapping_add(GOLDEN_GAMMA);
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }
}

impl Entropy for SeededEntropy {
    fn next_u128(&self) -> u128 {
        u128::from(self.next_u64()) << 64 | u128::from(self.next_u64())
    }
}

/// Sleeps until the monotonic clock reaches a multiple of `interval_ms`. Periodic jobs thus wake a thread together, which is most
/// of what an idle server does. Cancel safe.
pub async fn next_tick(clock: &dyn Clock, interval_ms: u64) {
    sleep_ms(ms_until_tick(clock, interval_ms)).await;
}

pub(super) fn ms_until_tick(clock: &dyn Clock, interval_ms: u64) -> u64 {
    interval_ms - clock.monotonic_ms().checked_rem(interval_ms).unwrap_or(0)
}

/// Sleeps for `ms` milliseconds of runtime time. Cancel safe.
#[allow(
    clippy::disallowed_methods,
    reason = "the one place that waits for time"
)]
pub async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Awaits `future` for at most `ms` milliseconds; on timeout drops it and returns `None`.
pub async fn within_ms<F: Future>(ms: u64, future: F) -> Option<F::Output> {
    tokio::time::timeout(Duration::from_millis(ms), future)
        .await
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_clock_has_a_plausible_date_and_monotonic_time_starts_near_zero() {
        let clock = SystemClock::new();
        assert!(clock.now() > Timestamp(1_700_000_000_000));
        let start_ms = clock.monotonic_ms();
        assert!(clock.monotonic_ms() >= start_ms);
        assert!(
            start_ms < 60_000,
            "the monotonic side starts near 0, found {start_ms}"
        );
    }

    #[test]
    fn manual_clock_advances_both_times_but_set_now_changes_only_wall_time() {
        let clock = ManualClock::new(Timestamp(1_000));
        clock.advance_ms(5);
        assert_eq!((clock.now(), clock.monotonic_ms()), (Timestamp(1_005), 5));
        clock.set_now(Timestamp(10));
        assert_eq!((clock.now(), clock.monotonic_ms()), (Timestamp(10), 5));
    }

    #[test]
    fn seeded_entropy_matches_the_published_splitmix64_sequence() {
        let entropy = SeededEntropy::new(1_234_567);
        let expected = [6_457_827_717_110_365_317, 3_203_168_211_198_807_973];
        assert_eq!([entropy.next_u64(), entropy.next_u64()], expected);
    }

    #[test]
    fn os_entropy_does_not_repeat() {
        assert_ne!(OsEntropy.next_u128(), OsEntropy.next_u128());
    }

    #[tokio::test]
    async fn within_ms_times_out_only_on_a_pending_future() {
        assert_eq!(within_ms(1, std::future::pending::<()>()).await, None);
        assert_eq!(within_ms(60_000, async { 7 }).await, Some(7));
    }
}
