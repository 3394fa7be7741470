//! The order in which one query probes leaves, computed in stages as far as it is needed.
//!
//! The means of the groups select the groups to scan, the scan codes select centroids, and their finer codes order them.

use super::centroids::Centroids;
use crate::clustering::cutoff::SortKey;
use crate::clustering::select;
use crate::kernel::{self, prefetch};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, RowCodeBits};

/// A leaf to probe.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Probe {
    pub(super) leaf: u32,
    /// Squared distance of the placed query from the centroid.
    pub(super) centroid_distance: f32,
}

/// The work of one stage. Each number counts the earlier stages too.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stage {
    /// Groups to scan.
    pub(super) n_groups: usize,
    /// Centroids to score by their finer codes.
    pub(super) n_scored: usize,
    /// Leaves to rank.
    pub(super) n_ranked: usize,
}

/// Centroids in groups of 64, as a ranking reads them.
pub(super) trait Groups {
    fn n_leaves(&self) -> usize;
    fn scan_block(&self, group: usize) -> &[u8];
    /// The code and the bias of a leaf's centroid.
    fn centroid(&self, leaf: usize) -> (&[u8], &f32);
}

impl Groups for Centroids {
    fn n_leaves(&self) -> usize {
        self.len()
    }

    #[inline]
    fn scan_block(&self, group: usize) -> &[u8] {
        self.scan_block(group)
    }

    #[inline]
    fn centroid(&self, leaf: usize) -> (&[u8], &f32) {
        (self.code(leaf), &self.biases[leaf])
    }
}

/// The state of one query's ranking.
#[derive(Debug)]
pub(super) struct Ranking {
    /// Squared distance of the query from the mean of each group.
    mean_distances: Vec<f32>,
    /// The groups that are scanned, followed by those that the next stage will scan.
    chosen_groups: Vec<SortKey>,
    /// In the order of storage, which the processor prefetches.
    other_groups: Vec<SortKey>,
    /// For each scanned group, the estimated keys of its centroids; infinite once scored.
    estimates: Vec<[f32; BLOCK_ROWS]>,
    /// The centroids that are scored by their finer codes.
    scored: Vec<Probe>,
    /// The keys of those that are not yet ranked, numbered by their position in `scored`.
    unranked: Vec<SortKey>,
}

impl Ranking {
    /// Starts a ranking from the code of each group's mean, and the mean of its biases.
    pub(super) fn new(mean_codes: &[u8], group_biases: &[f32], query: &CodeQuery) -> Self {
        let norm_squared = kernel::norm_squared(query.placed());
        let codes = mean_codes.chunks_exact(RowCodeBits::Eight.row_bytes(query.placed().len()));
        let mean_distances: Vec<f32> = codes
            .map(|code| query.distance(code, norm_squared).max(0.0))
            .collect();
        let keys = mean_distances.iter().zip(group_biases).zip(0..);
        Self {
            chosen_groups: Vec::new(),
            other_groups: keys
                .map(|((distance, bias), group)| SortKey::new(distance + bias, group))
                .collect(),
            mean_distances,
            estimates: Vec::new(),
            scored: Vec::new(),
            unranked: Vec::new(),
        }
    }

    /// Chooses further groups, until the nearest `count` are chosen. Returns those that are still to be scanned.
    pub(super) fn choose_groups(&mut self, count: usize) -> impl ExactSizeIterator<Item = u32> {
        let n_new = count
            .saturating_sub(self.chosen_groups.len())
            .min(self.other_groups.len());
        if n_new > 0 {
            self.chosen_groups
                .extend(select::take_smallest(&mut self.other_groups, n_new));
        }
        self.chosen_groups[self.estimates.len()..]
            .iter()
            .map(|group| group.number())
    }

    /// Like [`Self::choose_groups`], but changes nothing.
    pub(super) fn upcoming_groups(&self, count: usize) -> impl Iterator<Item = u32> {
        let n_new = count.saturating_sub(self.chosen_groups.len());
        let new_groups = select::take_smallest(&mut self.other_groups.clone(), n_new);
        let chosen_groups = self.chosen_groups[self.estimates.len()..].iter().copied();
        chosen_groups.chain(new_groups).map(SortKey::number)
    }

