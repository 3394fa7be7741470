//! The rows that may be among the nearest, judging by their scan codes.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use foldhash::fast::FixedState;

use crate::clustering::cutoff::{Cutoff, SortKey};
use crate::clustering::select;
use crate::ivf::DEFAULT_MISS_RATE;
use crate::kernel;
use crate::leaves::stop;

/// Hits that a search for ten rows rarely exceeds, and those of one for a hundred or more.
const SMALL_CAPACITY: usize = 896;
const LARGE_CAPACITY: usize = 3_584;
/// Maximum number of candidates: this many for each row requested, and [`EXTRA_CANDIDATES`]. Without a limit, all
/// near-duplicates would be reranked.
const CANDIDATES_PER_ROW: usize = 8;
const EXTRA_CANDIDATES: f64 = 1_024.0;
/// Below the default miss rate the extra candidates grow, up to this factor, so that the limit does not cap the recall.
const MAX_EXTRA_GROWTH: f64 = 16.0;
/// A long scan may have this share of its codes as extra candidates. In data without clusters, so many are within their error.
const EXTRA_SHARE_OF_CODES: f64 = 1.0 / 40.0;

/// A row that passed the scan.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hit {
    /// The position of its index among those of the search.
    pub(super) index: u32,
    pub(super) row: u32,
    /// The estimated distance.
    pub(super) distance: f32,
    /// The error bound of the estimate.
    pub(super) margin: f32,
    /// The rank of the first leaf in which the row passed.
    pub(super) rank: u32,
}

impl Hit {
    fn key(&self) -> u64 {
        u64::from(self.index) << 32 | u64::from(self.row)
    }

    fn order(&self) -> (SortKey, u32) {
        (SortKey::new(self.distance, self.row), self.index)
    }

    fn is_within(&self, threshold: f32) -> bool {
        self.distance - self.margin <= threshold
    }
}

/// The distances beyond which a search has no use for an entry.
#[derive(Debug, Clone, Copy)]
pub struct Cutoffs {
    /// The estimated distance of the k-th nearest row, which the lower bound of a candidate must reach.
    pub threshold: f32,
    /// The largest estimate that the stop rule looks at.
    pub witness_distance: f32,
}

/// Distinct rows, each with the lowest of its estimates.
#[derive(Debug)]
pub(super) struct Shortlist {
    nearest: Cutoff,
    /// The best estimates, which the stop rule looks at. They may reach beyond the candidates.
    witnesses: Cutoff,
    hits: Vec<Hit>,
    /// The position of each row in `hits`.
    positions: HashMap<u64, u32, FixedState>,
    max_candidates: usize,
    /// The factor on the extra candidates for the miss rate.
    growth: f64,
    /// Once the list has overflowed, the smallest estimate that it dropped.
    overflow_distance: f32,
    /// Hits that the filter tested, and that it let pass.
    n_tested: usize,
    n_matched: usize,
}

impl Shortlist {
    pub(super) fn new(k: usize, miss_rate: f64) -> Self {
        let growth = (DEFAULT_MISS_RATE / miss_rate).clamp(1.0, MAX_EXTRA_GROWTH);
        let capacity = if k < 32 {
            SMALL_CAPACITY
        } else {
            LARGE_CAPACITY
        };
        Self {
            nearest: Cutoff::new(k),
            witnesses: Cutoff::new(stop::witnesses(k)),
            hits: Vec::with_capacity(capacity),
            positions: HashMap::with_capacity_and_hasher(capacity, FixedState::default()),
            max_candidates: CANDIDATES_PER_ROW * k + (growth * EXTRA_CANDIDATES) as usize,
            growth,
            overflow_distance: f32::INFINITY,
            n_tested: 0,
            n_matched: 0,
        }
    }

    /// Raises the limit of candidates for a search that has scanned `n_codes`.
    pub(super) fn widen(&mut self, n_codes: u64) {
        let n_extra = (self.growth * EXTRA_SHARE_OF_CODES * n_codes as f64)
            .min(MAX_EXTRA_GROWTH * EXTRA_CANDIDATES);
        self.max_candidates = self
            .max_candidates
            .max(CANDIDATES_PER_ROW * self.k() + n_extra as usize);
    }

    pub(super) fn k(&self) -> usize {
        self.nearest.k()
    }

