//! The reads that each kind of query makes in one segment. Mirrors `scan/`, `aggregate/` and `fetch.rs`.

use super::trace::{Read, Stage, Trace, Unit, draw};
use crate::filter::{self, BoundFilter, Columns, Target, Verdict};
use crate::format::segment::Region;
use crate::index::tenants::Tenants;
use crate::index::{self, IndexCoverage};
use crate::query::order::{BoundOrder, OrderBy};
use crate::query::{BoundQuery, BoundRank, BoundTotals};
use crate::read::bind::BoundSubquery;
use crate::read::fetch;
use crate::read::vector::plan::SegmentAccess;
use crate::segment::is_id_leaf;
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType};
use crate::vector::ivf::SearchWork;

/// Assumed selectivity of a filter if no segment has statistics.
pub(super) const TAIL_SELECTIVITY: f64 = 0.1;
/// Stand-ins for scattered rows or clusters; more touch nearly every block anyway.
pub(super) const DRAWS_MAX: f64 = 512.0;
const PAGE_ROWS: f64 = 1_024.0;
/// The stored size of a full page of documents.
const PAGE_BYTES: f64 = 6_144.0;
/// The stored size from which the values of a column outgrow a dictionary at once.
const DICTIONARY_ROW_BYTES_MAX: f64 = 32.0;
const ID_BLOCK_BYTES: f64 = 8_192.0;
pub(super) const DICTIONARY_BLOCK_BYTES: f64 = 16_384.0;
/// Words up to this length are taken to be common; the shares of rows that common and other words occur in.
const COMMON_WORD_LETTERS: usize = 3;
const COMMON_WORD_SHARE: f64 = 0.3;
pub(super) const RARE_WORD_SHARE: f64 = 0.01;

/// A query's progress in one segment.
pub(super) struct SegmentModel<'a> {
    pub(super) trace: Trace<'a>,
    pub(super) schema: &'a NamespaceSchema,
    pub(super) rows: f64,
    /// The segment's part in the plan of the current subquery, if that is a vector search.
    pub(super) vector_search: PlannedSearch,
}

/// A segment's part in a vector plan.
#[derive(Debug, Default)]
pub(super) struct PlannedSearch {
    pub(super) access: SegmentAccess,
    pub(super) is_beside_index: bool,
    pub(super) lacks_memory: bool,
    /// The tenants that the search is confined to.
    pub(super) tenants: Option<Tenants>,
    /// The rows of these tenants for each row that matches the whole filter.
    pub(super) codes_per_match: f64,
}

impl<'a> SegmentModel<'a> {
    pub(super) fn new(trace: Trace<'a>, schema: &'a NamespaceSchema) -> Self {
        Self {
            rows: trace.reader.segment().rows as f64,
            vector_search: PlannedSearch::default(),
            trace,
            schema,
        }
    }

    /// The expected number of live rows that match a filter.
    pub(super) fn matching(&self, filter: Option<&BoundFilter>) -> f64 {
        let segment = self.trace.reader.segment();
        let lookup = |attr| {
            self.trace
                .metadata
                .as_ref()
                .map_or(IndexCoverage::Not, |cached_segment| {
                    cached_segment.footer().indexed(attr)
                })
        };
        segment.live_rows() as f64
            * filter.map_or(1.0, |filter| {
                index::selectivity(filter, &segment.stats, segment.rows, &lookup)
            })
    }

    /// Runs a subquery that matches `matching` rows here and `total_matching` in the namespace.
    pub(super) fn run(
        &mut self,
        subquery: &BoundSubquery,
        matching: f64,
        total_matching: f64,
    ) -> SearchWork {
        if let BoundSubquery::Rows(query) = subquery {
            // Scores need the statistics of pruned segments too.
            query
                .texts
                .iter()
                .for_each(|text| self.postings(text.attr, &text.tokens, text.prefix.as_deref()));
        }
        let segment = self.trace.reader.segment();
        if subquery
            .filter()
            .is_some_and(|filter| filter::prune(filter, &segment.stats) == Verdict::Never)
        {
            return SearchWork::default();
        }
        if let Some(filter) = subquery.filter() {
            self.filter(filter, matching);
        }
        match subquery {
            BoundSubquery::Rows(query) => return self.rank(query, matching, total_matching),
            BoundSubquery::Totals(totals) => self.totals(totals, matching),
            BoundSubquery::Recall(_) => {}
        }
        SearchWork::default()
    }

    fn filter(&mut self, filter: &BoundFilter, matching: f64) {
        let mut residual = Columns::default();
        let is_cached = self.trace.is_warm() && self.trace.reader.has_selected(filter);
        self.leaves(filter, is_cached, &mut residual);
        let is_narrowed = !matches!(filter, BoundFilter::Matches { .. } | BoundFilter::Not(_));
        let rows = if is_narrowed {
            2.0 * matching
        } else {
            self.rows
        };
        self.documents(Stage::Residual, &residual, rows);
    }

