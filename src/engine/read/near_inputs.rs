//! Inputs shared by the nearest-neighbour searches: exact, per segment and joined.

use std::sync::Arc;

use super::source::Part;
use crate::format::segment::VectorClusters;
use crate::segment::ResidentCodes;
use crate::types::{AttrId, DistanceMetric};

/// Maximum bytes of codes scanned on the calling task: about 150 microseconds, little more than two thread switches.
pub(super) const INLINE_SCAN_BYTES: u64 = 2 << 20;

/// A nearest-neighbour search: attribute, metric, query vector, k.
#[derive(Debug, Clone, Copy)]
pub(super) struct NearestQuery<'a> {
    pub(super) attribute: AttrId,
    pub(super) metric: DistanceMetric,
    pub(super) vector: &'a [f32],
    pub(super) count: usize,
    /// Whether to compare every matching vector.
    pub(super) exact: bool,
}

/// A segment whose matching rows are to be searched by their codes.
#[derive(Debug, Clone)]
pub(super) struct ClusteredPart {
    pub(super) part: Part,
    pub(super) clusters: Arc<VectorClusters>,
    /// The segment's codes, if fully resident.
    pub(super) codes: Arc<ResidentCodes>,
    pub(super) matching: usize,
    /// Whether its codes are resident anyway, as part of a joined index.
    pub(super) is_joined: bool,
}
