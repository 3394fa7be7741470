//! The leaves that suit a row: the nearest, and others to spill it to.
//!
//! A query misses a row's leaf when it lies in the direction of the row's residual. A spill therefore prefers a leaf where the
//! residual is orthogonal to the earlier ones (SOAR, Sun et al. 2023).

use crate::error::Result;
use crate::kernel::distance_squared;
use crate::leaves::bytes::{Reader, put_words};
use crate::leaves::ranking::{Probe, Stage};

/// Maximum number of leaves that a row is spilled to.
pub(super) const MAX_SPILLS: usize = 3;
/// Groups of centroids that are scanned for a row, in square roots of their number.
const GROUPS_PER_ROOT: usize = 5;
/// Leaves that are scored for a row, and the nearest of them that are candidates for its spills.
const SCORED_LEAVES: usize = 48;
pub(super) const CANDIDATE_LEAVES: usize = 20;
/// The weight of a residual's squared projection on an earlier one, relative to its squared length.
const PROJECTION_WEIGHT: f32 = 3.0;

/// The cost of a spill that is not offered.
const UNUSED: u16 = u16::MAX;

/// The ranking that finds the candidates of a row among `n_groups`.
pub(super) fn candidate_stage(n_groups: usize) -> Stage {
    Stage {
        n_groups: GROUPS_PER_ROOT * n_groups.isqrt(),
        n_scored: SCORED_LEAVES,
        n_ranked: CANDIDATE_LEAVES,
    }
}

/// A further leaf for a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Spill {
    pub(super) leaf: u32,
    /// The lower, the more the spill is worth.
    pub(super) cost: u16,
}

impl Spill {
    /// Keeps the exponent and the first eight binary digits of a cost, which order like it.
    fn new(leaf: u32, cost: f32) -> Self {
        let cost = match cost.is_finite() {
            true => (cost.max(0.0).to_bits() >> 15) as u16,
            false => UNUSED,
        };
        Self { leaf, cost }
    }
}

/// The leaves that suit a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Assignment {
    pub(super) primary: u32,
    spills: [Spill; MAX_SPILLS],
}

impl Assignment {
    /// Assigns a row to a single leaf.
    pub(super) fn without_spills(primary: u32) -> Self {
        Self {
            primary,
            spills: [Spill {
                leaf: 0,
                cost: UNUSED,
            }; MAX_SPILLS],
        }
    }

    /// Assigns a row to some of its nearest leaves. `centroid` gives the point and the bias of the one at a position.
    pub(super) fn among<'a>(
        probes: &[Probe],
        centroid: impl Fn(usize) -> (&'a [f32], f32),
    ) -> Self {
        let (mut assignment, mut previous) = (Self::without_spills(probes[0].leaf), 0);
        let with_loss = |position: usize| {
            (
                probes[position].centroid_distance + centroid(position).1,
                position,
            )
        };
        let mut candidates: Vec<(f32, usize)> = (1..probes.len()).map(with_loss).collect();
        let primary_loss = with_loss(0).0.max(f32::MIN_POSITIVE);
        for spill in &mut assignment.spills {
            for (loss, position) in &mut candidates {
                let centroids_distance =
                    distance_squared(centroid(*position).0, centroid(previous).0);
                *loss += PROJECTION_WEIGHT
                    * squared_projection(centroids_distance, probes[*position], probes[previous]);
            }
            let Some(best_position) =
                (0..candidates.len()).min_by(|a, b| candidates[*a].0.total_cmp(&candidates[*b].0))
            else {
                break;
            };
            let loss;
            (loss, previous) = candidates.swap_remove(best_position);
            // A spill pays if it is nearly as good as the primary leaf, and the more the worse that is.
            let cost = loss / primary_loss / primary_loss.sqrt();
            *spill = Spill::new(probes[previous].leaf, cost);
        }
        assignment
    }

    pub(super) fn put(self, bytes: &mut Vec<u8>) {
        put_words(bytes, [self.primary]);
        for spill in self.spills {
            put_words(bytes, [spill.leaf, spill.cost.into()]);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let mut assignment = Self::without_spills(reader.read_u32()?);
        for spill in &mut assignment.spills {
            spill.leaf = reader.read_u32()?;
            spill.cost = reader.read_u32()? as u16;
        }
        Ok(assignment)
    }

    /// The spills that the row offers.
    pub(super) fn spills(self) -> impl Iterator<Item = Spill> {
        self.spills.into_iter().filter(|spill| spill.cost != UNUSED)
    }
}

/// The squared length of a row's residual in one leaf, projected on its residual in another.
fn squared_projection(centroids_distance: f32, residual: Probe, onto: Probe) -> f32 {
    let product = 0.5 * (residual.centroid_distance + onto.centroid_distance - centroids_distance);
    // Rounding can make the quotient huge for a row at a centroid.
    (product * (product / onto.centroid_distance.max(f32::MIN_POSITIVE)))
        .min(residual.centroid_distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_assignment_keeps_every_leaf_and_the_order_of_costs() {
        let mut assignment = Assignment::without_spills(u32::MAX);
        assert_eq!(assignment.spills().count(), 0);
        assignment.spills =
            [(0, 0.0), (u32::MAX, 1e-20), (7, f32::MAX)].map(|(leaf, cost)| Spill::new(leaf, cost));
        assert!(assignment.spills().is_sorted_by(|a, b| a.cost < b.cost));
        let mut bytes = Vec::new();
        assignment.put(&mut bytes);
        let decoded = Assignment::read(&mut Reader(&bytes)).expect("an assignment");
        assert_eq!(decoded, assignment);
        assignment.spills[1] = Spill::new(5, f32::INFINITY);
        assert!(assignment.spills().map(|spill| spill.leaf).eq([0, 7]));
    }
}