    /// Reads the indexes of a filter, and collects the columns that it must test row by row.
    fn leaves(&mut self, filter: &BoundFilter, is_cached: bool, residual: &mut Columns) {
        let segment = self.trace.reader.segment();
        let (attr, n_values) = match filter {
            _ if filter::prune(filter, &segment.stats) != Verdict::Maybe => return,
            BoundFilter::And(children) | BoundFilter::Or(children) => {
                return children
                    .iter()
                    .for_each(|child| self.leaves(child, is_cached, residual));
            }
            BoundFilter::Not(child) => return self.leaves(child, is_cached, residual),
            BoundFilter::Tokens { attr, test } => {
                let (tokens, prefix) = test.terms();
                if !is_cached {
                    self.postings(*attr, &tokens, prefix);
                }
                let unread_tokens = if is_cached { &[][..] } else { &tokens };
                if !test.ignores_positions() && !self.positions(*attr, unread_tokens) {
                    residual.attrs.insert(*attr);
                }
                return;
            }
            leaf if is_id_leaf(leaf) => {
                let reads = self.scattered_reads(
                    Region::Ids,
                    if is_cached {
                        0.0
                    } else {
                        (leaf.parts() as f64 - 1.0).max(1.0)
                    },
                    ID_BLOCK_BYTES,
                );
                return self.trace.read(Stage::Directory, Unit::Blocks, reads);
            }
            BoundFilter::Compare {
                target: Target::Attribute(attr),
                comparison: filter::Comparison::Eq,
                ..
            } => (*attr, Some(1)),
            BoundFilter::In {
                target: Target::Attribute(attr),
                members,
            } => (*attr, Some(members.len())),
            BoundFilter::Compare {
                target: Target::Attribute(attr),
                ..
            }
            | BoundFilter::Matches {
                target: Target::Attribute(attr),
                ..
            }
            | BoundFilter::AnyElement { attr, .. }
            | BoundFilter::AnyBetween { attr, .. }
            | BoundFilter::Missing(attr) => (*attr, None),
            other => return other.columns(residual),
        };
        let region = Region::Index(attr);
        match n_values.filter(|_| self.has_dictionary(attr)) {
            _ if self.trace.layout.ranges(region).is_empty() => filter.columns(residual),
            _ if is_cached => {}
            Some(n_values) => {
                let list_bytes = self.matching(Some(filter)) / n_values as f64;
                let (entries, lists) = (
                    self.scattered_reads(region, n_values as f64, DICTIONARY_BLOCK_BYTES),
                    self.scattered_reads(region, n_values as f64, list_bytes),
                );
                self.trace.read(Stage::Directory, Unit::Blocks, entries);
                self.trace.read(Stage::Lists, Unit::Blocks, lists);
            }
            None => self.read_whole(Stage::Directory, region),
        }
    }

    fn has_dictionary(&self, attr: AttrId) -> bool {
        let kind = self.schema.by_id(attr).map(|attribute| attribute.kind);
        matches!(
            kind,
            Some(
                AttributeType::Scalar(ScalarType::String | ScalarType::Uuid)
                    | AttributeType::Array(_)
            )
        )
    }

    fn totals(&mut self, totals: &BoundTotals, matching: f64) {
        let mut columns = Columns::default();
        columns.attrs.extend(totals.attributes());
        let is_scalar = |attr: &AttrId| {
            self.schema
                .by_id(*attr)
                .is_some_and(|attribute| matches!(attribute.kind, AttributeType::Scalar(_)))
        };
        if columns
            .attrs
            .iter()
            .all(|attr| is_scalar(attr) && self.trace.layout.bytes(Region::Index(*attr)) > 0)
        {
            columns
                .attrs
                .iter()
                .for_each(|attr| self.read_whole(Stage::Ranking, Region::Index(*attr)))
        } else {
            self.documents(Stage::Ranking, &columns, matching)
        }
    }

