//! Query results: typed rows, coverage and cost.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cursor::Cursor;
use super::request::AsOf;
use super::search::Interpretation;
use crate::text::Fragment;
use crate::types::embedding::EmbeddingUsage;
use crate::types::nesting::Containers;
use crate::types::{
    AttributeType, DistanceMetric, DocId, NamespaceSchema, Timestamp, Value, VectorElement, WalSeq,
};
use crate::vector::ivf::SearchWork;

/// A row's distance or score.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Dist {
    /// A finite vector distance; smaller is nearer. Has `f32` precision unless it exceeds `f32::MAX`.
    Distance(f64),
    /// A score: larger is better; finite.
    Score(f64),
}

/// A value computed for a row.
#[derive(Debug, Clone, PartialEq)]
pub enum ComputedValue {
    /// A distance or a score.
    Dist(Dist),
    /// Highlighted text fragments.
    Fragments(Vec<Fragment>),
    /// The difference from an earlier result.
    Change(Change),
}

/// The difference of a row between two results of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Only the later result has the row.
    Added,
    /// Both have it, and its document differs.
    Changed,
    /// Only the earlier result has it.
    Left,
}

impl Change {
    /// The name of the computed value that holds it.
    pub const FIELD: &'static str = "$change";

    /// The name that the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Left => "left",
        }
    }
}

/// A subquery's contribution to a result row.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Explanation {
    /// The subquery index, from 0.
    pub query: usize,
    /// The row's rank in the subquery, from 1.
    pub rank: usize,
    /// The row's distance or score in the subquery.
    pub dist: Option<Dist>,
    /// The query tokens that the row contains.
    pub terms: Vec<Box<str>>,
    /// Whether the row satisfies each of the subquery's conditions.
    pub satisfies: Vec<bool>,
    /// The facts that all rows of the subquery share.
    pub profile: Arc<Profile>,
}

/// The filter and the work of a subquery, for the explanations of its rows.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Profile {
    /// The metric of a vector search.
    pub metric: Option<DistanceMetric>,
    /// The filter as text.
    pub filter: Option<String>,
    /// The filter's first conditions as text.
    pub conditions: Vec<String>,
    /// Live rows excluded by the filter.
    pub filtered_out: u64,
    /// The rows considered for the ranking: by their code or vector in a vector search, otherwise all that pass the filter.
    pub candidates: u64,
    /// The work of a vector search.
    pub work: SearchWork,
    /// The steps after the search, as text.
    pub ranking_stage: Option<String>,
}

/// A result row.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// The document's id.
    pub id: DocId,
    /// Distance or score, absent when ordering by attribute.
    pub dist: Option<Dist>,
    /// The requested attributes that the row has, sorted by name; never `Value::Null`.
    pub attributes: Vec<(Arc<str>, Value)>,
    /// Computed values in request order; a distance is omitted if the row has no vector.
    pub computed: Vec<(Arc<str>, ComputedValue)>,
    /// Per-subquery explanations, if requested.
    pub explained: Vec<Explanation>,
}

/// The coverage and cost of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Coverage {
    /// The sequence of the state that was read.
    pub as_of_seq: WalSeq,
    /// Live documents in the namespace at that state.
    pub rows_total: u64,
    /// Live documents that are in no segment yet.
    pub unindexed_rows: u64,
    /// Logical bytes of the live documents at that state, prorated for segments with deletions.
    pub bytes_total: u64,
    /// Segments searched.
    pub segments_searched: u64,
    /// Segments skipped by statistics, or because they have no live rows.
    pub segments_pruned: u64,
    /// Sequential round trips to the store.
    pub round_trips: u64,
    /// Store reads.
    pub store_gets: u64,
    /// Bytes read from the store, but for the check of the log.
    pub store_bytes: u64,
    /// Bytes read from the disk cache.
    pub disk_bytes: u64,
    /// Bytes read from the memory cache.
    pub memory_bytes: u64,
    /// Compute time in microseconds.
    pub execution_us: u64,
    /// Whether the result came from the result cache.
    pub is_cached: bool,
    /// The work of embedding models, if any was called or a backfill has yet to complete the searched vectors.
    pub embedding: Option<EmbeddingUsage>,
    /// The waits of the request.
    pub waits: Waits,
}

