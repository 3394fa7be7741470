//! The typed query: parsed, not yet bound to a schema.

mod fingerprint;
mod refinement;
mod score;
mod search;
mod vector;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::plan::Plan;
use crate::text::HighlightOptions;
use crate::types::document::RawValue;
use crate::types::filter::Filter;
use crate::types::policy::RowPolicy;
use crate::types::{DistanceMetric, NamespaceId, NamespaceName, Timestamp, WalSeq};

pub use fingerprint::Fingerprint;
pub use refinement::{Diversity, FusedRanking, Refinement};
pub use score::{Curve, ScoreExpr};
pub use search::{Facet, SearchBox, SearchField, SearchQuery};
pub use vector::{Embed, VectorInput};

/// The ranking of a query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub enum RankBy {
    /// Nearest vectors by ascending distance: `kNN` if `exact`, otherwise `ANN`.
    Vector {
        /// The vector attribute's name.
        attribute: String,
        /// The query.
        vector: VectorInput,
        /// Whether `kNN` was requested, which requires a filter.
        exact: bool,
    },
    /// By attributes or `id`, then by id ascending.
    Order(Vec<OrderKey>),
    /// By a score, highest first, then by id ascending.
    Score(ScoreExpr),
    /// No rank given, only filters: by id ascending.
    Id,
}

/// A value computed for each result row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub enum Compute {
    /// The distance of a vector attribute from a vector, by its metric.
    VectorDist {
        /// The vector attribute's name.
        attribute: String,
        /// The vector.
        vector: VectorInput,
    },
    /// A score.
    Score(ScoreExpr),
    /// The text fragments most relevant to a query.
    Highlight {
        /// The attribute.
        attribute: String,
        /// Fragment selection and output options.
        form: HighlightOptions,
        /// Overrides the query's ranking for fragments; `$fragment` refers to the attribute.
        rank_by: Option<ScoreExpr>,
    },
}

/// A limit on result rows per group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LimitPer {
    /// The grouping attributes; missing values compare equal.
    pub attributes: Vec<String>,
    /// Maximum rows per group.
    pub limit: usize,
}

/// A sort key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderKey {
    /// Attribute name, or `id`.
    pub attribute: String,
    /// Descending; missing values come first in ascending, last in descending order.
    pub descending: bool,
}

/// The attributes returned with each row. The id is always returned.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Include {
    /// None.
    #[default]
    Nothing,
    /// All, vectors included.
    Everything,
    /// Only these; an unknown name is an error.
    Only(Vec<String>),
    /// All but these; unknown names are ignored.
    Except(Vec<String>),
}

/// The read consistency level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Consistency {
    /// Sees every write acknowledged before the request arrived.
    #[default]
    Strong,
    /// Bounded staleness, measured by this node's monotonic clock.
    Eventual {
        /// Maximum age of the last probe, in seconds.
        max_staleness_seconds: u64,
    },
    /// Sees at least this sequence.
    Session {
        /// The sequence returned by a write.
        min_seq: WalSeq,
    },
    /// Sees the transactions of a followed table up to this position. A server waits for it; the engine alone fails at once.
    PostgresLsn(crate::types::position::Lsn),
}

/// The pagination mode of a query.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Paging {
    /// No pagination.
    #[default]
    Off,
    /// The first page; the response carries a cursor.
    First,
    /// The page after this sort key, which the previous page returned.
    After(Arc<[u8]>),
}

impl Paging {
    /// Whether the query is paginated.
    pub fn is_on(&self) -> bool {
        *self != Self::Off
    }
}

/// A historical state, identified by its log position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AsOf {
    /// The last entry included.
    pub seq: WalSeq,
    /// The namespace id, as names can be reused. `None` for the namespace that currently has the name.
    pub namespace: Option<NamespaceId>,
}

/// A point in a namespace's history.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Point {
    /// A log position.
    Seq(AsOf),
    /// The last entry written at or before a time, by its writer's clock.
    Time(Timestamp),
    /// The snapshot of this name.
    Snapshot(Arc<str>),
}

