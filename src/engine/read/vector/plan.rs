//! The plan of a nearest-neighbour search in segments, which the search runs, `explain_query` prints and the estimate prices. Pure.
//!
//! Matching rows are found in the vector indexes that span segments. Those that no index covers, and the few that a narrow filter
//! leaves, are found in each segment by itself.

use super::inputs::{NearestQuery, ROWS_LOOKED_UP_MAX};
use crate::format::segment::VectorClusters;
use crate::namespace::PROBED_SELECTIVITY_DIVISOR;
use crate::segment::VectorIndexReader;
use crate::vector::ivf::{Clusters, DEFAULT_MISS_RATE};
use crate::vector::leaves::Directory;

/// Codes are worth scoring if the matches are at least this many times the wanted rows.
const CODED_MATCHES_PER_RESULT: usize = 4;
/// The depth of an index grows with this power of its share of the rows.
const DEPTH_EXPONENT: f64 = 0.25;
/// The least depth of an index. The stop rule probes about so much of it even if it yields no near row.
const DEPTH_MIN: f64 = 0.5;

/// The vector indexes to probe, and the rows that they spare the segments.
#[derive(Debug, Default)]
pub(in crate::read) struct VectorPlan {
    pub(in crate::read) probes: Vec<IndexProbe>,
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
    pub(in crate::read) fn typical_probes(&self, directory: &Directory, miss_rate: f64) -> usize {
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
}

impl Strategy {
    /// Chooses the strategy for finding the `k` nearest of `matching` rows.
    pub(in crate::read) fn choose(
        clusters: &VectorClusters,
        matching: usize,
        k: usize,
        has_resident_codes: bool,
    ) -> Self {
        let clusters = &clusters.clusters;
        let n_probes = clusters.clusters_near_matching(k, matching, DEFAULT_MISS_RATE);
        Self::for_sizes(clusters.len(), n_probes, matching, k, has_resident_codes)
    }

    /// Like [`Self::choose`], for a segment of `n_clusters` of which a search would probe `n_probes`.
    pub(in crate::read) fn for_sizes(
        n_clusters: usize,
        n_probes: usize,
        matching: usize,
        k: usize,
        has_resident_codes: bool,
    ) -> Self {
        if !Clusters::is_few_for(n_probes, matching, k) {
            return Self::ProbeClusters;
        }
        // Fetching the codes of scattered rows takes about as many requests as fetching their vectors.
        let is_few = matching <= k.max(2 * n_clusters).min(ROWS_LOOKED_UP_MAX);
        if is_few && !(has_resident_codes && codes_spare_reads(matching, k)) {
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

    #[test]
    fn selective_filter_scores_matches_by_row_codes_once_codes_are_resident() {
        let strategy =
            |matching, is_resident| Strategy::for_sizes(1_000, 1_000, matching, 10, is_resident);
        assert_eq!(strategy(250, false), Strategy::ExactScan);
        assert_eq!(strategy(250, true), Strategy::CodesByRow);
        assert_eq!(strategy(20, true), Strategy::ExactScan);
    }
}
