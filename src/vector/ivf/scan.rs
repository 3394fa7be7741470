//! The scan of clusters: 1-bit codes select rows, and row codes refine their distances.
//!
//! Selected rows wait in a queue while their codes are prefetched. They are refined in batches, all estimates first and all
//! comparisons after them, so that no mispredicted branch waits for a product.

use super::choose::ClusterProbe;
use super::clusters::{ClusterBytes, Clusters};
use super::shortlist::Shortlist;
use crate::kernel::{ones, prefetch};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, Estimate, scan_bytes};

/// Rows refined per batch.
const BATCH_ROWS: usize = 16;
/// Sampling interval for rows that the filter rejects. Their count among the nearest determines how far to search.
const REJECTED_SAMPLE_INTERVAL: usize = 8;

/// The results of all scans of a search.
#[derive(Debug)]
pub(super) struct Results {
    pub(super) shortlist: Shortlist,
    /// Rows that scan codes selected and the filter rejected.
    n_rejected: usize,
    /// A sample of rejected rows: the distance and sampling weight of each.
    rejected_sample: Vec<(f32, u32)>,
}

impl Results {
    pub(super) fn new(k: usize) -> Self {
        Self {
            shortlist: Shortlist::new(k),
            n_rejected: 0,
            rejected_sample: Vec::new(),
        }
    }

    /// Estimates how many rejected rows are nearer than the k-th nearest match.
    pub(super) fn nearer_rejected(&self) -> usize {
        let threshold = self.shortlist.threshold();
        let nearer_samples = self
            .rejected_sample
            .iter()
            .filter(|(distance, _)| *distance < threshold);
        nearer_samples.map(|(_, rows)| *rows as usize).sum()
    }
}

/// A row queued for refinement.
#[derive(Clone, Copy)]
struct QueuedRow<'a> {
    row: &'a [u8; 4],
    code: &'a [u8],
    centroid_distance: f32,
    far_depth: u32,
    /// Sampling weight of a rejected row; 0 for a match.
    sample_weight: u32,
}

/// A scan over clusters of one index.
pub(super) struct Scan<'a> {
    query: &'a CodeQuery,
    index: u32,
    row_bytes: usize,
    results: &'a mut Results,
    queue: Vec<QueuedRow<'a>>,
    /// Written by the kernel and never read, since row codes give better estimates.
    estimates: [f32; BLOCK_ROWS],
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        query: &'a CodeQuery,
        index: u32,
        row_bytes: usize,
        results: &'a mut Results,
    ) -> Self {
        Self {
            query,
            index,
            row_bytes,
            results,
            queue: Vec::with_capacity(2 * BLOCK_ROWS),
            estimates: [0.0; BLOCK_ROWS],
        }
    }

    pub(super) fn threshold(&self) -> f32 {
        self.results.shortlist.threshold()
    }

    /// Scans a cluster of `n_rows` rows for the `matching` ones, or for all if `None`. Prefetches the start of `next_scan_codes`.
    #[inline]
    pub(super) fn scan_cluster(
        &mut self,
        probe: &ClusterProbe,
        clusters: &Clusters,
        bytes: &ClusterBytes<'a>,
        next_scan_codes: Option<&[u8]>,
        matching: Option<&dyn Fn(u32) -> bool>,
    ) {
        let n_rows = clusters.slots(probe.cluster as usize).len();
        let block_bytes = scan_bytes(BLOCK_ROWS, self.query.placed().len());
        let blocks = bytes.scan.chunks_exact(block_bytes);
        let mut next_blocks = blocks.clone().skip(1).chain(next_scan_codes);
        for (block, first_slot) in blocks.zip((0..n_rows).step_by(BLOCK_ROWS)) {
            let survivors = self.query.scan(
                block,
                next_blocks.next().unwrap_or(block),
                probe.centroid_distance,
                self.threshold(),
                &mut self.estimates,
            );
            let matches = match matching {
                None => survivors,
                Some(test) => ones(survivors).fold(0, |matches, bit| {
                    let row = bytes.rows.as_chunks().0.get(first_slot + bit);
                    matches
                        | u64::from(row.is_some_and(|row| test(u32::from_le_bytes(*row)))) << bit
                }),
            };
            let n_queued = self.queue.len();
            for bit in ones(matches) {
                self.enqueue(probe, bytes, first_slot + bit, 0);
            }
            for bit in ones(survivors & !matches) {
                self.results.n_rejected += 1;
                if self
                    .results
                    .n_rejected
                    .is_multiple_of(REJECTED_SAMPLE_INTERVAL)
                {
                    self.enqueue(
                        probe,
                        bytes,
                        first_slot + bit,
                        REJECTED_SAMPLE_INTERVAL as u32,
                    );
                }
            }
            self.advance(n_queued);
        }
    }

    /// Refines the rows that are still queued.
    pub(super) fn finish(mut self) {
        self.refine(self.queue.len());
    }

    #[inline(always)]
    fn enqueue(
        &mut self,
        probe: &ClusterProbe,
        bytes: &ClusterBytes<'a>,
        slot: usize,
        sample_weight: u32,
    ) {
        let code = bytes
            .codes
            .get(slot * self.row_bytes..(slot + 1) * self.row_bytes);
        if let (Some(row), Some(code)) = (bytes.rows.as_chunks().0.get(slot), code) {
            prefetch(code);
            prefetch(row);
            self.queue.push(QueuedRow {
                row,
                code,
                centroid_distance: probe.centroid_distance,
                far_depth: probe.far_depth(),
                sample_weight,
            });
        }
    }

    /// Refines the first `n_ready` rows once they fill half a batch, and all rows as long as there is no threshold.
    #[inline]
    fn advance(&mut self, n_ready: usize) {
        if !self.results.shortlist.is_full() {
            self.refine(self.queue.len());
        } else if 2 * n_ready >= BATCH_ROWS {
            self.refine(n_ready);
        }
    }

    fn refine(&mut self, count: usize) {
        let Results {
            shortlist,
            rejected_sample,
            ..
        } = &mut *self.results;
        let deviations = self.query.deviations();
        let mut competitive_rows = [(Estimate::default(), 0); BATCH_ROWS];
        for batch in self.queue[..count].chunks(BATCH_ROWS) {
            let (threshold, mut n_competitive) = (shortlist.threshold(), 0);
            let mut estimates = [Estimate::default(); BATCH_ROWS];
            for (queued_row, estimate) in batch.iter().zip(&mut estimates) {
                *estimate = self
                    .query
                    .estimate(queued_row.code, queued_row.centroid_distance);
            }
            for (position, estimate) in estimates[..batch.len()].iter().enumerate() {
                competitive_rows[n_competitive % BATCH_ROWS] = (*estimate, position);
                n_competitive += usize::from(estimate.least(deviations) <= threshold);
            }
            for (estimate, position) in &competitive_rows[..n_competitive] {
                match batch[*position].sample_weight {
                    0 => shortlist.push(
                        *estimate,
                        deviations,
                        (self.index, u32::from_le_bytes(*batch[*position].row)),
                        batch[*position].far_depth,
                    ),
                    rows => rejected_sample.push((estimate.distance, rows)),
                }
            }
        }
        self.queue.drain(..count);
    }
}
