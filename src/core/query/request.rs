//! The typed query: parsed, not yet bound to a schema.

use std::sync::Arc;

use super::plan::Plan;
use crate::text::HighlightOptions;
use crate::types::document::RawValue;
use crate::types::filter::Filter;
use crate::types::{DistanceMetric, NamespaceId, WalSeq};

/// The ranking of a query.
#[derive(Debug, Clone, PartialEq)]
pub enum RankBy {
    /// Nearest vectors by ascending distance: `kNN` if `exact`, otherwise `ANN`.
    Vector {
        /// The vector attribute's name.
        attribute: String,
        /// The query: `Numbers`, or `String` holding base64 of little-endian f32.
        vector: RawValue,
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

/// A scoring expression. Scores are never negative.
#[derive(Debug, Clone, PartialEq)]
pub enum ScoreExpr {
    /// 1 where the filter matches, else 0.
    Filter(Filter),
    /// The dot product with a sparse vector attribute; only positive products match.
    Sparse {
        /// The attribute.
        attribute: String,
        /// The query: `Object`.
        vector: RawValue,
    },
    /// The BM25 score of text for a query.
    Text {
        /// The attribute.
        attribute: String,
        /// The query: text, or a list of texts.
        query: RawValue,
        /// Whether the last token is a prefix.
        last_as_prefix: bool,
    },
    /// The value of a numeric attribute, or a datetime in milliseconds.
    Attribute(String),
    /// The distance of an attribute from a value of its type; in milliseconds for datetimes.
    Dist {
        /// The attribute.
        attribute: String,
        /// The value.
        origin: RawValue,
    },
    /// The sum.
    Sum(Vec<ScoreExpr>),
    /// The maximum of the clauses and `floor`.
    Max {
        /// Clauses.
        clauses: Vec<ScoreExpr>,
        /// A constant operand.
        floor: Option<f64>,
    },
    /// A clause times a weight, which is not negative.
    Product {
        /// The weight.
        weight: f64,
        /// The clause.
        clause: Box<ScoreExpr>,
    },
    /// `x^e / (x^e + m^e)`: grows from 0 towards 1.
    Saturate {
        /// The input `x`; negative values count as 0.
        clause: Box<ScoreExpr>,
        /// `m` and `e`.
        curve: Curve,
    },
    /// `m^e / (x^e + m^e)`: falls from 1 towards 0.
    Decay {
        /// The input `x`.
        clause: Box<ScoreExpr>,
        /// `m` and `e`.
        curve: Curve,
    },
}

/// The shape of `Saturate` and `Decay`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Curve {
    /// The input at which the curve is 0.5; positive.
    pub midpoint: f64,
    /// Whether the midpoint was given as a duration, in milliseconds here.
    pub is_duration: bool,
    /// The steepness; positive.
    pub exponent: f64,
}

/// A value computed for each result row.
#[derive(Debug, Clone, PartialEq)]
pub enum Compute {
    /// The distance of a vector attribute from a vector, by the namespace's metric.
    VectorDist {
        /// The vector attribute's name.
        attribute: String,
        /// The vector, as in `RankBy::Vector`.
        vector: RawValue,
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitPer {
    /// The grouping attributes; missing values compare equal.
    pub attributes: Vec<String>,
    /// Maximum rows per group.
    pub limit: usize,
}

/// A sort key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderKey {
    /// Attribute name, or `id`.
    pub attribute: String,
    /// Descending; missing values come first in ascending, last in descending order.
    pub descending: bool,
}

/// The attributes returned with each row. The id is always returned.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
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
}

/// The pagination mode of a query.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AsOf {
    /// The last entry included.
    pub seq: WalSeq,
    /// The namespace id, as names can be reused. `None` for the namespace that currently has the name.
    pub namespace: Option<NamespaceId>,
}

/// A row query.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// The ranking.
    pub rank_by: RankBy,
    /// Maximum rows to return, 1 to 10,000.
    pub limit: usize,
    /// The per-group limit.
    pub per: Option<LimitPer>,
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
#[derive(Debug, Clone, PartialEq)]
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupBy {
    /// The label in the response.
    pub label: String,
    /// The attribute.
    pub attribute: String,
    /// Whether each distinct element of a list is a value of its own (`ForEachUnique`).
    pub each: bool,
}

