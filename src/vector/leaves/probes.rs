//! The leaves in the order in which one query probes them, ranked in stages as far as they are needed.

use std::sync::Arc;

use super::ranking::{Probe, Ranking, Stage};
use super::tree::{Page, Tree};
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
/// Branches are few, and each load of them costs a round trip. So those of this many further stages are loaded too.
const BRANCH_STAGES_AHEAD: usize = 3;

/// The probes of one query. Their order does not depend on how far ahead they are ranked, nor on the pages that were loaded.
#[derive(Debug)]
pub(super) struct Probes {
    tree: Arc<Tree>,
    ranking: Ranking,
    ranked: Vec<Probe>,
    /// The number of stages that have run.
    n_stages: usize,
    /// The number of groups that are chosen up to each stage, which may not have run yet.
    group_ends: Vec<usize>,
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
            ranking: Ranking::new(&tree, query),
            ranked: has_outliers.then_some(outliers).into_iter().collect(),
            tree,
            n_stages: 0,
            group_ends: Vec::new(),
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
            self.ranking = Ranking::new(&self.tree, query);
            self.n_stages = 0;
            self.group_ends.clear();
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

    /// The next pages to load so that `count` probes can be ranked.
    pub(super) fn missing_pages(&mut self, query: &CodeQuery, count: usize) -> Vec<Page> {
        loop {
            self.first(query, count);
            if self.has_ranked(count) {
                return Vec::new();
            }
            let n_leaves = count.min(self.tree.leaves());
            let n_doublings = n_leaves
                .div_ceil(FIRST_STAGE_LEAVES)
                .next_power_of_two()
                .ilog2();
            let last_stage = (n_doublings as usize).max(self.n_stages);
            let pages = match self.choose_groups(query, last_stage) {
                Some(n_chosen) => self.ranking.missing_groups(&self.tree, n_chosen),
                None => {
                    let stage = self.stage(last_stage + BRANCH_STAGES_AHEAD);
                    self.ranking.missing_branches(&self.tree, stage.n_groups)
                }
            };
            // Another search may have loaded them meanwhile.
            if !pages.is_empty() {
                return pages;
            }
        }
    }

    fn has_ranked(&self, count: usize) -> bool {
        let last_stage = self.n_stages.checked_sub(1);
        let n_ranked = last_stage.map_or(0, |number| self.stage(number).n_ranked);
        self.ranked.len() >= count || n_ranked + 1 >= self.tree.leaves()
    }

    fn stage(&self, number: usize) -> Stage {
        let n_ranked = FIRST_STAGE_LEAVES << number;
        let factor = self.earlier_leaves.as_ref().map_or(1, |_| THOROUGH_FACTOR);
        let n_groups = (GROUPS_PER_LEAF * n_ranked).min(GROUPS_BASE + n_ranked / 2);
        Stage {
            n_groups: factor * n_groups,
            n_scored: factor * SCORED_PER_LEAF * n_ranked,
            n_ranked,
        }
    }

    /// Chooses the groups of the stages up to one. Returns their number; `None` while a branch is not loaded.
    fn choose_groups(&mut self, query: &CodeQuery, last_stage: usize) -> Option<usize> {
        for number in self.group_ends.len()..=last_stage {
            let n_groups = self.stage(number).n_groups;
            let n_chosen = self.ranking.choose_groups(&self.tree, query, n_groups)?;
            self.group_ends.push(n_chosen);
        }
        Some(self.group_ends[last_stage])
    }

    /// Runs the next stage. Returns `false` if it needs pages that are not loaded.
    fn run_stage(&mut self, query: &CodeQuery) -> bool {
        let Some(n_chosen) = self.choose_groups(query, self.n_stages) else {
            return false;
        };
        if !self.ranking.missing_groups(&self.tree, n_chosen).is_empty() {
            return false;
        }
        let stage = self.stage(self.n_stages);
        let n_before = self.ranked.len();
        self.ranking
            .rank_leaves(&self.tree, query, (stage, n_chosen), &mut self.ranked);
        self.n_stages += 1;
        if let Some(earlier_leaves) = &self.earlier_leaves {
            let is_repeated = |probe: &mut Probe| earlier_leaves.binary_search(&probe.leaf).is_ok();
            self.ranked
                .extract_if(n_before.., is_repeated)
                .for_each(drop);
        }
        true
    }
}
