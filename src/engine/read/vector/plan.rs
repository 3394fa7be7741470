//! The plan of a nearest-neighbour search in segments, which the search runs, `explain_query` prints and the estimate prices. Pure.
//!
//! Matching rows are found in the vector indexes that span segments. Those that no index covers, and the few that a narrow filter
//! leaves, are found in each segment by itself. So are those of a wider filter, while the leaves would have to be fetched.

use super::inputs::{NearestQuery, ROWS_LOOKED_UP_MAX};
use crate::format::segment::VectorClusters;
use crate::namespace::{
    PROBED_SELECTIVITY_DIVISOR, SCANNED_BYTES_MAX, SCANNED_SELECTIVITY_DIVISOR,
    is_passed_over_while_cold,
};
use crate::segment::{SegmentReader, VectorIndexReader};
use crate::store::StoreKind;
use crate::types::AttrId;
use crate::vector::ivf::{Clusters, DEFAULT_MISS_RATE};
use crate::vector::leaves::LeafIndex;

/// Codes are worth scoring if the matches are at least this many times the wanted rows.
const CODED_MATCHES_PER_RESULT: usize = 4;
/// The depth of an index grows with this power of its share of the rows.
const DEPTH_EXPONENT: f64 = 0.25;
/// The least depth of an index. The stop rule probes about so much of it even if it yields no near row.
const DEPTH_MIN: f64 = 0.5;
/// Probing a cluster fetches its row codes too, and so this many times the bytes.
const PROBE_BYTES_FACTOR: usize = 4;
/// The cost of a request to a remote store, in bytes.
const REQUEST_BYTES: u64 = 64 << 10;

/// The vector indexes to probe, and the rows that they spare the segments.
#[derive(Debug, Default)]
pub(in crate::read) struct VectorPlan {
    pub(in crate::read) probes: Vec<IndexProbe>,
    /// The positions of the indexes that would be probed if their leaves were at hand.
    pub(super) cold_indexes: Vec<usize>,
    /// For each segment, its matching rows in the probed indexes.
    indexed_matches: Vec<usize>,
}

/// The search of one vector index.
#[derive(Debug)]
pub(in crate::read) struct IndexProbe {
    /// The position among the indexes that the plan was given.
    pub(in crate::read) index: usize,
    /// The expected number of rows of all probed indexes up to the k-th nearest match, matching or not.
    pub(in crate::read) neighbours: f64,
    /// The share of a search's probes that it needs beside the other indexes, which hold some of those rows.
    pub(in crate::read) depth: f64,
    /// The share of its rows that match.
    pub(in crate::read) selectivity: f32,
}

impl IndexProbe {
    /// Estimates the leaves that a search probes.
    pub(in crate::read) fn typical_probes(&self, directory: &LeafIndex, miss_rate: f64) -> usize {
        let probes_alone = directory.typical_probes(self.neighbours, miss_rate);
        (probes_alone as f64 * self.depth).ceil() as usize
    }
}

/// The indexes that can answer a search, and are worth it.
pub(in crate::read) fn usable_indexes<'a>(
    readers: &'a [VectorIndexReader],
    nearest: NearestQuery<'_>,
) -> Vec<&'a VectorIndexReader> {
    let is_usable = |reader: &&VectorIndexReader| {
        !nearest.exact
            && reader.serves(nearest.attribute, nearest.metric, nearest.vector.len())
            && !reader.is_known_unselective()
    };
    readers.iter().filter(is_usable).collect()
}

