//! Chooses what a query fetches from a remote store while its namespace is being opened. Pure.

use crate::filter::{self, BoundFilter};
use crate::format::segment::id_filter_lead;
use crate::index::tenants::Tenants;
use crate::index::{self, IndexCoverage};
use crate::lsm::{Segment, State};
use crate::query::request::{QueryRequest, RankBy, Subquery};
use crate::segment::VectorIndexReader;
use crate::store::cache::ReadRule;
use crate::types::{AttrId, NamespaceSchema};

/// A vector index is probed if at least one of its rows in this many matches. With fewer, a search scans most of its leaves.
pub(crate) const PROBED_SELECTIVITY_DIVISOR: u64 = 40;
/// If fewer than one row in this many match, fetching the scan codes of all rows is cheaper than fetching their nearest leaves or
/// clusters. It also takes one round trip, wherever the matches lie.
pub(crate) const SCANNED_SELECTIVITY_DIVISOR: usize = 9;
/// The scan codes grow with all rows, and the leaves that a search fetches with the rows for each match. So from this many matches on,
/// the leaves of an index are the fewer bytes, whatever its size.
const SCANNED_MATCHES_MAX: usize = 80_000;
/// Maximum bytes of scan codes that are fetched in one round trip.
pub(crate) const SCANNED_BYTES_MAX: u64 = 48 << 20;

/// Bytes that a query fetches with the footers of all segments, for attribute indexes and terms of which it needs a small part.
/// More take longer than the round trips that they save.
const GUESSED_BYTES_MAX: u64 = 5 << 19;

/// The same for the clusters of a segment without a vector index, if most rows have one. Its directory takes a round trip anyway.
const GUESSED_BYTES_BESIDE_INDEX_MAX: u64 = 1 << 20;

/// The same for id filters. They save a round trip if the log turns out to have more writes than the hint.
const GUESSED_ID_FILTER_BYTES_MAX: u64 = 2 << 20;

/// The indexes that a request will read first.
#[derive(Debug, Default)]
pub(crate) struct Prefetch {
    /// The attributes of its approximate vector searches.
    vector_attributes: Vec<AttrId>,
    /// The filters of those searches.
    vector_filters: Vec<BoundFilter>,
    /// Whether it reads attribute indexes for anything else: to sort, aggregate or search text.
    reads_attributes: bool,
    /// Whether the bytes before all footers are few enough to fetch for a filter that may be narrow.
    are_leads_small: bool,
    /// Whether vector indexes cover most rows of those searches.
    is_mostly_indexed: bool,
    /// Whether the id filters come with the footers.
    reads_id_filters: bool,
    /// The size of the index files of all segments.
    index_bytes: u64,
}

impl Prefetch {
    pub(crate) fn for_request(request: &QueryRequest, schema: &NamespaceSchema) -> Self {
        let mut prefetch = Self {
            reads_attributes: request.policy.is_some(),
            ..Self::default()
        };
        let names_tenants = |filter| {
            filter::bind(filter, schema).is_ok_and(|filter| Tenants::of(&filter, schema).is_some())
        };
        let key_filter = request
            .policy
            .as_ref()
            .and_then(|policy| policy.filter.as_ref());
        for subquery in &request.subqueries {
            let attribute =
                approximate_attribute(subquery.base()).and_then(|name| schema.get(name));
            // A tenant has codes of its own.
            let mut filters = subquery.filter().into_iter().chain(key_filter);
            if schema.tenant().is_none() || !filters.any(names_tenants) {
                prefetch
                    .vector_attributes
                    .extend(attribute.map(|attribute| attribute.id));
            }
            if attribute.is_none() || matches!(subquery, Subquery::Search(_)) {
                prefetch.reads_attributes = true;
            } else if let Some(filter) = subquery.filter() {
                // The query itself reports an invalid filter.
                prefetch.vector_filters.extend(filter::bind(filter, schema));
            }
        }
        prefetch
    }

