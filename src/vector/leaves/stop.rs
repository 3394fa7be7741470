//! The stop rule: a search goes on while its later leaves still yield near rows.
//!
//! Of the best few dozen rows so far, those first seen in the last three quarters of the probes are *late*. A search probes
//! `stop_threshold * (1 + late)` leaves. This evens out the gain of the last probe across queries, which is the cheapest way to a mean
//! recall. The rule needs no model of distances, so it holds for every metric, under filters, and for queries unlike the rows.
//!
//! In a search of several indexes, the best rows are those of all, and each index counts its own late ones.
//!
//! A filter that follows the vectors can reject the whole region of the query. An index may then have no best row, and so no late one,
//! only because its matches are still ahead. There the rejected rows that are as near as the best ones show how far the search has come.

/// The share of the miss rate that calibration queries may lose in unprobed leaves. Short queries, which are unlike the rows, lose twice as much
/// on text embeddings.
const CALIBRATION_MISS_SHARE: f64 = 0.5;
/// The number of neighbours that the stop threshold is calibrated for.
pub(super) const CALIBRATED_K: usize = 10;
/// Number of calibrated miss rates: 1/2, 1/4 and so on.
pub(super) const CALIBRATED_MISS_RATES: usize = 8;
/// Growth of the stop threshold for each halving of the miss rate beyond the calibrated ones.
const GROWTH_PER_HALVING: f64 = 2.5;
/// The stop threshold grows with this power of the number of neighbours. Measured on text embeddings, up to a thousand.
const NEIGHBOUR_EXPONENT: f32 = 0.4;
/// An index counts as holding at least this part of an even share of the best rows, and this part of all.
const MIN_PART_OF_EVEN_SHARE: f32 = 0.5;
const MIN_SHARE: f32 = 0.05;

/// A filter avoids the query's region of an index if an independent one would have left this many times the best rows that it has
/// there, and so many more.
const AVOIDANCE_FACTOR: f32 = 2.0;
const AVOIDANCE_MARGIN: f32 = 8.0;
/// The most matches that a rejected row stands for in that test, so that a few deleted rows prove nothing.
const MAX_ODDS: f32 = 4.0;
/// The share of late ones among the rejected rows up to which a search has passed them. At a half, small indexes stop too early.
const MAX_LATE_REJECTED_SHARE: f32 = 0.25;

/// A query is far from all rows if the squared distance of its nearest is this many times the spread of the leaves around it.
const FAR_DISTANCE_RATIO: f32 = 3.0;
/// The least factor on its stop threshold. Its nearest rows lie at the rims of many leaves, which no calibration query has shown.
const FAR_STOP_THRESHOLD_FACTOR: f32 = 4.0;

/// Maximum leaves of a round, which a caller holds at once.
const MAX_ROUND_LEAVES: usize = 512;
/// The leaves that a typical search probes, over its stop threshold, and their growth with the number of neighbours.
const TYPICAL_PROBES_PER_STOP_THRESHOLD: f32 = 7.0;
const TYPICAL_PROBES_EXPONENT: f32 = 0.5;

/// The number of best rows that the rule looks at in a search for `k`.
pub(super) const fn witnesses(k: usize) -> usize {
    2 * k + 20
}

/// The number of leaves after the round that follows `n_probed` leaves.
pub(super) fn next_round_end(n_probed: usize) -> usize {
    n_probed + (n_probed / 6).clamp(4, MAX_ROUND_LEAVES)
}

/// The first round end after `n_probed` leaves at which a search of one index may stop, given the ranks of its best rows.
///
/// While a search at most doubles, every row that it finds is late, so the share of late ones is at least that of those so far.
/// The rounds in which even that share is too large are scanned as one, up to that doubling or [`MAX_ROUND_LEAVES`].
pub(super) fn earliest_stop(ranks: &[u32], n_probed: usize, stop_threshold: f32) -> usize {
    let max_end = n_probed + n_probed.min(MAX_ROUND_LEAVES);
    let mut end = next_round_end(n_probed);
    loop {
        let late_share = late_share(ranks, end);
        if next_round_end(end) > max_end
            || stop_threshold <= max_stop_threshold(end, late_share, late_share)
        {
            return end;
        }
        end = next_round_end(end);
    }
}

