//! The first half of a round: ranks the centroids for each row, and writes records for the partitions of those that it chooses.
//!
//! A record begins with the `u32` number of its leaf within the partition. In training, a 4-bit code of the row around the leaf's
//! centroid follows; in the last round, an [entry](super::entries).
//!
//! The nearest centroids of a row may lie in any partition. If they do not all fit in memory, rows wait in a batch while one slice of the
//! centroids after another passes by.

use std::sync::Arc;

use super::assign::{Assignment, CANDIDATE_LEAVES, candidate_stage};
use super::calibration::Calibration;
use super::entries::{PRIMARY_COST, put_record};
use super::plan::{Round, TreePlan};
use super::row_centroids::{Candidate, RowCentroids};
use crate::leaves::bytes::put_words;
use crate::leaves::ranking::{Probe, Stage};
use crate::rabitq::{RowCodeBits, ScanEncoder, snap};

/// Rows that are compared with the calibration queries together. Few at first, when every row is still a neighbour of every query.
const COMPARED_ROWS_MIN: usize = 128;
const COMPARED_ROWS_MAX: usize = 1_024;
/// In training, the groups that are scanned for a row, in square roots of their number, and the leaves that are then scored.
const TRAINING_GROUPS_PER_ROOT: usize = 2;
const TRAINING_SCORED_LEAVES: usize = 12;

/// A pass over some of the rows.
#[derive(Debug)]
pub struct Assigner {
    plan: Arc<TreePlan>,
    round: Round,
    batch: Batch,
    /// The first leaf of each partition.
    starts: Vec<u32>,
    records: Vec<Vec<u8>>,
    calibration: Calibration,
    n_filled: usize,
}

/// The rows that have no records yet.
#[derive(Debug, Default)]
struct Batch {
    rows: Vec<u32>,
    /// `[rows, padded_dims]`
    placed: Vec<f32>,
    /// The best leaves of each row in the slices so far.
    candidates: Vec<Vec<Candidate<'static>>>,
}

impl Assigner {
    /// Starts a round. The partitions begin at the ascending leaves `starts`; leaves before the first get no records. In the last
    /// round, the last partition is the leaf of the outliers, which follows the groups.
    pub fn new(plan: Arc<TreePlan>, round: Round, starts: Vec<u32>) -> Self {
        Self {
            calibration: Calibration::new(&plan),
            plan,
            round,
            batch: Batch::default(),
            records: vec![Vec::new(); starts.len()],
            starts,
            n_filled: 0,
        }
    }

    /// Adds rows to the batch: their distinct numbers, which searches return, and their finite `vectors`, `[rows, dims]`.
    ///
    /// # Panics
    /// If the lengths do not agree.
    pub fn push(&mut self, rows: &[u32], vectors: &[f32]) {
        let space = &self.plan.space;
        assert_eq!(
            vectors.len(),
            rows.len() * space.dims(),
            "a vector for each row"
        );
        let batch = &mut self.batch;
        for (row, vector) in rows.iter().zip(vectors.chunks_exact(space.dims())) {
            if self.plan.takes(self.round, *row) {
                let start = batch.placed.len();
                batch.placed.resize(start + space.padded_dims(), 0.0);
                space.place(vector, &mut batch.placed[start..]);
                batch.rows.push(*row);
                batch.candidates.push(Vec::new());
            }
        }
    }

    /// The most memory that the batch takes while slices pass by.
    pub fn batch_bytes(&self) -> usize {
        let n_candidates = match self.round {
            Round::Fill => CANDIDATE_LEAVES,
            _ => 1,
        };
        let candidate_bytes = n_candidates * Candidate::max_bytes(self.plan.space.padded_dims());
        size_of::<f32>() * self.batch.placed.capacity() + self.batch.rows.len() * candidate_bytes
    }

    /// Ranks a slice of the centroids for the batch. The last slice goes to [`Self::write_batch`] instead.
    pub fn compare_batch(&mut self, slice: &RowCentroids) {
        let stage = self.stage(slice);
        let points = self
            .batch
            .placed
            .chunks_exact(self.plan.space.padded_dims());
        for (placed, kept_candidates) in points.zip(&mut self.batch.candidates) {
            let mut candidates = std::mem::take(kept_candidates);
            slice.add_candidates(placed, stage, &mut candidates);
            kept_candidates.reserve_exact(candidates.len());
            kept_candidates.extend(candidates.into_iter().map(Candidate::into_owned));
        }
    }

