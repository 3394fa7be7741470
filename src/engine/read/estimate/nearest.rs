//! Prices the access path that a vector plan gives one segment.

use super::model::{DRAWS_MAX, SegmentModel};
use super::trace::{Stage, Unit};
use crate::filter::BoundFilter;
use crate::format::segment::Region;
use crate::index::tenants::Tenants;
use crate::read::bind::BoundSubquery;
use crate::read::scan::filter::is_sparse;
use crate::read::vector::inputs::NearestQuery;
use crate::read::vector::plan::{AccessPath, SegmentAccess, SegmentMatches, TenantCoverage};
use crate::read::vector::strategy::{CodesPlace, SearchSizes, SegmentSearch, Strategy};
use crate::segment::VECTOR_WINDOW_BYTES;
use crate::types::{AttrId, NamespaceSchema};
use crate::vector::ivf::{DEFAULT_MISS_RATE, SearchWork, cluster_count};

/// Small clusters are fetched in runs of this size.
const CODE_PIECE_BYTES: f64 = 65_536.0;
/// Clusters probed for ten neighbours, over the root of their number: typical of embeddings.
const PROBE_FACTOR: f64 = 2.0;
/// Candidates that are reranked for each wanted row.
const RERANK_FACTOR: f64 = 1.6;
/// The same in a vector index, which has only 1-bit codes, and its candidates besides.
const INDEX_RERANK_FACTOR: f64 = 9.0;
const INDEX_RERANK_ROWS: f64 = 80.0;

/// The matches that one path searches in a segment.
#[derive(Clone, Copy)]
struct PathSearch {
    attr: AttrId,
    k: f64,
    n_matches: f64,
    /// Their share of the matches in the namespace.
    share: f64,
}

/// The condition that confines an approximate vector search to tenants, if its filter has other conditions too.
pub(super) fn tenant_condition<'a>(
    subquery: &'a BoundSubquery,
    schema: &NamespaceSchema,
) -> Option<&'a BoundFilter> {
    let BoundSubquery::Rows(query) = subquery else {
        return None;
    };
    NearestQuery::from_query(query).filter(|nearest| !nearest.exact)?;
    let mut filter = subquery.filter()?;
    let tenants = Tenants::of(filter, schema)?;
    let mut condition = None;
    while let BoundFilter::And(conditions) = filter {
        let mut conditions = conditions.iter();
        filter = conditions.find(|one| Tenants::of(one, schema).as_ref() == Some(&tenants))?;
        condition = Some(filter);
    }
    condition
}