impl VectorPlan {
    /// Plans a search for `k` rows. `count_matches` counts the matching rows that an index covers in one of its members, given the
    /// positions of both.
    pub(in crate::read) fn new(
        indexes: &[&VectorIndexReader],
        k: usize,
        count_matches: impl Fn(usize, usize) -> usize,
    ) -> Self {
        let mut plan = Self::default();
        let (mut probed, mut total_rows, mut total_matching) = (Vec::new(), 0, 0);
        for (index, reader) in indexes.iter().enumerate() {
            let members = 0..reader.members().len();
            let counts: Vec<usize> = members.map(|member| count_matches(index, member)).collect();
            let (matching, rows) = (counts.iter().sum::<usize>(), reader.index().live_rows);
            if !codes_spare_reads(matching, k)
                || (matching as u64) < rows / PROBED_SELECTIVITY_DIVISOR
            {
                continue;
            }
            if is_passed_over_while_cold(reader, matching) {
                plan.cold_indexes.push(index);
                continue;
            }
            probed.push((index, rows, matching));
            (total_rows, total_matching) = (total_rows + rows, total_matching + matching);
            for (member, count) in reader.members().iter().zip(counts) {
                if plan.indexed_matches.len() <= member.position {
                    plan.indexed_matches.resize(member.position + 1, 0);
                }
                plan.indexed_matches[member.position] += count;
            }
        }
        let probe = |(index, rows, matching): (usize, u64, usize)| IndexProbe {
            index,
            selectivity: matching as f32 / rows.max(1) as f32,
            neighbours: k as f64 * total_rows as f64 / total_matching as f64,
            depth: (rows as f64 / total_rows as f64)
                .powf(DEPTH_EXPONENT)
                .max(DEPTH_MIN),
        };
        plan.probes = probed.into_iter().map(probe).collect();
        plan
    }

    /// Plans a search without reading an index, from the matches in the segment at each position. They are taken to be spread evenly
    /// over its covered and its other rows.
    pub(in crate::read) fn predicted(
        indexes: &[&VectorIndexReader],
        k: usize,
        segment_matches: impl Fn(usize) -> usize,
    ) -> Self {
        Self::new(indexes, k, |index, member| {
            let member = &indexes[index].members()[member];
            (segment_matches(member.position) as u64 * member.indexed.rows / member.n_rows) as usize
        })
    }

    /// The matching rows of the segment at `position` that the probed indexes cover.
    pub(in crate::read) fn indexed_matches(&self, position: usize) -> usize {
        self.indexed_matches.get(position).copied().unwrap_or(0)
    }
}

/// The strategy for finding the nearest matching rows in one clustered segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) enum Strategy {
    /// Compare full vectors: so few rows match that codes would save nothing.
    ExactScan,
    /// Score the code of each matching row.
    CodesByRow,
    /// Scan the codes of the clusters near the query.
    ProbeClusters,
    /// Scan the 1-bit codes of all rows, and no finer ones: a quarter of the bytes, for more candidates.
    ScanCodes,
}

/// The place from which a search would read the codes of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) enum CodesPlace {
    Memory,
    LocalStore,
    RemoteStore,
}

impl CodesPlace {
    /// The place of an attribute's codes now.
    pub(in crate::read) fn of(reader: &SegmentReader, attribute: AttrId) -> Self {
        match reader.resident_codes(attribute).is_whole() {
            true => Self::Memory,
            false => Self::store_of(reader),
        }
    }

    /// Their place while they are not resident.
    pub(in crate::read) fn store_of(reader: &SegmentReader) -> Self {
        match reader.bucket().kind() {
            StoreKind::Http => Self::RemoteStore,
            _ => Self::LocalStore,
        }
    }
}

/// The sizes that decide the strategy of one search in a segment.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct SearchSizes {
    pub(in crate::read) n_rows: usize,
    pub(in crate::read) n_clusters: usize,
    /// The clusters that it would probe.
    pub(in crate::read) n_probes: usize,
    pub(in crate::read) scan_code_bytes: u64,
}

impl Strategy {
    /// Chooses the strategy for finding the `k` nearest of `matching` rows.
    pub(in crate::read) fn choose(
        vector_clusters: &VectorClusters,
        matching: usize,
        k: usize,
        place: CodesPlace,
    ) -> Self {
        let (clusters, [scan_codes, _]) = (&vector_clusters.clusters, vector_clusters.codes());
        let sizes = SearchSizes {
            n_rows: clusters.rows(),
            n_clusters: clusters.len(),
            n_probes: clusters.clusters_near_matching(k, matching, DEFAULT_MISS_RATE),
            scan_code_bytes: scan_codes.end - scan_codes.start,
        };
        Self::for_sizes(sizes, matching, k, place)
    }

