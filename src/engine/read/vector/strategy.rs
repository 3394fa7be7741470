//! The way to search one segment by its own codes, which can be chosen only once its footer, and usually its centroids, are open. Pure.

use super::inputs::ROWS_LOOKED_UP_MAX;
use crate::format::segment::VectorClusters;
use crate::namespace::{SCANNED_BYTES_MAX, SCANNED_SELECTIVITY_DIVISOR};
use crate::segment::{SegmentReader, VECTOR_READ_BYTES};
use crate::store::StoreKind;
use crate::types::AttrId;
use crate::vector::ivf::{Clusters, DEFAULT_MISS_RATE};

/// Codes are worth scoring if the matches are at least this many times the wanted rows.
const CODED_MATCHES_PER_RESULT: usize = 4;
/// Probing a cluster fetches its row codes too, and so this many times the bytes.
const PROBE_BYTES_FACTOR: usize = 4;
/// The cost of a request to a remote store, in bytes.
const REQUEST_BYTES: u64 = 64 << 10;
/// The size of codes from which skipping the finer ones saves more than the further candidates cost.
pub(super) const SKIPPED_CODES_BYTES_MIN: u64 = 4 << 20;

/// The strategy for finding the nearest matching rows in one clustered segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) enum Strategy {
    /// Compare full vectors: so few rows match that codes would save nothing.
    ExactScan,
    /// Score the code of each matching row.
    CodesByRow,
    /// Scan the codes of the clusters near the query.
    ProbeClusters,
    /// Scan the 1-bit codes of all rows, and no finer ones: a quarter of the bytes, for more candidates.
    ScanCodes,
    /// Score the signs of each matching row, which are fewer bytes still and need no clusters.
    ScoreSigns,
}

/// The place from which a search would read the codes of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) enum CodesPlace {
    Memory,
    LocalStore,
    RemoteStore,
    /// A remote store, from which no search has fetched any of them yet.
    UntouchedRemoteStore,
}

impl CodesPlace {
    /// The place of an attribute's codes now.
    pub(in crate::read) fn of(reader: &SegmentReader, attribute: AttrId) -> Self {
        let codes = reader.resident_codes(attribute);
        match Self::while_cold(reader) {
            _ if codes.is_whole() => Self::Memory,
            Self::UntouchedRemoteStore if !codes.is_untouched() => Self::RemoteStore,
            place => place,
        }
    }

    /// Their place before the first search.
    pub(in crate::read) fn while_cold(reader: &SegmentReader) -> Self {
        match reader.bucket().kind() {
            StoreKind::Http => Self::UntouchedRemoteStore,
            StoreKind::Local | StoreKind::Memory => Self::LocalStore,
        }
    }

    fn is_remote(self) -> bool {
        matches!(self, Self::RemoteStore | Self::UntouchedRemoteStore)
    }
}

/// The search of one segment.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct SegmentSearch {
    pub(in crate::read) n_matches: usize,
    pub(in crate::read) k: usize,
    pub(in crate::read) place: CodesPlace,
    /// Whether vector indexes or the codes of tenants have most rows of the query.
    pub(in crate::read) is_beside_index: bool,
    /// Whether the filter is known to lead away from the query, so that nearly all clusters would be probed.
    pub(in crate::read) has_far_filter: bool,
    /// Whether the codes that the query reads cannot all stay in memory.
    pub(in crate::read) lacks_memory: bool,
}

/// The sizes that decide the strategy of one search in a segment.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct SearchSizes {
    pub(in crate::read) n_rows: usize,
    pub(in crate::read) n_clusters: usize,
    /// The clusters that it would probe.
    pub(in crate::read) n_probes: usize,
    pub(in crate::read) scan_code_bytes: u64,
    /// The size of the scan codes and the finer ones together.
    pub(in crate::read) code_bytes: u64,
}

impl SegmentSearch {
    /// Whether every such search will read the codes anew.
    fn is_always_cold(self) -> bool {
        self.lacks_memory && self.place != CodesPlace::Memory
    }

    /// Whether fetching the 1-bit codes of all rows is cheaper than fetching the clusters with the nearest matches.
    fn is_narrow_and_cold(self, n_rows: usize) -> bool {
        (self.place.is_remote() || self.is_always_cold())
            && self.n_matches * SCANNED_SELECTIVITY_DIVISOR < n_rows
    }

    /// Whether fetching the vectors of the matches is cheaper than fetching so many bytes of codes.
    fn are_vectors_cheaper(self, code_bytes: u64) -> bool {
        let read_bytes = match self.place.is_remote() {
            true => REQUEST_BYTES,
            false => VECTOR_READ_BYTES,
        };
        let is_few = self.n_matches as u64 * read_bytes <= code_bytes || self.n_matches <= self.k;
        is_few && self.n_matches <= ROWS_LOOKED_UP_MAX
    }
}

