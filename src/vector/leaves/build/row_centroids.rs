//! The centroids of consecutive partitions, as rows rank them. A task holds one such *slice* at a time.

use std::borrow::Cow;

use super::bias::spreads;
use super::clustering::SPREAD_BIAS;
use super::plan::TreePlan;
use crate::leaves::ranking::{Probe, Ranking, Stage};
use crate::leaves::tree::{Group, StoredLeaf, Tree};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, RowCodeBits, decode_around_zero, decode_point};

/// A slice of the centroids.
#[derive(Debug)]
pub struct RowCentroids {
    tree: Tree,
    first_leaf: u32,
}

/// A leaf near a row, with all that is needed to code the row for it.
#[derive(Debug)]
pub(super) struct Candidate<'a> {
    pub(super) probe: Probe,
    pub(super) bias: f32,
    /// The codes of the mean of the leaf's group, and of the centroid around that mean.
    codes: [Cow<'a, [u8]>; 2],
}

impl Candidate<'_> {
    /// The most memory that a candidate takes once it has outlived its slice.
    pub(super) fn max_bytes(padded_dims: usize) -> usize {
        size_of::<Self>() + 2 * RowCodeBits::Eight.row_bytes(padded_dims)
    }

    /// The value by which candidates are ranked.
    pub(super) fn key(&self) -> f32 {
        self.probe.centroid_distance + self.bias
    }

    pub(super) fn into_owned(self) -> Candidate<'static> {
        Candidate {
            probe: self.probe,
            bias: self.bias,
            codes: self.codes.map(|code| Cow::Owned(code.into_owned())),
        }
    }

    /// Overwrites `centroid`. `mean` is scratch space of the same length.
    pub(super) fn decode(&self, mean: &mut [f32], centroid: &mut [f32]) {
        decode_around_zero(&self.codes[0], mean);
        decode_point(mean, &self.codes[1], centroid);
    }
}

impl RowCentroids {
    /// Takes the groups of some partitions, whose leaves are numbered from `first_leaf`.
    pub fn new(plan: &TreePlan, first_leaf: u32, mut partitions: Vec<Vec<Group>>) -> Self {
        for group in partitions.iter_mut().flatten() {
            let spreads = spreads(&plan.space, plan.query_norm, &group.centroids).into_iter();
            let biases = spreads.map(|spread| SPREAD_BIAS * spread).collect();
            group.centroids.set_biases(biases);
        }
        Self {
            tree: Tree::of_groups(plan.root_fields(0, StoredLeaf::default()), partitions),
            first_leaf,
        }
    }

    /// The first leaf of the next slice.
    pub fn end_leaf(&self) -> u32 {
        self.first_leaf + self.tree.outlier_leaf()
    }

    pub(super) fn n_groups(&self) -> usize {
        self.tree.groups() as usize
    }

    /// Adds the leaves near a placed row to its candidates from earlier slices, and keeps the best, in order.
    pub(super) fn add_candidates<'a>(
        &'a self,
        placed: &[f32],
        stage: Stage,
        candidates: &mut Vec<Candidate<'a>>,
    ) {
        let query = CodeQuery::placed_at(placed.to_vec());
        let candidate = |probe: Probe| {
            let centroids = self.tree.centroids(probe.leaf as usize / BLOCK_ROWS);
            let position = probe.leaf as usize % BLOCK_ROWS;
            Candidate {
                probe: Probe {
                    leaf: self.first_leaf + probe.leaf,
                    ..probe
                },
                bias: centroids.biases[position],
                codes: [&centroids.mean_codes, centroids.code(position)].map(Cow::Borrowed),
            }
        };
        let probes = Ranking::nearest_leaves(&self.tree, &query, stage);
        candidates.extend(probes.into_iter().map(candidate));
        candidates.sort_by(|a, b| a.key().total_cmp(&b.key()));
        candidates.truncate(stage.n_ranked);
    }
}
