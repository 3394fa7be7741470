//! The search of 1-bit codes, in leaves and in lists of blocks.
//!
//! Owns: the rounds of probes, the scan and the shortlist. Must not know: how an index was built. Read first: [`JointSearch`].

mod block_list;
mod block_scan;
mod hits;
mod memory_list;
mod rejected;
mod scan;
mod shortlist;
mod sign_list;

use std::sync::Arc;

use self::scan::IndexScan;
use self::shortlist::Shortlist;
use super::stop;
use super::tree::{Page, Tree};
use crate::ivf::SearchWork;
use crate::rabitq::scaled_to;

pub use self::block_list::{BlockSearch, ListedBlock, append_blocks, listed_block_bytes};
pub use self::hits::{HitFinder, HitQuery, LeafData};
pub use self::memory_list::{ListCandidate, MemoryList, MemoryListQuery};
pub use self::shortlist::Cutoffs;
pub use self::sign_list::{encode_sign_list, sign_centroid_bytes, sign_code_bytes};

/// Lower miss rates count as this one, which keeps error bounds finite.
const MIN_MISS_RATE: f64 = 1e-9;

/// A search without I/O in indexes of different rows: it names leaves, scans the bytes that the caller fetches, and names more
/// until they stop paying. The indexes share one shortlist, so each is probed only as far as it adds to the nearest rows of all.
///
/// ```text
/// while let Some(step) = search.next_step() {
///     load its pages into their trees, and with them search.upcoming_pages(..); or
///     fetch its leaves that are not at hand, and with them some of search.upcoming(..), then for each index { search.scan(index, ..) }
/// }
/// rerank search.finish() by exact distances
/// ```
///
/// The result is the same wherever the bytes come from, and however far the caller reads ahead. A leaf may also be scanned elsewhere,
/// by a [`HitFinder`].
#[derive(Debug)]
pub struct JointSearch {
    scans: Vec<IndexScan>,
    shortlist: Shortlist,
}

/// The next thing that a search needs, for each of its indexes.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The pages that must be [loaded](super::Tree::load).
    Load(Vec<Vec<Page>>),
    /// The leaves of a round, for [`JointSearch::scan`].
    Scan(Vec<Vec<u32>>),
}

impl JointSearch {
    /// Starts a search for the `k` rows nearest to `vector`, in indexes of one metric. `miss_rate`, between 0 and 1, is the share
    /// of them that searches may miss on average.
    ///
    /// If fewer than `k` rows match, every leaf is probed.
    ///
    /// # Panics
    /// If `vector` has other dimensions than an index.
    pub fn new(indexes: Vec<Arc<Tree>>, vector: &[f32], k: usize, miss_rate: f64) -> Self {
        let miss_rate = miss_rate.max(MIN_MISS_RATE);
        let n_rows = indexes.iter().map(|index| index.rows as usize).sum();
        // Estimates are comparable only for the same query. The longest rows are the nearest, so their index sets its norm.
        let norms = indexes.iter().map(|index| index.query_norm);
        let vector = scaled_to(norms.fold(0.0, f32::max), vector);
        let scan = |(tree, index)| IndexScan::new(index, tree, &vector, miss_rate);
        Self {
            scans: indexes.into_iter().zip(0..).map(scan).collect(),
            shortlist: Shortlist::new(k.min(n_rows), miss_rate),
        }
    }

    /// Tells the share of an index's rows that match. Without it, a narrow filter is taken for one that avoids the query's
    /// region, and the search probes more than it needs to.
    pub fn set_selectivity(&mut self, index: usize, selectivity: f32) {
        self.scans[index].selectivity = selectivity;
    }

    /// The next step; `None` once the search is complete.
    pub fn next_step(&mut self) -> Option<Step> {
        self.shortlist
            .widen(self.scans.iter().map(|scan| scan.work().codes).sum());
        let ends = self.round_ends();
        let scans = self.scans.iter_mut().zip(&ends);
        let pages: Vec<Vec<Page>> = scans.map(|(scan, end)| scan.missing_pages(*end)).collect();
        if !pages.iter().all(Vec::is_empty) {
            return Some(Step::Load(pages));
        }
        let scans = self.scans.iter_mut().zip(ends);
        let round: Vec<Vec<u32>> = scans.map(|(scan, end)| scan.start_round(end)).collect();
        (!round.iter().all(Vec::is_empty)).then_some(Step::Scan(round))
    }

    /// Like [`Self::next_step`], for trees that have all their pages.
    ///
    /// # Panics
    /// If a tree needs pages.
    pub fn next_round(&mut self) -> Option<Vec<Vec<u32>>> {
        match self.next_step()? {
            Step::Scan(round) => Some(round),
            Step::Load(_) => panic!("a tree that lacks pages is searched step by step"),
        }
    }