    /// The estimated distance of the k-th nearest row; infinite until there are k rows.
    #[inline]
    pub(super) fn threshold(&self) -> f32 {
        self.nearest.value()
    }

    /// The largest estimate of a witness; finite, so that no padding is within it.
    #[inline]
    pub(super) fn witness_distance(&self) -> f32 {
        self.witnesses.value().min(f32::MAX)
    }

    #[inline]
    pub(super) fn cutoffs(&self) -> Cutoffs {
        Cutoffs {
            threshold: self.threshold(),
            witness_distance: self.witness_distance(),
        }
    }

    /// Estimates the rows up to the k-th nearest match, matching or not.
    pub(super) fn neighbours(&self) -> f32 {
        self.k() as f32 * self.n_tested as f32 / self.n_matched as f32
    }

    /// For each index, the ranks of the leaves in which its witnesses were first seen.
    pub(super) fn witness_ranks(&self, n_indexes: usize) -> Vec<Vec<u32>> {
        let limit = self.witness_distance();
        let with_room = |_| Vec::with_capacity(2 * self.witnesses.k() / n_indexes);
        let mut ranks: Vec<Vec<u32>> = (0..n_indexes).map(with_room).collect();
        for hits in self.hits.chunks(u64::BITS as usize) {
            // As bits, since a branch on each hit would be mispredicted for most witnesses.
            let is_witness = |word, hit: &Hit| word << 1 | u64::from(hit.distance <= limit);
            for position in kernel::ones(hits.iter().rev().fold(0, is_witness)) {
                ranks[hits[position].index as usize].push(hits[position].rank);
            }
        }
        ranks
    }

    /// Keeps a hit if it would be a candidate or a witness, and its row matches. Returns whether only the filter has kept it out.
    #[inline]
    pub(super) fn offer(&mut self, hit: Hit, is_match: &mut dyn FnMut(u32) -> bool) -> bool {
        if hit.distance < self.overflow_distance
            && (hit.is_within(self.threshold()) || hit.distance <= self.witnesses.value())
        {
            self.n_tested += 1;
            if !is_match(hit.row) {
                return true;
            }
            self.n_matched += 1;
            self.push(hit);
        }
        false
    }

    fn push(&mut self, hit: Hit) {
        match self.positions.entry(hit.key()) {
            Entry::Occupied(position) => {
                let existing_hit = &mut self.hits[*position.get() as usize];
                if hit.distance < existing_hit.distance {
                    *existing_hit = Hit {
                        rank: existing_hit.rank,
                        ..hit
                    };
                }
                return;
            }
            Entry::Vacant(position) => position.insert(self.hits.len() as u32),
        };
        self.hits.push(hit);
        // The smallest of many estimates are biased low.
        let unbiased_distance = hit.distance + 0.5 * hit.margin;
        if unbiased_distance < self.nearest.value() {
            self.nearest.push(unbiased_distance);
        }
        if hit.distance < self.witnesses.value() {
            self.witnesses.push(hit.distance);
        }
        if self.hits.len() >= 4 * self.max_candidates {
            let (threshold, witness_distance) = (self.threshold(), self.witness_distance());
            self.hits
                .retain(|hit| hit.is_within(threshold) || hit.distance <= witness_distance);
            self.truncate();
            self.positions.clear();
            self.positions
                .extend(self.hits.iter().map(Hit::key).zip(0..));
        }
    }

    fn truncate(&mut self) {
        if self.hits.len() > self.max_candidates {
            let (_, first_dropped_hit, _) = self
                .hits
                .select_nth_unstable_by_key(self.max_candidates, Hit::order);
            self.overflow_distance = first_dropped_hit.distance;
            self.hits.truncate(self.max_candidates);
        }
    }

    /// The index and the number of the rows whose lower bound is within the threshold, nearest first.
    pub(super) fn into_candidates(mut self) -> Vec<(usize, u32)> {
        let threshold = self.threshold();
        self.hits.retain(|hit| hit.is_within(threshold));
        self.truncate();
        let keys = self.hits.iter().zip(0..);
        let keys = keys.map(|(hit, position)| SortKey::new(hit.distance, position));
        let candidate = |key: SortKey| {
            let hit = &self.hits[key.number() as usize];
            (hit.index as usize, hit.row)
        };
        select::sorted(keys.collect())
            .into_iter()
            .map(candidate)
            .collect()
    }
}
