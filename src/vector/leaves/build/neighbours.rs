//! The exact neighbours of the calibration queries, found while the rows stream past.

use crate::TopK;
use crate::clustering::nearest::Points;
use crate::kernel::{self, norm_squared};
use crate::leaves::stop::{CALIBRATED_K, witnesses};
use crate::rabitq::Space;

/// Neighbours of each calibration query: enough for the witnesses of the stop rule while half of them are not yet found.
const NEIGHBOURS_PER_QUERY: usize = 2 * witnesses(CALIBRATED_K);

/// A row that may be among the nearest of a calibration query: the position of that query, the distance, and the `T` that describes the row.
pub(super) type Neighbour<T> = (u32, f32, T);

/// The nearest rows of each calibration query so far, without the query itself.
#[derive(Debug)]
pub(super) struct CalibrationNeighbours<T> {
    points: Points,
    /// The row that each calibration query is.
    rows: Vec<u32>,
    nearest: Vec<TopK<T>>,
}

impl<T: Copy + Ord> CalibrationNeighbours<T> {
    pub(super) fn new(space: &Space, calibration_queries: &[(u32, Vec<f32>)]) -> Self {
        let vectors: Vec<f32> = calibration_queries
            .iter()
            .flat_map(|(_, vector)| vector)
            .copied()
            .collect();
        let dims = space.padded_dims();
        Self {
            points: Points::new(space.place_all(&vectors).chunks_exact(dims), dims),
            rows: calibration_queries.iter().map(|(row, _)| *row).collect(),
            nearest: vec![TopK::new(NEIGHBOURS_PER_QUERY); calibration_queries.len()],
        }
    }

    /// Compares the calibration queries with placed rows, `[n, padded_dims]`. `describe` names the row at a position as the queries are named.
    pub(super) fn compare(
        &self,
        space: &Space,
        placed: &[f32],
        describe: impl Fn(usize) -> (u32, T),
    ) -> Vec<Neighbour<T>> {
        if self.nearest.is_empty() {
            return Vec::new();
        }
        let dims = space.padded_dims();
        let thresholds: Vec<f32> = self.nearest.iter().map(TopK::threshold).collect();
        let mut neighbours = Vec::new();
        self.points.compare(
            placed.chunks_exact(dims),
            &mut Vec::new(),
            |row_index, distances| {
                let row = &placed[row_index * dims..][..dims];
                let row_term = 0.5 * (norm_squared(row) + space.distance_offset(row));
                let pairs = distances.iter().zip(&thresholds);
                // Without a branch, since few rows are near any calibration query.
                let is_near = kernel::vectorized(
                    #[inline(always)]
                    || {
                        pairs.clone().fold(false, |is_near, (distance, threshold)| {
                            is_near | (distance + row_term <= *threshold)
                        })
                    },
                );
                if is_near {
                    let (row, description) = describe(row_index);
                    for ((distance, threshold), query_number) in pairs.zip(0..) {
                        let distance = distance + row_term;
                        if distance <= *threshold && self.rows[query_number as usize] != row {
                            neighbours.push((query_number, distance, description));
                        }
                    }
                }
            },
        );
        neighbours
    }

    /// Takes the results of [`Self::compare`].
    pub(super) fn extend(&mut self, neighbours: Vec<Neighbour<T>>) {
        for (query_number, distance, row) in neighbours {
            self.offer(query_number, distance, row);
        }
    }

    /// Takes one neighbour. Returns whether there is such a calibration query.
    pub(super) fn offer(&mut self, query_number: u32, distance: f32, row: T) -> bool {
        let nearest = self.nearest.get_mut(query_number as usize);
        nearest.map(|nearest| nearest.push(distance, row)).is_some()
    }

    /// The neighbours of all calibration queries.
    pub(super) fn all(&self) -> impl Iterator<Item = Neighbour<T>> {
        (0..)
            .zip(&self.nearest)
            .flat_map(|(query_number, nearest)| {
                let neighbours = nearest.clone().into_sorted().into_iter();
                neighbours.map(move |(distance, row)| (query_number, distance, row))
            })
    }

    /// The neighbours of each calibration query, nearest first.
    pub(super) fn into_nearest(self) -> Vec<Vec<T>> {
        let rows = |nearest: TopK<T>| {
            nearest
                .into_sorted()
                .into_iter()
                .map(|(_, row)| row)
                .collect()
        };
        self.nearest.into_iter().map(rows).collect()
    }
}