/// The round end from `n_probed` on at which a search would stop if it found no better rows, given the ranks of its best ones.
pub(super) fn least_probes(ranks: &[u32], n_probed: usize, stop_threshold: f32) -> usize {
    let goes_on = |end: usize| {
        // Without rows, none is late.
        let late_share = count_late(ranks, end) as f32 / ranks.len().max(1) as f32;
        stop_threshold > max_stop_threshold(end, late_share, late_share)
    };
    let mut end = n_probed;
    while end < u32::MAX as usize && goes_on(end) {
        end = next_round_end(end);
    }
    end
}

/// The share of late rows, from the ranks of the leaves in which the best rows were first seen. It is 1 without rows.
pub(super) fn late_share(ranks: &[u32], n_probed: usize) -> f32 {
    share(count_late(ranks, n_probed), ranks.len() as u32)
}

/// Counts the late rows, from the ranks of the leaves in which they were first seen.
pub(super) fn count_late(ranks: &[u32], n_probed: usize) -> u32 {
    let is_late = |rank: &u32| u32::from(4 * *rank as usize >= n_probed);
    ranks.iter().map(is_late).sum()
}

/// The share of `n_late` in `n_rows`; 1 without rows.
pub(super) fn share(n_late: u32, n_rows: u32) -> f32 {
    match n_rows {
        0 => 1.0,
        _ => n_late as f32 / n_rows as f32,
    }
}

/// The largest stop threshold that stops in an index after `n_probed` leaves, given the share of the best rows that are late in it and in
/// any index. It is 0 while most are late, since the search has then not passed the region of the query.
pub(super) fn max_stop_threshold(n_probed: usize, late_share: f32, joint_late_share: f32) -> f32 {
    if joint_late_share > 0.5 {
        return 0.0;
    }
    n_probed as f32 / (1.0 + late_share * witnesses(CALIBRATED_K) as f32)
}

/// The estimated numbers of rows in an index that are as near as the best ones, and that the filter has rejected.
#[derive(Debug, Clone, Copy)]
pub(super) struct RejectedCounts {
    pub(super) all: u32,
    pub(super) late: u32,
}

impl RejectedCounts {
    /// Whether they are out of proportion to the index's best rows, given the share of all its rows that match.
    pub(super) fn outnumber(self, n_witnesses: usize, selectivity: f32) -> bool {
        let odds = (selectivity / (1.0 - selectivity).max(0.0)).min(MAX_ODDS);
        self.all as f32 * odds > AVOIDANCE_FACTOR * n_witnesses as f32 + AVOIDANCE_MARGIN
    }

    /// Whether so many are late that the search has not yet passed them.
    pub(super) fn are_still_found(self) -> bool {
        share(self.late, self.all) > MAX_LATE_REJECTED_SHARE
    }
}

/// The stop threshold at which calibration queries miss 1/2, 1/4 and so on of their neighbours.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct StopThresholds(pub(super) [f32; CALIBRATED_MISS_RATES]);

impl StopThresholds {
    /// The stop threshold for ten neighbours at a miss rate.
    pub(super) fn for_miss_rate(&self, miss_rate: f64) -> f32 {
        let halvings = (-(CALIBRATION_MISS_SHARE * miss_rate).log2() - 1.0).max(0.0);
        let index = (halvings as usize).min(CALIBRATED_MISS_RATES - 1);
        let stop_threshold = f64::from(self.0[index]);
        let growth = self
            .0
            .get(index + 1)
            .map_or(GROWTH_PER_HALVING, |next_stop_threshold| {
                f64::from(*next_stop_threshold) / stop_threshold
            });
        (stop_threshold * growth.powf(halvings - index as f64)) as f32
    }
}