/// The time that a request has waited, by cause, milliseconds. Waits with different causes may overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Waits {
    /// For a permit to run.
    pub admission_ms: u64,
    /// For the check of the log, and the effects of its newest entries.
    pub log_ms: u64,
    /// For a thread.
    pub cpu_ms: u64,
    /// For the object store or the disk cache.
    pub store_ms: u64,
}

/// The data omitted from a degraded result.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Degradation {
    /// The segments, ascending: claim and number.
    pub segments: Vec<String>,
    /// An upper bound on the documents omitted.
    pub rows_missing: u64,
}

/// The result of a row query.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Reply {
    /// Winners in order.
    pub rows: Vec<Row>,
    /// Coverage and cost.
    pub coverage: Coverage,
    /// Unreadable segments; `None` if the result is complete.
    pub degraded: Option<Degradation>,
}

/// An aggregate value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Total {
    /// A count, or an exact sum of integers.
    Integer(i128),
    /// A sum of floats, or a mean.
    Float(f64),
    /// A point in time.
    Datetime(Timestamp),
    /// No input values.
    Missing,
}

impl Total {
    /// The value of a count; 0 for other aggregates.
    pub fn count(&self) -> u64 {
        match self {
            Self::Integer(count) => u64::try_from(*count).unwrap_or(0),
            _ => 0,
        }
    }
}

/// A group's key (`Value::Null` for missing parts) and aggregates, in request order.
#[derive(Debug, Clone, PartialEq)]
pub struct Group {
    /// The group key.
    pub key: Vec<Value>,
    /// The aggregate values.
    pub totals: Vec<Total>,
}

/// The ground truth of one search.
#[derive(Debug, Clone, PartialEq)]
pub struct GroundTruth {
    /// The query vector.
    pub vector: Vec<f32>,
    /// The nearest rows, nearest first, with the vector attribute.
    pub nearest: Vec<Row>,
}

/// The result of a recall measurement.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RecallReport {
    /// Mean recall, 0 to 1; 1 if there were no searches.
    pub recall: f64,
    /// Mean result count of the exact searches.
    pub exhaustive_count: f64,
    /// Mean result count of the searches with default settings.
    pub ann_count: f64,
    /// The ground truth of each search, if requested.
    pub truth: Option<Vec<GroundTruth>>,
}

/// The result of one subquery.
#[derive(Debug, Clone, PartialEq)]
pub enum SubqueryResult {
    /// Winners in order.
    Rows(Vec<Row>),
    /// Ungrouped aggregates, with their labels.
    Totals(Vec<(Arc<str>, Total)>),
    /// Grouped aggregates, by ascending key.
    Groups {
        /// Names of the parts of a key.
        keys: Arc<[Arc<str>]>,
        /// Labels of the aggregates.
        labels: Arc<[Arc<str>]>,
        /// The groups.
        groups: Vec<Group>,
    },
    /// A recall measurement.
    Recall(RecallReport),
    /// The query plan.
    Plan(String),
}

impl SubqueryResult {
    /// Approximate memory usage in bytes.
    #[doc(hidden)]
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Rows(rows) => rows.iter().map(Row::memory_bytes).sum(),
            Self::Groups { groups, .. } => {
                let bytes = |group: &Group| {
                    size_of::<Group>() + size_of_val(&group.totals[..]) + values_bytes(&group.key)
                };
                groups.iter().map(bytes).sum()
            }
            Self::Recall(report) => {
                let nearest = report
                    .truth
                    .iter()
                    .flatten()
                    .flat_map(|truth| &truth.nearest);
                nearest.map(Row::memory_bytes).sum()
            }
            Self::Totals(_) | Self::Plan(_) => 0,
        }
    }

    /// The first ungrouped aggregate as a count; 0 for other kinds of result.
    pub fn count(&self) -> u64 {
        match self {
            Self::Totals(totals) => totals.first().map_or(0, |(_, total)| total.count()),
            _ => 0,
        }
    }

    /// Returns the rows; empty for other kinds of result.
    pub fn into_rows(self) -> Vec<Row> {
        match self {
            Self::Rows(rows) => rows,
            Self::Totals(_) | Self::Groups { .. } | Self::Recall(_) | Self::Plan(_) => Vec::new(),
        }
    }
}

