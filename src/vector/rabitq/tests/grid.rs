use super::{Cluster, Numbers, RowCodeBits, Space, dot};
use crate::types::DistanceMetric::EuclideanSquared;

/// The sine of the angle between a residual and its row code.
fn sine(residual: &[f32], code: &[u8], bits: RowCodeBits) -> f64 {
    let (components, factors) = code.split_at(code.len() - 8);
    let square = |code: u8, levels: f64| (f64::from(code) + 0.5 - levels).powi(2);
    let components = components.iter();
    let squares: f64 = match bits {
        RowCodeBits::Four => components
            .map(|byte| square(byte % 16, 8.0) + square(byte / 16, 8.0))
            .sum(),
        RowCodeBits::Eight => components.map(|byte| square(*byte, 128.0)).sum(),
    };
    // The product of both is what `multiply` divides by.
    let multiply = f32::from_le_bytes([factors[4], factors[5], factors[6], factors[7]]);
    let norm_squared = dot(residual, residual);
    let product = -2.0 * norm_squared / f64::from(multiply);
    (1.0 - product * product / squares / norm_squared).sqrt()
}

/// The smallest sine at any scale, found by sweeping every scale at which a component changes level.
fn least_sine(residual: &[f32], levels: u32) -> f64 {
    let sizes: Vec<f64> = residual.iter().map(|r| f64::from(r.abs())).collect();
    let mut steps: Vec<(f64, f64)> = sizes
        .iter()
        .flat_map(|size| (1..levels).map(move |level| (f64::from(level) / size, *size)))
        .collect();
    steps.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut product = 0.5 * sizes.iter().sum::<f64>();
    let mut squares = 0.25 * sizes.len() as f64;
    let mut max_alignment = product * product / squares;
    for (scale, size) in steps {
        // From `level - 0.5` to `level + 0.5`.
        product += size;
        squares += 2.0 * (scale * size).round();
        max_alignment = f64::max(max_alignment, product * product / squares);
    }
    (1.0 - max_alignment / dot(residual, residual)).sqrt()
}

#[test]
fn fixed_scale_row_codes_are_nearly_as_accurate_as_the_optimal_scale() {
    for (bits, levels) in [(RowCodeBits::Four, 8), (RowCodeBits::Eight, 128)] {
        for (dims, max_ratio) in [(64, 1.12), (768, 1.03)] {
            let mut rng = Numbers(1);
            let space = Space::new(EuclideanSquared, dims, 1, &vec![0.0; dims]);
            let cluster = Cluster::new(&space, &rng.take(20 * dims), bits);
            let codes = cluster.codes.chunks(bits.row_bytes(dims));
            let (mut fixed_scale_error, mut optimal_error) = (0.0, 0.0);
            for (row, code) in cluster.rows().zip(codes) {
                let components = row.iter().zip(&cluster.centroid);
                let residual: Vec<f32> = components.map(|(y, c)| y - c).collect();
                fixed_scale_error += sine(&residual, code, bits);
                optimal_error += least_sine(&residual, levels);
            }
            assert!(
                fixed_scale_error < max_ratio * optimal_error,
                "{bits:?} {dims}: {}",
                fixed_scale_error / optimal_error
            );
        }
    }
}
