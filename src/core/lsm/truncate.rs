//! Log truncation and manifest retention.

use std::collections::BTreeSet;

use super::state::State;
use crate::types::{Timestamp, WalSeq, limits};

/// Minimum number of manifests retained.
pub const MANIFESTS_KEPT: usize = 2;

/// The time for which past states are kept.
#[derive(Debug, Clone, Copy)]
pub struct HistoryWindow {
    /// The present, by the clock that dates the manifests. A lagging clock retains more.
    pub end: Timestamp,
    /// The length, milliseconds.
    pub length_ms: u64,
}

impl HistoryWindow {
    /// Selects the manifests to retain, newest first: the newest two, those within the window, and the one before them, from which the
    /// window's earliest states are replayed. Too many are thinned out, since the log has the states between any two.
    ///
    /// `manifests`: all manifests with their write times, newest first.
    pub fn retained(self, manifests: &[(WalSeq, Timestamp)]) -> Vec<WalSeq> {
        let n_kept = (self.n_young(manifests) + 1).max(MANIFESTS_KEPT);
        let mut seqs = Vec::from_iter(manifests.iter().take(n_kept).map(|(seq, _)| *seq));
        while seqs.len() > limits::HISTORY_MANIFESTS_MAX {
            thin_out(&mut seqs);
        }
        seqs
    }

    /// Counts the leading manifests within the window. `manifests`: as for `retained`.
    pub fn n_young(self, manifests: &[(WalSeq, Timestamp)]) -> usize {
        let is_young = |written_at| age_ms(written_at, self.end) < self.length_ms;
        let manifests = manifests.iter();
        manifests
            .take_while(|(_, written_at)| is_young(*written_at))
            .count()
    }
}

/// The time from `since` to `now`. A time in the future, as by a skewed clock, has the age 0.
pub fn age_ms(since: Timestamp, now: Timestamp) -> u64 {
    u64::try_from(now.0.saturating_sub(since.0)).unwrap_or(0)
}

/// Drops some of too many manifests, where that leaves the shortest replays. Keeps the newest two and the oldest, and drops no neighbours.
fn thin_out(seqs: &mut Vec<WalSeq>) {
    let mut candidates = Vec::from_iter((MANIFESTS_KEPT..seqs.len() - 1).step_by(2));
    let gap = |position: usize| seqs[position - 1].0.saturating_sub(seqs[position + 1].0);
    candidates.sort_by_key(|position| gap(*position));
    candidates.truncate(seqs.len() - limits::HISTORY_MANIFESTS_MAX);
    let dropped_seqs = BTreeSet::from_iter(candidates.into_iter().map(|position| seqs[position]));
    seqs.retain(|seq| !dropped_seqs.contains(seq));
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

    fn retained(manifests: &[(WalSeq, Timestamp)], end: Timestamp, length_ms: u64) -> Vec<WalSeq> {
        HistoryWindow { end, length_ms }.retained(manifests)
    }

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
    }

    #[test]
    fn too_many_manifests_are_thinned_out_evenly_and_the_oldest_stays() {
        for n_between_truncations in [1, 10, 5_000] {
            let mut listed = Vec::new();
            for seq in 1..=5_000 {
                listed.insert(0, (WalSeq(seq), Timestamp(0)));
                if seq % n_between_truncations == 0 {
                    let kept = retained(&listed, Timestamp(0), 350);
                    listed = kept.into_iter().map(|seq| (seq, Timestamp(0))).collect();
                }
            }
            let seqs = Vec::from_iter(listed.iter().map(|(seq, _)| seq.0));
            assert_eq!(seqs.len(), limits::HISTORY_MANIFESTS_MAX);
            assert_eq!((&seqs[..2], seqs.last()), (&[5_000, 4_999][..], Some(&1)));
            let longest_replay = seqs.windows(2).map(|pair| pair[0] - pair[1]).max();
            assert!(longest_replay <= Some(80), "{longest_replay:?}");
        }
    }
}
