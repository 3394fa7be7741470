//! The scan of one index within a search.

use std::sync::Arc;

use super::block_scan::{CodeBlock, ProbedBlock};
use super::hits::{self, HitQuery, LeafData};
use super::rejected::RejectedRows;
use super::shortlist::{Cutoffs, Hit, Shortlist};
use crate::ivf::{SearchWork, deviations};
use crate::kernel::prefetch;
use crate::leaves::block::block_bytes;
use crate::leaves::probes::Probes;
use crate::leaves::ranking::Probe;
use crate::leaves::tree::{Page, Tree};
use crate::rabitq::{BLOCK_ROWS, CodeQuery};

/// The leaves that show how far apart the rows around a query lie.
const NEARBY_LEAVES: usize = 4;

/// The progress of a search in one index.
#[derive(Debug)]
pub(super) struct IndexScan {
    /// The position among the indexes of the search.
    index: u32,
    query: CodeQuery,
    pub(super) stop_threshold: f32,
    probes: Probes,
    /// The number of probes that are scanned, and that will be after this round.
    pub(super) n_scanned: usize,
    round_end: usize,
    n_blocks: usize,
    /// The share of all rows that match.
    pub(super) selectivity: f32,
    pub(super) rejected_rows: RejectedRows,
}

impl IndexScan {
    /// Starts a scan. Under dot product, `vector` is already scaled.
    pub(super) fn new(index: u32, tree: Arc<Tree>, vector: &[f32], miss_rate: f64) -> Self {
        // A row with several codes passes with its lowest estimate, so a narrower error bound loses as few.
        let deviations = deviations(miss_rate) / tree.entries_per_row().sqrt().sqrt();
        let query = CodeQuery::new(&tree.space, vector).with_deviations(deviations);
        Self {
            index,
            stop_threshold: tree.tuning.stop_threshold.for_miss_rate(miss_rate),
            probes: Probes::new(tree, &query),
            query,
            n_scanned: 0,
            round_end: 0,
            n_blocks: 0,
            selectivity: 1.0,
            rejected_rows: RejectedRows::default(),
        }
    }

    /// The next pages to load so that `end` leaves can be ranked.
    pub(super) fn missing_pages(&mut self, end: usize) -> Vec<Page> {
        self.probes.missing_pages(&self.query, end)
    }

    /// Returns the leaves of the round after which `end` are probed, or all.
    pub(super) fn start_round(&mut self, end: usize) -> Vec<u32> {
        let round = self.upcoming(end - self.n_scanned);
        self.round_end = self.n_scanned + round.len();
        round
    }

    /// Ranks the remaining leaves thoroughly, unless that was done. Returns the number that was probed before.
    pub(super) fn rank_thoroughly(&mut self) -> usize {
        self.probes.rank_thoroughly(&self.query, self.n_scanned)
    }

    /// The mean spread of the nearest leaves; infinite where it says nothing about the distance of near rows.
    pub(super) fn nearby_spread(&self) -> f32 {
        let nearest = self.probes.ranked().iter().take(NEARBY_LEAVES);
        let spreads = nearest.filter_map(|probe| self.probes.tree().spread(probe.leaf));
        match spreads.fold((0.0, 0), |(sum, count), spread| (sum + spread, count + 1)) {
            (_, 0) => f32::INFINITY,
            (sum, count) => sum / count as f32,
        }
    }

    pub(super) fn upcoming(&mut self, count: usize) -> Vec<u32> {
        let end = self.n_scanned.saturating_add(count);
        let probes = self.probes.first(&self.query, end);
        let leaf = |probe: &Probe| probe.leaf;
        probes[self.n_scanned..].iter().map(leaf).collect()
    }

    pub(super) fn hit_query(&self, cutoffs: Cutoffs) -> HitQuery {
        HitQuery {
            placed: self.query.placed().to_vec(),
            deviations: self.query.deviations(),
            cutoffs,
        }
    }

    /// The leaves that are ranked and not scanned yet.
    pub(super) fn unscanned_probes(&self) -> &[Probe] {
        &self.probes.ranked()[self.n_scanned..]
    }

    pub(super) fn scan_round<'a>(
        &mut self,
        shortlist: &mut Shortlist,
        leaf_data: impl Fn(u32) -> LeafData<&'a [u8]>,
        is_match: &mut dyn FnMut(u32) -> bool,
    ) {
        let size = block_bytes(self.query.placed().len());
        let mut blocks = Vec::with_capacity(4 * (self.round_end - self.n_scanned));
        for rank in self.n_scanned..self.round_end {
            let probe = self.probes.ranked()[rank];
            match leaf_data(probe.leaf) {
                LeafData::Codes(codes) => {
                    blocks.extend(codes.chunks_exact(size).map(|bytes| ProbedBlock {
                        block: CodeBlock::stored(bytes),
                        index: self.index,
                        rank: rank as u32,
                        centroid_distance: probe.centroid_distance,
                    }));
                }
                LeafData::Hits(bytes) => {
                    self.scan_blocks(&blocks, shortlist, is_match);
                    blocks.clear();
                    for hit in hits::decode(bytes, self.index, rank as u32) {
                        self.offer(hit, shortlist, is_match);
                    }
                    let range = self.probes.tree().range(probe.leaf);
                    self.n_blocks += (range.end - range.start) as usize / size;
                }
            }
        }
        self.scan_blocks(&blocks, shortlist, is_match);
        self.n_scanned = self.round_end;
    }

    fn scan_blocks(
        &mut self,
        blocks: &[ProbedBlock<'_>],
        shortlist: &mut Shortlist,
        is_match: &mut dyn FnMut(u32) -> bool,
    ) {
        let mut estimates = [0.0; BLOCK_ROWS];
        if let Some(first) = blocks.first() {
            prefetch(first.block.codes);
            prefetch(first.block.rows);
        }
        for (position, probed) in blocks.iter().enumerate() {
            let next_block = blocks.get(position + 1).unwrap_or(probed).block;
            let cutoffs = shortlist.cutoffs();
            for hit in probed.hits(&self.query, next_block, cutoffs, || None, &mut estimates) {
                self.offer(hit, shortlist, is_match);
            }
        }
        self.n_blocks += blocks.len();
    }

    #[inline(always)]
    fn offer(
        &mut self,
        hit: Hit,
        shortlist: &mut Shortlist,
        is_match: &mut dyn FnMut(u32) -> bool,
    ) {
        if shortlist.offer(hit, is_match) {
            self.rejected_rows.offer(hit, shortlist.witness_distance());
        }
    }

    pub(super) fn work(&self) -> SearchWork {
        SearchWork {
            clusters: self.n_scanned as u64,
            codes: (BLOCK_ROWS * self.n_blocks) as u64,
            vectors: 0,
        }
    }
}
