//! The leaves that suit a row: the nearest, and others to spill it to.
//!
//! A query misses a row's leaf when it lies in the direction of the row's residual. A spill therefore prefers a leaf where the
//! residual is orthogonal to the earlier ones (SOAR, Sun et al. 2023).

use super::clustering::Clustering;
use crate::kernel::distance_squared;
use crate::leaves::ranking::{Probe, Stage};

/// Maximum number of leaves that a row is spilled to.
const MAX_SPILLS: usize = 3;
/// Groups of centroids that are scanned for a row, in square roots of their number.
const GROUPS_PER_ROOT: usize = 5;
/// Leaves that are scored for a row, and the nearest of them that are candidates for its spills.
const SCORED_LEAVES: usize = 48;
const CANDIDATE_LEAVES: usize = 20;
/// The weight of a residual's squared projection on an earlier one, relative to its squared length.
const PROJECTION_WEIGHT: f32 = 3.0;

/// A further leaf for a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Spill {
    pub(super) leaf: u32,
    /// The lower, the more the spill is worth; infinite for an unused one.
    pub(super) cost: f32,
}

/// The leaves that suit a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Assignment {
    pub(super) primary: u32,
    spills: [Spill; MAX_SPILLS],
}

impl Assignment {
    /// Assigns a row to a single leaf.
    pub(super) fn without_spills(primary: u32) -> Self {
        let unused_spill = Spill {
            leaf: primary,
            cost: f32::INFINITY,
        };
        Self {
            primary,
            spills: [unused_spill; MAX_SPILLS],
        }
    }

    /// Assigns a placed row, and returns its squared distance from the primary centroid too. `probes` is scratch space.
    pub(super) fn new(
        clustering: &Clustering,
        placed: &[f32],
        probes: &mut Vec<Probe>,
    ) -> (Self, f32) {
        let stage = Stage {
            n_groups: GROUPS_PER_ROOT * clustering.groups().isqrt(),
            n_scored: SCORED_LEAVES,
            n_ranked: CANDIDATE_LEAVES,
        };
        clustering.rank(placed, stage, probes);
        let nearest = probes[0];
        let (mut assignment, mut previous) = (Self::without_spills(nearest.leaf), nearest);
        let with_loss = |probe: &Probe| (clustering.biased_distance(*probe), *probe);
        let mut candidates: Vec<(f32, Probe)> = probes[1..].iter().map(with_loss).collect();
        let primary_loss = clustering.biased_distance(nearest).max(f32::MIN_POSITIVE);
        for spill in &mut assignment.spills {
            for (loss, probe) in &mut candidates {
                *loss += PROJECTION_WEIGHT * squared_projection(clustering, *probe, previous);
            }
            let Some(best_position) =
                (0..candidates.len()).min_by(|a, b| candidates[*a].0.total_cmp(&candidates[*b].0))
            else {
                break;
            };
            let loss;
            (loss, previous) = candidates.swap_remove(best_position);
            // A spill pays if it is nearly as good as the primary leaf, and the more the worse that is.
            *spill = Spill {
                leaf: previous.leaf,
                cost: loss / primary_loss / primary_loss.sqrt(),
            };
        }
        (assignment, nearest.centroid_distance)
    }

    /// The spills that the row offers.
    pub(super) fn spills(&self) -> impl Iterator<Item = Spill> + use<> {
        self.spills
            .into_iter()
            .filter(|spill| spill.cost.is_finite())
    }
}

/// The squared length of a row's residual in one leaf, projected on its residual in another.
fn squared_projection(clustering: &Clustering, residual: Probe, onto: Probe) -> f32 {
    let centroids_distance =
        distance_squared(clustering.point(residual.leaf), clustering.point(onto.leaf));
    let product = 0.5 * (residual.centroid_distance + onto.centroid_distance - centroids_distance);
    // Rounding can make the quotient huge for a row at a centroid.
    (product * (product / onto.centroid_distance.max(f32::MIN_POSITIVE)))
        .min(residual.centroid_distance)
}