/// The counts of one attribute.
#[derive(Debug, Clone, PartialEq)]
pub struct FacetValues {
    /// The attribute.
    pub attribute: String,
    /// Values and their matches: the most frequent first, then ascending.
    pub values: Vec<(Value, u64)>,
    /// Matches without the attribute.
    pub missing: u64,
    /// The number of distinct values; `None` if there are too many, of which only the smallest were counted.
    pub distinct: Option<u64>,
}

/// The counts of a query.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct FacetCounts {
    /// The number of matches.
    pub total: u64,
    /// The facets, in request order.
    pub facets: Vec<FacetValues>,
}

/// The additions of a search box and facets to a result.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SearchReport {
    /// The interpretation of the search box.
    pub interpretation: Option<Interpretation>,
    /// The counts of the facets.
    pub facets: Option<FacetCounts>,
}

impl SearchReport {
    /// Approximate memory usage in bytes.
    #[doc(hidden)]
    pub fn memory_bytes(&self) -> usize {
        let facets = self.facets.iter().flat_map(|counts| &counts.facets);
        let values = facets
            .flat_map(|facet| &facet.values)
            .map(|(value, _)| value);
        values_bytes(values)
            + self
                .interpretation
                .as_ref()
                .map_or(0, |search| 2 * search.query.len())
    }

    /// The report of a list that combines the results of several subqueries; `None` if they have none.
    pub fn combine(reports: Vec<Self>) -> Option<Self> {
        reports
            .into_iter()
            .reduce(|first_report, later_report| Self {
                interpretation: first_report.interpretation.or(later_report.interpretation),
                facets: first_report.facets.or(later_report.facets),
            })
    }
}

/// The element types in which the vectors of a response are stored, by attribute.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VectorElements(BTreeMap<String, VectorElement>);

impl VectorElements {
    /// Collects those of the namespaces of a query. Where they differ, the type is `f32`, which holds the numbers of all.
    pub fn of<'a>(schemas: impl IntoIterator<Item = &'a NamespaceSchema>) -> Self {
        let mut elements = BTreeMap::new();
        for (name, attribute) in schemas.into_iter().flat_map(|schema| &schema.attributes) {
            if let AttributeType::Vector { element, .. } = attribute.kind {
                let common_element = elements.entry(name.clone()).or_insert(element);
                if *common_element != element {
                    *common_element = VectorElement::F32;
                }
            }
        }
        Self(elements)
    }

    /// The element type of an attribute; `f32` for any but a single vector.
    pub fn get(&self, attribute: &str) -> VectorElement {
        self.0.get(attribute).copied().unwrap_or(VectorElement::F32)
    }
}

/// The results of all subqueries of a request, read from one state.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct QueryResponse {
    /// A result per subquery, in order.
    pub found: Vec<SubqueryResult>,
    /// A report for each result, or none if no subquery has a search box or facets.
    pub reports: Vec<SearchReport>,
    /// Combined coverage and cost.
    pub coverage: Coverage,
    /// Unreadable segments; `None` if the results are complete.
    pub degraded: Option<Degradation>,
    /// The cursor of the next page; `None` on the last page or without pagination.
    pub next: Option<Cursor>,
    /// The paths of the attributes that belong to objects.
    pub nesting: Containers,
    /// The element types of the vector attributes.
    pub vector_elements: VectorElements,
    /// The namespace's distance metric.
    pub metric: Option<DistanceMetric>,
    /// The `since` that resumes after these changes; `None` without `since`, or if more pages follow.
    pub next_since: Option<AsOf>,
}

