//! The search of a leaf index.
//!
//! Owns: the rounds of probes, the scan and the shortlist. Must not know: how the index was built. Read first: [`Search`].

mod shortlist;

use std::sync::Arc;

use self::shortlist::{Hit, Shortlist};
use super::block::{self, block_bytes};
use super::directory::Directory;
use super::probes::Probes;
use super::ranking::Probe;
use super::stop;
use crate::ivf::{SearchWork, deviations};
use crate::kernel::{self, prefetch};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, ROUNDING, scan_error};

/// Lower miss rates count as this one, which keeps error bounds finite.
const MIN_MISS_RATE: f64 = 1e-9;

/// A search without I/O: it names leaves, scans the bytes that the caller fetches, and names more until they stop paying.
///
/// ```text
/// while let Some(leaves) = search.next_round() {
///     fetch the leaves that are not at hand, and with them some of search.upcoming(..)
///     search.scan(..)
/// }
/// rerank search.finish() by exact distances
/// ```
///
/// The result is the same wherever the bytes come from, and however far the caller reads ahead.
#[derive(Debug)]
pub struct Search {
    directory: Arc<Directory>,
    query: CodeQuery,
    patience: f32,
    probes: Probes,
    /// The number of probes that are scanned, and that will be after this round.
    n_scanned: usize,
    round_end: usize,
    shortlist: Shortlist,
    /// Hits that the filter tested, and that it let pass.
    n_tested: usize,
    n_matched: usize,
    n_blocks: usize,
}

/// A block to scan, with the probe of its leaf.
struct ProbedBlock<'a> {
    bytes: &'a [u8],
    rank: u32,
    centroid_distance: f32,
}

impl Search {
    /// Starts a search for the `k` rows nearest to `vector`. `miss_rate`, between 0 and 1, is the share of them that searches
    /// may miss on average.
    ///
    /// If fewer than `k` rows match, every leaf is probed.
    ///
    /// # Panics
    /// If `vector` has other dimensions than the index.
    pub fn new(directory: Arc<Directory>, vector: &[f32], k: usize, miss_rate: f64) -> Self {
        let miss_rate = miss_rate.max(MIN_MISS_RATE);
        // A row with several codes passes with its lowest estimate, so a narrower error bound loses as few.
        let deviations = deviations(miss_rate) / directory.entries_per_row().sqrt().sqrt();
        let query = directory.query(vector).with_deviations(deviations);
        Self {
            patience: directory.patience.for_miss_rate(miss_rate),
            probes: Probes::new(&directory, &query),
            shortlist: Shortlist::new(k.min(directory.rows as usize), miss_rate),
            directory,
            query,
            n_scanned: 0,
            round_end: 0,
            n_tested: 0,
            n_matched: 0,
            n_blocks: 0,
        }
    }

    /// The leaves that [`Self::scan`] needs next; `None` once the search is complete.
    pub fn next_round(&mut self) -> Option<Vec<u32>> {
        if self.is_complete() {
            return None;
        }
        let end = stop::next_round_end(self.n_scanned);
        let probes = self.probes.first(&self.directory, &self.query, end);
        self.round_end = probes.len();
        let round = &probes[self.n_scanned..];
        (!round.is_empty()).then(|| leaves(round))
    }

    /// The next `count` leaves that the search would probe, beginning with those of the current round.
    pub fn upcoming(&mut self, count: usize) -> Vec<u32> {
        let end = self.n_scanned.saturating_add(count);
        let probes = self.probes.first(&self.directory, &self.query, end);
        leaves(&probes[self.n_scanned..])
    }

    fn is_complete(&self) -> bool {
        let (k, probed) = (self.shortlist.k(), self.n_scanned);
        if k == 0 || self.shortlist.threshold() == f32::INFINITY {
            return k == 0;
        }
        let neighbours = k as f32 * self.n_tested as f32 / self.n_matched as f32;
        let patience = self.patience * stop::neighbour_factor(neighbours);
        let late_share = || self.shortlist.late_share(probed);
        // The first test only saves counting.
        patience <= probed as f32 && patience <= stop::max_patience(probed, late_share())
    }

    /// Scans the leaves of the round, whose bytes `leaf_bytes` returns. Only the rows that come close enough are tested by
    /// `is_match`, some more than once.
    pub fn scan<'a>(
        &mut self,
        leaf_bytes: impl Fn(u32) -> &'a [u8],
        mut is_match: impl FnMut(u32) -> bool,
    ) {
        let size = block_bytes(self.directory.centroids.dims);
        let mut blocks = Vec::with_capacity(4 * (self.round_end - self.n_scanned));
        for rank in self.n_scanned..self.round_end {
            let probe = self.probes.ranked()[rank];
            blocks.extend(
                leaf_bytes(probe.leaf)
                    .chunks_exact(size)
                    .map(|bytes| ProbedBlock {
                        bytes,
                        rank: rank as u32,
                        centroid_distance: probe.centroid_distance,
                    }),
            );
        }
        self.scan_blocks(&blocks, &mut is_match);
        self.n_blocks += blocks.len();
        self.n_scanned = self.round_end;
    }

    fn scan_blocks(&mut self, blocks: &[ProbedBlock<'_>], is_match: &mut dyn FnMut(u32) -> bool) {
        let (query, shortlist) = (&self.query, &mut self.shortlist);
        let mut estimates = [0.0; BLOCK_ROWS];
        for (block_index, probed_block) in blocks.iter().enumerate() {
            if let Some(next_block) = blocks.get(block_index + 1) {
                prefetch(next_block.bytes);
            }
            let ((codes, rows), centroid_distance) = (
                block::split(probed_block.bytes),
                probed_block.centroid_distance,
            );
            let survivors = query.scan(
                codes,
                centroid_distance,
                shortlist.threshold(),
                &mut estimates,
            );
            let witnesses =
                kernel::at_most(&estimates, shortlist.witness_distance() - centroid_distance);
            let margin_scale = query.deviations() * query.error_scale(centroid_distance);
            for position in kernel::ones(survivors | witnesses) {
                let hit = Hit {
                    row: u32::from_le_bytes(rows[position]),
                    distance: estimates[position] + centroid_distance,
                    margin: margin_scale * scan_error(codes, position)
                        + 2.0 * ROUNDING * centroid_distance,
                    rank: probed_block.rank,
                };
                if shortlist.accepts(&hit) {
                    self.n_tested += 1;
                    if is_match(hit.row) {
                        self.n_matched += 1;
                        shortlist.push(hit);
                    }
                }
            }
        }
    }

    /// The work so far.
    pub fn work(&self) -> SearchWork {
        SearchWork {
            clusters: self.n_scanned as u64,
            codes: (BLOCK_ROWS * self.n_blocks) as u64,
            vectors: 0,
        }
    }

    /// Returns the rows to rerank by exact distance, each once, likeliest first. There are at least `k`, if that many match.
    pub fn finish(self) -> Vec<u32> {
        self.shortlist.into_candidates()
    }
}

fn leaves(probes: &[Probe]) -> Vec<u32> {
    probes.iter().map(|probe| probe.leaf).collect()
}
