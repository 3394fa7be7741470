//! The order of the leaves, which keeps neighbours close together: a search then reads fewer ranges, and the mean of a group of
//! centroids tells whether the group is worth scanning.

use crate::clustering::cutoff::SortKey;
use crate::clustering::kmeans::chosen_rows;
use crate::kernel;
use crate::rabitq::BLOCK_ROWS;

/// Iterations that find the direction of a split.
const SPLIT_ITERATIONS: usize = 6;

/// Orders `points`, `[n, dims]`, by splitting them in two again and again. No split cuts through a group or a branch, and up to
/// `unordered` points are not split at all.
pub(super) fn order(points: &[f32], dims: usize, unordered: usize) -> Vec<u32> {
    let mut order: Vec<u32> = (0..(points.len() / dims) as u32).collect();
    bisect(points, dims, unordered, &mut order);
    order
}

/// Splits by 2-means with halves of fixed sizes, and then each half.
fn bisect(points: &[f32], dims: usize, unordered: usize, order: &mut [u32]) {
    if order.len() <= unordered.max(2) {
        return;
    }
    let node_sizes = [BLOCK_ROWS * BLOCK_ROWS, BLOCK_ROWS].into_iter();
    let alignment = node_sizes.filter(|size| order.len() > *size).max();
    let alignment = alignment.unwrap_or(1);
    let middle = order.len().div_ceil(alignment) / 2 * alignment;
    let weights = [-1.0 / middle as f32, 1.0 / (order.len() - middle) as f32];
    for _ in 0..SPLIT_ITERATIONS {
        let mut direction = vec![0.0_f32; dims];
        for (position, point) in chosen_rows(points, dims, order).enumerate() {
            let weight = weights[usize::from(position >= middle)];
            direction
                .iter_mut()
                .zip(point)
                .for_each(|(sum, x)| *sum += weight * x);
        }
        order.sort_by_cached_key(|point_index| {
            let mut projection = [0.0];
            kernel::active().dot(
                &direction,
                &points[*point_index as usize * dims..][..dims],
                &mut projection,
            );
            SortKey::new(projection[0], *point_index)
        });
    }
    let (first_half, second_half) = order.split_at_mut(middle);
    bisect(points, dims, unordered, first_half);
    bisect(points, dims, unordered, second_half);
}