impl QueryResponse {
    /// A result per subquery, in order.
    pub fn results(&self) -> &[SubqueryResult] {
        &self.found
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        let results = self.found.iter().map(SubqueryResult::memory_bytes);
        let reports = self.reports.iter().map(SearchReport::memory_bytes);
        let paths = self.nesting.0.keys().chain(self.vector_elements.0.keys());
        let paths = paths.map(|path| size_of::<(String, usize)>() + path.len());
        (size_of::<Self>() + results.chain(reports).chain(paths).sum::<usize>()) as u64
    }
}

impl Row {
    /// The name of the attribute with a row's namespace, in a query over several.
    pub const NAMESPACE_FIELD: &'static str = "$namespace";

    /// The value of a returned attribute.
    pub fn attribute(&self, name: &str) -> Option<&Value> {
        let mut attributes = self.attributes.iter();
        attributes.find_map(|(own_name, value)| (**own_name == *name).then_some(value))
    }

    /// The namespace, in a query over several.
    pub fn namespace(&self) -> Option<&Arc<str>> {
        match self.attribute(Self::NAMESPACE_FIELD)? {
            Value::String(name) => Some(name),
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn set_namespace(&mut self, name: &Arc<str>) {
        let position =
            (self.attributes).partition_point(|(other, _)| **other < *Self::NAMESPACE_FIELD);
        let value = Value::String(Arc::clone(name));
        (self.attributes).insert(position, (Self::NAMESPACE_FIELD.into(), value));
    }

    /// The pair that tells it from all other rows of a result.
    pub(super) fn identity(&self) -> (DocId, Option<Arc<str>>) {
        (self.id.clone(), self.namespace().cloned())
    }

    fn memory_bytes(&self) -> usize {
        let id = match &self.id {
            DocId::String(id) => id.len(),
            DocId::Uint(_) | DocId::Uuid(_) => 0,
        };
        let fragments = self.computed.iter().flat_map(|(_, value)| match value {
            ComputedValue::Fragments(fragments) => &fragments[..],
            ComputedValue::Dist(_) | ComputedValue::Change(_) => &[],
        });
        let fragments = fragments.map(|fragment| size_of::<Fragment>() + fragment.text.len());
        let terms = self
            .explained
            .iter()
            .flat_map(|explanation| &explanation.terms)
            .map(|term| size_of_val(term) + term.len());
        let lists = size_of_val(&self.attributes[..])
            + size_of_val(&self.computed[..])
            + size_of_val(&self.explained[..]);
        size_of::<Self>()
            + id
            + lists
            + values_bytes(self.attributes.iter().map(|(_, value)| value))
            + fragments.chain(terms).sum::<usize>()
    }
}

fn values_bytes<'a>(values: impl IntoIterator<Item = &'a Value>) -> usize {
    let heap = |value: &Value| match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Vector(numbers) => size_of_val(&numbers[..]),
        Value::Sparse(entries) => entries
            .iter()
            .map(|entry| size_of_val(entry) + entry.0.len())
            .sum(),
        Value::Array(items) => values_bytes(&items[..]),
        _ => 0,
    };
    values
        .into_iter()
        .map(|value| size_of::<Value>() + heap(value))
        .sum()
}

impl From<Reply> for QueryResponse {
    fn from(reply: Reply) -> Self {
        Self {
            found: vec![SubqueryResult::Rows(reply.rows)],
            coverage: reply.coverage,
            degraded: reply.degraded,
            ..Self::default()
        }
    }
}

impl From<QueryResponse> for Reply {
    /// Takes the rows of the first subquery.
    fn from(response: QueryResponse) -> Self {
        let rows = response
            .found
            .into_iter()
            .next()
            .map(SubqueryResult::into_rows);
        let rows = rows.unwrap_or_default();
        Self {
            rows,
            coverage: response.coverage,
            degraded: response.degraded,
        }
    }
}
