//! A list of 1-bit codes in the order of the rows, so that a search under a narrow filter reads and scores only the codes of its matches.
//!
//! The codes are as short as possible, since such a search waits for the store: beside its signs, a code has only the number of its
//! cluster and the length of its residual. The other factors of a scan code are replaced by their expected values.
//!
//! Format: `docs/format/vectors.md`.

use std::f32::consts::FRAC_2_PI;
use std::ops::Range;

use super::shortlist::Hit;
use crate::executor::RangeExecutor;
use crate::ivf::Index;
use crate::kernel;
use crate::rabitq::{
    ROUNDING, RowCodeBits, Space, decode_around_zero, from_bf16, nearest_bf16, signs, snap,
};
use crate::types::DistanceMetric;

/// The largest error of a `bf16`, relative to its value.
const BF16_ROUNDING: f32 = 1.0 / 256.0;
/// Centroids with a smaller squared distance from the zero vector have no direction to speak of.
const CENTROID_NORM_SQUARED_MIN: f32 = 1e-3;

/// For each byte of signs, the bits that negate the components whose sign is not set.
static NEGATIONS: [[u32; 8]; 256] = {
    let mut negations = [[0; 8]; 256];
    let mut position = 0;
    while position < 256 * 8 {
        let byte = position / 8;
        negations[byte][position % 8] = (!byte as u32 >> (position % 8)) << 31;
        position += 1;
    }
    negations
};

/// The size of the code of a centroid.
pub fn sign_centroid_bytes(padded_dims: usize) -> usize {
    RowCodeBits::Eight.row_bytes(padded_dims)
}

/// The size of the code of a row.
pub fn sign_code_bytes(metric: DistanceMetric, padded_dims: usize) -> usize {
    let n_halves = 2 + usize::from(metric == DistanceMetric::DotProduct);
    padded_dims / 8 + 2 * n_halves
}

/// Encodes the centroids of an index, then each of its rows; `None` if it has too many clusters. `read_row` writes the components of a row.
pub fn encode_sign_list(
    space: &Space,
    index: &Index,
    executor: &impl RangeExecutor,
    read_row: impl Fn(u32, &mut [f32]) + Sync,
) -> Option<Vec<u8>> {
    let dims = space.padded_dims();
    let mut row_clusters = vec![0; index.rows.len()];
    let mut slots = index.rows.iter();
    for (number, cluster) in index.clusters.iter().enumerate() {
        for row in slots.by_ref().take(cluster.rows as usize) {
            row_clusters[*row as usize] = u16::try_from(number).ok()?;
        }
    }
    let zero = vec![0.0; dims];
    let mut centroids = index.centroids.clone();
    let mut list = Vec::new();
    for centroid in centroids.chunks_exact_mut(dims) {
        snap(&zero, centroid, RowCodeBits::Eight, &mut list);
    }
    let encode_rows = |rows: Range<usize>| {
        let mut codes = Vec::with_capacity(rows.len() * sign_code_bytes(space.metric(), dims));
        let mut vector = vec![0.0; space.dims()];
        let mut placed = vec![0.0; dims];
        for row in rows {
            read_row(row as u32, &mut vector);
            space.place(&vector, &mut placed);
            let cluster = row_clusters[row];
            let centroid = &centroids[usize::from(cluster) * dims..][..dims];
            append_code(space, cluster, centroid, &mut placed, &mut codes);
        }
        codes
    };
    for codes in executor.run(row_clusters.len(), encode_rows) {
        list.extend(codes);
    }
    Some(list)
}

/// Appends the code of a placed row, and leaves its residual in `point`.
fn append_code(
    space: &Space,
    cluster: u16,
    centroid: &[f32],
    point: &mut [f32],
    codes: &mut Vec<u8>,
) {
    let is_dot_product = space.metric() == DistanceMetric::DotProduct;
    let offset = match is_dot_product {
        true => 0.0,
        false => space.distance_offset(point),
    };
    subtract(point, 1.0, centroid);
    for components in point.as_chunks().0 {
        codes.extend(signs(components));
    }
    codes.extend(cluster.to_le_bytes());
    codes.extend(nearest_bf16(kernel::norm_squared(point) + offset).to_le_bytes());
    if is_dot_product {
        let product = 2.0 * (dot(point, space.origin()) - dot(point, centroid));
        codes.extend(nearest_bf16(product).to_le_bytes());
    }
}

fn dot(a: &[f32], b: &[f32]) -> f32 {
    let mut product = [0.0];
    kernel::active().dot(a, b, &mut product);
    product[0]
}

fn subtract(point: &mut [f32], factor: f32, other: &[f32]) {
    for (component, other_component) in point.iter_mut().zip(other) {
        *component -= factor * other_component;
    }
}

