//! The requests that a program builds by hand.
//!
//! Programs write these types as literals, so a new field or variant would break them. They therefore stay as they are, and
//! `convert.rs` maps them to the engine's own, which are free to grow. New options reach programs through the builders.

mod convert;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::query::plan::Plan;
use crate::query::request as inner;
use crate::query::request::{
    Aggregate, Consistency, Facet, Fingerprint, Fuse, Include, LimitPer, OrderKey, Paging, Point,
    ScoreExpr, SearchField,
};
use crate::query::search::typos::Correction;
use crate::query::search::{StoredSpellings, Translation};
use crate::text::HighlightOptions;
use crate::types::document::RawValue;
use crate::types::filter::Filter;
use crate::types::policy::RowPolicy;
use crate::types::{DistanceMetric, NamespaceSchema};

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

/// The ranking of a query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum RankBy {
    /// Nearest vectors by ascending distance: `kNN` if `exact`, otherwise `ANN`.
    Vector {
        /// The vector attribute's name.
        attribute: String,
        /// The query: `Numbers`, `String` holding base64 of little-endian f32, or a text to embed, from `Embed::into_vector`.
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

/// A value computed for each result row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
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

/// A subquery with a search box, facets or both.
#[derive(Debug, Clone, PartialEq)]
pub struct SearchQuery {
    /// Rows or aggregates. The search box narrows them, and ranks rows that have no other ranking.
    pub base: Subquery,
    /// The search box.
    pub search: Option<SearchBox>,
    /// The facets; an empty list counts only the matches.
    pub facets: Option<Vec<Facet>>,
}

/// The text of a search box, and the application's options for it.
#[derive(Debug, Clone, PartialEq)]
pub struct SearchBox {
    /// The text as typed.
    pub text: String,
    /// The attributes that unqualified words search; if empty, all with full-text search.
    pub fields: Vec<SearchField>,
    /// Whether words without an operator are all required.
    pub requires_all: bool,
    /// Whether the last word may be unfinished.
    pub last_as_prefix: bool,
    /// Whether words that no document contains are corrected.
    pub corrects_typos: bool,
}

/// A text in place of a query vector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Embed(inner::Embed);

impl QueryRequest {
    /// Creates a strongly consistent request with default options.
    pub fn new(subqueries: Vec<Subquery>) -> Self {
        Self {
            asks: subqueries,
            ..inner::QueryRequest::new(Vec::new()).into()
        }
    }

    /// Adds the subqueries of another request. They run under the options of this one.
    pub fn append(&mut self, other: Self) {
        self.asks.extend(other.asks);
    }

    /// The query of a change feed: a request with `since` for rows in id order.
    pub fn feed(&self) -> Option<&Query> {
        match self.asks.as_slice() {
            [Subquery::Rows(query)] if self.to_inner().feed().is_some() => Some(query),
            _ => None,
        }
    }

    /// Summarizes the request; `None` if its result must not be reused.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        self.to_inner().fingerprint()
    }

    /// Returns the request at the default consistency, which selects the state but does not affect its result.
    pub fn normalized(&self) -> Self {
        self.to_inner().normalized().into()
    }

    pub(super) fn to_inner(&self) -> inner::QueryRequest {
        self.clone().into()
    }
}

impl From<Query> for QueryRequest {
    fn from(query: Query) -> Self {
        inner::QueryRequest::from(inner::Query::from(query)).into()
    }
}

impl Subquery {
    /// The subquery without its search box and facets.
    pub fn base(&self) -> &Self {
        match self {
            Self::Search(search) => search.base.base(),
            plain => plain,
        }
    }

    /// The pagination mode.
    pub fn paging(&self) -> &Paging {
        match self.base() {
            Self::Rows(Query { paging, .. }) | Self::Totals(Aggregate { paging, .. }) => paging,
            Self::Recall(_) | Self::Search(_) => &Paging::Off,
        }
    }

    /// The filter, apart from a search box.
    pub fn filter(&self) -> Option<&Filter> {
        match self {
            Self::Rows(Query { filter, .. })
            | Self::Totals(Aggregate { filter, .. })
            | Self::Recall(Recall { filter, .. }) => filter.as_ref(),
            Self::Search(search) => search.base.filter(),
        }
    }

    /// Counts the clauses in its scores.
    pub fn clauses(&self) -> usize {
        inner::Subquery::from(self.clone()).clauses()
    }

    /// Counts the patterns in its filter and scores.
    pub fn patterns(&self) -> usize {
        inner::Subquery::from(self.clone()).patterns()
    }

    /// Counts the bytes of text in the token filters of its filter and scores.
    pub fn token_bytes(&self) -> usize {
        inner::Subquery::from(self.clone()).token_bytes()
    }
}

impl Query {
    /// Creates a strongly consistent query for ids, without a filter.
    pub fn new(rank_by: RankBy, limit: usize) -> Self {
        inner::Query::new(rank_by.into(), limit).into()
    }

    /// Creates the query for one whole document.
    pub fn document(id: RawValue) -> Self {
        inner::Query::document(id).into()
    }
}

impl SearchBox {
    /// Creates a search box with default options.
    pub fn new(text: impl Into<String>) -> Self {
        inner::SearchBox::new(text).into()
    }

    /// Creates a search box for text that is no query: all of it is searched as words, whatever signs it has.
    pub fn plain(text: &str) -> Self {
        inner::SearchBox::plain(text).into()
    }

    /// Also ranks by the embedding of the text, with a weight of 0 to 1 against its words. Needs an embedded attribute.
    #[must_use]
    pub fn with_semantic(self, weight: f64) -> Self {
        inner::SearchBox {
            semantic: Some(weight),
            ..self.into()
        }
        .into()
    }

    /// Translates the text, replacing words by their `corrections`. Errors: `InvalidRequest` for an unknown attribute in `fields`.
    pub fn translate(
        &self,
        schema: &NamespaceSchema,
        corrections: &[Correction],
    ) -> Result<Translation> {
        inner::SearchBox::from(self.clone()).translate(schema, corrections)
    }

    /// Like [`Self::translate`], and adds the variants and synonyms of words.
    pub fn translate_with(
        &self,
        schema: &NamespaceSchema,
        spellings: &StoredSpellings,
    ) -> Result<Translation> {
        inner::SearchBox::from(self.clone()).translate_with(schema, spellings)
    }
}

impl Embed {
    /// Stands for the embedding of `text` by the model in the schema. The query may then name the text attribute or its vector.
    pub fn new(text: &str) -> Self {
        Self(inner::Embed::new(text))
    }

    /// Uses another model of the settings. The vector attribute then needs no embedding in the schema.
    #[must_use]
    pub fn with_model(self, model: &str) -> Self {
        Self(inner::Embed {
            model: Some(model.into()),
            ..self.0
        })
    }

    /// Converts to the `vector` of a ranking or a distance.
    pub fn into_vector(self) -> RawValue {
        convert::encode_vector(inner::VectorInput::Text(self.0))
    }
}