/// The number of leaves that a typical search for `neighbours` rows probes.
pub(super) fn typical_probes(stop_threshold: f32, neighbours: f32) -> f32 {
    let growth = (neighbours / CALIBRATED_K as f32).max(1.0);
    TYPICAL_PROBES_PER_STOP_THRESHOLD * stop_threshold * growth.powf(TYPICAL_PROBES_EXPONENT)
}

/// The factor on the stop threshold of one of `n_indexes` that holds a share of the best rows. Fewer of them can be late in it, and the
/// misses of all indexes add up. Measured on text embeddings, in up to 32 indexes.
pub(super) fn share_factor(share: f32, n_indexes: usize) -> f32 {
    let min_share = MIN_SHARE.max(MIN_PART_OF_EVEN_SHARE / n_indexes as f32);
    share.max(min_share).sqrt().recip()
}

/// The least factor on the stop threshold, given the squared distance of the k-th nearest row and the spread of the nearest leaves.
pub(super) fn far_factor(distance: f32, spread: f32) -> f32 {
    match distance > FAR_DISTANCE_RATIO * spread {
        true => FAR_STOP_THRESHOLD_FACTOR,
        false => 1.0,
    }
}

/// The factor on the stop threshold for another number of `neighbours`, which includes the nearer rows that a filter rejects.
pub(super) fn neighbour_factor(neighbours: f32) -> f32 {
    (neighbours / CALIBRATED_K as f32)
        .max(1.0)
        .powf(NEIGHBOUR_EXPONENT)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The ranks of the best rows in the first `n_probed` leaves, of `ranks` that are ordered by distance.
    fn best_ranks(ranks: &[u32], n_probed: usize) -> Vec<u32> {
        let found = ranks.iter().filter(|rank| (**rank as usize) < n_probed);
        found.copied().take(witnesses(CALIBRATED_K)).collect()
    }

    /// The end of each round of a search.
    fn round_ends(
        ranks: &[u32],
        stop_threshold: f32,
        next_end: impl Fn(usize) -> usize,
    ) -> Vec<usize> {
        let unless_stopped = |end: &usize| {
            let late_share = late_share(&best_ranks(ranks, *end), *end);
            (stop_threshold > max_stop_threshold(*end, late_share, late_share))
                .then(|| next_end(*end))
        };
        std::iter::successors(Some(0), unless_stopped).collect()
    }

    fn merged_round_ends(ranks: &[u32], stop_threshold: f32) -> Vec<usize> {
        let next_end = |end| earliest_stop(&best_ranks(ranks, end), end, stop_threshold);
        round_ends(ranks, stop_threshold, next_end)
    }

    #[test]
    fn search_that_cannot_stop_yet_takes_few_rounds() {
        let ranks = Vec::from_iter(0..40);
        assert_eq!(round_ends(&ranks, 20.0, next_round_end).len(), 19);
        assert_eq!(
            merged_round_ends(&ranks, 20.0),
            [0, 4, 8, 16, 32, 58, 106, 143]
        );
    }

    proptest! {
        #[test]
        fn forecast_is_exact_once_the_best_rows_are_found(
            ranks in prop::collection::vec(0..50_u32, 1..=witnesses(CALIBRATED_K)),
            stop_threshold in 50.0..400.0_f32,
        ) {
            let ends = round_ends(&ranks, stop_threshold, next_round_end);
            for n_probed in ends.iter().filter(|end| **end >= 50) {
                prop_assert_eq!(Some(&least_probes(&ranks, *n_probed, stop_threshold)), ends.last());
            }
        }

        #[test]
        fn merged_rounds_stop_where_single_ones_do_and_stay_bounded(
            ranks in prop::collection::vec(prop_oneof![0..8_u32, 0..100_u32, 0..3_000_u32], 1..120),
            stop_threshold in 2.0..400.0_f32,
        ) {
            let ends = merged_round_ends(&ranks, stop_threshold);
            let single_ends = round_ends(&ranks, stop_threshold, next_round_end);
            prop_assert_eq!(ends.last(), single_ends.last());
            prop_assert!(ends.is_sorted_by(|start, end| start < end && end - start <= MAX_ROUND_LEAVES));
        }
    }
}