    fn rank(&mut self, query: &BoundQuery, matching: f64, total_matching: f64) -> SearchWork {
        let k = query.wanted() as f64;
        if let Some(tiers) = query.tiers() {
            self.tiers(tiers);
        }
        let mut columns = fetch::result_columns(query);
        let mut winners = (query.limit as f64).min(total_matching) * matching / total_matching;
        let mut work = SearchWork::default();
        match &query.rank {
            BoundRank::Vector {
                attribute, exact, ..
            } => {
                work = self.nearest(*attribute, *exact, k, matching, total_matching);
                columns.id = !columns.attrs.is_empty();
                self.ids(if columns.id { 0.0 } else { winners });
            }
            // The winners are neighbours, so they share a page.
            BoundRank::Order(order)
                if order.by_id().is_some() && matching > self.rows / PAGE_ROWS * k =>
            {
                let pages = (k * self.rows / matching / PAGE_ROWS).ceil();
                self.documents(
                    Stage::Candidates,
                    &Columns {
                        id: true,
                        ..Columns::default()
                    },
                    pages,
                );
                self.documents(Stage::Attributes, &columns, winners.min(pages));
                return work;
            }
            BoundRank::Order(order) if order.is_by_text_alone() => {
                let tokens = query
                    .texts
                    .iter()
                    .flat_map(|text| text.tokens.iter().chain(&text.prefix));
                winners =
                    winners.min(matching * tokens.map(|token| word_share(token)).sum::<f64>());
                columns.id = !columns.attrs.is_empty();
                self.ids(if columns.id { 0.0 } else { winners });
            }
            BoundRank::Order(order) => self.order(order, k.min(matching), matching),
        }
        self.documents(Stage::Attributes, &columns, winners);
        work
    }

    fn order(&mut self, order: &BoundOrder, k: f64, matching: f64) {
        let mut columns = Columns::default();
        order.columns(&mut columns);
        columns.id = true;
        let is_indexed = |attr: &AttrId| self.trace.layout.bytes(Region::Index(*attr)) > 0;
        let candidates = match (&order.by, order.by_sparse()) {
            (_, Some((attr, query))) => {
                let lists = self.scattered_reads(
                    Region::Index(attr),
                    query.len() as f64,
                    self.rows * RARE_WORD_SHARE,
                );
                self.trace.read(Stage::Lists, Unit::Blocks, lists);
                k
            }
            (OrderBy::Keys(_), _)
                if order.per.is_none() && columns.attrs.iter().all(is_indexed) =>
            {
                columns
                    .attrs
                    .iter()
                    .for_each(|attr| self.read_whole(Stage::Ranking, Region::Index(*attr)));
                if !columns.attrs.is_empty()
                    && !columns.attrs.iter().any(|attr| self.has_dictionary(*attr))
                {
                    return self.ids(k);
                }
                k
            }
            _ => matching,
        };
        self.documents(Stage::Candidates, &columns, candidates);
    }

    /// Reads the ids of `n_rows` scattered rows from the index file.
    fn ids(&mut self, n_rows: f64) {
        let are_implied = self.trace.reader.consecutive_ids().is_some();
        let n_reads = if are_implied { 0.0 } else { n_rows };
        let reads = self.scattered_reads(Region::Ids, n_reads, ID_BLOCK_BYTES);
        self.trace.read(Stage::Candidates, Unit::Bytes, reads);
    }

    /// Reads the pages of `n_rows` scattered rows.
    pub(super) fn documents(&mut self, stage: Stage, columns: &Columns, n_rows: f64) {
        let regions = columns
            .attrs
            .iter()
            .copied()
            .map(Some)
            .chain(columns.id.then_some(None))
            .map(Region::Column);
        let mut reads = Vec::new();
        for region in regions {
            let row_bytes = self.trace.layout.bytes(region) as f64 / self.rows;
            let pages = self.scattered_reads(
                region,
                n_rows,
                (row_bytes * PAGE_ROWS).min(PAGE_BYTES).max(row_bytes),
            );
            // A column chunk starts with its dictionary, unless its values are long.
            let n_dictionaries = if row_bytes < DICTIONARY_ROW_BYTES_MAX {
                pages.len()
            } else {
                0
            };
            let chunks = self
                .trace
                .region_reads(region)
                .into_iter()
                .take(n_dictionaries);
            reads.extend(
                chunks
                    .map(|(region, chunk)| (region, chunk.start..chunk.start + 1))
                    .chain(pages),
            );
        }
        if !reads.is_empty() {
            self.trace.read(stage, Unit::Blocks, reads);
        }
    }

    fn read_whole(&mut self, stage: Stage, region: Region) {
        let reads = self.trace.region_reads(region);
        self.trace.read(stage, Unit::Blocks, reads);
    }

    /// Stand-ins for `count` pieces of a region. Each region gets the same positions, as the same rows would.
    pub(super) fn scattered_reads(&self, region: Region, count: f64, n_bytes: f64) -> Vec<Read> {
        if count > DRAWS_MAX {
            return self.trace.region_reads(region);
        }
        let seed = self.trace.reader.segment().index.hash.to_le_bytes();
        let draws = 1..=(count + draw(&seed, 0)) as u64;
        draws
            .filter_map(|draw_index| self.trace.read_at(region, draw(&seed, draw_index), n_bytes))
            .collect()
    }
}

/// The assumed share of the rows that have a word.
pub(super) fn word_share(word: &str) -> f64 {
    if word.chars().count() <= COMMON_WORD_LETTERS {
        COMMON_WORD_SHARE
    } else {
        RARE_WORD_SHARE
    }
}