/// An aggregation query, optionally grouped.
#[derive(Debug, Clone, PartialEq)]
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
    pub rank_by: Option<(String, RawValue)>,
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
    pub asks: Vec<Subquery>,
    /// Fuses the results into one list; all subqueries must then be row queries.
    pub fuse: Option<Fuse>,
    /// Whether to return the plan instead of executing it.
    pub explain: bool,
    /// Whether to attach explanations to result rows.
    pub explain_rows: bool,
    /// The consistency level; with `as_of`, it applies to the lookup of the namespace's newest state.
    pub consistency: Consistency,
    /// The historical state to read; `None` for one as fresh as `consistency` requires.
    pub as_of: Option<AsOf>,
    /// Whether unreadable segments may be skipped and reported in the response.
    pub allow_degraded: bool,
    /// The plan to force where it applies; `None` for the cheapest.
    pub plan: Option<Plan>,
    /// The target mean recall of approximate searches; `None` for 0.98.
    pub target_recall: Option<f64>,
}

impl ScoreExpr {
    /// The direct subclauses.
    fn children(&self) -> &[ScoreExpr] {
        match self {
            Self::Filter(_)
            | Self::Sparse { .. }
            | Self::Text { .. }
            | Self::Attribute(_)
            | Self::Dist { .. } => &[],
            Self::Sum(clauses) | Self::Max { clauses, .. } => clauses,
            Self::Product { clause, .. }
            | Self::Saturate { clause, .. }
            | Self::Decay { clause, .. } => std::slice::from_ref(clause),
        }
    }

    /// The text queries on attribute `name` or on `$fragment`.
    pub fn texts_of<'a>(&'a self, name: &str) -> Vec<(&'a RawValue, bool)> {
        match self {
            Self::Text {
                attribute,
                query,
                last_as_prefix,
            } => match attribute == name || attribute == "$fragment" {
                true => vec![(query, *last_as_prefix)],
                false => Vec::new(),
            },
            other => {
                let children = other.children().iter();
                children.flat_map(|child| child.texts_of(name)).collect()
            }
        }
    }

    /// Counts the clauses, including this one.
    fn clauses(&self) -> usize {
        let below = self.children().iter().map(Self::clauses);
        1 + below.sum::<usize>()
    }

    /// Counts the patterns in its filters.
    fn patterns(&self) -> usize {
        match self {
            Self::Filter(filter) => filter.patterns(),
            other => other.children().iter().map(Self::patterns).sum(),
        }
    }
}

impl Subquery {
    /// The pagination mode.
    pub fn paging(&self) -> &Paging {
        match self {
            Self::Rows(query) => &query.paging,
            Self::Totals(asked) => &asked.paging,
            Self::Recall(_) => &Paging::Off,
        }
    }

    /// The scores it ranks by or computes.
    fn scores(&self) -> Vec<&ScoreExpr> {
        let Self::Rows(query) = self else {
            return Vec::new();
        };
        let mut scores = Vec::new();
        if let RankBy::Score(score) = &query.rank_by {
            scores.push(score);
        }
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

    /// Counts the patterns in its filter and scores.
    pub fn patterns(&self) -> usize {
        let filter = match self {
            Self::Rows(query) => &query.filter,
            Self::Totals(asked) => &asked.filter,
            Self::Recall(asked) => &asked.filter,
        };
        let scores = self.scores().into_iter().map(ScoreExpr::patterns);
        filter.as_ref().map_or(0, Filter::patterns) + scores.sum::<usize>()
    }
}

impl QueryRequest {
    /// Creates a strongly consistent request with default options.
    pub fn new(asks: Vec<Subquery>) -> Self {
        Self {
            asks,
            fuse: None,
            explain: false,
            explain_rows: false,
            consistency: Consistency::Strong,
            as_of: None,
            allow_degraded: false,
            plan: None,
            target_recall: None,
        }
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
