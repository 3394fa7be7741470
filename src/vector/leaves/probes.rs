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

/// The probes of one query. Their order does not depend on how far ahead they are ranked.
#[derive(Debug)]
pub(super) struct Probes {
    ranking: Ranking,
    ranked: Vec<Probe>,
    /// The number of leaves that the last stage was to rank.
    stage_leaves: usize,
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
        }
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
        while self.ranked.len() < count && self.stage_leaves < centroids.len() {
            self.stage_leaves = (2 * self.stage_leaves).max(FIRST_STAGE_LEAVES);
            let stage = Stage {
                n_groups: GROUPS_PER_LEAF * self.stage_leaves,
                n_scored: SCORED_PER_LEAF * self.stage_leaves,
                n_ranked: self.stage_leaves,
            };
            self.ranking
                .advance(centroids, query, stage, &mut self.ranked);
        }
        &self.ranked[..count.min(self.ranked.len())]
    }
}
