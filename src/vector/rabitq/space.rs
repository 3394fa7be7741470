//! The coordinate space of codes, centroids and queries.

use super::rotation::Rotation;
use crate::kernel::{self, codes::DIMS_STEP};
use crate::types::DistanceMetric;

/// Maximum norm of a placed vector, which keeps squares and products well within the range of `f32`.
const LENGTH_MAX: f64 = (1_u64 << 50) as f64;

/// A transform that centres and rotates (*places*) vectors.
///
/// Spaces with the same parameters produce bitwise identical vectors on any machine.
#[derive(Debug, Clone)]
pub struct Space {
    metric: DistanceMetric,
    seed: u64,
    mean: Box<[f32]>,
    rotation: Rotation,
    /// The placed zero vector. A placed vector's distance from it is the vector's original norm.
    origin: Box<[f32]>,
}

impl Space {
    /// Creates a space for vectors of `dims` components, at least 1.
    ///
    /// `mean` `[dims]` approximates the mean of the data, normalised under cosine; a better fit yields more accurate codes.
    /// `seed` determines the rotation.
    ///
    /// # Panics
    /// If `mean.len() != dims` or `dims` is 0.
    pub fn new(metric: DistanceMetric, dims: usize, seed: u64, mean: &[f32]) -> Self {
        assert!(dims > 0, "a space has one dimension at least");
        assert_eq!(mean.len(), dims, "a mean has a component a dimension");
        let padded_dims = dims.next_multiple_of(DIMS_STEP);
        let mut space = Self {
            metric,
            seed,
            mean: mean.into(),
            rotation: Rotation::new(padded_dims, seed),
            origin: vec![0.0; padded_dims].into(),
        };
        let mut origin = vec![0.0; padded_dims];
        space.place(&vec![0.0; dims], &mut origin);
        space.origin = origin.into();
        space
    }

    /// The placed zero vector, `[padded_dims]`.
    pub fn origin(&self) -> &[f32] {
        &self.origin
    }

    /// The metric.
    pub fn metric(&self) -> DistanceMetric {
        self.metric
    }

    /// The seed of the rotation.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The mean subtracted from every vector, `[dims]`.
    pub fn mean(&self) -> &[f32] {
        &self.mean
    }

    /// Components of a vector before it is placed.
    pub fn dims(&self) -> usize {
        self.mean.len()
    }

    /// Components of a placed vector: the dimensions, rounded up to a multiple of 64.
    pub fn padded_dims(&self) -> usize {
        self.origin.len()
    }

    /// Normalises `vector` `[dims]` under cosine, subtracts the mean and rotates: `placed_vector` is `[padded_dims]`.
    ///
    /// Components must be finite. A vector farther than 2^50 from the mean is clamped to that distance: it keeps its direction
    /// and stays farther out than any unclamped vector.
    ///
    /// # Panics
    /// If `vector` or `placed_vector` has the wrong length.
    pub fn place(&self, vector: &[f32], placed_vector: &mut [f32]) {
        assert_eq!(vector.len(), self.dims(), "a vector of the space");
        assert_eq!(
            placed_vector.len(),
            self.padded_dims(),
            "a vector of padded length"
        );
        kernel::vectorized(
            #[inline(always)]
            || {
                self.centre(vector, placed_vector);
                self.rotation.apply(placed_vector);
            },
        );
    }

    /// Places `vectors`, `[n, dims]`, into `[n, padded_dims]`.
    pub(crate) fn place_all(&self, vectors: &[f32]) -> Vec<f32> {
        let mut placed = vec![0.0; vectors.len() / self.dims() * self.padded_dims()];
        let placed_vectors = placed.chunks_exact_mut(self.padded_dims());
        for (vector, placed_vector) in vectors.chunks_exact(self.dims()).zip(placed_vectors) {
            self.place(vector, placed_vector);
        }
        placed
    }

    #[inline(always)]
    fn centre(&self, vector: &[f32], out: &mut [f32]) {
        let scale = match self.metric {
            DistanceMetric::Cosine => match length(vector) {
                0.0 => 0.0,
                length => 1.0 / length,
            },
            DistanceMetric::EuclideanSquared
            | DistanceMetric::DotProduct
            | DistanceMetric::Manhattan => 1.0,
        };
        let centred_vector = vector
            .iter()
            .zip(&self.mean)
            .map(|(x, mean)| f64::from(*x) * scale - f64::from(*mean));
        let (out_dims, padding) = out.split_at_mut(vector.len());
        for (component, x) in out_dims.iter_mut().zip(centred_vector.clone()) {
            *component = x as f32;
        }
        padding.fill(0.0);
        if length(out_dims) > LENGTH_MAX {
            let shrink_factor =
                LENGTH_MAX / centred_vector.clone().map(|x| x * x).sum::<f64>().sqrt();
            for (component, x) in out_dims.iter_mut().zip(centred_vector) {
                *component = (x * shrink_factor) as f32;
            }
        }
    }

    /// The metric-specific offset added to a row's squared euclidean distance.
    pub(crate) fn distance_offset(&self, placed: &[f32]) -> f32 {
        match self.metric {
            DistanceMetric::EuclideanSquared | DistanceMetric::Manhattan => 0.0,
            // The zero vector is at distance 1 from every unit vector, but must score as orthogonal: 2.
            DistanceMetric::Cosine => f32::from(u8::from(placed == &*self.origin)),
            DistanceMetric::DotProduct => {
                let mut norm_squared = [0.0];
                kernel::active().l2_squared(&self.origin, placed, &mut norm_squared);
                -norm_squared[0]
            }
        }
    }
}

/// Scales a vector to `norm`; leaves it unchanged if that or its own norm is 0.
pub(crate) fn scaled_to(norm: f32, vector: &[f32]) -> Vec<f32> {
    let squares = vector.iter().map(|x| f64::from(*x) * f64::from(*x));
    let length = squares.sum::<f64>().sqrt();
    let scale = if norm > 0.0 && length > 0.0 {
        f64::from(norm) / length
    } else {
        1.0
    };
    let scaled_vector = vector.iter().map(|x| (f64::from(*x) * scale) as f32);
    scaled_vector.collect()
}

/// The length of a vector; infinite if a component is.
fn length(vector: &[f32]) -> f64 {
    const SAFE_SQUARED_NORMS: std::ops::RangeInclusive<f32> = 1e-18..=1e36;
    let mut norm_squared = [0.0];
    kernel::active().dot(vector, vector, &mut norm_squared);
    if SAFE_SQUARED_NORMS.contains(&norm_squared[0]) {
        f64::from(norm_squared[0]).sqrt()
    } else {
        let squares = vector.iter().map(|x| f64::from(*x) * f64::from(*x));
        squares.sum::<f64>().sqrt()
    }
}