/// The `bf16` or the cluster number at a position after the signs.
fn half(code: &[u8], padded_dims: usize, position: usize) -> u16 {
    u16::from_le_bytes(code[padded_dims / 8..].as_chunks().0[position])
}

/// The sum of the components whose sign is set, less the others.
#[inline(always)]
fn signed_sum(signs: &[u8], components: &[f32]) -> f32 {
    let mut sums = [0.0; 8];
    for (byte, components) in signs.iter().zip(components.as_chunks::<8>().0) {
        let negations = NEGATIONS[usize::from(*byte)];
        for lane in 0..8 {
            sums[lane] += f32::from_bits(components[lane].to_bits() ^ negations[lane]);
        }
    }
    sums.iter().sum()
}

/// A query as seen from one centroid.
///
/// Under cosine and dot product, the distance of each row from the zero vector is known, and so is its residual in that direction. The
/// signs then have to estimate only the rest, as in `rabitq/origin.rs`.
struct ClusterQuery {
    /// The way from the centroid to the query, less `weight` times the way to the zero vector.
    rest: Vec<f32>,
    weight: f32,
    /// The squared distances of the centroid from the query and from the zero vector.
    from_query: f32,
    from_zero: f32,
}

impl ClusterQuery {
    fn new(space: &Space, placed_query: &[f32], centroid_code: &[u8]) -> Self {
        let mut centroid = vec![0.0; placed_query.len()];
        decode_around_zero(centroid_code, &mut centroid);
        let mut rest = placed_query.to_vec();
        subtract(&mut rest, 1.0, &centroid);
        let mut to_zero = space.origin().to_vec();
        subtract(&mut to_zero, 1.0, &centroid);
        let from_query = kernel::norm_squared(&rest);
        let from_zero = kernel::norm_squared(&to_zero);
        let weight = match space.metric() {
            DistanceMetric::Cosine | DistanceMetric::DotProduct
                if from_zero >= CENTROID_NORM_SQUARED_MIN =>
            {
                dot(&rest, &to_zero) / from_zero
            }
            _ => 0.0,
        };
        subtract(&mut rest, weight, &to_zero);
        Self {
            rest,
            weight,
            from_query,
            from_zero,
        }
    }

    /// Visits the estimate of each row of the cluster.
    #[inline(always)]
    fn score(
        &self,
        metric: DistanceMetric,
        deviations: f32,
        rows: &[(u32, &[u8])],
        visit: &mut impl FnMut(Hit),
    ) {
        let dims = self.rest.len();
        // The squared cosine between a rotated residual and its signs is about 2 / pi.
        let sum_factor = 2.0 / (FRAC_2_PI * dims as f32).sqrt();
        let variance = (1.0 / FRAC_2_PI - 1.0) / (dims - 1) as f32;
        let error_factor = 2.0 * deviations * (variance * kernel::norm_squared(&self.rest)).sqrt();
        let (shift, stored_position) = match metric {
            DistanceMetric::DotProduct => (-self.from_zero, 2),
            DistanceMetric::Cosine => (self.weight * (1.0 - self.from_zero), 1),
            DistanceMetric::EuclideanSquared | DistanceMetric::Manhattan => (0.0, 1),
        };
        let rounding = 2.0 * ROUNDING * (self.from_query + shift.abs());
        for (row, code) in rows {
            let norm = from_bf16(half(code, dims, 1)).sqrt();
            let known = (1.0 - self.weight) * from_bf16(half(code, dims, stored_position));
            let estimated = sum_factor * norm * signed_sum(code, &self.rest);
            visit(Hit {
                index: 0,
                row: *row,
                distance: self.from_query + shift + known - estimated,
                margin: error_factor * norm + BF16_ROUNDING * known.abs() + rounding,
                rank: 0,
            });
        }
    }
}

/// Visits the estimate of each of `rows`, given with their codes. Rows of a cluster that `centroids` lacks are left out.
pub(super) fn score_signs(
    space: &Space,
    (vector, deviations): (&[f32], f32),
    centroids: &[u8],
    rows: &mut [(u32, &[u8])],
    mut visit: impl FnMut(Hit),
) {
    let dims = space.padded_dims();
    let placed_query = space.place_all(vector);
    let cluster_of = |(_, code): &(u32, &[u8])| usize::from(half(code, dims, 0));
    rows.sort_by_cached_key(cluster_of);
    for members in rows.chunk_by(|a, b| cluster_of(a) == cluster_of(b)) {
        let mut centroid_codes = centroids.chunks_exact(sign_centroid_bytes(dims));
        let Some(centroid_code) = centroid_codes.nth(cluster_of(&members[0])) else {
            continue;
        };
        let query = ClusterQuery::new(space, &placed_query, centroid_code);
        kernel::vectorized(
            #[inline(always)]
            || query.score(space.metric(), deviations, members, &mut visit),
        );
    }
}
