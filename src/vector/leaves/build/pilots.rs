//! The exact neighbours of the pilot queries, found while the rows stream past.

use super::model::Model;
use crate::TopK;
use crate::clustering::nearest::Points;
use crate::kernel::{self, norm_squared};
use crate::leaves::stop::{CALIBRATED_K, witnesses};

/// Neighbours of each pilot: enough for the witnesses of the stop rule while half of them are not yet found.
const NEIGHBOURS_PER_PILOT: usize = 2 * witnesses(CALIBRATED_K);

/// A row that may be among the nearest of a pilot.
#[derive(Debug, Clone, Copy)]
pub(super) struct Neighbour {
    pilot: u32,
    ordinal: u32,
    distance: f32,
}

/// The nearest rows of each pilot so far, without the pilot itself.
#[derive(Debug)]
pub(super) struct PilotNeighbours {
    points: Points,
    nearest: Vec<TopK<u32>>,
}

impl PilotNeighbours {
    pub(super) fn new(model: &Model) -> Self {
        let vectors: Vec<f32> = model
            .pilots
            .iter()
            .flat_map(|(_, vector)| vector)
            .copied()
            .collect();
        let dims = model.space.padded_dims();
        Self {
            points: Points::new(model.place(&vectors).chunks_exact(dims), dims),
            nearest: vec![TopK::new(NEIGHBOURS_PER_PILOT); model.pilots.len()],
        }
    }

    /// Compares the pilots with placed rows, `[n, padded_dims]`, which begin at the ordinal `first_ordinal`.
    pub(super) fn compare(
        &self,
        model: &Model,
        first_ordinal: usize,
        placed: &[f32],
    ) -> Vec<Neighbour> {
        if self.nearest.is_empty() {
            return Vec::new();
        }
        let dims = model.space.padded_dims();
        let thresholds: Vec<f32> = self.nearest.iter().map(TopK::threshold).collect();
        let mut neighbours = Vec::new();
        self.points.compare(
            placed.chunks_exact(dims),
            &mut Vec::new(),
            |row_index, distances| {
                let (row, ordinal) = (
                    &placed[row_index * dims..][..dims],
                    (first_ordinal + row_index) as u32,
                );
                let row_term = 0.5 * (norm_squared(row) + model.space.distance_offset(row));
                let pairs = distances.iter().zip(&thresholds);
                // Without a branch, since few rows are near any pilot.
                let is_near = kernel::vectorized(
                    #[inline(always)]
                    || {
                        pairs.clone().fold(false, |is_near, (distance, threshold)| {
                            is_near | (distance + row_term <= *threshold)
                        })
                    },
                );
                if is_near {
                    for ((distance, threshold), pilot) in pairs.zip(0..) {
                        let distance = distance + row_term;
                        if distance <= *threshold && model.pilots[pilot as usize].0 != ordinal {
                            neighbours.push(Neighbour {
                                pilot,
                                ordinal,
                                distance,
                            });
                        }
                    }
                }
            },
        );
        neighbours
    }

    /// Takes the results of [`Self::compare`].
    pub(super) fn extend(&mut self, neighbours: Vec<Neighbour>) {
        for neighbour in neighbours {
            self.nearest[neighbour.pilot as usize].push(neighbour.distance, neighbour.ordinal);
        }
    }

    /// The ordinals of each pilot's neighbours, nearest first.
    pub(super) fn into_ordinals(self) -> Vec<Vec<u32>> {
        let ordinals = |nearest: TopK<u32>| {
            nearest
                .into_sorted()
                .into_iter()
                .map(|(_, ordinal)| ordinal)
                .collect()
        };
        self.nearest.into_iter().map(ordinals).collect()
    }
}
