//! The age of what a server has read, also if its process was frozen since.

use crate::types::{Clock, Timestamp};

/// A reading of both clocks. The monotonic clock of a frozen process stands still, and the wall clock may be set back.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    monotonic_ms: u64,
    wall_time: Timestamp,
}

impl Moment {
    pub(super) fn now(clock: &dyn Clock) -> Self {
        Self {
            monotonic_ms: clock.monotonic_ms(),
            wall_time: clock.now(),
        }
    }

    /// The time since then by the clock that has advanced more, milliseconds.
    pub(super) fn age_ms(self, clock: &dyn Clock) -> u64 {
        let wall_ms = clock.now().0.saturating_sub(self.wall_time.0);
        let monotonic_ms = clock.monotonic_ms().saturating_sub(self.monotonic_ms);
        monotonic_ms.max(u64::try_from(wall_ms).unwrap_or(0))
    }
}
