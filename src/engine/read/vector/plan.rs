//! The plan of a nearest-neighbour search in segments, which the search runs, `explain_query` prints and the estimate prices. Pure.
//!
//! Matching rows are found in the vector indexes that span segments. Rows that no index covers, and the few that a narrow filter
//! leaves, are found in their segment: by the codes of their tenants, or by its clusters. So are the rows of a wider filter, while
//! the leaves would have to be fetched, or if it leads away from the query (`far_filter.rs`).

use super::inputs::NearestQuery;
use super::strategy::{SKIPPED_CODES_BYTES_MIN, codes_spare_reads};
use crate::namespace::{PROBED_SELECTIVITY_DIVISOR, SCANNED_BYTES_MAX, is_passed_over_while_cold};
use crate::segment::{OpenVectorIndex, SegmentReader, VectorIndexReader};
use crate::vector::leaves::Tree;
use crate::vector::rabitq::{RowCodeBits, scan_bytes};

/// The depth of an index grows with this power of its share of the rows.
const DEPTH_EXPONENT: f64 = 0.25;
/// The least depth of an index. The stop rule probes about so much of it even if it yields no near row.
const DEPTH_MIN: f64 = 0.5;
/// Tenants with more bytes of codes are found in a vector index, if they are a large enough share of it.
const TENANT_BYTES_MAX: u64 = 8 << 20;

/// The codes of the tenants that a search is confined to. The default stands for a search of all tenants.
#[derive(Debug, Default)]
pub(in crate::read) struct TenantCoverage {
    /// The positions of the segments that have such codes, ascending.
    pub(in crate::read) segments: Vec<usize>,
    pub(in crate::read) bytes: u64,
    /// Whether every other segment is too small to have codes.
    pub(in crate::read) is_complete: bool,
}

impl TenantCoverage {
    /// Whether the search needs no vector index.
    pub(super) fn suffices(&self) -> bool {
        self.is_complete && self.bytes <= TENANT_BYTES_MAX
    }
}

/// The rows of a segment that a filter has left, or is expected to leave.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct SegmentMatches {
    pub(in crate::read) n_rows: usize,
    /// The share of these rows that pass the ranges which the filter has deferred.
    pub(in crate::read) share: f64,
}

impl SegmentMatches {
    pub(in crate::read) fn all_of(n_rows: usize) -> Self {
        Self { n_rows, share: 1.0 }
    }

    fn among(self, n_rows: usize) -> usize {
        (self.share * n_rows as f64) as usize
    }
}

/// The inputs of a plan that no filter changes.
pub(in crate::read) struct VectorPlanner<'a> {
    /// The indexes that can answer the search, and are worth it.
    pub(super) indexes: Vec<&'a VectorIndexReader>,
    tenants: &'a TenantCoverage,
    k: usize,
}

/// The vector indexes to probe, and the access path of each segment.
#[derive(Debug, Default)]
pub(in crate::read) struct VectorPlan<'a> {
    pub(in crate::read) probes: Vec<IndexProbe<'a>>,
    /// The indexes that would be probed if their leaves were at hand.
    pub(super) cold_indexes: Vec<&'a VectorIndexReader>,
    /// By position.
    pub(in crate::read) segments: Vec<SegmentAccess>,
    /// Whether less than half of the matches take the path [`AccessPath::Clusters`].
    pub(in crate::read) is_beside_index: bool,
    /// Whether an earlier plan has found that the filter leads away from the query.
    pub(super) has_far_filter: bool,
    /// Whether the codes on the path [`AccessPath::Clusters`] cannot all stay in memory beside the probed leaves.
    pub(in crate::read) lacks_memory: bool,
}

/// The search of one vector index.
#[derive(Debug)]
pub(in crate::read) struct IndexProbe<'a> {
    pub(in crate::read) reader: &'a VectorIndexReader,
    /// The expected number of rows of all probed indexes up to the k-th nearest match, matching or not.
    pub(in crate::read) neighbours: f64,
    /// The share of a search's probes that it needs beside the other indexes, which hold some of those rows.
    pub(in crate::read) depth: f64,
    /// The share of its rows that match.
    pub(in crate::read) selectivity: f32,
}

