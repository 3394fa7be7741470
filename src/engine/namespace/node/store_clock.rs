//! The time by which a node judges ages. What cannot be undone needs two clocks: the store's and the node's own.

use bytes::Bytes;

use super::NodeState;
use crate::error::{Error, Result};
use crate::format::path;
use crate::store::{GetOutcome, ListEntry, StoreKind};
use crate::types::lock::Mutex;
use crate::types::{Clock, Timestamp, limits};

/// The time for which a reading of the store's clock is extrapolated, milliseconds.
const READING_LIFE_MS: u64 = 24 * 60 * 60 * 1_000;
/// The jump of the node's clock, as after a suspension, that outdates a reading, milliseconds.
const JUMP_MS_MAX: u64 = 60_000;

/// The last reading of the clock that dates the store's objects.
#[derive(Debug, Default)]
pub(super) struct StoreClock(Mutex<Option<ClockReading>>);

#[derive(Debug, Clone, Copy)]
struct ClockReading {
    store_time: Timestamp,
    own_time: Timestamp,
    monotonic_ms: u64,
}

impl ClockReading {
    fn is_current(self, clock: &dyn Clock) -> bool {
        let elapsed_ms = clock.monotonic_ms().saturating_sub(self.monotonic_ms);
        let expected_ms = self.own_time.0.saturating_add_unsigned(elapsed_ms);
        elapsed_ms < READING_LIFE_MS && clock.now().0.abs_diff(expected_ms) <= JUMP_MS_MAX
    }
}

impl NodeState {
    /// The `Date` of a response, or this node's time if the store has no clock. A proxy may have stamped it, so nothing is deleted by it.
    pub(crate) async fn store_time_or_own(&self) -> Result<Timestamp> {
        let store_date = match self.bucket.get_range(path::STORE, 0..1).await? {
            GetOutcome::Found(found) => found.store_date,
            GetOutcome::Missing { store_date } => store_date,
        };
        Ok(store_date.unwrap_or_else(|| self.clock.now()))
    }

    /// A time that both the store's clock and this node's have reached, so that a wrong clock can only delay a deletion.
    ///
    /// Writes to a remote store about once a day. Errors: `Unavailable`.
    pub(crate) async fn confirmed_time(&self) -> Result<Timestamp> {
        if self.bucket.kind() != StoreKind::Http {
            return Ok(self.clock.now());
        }
        let last_reading = *self.store_clock.0.lock();
        let reading = match last_reading {
            Some(reading) if reading.is_current(&*self.clock) => reading,
            _ => self.read_store_clock().await?,
        };
        let elapsed_ms = self
            .clock
            .monotonic_ms()
            .saturating_sub(reading.monotonic_ms);
        let store_time = Timestamp(reading.store_time.0.saturating_add_unsigned(elapsed_ms));
        // The store's clock may have been set back since the reading.
        let date = self.store_time_or_own().await?;
        Ok(store_time.min(date).min(self.clock.now()))
    }

    /// Like [`Self::confirmed_time`], but a dry run writes nothing.
    pub(crate) async fn deletion_time(&self, dry_run: bool) -> Result<Timestamp> {
        if dry_run {
            return Ok(self.store_time_or_own().await?.min(self.clock.now()));
        }
        self.confirmed_time().await
    }

    /// The time at which a marker was written. `named_time` is the time in its key, which on a remote store comes from a `Date` header
    /// and may be wrong.
    pub(crate) fn marker_written_at(&self, marker: &ListEntry, named_time: Timestamp) -> Timestamp {
        match self.bucket.kind() {
            StoreKind::Http => marker.last_modified,
            StoreKind::Local | StoreKind::Memory => named_time,
        }
    }

    async fn read_store_clock(&self) -> Result<ClockReading> {
        self.bucket.put(path::CLOCK, Bytes::new()).await?;
        let listing = self.bucket.list(path::CLOCK, None, Some(1)).await?;
        let object = listing.first().filter(|object| object.key == path::CLOCK);
        let object = object.ok_or_else(|| {
            Error::unavailable(format!(
                "object `{}` was written and is not listed",
                path::CLOCK
            ))
        })?;
        let reading = ClockReading {
            store_time: object.last_modified,
            own_time: self.clock.now(),
            monotonic_ms: self.clock.monotonic_ms(),
        };
        if reading.store_time.0.abs_diff(reading.own_time.0) > limits::CLOCK_SKEW_MS_MAX {
            tracing::warn!(
                store_time = reading.store_time.to_rfc3339(),
                "the store's clock differs from this machine's, which delays garbage collection"
            );
        }
        *self.store_clock.0.lock() = Some(reading);
        Ok(reading)
    }
}
