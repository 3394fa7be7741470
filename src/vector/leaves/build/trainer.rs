//! The second half of a round of training: the centroids of one partition, from its records.

use std::ops::Range;
use std::sync::Arc;

use super::clustering::{Clustering, Means, Sums, train_children};
use super::plan::{Round, TreePlan};
use crate::clustering::rng::SplitMix64;
use crate::kernel::distance_squared;
use crate::leaves::tree::Group;
use crate::rabitq::{RowCodeBits, decode_point};

/// The most rows of a parent that are decoded, and the most children that they train. A huge parent consists of near-duplicates.
const MAX_PARENT_ROWS: usize = 16_384;
const MAX_CHILDREN: usize = MAX_PARENT_ROWS / 4;

/// The centroids of a partition in one round.
#[derive(Debug)]
pub struct Trainer {
    plan: Arc<TreePlan>,
    /// The centroids as the rows found them, `[n, dims]`.
    points: Vec<f32>,
    rows: Rows,
}

#[derive(Debug)]
enum Rows {
    /// The codes of each parent's rows.
    OfParents(Vec<Vec<u8>>),
    Summed(Sums),
}

impl Trainer {
    /// Starts on the partition that consists of `leaves` of these groups.
    pub fn new(plan: Arc<TreePlan>, round: Round, groups: &[Group], leaves: Range<usize>) -> Self {
        let dims = plan.space.padded_dims();
        let points = groups.iter().flat_map(|group| group.centroids.points());
        let points: Vec<f32> = points
            .skip(leaves.start * dims)
            .take(leaves.len() * dims)
            .collect();
        let rows = match round {
            Round::Seed => Rows::OfParents(vec![Vec::new(); points.len() / dims]),
            _ => Rows::Summed(Sums::new(points.len() / dims, dims)),
        };
        Self { plan, points, rows }
    }

    /// Takes whole records of the partition.
    ///
    /// # Panics
    /// If they were written for another.
    pub fn push(&mut self, records: &[u8]) {
        let dims = self.plan.space.padded_dims();
        let mut row = vec![0.0; dims];
        for record in records.chunks_exact(size_of::<u32>() + RowCodeBits::Four.row_bytes(dims)) {
            let (leaf, code) = (
                u32::from_le_bytes(record.as_chunks().0[0]),
                &record[size_of::<u32>()..],
            );
            match &mut self.rows {
                Rows::OfParents(codes) => codes[leaf as usize].extend(code),
                Rows::Summed(sums) => {
                    let centroid = &self.points[leaf as usize * dims..][..dims];
                    decode_point(centroid, code, &mut row);
                    sums.add(leaf, &row, distance_squared(&row, centroid));
                }
            }
        }
    }

    /// The new centroids; none if too few rows have chosen the old ones.
    pub fn finish(self) -> Vec<Group> {
        let (plan, dims, mut means) = (&self.plan, self.plan.space.padded_dims(), Means::default());
        match self.rows {
            Rows::OfParents(codes) => {
                for (codes, parent) in codes.into_iter().zip(self.points.chunks_exact(dims)) {
                    seed_children(plan, parent, &codes, &mut means);
                }
            }
            Rows::Summed(sums) => sums.append_means(&self.points, plan.min_leaf_rows(), &mut means),
        }
        drop(self.points);
        match means.is_empty() {
            true => Vec::new(),
            false => plan.groups(Clustering::new(means, dims)),
        }
    }
}

/// Trains a parent's share of the centroids on the codes of its rows.
fn seed_children(plan: &TreePlan, parent: &[f32], codes: &[u8], means: &mut Means) {
    let (dims, code_bytes) = (parent.len(), RowCodeBits::Four.row_bytes(parent.len()));
    let n_rows = codes.len() / code_bytes;
    if n_rows == 0 {
        return;
    }
    let chosen = SplitMix64::new(plan.seed.into()).stratified_sample(MAX_PARENT_ROWS, n_rows);
    let mut rows = vec![0.0; chosen.len() * dims];
    for (index, row) in chosen.iter().zip(rows.chunks_exact_mut(dims)) {
        decode_point(
            parent,
            &codes[*index as usize * code_bytes..][..code_bytes],
            row,
        );
    }
    let n_children =
        (plan.n_leaves as usize * n_rows * plan.stride(Round::Seed)).div_ceil(plan.n_rows as usize);
    train_children(
        &rows,
        dims,
        n_children.min(MAX_CHILDREN),
        plan.seed.into(),
        means,
    );
}
