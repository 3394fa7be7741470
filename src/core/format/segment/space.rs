//! The bytes of the space in which a segment's codes lie.

use crate::error::Result;
use crate::format::frame::Cursor;
use crate::types::DistanceMetric;
use crate::vector::rabitq::Space;

/// Encodes what places vectors and queries, for the directory of a list of codes.
pub(super) fn encode_space(space: &Space, query_norm: f32) -> Vec<u8> {
    let mut bytes = space.seed().to_le_bytes().to_vec();
    bytes.extend(metric_code(space.metric()).to_le_bytes());
    for number in [&query_norm].into_iter().chain(space.mean()) {
        bytes.extend(number.to_le_bytes());
    }
    bytes
}

/// Decodes the space and the query norm of [`encode_space`].
pub(super) fn decode_space(cursor: &mut Cursor<'_>, dims: u32) -> Result<(Space, f32)> {
    let seed = cursor.u64()?;
    let code = cursor.u32()?;
    let mut metrics = DistanceMetric::ALL.into_iter();
    let metric = metrics.find(|metric| metric_code(*metric) == code);
    let metric = metric.ok_or_else(|| cursor.corrupt("metric of codes", "1 to 3", code))?;
    let query_norm = read_floats(cursor, 1)?.pop().unwrap_or_default();
    let mean = read_floats(cursor, dims as usize)?;
    Ok((Space::new(metric, dims as usize, seed, &mean), query_norm))
}

pub(super) fn metric_code(metric: DistanceMetric) -> u32 {
    match metric {
        DistanceMetric::Cosine => 1,
        DistanceMetric::EuclideanSquared => 2,
        DistanceMetric::DotProduct => 3,
        DistanceMetric::Manhattan => 4,
    }
}

pub(super) fn read_floats(cursor: &mut Cursor<'_>, count: usize) -> Result<Vec<f32>> {
    let bytes = cursor.bytes(count.saturating_mul(4))?;
    let (values, _) = bytes.as_chunks::<4>();
    let values: Vec<f32> = values
        .iter()
        .map(|value| f32::from_le_bytes(*value))
        .collect();
    if values.iter().all(|value| value.is_finite()) {
        Ok(values)
    } else {
        Err(cursor.corrupt("centroids", "finite numbers", "others"))
    }
}