/// Predicts the codes of some tenants from the log's state. Each model stands for `step` segments.
pub(super) fn predict_coverage(
    tenants: &Tenants,
    attr: AttrId,
    models: &[SegmentModel<'_>],
    step: usize,
    matches: &[SegmentMatches],
    codes_per_match: f64,
) -> TenantCoverage {
    let mut coverage = TenantCoverage {
        is_complete: true,
        ..TenantCoverage::default()
    };
    for (position, matches) in matches.iter().enumerate() {
        let model = &models[position / step];
        let row_bytes = model.code_bytes_per_row(attr);
        if matches.n_rows == 0 || row_bytes == 0.0 {
            continue;
        }
        if model.trace.reader.segment().tenant == Some(tenants.attr) {
            coverage.segments.push(position);
            let n_codes = (matches.n_rows as f64 * codes_per_match).min(model.rows);
            coverage.bytes += (n_codes * row_bytes) as u64;
        } else {
            coverage.is_complete = false;
        }
    }
    coverage
}

impl SegmentModel<'_> {
    /// Searches for the `k` nearest of `matching` rows here and `total_matching` in the namespace.
    pub(super) fn nearest(
        &mut self,
        attr: AttrId,
        is_exact: bool,
        k: f64,
        matching: f64,
        total_matching: f64,
    ) -> SearchWork {
        let search = |n_matches: f64| PathSearch {
            attr,
            k,
            n_matches,
            share: n_matches / total_matching,
        };
        let SegmentAccess { n_indexed, path } = self.vector_search.access;
        let in_index = search(matching.min(n_indexed as f64));
        let in_segment = search(matching - in_index.n_matches);
        let mut work = SearchWork::default();
        let n_compared = match path {
            AccessPath::None => 0.0,
            AccessPath::TenantCodes => self.scan_tenant_codes(in_segment, &mut work),
            AccessPath::Clusters if is_exact || self.code_bytes_per_row(attr) == 0.0 => {
                in_segment.n_matches
            }
            AccessPath::Clusters => self.search_clusters(in_segment, &mut work),
        };
        let n_compared = n_compared + self.candidates_by_scan_codes(in_index);
        work.vectors = n_compared.ceil() as u64;
        self.read_vectors(attr, n_compared);
        work
    }

    /// The size of a 1-bit code with its row number; 0 if the segment has no codes.
    fn code_bytes_per_row(&self, attr: AttrId) -> f64 {
        self.trace.layout.bytes(Region::ScanCodes(attr)) as f64 / self.rows
    }

    /// The rows that 1-bit codes leave to be compared. Fewer matches lie further apart, so that their codes tell more of them apart.
    fn candidates_by_scan_codes(&self, search: PathSearch) -> f64 {
        let n_candidates = INDEX_RERANK_ROWS + INDEX_RERANK_FACTOR * search.k;
        let share = (search.n_matches / self.rows).powf(0.25) * search.share;
        (n_candidates * share).min(search.n_matches)
    }

    /// Returns the rows that are left to be compared.
    fn scan_tenant_codes(&mut self, search: PathSearch, work: &mut SearchWork) -> f64 {
        // The codes of tenants lie in the same file as the scan codes, which stand in for them until the footer tells their place.
        let region = Region::ScanCodes(search.attr);
        let tenants = self.vector_search.tenants.as_ref();
        let n_codes = (search.n_matches * self.vector_search.codes_per_match).min(self.rows);
        let cached_segment = self.trace.metadata.as_ref();
        let codes = cached_segment.and_then(|segment| segment.footer().tenant_codes(search.attr));
        let reads = match codes
            .zip(tenants)
            .and_then(|(codes, tenants)| codes.pieces(tenants))
        {
            Some(pieces) => pieces
                .into_iter()
                .map(|piece| (region, piece.range))
                .collect(),
            None => {
                let n_tenants = tenants.map_or(1, |tenants| tenants.keys.len().max(1)) as f64;
                let n_bytes = n_codes * self.code_bytes_per_row(search.attr) / n_tenants;
                self.scattered_reads(region, n_tenants, n_bytes.max(CODE_PIECE_BYTES))
            }
        };
        // They are fetched while the filter reads its index.
        self.trace.read(Stage::Directory, Unit::Pieces, reads);
        work.codes = n_codes as u64;
        self.candidates_by_scan_codes(search)
    }

    /// Returns the rows that are left to be compared.
    fn search_clusters(&mut self, search: PathSearch, work: &mut SearchWork) -> f64 {
        let PathSearch {
            attr,
            k,
            n_matches,
            share,
        } = search;
        let scan = Region::ScanCodes(attr);
        let sizes = self.search_sizes(search);
        let place = if self.trace.is_warm() {
            CodesPlace::of(self.trace.reader, attr)
        } else {
            CodesPlace::while_cold(self.trace.reader)
        };
        let segment_search = SegmentSearch {
            n_matches: n_matches as usize,
            k: k as usize,
            place,
            is_beside_index: self.vector_search.is_beside_index,
            has_far_filter: false,
            lacks_memory: self.vector_search.lacks_memory,
        };
        let sign_bytes = self.trace.layout.bytes(Region::Signs(attr));
        let strategy = Strategy::without_clusters(sizes.n_rows, sign_bytes, segment_search);
        let strategy = strategy.unwrap_or_else(|| {
            let centroids = self.trace.region_reads(Region::Centroids(attr));
            self.trace.read(Stage::Directory, Unit::Pieces, centroids);
            Strategy::for_sizes(sizes, segment_search)
        });
        let n_clusters = sizes.n_clusters as f64;
        let n_probed = match strategy {
            Strategy::ExactScan => return n_matches,
            Strategy::ScoreSigns => {
                let signs = self.trace.region_reads(Region::Signs(attr));
                self.trace.read(Stage::Ranking, Unit::Pieces, signs);
                work.codes = n_matches as u64;
                return self.candidates_by_scan_codes(search);
            }
            Strategy::ScanCodes => n_clusters,
            Strategy::CodesByRow => n_matches.min(n_clusters),
            Strategy::ProbeClusters => sizes.n_probes as f64,
        };
        work.clusters = n_probed as u64;
        work.codes = match strategy {
            Strategy::CodesByRow => n_matches as u64,
            _ => (self.rows * n_probed / n_clusters) as u64,
        };
        if place != CodesPlace::Memory {
            let probed_pieces = |region| {
                let piece_bytes = self.trace.layout.bytes(region) as f64 / n_clusters;
                self.scattered_reads(region, n_probed, piece_bytes.max(CODE_PIECE_BYTES / 2.0))
            };
            let mut reads = match strategy {
                Strategy::ScanCodes | Strategy::CodesByRow => self.trace.region_reads(scan),
                _ => probed_pieces(scan),
            };
            if strategy.reads_row_codes() {
                reads.extend(probed_pieces(Region::RowCodes(attr)));
            }
            self.trace.read(Stage::Ranking, Unit::Pieces, reads);
        }
        match strategy {
            Strategy::ScanCodes => self.candidates_by_scan_codes(search),
            _ => (RERANK_FACTOR * k * share).min(n_matches),
        }
    }

    /// The sizes of the segment's clusters, which are guessed until its directory is open.
    fn search_sizes(&self, search: PathSearch) -> SearchSizes {
        let local_k = (search.k * search.share).max(1.0);
        let n_clusters;
        let n_probes;
        if let Some(cached) = self.trace.reader.cached_clusters(search.attr) {
            n_clusters = cached.clusters.len();
            n_probes = cached.clusters.clusters_near_matching(
                local_k.ceil() as usize,
                search.n_matches as usize,
                DEFAULT_MISS_RATE,
            );
        } else {
            n_clusters = cluster_count(self.rows as usize);
            let neighbours = local_k * self.rows / search.n_matches.max(1.0);
            let typical = PROBE_FACTOR * (n_clusters as f64).sqrt() * (neighbours / 10.0).powf(0.3);
            let least = 10.0 * neighbours * n_clusters as f64 / self.rows;
            n_probes = (typical.max(least).ceil() as usize).min(n_clusters);
        }
        let scan_code_bytes = self.trace.layout.bytes(Region::ScanCodes(search.attr));
        SearchSizes {
            n_rows: self.rows as usize,
            n_clusters,
            n_probes,
            scan_code_bytes,
            code_bytes: scan_code_bytes + self.trace.layout.bytes(Region::RowCodes(search.attr)),
        }
    }

    /// Reads the full vectors of `n_rows` scattered rows.
    fn read_vectors(&mut self, attr: AttrId, n_rows: f64) {
        let column = Region::Column(Some(attr));
        if !is_sparse(n_rows.ceil() as usize, self.rows as usize) || n_rows > DRAWS_MAX {
            for (_, chunk) in self.trace.region_reads(column) {
                for start in chunk.clone().step_by(VECTOR_WINDOW_BYTES as usize) {
                    let window = start..chunk.end.min(start + VECTOR_WINDOW_BYTES);
                    self.trace
                        .read(Stage::Candidates, Unit::Blocks, vec![(column, window)]);
                }
            }
            return;
        }
        let vector_bytes = self.trace.layout.bytes(column) as f64 / self.rows;
        let vectors = self.scattered_reads(column, n_rows, vector_bytes);
        let n_earlier_requests = self.trace.requests;
        self.trace.read(Stage::Candidates, Unit::Bytes, vectors);
        if self.trace.requests > n_earlier_requests {
            let checksums = self.scattered_reads(Region::Checksums(attr), n_rows, 4.0);
            self.trace.read(Stage::Candidates, Unit::Blocks, checksums);
        }
    }
}