    /// For each index, the number of leaves that are probed after the next round. It stays the same where the stop rule holds.
    fn round_ends(&mut self) -> Vec<usize> {
        let shortlist = &self.shortlist;
        let n_probed: Vec<usize> = self.scans.iter().map(|scan| scan.n_scanned).collect();
        if shortlist.k() == 0 {
            return n_probed;
        }
        if shortlist.threshold() == f32::INFINITY {
            return n_probed.into_iter().map(stop::next_round_end).collect();
        }
        let factor = stop::neighbour_factor(shortlist.neighbours());
        let ranks = shortlist.witness_ranks(self.scans.len());
        let n_witnesses = ranks.iter().map(|ranks| ranks.len() as u32).sum();
        let late_shares: Vec<f32> = (ranks.iter().zip(n_probed))
            .map(|(ranks, n_probed)| stop::share(stop::count_late(ranks, n_probed), n_witnesses))
            .collect();
        let joint_late_share = late_shares.iter().sum();
        let n_indexes = self.scans.len();
        let round_end = |((scan, ranks), late_share): ((&mut IndexScan, &Vec<u32>), f32)| {
            let n_probed = scan.n_scanned;
            let own_share = stop::share(ranks.len() as u32, n_witnesses);
            let stop_threshold = scan.stop_threshold * stop::share_factor(own_share, n_indexes);
            let factor = factor.max(stop::far_factor(
                shortlist.threshold(),
                scan.nearby_spread(),
            ));
            let max_stop_threshold =
                stop::max_stop_threshold(n_probed, late_share, joint_late_share);
            if stop_threshold * factor > max_stop_threshold {
                // The rows of other indexes may displace the late ones of this one.
                return match n_indexes {
                    1 => stop::earliest_stop(ranks, n_probed, stop_threshold * factor),
                    _ => stop::next_round_end(n_probed),
                };
            }
            let rejected = scan
                .rejected_rows
                .count(shortlist.witness_distance(), n_probed);
            if !rejected.outnumber(ranks.len(), scan.selectivity) {
                return n_probed;
            }
            let n_near = rejected.all as f32 + n_witnesses as f32;
            let neighbours = shortlist.k() as f32 * n_near / n_witnesses.max(1) as f32;
            let goes_on = scan.rank_thoroughly() == n_probed
                || rejected.are_still_found()
                || stop_threshold * stop::neighbour_factor(neighbours) > max_stop_threshold;
            if goes_on {
                stop::next_round_end(n_probed)
            } else {
                n_probed
            }
        };
        let indexes = self.scans.iter_mut().zip(&ranks).zip(late_shares);
        indexes.map(round_end).collect()
    }

    /// The number of leaves that the search would probe in an index if it found no better rows. Until it has `k` rows, this rests on
    /// `neighbours`: the expected number of rows up to the k-th nearest match.
    pub fn least_probes(&self, index: usize, neighbours: f64) -> usize {
        let (scan, shortlist) = (&self.scans[index], &self.shortlist);
        let threshold = shortlist.threshold();
        let factor = match threshold.is_finite() {
            true => stop::neighbour_factor(shortlist.neighbours())
                .max(stop::far_factor(threshold, scan.nearby_spread())),
            false => stop::neighbour_factor(neighbours as f32),
        };
        let ranks = shortlist.witness_ranks(self.scans.len());
        stop::least_probes(&ranks[index], scan.n_scanned, scan.stop_threshold * factor)
    }

    /// The next `count` leaves that the search would probe in an index, beginning with those of the current round. There are
    /// fewer while pages are missing.
    pub fn upcoming(&mut self, index: usize, count: usize) -> Vec<u32> {
        self.scans[index].upcoming(count)
    }

    /// The next pages to load so that [`Self::upcoming`] can name `count` leaves.
    pub fn upcoming_pages(&mut self, index: usize, count: usize) -> Vec<Page> {
        let scan = &mut self.scans[index];
        scan.missing_pages(scan.n_scanned.saturating_add(count))
    }

    /// The query with which a [`HitFinder`] scans upcoming leaves of an index. The later it is taken, the fewer hits they have.
    pub fn hit_query(&self, index: usize) -> HitQuery {
        self.scans[index].hit_query(self.shortlist.cutoffs())
    }

    /// The leaves that [`Self::upcoming`] has named in an index, each with the distance of its centroid from the query.
    pub fn centroid_distances(&self, index: usize) -> impl Iterator<Item = (u32, f32)> {
        let probes = self.scans[index].unscanned_probes().iter();
        probes.map(|probe| (probe.leaf, probe.centroid_distance))
    }

    /// Scans the leaves that the round has in an index, whose codes or hits `leaf_data` returns. Only the rows that come close
    /// enough are tested by `is_match`, some more than once.
    pub fn scan<'a, D: Into<LeafData<&'a [u8]>>>(
        &mut self,
        index: usize,
        leaf_data: impl Fn(u32) -> D,
        mut is_match: impl FnMut(u32) -> bool,
    ) {
        let leaf_data = |leaf| leaf_data(leaf).into();
        self.scans[index].scan_round(&mut self.shortlist, leaf_data, &mut is_match);
    }

    /// The work so far in an index.
    pub fn work(&self, index: usize) -> SearchWork {
        self.scans[index].work()
    }

    /// Returns the index and the number of each row to rerank by exact distance, each once, likeliest first. There are at least
    /// `k`, if that many match.
    pub fn finish(self) -> Vec<(usize, u32)> {
        self.shortlist.into_candidates()
    }
}