    /// Ranks the last slice of the centroids for the batch, and writes the records of its rows.
    pub fn write_batch(&mut self, last_slice: &RowCentroids) {
        let batch = std::mem::take(&mut self.batch);
        let stage = self.stage(last_slice);
        let dims = self.plan.space.padded_dims();
        let mut centroids = vec![0.0; stage.n_ranked * dims];
        let mut mean = vec![0.0; dims];
        let mut assignments = Vec::new();
        let rows = batch.rows.iter().zip(batch.placed.chunks_exact(dims));
        for ((row, placed), mut candidates) in rows.zip(batch.candidates) {
            if self.plan.is_outlier(placed) {
                candidates.clear();
            } else {
                last_slice.add_candidates(placed, stage, &mut candidates);
            }
            for (candidate, centroid) in candidates.iter().zip(centroids.chunks_exact_mut(dims)) {
                candidate.decode(&mut mean, centroid);
            }
            match (self.round, candidates.first()) {
                (Round::Fill, Some(_)) => {
                    assignments.push(self.fill(*row, placed, &candidates, &centroids));
                }
                (Round::Fill, None) => {
                    assignments.push(self.fill_outlier(*row, placed, last_slice))
                }
                (_, Some(nearest)) => self.train(placed, nearest.probe.leaf, &centroids),
                (_, None) => {}
            }
        }
        self.calibrate(&batch.rows, &batch.placed, &assignments);
    }

    /// The number of partitions that get records.
    pub fn n_partitions(&self) -> usize {
        self.starts.len()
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

    fn stage(&self, slice: &RowCentroids) -> Stage {
        match self.round {
            Round::Fill => candidate_stage(slice.n_groups()),
            _ => Stage {
                n_groups: TRAINING_GROUPS_PER_ROOT * slice.n_groups().isqrt(),
                n_scored: TRAINING_SCORED_LEAVES,
                n_ranked: 1,
            },
        }
    }

    fn train(&mut self, placed: &[f32], leaf: u32, centroid: &[f32]) {
        if let Some(records) = self.begin_record(leaf) {
            snap(centroid, &mut placed.to_vec(), RowCodeBits::Four, records);
        }
    }

    /// Writes the entries of a row, given its candidates and their decoded centroids.
    fn fill(
        &mut self,
        row: u32,
        placed: &[f32],
        candidates: &[Candidate<'_>],
        centroids: &[f32],
    ) -> Assignment {
        let centroid = |position: usize| &centroids[position * placed.len()..][..placed.len()];
        let probes: Vec<Probe> = candidates.iter().map(|candidate| candidate.probe).collect();
        let assignment = Assignment::among(&probes, |position| {
            (centroid(position), candidates[position].bias)
        });
        // Without a base, the calibration queries have yet to choose the spills.
        let max_cost = if self.plan.has_base() {
            self.plan.tuning.max_spill_cost
        } else {
            u16::MAX
        };
        let spills = assignment.spills().filter(|spill| spill.cost < max_cost);
        let spills = spills.map(|spill| (spill.leaf, spill.cost + 1));
        let leaves = [(assignment.primary, PRIMARY_COST)]
            .into_iter()
            .chain(spills);
        let entries = leaves.map(|(leaf, cost)| {
            let position = probes.iter().position(|probe| probe.leaf == leaf);
            (leaf, cost, centroid(position.unwrap_or(0)))
        });
        self.write_entries(row, placed, entries);
        assignment
    }

    /// Writes the entry of a row that has no near centroid.
    fn fill_outlier(&mut self, row: u32, placed: &[f32], last_slice: &RowCentroids) -> Assignment {
        let leaf = last_slice.end_leaf();
        let zero = vec![0.0; placed.len()];
        self.write_entries(row, placed, [(leaf, PRIMARY_COST, &zero[..])]);
        Assignment::without_spills(leaf)
    }

    /// Writes an entry for each leaf, which comes with its cost and its centroid.
    fn write_entries<'a>(
        &mut self,
        row: u32,
        placed: &'a [f32],
        leaves: impl IntoIterator<Item = (u32, u16, &'a [f32])>,
    ) {
        let mut encoder = ScanEncoder::new(placed);
        let offset = self.plan.space.distance_offset(placed);
        for (leaf, cost, centroid) in leaves {
            if let Some(records) = self.begin_record(leaf) {
                put_record(records, row, cost);
                encoder.append(centroid, placed, offset, records);
            }
        }
    }

    /// Shows the calibration queries the rows of a batch that have an assignment: all in the last round, and none before.
    fn calibrate(&mut self, rows: &[u32], placed: &[f32], assignments: &[Assignment]) {
        let dims = self.plan.space.padded_dims();
        let mut start = 0;
        while start < assignments.len() {
            let n_rows = self.n_filled.clamp(COMPARED_ROWS_MIN, COMPARED_ROWS_MAX);
            let end = assignments.len().min(start + n_rows);
            self.calibration.add_rows(
                &self.plan,
                &rows[start..end],
                &placed[start * dims..end * dims],
                &assignments[start..end],
            );
            self.n_filled += end - start;
            start = end;
        }
    }
}
