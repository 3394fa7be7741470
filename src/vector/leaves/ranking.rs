//! The order in which one query probes leaves, computed in stages as far as it is needed.
//!
//! The means of the branches select the branches to scan. Those select groups, and the groups select leaves (`level_ranking.rs`).

use super::level_ranking::{Level, LevelRanking, Near};
use super::tree::{Page, Tree};
use crate::clustering::cutoff::SortKey;
use crate::clustering::select;
use crate::kernel;
use crate::rabitq::{BLOCK_ROWS, CodeQuery};

/// The scanned branches hold at least this many groups, and so many more for each group that is chosen. A branch is so wide that its
/// mean says little, and the best groups of a query lie in many branches.
const SCANNED_MEANS_BASE: usize = 3_072;
const SCANNED_MEANS_PER_GROUP: usize = 16;
/// Means that are scored by their finer codes for each group that is chosen.
const SCORED_MEANS_PER_GROUP: usize = 2;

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

/// The means of the groups, whose finer codes are around zero.
struct GroupMeans<'a> {
    tree: &'a Tree,
    query_norm_squared: f32,
}

impl Level for GroupMeans<'_> {
    #[inline]
    fn scan_block(&self, branch: usize) -> &[u8] {
        self.tree.mean_block(branch)
    }

    #[inline]
    fn point(&self, branch: usize, position: usize) -> (&[u8], &f32) {
        self.tree.group_mean(branch, position)
    }

    #[inline]
    fn centre_distance(&self, _: f32) -> f32 {
        self.query_norm_squared
    }
}

/// The centroids of the leaves, whose finer codes are around the mean of their group.
struct LeafCentroids<'a>(&'a Tree);

impl Level for LeafCentroids<'_> {
    #[inline]
    fn scan_block(&self, group: usize) -> &[u8] {
        &self.0.centroids(group).scan
    }

    #[inline]
    fn point(&self, group: usize, position: usize) -> (&[u8], &f32) {
        let centroids = self.0.centroids(group);
        (centroids.code(position), &centroids.biases[position])
    }

    #[inline]
    fn centre_distance(&self, mean_distance: f32) -> f32 {
        mean_distance
    }
}

/// The state of one query's ranking in one tree.
#[derive(Debug)]
pub(super) struct Ranking {
    query_norm_squared: f32,
    /// Squared distance of the query from the mean of each branch.
    branch_distances: Vec<f32>,
    /// The branches that are not chosen yet.
    other_branches: Vec<SortKey>,
    /// Ranks the groups in the chosen branches.
    groups: LevelRanking,
    /// Ranks the leaves in the chosen groups.
    leaves: LevelRanking,
}

impl Ranking {
    pub(super) fn new(tree: &Tree, query: &CodeQuery) -> Self {
        let query_norm_squared = kernel::norm_squared(query.placed());
        let distance_and_key = |branch: usize| {
            let (code, bias) = tree.branch_mean(branch);
            let distance = query.distance(code, query_norm_squared).max(0.0);
            (distance, SortKey::new(distance + bias, branch as u32))
        };
        let (branch_distances, other_branches) =
            (0..tree.n_branches()).map(distance_and_key).unzip();
        Self {
            query_norm_squared,
            branch_distances,
            other_branches,
            groups: LevelRanking::default(),
            leaves: LevelRanking::default(),
        }
    }

    /// Ranks leaves in a single stage, best first. The tree has all its pages.
    pub(super) fn nearest_leaves(tree: &Tree, query: &CodeQuery, stage: Stage) -> Vec<Probe> {
        let mut ranking = Self::new(tree, query);
        let n_chosen = ranking.choose_groups(tree, query, stage.n_groups);
        let n_chosen = n_chosen.expect("the tree has all its pages");
        let mut probes = Vec::new();
        ranking.rank_leaves(tree, query, (stage, n_chosen), &mut probes);
        probes
    }

    /// Chooses further groups, until about `n_groups` are chosen. Returns their number; `None` while a branch is not loaded.
    pub(super) fn choose_groups(
        &mut self,
        tree: &Tree,
        query: &CodeQuery,
        n_groups: usize,
    ) -> Option<usize> {
        let n_new = self.count_new_branches(tree, n_groups);
        let new_branches = select::take_smallest(&mut self.other_branches, n_new).into_iter();
        self.groups.nodes.extend(new_branches.map(|key| Near {
            number: key.number(),
            distance: self.branch_distances[key.number() as usize],
        }));
        let n_branches = self.groups.nodes.len();
        let mut branches = self.groups.unscanned(n_branches).iter();
        if !branches.all(|branch| tree.is_loaded(Page::Branch(branch.number))) {
            return None;
        }
        let means = GroupMeans {
            tree,
            query_norm_squared: self.query_norm_squared,
        };
        self.groups
            .advance(&means, query, n_branches, SCORED_MEANS_PER_GROUP * n_groups);
        // Not sorted: the processor prefetches in the order of storage.
        for key in self.groups.take(n_groups) {
            let mean = self.groups.point(key);
            let first_group = tree.first_group(mean.number as usize / BLOCK_ROWS);
            self.leaves.nodes.push(Near {
                number: first_group + mean.number % BLOCK_ROWS as u32,
                ..mean
            });
        }
        Some(self.leaves.nodes.len())
    }

    /// The branches that must be loaded so that `n_groups` can be chosen.
    pub(super) fn missing_branches(&self, tree: &Tree, n_groups: usize) -> Vec<Page> {
        let n_new = self.count_new_branches(tree, n_groups);
        let new_branches = select::take_smallest(&mut self.other_branches.clone(), n_new);
        let chosen_branches = self.groups.unscanned(self.groups.nodes.len()).iter();
        let numbers = chosen_branches
            .map(|branch| branch.number)
            .chain(new_branches.into_iter().map(SortKey::number));
        let pages = numbers.map(Page::Branch);
        pages.filter(|page| !tree.is_loaded(*page)).collect()
    }

    /// The pages that must be loaded so that the first `n_chosen` groups can be scanned.
    pub(super) fn missing_groups(&self, tree: &Tree, n_chosen: usize) -> Vec<Page> {
        let groups = self.leaves.unscanned(n_chosen).iter();
        let pages = groups.map(|group| Page::Group(group.number));
        pages.filter(|page| !tree.is_loaded(*page)).collect()
    }

    /// Appends the leaves that a stage adds to the ranking, best first. The stage has the first `n_chosen` groups, which are loaded.
    pub(super) fn rank_leaves(
        &mut self,
        tree: &Tree,
        query: &CodeQuery,
        (stage, n_chosen): (Stage, usize),
        probes: &mut Vec<Probe>,
    ) {
        self.leaves
            .advance(&LeafCentroids(tree), query, n_chosen, stage.n_scored);
        let keys = select::sorted(self.leaves.take(stage.n_ranked)).into_iter();
        let centroids = keys.map(|key| self.leaves.point(key));
        probes.extend(centroids.map(|centroid| Probe {
            leaf: centroid.number,
            centroid_distance: centroid.distance,
        }));
    }

    /// The further branches to scan in order to choose `n_groups`.
    fn count_new_branches(&self, tree: &Tree, n_groups: usize) -> usize {
        let n_all_means = tree.groups().max(1) as usize;
        let n_means = (SCANNED_MEANS_BASE + SCANNED_MEANS_PER_GROUP * n_groups).min(n_all_means);
        let n_branches = (n_means * tree.n_branches()).div_ceil(n_all_means);
        n_branches.saturating_sub(self.groups.nodes.len())
    }
}
