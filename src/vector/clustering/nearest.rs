//! Batched nearest-point search.

use super::cutoff::{SortKey, order_preserving_bits};
use crate::kernel::{self, Panels};

/// Rows per tile, sized so that their products with a few thousand points stay in the L2 cache.
const TILE_ROWS: usize = 24;

/// Points that many rows are compared with.
#[derive(Debug)]
pub(crate) struct Points {
    panels: Panels,
    /// Half the squared norm of each.
    half_norms: Vec<f32>,
}

impl Points {
    /// Arranges points of `dims` components.
    pub(crate) fn new<'a>(points: impl Iterator<Item = &'a [f32]> + Clone, dims: usize) -> Self {
        Self {
            panels: Panels::new(points.clone(), dims),
            half_norms: points.map(half_norm).collect(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.half_norms.len()
    }

    /// Calls `each` with every row's number and its distances to all points. A distance is half the squared distance minus half
    /// the row's squared norm, which preserves the order and saves a pass. `tile` is scratch space.
    pub(crate) fn compare<'a>(
        &self,
        mut rows: impl Iterator<Item = &'a [f32]>,
        tile: &mut Vec<f32>,
        mut each: impl FnMut(usize, &[f32]),
    ) {
        let width = self.panels.width();
        tile.resize(TILE_ROWS * width, 0.0);
        for first_idx in (0..).step_by(TILE_ROWS) {
            let (mut block, mut count) = ([&[][..]; TILE_ROWS], 0);
            for (slot, row) in block.iter_mut().zip(rows.by_ref()) {
                *slot = row;
                count += 1;
            }
            let tile = &mut tile[..count * width];
            kernel::active().products(&self.panels, &block[..count], tile);
            for (row_idx, products) in tile.chunks_exact_mut(width).enumerate() {
                for (product, half_norm) in products.iter_mut().zip(&self.half_norms) {
                    *product = half_norm - *product;
                }
                each(first_idx + row_idx, &products[..self.len()]);
            }
            if count < TILE_ROWS {
                return;
            }
        }
    }
}

fn half_norm(point: &[f32]) -> f32 {
    kernel::norm_squared(point) / 2.0
}

/// The position and value of the smallest distance; the first wins a tie.
pub(crate) fn smallest(distances: &[f32]) -> (usize, f32) {
    // A minimum of integers is vectorized, and has no branch to mispredict.
    kernel::vectorized(
        #[inline(always)]
        || {
            let key = |distance: &f32| order_preserving_bits(distance.to_bits().cast_signed());
            let (mut min_key, mut min_position) = (i32::MAX, u32::MAX);
            for distance in distances {
                min_key = min_key.min(key(distance));
            }
            for (position, distance) in distances.iter().enumerate() {
                min_position = min_position
                    .min(position as u32 | u32::from(key(distance) != min_key).wrapping_neg());
            }
            distances
                .get(min_position as usize)
                .map_or((0, f32::INFINITY), |distance| {
                    (min_position as usize, *distance)
                })
        },
    )
}

/// The positions of up to `max_count` smallest distances, unordered. `order` is scratch space.
pub(crate) fn k_nearest<'a>(
    distances: &[f32],
    max_count: usize,
    order: &'a mut Vec<SortKey>,
) -> impl Iterator<Item = u32> + use<'a> {
    order.clear();
    let mut bound = f32::INFINITY;
    for (distance, place) in distances.iter().zip(0..) {
        if *distance <= bound {
            order.push(SortKey::new(*distance, place));
            if order.len() > 3 * max_count {
                bound = order.select_nth_unstable(max_count).1.distance();
                order.truncate(max_count);
            }
        }
    }
    if max_count < order.len() {
        order.select_nth_unstable(max_count);
        order.truncate(max_count);
    }
    order.iter().map(|key| key.number())
}
