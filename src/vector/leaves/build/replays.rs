//! The stop rule is replayed for each calibration query, from the ranks of the leaves that hold its neighbours.

use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::stop::{self, CALIBRATED_K, CALIBRATED_MISS_RATES, StopThresholds};

/// The numbers of spills per row that are tried.
pub(super) const SPILLS_PER_ROW: [usize; 3] = [0, 1, 2];
/// The cost of ranking a leaf, and of a search that probes none, in blocks scanned.
const LEAF_COST: f32 = 0.5;
const SEARCH_COST: f32 = 30.0;
/// More spills are worth their bytes if a search then costs at most this share.
const MAX_COST_SHARE: f32 = 0.9;
/// The least stop threshold. It keeps a search from stopping before it has seen any but the nearest few leaves.
const MIN_STOP_THRESHOLD: f32 = 2.0;
/// The ratio between the stop thresholds that are tried.
const STOP_THRESHOLD_STEP: f32 = 1.05;

/// Picks the choice of spills that makes searches cheapest, with its stop threshold. Choices come the fewest first, each with its replays and
/// the mean number of blocks of a leaf.
pub(super) fn cheapest<T>(choices: impl Iterator<Item = (Replays, f32, T)>) -> (T, StopThresholds) {
    let priced = choices.map(|(replays, blocks_per_leaf, choice)| {
        let stop_threshold = replays.stop_threshold();
        let probes = replays.mean_probes(stop_threshold.for_miss_rate(DEFAULT_MISS_RATE));
        (
            SEARCH_COST + probes * (LEAF_COST + blocks_per_leaf),
            (choice, stop_threshold),
        )
    });
    let cheaper = |best: (f32, _), next: (f32, _)| {
        if next.0 <= MAX_COST_SHARE * best.0 {
            next
        } else {
            best
        }
    };
    priced.reduce(cheaper).expect("a choice").1
}

/// The state of a calibration query's search after a round.
#[derive(Debug, Clone, Copy)]
struct Round {
    n_probed: usize,
    /// The largest stop threshold that stops here.
    max_stop_threshold: f32,
    /// The number of the ten nearest rows that are not yet found.
    n_missed: usize,
}

/// The searches of all calibration queries, each to the last leaf.
#[derive(Debug)]
pub(super) struct Replays {
    searches: Vec<Vec<Round>>,
    /// The number of neighbours of all calibration queries that count for recall.
    n_neighbours: usize,
    n_leaves: usize,
}

impl Replays {
    /// Replays searches. `ranks` has for each calibration query, for each of its neighbours from the nearest on, the rank of the first leaf
    /// that holds it.
    pub(super) fn new(ranks: &[Vec<u32>], n_leaves: usize) -> Self {
        let replay = |ranks: &Vec<u32>| {
            let round_ends = std::iter::successors(Some(0), |n_probed| {
                (*n_probed < n_leaves).then(|| stop::next_round_end(*n_probed))
            });
            let round = |n_probed: usize| {
                let is_probed_rank = |rank: &u32| (*rank as usize) < n_probed;
                let witnesses: Vec<u32> = ranks
                    .iter()
                    .copied()
                    .filter(is_probed_rank)
                    .take(stop::witnesses(CALIBRATED_K))
                    .collect();
                let late_share = stop::late_share(&witnesses, n_probed);
                Round {
                    n_probed,
                    max_stop_threshold: stop::max_stop_threshold(n_probed, late_share, late_share),
                    n_missed: ranks
                        .iter()
                        .take(CALIBRATED_K)
                        .filter(|rank| !is_probed_rank(rank))
                        .count(),
                }
            };
            round_ends.map(round).collect()
        };
        Self {
            searches: ranks.iter().map(replay).collect(),
            n_neighbours: ranks
                .iter()
                .map(|ranks| ranks.len().min(CALIBRATED_K))
                .sum(),
            n_leaves,
        }
    }

    /// Finds the least stop threshold for each calibrated miss rate.
    fn stop_threshold(&self) -> StopThresholds {
        let mut stop_threshold = MIN_STOP_THRESHOLD;
        StopThresholds(std::array::from_fn::<_, CALIBRATED_MISS_RATES, _>(
            |halving| {
                let max_missed = self.n_neighbours >> (halving + 1);
                let n_missed = |stop_threshold| {
                    self.last_rounds(stop_threshold)
                        .map(|round| round.n_missed)
                        .sum::<usize>()
                };
                while stop_threshold < self.n_leaves as f32 && n_missed(stop_threshold) > max_missed
                {
                    stop_threshold *= STOP_THRESHOLD_STEP;
                }
                stop_threshold
            },
        ))
    }

    /// The mean number of leaves that calibration queries probe.
    fn mean_probes(&self, stop_threshold: f32) -> f32 {
        let probes: usize = self
            .last_rounds(stop_threshold)
            .map(|round| round.n_probed)
            .sum();
        probes as f32 / self.searches.len() as f32
    }

    fn last_rounds(&self, stop_threshold: f32) -> impl Iterator<Item = &Round> {
        self.searches.iter().filter_map(move |rounds| {
            let stop_round = rounds
                .iter()
                .find(|round| stop_threshold <= round.max_stop_threshold);
            stop_round.or(rounds.last())
        })
    }
}