impl Strategy {
    /// The strategy for a segment with `sign_bytes` in its list of signs, if the clusters have no say in it.
    pub(in crate::read) fn without_clusters(
        n_rows: usize,
        sign_bytes: u64,
        search: SegmentSearch,
    ) -> Option<Self> {
        let is_listed = (1..=SCANNED_BYTES_MAX).contains(&sign_bytes);
        (is_listed && search.is_narrow_and_cold(n_rows)).then(|| {
            match search.are_vectors_cheaper(sign_bytes) {
                true => Self::ExactScan,
                false => Self::ScoreSigns,
            }
        })
    }

    /// Like [`Self::without_clusters`], by the cached footer of a segment.
    pub(in crate::read) fn by_footer(
        reader: &SegmentReader,
        attribute: AttrId,
        search: SegmentSearch,
    ) -> Option<Self> {
        let n_rows = reader.segment().rows as usize;
        // Spares most searches the lookup of the footer.
        let segment = search
            .is_narrow_and_cold(n_rows)
            .then(|| reader.cached())??;
        let list = segment.footer().sign_list(attribute)?;
        Self::without_clusters(n_rows, list.codes.end - list.centroids.start, search)
    }

    /// Chooses the strategy for a segment with these clusters.
    pub(in crate::read) fn choose(vector_clusters: &VectorClusters, search: SegmentSearch) -> Self {
        let clusters = &vector_clusters.clusters;
        let [scan_codes, _] = vector_clusters.codes();
        let sizes = SearchSizes {
            n_rows: clusters.rows(),
            n_clusters: clusters.len(),
            n_probes: clusters.clusters_near_matching(
                search.k,
                search.n_matches,
                DEFAULT_MISS_RATE,
            ),
            scan_code_bytes: scan_codes.end - scan_codes.start,
            code_bytes: vector_clusters.codes_bytes(),
        };
        Self::for_sizes(sizes, search)
    }

    /// Like [`Self::choose`], for a segment whose clusters need not be open.
    pub(in crate::read) fn for_sizes(sizes: SearchSizes, search: SegmentSearch) -> Self {
        let SegmentSearch {
            n_matches,
            k,
            place,
            is_beside_index,
            has_far_filter,
            ..
        } = search;
        let is_scored_by_row = has_far_filter && place == CodesPlace::Memory;
        let is_probed = !is_scored_by_row && !Clusters::is_few_for(sizes.n_probes, n_matches, k);
        // Few probes are predicted for clumped rows, but matches in far clumps would take round after round.
        let has_few_probes = PROBE_BYTES_FACTOR * sizes.n_probes < sizes.n_clusters;
        let are_probes_cheaper =
            is_probed && sizes.scan_code_bytes > SCANNED_BYTES_MAX && has_few_probes;
        if search.is_narrow_and_cold(sizes.n_rows) && !are_probes_cheaper {
            if search.are_vectors_cheaper(sizes.scan_code_bytes) {
                return Self::ExactScan;
            }
            return Self::ScanCodes;
        }
        // A segment beside an index holds few of the nearest rows, yet a search probes most of its clusters.
        let is_first_beside_index = is_beside_index
            && place == CodesPlace::UntouchedRemoteStore
            && sizes.code_bytes >= SKIPPED_CODES_BYTES_MIN;
        if is_probed && (has_few_probes || !(is_first_beside_index || search.is_always_cold())) {
            return Self::ProbeClusters;
        }
        if is_probed
            || (search.is_always_cold() && !search.are_vectors_cheaper(sizes.scan_code_bytes))
        {
            return Self::ScanCodes;
        }
        // Fetching the codes of scattered rows takes about as many requests as fetching their vectors.
        let is_few = n_matches <= k.max(2 * sizes.n_clusters).min(ROWS_LOOKED_UP_MAX);
        if is_few && !(place == CodesPlace::Memory && codes_spare_reads(n_matches, k)) {
            Self::ExactScan
        } else {
            Self::CodesByRow
        }
    }

    /// Whether it reads the finer codes of the rows.
    pub(in crate::read) fn reads_row_codes(self) -> bool {
        matches!(self, Self::CodesByRow | Self::ProbeClusters)
    }
}

