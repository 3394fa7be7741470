//! The scan of clusters: 1-bit codes select rows, and row codes refine their distances.
//!
//! Selected rows wait in a queue while their codes are prefetched. They are refined in batches, all estimates first and all
//! comparisons after them, so that no mispredicted branch waits for a product.

use super::choose::ClusterProbe;
use super::clusters::{ClusterBytes, Clusters};
use super::shortlist::Shortlist;
use crate::kernel::{distance_squared, ones, prefetch};
use crate::rabitq::{
    BLOCK_ROWS, CodeQuery, Correction, Estimate, ROUNDING, scan_bytes, scan_error,
};

/// Rows refined per batch.
const BATCH_ROWS: usize = 16;
/// Sampling interval for rows that the filter rejects. Their count among the nearest determines how far to search.
const REJECTED_SAMPLE_INTERVAL: usize = 8;
/// The share of the error bound that holds for candidates from scan codes alone, each of which is a request to a remote store. On text
/// embeddings it halves their number, and loses 0.5 to 1.3 % of the nearest rows at the default miss rate.
const UNREFINED_DEVIATIONS_SHARE: f32 = 0.78;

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
    /// Written by the kernel, and read only without row codes, which give better ones.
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
        let cluster = probe.cluster as usize;
        let (n_rows, query) = (clusters.slots(cluster).len(), self.query);
        let correction = query.correction(probe.centroid_distance, |other| {
            distance_squared(other.placed(), clusters.centroid(cluster))
        });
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
            if bytes.codes.is_empty() {
                self.push_unrefined((probe, correction), bytes, (block, first_slot), matches);
                continue;
            }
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

    /// Adds the `matches` of the block that was just scanned by the estimates of their scan codes.
    #[cold]
    fn push_unrefined(
        &mut self,
        (probe, correction): (&ClusterProbe, Option<Correction<'_>>),
        bytes: &ClusterBytes<'_>,
        (block, first_slot): (&[u8], usize),
        matches: u64,
    ) {
        let mut error_scale = self.query.error_scale(probe.centroid_distance);
        if let Some(correction) = correction.filter(|_| matches != 0) {
            correction.apply(block, &mut self.estimates);
            error_scale = correction.error_scale;
        }
        let deviations = UNREFINED_DEVIATIONS_SHARE * self.query.deviations();
        for bit in ones(matches) {
            let Some(row) = bytes.rows.as_chunks().0.get(first_slot + bit) else {
                continue;
            };
            let estimate = Estimate {
                distance: self.estimates[bit] + probe.centroid_distance,
                deviation: error_scale * scan_error(block, bit),
                rounding: 2.0 * ROUNDING * probe.centroid_distance,
            };
            let row = (self.index, u32::from_le_bytes(*row));
            self.results
                .shortlist
                .push(estimate, deviations, row, probe.far_depth());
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
