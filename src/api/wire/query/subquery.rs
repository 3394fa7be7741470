//! A single query: a whole request body, or an element of `queries`.

use serde_json::{Map, Value};

use super::aggregate::{Aggregations, GroupKeys};
use super::compute::Computations;
use super::limit::{Limit, RowCount};
use super::options::QueryOptions;
use super::rank::Ranking;
use super::refinement::{Measures, RefinementOptions};
use super::rerank::ModelRerank;
use super::search::{Facets, SearchExpr};
use crate::error::{Error, Result};
use crate::query::request::{
    Aggregate, Consistency, Include, Paging, Query, RankBy, SearchQuery, Subquery,
};
use crate::types::DistanceMetric;
use crate::types::limits::QUERY_LIMIT_MAX;
use crate::wire::json::common::{AttributeNames, BoolOr, FilterExpr, Keyword};
use crate::wire::json::fields::{FromJson, Lazy, Object, Optional, UnknownFields, object};
use crate::wire::json::other_names;
use crate::wire::json::reader::{invalid, unknown_field, unknown_field_suggesting, wrong_type};

/// The default page size of a change feed.
const DEFAULT_FEED_ROWS: usize = 1_000;

object! {
    /// A query for ranked rows, or for aggregates over rows.
    #[schemars(rename = "Query")]
    pub struct SingleQuery<'a> {
        /// The order of rows. Defaults to relevance if `search` is set, and to id order if `filters` is.
        rank_by: Optional<'a, Ranking>,
        /// Maximum number of rows or groups. A query for rows needs `limit` or `top_k`.
        limit: Lazy<'a, Limit<'a>>,
        /// An alias for a numeric `limit`.
        top_k: Lazy<'a, RowCount>,
        /// Number of rows or groups to skip.
        offset: Optional<'a, usize>,
        /// Restricts the query to matching rows.
        filters: Optional<'a, FilterExpr>,
        /// Text as typed into a search box, such as `"exact phrase" +rust -java price:<10` (extension).
        search: Optional<'a, SearchExpr>,
        /// Attributes whose most frequent values among all matches are counted (extension).
        facets: Optional<'a, Facets>,
        /// The attributes to return, or true for all. Defaults to none.
        include_attributes: Optional<'a, BoolOr<AttributeNames>>,
        /// Returns all attributes except these.
        exclude_attributes: Optional<'a, AttributeNames>,
        /// Values to compute for each row: a score, `[attribute, "VectorDist", vector]` or `["Highlight", attribute]`.
        compute_attributes: Optional<'a, Computations>,
        /// Aggregates to return instead of rows, by label, such as `["Count"]` or `["Sum", attribute]`.
        aggregate_by: Optional<'a, Aggregations>,
        /// The keys to group aggregates by: attribute names or `{alias: ["ForEachUnique", attribute]}`.
        group_by: Optional<'a, GroupKeys>,
        /// The distance metric, which must match the namespace's.
        distance_metric: Optional<'a, Keyword<DistanceMetric>>,
        /// Orders the rows by a model. Not allowed inside `queries`.
        pub(crate) rerank_by: Optional<'a, ModelRerank>,
        /// Paginates over a fixed state: true for the first page, then the previous page's `next_cursor`.
        pub(crate) cursor: Optional<'a, BoolOr<CursorText<'a>>>,
        /// Whether a change feed that is streamed as events stays open and sends later changes (extension).
        pub(crate) follow: Optional<'a, bool>,
        /// Whether to evict the namespace from the cache first, to benchmark cold queries.
        pub(crate) disable_cache: Optional<'a, bool>,
        ..refinement: RefinementOptions<'a>,
        ..pub(crate) options: QueryOptions<'a>,
    }
}

/// The `next_cursor` of the previous page.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct CursorText<'a>(pub(crate) &'a str);

impl<'a> FromJson<'a> for BoolOr<CursorText<'a>> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::Bool(flag) => Ok(Self::Bool(*flag)),
            Value::String(text) => Ok(Self::Value(CursorText(text))),
            other => Err(wrong_type(path, other, "true or a string")),
        }
    }
}

/// Rejects the unknown fields of a query, with a hint that may quote its `entries`.
pub(crate) fn reject_unknown(
    unknown_fields: UnknownFields<'_>,
    entries: &Map<String, Value>,
) -> Result<()> {
    for (name, value) in unknown_fields {
        return Err(match (name, value) {
            ("fusion", Value::Null | Value::Bool(false)) => continue,
            ("fusion", _) => Error::invalid(format!("`{name}` needs `queries`")),
            _ => match other_names::suggest_for_query(name, entries) {
                Some(form) => unknown_field_suggesting(name, &form),
                None => unknown_field(name, &SingleQuery::names()),
            },
        });
    }
    Ok(())
}

