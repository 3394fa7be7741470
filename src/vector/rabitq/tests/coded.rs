//! Tests of requantization, which only has the original codes to work from.

use super::{Cluster, squared_distance};
use crate::kernel::tests::Numbers;
use crate::rabitq::{CodeQuery, CodedRow, RowCodeBits, Space, decode, encode_coded, step};
use crate::types::DistanceMetric::EuclideanSquared;

const DIMS: usize = 128;
const ROWS: usize = 60;

/// Two clumps in one cluster are far from its centroid, so their codes are coarse. Requantizing around a clump's own mean does
/// not make them more accurate.
#[test]
fn requantized_coarse_codes_stay_within_three_reported_deviations() {
    let mut numbers = Numbers(5);
    let mut clump = |middle: f32| {
        let noise = numbers.take(ROWS * DIMS).into_iter();
        noise.map(|x| middle + 0.1 * x).collect::<Vec<f32>>()
    };
    let (one, other, queries) = (clump(1.0), clump(-1.0), clump(1.0));
    let space = Space::new(EuclideanSquared, DIMS, 1, &[0.0; DIMS]);
    for bits in [RowCodeBits::Four, RowCodeBits::Eight] {
        let cluster = Cluster::new(&space, &[&one[..], &other].concat(), bits);
        let middle = Cluster::new(&space, &one, bits).centroid;
        let about_middle = CodeQuery::placed_at(middle.clone());
        let apart = squared_distance(&middle, &cluster.centroid) as f32;
        let (mut placed, mut rows) = (Vec::new(), Vec::new());
        for code in cluster.codes.chunks_exact(bits.row_bytes(DIMS)).take(ROWS) {
            let mut row = vec![0.0; DIMS];
            decode(code, &mut row);
            row.iter_mut()
                .zip(&cluster.centroid)
                .for_each(|(x, c)| *x += c);
            rows.push(CodedRow {
                distance: about_middle.distance(code, apart),
                step: step(code),
            });
            placed.extend(row);
        }
        let (mut scan, mut codes) = (Vec::new(), Vec::new());
        encode_coded(&middle, &placed, &rows, bits, &mut scan, &mut codes);
        let mut squares = 0.0;
        for query in queries.chunks_exact(DIMS) {
            let query = CodeQuery::new(&space, query);
            let middle_distance = squared_distance(query.placed(), &middle) as f32;
            for (code, row) in codes.chunks_exact(bits.row_bytes(DIMS)).zip(cluster.rows()) {
                let estimate = query.estimate(code, middle_distance);
                let error = f64::from(estimate.distance) - squared_distance(query.placed(), row);
                squares += (error / f64::from(estimate.deviation)).powi(2);
            }
        }
        let deviations = (squares / (ROWS * ROWS) as f64).sqrt();
        assert!(
            deviations < 3.0,
            "{bits:?}: off by {deviations} of the deviations told"
        );
    }
}
