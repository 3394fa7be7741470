//! Query results: typed rows, coverage and cost.

use std::sync::Arc;

use super::cursor::Cursor;
use crate::text::Fragment;
use crate::types::{DocId, Timestamp, Value, WalSeq};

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
}

/// A subquery's contribution to a result row.
#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    /// The subquery index, from 0.
    pub query: usize,
    /// The row's rank in the subquery, from 1.
    pub rank: usize,
    /// The row's distance or score in the subquery.
    pub dist: Option<Dist>,
    /// The query tokens that the row contains.
    pub terms: Vec<Box<str>>,
    /// Live rows excluded by the subquery's filter.
    pub filtered_out: u64,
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
    /// Bytes read from the store.
    pub store_bytes: u64,
    /// Bytes read from the disk cache.
    pub disk_bytes: u64,
    /// Bytes read from the memory cache.
    pub memory_bytes: u64,
    /// Compute time in microseconds.
    pub execution_us: u64,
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
    /// Returns the rows; empty for other kinds of result.
    pub fn into_rows(self) -> Vec<Row> {
        match self {
            Self::Rows(rows) => rows,
            Self::Totals(_) | Self::Groups { .. } | Self::Recall(_) | Self::Plan(_) => Vec::new(),
        }
    }
}

/// The results of all subqueries of a request, read from one state.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct QueryResponse {
    /// A result per subquery, in order.
    pub found: Vec<SubqueryResult>,
    /// Combined coverage and cost.
    pub coverage: Coverage,
    /// Unreadable segments; `None` if the results are complete.
    pub degraded: Option<Degradation>,
    /// The cursor of the next page; `None` on the last page or without pagination.
    pub next: Option<Cursor>,
}

impl From<Reply> for QueryResponse {
    fn from(reply: Reply) -> Self {
        Self {
            found: vec![SubqueryResult::Rows(reply.rows)],
            coverage: reply.coverage,
            degraded: reply.degraded,
            next: None,
        }
    }
}

impl From<QueryResponse> for Reply {
    /// Takes the rows of the first subquery.
    fn from(answers: QueryResponse) -> Self {
        let rows = answers
            .found
            .into_iter()
            .next()
            .map(SubqueryResult::into_rows);
        let rows = rows.unwrap_or_default();
        Self {
            rows,
            coverage: answers.coverage,
            degraded: answers.degraded,
        }
    }
}