    /// Like [`Self::choose`], for a segment whose clusters need not be open.
    pub(in crate::read) fn for_sizes(
        sizes: SearchSizes,
        matching: usize,
        k: usize,
        place: CodesPlace,
    ) -> Self {
        let is_probed = !Clusters::is_few_for(sizes.n_probes, matching, k);
        // Few probes are predicted for clumped rows, but matches in far clumps would take round after round.
        let are_probes_cheaper = is_probed
            && sizes.scan_code_bytes > SCANNED_BYTES_MAX
            && PROBE_BYTES_FACTOR * sizes.n_probes < sizes.n_clusters;
        if place == CodesPlace::RemoteStore
            && matching * SCANNED_SELECTIVITY_DIVISOR < sizes.n_rows
            && !are_probes_cheaper
        {
            let are_vectors_cheaper = matching as u64 * REQUEST_BYTES <= sizes.scan_code_bytes;
            return match (are_vectors_cheaper || matching <= k) && matching <= ROWS_LOOKED_UP_MAX {
                true => Self::ExactScan,
                false => Self::ScanCodes,
            };
        }
        if is_probed {
            return Self::ProbeClusters;
        }
        // Fetching the codes of scattered rows takes about as many requests as fetching their vectors.
        let is_few = matching <= k.max(2 * sizes.n_clusters).min(ROWS_LOOKED_UP_MAX);
        if is_few && !(place == CodesPlace::Memory && codes_spare_reads(matching, k)) {
            Self::ExactScan
        } else {
            Self::CodesByRow
        }
    }
}

/// Whether codes would rule out most of the `matching` rows in a search for `k`.
pub(super) fn codes_spare_reads(matching: usize, k: usize) -> bool {
    matching >= k.max(1).saturating_mul(CODED_MATCHES_PER_RESULT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strategy(matching: usize, n_probes: usize, place: CodesPlace) -> Strategy {
        let sizes = SearchSizes {
            n_rows: 256_000,
            n_clusters: 1_000,
            n_probes,
            scan_code_bytes: 12 << 20,
        };
        Strategy::for_sizes(sizes, matching, 10, place)
    }

    #[test]
    fn selective_filter_scores_matches_by_row_codes_once_codes_are_resident() {
        assert_eq!(
            strategy(250, 1_000, CodesPlace::LocalStore),
            Strategy::ExactScan
        );
        assert_eq!(
            strategy(250, 1_000, CodesPlace::Memory),
            Strategy::CodesByRow
        );
        assert_eq!(strategy(20, 1_000, CodesPlace::Memory), Strategy::ExactScan);
    }

    #[test]
    fn selective_filter_on_a_remote_store_fetches_a_few_vectors_or_the_scan_codes() {
        for (matching, n_probes, expected) in [
            (100, 1_000, Strategy::ExactScan),
            (250, 1_000, Strategy::ScanCodes),
            (28_000, 100, Strategy::ScanCodes),
            (29_000, 500, Strategy::ProbeClusters),
        ] {
            let found = strategy(matching, n_probes, CodesPlace::RemoteStore);
            assert_eq!(found, expected, "{matching} rows, {n_probes} probes");
        }
    }

    #[test]
    fn segment_too_large_for_one_round_trip_is_probed_if_that_fetches_fewer_bytes() {
        for (n_probes, expected) in [
            (2_499, Strategy::ProbeClusters),
            (2_500, Strategy::ScanCodes),
        ] {
            let sizes = SearchSizes {
                n_rows: 2_560_000,
                n_clusters: 10_000,
                n_probes,
                scan_code_bytes: 120 << 20,
            };
            assert_eq!(
                Strategy::for_sizes(sizes, 200_000, 10, CodesPlace::RemoteStore),
                expected
            );
        }
    }
}
