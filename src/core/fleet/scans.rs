//! The parts of a sharded query that its root sends to other servers.
//!
//! A part names immutable segments and brings their visible rows and the schema. So the server that runs it need not be at the
//! root's position in the log, and knows nothing of expiry, history or row filters.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::binary;
use crate::filter::RowMask;
use crate::index::Corpus;
use crate::lsm::segment::LeafLocation;
use crate::lsm::{Segment, SegmentId};
use crate::query::order::SortKey;
use crate::query::plan::Plan;
use crate::query::request::Query;
use crate::query::tiers::Tiers;
use crate::query::totals::{PartialTotals, UnboundTotals};
use crate::types::{
    AttrId, DistanceMetric, DocId, NamespaceId, NamespaceName, NamespaceSchema, WalSeq,
};

/// Segments of a namespace. Results name them by their position here.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SegmentList {
    /// The name.
    pub name: NamespaceName,
    /// The incarnation.
    pub namespace: NamespaceId,
    /// A position at which all are live.
    pub seq: WalSeq,
    /// The id and the hash of the index file of each, ascending.
    pub segments: Vec<(SegmentId, u128)>,
}

impl SegmentList {
    /// The positions of its segments among those of a state; `None` if one is not there.
    pub fn locate(&self, live_segments: &[Arc<Segment>]) -> Option<Vec<usize>> {
        let locate = |(id, hash): &(SegmentId, u128)| {
            let position = live_segments
                .binary_search_by_key(id, |segment| segment.id)
                .ok()?;
            (live_segments[position].index.hash == *hash).then_some(position)
        };
        self.segments.iter().map(locate).collect()
    }
}

/// The visible rows of a segment. They change far less often than they are needed, so the receiver keeps them by their digest.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum VisibleRows {
    /// All rows.
    All,
    /// The digest of the mask, and its words if the receiver has asked for them.
    Mask(u128, Option<Vec<u64>>),
}

impl VisibleRows {
    /// Describes a mask.
    pub fn new(mask: &RowMask, with_words: bool) -> Self {
        if mask.count() == mask.len() {
            return Self::All;
        }
        let digest = xxh3_128_with_seed(bytemuck::cast_slice(mask.words()), mask.len() as u64);
        Self::Mask(digest, with_words.then(|| mask.words().to_vec()))
    }
}

/// A request to scan segments.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scan {
    /// The segments.
    pub list: SegmentList,
    /// The visible rows of each.
    pub visible_rows: Vec<VisibleRows>,
    /// The schema that the caller may see; `None` if the task is bound already.
    pub schema: Option<Arc<NamespaceSchema>>,
    /// The plan to force.
    pub plan: Option<Plan>,
    /// The share of the nearest rows that a search may miss.
    pub miss_rate: f64,
    /// The work.
    pub task: ScanTask,
}

/// The work on each share of the segments.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ScanTask {
    /// Counts the terms of each text clause.
    Statistics(Arc<Query>),
    /// Finds the best rows, given the sums of those counts.
    Rows(Arc<Query>, Arc<[Corpus]>),
    /// Like `Rows`, for a search box that ranks by tiers.
    Search(Arc<Query>, Arc<[Corpus]>, Arc<Tiers>),
    /// Finds the nearest rows of a query without a filter. Unlike `Rows`, it needs no schema and no binding.
    Nearest(Arc<VectorSearch>),
    /// Aggregates.
    Totals(Arc<UnboundTotals>),
}

/// An approximate search among all visible rows.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VectorSearch {
    /// The vector attribute.
    pub attribute: AttrId,
    /// The metric.
    pub metric: DistanceMetric,
    /// The query.
    pub vector: Vec<f32>,
    /// The number of rows to find.
    pub k: usize,
}

/// A request to scan leaves of a tree. The receiver needs neither the tree's centroids nor the filter: the root tests the hits.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeafScan {
    /// The namespace, and a position at which it has the tree; no segments.
    pub list: SegmentList,
    /// The key of the tree's root.
    pub directory: String,
    /// The query in the space of the tree.
    pub placed: Vec<f32>,
    /// The error bound of an estimate, in standard deviations.
    pub deviations: f32,
    /// The distance that the lower bound of a hit must reach.
    pub threshold: f32,
    /// The distance that the estimate of a hit must reach otherwise.
    pub witness_distance: f32,
    /// The leaves, ascending.
    pub leaves: Vec<ProbedLeaf>,
}

