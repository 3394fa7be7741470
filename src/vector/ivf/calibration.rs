//! Calibration of the number of clusters to probe.
//!
//! Sampled rows serve as calibration queries against the whole index. The ranks of the clusters that hold their nearest neighbours
//! determine how many a search must probe: a handful for clumped data, most for noise.

use std::sync::Arc;

use super::choose::{ClusterProbe, Ranking};
use super::clusters::{ClusterBytes, Clusters, Slots};
use super::index::Index;
use super::reach::{DEFAULT_MISS_RATE, NEIGHBOUR_COUNTS, Reach};
use super::search::{Search, SearchTarget};
use crate::clustering::rng::SplitMix64;
use crate::executor::RangeExecutor;
use crate::rabitq::{CodeQuery, RowCodeBits, Space};

/// Number of calibration queries.
const CALIBRATION_QUERIES: usize = 256;

/// For each of [`NEIGHBOUR_COUNTS`]: the rank of the cluster that each neighbour was found in.
type NeighbourRanks = [Vec<u32>; 2];

impl Reach {
    /// Calibrates a complete index; `read_row` writes the `dims` components of a row.
    ///
    /// Costs at most 256 scans of the index, and 8 bytes per row.
    pub fn measure(
        space: &Space,
        bits: RowCodeBits,
        index: &Index,
        seed: u64,
        executor: &impl RangeExecutor,
        read_row: impl Fn(u32, &mut [f32]) + Sync,
    ) -> Self {
        let (centroids, clusters) = (index.centroids.clone(), index.clusters.clone());
        let clusters = Clusters::new(space, bits, centroids, clusters, Self::default());
        let clusters = Arc::new(clusters);
        let calibration_queries =
            SplitMix64::new(seed).stratified_sample(CALIBRATION_QUERIES, index.rows.len());
        let query = |query_row| {
            let mut vector = vec![0.0; space.dims()];
            read_row(query_row, &mut vector);
            let vector = Clusters::query([&*clusters].into_iter(), &vector);
            (query_row, CodeQuery::new(space, &vector))
        };
        let rows: Vec<u8> = index
            .rows
            .iter()
            .flat_map(|row| row.to_le_bytes())
            .collect();
        let bytes = |cluster: usize| {
            let slots = clusters.slots(cluster);
            ClusterBytes {
                rows: &rows[4 * slots.start..4 * slots.end],
                scan: &index.scan[clusters.scan_range(cluster)],
                codes: &index.codes[clusters.codes_range(cluster)],
            }
        };
        let mut slots = Slots::new(
            index
                .rows
                .iter()
                .max()
                .map_or(0, |max_row| *max_row as usize + 1),
        );
        slots.fill(0, &rows);
        let neighbour_ranks = executor.run(calibration_queries.len(), |range| {
            let calibration_queries = calibration_queries[range]
                .iter()
                .map(|query_row| query(*query_row));
            Self::neighbour_ranks(&clusters, &slots, bytes, calibration_queries)
        });
        Self::from_ranks(&neighbour_ranks)
    }

    /// Finds the neighbours of each calibration query by probing all clusters.
    fn neighbour_ranks<'a>(
        clusters: &Arc<Clusters>,
        slots: &Slots,
        bytes: impl Fn(usize) -> ClusterBytes<'a>,
        calibration_queries: impl Iterator<Item = (u32, CodeQuery)>,
    ) -> NeighbourRanks {
        let mut neighbour_ranks = NeighbourRanks::default();
        let mut cluster_ranks = vec![0; clusters.len()];
        for (query_row, query) in calibration_queries {
            let query = Arc::new(query);
            let probes =
                Ranking::new(clusters).nearest_remaining(&query, clusters, 0, clusters.len());
            let target = SearchTarget {
                clusters: Arc::clone(clusters),
                query,
                matching: clusters.rows(),
                missed: DEFAULT_MISS_RATE,
            };
            let mut search = Search::new(vec![target], NEIGHBOUR_COUNTS[1] + 1);
            for (probe, rank) in probes.iter().zip(1..) {
                cluster_ranks[probe.cluster as usize] = rank;
            }
            let with_bytes = |probe: ClusterProbe| (probe, bytes(probe.cluster as usize));
            search.scan_clusters(&Vec::from_iter(probes.into_iter().map(with_bytes)), None);
            let mut candidates = search.finish();
            candidates.retain(|candidate| candidate.row != query_row);
            for (ranks, neighbours) in neighbour_ranks.iter_mut().zip(NEIGHBOUR_COUNTS) {
                let nearest = candidates.iter().take(neighbours);
                let row_slots = nearest.filter_map(|candidate| slots.place(candidate.row));
                ranks.extend(
                    row_slots.map(|row_slot| cluster_ranks[clusters.cluster_of(row_slot.slot)]),
                );
            }
        }
        neighbour_ranks
    }

    fn from_ranks(batches: &[NeighbourRanks]) -> Self {
        let mut reach = Self::default();
        for (count_index, probe_counts) in reach.clusters.iter_mut().enumerate() {
            let ranks = batches.iter().flat_map(|batch| &batch[count_index]);
            let mut ranks: Vec<u32> = ranks.copied().collect();
            for (halving, probe_count) in probe_counts.iter_mut().enumerate() {
                let n_missed = ranks.len() >> (halving + 1);
                *probe_count = rank_beyond(&mut ranks, n_missed);
            }
        }
        reach
    }
}

/// The cluster rank beyond which `n_missed` of the observed neighbours lie.
fn rank_beyond(ranks: &mut [u32], n_missed: usize) -> u32 {
    let Some(position) = ranks.len().checked_sub(n_missed.max(1)) else {
        return 1;
    };
    *ranks.select_nth_unstable(position).1
}
