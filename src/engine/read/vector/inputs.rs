//! Inputs shared by the nearest-neighbour searches: exact, per segment and joined.

use std::sync::Arc;

use crate::format::segment::VectorClusters;
use crate::read::source::Part;
use crate::segment::ResidentCodes;
use crate::types::{AttrId, DistanceMetric};

/// Maximum bytes of codes scanned on the calling task: about 150 microseconds, little more than two thread switches.
pub(in crate::read) const INLINE_SCAN_BYTES: u64 = 2 << 20;

/// A nearest-neighbour search: attribute, metric, query vector, k.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct NearestQuery<'a> {
    pub(in crate::read) attribute: AttrId,
    pub(in crate::read) metric: DistanceMetric,
    pub(in crate::read) vector: &'a [f32],
    pub(in crate::read) count: usize,
    /// Whether to compare every matching vector.
    pub(in crate::read) exact: bool,
}

/// A segment whose matching rows are to be searched by their codes.
#[derive(Debug, Clone)]
pub(in crate::read) struct ClusteredPart {
    pub(in crate::read) part: Part,
    pub(in crate::read) clusters: Arc<VectorClusters>,
    /// The segment's codes, if fully resident.
    pub(in crate::read) codes: Arc<ResidentCodes>,
    pub(in crate::read) matching: usize,
    /// Whether its codes are resident anyway, as part of a joined index.
    pub(in crate::read) is_joined: bool,
}
