//! The first half of a round: ranks all centroids for each row, and writes records for the partitions of those that it chooses.
//!
//! A record begins with the `u32` number of its leaf within the partition. In training, a 4-bit code of the row around the leaf's
//! centroid follows; in the last round, an [entry](super::entries).

use std::sync::Arc;

use super::assign::{Assignment, candidate_stage};
use super::bias::spreads;
use super::calibration::Calibration;
use super::clustering::SPREAD_BIAS;
use super::entries::{PRIMARY_COST, put_record};
use super::plan::{Round, TreePlan};
use crate::leaves::bytes::put_words;
use crate::leaves::centroids::Centroids;
use crate::leaves::ranking::{Groups, Probe, Ranking, Stage};
use crate::leaves::tree::Group;
use crate::rabitq::{BLOCK_ROWS, CodeQuery, RowCodeBits, ScanEncoder, decode_point, snap};

/// Rows that are processed together. Few at first, when every row is still a neighbour of every pilot.
const MIN_BATCH_ROWS: usize = 128;
const MAX_BATCH_ROWS: usize = 1_024;
/// In training, the groups that are scanned for a row, in square roots of their number, and the leaves that are then scored.
const TRAINING_GROUPS_PER_ROOT: usize = 2;
const TRAINING_SCORED_LEAVES: usize = 12;

/// A pass over some of the rows.
#[derive(Debug)]
pub struct Assigner {
    plan: Arc<TreePlan>,
    round: Round,
    centroids: RowCentroids,
    /// The first leaf of each partition.
    starts: Vec<u32>,
    records: Vec<Vec<u8>>,
    calibration: Calibration,
    n_pushed: usize,
}

/// All centroids, with the biases by which rows rank them.
#[derive(Debug, Default)]
struct RowCentroids {
    groups: Vec<Centroids>,
    mean_codes: Vec<u8>,
    group_biases: Vec<f32>,
    /// The decoded mean of each group.
    means: Vec<Vec<f32>>,
}