    /// Leaves out what is too large to fetch on a guess from the segments of a state.
    #[must_use]
    pub(crate) fn among(mut self, state: &State) -> Self {
        let segments = &state.segments;
        let id_filter_bytes: u64 = segments
            .iter()
            .map(|segment| id_filter_lead(segment.rows, segment.footer))
            .sum();
        let has_tail = state
            .batches
            .back()
            .is_some_and(|(seq, _)| *seq > state.flushed_seq);
        // A filtered search has few bytes to spare.
        self.reads_id_filters = has_tail
            || (id_filter_bytes <= GUESSED_ID_FILTER_BYTES_MAX && self.vector_filters.is_empty());
        let leads = segments.iter().map(|segment| index_lead(segment));
        self.are_leads_small = leads.sum::<u64>() <= GUESSED_BYTES_MAX;
        self.reads_attributes &= self.are_leads_small;
        self.index_bytes = segments.iter().map(|segment| segment.index.bytes).sum();
        let n_rows: u64 = segments.iter().map(|segment| segment.rows).sum();
        self.is_mostly_indexed = self.vector_attributes.iter().all(|attribute| {
            let unindexed = segments
                .iter()
                .map(|segment| segment.rows_without_index(*attribute));
            2 * unindexed.sum::<u64>() < n_rows
        });
        self
    }

    /// Whether to fetch the directory of a vector index of a state.
    pub(crate) fn opens(&self, reader: &VectorIndexReader, state: &State) -> bool {
        let is_passed_over = |filter| {
            let n_matches = reader.members().iter().map(|member| {
                let segment = &state.segments[member.position];
                predicted_selectivity(segment, filter) * member.indexed.rows as f64
            });
            is_passed_over_while_cold(reader, n_matches.sum::<f64>() as usize)
        };
        let has_unfiltered_search = self.vector_filters.len() < self.vector_attributes.len();
        self.vector_attributes.contains(&reader.index().attribute)
            && (has_unfiltered_search || !self.vector_filters.iter().all(is_passed_over))
    }

    /// The bytes to fetch before a segment's footer. If the query needs little but the footers, a small index file comes whole only
    /// if the index files of all segments are small together.
    pub(crate) fn lead(&self, segment: &Segment, mut rule: ReadRule) -> u64 {
        if self.is_mostly_indexed && !self.reads_attributes {
            rule = rule.for_set(self.index_bytes);
        }
        let useful_bytes = match (self.needs_lead(segment), self.reads_id_filters) {
            (true, _) => segment.footer.lead,
            (false, true) => id_filter_lead(segment.rows, segment.footer),
            (false, false) => 0,
        };
        rule.lead_bytes(segment.footer.offset, useful_bytes)
    }

    /// Whether the bytes before a segment's footer are of use: its attribute indexes and its own clusters. A broad filter needs
    /// no clusters, and reads just its own attributes beside the leaves.
    fn needs_lead(&self, segment: &Segment) -> bool {
        let mut attributes = self.vector_attributes.iter();
        let is_narrow = |filter| {
            predicted_selectivity(segment, filter) * (PROBED_SELECTIVITY_DIVISOR as f64) < 1.0
        };
        let is_worth_guessing =
            !self.is_mostly_indexed || index_lead(segment) <= GUESSED_BYTES_BESIDE_INDEX_MAX;
        self.reads_attributes
            || (self.are_leads_small && self.vector_filters.iter().any(is_narrow))
            || (is_worth_guessing
                && attributes.any(|attribute| segment.rows_without_index(*attribute) > 0))
    }
}

/// Whether a search among `n_matches` of an index's rows would probe it, but scans the codes of its segments while the leaves would
/// have to be fetched.
pub(crate) fn is_passed_over_while_cold(reader: &VectorIndexReader, n_matches: usize) -> bool {
    let n_rows = reader.index().live_rows;
    n_matches as u64 >= n_rows / PROBED_SELECTIVITY_DIVISOR
        && ((n_matches * SCANNED_SELECTIVITY_DIVISOR) as u64) < n_rows
        && n_matches <= SCANNED_MATCHES_MAX
        && reader.scan_code_bytes() <= SCANNED_BYTES_MAX
        && reader.is_cold()
        && !reader.is_cheaper_than_segments(n_matches)
}

/// The bytes of indexes before a segment's footer and its id filter.
fn index_lead(segment: &Segment) -> u64 {
    segment
        .footer
        .lead
        .saturating_sub(id_filter_lead(segment.rows, segment.footer))
}

/// The share of a segment's rows that match a filter, judging by its statistics alone.
pub(crate) fn predicted_selectivity(segment: &Segment, filter: &BoundFilter) -> f64 {
    index::selectivity(filter, &segment.stats, segment.rows, &|_| {
        IndexCoverage::Not
    })
}

fn approximate_attribute(subquery: &Subquery) -> Option<&str> {
    let Subquery::Rows(query) = subquery else {
        return None;
    };
    match &query.rank_by {
        RankBy::Vector {
            attribute,
            exact: false,
            ..
        } => Some(attribute),
        _ => None,
    }
}