impl<'a> SingleQuery<'a> {
    /// Hashes the fields that determine the rows and their order, so that a cursor cannot be used with another query.
    pub(crate) fn fingerprint(&self) -> u64 {
        let fields = [
            self.rank_by.raw(),
            self.filters.raw(),
            self.aggregate_by.raw(),
            self.group_by.raw(),
        ];
        // Appended only if set, so that cursors of queries without them stay valid.
        let fields: Vec<_> = fields
            .into_iter()
            .chain(
                self.search
                    .raw()
                    .filter(|_| self.search.is_given())
                    .map(Some),
            )
            .chain(
                self.options
                    .since
                    .raw()
                    .filter(|_| self.options.since.is_given())
                    .map(Some),
            )
            .collect();
        // Serializing parsed JSON cannot fail.
        xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(&fields).unwrap_or_default())
    }

    /// Whether the query is a change feed, which is always paginated.
    pub(crate) fn is_feed(&self) -> bool {
        self.options.since.is_given()
            && !(self.rank_by.is_given()
                || self.search.is_given()
                || self.facets.is_given()
                || self.aggregate_by.is_given())
    }

    /// Builds the engine's subquery. Errors: `Malformed` for wrong shapes, `InvalidRequest` for invalid values or combinations.
    pub(crate) fn to_subquery(
        &self,
        consistency: Consistency,
        allow_degraded: bool,
        paging: Paging,
    ) -> Result<Subquery> {
        if paging.is_on()
            && self.search.is_given()
            && !self.rank_by.is_given()
            && !self.aggregate_by.is_given()
        {
            return Err(invalid(
                "cursor",
                "needs `rank_by` with `search`: page by relevance with `offset`",
            ));
        }
        let base_query = self.base_query(consistency, allow_degraded, paging)?;
        Ok(
            match (
                self.search.get()?.map(|search| search.0),
                self.facets.get()?.map(|facets| facets.0),
            ) {
                (None, None) => base_query,
                (search, facets) => Subquery::Search(Box::new(SearchQuery {
                    base: base_query,
                    search,
                    facets,
                })),
            },
        )
    }

    fn base_query(
        &self,
        consistency: Consistency,
        allow_degraded: bool,
        paging: Paging,
    ) -> Result<Subquery> {
        if self.aggregate_by.is_given() {
            return self.aggregate(paging).map(Subquery::Totals);
        }
        if self.group_by.is_given() {
            return Err(invalid("group_by", "needs `aggregate_by`"));
        }
        let filter = self.filters.get()?.map(|filter| filter.0);
        let Ranking {
            search: rank_by,
            rescore_by,
        } = self.ranking()?;
        let refinement = self.refinement.get(rescore_by, self.measures(&rank_by))?;
        if refinement.is_some() && paging.is_on() {
            return Err(invalid(
                "cursor",
                "needs a plain order by attributes or ids: page with `offset`",
            ));
        }
        let (limit, offset) = self.limit_and_offset()?;
        let compute = self.compute_attributes.get()?.unwrap_or_default().0;
        let distance_metric = self.distance_metric.get()?.map(|metric| metric.0);
        if distance_metric.is_some() && !matches!(rank_by, RankBy::Vector { .. }) {
            return Err(invalid(
                "distance_metric",
                "expected only when ranking by a vector",
            ));
        }
        Ok(Subquery::Rows(Query {
            rank_by,
            limit: limit.total,
            per: limit.per()?,
            refinement,
            offset,
            paging,
            filter,
            include: self.include()?,
            compute,
            distance_metric,
            consistency,
            allow_degraded,
        }))
    }

    fn measures(&self, rank_by: &RankBy) -> Measures {
        let semantic = self.search.raw().and_then(|search| search.get("semantic"));
        let is_semantic =
            semantic.is_some_and(|weight| !matches!(weight, Value::Null | Value::Bool(false)));
        Measures {
            has_distances: is_semantic || matches!(rank_by, RankBy::Vector { .. }),
            has_scores: match rank_by {
                RankBy::Score(_) => true,
                RankBy::Id => self.search.is_given(),
                _ => false,
            },
        }
    }

    fn aggregate(&self, paging: Paging) -> Result<Aggregate> {
        // The API tells row queries from aggregations by shape, so mixing them is malformed.
        for (name, is_given) in [
            ("rank_by", self.rank_by.is_given()),
            ("include_attributes", self.include_attributes.is_given()),
            ("exclude_attributes", self.exclude_attributes.is_given()),
        ] {
            if is_given {
                let message = format!("expected `aggregate_by` or `{name}`, found both");
                return Err(Error::malformed(message));
            }
        }
        let metric = self.distance_metric.is_given().then_some("distance_metric");
        if let Some(name) = metric.or(self.refinement.any_given()) {
            return Err(invalid(name, "not expected with `aggregate_by`"));
        }
        let folds = self.aggregate_by.get()?.unwrap_or_default().0;
        let groups = self.group_by.get()?.unwrap_or_default().validate(&folds)?;
        let limit = self.limit()?.map(|limit| limit.total);
        if groups.is_empty() && limit.is_some() {
            return Err(Error::invalid(
                "`limit` (or `top_k`) with `aggregate_by` needs `group_by`",
            ));
        }
        if self.offset.is_given() && (groups.is_empty() || paging.is_on()) {
            let message = "requires `group_by` and cannot be combined with `cursor`";
            return Err(invalid("offset", message));
        }
        let offset = self.offset.get()?.unwrap_or(0);
        Ok(Aggregate {
            folds,
            groups,
            offset,
            limit: limit.unwrap_or(QUERY_LIMIT_MAX.saturating_sub(offset).max(1)),
            paging,
            filter: self.filters.get()?.map(|filter| filter.0),
        })
    }

    fn ranking(&self) -> Result<Ranking> {
        match (self.rank_by.get()?, self.filters.is_given()) {
            (None, has_filter)
                if has_filter
                    || self.options.since.is_given()
                    || self.search.is_given()
                    || self.facets.is_given() =>
            {
                Ok(Ranking {
                    search: RankBy::Id,
                    rescore_by: None,
                })
            }
            (None, _) => Err(Error::invalid(
                "the query is empty: expected `rank_by`, `aggregate_by` or `filters`",
            )),
            (
                Some(Ranking {
                    search: RankBy::Vector { exact: true, .. },
                    ..
                }),
                false,
            ) => Err(invalid("rank_by", "`kNN` needs `filters`; `ANN` does not")),
            (Some(ranking), _) => Ok(ranking),
        }
    }

    fn limit(&self) -> Result<Option<Limit<'a>>> {
        match (self.limit.raw(), self.top_k.raw()) {
            (Some(_), Some(_)) => Err(Error::invalid("expected `limit` or `top_k`, found both")),
            (Some(_), None) => self.limit.parse(),
            (None, _) => Ok(self.top_k.parse()?.map(Limit::from)),
        }
    }

    /// Returns the limit and offset of a query for rows.
    fn limit_and_offset(&self) -> Result<(Limit<'a>, usize)> {
        let limit = self
            .limit()?
            .or_else(|| self.is_feed().then(|| RowCount(DEFAULT_FEED_ROWS).into()))
            .ok_or_else(|| Error::invalid("missing `limit` (or `top_k`)"))?;
        let offset = self.offset.get()?.unwrap_or(0);
        if offset.saturating_add(limit.total) > QUERY_LIMIT_MAX {
            return Err(Error::invalid(format!(
                "`offset` and `limit` are too large: expected a sum of at most {QUERY_LIMIT_MAX}, found {offset} and {}",
                limit.total
            )));
        }
        Ok((limit, offset))
    }

    fn include(&self) -> Result<Include> {
        if self.include_attributes.is_given() && self.exclude_attributes.is_given() {
            return Err(Error::invalid(
                "expected `include_attributes` or `exclude_attributes`, found both",
            ));
        }
        if let Some(AttributeNames(names)) = self.exclude_attributes.get()? {
            if names.iter().any(|name| name == "id") {
                return Err(invalid("exclude_attributes", "`id` cannot be excluded"));
            }
            return Ok(Include::Except(names));
        }
        Ok(match self.include_attributes.get()? {
            None | Some(BoolOr::Bool(false)) => Include::Nothing,
            Some(BoolOr::Bool(true)) => Include::Everything,
            Some(BoolOr::Value(AttributeNames(mut names))) => {
                // The id is always returned.
                names.retain(|name| name != "id");
                Include::Only(names)
            }
        })
    }
}
