//! Fixed-size encodings of lists of vectors, after MUVERA (Dhulipala, Hadian, Jayaram, Lee and Mirrokni, 2024).
//!
//! Random hyperplanes sort the vectors into buckets, several times over. A query sums its vectors in each bucket and a document takes
//! their mean direction, so the product of two encodings grows with each query vector's best match. Unlike the paper's, the
//! projections are orthogonal, the means have unit length, and empty buckets stay empty: on ColBERT's vectors, that halves the
//! candidates for the same recall. Encodings are stored, so the constants and the signs must stay.

use crate::kernel;
use crate::types::DistanceMetric;
use crate::types::multi_vector::ENCODING_DIMS;

/// The hyperplanes of one repetition.
const PLANES: usize = 3;
const BUCKETS: usize = 1 << PLANES;
/// The dimensions that a bucket is projected to.
const BUCKET_DIMS: usize = 8;
const REPETITIONS: usize = ENCODING_DIMS / BUCKETS / BUCKET_DIMS;
const ALL_PLANES: usize = REPETITIONS * PLANES;
const ALL_AXES: usize = REPETITIONS * BUCKET_DIMS;

/// The encoder for vectors of one size.
#[derive(Debug)]
pub struct Encoder {
    dims: usize,
    metric: DistanceMetric,
    /// The normals of all hyperplanes, then the axes of all projections, as signs.
    directions: Vec<f32>,
}

/// A vector of unit length, and its products with all directions.
struct Token {
    unit: Vec<f32>,
    products: Vec<f32>,
}

impl Token {
    fn bucket(&self, repetition: usize) -> usize {
        let sides = self.products[repetition * PLANES..][..PLANES].iter();
        sides.fold(0, |bucket, side| 2 * bucket + usize::from(*side > 0.0))
    }

    fn projection(&self, repetition: usize) -> &[f32] {
        &self.products[ALL_PLANES + repetition * BUCKET_DIMS..][..BUCKET_DIMS]
    }
}

/// A random sign for each position: a bit of SplitMix64.
fn sign(position: usize) -> f32 {
    let mut bits = (position as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    if bits >> 63 == 0 { 1.0 } else { -1.0 }
}

fn add(sums: &mut [f32], numbers: &[f32]) {
    sums.iter_mut()
        .zip(numbers)
        .for_each(|(sum, number)| *sum += number);
}

fn norm(numbers: &[f32]) -> f64 {
    numbers
        .iter()
        .map(|number| f64::from(*number).powi(2))
        .sum::<f64>()
        .sqrt()
}

/// Divides by a norm. One that is 0, or only rounding is left of, belongs to numbers without a direction.
fn divide(numbers: &mut [f32], norm: f64, min_norm: f64) {
    let factor = if norm > min_norm { norm.recip() } else { 0.0 };
    numbers
        .iter_mut()
        .for_each(|number| *number = (f64::from(*number) * factor) as f32);
}

impl Encoder {
    /// Creates the encoder for vectors of `dims` dimensions that are compared by `metric`.
    pub fn new(dims: usize, metric: DistanceMetric) -> Self {
        let order = dims.next_power_of_two();
        // The rows of a Hadamard matrix, whose columns get new signs whenever its rows are used up.
        let axis = |axis: usize| {
            (0..dims).map(move |dim| {
                let entry = 1.0 - 2.0 * (((axis % order) & dim).count_ones() % 2) as f32;
                entry * sign((ALL_PLANES + axis / order) * dims + dim)
            })
        };
        let directions = (0..ALL_PLANES * dims)
            .map(sign)
            .chain((0..ALL_AXES).flat_map(axis));
        Self {
            dims,
            metric,
            directions: directions.collect(),
        }
    }

    /// The dimensions of the vectors.
    pub fn dims(&self) -> usize {
        self.dims
    }

    /// Encodes the vectors of a document.
    pub fn document(&self, numbers: &[f32]) -> Vec<f32> {
        self.encode(numbers, true)
    }

    /// Encodes the vectors of a query.
    pub fn query(&self, numbers: &[f32]) -> Vec<f32> {
        self.encode(numbers, false)
    }

    fn encode(&self, numbers: &[f32], is_document: bool) -> Vec<f32> {
        let mut encoding = vec![0.0; ENCODING_DIMS];
        let mut unit_sums = vec![
            0.0;
            if is_document {
                REPETITIONS * BUCKETS * self.dims
            } else {
                0
            }
        ];
        for token in numbers
            .chunks_exact(self.dims)
            .map(|vector| self.token(vector))
        {
            for repetition in 0..REPETITIONS {
                let bucket = repetition * BUCKETS + token.bucket(repetition);
                add(
                    &mut encoding[bucket * BUCKET_DIMS..],
                    token.projection(repetition),
                );
                add(
                    unit_sums.get_mut(bucket * self.dims..).unwrap_or_default(),
                    &token.unit,
                );
            }
        }
        for (bucket, unit_sum) in encoding
            .as_chunks_mut::<BUCKET_DIMS>()
            .0
            .iter_mut()
            .zip(unit_sums.chunks_exact(self.dims))
        {
            divide(bucket, norm(unit_sum), 1e-2);
        }
        // Between unit vectors, this distance orders as the product does.
        if self.metric == DistanceMetric::EuclideanSquared {
            let norm = norm(&encoding);
            divide(&mut encoding, norm, 0.0);
        }
        encoding
    }

    fn token(&self, vector: &[f32]) -> Token {
        let (mut unit, mut products) = (vector.to_vec(), vec![0.0; ALL_PLANES + ALL_AXES]);
        divide(&mut unit, norm(vector), 0.0);
        kernel::active().dot(&unit, &self.directions, &mut products);
        Token { unit, products }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_of_a_known_list_never_changes() {
        let encoding =
            Encoder::new(3, DistanceMetric::Cosine).document(&[1.0, 2.0, 4.5, -3.0, 0.25, 1.0]);
        let weighted_sum: f64 = (encoding.iter().zip(1..))
            .map(|(number, weight)| f64::from(*number) * f64::from(weight))
            .sum();
        assert!((weighted_sum - 113_141.0).abs() < 1.0, "{weighted_sum}");
    }

    #[test]
    fn extreme_and_zero_vectors_give_encodings_that_fit_16_bits() {
        for metric in DistanceMetric::ALL {
            for list in [
                [0.0; 4],
                [f32::MAX, f32::MIN, f32::MIN, f32::MAX],
                [1e-45, 0.0, 1.0, 1.0],
            ] {
                let encoding = Encoder::new(2, metric).document(&list);
                assert!(encoding.iter().all(|number| number.abs() < 1e3), "{list:?}");
            }
        }
    }
}