impl From<AsOf> for Point {
    fn from(as_of: AsOf) -> Self {
        Self::Seq(as_of)
    }
}

impl From<WalSeq> for Point {
    fn from(seq: WalSeq) -> Self {
        Self::Seq(AsOf {
            seq,
            namespace: None,
        })
    }
}

/// A row query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    /// The ranking.
    pub rank_by: RankBy,
    /// Maximum rows to return, 1 to 10,000.
    pub limit: usize,
    /// The per-group limit.
    pub per: Option<LimitPer>,
    /// The options of the ranking stage. Other servers run only the search.
    #[serde(skip)]
    pub refinement: Option<Box<Refinement>>,
    /// Rows to skip first.
    pub offset: usize,
    /// The pagination mode.
    pub paging: Paging,
    /// The filter.
    pub filter: Option<Filter>,
    /// Attributes to return.
    pub include: Include,
    /// Values to compute, with their names in the response.
    pub compute: Vec<(String, Compute)>,
    /// `distance_metric`, which must equal the namespace's.
    pub distance_metric: Option<DistanceMetric>,
    /// Freshness.
    pub consistency: Consistency,
    /// Whether unreadable segments may be skipped and reported in the response.
    pub allow_degraded: bool,
}

/// An aggregate function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Fold {
    /// The number of rows.
    Count,
    /// The sum of an attribute's values; missing ones are skipped.
    Sum(String),
    /// The mean; missing if there are no values.
    Mean(String),
    /// The minimum; missing if there are no values.
    Least(String),
    /// The maximum; missing if there are no values.
    Greatest(String),
    /// The approximate quantile, 0 to 1; missing if there are no values.
    Percentile(String, f64),
}

/// A component of the group key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupBy {
    /// The label in the response.
    pub label: String,
    /// The attribute.
    pub attribute: String,
    /// Whether each distinct element of a list is a value of its own (`ForEachUnique`).
    pub each: bool,
}

/// An aggregation query, optionally grouped.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Aggregate {
    /// The aggregate functions with their labels; 1 to 8.
    pub folds: Vec<(String, Fold)>,
    /// The group key; if empty, all rows form one group.
    pub groups: Vec<GroupBy>,
    /// Groups to skip.
    pub offset: usize,
    /// Maximum groups to return in key order, 1 to 10,000.
    pub limit: usize,
    /// The pagination mode.
    pub paging: Paging,
    /// The row filter.
    pub filter: Option<Filter>,
}

/// A recall measurement over sample searches.
#[derive(Debug, Clone, PartialEq)]
pub struct Recall {
    /// The number of searches; query vectors are sampled from the documents using `seed`.
    pub searches: usize,
    /// An attribute and query vector for a single search, instead of sampling.
    pub rank_by: Option<(String, VectorInput)>,
    /// Results per search.
    pub top_k: usize,
    /// The row filter.
    pub filter: Option<Filter>,
    /// Whether to return the ground truth.
    pub with_truth: bool,
    /// The sampling seed.
    pub seed: u64,
}

/// A subquery of a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Subquery {
    /// Ranked rows. Consistency and `allow_degraded` come from the request.
    Rows(Query),
    /// Aggregates.
    Totals(Aggregate),
    /// A recall measurement.
    Recall(Recall),
    /// Rows or aggregates with a search box or facets.
    Search(Box<SearchQuery>),
}

/// The fusion method.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum FuseBy {
    /// Reciprocal rank fusion (Cormack, Clarke and Buettcher, 2009): the sum of `weight / (constant + rank)` over the
    /// subqueries that returned the row. Ranks start at 1.
    Ranks {
        /// Added to each rank; above 0.
        constant: f64,
    },
    /// The weighted sum of scores, min-max normalized per subquery.
    Scores,
}

/// The default constant of reciprocal rank fusion, added to each rank.
pub const RANK_CONSTANT: f64 = 60.0;