/// Whether codes would rule out most of the `matching` rows in a search for `k`.
pub(super) fn codes_spare_reads(matching: usize, k: usize) -> bool {
    matching >= k.max(1).saturating_mul(CODED_MATCHES_PER_RESULT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(n_matches: usize, place: CodesPlace) -> SegmentSearch {
        SegmentSearch {
            n_matches,
            k: 10,
            place,
            is_beside_index: false,
            has_far_filter: false,
            lacks_memory: false,
        }
    }

    fn sizes(n_probes: usize) -> SearchSizes {
        SearchSizes {
            n_rows: 256_000,
            n_clusters: 1_000,
            n_probes,
            scan_code_bytes: 12 << 20,
            code_bytes: 48 << 20,
        }
    }

    fn strategy(matching: usize, n_probes: usize, place: CodesPlace) -> Strategy {
        Strategy::for_sizes(sizes(n_probes), search(matching, place))
    }

    #[test]
    fn selective_filter_scores_matches_by_row_codes_once_codes_are_resident() {
        assert_eq!(
            strategy(250, 1_000, CodesPlace::LocalStore),
            Strategy::ExactScan
        );
        assert_eq!(
            strategy(250, 1_000, CodesPlace::Memory),
            Strategy::CodesByRow
        );
        assert_eq!(strategy(20, 1_000, CodesPlace::Memory), Strategy::ExactScan);
    }

    #[test]
    fn selective_filter_on_a_remote_store_fetches_a_few_vectors_or_the_scan_codes() {
        for (matching, n_probes, expected) in [
            (100, 1_000, Strategy::ExactScan),
            (250, 1_000, Strategy::ScanCodes),
            (28_000, 100, Strategy::ScanCodes),
            (29_000, 500, Strategy::ProbeClusters),
        ] {
            let found = strategy(matching, n_probes, CodesPlace::RemoteStore);
            assert_eq!(found, expected, "{matching} rows, {n_probes} probes");
        }
    }

    #[test]
    fn selective_filter_on_a_remote_store_needs_no_clusters_if_the_signs_fit_one_round_trip() {
        for (matching, sign_bytes, place, expected) in [
            (
                100,
                9 << 20,
                CodesPlace::RemoteStore,
                Some(Strategy::ExactScan),
            ),
            (
                28_000,
                9 << 20,
                CodesPlace::RemoteStore,
                Some(Strategy::ScoreSigns),
            ),
            (29_000, 9 << 20, CodesPlace::RemoteStore, None),
            (28_000, 49 << 20, CodesPlace::RemoteStore, None),
            (28_000, 0, CodesPlace::RemoteStore, None),
            (28_000, 9 << 20, CodesPlace::Memory, None),
        ] {
            let found = Strategy::without_clusters(256_000, sign_bytes, search(matching, place));
            assert_eq!(
                found, expected,
                "{matching} rows, {sign_bytes} bytes, {place:?}"
            );
        }
    }

    #[test]
    fn only_the_first_search_of_a_large_remote_segment_beside_an_index_skips_the_row_codes() {
        use CodesPlace::{LocalStore, RemoteStore, UntouchedRemoteStore};
        for (code_bytes, place, is_beside_index, expected) in [
            (8 << 20, UntouchedRemoteStore, true, Strategy::ScanCodes),
            (2 << 20, UntouchedRemoteStore, true, Strategy::ProbeClusters),
            (
                8 << 20,
                UntouchedRemoteStore,
                false,
                Strategy::ProbeClusters,
            ),
            (8 << 20, RemoteStore, true, Strategy::ProbeClusters),
            (8 << 20, LocalStore, true, Strategy::ProbeClusters),
        ] {
            let sizes = SearchSizes {
                n_rows: 50_000,
                n_clusters: 200,
                n_probes: 60,
                scan_code_bytes: code_bytes / 4,
                code_bytes,
            };
            let search = SegmentSearch {
                is_beside_index,
                ..search(50_000, place)
            };
            assert_eq!(Strategy::for_sizes(sizes, search), expected, "{search:?}");
        }
    }

    #[test]
    fn codes_that_cannot_stay_in_memory_are_read_as_one_bit_unless_few_clusters_suffice() {
        use CodesPlace::{LocalStore, Memory, RemoteStore};
        for (n_matches, n_probes, place, expected) in [
            (700, 1_000, LocalStore, Strategy::ExactScan),
            (800, 1_000, LocalStore, Strategy::ScanCodes),
            (256_000, 250, LocalStore, Strategy::ScanCodes),
            (256_000, 250, RemoteStore, Strategy::ScanCodes),
            (256_000, 249, LocalStore, Strategy::ProbeClusters),
            (256_000, 250, Memory, Strategy::ProbeClusters),
            (800, 1_000, Memory, Strategy::CodesByRow),
        ] {
            let search = SegmentSearch {
                lacks_memory: true,
                ..search(n_matches, place)
            };
            let found = Strategy::for_sizes(sizes(n_probes), search);
            assert_eq!(found, expected, "{n_probes} probes, {search:?}");
        }
    }

    #[test]
    fn segment_too_large_for_one_round_trip_is_probed_if_that_fetches_fewer_bytes() {
        for (n_probes, expected) in [
            (2_499, Strategy::ProbeClusters),
            (2_500, Strategy::ScanCodes),
        ] {
            let sizes = SearchSizes {
                n_rows: 2_560_000,
                n_clusters: 10_000,
                n_probes,
                scan_code_bytes: 120 << 20,
                code_bytes: 480 << 20,
            };
            assert_eq!(
                Strategy::for_sizes(sizes, search(200_000, CodesPlace::RemoteStore)),
                expected
            );
        }
    }
}
