//! Calibration of the number of clusters to probe.
//!
//! Sampled rows serve as *pilot* queries against the whole index. The ranks of the clusters that hold their nearest neighbours
//! determine how many a search must probe: a handful for clumped data, most for noise.

use std::sync::Arc;

use super::build::RangeExecutor;
use super::choose::{Limits, Ranking};
use super::clusters::{Clusters, Slots};
use super::index::Index;
use super::scan::{ClusterBytes, ScanFilter};
use super::search::{Candidate, DEFAULT_MISS_RATE, Search, SearchTarget};
use super::stop::StopRule;
use crate::clustering::rng::SplitMix64;
use crate::rabitq::{CodeQuery, RowCodeBits, Space};

/// Number of pilot queries.
const PILOTS: usize = 256;
/// Calibrated neighbour counts; other counts follow a power law.
const NEIGHBOURS: [usize; 2] = [10, 100];
/// Number of calibrated miss rates: 1/2, 1/4 and so on.
const HALVINGS: usize = 8;
/// Position of the default miss rate, 1/64.
const DEFAULT_HALVING: usize = 5;

/// For each of [`NEIGHBOURS`]: the rank and the margin of the cluster that each neighbour was found in.
type Sightings = [Vec<(u32, f32)>; 2];

/// The weight of a cluster's rank in a [`StopRule`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Taper {
    /// For filtered searches, which the pilots do not represent and which may need any number of clusters.
    Flat,
    /// For all rows. A steeper taper saves little more, at the cost of the hardest queries.
    Gentle,
    /// For a partial index, where many queries lie far from all rows.
    Steep,
}

impl Taper {
    const ALL: [Self; 3] = [Self::Flat, Self::Gentle, Self::Steep];

    /// The weight; at 1, rank and margin count alike.
    fn weight(self) -> f32 {
        match self {
            Self::Flat => 0.0,
            Self::Gentle => 0.5,
            Self::Steep => 2.0,
        }
    }
}

/// Probe counts by neighbour count and miss rate.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Reach {
    /// Probe counts for 10 and 100 neighbours, at miss rates of 1/2, 1/4 and so on.
    pub clusters: [[u32; HALVINGS]; 2],
    /// The corresponding margins; not persisted.
    margins: Option<[Margins; 2]>,
}

