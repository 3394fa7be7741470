//! Prices the probes of vector indexes in a plan.

use std::collections::BTreeSet;

use super::trace::Stage;
use crate::lsm::RowNumbers;
use crate::read::vector::plan::IndexProbe;
use crate::read::vector::read_ahead::{read_ahead_bytes_max, read_ahead_leaves};
use crate::vector::ivf::{DEFAULT_MISS_RATE, SearchWork};

/// Rows per leaf, and the leaves that hold each row, as long as the root is unread.
const LEAF_ROWS: f64 = 64.0;
const ENTRIES_PER_ROW: f64 = 2.5;
/// The growth of the probes with the number of neighbours, likewise.
const PROBES_EXPONENT: f64 = 0.5;
/// Probed leaves that share a request, as they lie close together.
const LEAVES_PER_REQUEST: f64 = 2.0;

/// The reads of the indexes that a request probes.
#[derive(Debug, Default)]
pub(super) struct IndexReads {
    is_remote: bool,
    is_cold: bool,
    /// The keys of the indexes that an earlier subquery has opened.
    opened_keys: BTreeSet<String>,
    pub(super) stages: BTreeSet<Stage>,
    pub(super) requests: u64,
    pub(super) bytes: u64,
}

impl IndexReads {
    /// Starts a count; with `is_cold`, the cache counts as empty.
    pub(super) fn new(is_remote: bool, is_cold: bool) -> Self {
        Self {
            is_remote,
            is_cold,
            ..Self::default()
        }
    }

    /// Adds the search of an index, and returns its work.
    pub(super) fn probe(&mut self, probe: &IndexProbe<'_>) -> SearchWork {
        let reader = probe.reader;
        let index = reader.index();
        let open_index = reader.cached();
        if (self.is_cold || open_index.is_none()) && self.opened_keys.insert(index.key().to_owned())
        {
            // A cold open fetches them beside the footers.
            self.count(Stage::Footer, 1.0, index.directory.bytes as f64);
            if !index.is_large() {
                for file in index.pages() {
                    self.count(Stage::Footer, 1.0, file.bytes as f64);
                }
            }
            for member in reader.members() {
                if let RowNumbers::Mapped(row_map) = &member.indexed.numbering {
                    self.count(Stage::Footer, 1.0, row_map.bytes as f64);
                }
            }
        }
        let leaves = open_index.and_then(|open_index| open_index.leaves);
        let (n_leaves, n_probes) = match leaves.as_ref().map(|leaves| leaves.tree()) {
            Some(tree) => (
                tree.probed_leaves_max() as f64,
                probe.typical_probes(tree, DEFAULT_MISS_RATE) as f64,
            ),
            None => {
                let n_leaves = (index.live_rows as f64 / LEAF_ROWS).max(1.0);
                let growth = (probe.neighbours / 10.0).max(1.0).powf(PROBES_EXPONENT) * probe.depth;
                (n_leaves, (n_leaves.sqrt() * growth).min(n_leaves))
            }
        };
        let absent_share = match leaves.filter(|_| !self.is_cold) {
            None => 1.0,
            Some(_) if reader.resident_leaves().is_some() => 0.0,
            Some(leaves) => leaves.absent_share(),
        };
        let all_bytes: u64 = index.leaves.iter().map(|file| file.bytes).sum();
        let leaf_bytes = (all_bytes as f64 / n_leaves).max(1.0);
        // A large tree reads ahead by the search's own progress, so about what it probes.
        let n_wanted = if self.is_remote && !index.is_large() {
            let n_read_ahead = read_ahead_leaves(n_probes.ceil() as usize) as f64;
            n_read_ahead
                .min(read_ahead_bytes_max(probe) as f64 / leaf_bytes)
                .max(n_probes)
        } else {
            n_probes
        };
        let n_read = absent_share * n_wanted.min(n_leaves);
        let file_bytes = all_bytes / index.leaves.len().max(1) as u64;
        let rule = reader.read_rule();
        if n_read >= 1.0 && rule.is_small(file_bytes) {
            let n_files = n_read.min(index.leaves.len() as f64);
            self.count(Stage::Ranking, n_files, n_files * file_bytes as f64);
        } else if n_read >= 1.0 {
            // A local store reads the leaves one by one, from the page cache.
            let gap_bytes = u64::from(self.is_remote) * rule.gap_bytes(file_bytes);
            // A leaf starts a request unless another one within the gap before it is read too.
            let first_share = (1.0 - n_read / n_leaves).powf(1.0 + gap_bytes as f64 / leaf_bytes);
            let n_requests = n_read * first_share / LEAVES_PER_REQUEST;
            self.count(Stage::Ranking, n_requests.max(1.0), n_read * leaf_bytes);
        }
        SearchWork {
            clusters: n_probes as u64,
            codes: (ENTRIES_PER_ROW * index.live_rows as f64 * n_probes / n_leaves) as u64,
            vectors: 0,
        }
    }

    fn count(&mut self, stage: Stage, requests: f64, bytes: f64) {
        self.stages.insert(stage);
        self.requests += requests as u64;
        self.bytes += bytes as u64;
    }
}
