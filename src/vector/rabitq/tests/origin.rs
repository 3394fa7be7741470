use super::{Cluster, CodeQuery, Numbers, RowCodeBits, Space, scan_bytes, squared_distance};
use crate::rabitq::{BLOCK_ROWS, scan_error};
use crate::types::DistanceMetric::{Cosine, DotProduct, EuclideanSquared};

const DIMS: usize = 256;
const ROWS: usize = 16 * BLOCK_ROWS;

fn around(centre: &[f32], weight: f32, rng: &mut Numbers) -> Vec<f32> {
    let parts = centre.iter().zip(rng.take(DIMS));
    parts
        .map(|(centre, noise)| weight * centre + noise)
        .collect()
}

/// The root of the mean squared error before the correction, after it, and as the correction predicts it.
fn errors(row_weight: f32, query_weight: f32) -> [f64; 3] {
    let mut rng = Numbers(5);
    let centre = rng.take(DIMS);
    let space = Space::new(Cosine, DIMS, 5, &[0.01; DIMS]);
    let rows = Vec::from_iter((0..ROWS).flat_map(|_| around(&centre, row_weight, &mut rng)));
    let cluster = Cluster::new(&space, &rows, RowCodeBits::Four);
    let query = CodeQuery::new(&space, &around(&centre, query_weight, &mut rng));
    let query = query.without_row_codes(&space);
    let distance = cluster.centroid_distance(&query);
    let correction = query
        .correction(distance, |other| cluster.centroid_distance(other))
        .expect("cosine");
    let (mut sums, mut rows) = ([0.0; 3], cluster.rows());
    for block in cluster.scan.chunks_exact(scan_bytes(1, DIMS)) {
        let mut plain = [0.0; BLOCK_ROWS];
        query.scan(block, block, distance, 0.0, &mut plain);
        let mut corrected = plain;
        correction.apply(block, &mut corrected);
        for (slot, row) in (0..BLOCK_ROWS).zip(&mut rows) {
            let exact = squared_distance(row, query.placed()) - f64::from(distance);
            sums[0] += (f64::from(plain[slot]) - exact).powi(2);
            sums[1] += (f64::from(corrected[slot]) - exact).powi(2);
            sums[2] += f64::from(correction.error_scale * scan_error(block, slot)).powi(2);
        }
    }
    sums.map(|sum| (sum / ROWS as f64).sqrt())
}

#[test]
fn correction_never_harms_helps_far_queries_and_predicts_its_error() {
    for (row_weight, query_weight, max_ratio) in [
        (1.0, 1.0, 1.01),
        (10.0, 10.0, 1.01),
        (0.1, 3.0, 1.01),
        (1.0, 0.0, 0.87),
        (3.0, -1.0, 0.5),
    ] {
        let [plain, corrected, predicted] = errors(row_weight, query_weight);
        let case = format!("{row_weight}, {query_weight}: {plain} {corrected} {predicted}");
        assert!(corrected <= max_ratio * plain, "{case}");
        assert!((0.7..1.1).contains(&(corrected / predicted)), "{case}");
    }
}

#[test]
fn rows_of_any_length_get_no_correction() {
    for metric in [EuclideanSquared, DotProduct] {
        let space = Space::new(metric, DIMS, 5, &[0.0; DIMS]);
        let query = CodeQuery::new(&space, &[1.0; DIMS]).without_row_codes(&space);
        assert!(query.correction(1.0, |_| 0.5).is_none());
    }
}
