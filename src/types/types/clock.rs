//! Traits for injecting time and randomness; `runtime::clock` implements them.

use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch, UTC.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// A time after every other.
    pub const MAX: Self = Self(i64::MAX);

    /// RFC 3339 with milliseconds and `Z`, as metadata shows it.
    pub fn to_rfc3339(self) -> String {
        chrono::DateTime::from_timestamp_millis(self.0).map_or_else(
            || self.0.to_string(),
            |time| time.to_rfc3339_opts(chrono::SecondsFormat::Millis, true),
        )
    }
}

/// A time source. Wall time is for display, monotonic time for decisions.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// Wall-clock time of this node.
    fn now(&self) -> Timestamp;
    /// Monotonic milliseconds since an arbitrary origin.
    fn monotonic_ms(&self) -> u64;
    /// The same in microseconds, for metrics.
    fn monotonic_us(&self) -> u64 {
        self.monotonic_ms().saturating_mul(1_000)
    }
    /// Seconds since a reading of [`Self::monotonic_us`].
    fn seconds_since(&self, began_us: u64) -> f64 {
        self.monotonic_us().saturating_sub(began_us) as f64 / 1e6
    }
}

/// A source of randomness for nonces, uuids and jitter.
pub trait Entropy: Send + Sync + std::fmt::Debug {
    /// 128 fresh random bits.
    fn next_u128(&self) -> u128;
}
