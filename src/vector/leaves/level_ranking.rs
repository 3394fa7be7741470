//! The ranking of the points on one level of a tree, which are the means of groups or the centroids of leaves.
//!
//! Points are stored in *nodes* of up to 64. The scan codes of the chosen nodes select points, and their finer codes order them.

use crate::clustering::cutoff::SortKey;
use crate::clustering::select;
use crate::kernel::{self, prefetch};
use crate::rabitq::{BLOCK_ROWS, CodeQuery};

/// The nodes of one level. Point p is at position p mod 64 of node p / 64.
pub(super) trait Level {
    /// The scan codes of a node's points, around its mean.
    fn scan_block(&self, node: usize) -> &[u8];
    /// The finer code and the bias of a point.
    fn point(&self, node: usize, position: usize) -> (&[u8], &f32);
    /// The squared distance of the query from the centre of a node's finer codes, given that from the node's mean.
    fn centre_distance(&self, mean_distance: f32) -> f32;
}

/// A node or a point, with its squared distance from the query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Near {
    pub(super) number: u32,
    pub(super) distance: f32,
}

/// The state of one query's ranking on one level.
#[derive(Debug, Default)]
pub(super) struct LevelRanking {
    /// The nodes that are scanned, followed by those that are only chosen.
    pub(super) nodes: Vec<Near>,
    /// For each scanned node, the estimated keys of its points; infinite once scored.
    estimates: Vec<[f32; BLOCK_ROWS]>,
    /// The points that are scored by their finer codes.
    scored: Vec<Near>,
    /// The keys of those that are not yet taken, numbered by their position in `scored`.
    untaken: Vec<SortKey>,
}

impl LevelRanking {
    /// The nodes among the first `n_nodes` that are still to be scanned.
    pub(super) fn unscanned(&self, n_nodes: usize) -> &[Near] {
        &self.nodes[self.estimates.len().min(n_nodes)..n_nodes]
    }

    /// Scans the first `n_nodes`, and scores their best points until about `n_scored` are scored.
    pub(super) fn advance(
        &mut self,
        level: &impl Level,
        query: &CodeQuery,
        n_nodes: usize,
        n_scored: usize,
    ) {
        self.scan(level, query, n_nodes);
        let n_to_score = n_scored.saturating_sub(self.scored.len());
        if n_to_score > 0 {
            let points = self.take_best_estimates(n_to_score);
            self.score(level, query, &points);
        }
    }

    /// Takes the best scored points until `n_taken` are taken. Returns their keys, for [`Self::point`].
    pub(super) fn take(&mut self, n_taken: usize) -> Vec<SortKey> {
        let n_before = self.scored.len() - self.untaken.len();
        select::take_smallest(&mut self.untaken, n_taken.saturating_sub(n_before))
    }

    /// The point with a key.
    pub(super) fn point(&self, key: SortKey) -> Near {
        self.scored[key.number() as usize]
    }

    fn scan(&mut self, level: &impl Level, query: &CodeQuery, n_nodes: usize) {
        let n_scanned = self.estimates.len();
        self.estimates.resize(n_nodes, [0.0; BLOCK_ROWS]);
        let new_nodes = &self.nodes[n_scanned..n_nodes];
        let block = |node: &Near| level.scan_block(node.number as usize);
        for (position, estimates) in self.estimates[n_scanned..].iter_mut().enumerate() {
            let node = &new_nodes[position];
            let next_node = new_nodes.get(position + 1).unwrap_or(node);
            let distance = node.distance;
            query.scan(block(node), block(next_node), distance, 0.0, estimates);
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

    /// Removes the best estimates, at least `count` if there are as many. Returns their points, each with the distance of its node.
    fn take_best_estimates(&mut self, count: usize) -> Vec<Near> {
        let limit = self.limit(count);
        let capacity = (count + count / 2).min(BLOCK_ROWS * self.estimates.len());
        let mut points = Vec::with_capacity(capacity);
        for (node, estimates) in self.nodes.iter().zip(&mut self.estimates) {
            for position in kernel::ones(kernel::at_most(estimates, limit)) {
                estimates[position] = f32::INFINITY;
                points.push(Near {
                    number: node.number * BLOCK_ROWS as u32 + position as u32,
                    distance: node.distance,
                });
            }
        }
        points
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

    fn score(&mut self, level: &impl Level, query: &CodeQuery, points: &[Near]) {
        const PREFETCH_AHEAD: usize = 8;
        let stored = |point: &Near| {
            let number = point.number as usize;
            level.point(number / BLOCK_ROWS, number % BLOCK_ROWS)
        };
        let prefetch_point = |point: &Near| {
            let (code, bias) = stored(point);
            prefetch(code);
            prefetch(std::slice::from_ref(bias));
        };
        points.iter().take(PREFETCH_AHEAD).for_each(prefetch_point);
        let product = |(index, point): (usize, &Near)| {
            if let Some(upcoming_point) = points.get(index + PREFETCH_AHEAD) {
                prefetch_point(upcoming_point);
            }
            query.centred_product(stored(point).0)
        };
        let products: Vec<i64> = points.iter().enumerate().map(product).collect();
        self.scored.reserve(points.len());
        self.untaken.reserve(points.len());
        for (point, product) in points.iter().zip(products) {
            let (code, bias) = stored(point);
            let estimate =
                query.estimate_from(code, product, level.centre_distance(point.distance));
            let key = estimate.distance + bias;
            self.untaken
                .push(SortKey::new(key, self.scored.len() as u32));
            self.scored.push(Near {
                number: point.number,
                distance: estimate.distance.max(0.0),
            });
        }
    }
}
