//! The leaves in the order in which one query probes them, ranked in stages as far as they are needed.

use std::sync::Arc;

use super::ranking::{Probe, Ranking, Stage};
use super::tree::Tree;
use crate::kernel;
use crate::rabitq::CodeQuery;

/// Leaves that the first stage ranks. Each further stage doubles the number.
const FIRST_STAGE_LEAVES: usize = 64;
/// Groups that are scanned for each leaf ranked. In real embeddings, the best leaves of a query lie in many groups.
const GROUPS_PER_LEAF: usize = 2;
/// Each group may be a read, so a stage scans at most this many groups, and one for two leaves.
const GROUPS_BASE: usize = 96;
/// Centroids that are scored by their finer codes for each leaf ranked.
const SCORED_PER_LEAF: usize = 2;
/// The factor on both in a thorough ranking.
const THOROUGH_FACTOR: usize = 8;

/// The probes of one query. Their order does not depend on how far ahead they are ranked, nor on the pages that were loaded.
#[derive(Debug)]
pub(super) struct Probes {
    tree: Arc<Tree>,
    ranking: Ranking,
    ranked: Vec<Probe>,
    /// The number of leaves that the last stage was to rank.
    stage_leaves: usize,
    /// Once the ranking is thorough, the leaves that were probed before, ascending.
    earlier_leaves: Option<Vec<u32>>,
}

impl Probes {
    pub(super) fn new(tree: Arc<Tree>, query: &CodeQuery) -> Self {
        let outliers = Probe {
            leaf: tree.outlier_leaf(),
            centroid_distance: kernel::norm_squared(query.placed()),
        };
        let has_outliers = !tree.range(outliers.leaf).is_empty();
        Self {
            ranking: start_ranking(&tree, query),
            ranked: has_outliers.then_some(outliers).into_iter().collect(),
            tree,
            stage_leaves: 0,
            earlier_leaves: None,
        }
    }

    pub(super) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Ranks the leaves after the first `n_probed` again, and thoroughly, unless that was done. Returns the number that it kept then.
    ///
    /// Beyond the query's own region, many leaves are about as far, and their scan codes are too coarse to pick the best.
    pub(super) fn rank_thoroughly(&mut self, query: &CodeQuery, n_probed: usize) -> usize {
        let restart = || {
            self.ranking = start_ranking(&self.tree, query);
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

    /// The first `count` probes, or all, or as many as the loaded pages can rank.
    pub(super) fn first(&mut self, query: &CodeQuery, count: usize) -> &[Probe] {
        while !self.has_ranked(count) && self.run_stage(query) {}
        &self.ranked[..count.min(self.ranked.len())]
    }

    /// The groups whose pages must be loaded so that `count` probes can be ranked.
    pub(super) fn missing_pages(&mut self, query: &CodeQuery, count: usize) -> Vec<u32> {
        loop {
            self.first(query, count);
            if self.has_ranked(count) {
                return Vec::new();
            }
            let n_leaves = count.min(self.tree.leaves()).next_power_of_two();
            let stage = self.stage(n_leaves.max(self.next_stage_leaves()));
            let groups = self.ranking.upcoming_groups(stage.n_groups);
            let groups: Vec<u32> = groups
                .filter(|group| self.tree.group(*group).is_none())
                .collect();
            // Another search may have loaded them meanwhile.
            if !groups.is_empty() {
                return groups;
            }
        }
    }

    fn has_ranked(&self, count: usize) -> bool {
        self.ranked.len() >= count || self.stage_leaves + 1 >= self.tree.leaves()
    }

    fn next_stage_leaves(&self) -> usize {
        (2 * self.stage_leaves).max(FIRST_STAGE_LEAVES)
    }

    fn stage(&self, n_ranked: usize) -> Stage {
        let factor = self.earlier_leaves.as_ref().map_or(1, |_| THOROUGH_FACTOR);
        let n_groups = (GROUPS_PER_LEAF * n_ranked).min(GROUPS_BASE + n_ranked / 2);
        Stage {
            n_groups: factor * n_groups,
            n_scored: factor * SCORED_PER_LEAF * n_ranked,
            n_ranked,
        }
    }

    /// Runs the next stage. Returns `false` if it needs pages that are not loaded.
    fn run_stage(&mut self, query: &CodeQuery) -> bool {
        let (stage, n_before) = (self.stage(self.next_stage_leaves()), self.ranked.len());
        let is_missing = |group| self.tree.group(group).is_none();
        if self.ranking.choose_groups(stage.n_groups).any(is_missing) {
            return false;
        }
        self.ranking
            .advance(&*self.tree, query, stage, &mut self.ranked);
        self.stage_leaves = stage.n_ranked;
        if let Some(earlier_leaves) = &self.earlier_leaves {
            let is_repeated = |probe: &mut Probe| earlier_leaves.binary_search(&probe.leaf).is_ok();
            self.ranked
                .extract_if(n_before.., is_repeated)
                .for_each(drop);
        }
        true
    }
}

fn start_ranking(tree: &Tree, query: &CodeQuery) -> Ranking {
    Ranking::new(&tree.mean_codes, &tree.group_biases, query)
}