/// Parameters for fusing subquery results into one list.
#[derive(Debug, Clone, PartialEq)]
pub struct Fuse {
    /// The fusion method.
    pub by: FuseBy,
    /// A positive weight per subquery. Score fusion also accepts 0, which excludes the subquery.
    pub weights: Vec<f64>,
    /// Maximum rows to return.
    pub limit: usize,
    /// Rows to skip first; `offset + limit` is at most 10,000.
    pub offset: usize,
}

/// A query request: subqueries that all read one state.
#[derive(Debug, Clone, PartialEq)]
pub struct QueryRequest {
    /// 1 to 16 subqueries.
    pub subqueries: Vec<Subquery>,
    /// Fuses the results into one list; all subqueries must then be row queries.
    pub fuse: Option<Fuse>,
    /// The ranking stage of that list.
    pub fused: FusedRanking,
    /// The namespaces whose rows count beside those of the request's own.
    pub other_namespaces: Vec<NamespaceName>,
    /// Whether to return the plan instead of executing it.
    pub explain: bool,
    /// Whether to attach explanations to result rows.
    pub explain_rows: bool,
    /// The consistency level; with `as_of`, it applies to the lookup of the namespace's newest state.
    pub consistency: Consistency,
    /// The historical state to read; `None` for one as fresh as `consistency` requires.
    pub as_of: Option<Point>,
    /// The earlier state to compare with: only rows that were added, changed or left since then are returned.
    pub since: Option<Point>,
    /// Whether unreadable segments may be skipped and reported in the response.
    pub allow_degraded: bool,
    /// The plan to force where it applies; `None` for the cheapest.
    pub plan: Option<Plan>,
    /// The target mean recall of approximate searches; `None` for 0.98.
    pub target_recall: Option<f64>,
    /// The reader's row security policy; `None` shows everything.
    pub policy: Option<Arc<RowPolicy>>,
}

impl Subquery {
    /// The subquery without its search box and facets.
    pub fn base(&self) -> &Self {
        match self {
            Self::Search(search) => search.base.base(),
            plain => plain,
        }
    }

    /// The query for rows, without its search box and facets.
    pub fn rows_mut(&mut self) -> Option<&mut Query> {
        match self {
            Self::Rows(query) => Some(query),
            Self::Search(search) => search.base.rows_mut(),
            Self::Totals(_) | Self::Recall(_) => None,
        }
    }

    /// The pagination mode.
    pub fn paging(&self) -> &Paging {
        match self {
            Self::Rows(query) => &query.paging,
            Self::Totals(aggregate) => &aggregate.paging,
            Self::Recall(_) => &Paging::Off,
            Self::Search(search) => search.base.paging(),
        }
    }

    /// The scores it ranks by or computes.
    #[doc(hidden)]
    pub fn scores(&self) -> Vec<&ScoreExpr> {
        let Self::Rows(query) = self.base() else {
            return Vec::new();
        };
        let mut scores = Vec::new();
        if let RankBy::Score(score) = &query.rank_by {
            scores.push(score);
        }
        scores.extend(
            query
                .refinement
                .iter()
                .flat_map(|options| &options.rescore_by),
        );
        scores.extend(
            query
                .compute
                .iter()
                .filter_map(|(_, compute)| match compute {
                    Compute::Score(score) => Some(score),
                    Compute::Highlight { rank_by, .. } => rank_by.as_ref(),
                    Compute::VectorDist { .. } => None,
                }),
        );
        scores
    }

    /// Counts the clauses in its scores.
    pub fn clauses(&self) -> usize {
        self.scores().into_iter().map(ScoreExpr::clauses).sum()
    }

    /// The filter, apart from a search box.
    pub fn filter(&self) -> Option<&Filter> {
        match self {
            Self::Rows(query) => query.filter.as_ref(),
            Self::Totals(aggregate) => aggregate.filter.as_ref(),
            Self::Recall(recall) => recall.filter.as_ref(),
            Self::Search(search) => search.base.filter(),
        }
    }