/// The search of one segment's matches.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::read) struct SegmentAccess {
    /// The matches that the probed indexes cover.
    pub(in crate::read) n_indexed: usize,
    /// The way to the other matches.
    pub(in crate::read) path: AccessPath,
}

/// The way to the matches of a segment that no probed index covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::read) enum AccessPath {
    /// There are no such matches.
    #[default]
    None,
    /// A scan of the codes of the tenants.
    TenantCodes,
    /// The segment's own clusters, by a `Strategy`, or a comparison of the vectors if it has none.
    Clusters,
}

/// The data to fetch on a guess, while the filter is still being evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EarlyFetch {
    Nothing,
    /// The nearest leaves of the probed indexes.
    Leaves,
    /// The centroids of the filtered segments.
    Centroids,
}

impl IndexProbe<'_> {
    /// Estimates the leaves that a search probes.
    pub(in crate::read) fn typical_probes(&self, tree: &Tree, miss_rate: f64) -> usize {
        let probes_alone = tree.typical_probes(self.neighbours, miss_rate);
        (probes_alone as f64 * self.depth).ceil() as usize
    }
}

impl<'a> VectorPlanner<'a> {
    pub(in crate::read) fn new(
        indexes: impl IntoIterator<Item = &'a VectorIndexReader>,
        tenants: &'a TenantCoverage,
        nearest: NearestQuery<'_>,
    ) -> Self {
        let is_usable = |reader: &&VectorIndexReader| {
            !nearest.exact
                && !tenants.suffices()
                && reader.serves(nearest.attribute, nearest.metric, nearest.vector.len())
                && !reader.is_known_unselective()
        };
        Self {
            indexes: indexes.into_iter().filter(is_usable).collect(),
            tenants,
            k: nearest.k,
        }
    }

