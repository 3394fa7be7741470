//! Calibration of the number of clusters to probe.
//!
//! Sampled rows serve as *pilot* queries against the whole index. The ranks of the clusters that hold their nearest neighbours
//! determine how many a search must probe: a handful for clumped data, most for noise.

use std::sync::Arc;

use super::build::RangeExecutor;
use super::choose::Ranking;
use super::clusters::{Clusters, Slots};
use super::index::Index;
use super::scan::ClusterBytes;
use super::search::{DEFAULT_MISS_RATE, Search, SearchTarget};
use crate::clustering::rng::SplitMix64;
use crate::rabitq::{CodeQuery, RowCodeBits, Space};

/// Number of pilot queries.
const PILOTS: usize = 256;
/// Calibrated neighbour counts; other counts follow a power law.
const NEIGHBOURS: [usize; 2] = [10, 100];
/// Number of calibrated miss rates: 1/2, 1/4 and so on.
const HALVINGS: usize = 8;

/// For each of [`NEIGHBOURS`]: the rank of the cluster that each neighbour was found in.
type Sightings = [Vec<u32>; 2];

/// Probe counts by neighbour count and miss rate.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Reach {
    /// Probe counts for 10 and 100 neighbours, at miss rates of 1/2, 1/4 and so on.
    pub clusters: [[u32; HALVINGS]; 2],
}

impl Reach {
    /// Calibrates a complete index; `read` writes the `dims` components of a row.
    ///
    /// Costs at most 256 scans of the index, and 8 bytes per row.
    pub fn measure(
        space: &Space,
        bits: RowCodeBits,
        index: &Index,
        seed: u64,
        parts: &impl RangeExecutor,
        read: impl Fn(u32, &mut [f32]) + Sync,
    ) -> Self {
        let (centroids, clusters) = (index.centroids.clone(), index.clusters.clone());
        let clusters = Clusters::new(space, bits, centroids, clusters, Self::default());
        let clusters = Arc::new(clusters);
        let pilots = SplitMix64::new(seed).stratified_sample(PILOTS, index.rows.len());
        let query = |pilot| {
            let mut vector = vec![0.0; space.dims()];
            read(pilot, &mut vector);
            let vector = Clusters::query([&*clusters].into_iter(), &vector);
            (pilot, CodeQuery::new(space, &vector))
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
        let mut slots = Slots::new(index.rows.iter().max().map_or(0, |last| *last as usize + 1));
        slots.fill(0, &rows);
        let sightings = parts.run(pilots.len(), |part| {
            let pilots = pilots[part].iter().map(|pilot| query(*pilot));
            Self::sightings(&clusters, &slots, bytes, pilots)
        });
        Self::of(&sightings)
    }

    /// Finds the neighbours of each pilot by probing all clusters.
    fn sightings<'a>(
        clusters: &Arc<Clusters>,
        slots: &Slots,
        bytes: impl Fn(usize) -> ClusterBytes<'a>,
        pilots: impl Iterator<Item = (u32, CodeQuery)>,
    ) -> Sightings {
        let mut sightings = Sightings::default();
        let mut cluster_ranks = vec![0; clusters.len()];
        for (pilot, query) in pilots {
            let query = Arc::new(query);
            let near = Ranking::new(clusters).next(&query, clusters, 0, clusters.len());
            let searched = SearchTarget {
                clusters: Arc::clone(clusters),
                query,
                matching: clusters.rows(),
                missed: DEFAULT_MISS_RATE,
            };
            let mut search = Search::new(vec![searched], NEIGHBOURS[1] + 1);
            for (near, rank) in near.iter().zip(1..) {
                cluster_ranks[near.cluster as usize] = rank;
            }
            search.scan_clusters(&near, &bytes, None);
            let mut candidates = search.finish();
            candidates.retain(|candidate| candidate.row != pilot);
            for (ranks, neighbours) in sightings.iter_mut().zip(NEIGHBOURS) {
                let nearest = candidates.iter().take(neighbours);
                let places = nearest.filter_map(|candidate| slots.place(candidate.row));
                ranks.extend(places.map(|place| cluster_ranks[clusters.cluster_of(place.slot)]));
            }
        }
        sightings
    }

    fn of(parts: &[Sightings]) -> Self {
        let mut reach = Self::default();
        for (place, probe_counts) in reach.clusters.iter_mut().enumerate() {
            let ranks = parts.iter().flat_map(|part| &part[place]);
            let mut ranks: Vec<u32> = ranks.copied().collect();
            for (halving, probe_count) in probe_counts.iter_mut().enumerate() {
                let missed = ranks.len() >> (halving + 1);
                *probe_count = rank_beyond(&mut ranks, missed);
            }
        }
        reach
    }

    /// The number of clusters to probe for `neighbours` rows at a miss rate of `missed`.
    pub(super) fn clusters(&self, neighbours: f64, missed: f64) -> usize {
        let logarithms = self
            .clusters
            .map(|clusters| interpolate_miss_rate(clusters.map(|n| f64::from(n).ln()), missed));
        interpolate_neighbours(logarithms, neighbours).exp().ceil() as usize
    }
}

/// Interpolates between the values for the calibrated miss rates.
fn interpolate_miss_rate(values: [f64; HALVINGS], missed: f64) -> f64 {
    let halvings = -missed.log2() - 1.0;
    let at = (halvings.max(0.0) as usize).min(HALVINGS - 2);
    values[at] + (halvings - at as f64) * (values[at + 1] - values[at])
}

/// Interpolates between the values for [`NEIGHBOURS`].
fn interpolate_neighbours([few, many]: [f64; 2], neighbours: f64) -> f64 {
    let [low, high] = NEIGHBOURS.map(|neighbours| (neighbours as f64).ln());
    few + (neighbours.ln() - low) / (high - low) * (many - few)
}

/// The cluster rank beyond which `missed` of the observed neighbours lie.
fn rank_beyond(ranks: &mut [u32], missed: usize) -> u32 {
    let Some(last) = ranks.len().checked_sub(missed.max(1)) else {
        return 1;
    };
    *ranks.select_nth_unstable(last).1
}