    /// Appends the leaves that a stage adds to the ranking, best first.
    pub(super) fn advance(
        &mut self,
        centroids: &impl Groups,
        query: &CodeQuery,
        stage: Stage,
        probes: &mut Vec<Probe>,
    ) {
        self.scan(centroids, query, stage.n_groups);
        let n_ranked = self.scored.len() - self.unranked.len();
        let n_to_score = stage.n_scored.saturating_sub(self.scored.len());
        if n_to_score > 0 {
            let mut leaves = self.take_best_estimates(n_to_score);
            // Only damaged codes give padding an estimate.
            leaves.retain(|leaf| (*leaf as usize) < centroids.n_leaves());
            self.score(centroids, query, &leaves);
        }
        let count = stage.n_ranked.saturating_sub(n_ranked);
        let ranked = select::sorted(select::take_smallest(&mut self.unranked, count)).into_iter();
        probes.extend(ranked.map(|key| self.scored[key.number() as usize]));
    }

    /// Scans further groups, until the nearest `count` are scanned.
    fn scan(&mut self, centroids: &impl Groups, query: &CodeQuery, count: usize) {
        let (n_scanned, n_new) = (self.estimates.len(), self.choose_groups(count).len());
        self.estimates.resize(n_scanned + n_new, [0.0; BLOCK_ROWS]);
        let new_groups = &self.chosen_groups[n_scanned..];
        let block = |group: &SortKey| centroids.scan_block(group.number() as usize);
        for (position, estimates) in self.estimates[n_scanned..].iter_mut().enumerate() {
            let group = &new_groups[position];
            let next_group = new_groups.get(position + 1).unwrap_or(group);
            let distance = self.mean_distances[group.number() as usize];
            query.scan(block(group), block(next_group), distance, 0.0, estimates);
            kernel::vectorized(
                #[inline(always)]
                || {
                    estimates
                        .iter_mut()
                        .for_each(|estimate| *estimate += distance)
                },
            );
        }
    }

    /// Removes the best estimates, at least `count` if there are as many, and returns their leaves.
    fn take_best_estimates(&mut self, count: usize) -> Vec<u32> {
        let limit = self.limit(count);
        let mut leaves = Vec::with_capacity(count + count / 2);
        for (group, estimates) in self.chosen_groups.iter().zip(&mut self.estimates) {
            for position in kernel::ones(kernel::at_most(estimates, limit)) {
                estimates[position] = f32::INFINITY;
                leaves.push(group.number() * BLOCK_ROWS as u32 + position as u32);
            }
        }
        leaves
    }

    /// A finite number that `count` estimates or slightly more do not exceed.
    ///
    /// Selects among the minima of sets of estimates, which is several times faster than among all. There are enough sets
    /// that few hold two of the best.
    fn limit(&self, count: usize) -> f32 {
        let width = (3 * count)
            .div_ceil(BLOCK_ROWS)
            .min(self.estimates.len())
            .max(1);
        let mut minima = vec![f32::MAX; width * BLOCK_ROWS];
        kernel::vectorized(
            #[inline(always)]
            || {
                for estimates in self.estimates.as_flattened().chunks(minima.len()) {
                    for (minimum, estimate) in minima.iter_mut().zip(estimates) {
                        *minimum = std::hint::select_unpredictable(
                            *estimate < *minimum,
                            *estimate,
                            *minimum,
                        );
                    }
                }
            },
        );
        if count > minima.len() {
            return f32::MAX;
        }
        select::nth_smallest(minima, count)
    }

    fn score(&mut self, centroids: &impl Groups, query: &CodeQuery, leaves: &[u32]) {
        const PREFETCH_AHEAD: usize = 8;
        let prefetch_leaf = |leaf: &u32| {
            let (code, bias) = centroids.centroid(*leaf as usize);
            prefetch(code);
            prefetch(std::slice::from_ref(bias));
        };
        leaves.iter().take(PREFETCH_AHEAD).for_each(prefetch_leaf);
        let product = |(index, leaf): (usize, &u32)| {
            if let Some(upcoming_leaf) = leaves.get(index + PREFETCH_AHEAD) {
                prefetch_leaf(upcoming_leaf);
            }
            query.centred_product(centroids.centroid(*leaf as usize).0)
        };
        let products: Vec<i64> = leaves.iter().enumerate().map(product).collect();
        self.scored.reserve(leaves.len());
        self.unranked.reserve(leaves.len());
        for (leaf, product) in leaves.iter().zip(products) {
            let leaf_index = *leaf as usize;
            let mean_distance = self.mean_distances[leaf_index / BLOCK_ROWS];
            let (code, bias) = centroids.centroid(leaf_index);
            let estimate = query.estimate_from(code, product, mean_distance);
            let key = estimate.distance + bias;
            self.unranked
                .push(SortKey::new(key, self.scored.len() as u32));
            self.scored.push(Probe {
                leaf: *leaf,
                centroid_distance: estimate.distance.max(0.0),
            });
        }
    }
}