/// The calibration of stop rules for one number of neighbours.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Margins {
    /// The taper at a weight of 1.
    unit: f32,
    /// For each [`Taper`]: the margins at miss rates of 1/2, 1/4 and so on.
    by_taper: [[f32; HALVINGS]; Taper::ALL.len()],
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
        Self::by_pilots(&clusters, bytes, clusters.len(), &pilots, parts, query)
    }

    /// A reach that probes every cluster.
    pub(super) fn all(clusters: usize) -> Self {
        // The cluster count fits in a u32.
        let clusters = [[clusters as u32; HALVINGS]; 2];
        Self {
            clusters,
            ..Self::default()
        }
    }

    /// Calibrates with the queries that `query` builds from `pilots`. Each probes the `few` nearest clusters, and more if that
    /// is inconclusive: most data needs few, and probing all would dominate the build time.
    pub(super) fn by_pilots<'a>(
        clusters: &Arc<Clusters>,
        bytes: impl Fn(usize) -> ClusterBytes<'a> + Sync,
        few: usize,
        pilots: &[u32],
        parts: &impl RangeExecutor,
        query: impl Fn(u32) -> (u32, CodeQuery) + Sync,
    ) -> Self {
        let mut most = few.min(clusters.len());
        loop {
            let seen = parts.run(pilots.len(), |part| {
                Self::sightings(
                    clusters,
                    &bytes,
                    most,
                    pilots[part].iter().map(|pilot| query(*pilot)),
                )
            });
            let reach = Self::of(&seen);
            if most == clusters.len() || reach.is_within(most) {
                return reach;
            }
            most = (4 * most).min(clusters.len());
        }
    }

    /// Finds the neighbours of each pilot by probing its `most` nearest clusters.
    fn sightings<'a>(
        clusters: &Arc<Clusters>,
        bytes: impl Fn(usize) -> ClusterBytes<'a>,
        most: usize,
        pilots: impl Iterator<Item = (u32, CodeQuery)>,
    ) -> Sightings {
        let rows = (0..clusters.len()).map(|cluster| bytes(cluster).rows);
        let numbers = rows.clone().flat_map(|rows| rows.as_chunks().0);
        let last = numbers.map(|row| u32::from_le_bytes(*row)).max();
        let mut slots = Slots::new(last.map_or(0, |last| last as usize + 1));
        for (cluster, rows) in rows.enumerate() {
            slots.fill(clusters.slots(cluster).start, rows);
        }
        let mut seen = [Vec::new(), Vec::new()];
        let mut looked_at = vec![(0, 0.0); clusters.len()];
        for (pilot, query) in pilots {
            let query = Arc::new(query);
            let near = Ranking::new(clusters).next(&query, clusters, 0, Limits::most(most));
            let searched = SearchTarget {
                clusters: Arc::clone(clusters),
                query,
                matching: clusters.rows(),
                missed: DEFAULT_MISS_RATE,
            };
            let mut search = Search::new(vec![searched], NEIGHBOURS[1] + 1);
            for (near, rank) in near.iter().zip(1..) {
                looked_at[near.cluster as usize] = (rank, near.distance);
            }
            search.scan_clusters(&near, &bytes, ScanFilter::All);
            let found = search.finish().into_iter();
            let found: Vec<Candidate> = found.filter(|found| found.row != pilot).collect();
            for (place, neighbours) in NEIGHBOURS.into_iter().enumerate() {
                let found = &found[..neighbours.min(found.len())];
                let farthest = found.last().map_or(0.0, |found| found.distance);
                for found in found {
                    let Some(at) = slots.place(found.row) else {
                        continue;
                    };
                    let (rank, distance) = looked_at[clusters.cluster_of(at.slot)];
                    seen[place].push((rank, clusters.margin_of(distance, farthest)));
                }
            }
        }
        seen
    }

    fn of(parts: &[Sightings]) -> Self {
        let (mut reach, mut margins) = (Self::default(), [Margins::default(); 2]);
        for (place, margins) in margins.iter_mut().enumerate() {
            let mut seen: Vec<_> = parts
                .iter()
                .flat_map(|part| &part[place])
                .copied()
                .collect();
            let log_ranks = upper_range(seen.iter().map(|(rank, _)| (*rank as f32).ln()));
            margins.unit = upper_range(seen.iter().map(|(_, margin)| *margin)) / log_ranks.max(1.0);
            for (halving, clusters) in reach.clusters[place].iter_mut().enumerate() {
                let missed = seen.len() >> (halving + 1);
                *clusters = rank_beyond(&mut seen, missed);
                for taper in Taper::ALL {
                    margins.by_taper[taper as usize][halving] =
                        margin_beyond(&seen, missed, *clusters, taper.weight() * margins.unit);
                }
            }
        }
        Self {
            margins: Some(margins),
            ..reach
        }
    }

    /// Whether probing `most` clusters was conclusive.
    fn is_within(&self, most: usize) -> bool {
        self.clusters
            .iter()
            .all(|clusters| 2 * clusters[DEFAULT_HALVING] as usize <= most)
    }

    /// The number of clusters to probe for `neighbours` rows at a miss rate of `missed`.
    pub(super) fn clusters(&self, neighbours: f64, missed: f64) -> usize {
        self.rank(neighbours, missed).ceil() as usize
    }

    fn rank(&self, neighbours: f64, missed: f64) -> f64 {
        let logarithms = self
            .clusters
            .map(|clusters| interpolate_miss_rate(clusters.map(|n| f64::from(n).ln()), missed));
        interpolate_neighbours(logarithms, neighbours).exp()
    }

    /// The stop rule for `neighbours` rows at a miss rate of `missed`. `None` if uncalibrated, as for more than 100 neighbours,
    /// which may lie in another clump.
    pub(super) fn stop_rule(
        &self,
        neighbours: f64,
        missed: f64,
        taper: Taper,
        spread_squared: f32,
    ) -> Option<StopRule> {
        let measured = self
            .margins
            .as_ref()
            .filter(|_| neighbours <= NEIGHBOURS[1] as f64)?
            .each_ref();
        let margins = measured.map(|margins| {
            interpolate_miss_rate(margins.by_taper[taper as usize].map(f64::from), missed)
        });
        let unit =
            interpolate_neighbours(measured.map(|margins| f64::from(margins.unit)), neighbours);
        let rule = StopRule {
            margin: interpolate_neighbours(margins, neighbours) as f32,
            rank: self.rank(neighbours, missed) as f32,
            taper: taper.weight() * unit.max(0.0) as f32,
            spread_squared,
        };
        (rule.margin + rule.taper + rule.rank)
            .is_finite()
            .then_some(rule)
    }
}

/// The range from the median to the 97th percentile.
fn upper_range(values: impl Iterator<Item = f32>) -> f32 {
    let mut values: Vec<f32> = values.collect();
    let n = values.len();
    largest(&mut values, 3 * n / 100) - largest(&mut values, n / 2)
}

/// The largest value after `skipped` others, or else the smallest; 0 without values.
fn largest(values: &mut [f32], skipped: usize) -> f32 {
    let last = values.len().checked_sub(1);
    last.map_or(0.0, |last| {
        *values
            .select_nth_unstable_by(skipped.min(last), |a, b| b.total_cmp(a))
            .1
    })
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
fn rank_beyond(seen: &mut [(u32, f32)], missed: usize) -> u32 {
    let Some(last) = seen.len().checked_sub(missed.max(1)) else {
        return 1;
    };
    seen.select_nth_unstable_by_key(last, |(rank, _)| *rank).1.0
}

/// The margin at which an in-memory search misses `missed` neighbours, given an average of `clusters` probes.
fn margin_beyond(seen: &[(u32, f32)], missed: usize, clusters: u32, taper: f32) -> f32 {
    let clusters = clusters as usize;
    let (least, most) = (fewest_in_memory(clusters), most_in_memory(clusters));
    let beyond = seen.iter().filter(|(rank, _)| *rank as usize > most);
    let missed = missed.saturating_sub(beyond.count());
    let between = seen
        .iter()
        .filter(|(rank, _)| (least + 1..=most).contains(&(*rank as usize)));
    let margins =
        between.map(|(rank, margin)| margin + taper * (*rank as f32 / clusters as f32).ln());
    largest(&mut margins.collect::<Vec<_>>(), missed)
}

/// Minimum probes of an in-memory search, if `clusters` suffice on average.
pub(super) fn fewest_in_memory(clusters: usize) -> usize {
    const LEAST: usize = 4;
    const MOST: usize = 16;
    clusters.div_ceil(4).clamp(LEAST, MOST)
}

/// Maximum probes of an in-memory search; the rare query between clumps needs many.
pub(super) fn most_in_memory(clusters: usize) -> usize {
    6 * clusters
}