/// The file, range and checksum of a leaf, and the distance of its centroid from the query. Named fields would double its size.
#[derive(Debug, Serialize, Deserialize)]
pub struct ProbedLeaf(usize, u64, u64, u32, f32);

impl ProbedLeaf {
    /// Describes a leaf.
    pub fn new(location: &LeafLocation, centroid_distance: f32) -> Self {
        let LeafLocation {
            file,
            ref range,
            checksum,
        } = *location;
        Self(file, range.start, range.end, checksum, centroid_distance)
    }

    /// The place of the leaf.
    pub fn location(&self) -> LeafLocation {
        let Self(file, start, end, checksum, _) = *self;
        LeafLocation {
            file,
            range: start..end,
            checksum,
        }
    }

    /// The squared distance of its centroid from the query.
    pub fn centroid_distance(&self) -> f32 {
        self.4
    }
}

/// The entries of scanned leaves that came close enough.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeafHits {
    /// The size of each leaf's hits, bytes.
    pub sizes: Vec<usize>,
    /// The hits, one leaf after another.
    #[serde(with = "binary")]
    pub bytes: Bytes,
}

impl LeafHits {
    /// The hits of each leaf; `None` unless the sizes are those of `n_leaves` leaves and add up.
    pub fn split(mut self, n_leaves: usize) -> Option<Vec<Bytes>> {
        let next_leaf =
            |size: &usize| (*size <= self.bytes.len()).then(|| self.bytes.split_to(*size));
        let leaves: Vec<Bytes> = self.sizes.iter().map(next_leaf).collect::<Option<_>>()?;
        (leaves.len() == n_leaves && self.bytes.is_empty()).then_some(leaves)
    }
}

/// The result of a scan or a rerank. Each kind of work fills its own fields.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScanResult {
    /// The counts of each text clause.
    pub statistics: Vec<Corpus>,
    /// The nearest rows.
    pub nearest: Vec<NearestRows>,
    /// The position of the segment and the row of each candidate that the root must still have re-ranked, likeliest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<(usize, u32)>,
    /// The first rows of an order.
    pub ordered: Vec<OrderedRow>,
    /// The aggregates.
    pub totals: Option<PartialTotals>,
}

/// The nearest rows of a segment.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NearestRows {
    /// The position of the segment.
    pub segment: usize,
    /// Distances and rows.
    pub rows: Vec<(f64, u32)>,
    /// Whether codes selected them.
    pub by_codes: bool,
}

/// A row with its place in an order.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderedRow {
    /// The position of the segment.
    pub segment: usize,
    /// The row.
    pub row: u32,
    /// The id.
    pub id: DocId,
    /// The sort key.
    pub key: SortKey,
    /// The key for a limit on each group.
    pub group_key: Box<[u8]>,
}

/// A request for the exact distances of candidates.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rerank {
    /// The segments.
    pub list: SegmentList,
    /// The position of the segment and the row of each candidate.
    pub candidates: Vec<(usize, u32)>,
    /// The vector attribute.
    pub attribute: AttrId,
    /// The metric.
    pub metric: DistanceMetric,
    /// The query.
    pub vector: Vec<f32>,
    /// The number of rows to keep.
    pub k: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hits_are_split_only_if_their_sizes_fit_the_leaves_and_the_bytes() {
        let split = |sizes: &[usize]| {
            let hits = LeafHits {
                sizes: sizes.to_vec(),
                bytes: Bytes::from_static(b"abc"),
            };
            hits.split(2)
        };
        assert_eq!(split(&[0, 3]).expect("two leaves"), ["", "abc"]);
        for sizes in [&[3][..], &[1, 1], &[1, 3], &[1, usize::MAX], &[1, 1, 1]] {
            assert_eq!(split(sizes), None, "{sizes:?}");
        }
    }
}
