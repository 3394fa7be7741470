//! The space that codes, centroids and queries lie in.

use super::rotation::Rotation;
use crate::types::DistanceMetric;
use crate::vector::kernel::{self, codes::DIMS_STEP};

/// Longest vector that is placed as it is: the squares and products of such lengths are far from the ends
/// of `f32`.
const LENGTH_MAX: f64 = (1_u64 << 50) as f64;

/// Where vectors lie once centred and rotated.
///
/// Two spaces of the same arguments place vectors at the same bits, on any machine.
#[derive(Debug, Clone)]
pub struct Space {
    metric: DistanceMetric,
    seed: u64,
    mean: Box<[f32]>,
    rotation: Rotation,
    /// Where the zero vector lies: the distance of a placed vector from here is its own length.
    origin: Box<[f32]>,
}

impl Space {
    /// Makes the space of vectors of `dims` components, 1 or more.
    ///
    /// `mean` `[dims]` is about the mean of the vectors to come, normalised under cosine; codes are the more
    /// exact the better it fits. `seed` picks the rotation.
    ///
    /// # Panics
    /// Where `mean.len() != dims` or `dims` is 0.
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

    /// Whether another space differs from this one in its mean at most: then vectors lie [`Self::shift_from`] it apart.
    pub fn is_parallel(&self, other: &Self) -> bool {
        (self.metric, self.seed, self.dims()) == (other.metric, other.seed, other.dims())
    }

    /// Place of the zero vector, `[padded_dims]`.
    pub fn origin(&self) -> &[f32] {
        &self.origin
    }

    /// Translation from a parallel space, `[padded_dims]`: it is added to vectors placed there.
    pub fn shift_from(&self, other: &Self) -> Vec<f32> {
        let origins = self.origin.iter().zip(&other.origin);
        origins.map(|(here, there)| here - there).collect()
    }

    /// The metric.
    pub fn metric(&self) -> DistanceMetric {
        self.metric
    }

    /// What picked the rotation.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// What is subtracted from a vector, `[dims]`.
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

    /// Normalises `vector` `[dims]` under cosine, subtracts the mean and rotates: `out` is `[padded_dims]`.
    ///
    /// Components are finite. What lies farther than 2^50 from the mean is drawn in to that distance: it keeps its
    /// direction, and stays farther than anything that lies nearer.
    ///
    /// # Panics
    /// Where `vector` or `out` has another length.
    pub fn place(&self, vector: &[f32], out: &mut [f32]) {
        assert_eq!(vector.len(), self.dims(), "a vector of the space");
        assert_eq!(out.len(), self.padded_dims(), "a vector of padded length");
        kernel::vectorized(
            #[inline(always)]
            || {
                self.centre(vector, out);
                self.rotation.apply(out);
            },
        );
    }

    #[inline(always)]
    fn centre(&self, vector: &[f32], out: &mut [f32]) {
        let scale = match self.metric {
            DistanceMetric::Cosine => match length(vector) {
                0.0 => 0.0,
                length => 1.0 / length,
            },
            DistanceMetric::EuclideanSquared | DistanceMetric::DotProduct => 1.0,
        };
        let centred = vector
            .iter()
            .zip(&self.mean)
            .map(|(x, mean)| f64::from(*x) * scale - f64::from(*mean));
        let (out_dims, padding) = out.split_at_mut(vector.len());
        for (slot, x) in out_dims.iter_mut().zip(centred.clone()) {
            *slot = x as f32;
        }
        padding.fill(0.0);
        if length(out_dims) > LENGTH_MAX {
            let shrink = LENGTH_MAX / centred.clone().map(|x| x * x).sum::<f64>().sqrt();
            for (slot, x) in out_dims.iter_mut().zip(centred) {
                *slot = (x * shrink) as f32;
            }
        }
    }

    /// What a row's distance has beyond the squared euclidean distance in this space.
    pub(super) fn distance_offset(&self, placed: &[f32]) -> f32 {
        match self.metric {
            DistanceMetric::EuclideanSquared => 0.0,
            // The zero vector is 1 from every unit vector here, and shall be as far as a right angle: 2.
            DistanceMetric::Cosine => f32::from(u8::from(placed == &*self.origin)),
            DistanceMetric::DotProduct => {
                let mut norm_squared = [0.0];
                kernel::active().l2_squared(&self.origin, placed, &mut norm_squared);
                -norm_squared[0]
            }
        }
    }
}

/// The length of a vector; infinite where a component is.
fn length(vector: &[f32]) -> f64 {
    const SAFE: std::ops::RangeInclusive<f32> = 1e-18..=1e36;
    let mut norm_squared = [0.0];
    kernel::active().dot(vector, vector, &mut norm_squared);
    if SAFE.contains(&norm_squared[0]) {
        f64::from(norm_squared[0]).sqrt()
    } else {
        let squares = vector.iter().map(|x| f64::from(*x) * f64::from(*x));
        squares.sum::<f64>().sqrt()
    }
}
