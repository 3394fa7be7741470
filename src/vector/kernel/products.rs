//! Dot products of many rows with many points.

use super::codes::Line;
use super::{Kernels, LANES};

/// Dimensions of a tile.
const TILE_DIMS: usize = 8;

/// A few dimensions of a block of rows.
pub(super) type Tile<const ROWS: usize> = [[f32; TILE_DIMS]; ROWS];

/// Transposed points: a line holds one dimension of 16 points, and a panel all their dimensions.
#[derive(Debug, Default)]
pub(crate) struct Panels {
    dims: usize,
    /// `[panels, dims]`, padded with zeros to whole panels and tiles.
    lines: Vec<Line<[f32; LANES]>>,
}

/// Dot products of rows with all points, in row-major order: rows `[n][dims]`, products `[n, width of the panels]`.
pub(super) type ProductKernel = unsafe fn(&Panels, &[&[f32]], &mut [f32]);

impl Panels {
    /// Arranges points of `dims` components.
    ///
    /// # Panics
    /// If a point has the wrong length.
    pub(crate) fn new<'a>(points: impl Iterator<Item = &'a [f32]>, dims: usize) -> Self {
        let padded_dims = dims.next_multiple_of(TILE_DIMS);
        let mut lines = Vec::with_capacity(points.size_hint().0.div_ceil(LANES) * padded_dims);
        for (idx, point) in points.enumerate() {
            assert_eq!(point.len(), dims, "points of equal dimensions");
            let (start, lane) = (idx / LANES * padded_dims, idx % LANES);
            if lane == 0 {
                lines.resize(start + padded_dims, Line([0.0; LANES]));
            }
            for (Line(line), x) in lines[start..].iter_mut().zip(point) {
                line[lane] = *x;
            }
        }
        Self { dims, lines }
    }

    /// Products per row: one for each point, plus padding.
    pub(crate) fn width(&self) -> usize {
        self.lines.len() / self.dims.max(1).next_multiple_of(TILE_DIMS) * LANES
    }
}

impl Kernels {
    /// Computes `row . point` for each row and point: `out` is `[rows, width]`.
    ///
    /// # Panics
    /// If a row or `out` has the wrong length.
    pub(crate) fn products(&self, points: &Panels, rows: &[&[f32]], out: &mut [f32]) {
        let has_dims = |row: &&[f32]| row.len() == points.dims;
        assert!(rows.iter().all(has_dims), "rows of the points' dimensions");
        assert_eq!(out.len(), rows.len() * points.width(), "a product a point");
        // SAFETY: a reachable set is supported by this processor.
        unsafe { (self.products)(points, rows, out) }
    }
}

/// Computes the products of `ROWS` rows at a time; `block_products` multiplies a block by a panel. Terms are summed in
/// dimension order with one rounding each, so results are bitwise identical across batch sizes and processors.
#[inline(always)]
pub(super) fn products<const ROWS: usize>(
    points: &Panels,
    rows: &[&[f32]],
    out: &mut [f32],
    block_products: impl Fn(
        &[Tile<ROWS>],
        &[[Line<[f32; LANES]>; TILE_DIMS]],
        &mut [[f32; LANES]; ROWS],
    ),
) {
    let (width, tiles) = (points.width(), points.dims.div_ceil(TILE_DIMS));
    if points.lines.is_empty() {
        return;
    }
    let blocks = pack_tiles::<ROWS>(rows, tiles);
    let mut products = [[0.0; LANES]; ROWS];
    for (panel_idx, panel) in points.lines.as_chunks().0.chunks(tiles).enumerate() {
        for (block_idx, block) in blocks.chunks(tiles).enumerate() {
            block_products(block, panel, &mut products);
            for (products, row) in products.iter().zip(block_idx * ROWS..rows.len()) {
                out[row * width + panel_idx * LANES..][..LANES].copy_from_slice(products);
            }
        }
    }
}

/// Packs rows into zero-padded blocks, `[blocks, tiles]`, so that one pointer reads a whole block. A pointer per row would
/// spill registers.
#[inline(always)]
fn pack_tiles<const ROWS: usize>(rows: &[&[f32]], tiles: usize) -> Vec<Tile<ROWS>> {
    let mut blocks = vec![[[0.0; TILE_DIMS]; ROWS]; rows.len().div_ceil(ROWS) * tiles];
    for (row_idx, row) in rows.iter().enumerate() {
        let block = &mut blocks[row_idx / ROWS * tiles..][..tiles];
        let (full_tiles, leftover_dims) = row.as_chunks();
        for (tile, components) in block.iter_mut().zip(full_tiles) {
            tile[row_idx % ROWS] = *components;
        }
        if let Some(tile) = block.get_mut(full_tiles.len()) {
            tile[row_idx % ROWS][..leftover_dims.len()].copy_from_slice(leftover_dims);
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::Panels;
    use crate::kernel::available;
    use crate::kernel::tests::Numbers;

    #[test]
    fn matrix_products_of_any_shape_equal_a_naive_sum_exactly() {
        for (dims, points, rows) in [
            (1, 1, 1),
            (3, 16, 5),
            (64, 17, 12),
            (128, 40, 25),
            (7, 0, 3),
        ] {
            let (a, b) = (Numbers(1).take(rows * dims), Numbers(2).take(points * dims));
            let panels = Panels::new(b.chunks_exact(dims), dims);
            let rows: Vec<&[f32]> = a.chunks_exact(dims).collect();
            for kernels in available() {
                let mut products = vec![f32::NAN; rows.len() * panels.width()];
                kernels.products(&panels, &rows, &mut products);
                for (row_idx, row) in rows.iter().enumerate() {
                    for (point_idx, point) in b.chunks_exact(dims).enumerate() {
                        let terms = row.iter().zip(point);
                        let expected = terms.fold(0.0_f32, |sum, (x, y)| x.mul_add(*y, sum));
                        let product = products[row_idx * panels.width() + point_idx];
                        assert_eq!(
                            product,
                            expected,
                            "{} {dims} {row_idx} {point_idx}",
                            kernels.name()
                        );
                    }
                }
            }
        }
    }

    #[test]
    #[should_panic(expected = "rows of the points' dimensions")]
    fn matrix_product_panics_on_mismatched_dimensions() {
        let panels = Panels::new([&[1.0, 2.0][..]].into_iter(), 2);
        available().for_each(|kernels| kernels.products(&panels, &[&[1.0]], &mut [0.0; 16]));
    }
}