impl Assigner {
    /// Starts a round with all centroids. The partitions begin at the ascending leaves `starts`; leaves before the first get no
    /// records. In the last round, the last partition is the leaf of the outliers, which follows the groups.
    pub fn new<'a>(
        plan: Arc<TreePlan>,
        round: Round,
        groups: impl Iterator<Item = &'a Group>,
        starts: Vec<u32>,
    ) -> Self {
        let mut centroids = RowCentroids::default();
        groups.for_each(|group| centroids.add(&plan, &group.centroids));
        Self {
            calibration: Calibration::new(&plan),
            plan,
            round,
            centroids,
            records: vec![Vec::new(); starts.len()],
            starts,
            n_pushed: 0,
        }
    }

    /// Takes rows: their distinct numbers, which searches return, and their finite `vectors`, `[rows, dims]`.
    ///
    /// # Panics
    /// If the lengths do not agree.
    pub fn push(&mut self, mut rows: &[u32], mut vectors: &[f32]) {
        let dims = self.plan.space.dims();
        assert_eq!(vectors.len(), rows.len() * dims, "a vector for each row");
        if self.round != Round::Fill {
            for (row, vector) in rows.iter().zip(vectors.chunks_exact(dims)) {
                if self.plan.takes(self.round, *row) {
                    self.train(self.plan.space.place_all(vector));
                }
            }
            return;
        }
        while !rows.is_empty() {
            let n_rows = self
                .n_pushed
                .clamp(MIN_BATCH_ROWS, MAX_BATCH_ROWS)
                .min(rows.len());
            let placed = self.plan.space.place_all(&vectors[..n_rows * dims]);
            let points = rows
                .iter()
                .zip(placed.chunks_exact(self.plan.space.padded_dims()));
            let mut scratch = Vec::new();
            let assignments: Vec<Assignment> = points
                .map(|(row, point)| self.fill(*row, point, &mut scratch))
                .collect();
            self.calibration
                .add_rows(&self.plan, &rows[..n_rows], &placed, &assignments);
            (rows, vectors) = (&rows[n_rows..], &vectors[n_rows * dims..]);
            self.n_pushed += n_rows;
        }
    }

    /// The size of the records that are not yet taken.
    pub fn record_bytes(&self) -> usize {
        self.records.iter().map(Vec::len).sum()
    }

    /// Takes the records for each partition.
    pub fn take_records(&mut self) -> Vec<Vec<u8>> {
        self.records.iter_mut().map(std::mem::take).collect()
    }

    /// The share of these rows in the calibration; `None` if there is none.
    pub fn finish(self) -> Option<Vec<u8>> {
        (self.round == Round::Fill && !self.plan.has_base()).then(|| self.calibration.to_bytes())
    }

    /// The records of a leaf's partition, with the leaf's number appended.
    fn begin_record(&mut self, leaf: u32) -> Option<&mut Vec<u8>> {
        let partition = self
            .starts
            .partition_point(|start| *start <= leaf)
            .checked_sub(1)?;
        put_words(
            &mut self.records[partition],
            [leaf - self.starts[partition]],
        );
        Some(&mut self.records[partition])
    }

    fn train(&mut self, mut placed: Vec<f32>) {
        if self.plan.is_outlier(&placed) {
            return;
        }
        let stage = Stage {
            n_groups: TRAINING_GROUPS_PER_ROOT * self.centroids.groups.len().isqrt(),
            n_scored: TRAINING_SCORED_LEAVES,
            n_ranked: 1,
        };
        let leaf = self.centroids.rank(&placed, stage)[0].leaf;
        let mut centroid = vec![0.0; placed.len()];
        self.centroids.decode(leaf, &mut centroid);
        if let Some(records) = self.begin_record(leaf) {
            snap(&centroid, &mut placed, RowCodeBits::Four, records);
        }
    }

    /// Writes the entries of a row. `points` is scratch space.
    fn fill(&mut self, row: u32, placed: &[f32], points: &mut Vec<f32>) -> Assignment {
        let (dims, centroids) = (placed.len(), &self.centroids);
        let (assignment, leaves) = if self.plan.is_outlier(placed) {
            let leaf = centroids.n_leaves() as u32;
            points.clear();
            points.resize(dims, 0.0);
            (Assignment::without_spills(leaf), vec![leaf])
        } else {
            let probes = centroids.rank(placed, candidate_stage(centroids.groups.len()));
            points.resize(probes.len() * dims, 0.0);
            for (probe, point) in probes.iter().zip(points.chunks_exact_mut(dims)) {
                centroids.decode(probe.leaf, point);
            }
            let candidate = |position: usize| {
                let bias = *centroids.centroid(probes[position].leaf as usize).1;
                (&points[position * dims..][..dims], bias)
            };
            (
                Assignment::among(&probes, candidate),
                probes.iter().map(|probe| probe.leaf).collect(),
            )
        };
        // Without a base, the pilots have yet to choose the spills.
        let max_cost = if self.plan.has_base() {
            self.plan.tuning.max_spill_cost
        } else {
            u16::MAX
        };
        let spills = assignment.spills().filter(|spill| spill.cost < max_cost);
        let spills = spills.map(|spill| (spill.leaf, spill.cost + 1));
        let (mut encoder, offset) = (
            ScanEncoder::new(placed),
            self.plan.space.distance_offset(placed),
        );
        for (leaf, cost) in [(assignment.primary(), PRIMARY_COST)]
            .into_iter()
            .chain(spills)
        {
            let position = leaves
                .iter()
                .position(|candidate| *candidate == leaf)
                .unwrap_or(0);
            if let Some(records) = self.begin_record(leaf) {
                put_record(records, row, cost);
                encoder.append(&points[position * dims..][..dims], placed, offset, records);
            }
        }
        assignment
    }
}

impl RowCentroids {
    fn add(&mut self, plan: &TreePlan, stored: &Centroids) {
        let spreads = spreads(&plan.space, plan.query_norm, stored).into_iter();
        let biases = spreads.map(|spread| SPREAD_BIAS * spread).collect();
        let group = stored.with_biases(biases);
        self.mean_codes.extend(&group.mean_codes);
        self.group_biases.extend(&group.group_biases);
        self.means.push(group.group_mean(0));
        self.groups.push(group);
    }

    fn rank(&self, placed: &[f32], stage: Stage) -> Vec<Probe> {
        let (query, mut probes) = (CodeQuery::placed_at(placed.to_vec()), Vec::new());
        Ranking::new(&self.mean_codes, &self.group_biases, &query).advance(
            self,
            &query,
            stage,
            &mut probes,
        );
        probes
    }

    fn decode(&self, leaf: u32, point: &mut [f32]) {
        let leaf = leaf as usize;
        decode_point(&self.means[leaf / BLOCK_ROWS], self.centroid(leaf).0, point);
    }
}

impl Groups for RowCentroids {
    fn n_leaves(&self) -> usize {
        self.groups.len() * BLOCK_ROWS
    }

    #[inline]
    fn scan_block(&self, group: usize) -> &[u8] {
        &self.groups[group].scan
    }

    #[inline]
    fn centroid(&self, leaf: usize) -> (&[u8], &f32) {
        self.groups[leaf / BLOCK_ROWS].centroid(leaf % BLOCK_ROWS)
    }
}
