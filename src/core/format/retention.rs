//! The record of how long a bucket keeps history and deleted namespaces: empty markers, of which the longest of each period counts.
//!
//! Two processes that record a period at once thus cannot overwrite each other. Format: `docs/format/paths.md`.

use crate::types::limits;

/// Prefix of the markers.
pub const RETENTION: &str = "retention/";

/// A period for which stored data is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetentionPeriod {
    /// The time for which past states stay readable.
    History,
    /// The time for which a deleted namespace can be restored.
    Undelete,
}

impl RetentionPeriod {
    /// All variants.
    pub const ALL: [Self; 2] = [Self::History, Self::Undelete];

    /// The name of the period's setting.
    pub fn setting(self) -> &'static str {
        match self {
            Self::History => "retention.history",
            Self::Undelete => "gc.undelete_grace",
        }
    }

    /// The default of that setting, milliseconds.
    pub fn default_ms(self) -> u64 {
        match self {
            Self::History => limits::HISTORY_MS,
            Self::Undelete => limits::UNDELETE_GRACE_MS,
        }
    }

    /// The marker that records a length.
    pub fn marker(self, length_ms: u64) -> String {
        format!("{}{length_ms:020}", self.prefix())
    }

    /// Parses a key that [`marker`](Self::marker) has built for this period.
    pub fn parse_marker(self, key: &str) -> Option<u64> {
        let length_ms = key.strip_prefix(&self.prefix())?.parse().ok()?;
        (self.marker(length_ms) == key).then_some(length_ms)
    }

    fn prefix(self) -> String {
        match self {
            Self::History => format!("{RETENTION}history-"),
            Self::Undelete => format!("{RETENTION}undelete-"),
        }
    }

    /// The length that a process with the setting `own_ms` obeys.
    ///
    /// Without a record, nothing tells what the bucket's servers have promised, so a process that was given no length keeps everything.
    /// An erasure deadline is a promise too, and leaves each period only a part of its time.
    pub fn effective_ms(
        self,
        own_ms: u64,
        recorded_ms: Option<u64>,
        deadline_ms: Option<u64>,
    ) -> u64 {
        let promised_ms = match recorded_ms {
            Some(recorded_ms) => recorded_ms,
            None if own_ms == self.default_ms() => u64::MAX,
            None => 0,
        };
        let allowed_ms = deadline_ms.map_or(u64::MAX, |ms| ms / self.deadline_divisor());
        own_ms.max(promised_ms.min(allowed_ms))
    }

    /// The times that the period must fit into an erasure deadline.
    fn deadline_divisor(self) -> u64 {
        match self {
            Self::History => 6,
            Self::Undelete => 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RetentionPeriod::{History, Undelete};

    const HOUR_MS: u64 = 60 * 60 * 1_000;

    #[test]
    fn markers_keep_their_keys() {
        let history = "retention/history-00000000000003600000";
        let undelete = "retention/undelete-00000000000000000000";
        assert_eq!(History.marker(HOUR_MS), history);
        assert_eq!(History.parse_marker(history), Some(HOUR_MS));
        assert_eq!(Undelete.parse_marker(undelete), Some(0));
        for key in [undelete, "retention/history-3600000", "retention/history-"] {
            assert_eq!(History.parse_marker(key), None, "{key}");
        }
    }

    #[test]
    fn process_obeys_the_longer_of_its_setting_and_the_record() {
        for (own_ms, recorded_ms, deadline_ms, expected) in [
            (HOUR_MS, Some(7 * HOUR_MS), None, 7 * HOUR_MS),
            (0, Some(7 * HOUR_MS), None, 7 * HOUR_MS),
            (HOUR_MS, Some(0), None, HOUR_MS),
            (HOUR_MS, None, None, u64::MAX),
            (2 * HOUR_MS, None, None, 2 * HOUR_MS),
            (HOUR_MS, Some(7 * HOUR_MS), Some(12 * HOUR_MS), 2 * HOUR_MS),
            (HOUR_MS, None, Some(12 * HOUR_MS), 2 * HOUR_MS),
        ] {
            let found = History.effective_ms(own_ms, recorded_ms, deadline_ms);
            assert_eq!(found, expected, "{own_ms} {recorded_ms:?} {deadline_ms:?}");
        }
    }
}