    /// Counts the patterns in its filter and scores.
    pub fn patterns(&self) -> usize {
        self.sum_over_filters(Filter::patterns)
    }

    /// Counts the bytes of text in the token filters of its filter and scores.
    pub fn token_bytes(&self) -> usize {
        self.sum_over_filters(Filter::token_bytes)
    }

    fn sum_over_filters(&self, measure: fn(&Filter) -> usize) -> usize {
        let scores = self.scores().into_iter();
        let in_scores: usize = scores.map(|score| score.sum_over_filters(measure)).sum();
        self.filter().map_or(0, measure) + in_scores
    }
}

impl Query {
    /// Creates a strongly consistent query for ids, without a filter.
    pub fn new(rank_by: RankBy, limit: usize) -> Self {
        Self {
            rank_by,
            limit,
            per: None,
            refinement: None,
            offset: 0,
            paging: Paging::Off,
            filter: None,
            include: Include::Nothing,
            compute: Vec::new(),
            distance_metric: None,
            consistency: Consistency::Strong,
            allow_degraded: false,
        }
    }

    /// The scores that it ranks by or computes.
    pub fn scores_mut(&mut self) -> impl Iterator<Item = &mut ScoreExpr> {
        let ranking = match &mut self.rank_by {
            RankBy::Score(score) => Some(score),
            _ => None,
        };
        let second = self
            .refinement
            .iter_mut()
            .flat_map(|options| &mut options.rescore_by);
        let computed = self
            .compute
            .iter_mut()
            .filter_map(|(_, compute)| match compute {
                Compute::Score(score) => Some(score),
                _ => None,
            });
        ranking.into_iter().chain(second).chain(computed)
    }

    /// Creates the query for one whole document.
    pub fn document(id: RawValue) -> Self {
        Self {
            filter: Some(Filter::Id(id)),
            include: Include::Everything,
            ..Self::new(RankBy::Id, 1)
        }
    }
}

impl Aggregate {
    /// Creates the query that counts the rows matching `filter`.
    pub fn count(filter: Option<Filter>) -> Self {
        Self {
            folds: vec![("count".to_owned(), Fold::Count)],
            groups: Vec::new(),
            offset: 0,
            limit: 1,
            paging: Paging::Off,
            filter,
        }
    }
}

impl QueryRequest {
    /// The ranking stage of the fused list, as that of a query whose rows have scores; `None` if it has none.
    pub fn fused_stage(&self) -> Option<Query> {
        let fuse = self.fuse.as_ref().filter(|_| self.fused.has_stage())?;
        Some(Query {
            per: self.fused.per.clone(),
            refinement: self.fused.refinement.clone(),
            offset: fuse.offset,
            include: Include::Everything,
            ..Query::new(RankBy::Id, fuse.limit)
        })
    }

    /// The query of a change feed: a request with `since` for rows in id order.
    pub fn feed(&self) -> Option<&Query> {
        match (self.subqueries.as_slice(), &self.since, &self.fuse) {
            ([Subquery::Rows(query)], Some(_), None) if query.rank_by == RankBy::Id => Some(query),
            _ => None,
        }
    }

    /// Creates a strongly consistent request with default options.
    pub fn new(subqueries: Vec<Subquery>) -> Self {
        Self {
            subqueries,
            fuse: None,
            fused: FusedRanking::default(),
            other_namespaces: Vec::new(),
            explain: false,
            explain_rows: false,
            consistency: Consistency::Strong,
            as_of: None,
            since: None,
            allow_degraded: false,
            plan: None,
            target_recall: None,
            policy: None,
        }
    }

    /// Adds the subqueries of another request. They run under the options of this one.
    pub fn append(&mut self, other: Self) {
        self.subqueries.extend(other.subqueries);
    }
}

impl From<Query> for QueryRequest {
    fn from(query: Query) -> Self {
        Self {
            consistency: query.consistency,
            allow_degraded: query.allow_degraded,
            ..Self::new(vec![Subquery::Rows(query)])
        }
    }
}
