//! The builder of queries.

use super::{Filter, Literal};
use crate::error::{Error, Result};
use crate::query::request::{
    self, Aggregate, Consistency, Fuse, FuseBy, Include, OrderKey, Paging, QueryRequest,
    RANK_CONSTANT, RankBy, ScoreExpr, Subquery,
};
use crate::query::search::{SearchBox, SearchQuery};

const DEFAULT_LIMIT: usize = 10;

/// Ranks by the distance of a vector attribute from `vector`: approximate nearest-neighbour search.
pub fn nearest(attribute: &str, vector: &[f32]) -> Query {
    Query::new(Ranking::Single(RankBy::Vector {
        attribute: attribute.to_owned(),
        vector: Literal::from(vector).0,
        exact: false,
    }))
}

/// Ranks by the BM25 score of a full-text attribute for `text`.
pub fn bm25(attribute: &str, text: &str) -> Query {
    Query::new(Ranking::Single(RankBy::Score(ScoreExpr::Text {
        attribute: attribute.to_owned(),
        query: Literal::from(text).0,
        last_as_prefix: false,
    })))
}

/// Ranks by relevance to text as typed into a search box, such as `"exact phrase" +rust -java price:<10`. No text is an error.
pub fn search(text: &str) -> Query {
    Query {
        search: Some(SearchBox::new(text)),
        ..Query::new(Ranking::Single(RankBy::Id))
    }
}

/// Sorts by 1 to 8 keys from [`asc`] and [`desc`], then by id.
pub fn order_by(keys: impl IntoIterator<Item = OrderKey>) -> Query {
    Query::new(Ranking::Single(RankBy::Order(keys.into_iter().collect())))
}

/// An ascending key: an attribute or `id`. Missing values come first.
pub fn asc(attribute: &str) -> OrderKey {
    OrderKey {
        attribute: attribute.to_owned(),
        descending: false,
    }
}

/// A descending key: an attribute or `id`. Missing values come last.
pub fn desc(attribute: &str) -> OrderKey {
    OrderKey {
        descending: true,
        ..asc(attribute)
    }
}

/// Combines 2 to 16 queries by reciprocal rank fusion.
///
/// The filter and consistency of the result apply to all of them; its limit and selection to those without their own.
pub fn hybrid(queries: impl IntoIterator<Item = Query>) -> Query {
    Query::new(Ranking::Fusion(queries.into_iter().collect()))
}

/// A query, started by [`nearest`], [`bm25`], [`search`], [`order_by`] or [`hybrid`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Query {
    ranking: Ranking,
    search: Option<SearchBox>,
    limit: Option<usize>,
    offset: usize,
    filter: Option<Filter>,
    include: Option<Include>,
    consistency: Consistency,
    weight: f64,
}

#[derive(Debug, Clone)]
enum Ranking {
    Single(RankBy),
    Fusion(Vec<Query>),
}

impl Query {
    fn new(ranking: Ranking) -> Self {
        Self {
            ranking,
            search: None,
            limit: None,
            offset: 0,
            filter: None,
            include: None,
            consistency: Consistency::Strong,
            weight: 1.0,
        }
    }

    /// Sets the maximum number of hits: 1 to 10,000, by default 10.
    pub fn limit(mut self, limit: usize) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Skips the first hits. Offset and limit add up to at most 10,000.
    pub fn offset(mut self, offset: usize) -> Self {
        self.offset = offset;
        self
    }

    /// Restricts the query to matching documents, in addition to earlier filters.
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = self.filter.into_iter().chain([filter]).reduce(Filter::and);
        self
    }

    /// Returns these attributes with each hit. The default is none.
    pub fn select(mut self, attributes: impl IntoIterator<Item: Into<String>>) -> Self {
        let names = attributes.into_iter().map(Into::into);
        self.include = Some(Include::Only(names.collect()));
        self
    }

    /// Returns all attributes, including vectors.
    pub fn select_all(mut self) -> Self {
        self.include = Some(Include::Everything);
        self
    }

    /// Sets the consistency level. The default, strong, asks the store for the writes of other processes.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Sets the weight of this query within a [`hybrid`] one: above 0, by default 1.
    pub fn weight(mut self, weight: f64) -> Self {
        self.weight = weight;
        self
    }

    pub(super) fn into_request(self) -> Result<QueryRequest> {
        let Ranking::Fusion(queries) = self.ranking else {
            let consistency = self.consistency;
            return Ok(QueryRequest {
                consistency,
                ..QueryRequest::new(vec![self.into_single()?])
            });
        };
        let limit = self.limit.unwrap_or(DEFAULT_LIMIT);
        let fuse = Fuse {
            by: FuseBy::Ranks {
                constant: RANK_CONSTANT,
            },
            weights: queries.iter().map(|query| query.weight).collect(),
            limit,
            offset: self.offset,
        };
        let subqueries = queries.into_iter().map(|mut query| {
            query.limit.get_or_insert(limit.saturating_add(self.offset));
            query.include = query.include.or_else(|| self.include.clone());
            if let Some(filter) = &self.filter {
                query = query.filter(filter.clone());
            }
            query.into_single()
        });
        Ok(QueryRequest {
            fuse: Some(fuse),
            consistency: self.consistency,
            ..QueryRequest::new(subqueries.collect::<Result<_>>()?)
        })
    }

    fn into_single(self) -> Result<Subquery> {
        let Ranking::Single(rank_by) = self.ranking else {
            return Err(Error::invalid("hybrid queries cannot be nested"));
        };
        let base = Subquery::Rows(request::Query {
            rank_by,
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
            per: None,
            offset: self.offset,
            paging: Paging::Off,
            filter: self.filter.map(Filter::into_tree).transpose()?,
            include: self.include.unwrap_or_default(),
            compute: Vec::new(),
            distance_metric: None,
            consistency: self.consistency,
            allow_degraded: false,
        });
        Ok(match self.search {
            None => base,
            search => Subquery::Search(Box::new(SearchQuery {
                base,
                search,
                facets: None,
            })),
        })
    }
}

/// Builds the request that counts matching documents.
pub(super) fn count(filter: Option<Filter>) -> Result<QueryRequest> {
    let filter = filter.map(Filter::into_tree).transpose()?;
    Ok(QueryRequest::new(vec![Subquery::Totals(Aggregate::count(
        filter,
    ))]))
}
