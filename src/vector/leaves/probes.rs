//! The leaves in the order in which one query probes them, ranked in stages as far as they are needed.

use super::directory::Directory;
use super::ranking::{Probe, Ranking, Stage};
use crate::kernel;
use crate::rabitq::CodeQuery;

/// Leaves that the first stage ranks. Each further stage doubles the number.
const FIRST_STAGE_LEAVES: usize = 64;
/// Groups that are scanned for each leaf ranked. In real embeddings, the best leaves of a query lie in many groups.
const GROUPS_PER_LEAF: usize = 2;
/// Centroids that are scored by their finer codes for each leaf ranked.
const SCORED_PER_LEAF: usize = 2;
/// The factor on both in a thorough ranking.
const THOROUGH_FACTOR: usize = 8;

/// The probes of one query. Their order does not depend on how far ahead they are ranked.
#[derive(Debug)]
pub(super) struct Probes {
    ranking: Ranking,
    ranked: Vec<Probe>,
    /// The number of leaves that the last stage was to rank.
    stage_leaves: usize,
    /// Once the ranking is thorough, the leaves that were probed before, ascending.
    earlier_leaves: Option<Vec<u32>>,
}

impl Probes {
    pub(super) fn new(directory: &Directory, query: &CodeQuery) -> Self {
        let outliers = Probe {
            leaf: directory.outlier_leaf(),
            centroid_distance: kernel::norm_squared(query.placed()),
        };
        let has_outliers = !directory.range(outliers.leaf).is_empty();
        Self {
            ranking: Ranking::new(&directory.centroids, query),
            ranked: has_outliers.then_some(outliers).into_iter().collect(),
            stage_leaves: 0,
            earlier_leaves: None,
        }
    }

    /// Ranks the leaves after the first `n_probed` again, and thoroughly, unless that was done. Returns the number that it kept then.
    ///
    /// Beyond the query's own region, many leaves are about as far, and their scan codes are too coarse to pick the best.
    pub(super) fn rank_thoroughly(
        &mut self,
        directory: &Directory,
        query: &CodeQuery,
        n_probed: usize,
    ) -> usize {
        let restart = || {
            self.ranking = Ranking::new(&directory.centroids, query);
            self.stage_leaves = 0;
            self.ranked.truncate(n_probed);
            let mut leaves: Vec<u32> = self.ranked.iter().map(|probe| probe.leaf).collect();
            leaves.sort_unstable();
            leaves
        };
        self.earlier_leaves.get_or_insert_with(restart).len()
    }

    /// The probes that are ranked so far.
    pub(super) fn ranked(&self) -> &[Probe] {
        &self.ranked
    }

    /// The first `count` probes, or all.
    pub(super) fn first(
        &mut self,
        directory: &Directory,
        query: &CodeQuery,
        count: usize,
    ) -> &[Probe] {
        let centroids = &directory.centroids;
        let factor = self.earlier_leaves.as_ref().map_or(1, |_| THOROUGH_FACTOR);
        while self.ranked.len() < count && self.stage_leaves < centroids.len() {
            self.stage_leaves = (2 * self.stage_leaves).max(FIRST_STAGE_LEAVES);
            let stage = Stage {
                n_groups: factor * GROUPS_PER_LEAF * self.stage_leaves,
                n_scored: factor * SCORED_PER_LEAF * self.stage_leaves,
                n_ranked: self.stage_leaves,
            };
            let n_before = self.ranked.len();
            self.ranking
                .advance(centroids, query, stage, &mut self.ranked);
            if let Some(earlier_leaves) = &self.earlier_leaves {
                let is_repeated =
                    |probe: &mut Probe| earlier_leaves.binary_search(&probe.leaf).is_ok();
                self.ranked
                    .extract_if(n_before.., is_repeated)
                    .for_each(drop);
            }
        }
        &self.ranked[..count.min(self.ranked.len())]
    }
}
