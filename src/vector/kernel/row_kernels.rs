//! The loops over rows, written once for every instruction set.

/// Prefetch distance in components: 8 KiB, beyond the range of the hardware prefetcher. On uncached rows of 32 to 768
/// components this measured 1.3 to 2 times as fast as no prefetching, and faster than interleaving several rows.
const PREFETCH_AHEAD: usize = 2_048;

/// Components to prefetch ahead in a batch of rows: none in a short one, where that would load unrelated memory.
#[inline]
pub(super) fn prefetch_distance(rows: &[f32]) -> usize {
    if rows.len() > PREFETCH_AHEAD {
        PREFETCH_AHEAD
    } else {
        0
    }
}

/// Defines `dot`, `l2_squared`, `dot_and_norm` and `products` for the instruction set `$features`, whose registers must fit
/// `$rows` accumulators of type `Lanes`.
///
/// The calling module must define, with the same target features: a type `Lanes` of `LANES` lanes,
/// `zeros()`, `splat(f32)`, `load(&[f32; LANES])`, `load_tail(&[f32])` of a shorter slice with zeros after it,
/// `store(Lanes, &mut [f32; LANES])`, `subtract(a, b)`, `multiply_add(a, b, sum)` with one rounding, `add_lanes(Lanes)` in the
/// order of the specification, and `prefetch(*const f32)`, which accepts any address.
macro_rules! row_kernels {
    ($features:literal, $rows:literal) => {
        #[target_feature(enable = $features)]
        pub(super) fn dot(query: &[f32], rows: &[f32], dots: &mut [f32]) {
            let (dims, ahead) = (query.len(), prefetch_distance(rows));
            for (row_idx, sum_out) in dots.iter_mut().enumerate() {
                let row = &rows[row_idx * dims..(row_idx + 1) * dims];
                *sum_out = row_sum::<false>(query, row, ahead);
            }
        }

        #[target_feature(enable = $features)]
        pub(super) fn l2_squared(query: &[f32], rows: &[f32], distances: &mut [f32]) {
            let (dims, ahead) = (query.len(), prefetch_distance(rows));
            for (row_idx, sum_out) in distances.iter_mut().enumerate() {
                let row = &rows[row_idx * dims..(row_idx + 1) * dims];
                *sum_out = row_sum::<true>(query, row, ahead);
            }
        }

        #[target_feature(enable = $features)]
        pub(super) fn dot_and_norm(
            query: &[f32],
            rows: &[f32],
            dots: &mut [f32],
            norms: &mut [f32],
        ) {
            let (dims, ahead) = (query.len(), prefetch_distance(rows));
            for (row_idx, (dot, norm)) in dots.iter_mut().zip(norms).enumerate() {
                let row = &rows[row_idx * dims..(row_idx + 1) * dims];
                (*dot, *norm) = row_dot_and_norm(query, row, ahead);
            }
        }

        #[target_feature(enable = $features)]
        pub(super) fn products(points: &Panels, rows: &[&[f32]], out: &mut [f32]) {
            products::products::<$rows>(points, rows, out, |tiles, points, out| {
                let mut sums = [zeros(); $rows];
                for (tile, lines) in tiles.iter().zip(points) {
                    for (dim, Line(points)) in lines.iter().enumerate() {
                        let points = load(points);
                        for (sum, row) in sums.iter_mut().zip(tile) {
                            *sum = multiply_add(splat(row[dim]), points, *sum);
                        }
                    }
                }
                for (out, sum) in out.iter_mut().zip(sums) {
                    store(sum, out);
                }
            });
        }

        /// Sums products, or squared differences if `IS_L2`.
        #[inline]
        #[target_feature(enable = $features)]
        fn row_sum<const IS_L2: bool>(query: &[f32], row: &[f32], ahead: usize) -> f32 {
            let (query_blocks, query_tail) = query.as_chunks::<LANES>();
            let (row_blocks, row_tail) = row.as_chunks::<LANES>();
            let mut sum = zeros();
            for (query, row) in query_blocks.iter().zip(row_blocks) {
                prefetch(row.as_ptr().wrapping_add(ahead));
                sum = add_term::<IS_L2>(load(query), load(row), sum);
            }
            if !row_tail.is_empty() {
                sum = add_term::<IS_L2>(load_tail(query_tail), load_tail(row_tail), sum);
            }
            add_lanes(sum)
        }

        #[inline]
        #[target_feature(enable = $features)]
        fn row_dot_and_norm(query: &[f32], row: &[f32], ahead: usize) -> (f32, f32) {
            let (query_blocks, query_tail) = query.as_chunks::<LANES>();
            let (row_blocks, row_tail) = row.as_chunks::<LANES>();
            let (mut dot, mut norm) = (zeros(), zeros());
            for (query, row) in query_blocks.iter().zip(row_blocks) {
                prefetch(row.as_ptr().wrapping_add(ahead));
                let x = load(row);
                dot = multiply_add(load(query), x, dot);
                norm = multiply_add(x, x, norm);
            }
            if !row_tail.is_empty() {
                let x = load_tail(row_tail);
                dot = multiply_add(load_tail(query_tail), x, dot);
                norm = multiply_add(x, x, norm);
            }
            (add_lanes(dot), add_lanes(norm))
        }

        #[inline]
        #[target_feature(enable = $features)]
        fn add_term<const IS_L2: bool>(query: Lanes, row: Lanes, sum: Lanes) -> Lanes {
            if IS_L2 {
                let difference = subtract(query, row);
                multiply_add(difference, difference, sum)
            } else {
                multiply_add(query, row, sum)
            }
        }
    };
}

pub(super) use row_kernels;
