//! Log truncation and manifest retention.

use super::state::State;
use crate::types::{Timestamp, WalSeq, limits};

/// Minimum number of manifests retained.
pub const MANIFESTS_KEPT: usize = 2;

/// Selects the manifests to retain, newest first: the newest two, those from the last `history_ms`, and the one before
/// them, from which the earliest states in that window are replayed.
///
/// `manifests`: all manifests with their write times, newest first, by the same clock as `now`. A lagging clock retains
/// more; at least two are always retained.
pub fn retained(manifests: &[(WalSeq, Timestamp)], now: Timestamp, history_ms: u64) -> Vec<WalSeq> {
    let n_kept = match n_young(manifests, now, history_ms) {
        0 => MANIFESTS_KEPT,
        young => (young + 1).clamp(MANIFESTS_KEPT, limits::HISTORY_MANIFESTS_MAX),
    };
    manifests.iter().take(n_kept).map(|(seq, _)| *seq).collect()
}

/// Counts the leading manifests written within the last `history_ms`. Arguments: as for `retained`.
pub fn n_young(manifests: &[(WalSeq, Timestamp)], now: Timestamp, history_ms: u64) -> usize {
    let history_ms = i64::try_from(history_ms).unwrap_or(i64::MAX);
    // A future timestamp (clock skew) counts as age zero.
    let age_ms = |written: &Timestamp| now.0.saturating_sub(written.0).max(0);
    let is_young = |written: &Timestamp| age_ms(written) < history_ms;
    let young_manifests = manifests
        .iter()
        .take_while(|(_, written)| is_young(written));
    young_manifests.count()
}

/// The oldest block from which on the log has at most `max_bytes`. `slots`: the block and the size of each, oldest first.
pub fn first_block_within(slots: &[(u64, u64)], max_bytes: u64) -> u64 {
    let mut total_bytes = 0_u64;
    let first_excess = slots.iter().rev().find(|(_, bytes)| {
        total_bytes = total_bytes.saturating_add(*bytes);
        total_bytes > max_bytes
    });
    first_excess.map_or(0, |(block, _)| block + 1)
}

/// The last block that may be deleted, or `None`.
///
/// `protected`: the retained manifests (the newest two durable ones, read back, and those in the history window). Each
/// needs the slots after its `flushed_seq`, so both its own block and the block of its first unflushed slot are kept, as
/// are the newest `keep_blocks`.
pub fn floor_below(protected: &[State], current: &State, keep_blocks: u64) -> Option<u64> {
    if protected.is_empty() {
        return None;
    }
    let newest_block = current.blocks.last()?.number;
    let oldest_needed = protected
        .iter()
        .chain([current])
        .map(|state| state.blocks.first().map_or(0, |block| block.number))
        .min()?;
    let oldest_kept = (newest_block + 1).saturating_sub(keep_blocks);
    oldest_needed.min(oldest_kept).checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_keeps_the_history_window_plus_one_manifest_and_at_least_two() {
        // Written at 900, 800, ... 100, newest first.
        let listed: Vec<_> = (1..10)
            .rev()
            .map(|seq| (WalSeq(seq), Timestamp(seq as i64 * 100)))
            .collect();
        for (now, history_ms, expected) in [
            (1_000, 0, vec![9, 8]),
            (1_000, 100, vec![9, 8]),
            (1_000, 101, vec![9, 8]),
            (1_000, 201, vec![9, 8, 7]),
            (1_000, 350, vec![9, 8, 7, 6]),
            (1_000, u64::MAX, (1..10).rev().collect()),
            (90_000, 350, vec![9, 8]),
            // A lagging clock retains more, unless history is disabled.
            (0, 0, vec![9, 8]),
            (0, 350, (1..10).rev().collect()),
        ] {
            let found = retained(&listed, Timestamp(now), history_ms);
            let found: Vec<u64> = found.iter().map(|seq| seq.0).collect();
            assert_eq!(found, expected, "at {now}, {history_ms} ms");
        }
        assert_eq!(retained(&[], Timestamp(0), 350), []);
        let many: Vec<_> = (1..=1_000)
            .rev()
            .map(|seq| (WalSeq(seq), Timestamp(0)))
            .collect();
        let found = retained(&many, Timestamp(0), 350);
        assert_eq!(found.len(), limits::HISTORY_MANIFESTS_MAX);
        assert_eq!(found.first(), Some(&WalSeq(1_000)));
    }
}