    /// Plans without reading an index. The matches of each segment, given by position, are taken to be spread evenly over its covered
    /// and its other rows.
    pub(in crate::read) fn predict(&self, matches: &[SegmentMatches]) -> VectorPlan<'a> {
        self.plan(matches, |reader, member| {
            let member = &reader.members()[member];
            let n_rows = matches[member.position].n_rows as u64;
            (n_rows * member.indexed.rows / member.n_rows) as usize
        })
    }

    /// Plans for the matches of each segment, given by position. `count_covered` counts the rows among them that an index has, given
    /// the position of the segment among its members.
    pub(super) fn plan(
        &self,
        matches: &[SegmentMatches],
        count_covered: impl Fn(&VectorIndexReader, usize) -> usize,
    ) -> VectorPlan<'a> {
        let mut probed = Vec::new();
        let mut cold_indexes = Vec::new();
        let mut covered_rows = vec![0; matches.len()];
        for &reader in &self.indexes {
            let members = reader.members().iter().enumerate();
            let counts =
                members.map(|(number, member)| (member.position, count_covered(reader, number)));
            let counts: Vec<(usize, usize)> = counts.collect();
            let n_matches = counts
                .iter()
                .map(|&(position, n_rows)| matches[position].among(n_rows));
            let n_matches: usize = n_matches.sum();
            let is_narrow =
                (n_matches as u64) < reader.index().live_rows / PROBED_SELECTIVITY_DIVISOR;
            if !codes_spare_reads(n_matches, self.k)
                || (is_narrow && !reader.is_cheaper_than_segments(n_matches))
            {
                continue;
            }
            if is_passed_over_while_cold(reader, n_matches) {
                cold_indexes.push(reader);
                continue;
            }
            probed.push((reader, n_matches));
            for (position, n_rows) in counts {
                covered_rows[position] += n_rows;
            }
        }
        let mut segments = Vec::with_capacity(matches.len());
        let mut n_by_clusters = 0;
        for (position, (matches, n_covered)) in matches.iter().zip(covered_rows).enumerate() {
            let path = if n_covered == matches.n_rows {
                AccessPath::None
            } else if self.tenants.segments.binary_search(&position).is_ok() {
                AccessPath::TenantCodes
            } else {
                n_by_clusters += matches.among(matches.n_rows.saturating_sub(n_covered));
                AccessPath::Clusters
            };
            segments.push(SegmentAccess {
                n_indexed: matches.among(n_covered),
                path,
            });
        }
        let n_rows: usize = matches.iter().map(|matches| matches.n_rows).sum();
        VectorPlan {
            probes: self.probes(&probed),
            cold_indexes,
            segments,
            is_beside_index: 2 * n_by_clusters < n_rows,
            has_far_filter: false,
            lacks_memory: false,
        }
    }

    /// The probes of indexes that are searched together, each given with its matches.
    fn probes(&self, probed: &[(&'a VectorIndexReader, usize)]) -> Vec<IndexProbe<'a>> {
        let total_rows: u64 = probed
            .iter()
            .map(|(reader, _)| reader.index().live_rows)
            .sum();
        let total_matches: usize = probed.iter().map(|(_, n_matches)| n_matches).sum();
        let probe = |&(reader, n_matches): &(&'a VectorIndexReader, usize)| {
            let n_rows = reader.index().live_rows;
            IndexProbe {
                reader,
                selectivity: n_matches as f32 / n_rows.max(1) as f32,
                neighbours: self.k as f64 * total_rows as f64 / total_matches as f64,
                depth: (n_rows as f64 / total_rows as f64)
                    .powf(DEPTH_EXPONENT)
                    .max(DEPTH_MIN),
            }
        };
        probed.iter().map(probe).collect()
    }

    /// Whether opening the indexes can wait for the filter: a search that scans the codes of all segments needs no root.
    pub(super) fn postpones_opening<'g>(&self, guess: impl FnOnce() -> &'g VectorPlan<'g>) -> bool {
        let is_unopened =
            |reader: &&VectorIndexReader| reader.is_remote() && reader.cached().is_none();
        !self.indexes.is_empty()
            && self.indexes.iter().all(is_unopened)
            && guess().cold_indexes.len() == self.indexes.len()
    }
}

impl VectorPlan<'_> {
    /// Compares the codes of the segments, given by position, with the memory for codes.
    pub(in crate::read) fn within_memory<'r>(
        mut self,
        readers: impl IntoIterator<Item = &'r SegmentReader>,
        nearest: NearestQuery<'_>,
    ) -> Self {
        let padded_dims = nearest.vector.len().next_multiple_of(64);
        let row_code_bytes = RowCodeBits::Four.row_bytes(padded_dims);
        let leaf_bytes = self.probes.iter().map(|probe| probe.reader.leaf_bytes());
        let mut n_bytes: u64 = leaf_bytes.sum();
        let mut room_bytes = u64::MAX;
        for (reader, access) in readers.into_iter().zip(&self.segments) {
            if access.path == AccessPath::Clusters {
                let n_rows = reader.segment().rows as usize;
                n_bytes += (scan_bytes(n_rows, padded_dims) + n_rows * row_code_bytes) as u64;
                room_bytes = reader.cache().codes_room_bytes();
            }
        }
        self.lacks_memory = n_bytes > room_bytes.max(SKIPPED_CODES_BYTES_MIN);
        self
    }

    /// Chooses what to fetch for a plan that rests on a guess of the filter's matches.
    pub(super) fn early_fetch(&self, open_indexes: &[OpenVectorIndex]) -> EarlyFetch {
        let scan_code_bytes = open_indexes
            .iter()
            .map(|index| index.reader.scan_code_bytes());
        if !self.probes.is_empty() {
            EarlyFetch::Leaves
        } else if scan_code_bytes.sum::<u64>() <= SCANNED_BYTES_MAX {
            EarlyFetch::Centroids
        } else {
            // Statistics cannot tell a large tenant from a small one, and with many centroids a wrong guess is dear.
            EarlyFetch::Nothing
        }
    }
}
