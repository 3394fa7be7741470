//! The builder of queries.

use super::document::Literal;
use super::filter::Filter;
use super::read_options::{PageStart, ReadOptions};
use crate::error::{Error, Result};
use crate::query::request::{
    self, Consistency, Embed, Facet, Fuse, FuseBy, Include, OrderKey, Point, QueryRequest,
    RANK_CONSTANT, RankBy, ScoreExpr, SearchBox, SearchQuery, Subquery,
};

const DEFAULT_LIMIT: usize = 10;
/// The default page size of a change feed.
const DEFAULT_FEED_LIMIT: usize = 1_000;

/// Ranks by the distance of a vector attribute from `vector`: approximate nearest-neighbour search.
pub fn nearest(attribute: &str, vector: &[f32]) -> Query {
    Query::new(Ranking::Single(RankBy::Vector {
        attribute: attribute.to_owned(),
        vector: Literal::from(vector).0.into(),
        exact: false,
    }))
}

/// Like [`nearest`], for the embedding of `text`. `attribute` is a string that is [embedded](super::Attribute::embed), or its vector.
pub fn nearest_text(attribute: &str, text: &str) -> Query {
    Query::new(Ranking::Single(RankBy::Vector {
        attribute: attribute.to_owned(),
        vector: Embed::new(text).into(),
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
    search_with(SearchBox::new(text))
}

/// Like [`search`], with options such as the attributes to search and their weights.
pub fn search_with(search_box: SearchBox) -> Query {
    Query {
        search: Some(search_box),
        ..scan()
    }
}

/// Lists documents in the order of their ids. With [`Query::since`] it is a change feed.
pub fn scan() -> Query {
    Query::new(Ranking::Single(RankBy::Id))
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
/// The filter, consistency, `as_of`, `since` and target recall of the result apply to all of them; its limit and selection to
/// those without their own.
pub fn hybrid(queries: impl IntoIterator<Item = Query>) -> Query {
    Query::new(Ranking::Fusion(queries.into_iter().collect()))
}

/// A query, started by [`nearest`], [`nearest_text`], [`bm25`], [`search`], [`order_by`], [`scan`] or [`hybrid`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Query {
    ranking: Ranking,
    search: Option<SearchBox>,
    limit: Option<usize>,
    offset: usize,
    filter: Option<Filter>,
    include: Option<Include>,
    facets: Vec<Facet>,
    options: ReadOptions,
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
            facets: Vec::new(),
            options: ReadOptions::default(),
            weight: 1.0,
        }
    }

    /// Sets the maximum number of hits: 1 to 10,000, by default 10, or 1,000 in a change feed.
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

    /// Returns all attributes except these.
    pub fn select_except(mut self, attributes: impl IntoIterator<Item: Into<String>>) -> Self {
        let names = attributes.into_iter().map(Into::into);
        self.include = Some(Include::Except(names.collect()));
        self
    }

    /// Counts the `limit` most frequent values of an attribute among all matches, for [`Page::facets`](super::Page::facets).
    pub fn facet(mut self, attribute: &str, limit: usize) -> Self {
        let attribute = attribute.to_owned();
        self.facets.push(Facet { attribute, limit });
        self
    }

    /// Pages through one state: `None` for the first page, then the last [`Page::next_cursor`](super::Page::next_cursor).
    /// Needs [`scan`] or [`order_by`].
    pub fn cursor(mut self, cursor: Option<&str>) -> Self {
        self.options.page_start = Some(PageStart::from(cursor));
        self
    }

    /// Reads an earlier state: the `seq` of a write, [`at_snapshot`](super::at_snapshot) or [`at_time`](super::at_time).
    pub fn as_of(mut self, point: impl Into<Point>) -> Self {
        self.options.as_of = Some(point.into());
        self
    }

    /// Returns only the hits that differ from the result at an earlier state, each with its [`Hit::change`](super::Hit::change).
    /// Since `WalSeq(0)`, all are new.
    pub fn since(mut self, point: impl Into<Point>) -> Self {
        self.options.since = Some(point.into());
        self
    }

    /// Sets the mean recall that vector searches aim for: 0.5 to 0.999, by default 0.98.
    pub fn target_recall(mut self, recall: f64) -> Self {
        self.options.target_recall = Some(recall);
        self
    }

    /// Sets the consistency level. The default, strong, asks the store for the writes of other processes.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.options.consistency = consistency;
        self
    }

    /// Sets the weight of this query within a [`hybrid`] one: above 0, by default 1.
    pub fn weight(mut self, weight: f64) -> Self {
        self.weight = weight;
        self
    }

    /// Builds the request, for [`Namespace::execute`](super::Namespace::execute), `estimate` or `explain`.
    ///
    /// Errors: `InvalidRequest` for what is invalid under any schema.
    pub fn into_request(mut self) -> Result<QueryRequest> {
        let options = std::mem::take(&mut self.options);
        if options.since.is_some() && self.is_plain_scan() {
            self.limit.get_or_insert(DEFAULT_FEED_LIMIT);
        }
        let Ranking::Fusion(queries) = self.ranking else {
            let subquery = self.into_subquery(options.consistency)?;
            return options.apply(QueryRequest::new(vec![subquery]));
        };
        if !self.facets.is_empty() || queries.iter().any(|query| !query.facets.is_empty()) {
            return Err(Error::invalid("a hybrid query cannot have facets"));
        }
        if queries
            .iter()
            .any(|query| query.options.has_request_option())
        {
            return Err(Error::invalid(
                "`as_of`, `since`, `cursor` and `target_recall` do not apply to a part of a hybrid query",
            ));
        }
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
            query.into_subquery(options.consistency)
        });
        let request = QueryRequest {
            fuse: Some(fuse),
            ..QueryRequest::new(subqueries.collect::<Result<_>>()?)
        };
        options.apply(request)
    }

    fn is_plain_scan(&self) -> bool {
        matches!(self.ranking, Ranking::Single(RankBy::Id))
            && self.search.is_none()
            && self.facets.is_empty()
    }

    fn into_subquery(self, consistency: Consistency) -> Result<Subquery> {
        let Ranking::Single(rank_by) = self.ranking else {
            return Err(Error::invalid("hybrid queries cannot be nested"));
        };
        let base = Subquery::Rows(request::Query {
            offset: self.offset,
            filter: self.filter.map(Filter::into_tree).transpose()?,
            include: self.include.unwrap_or_default(),
            consistency,
            ..request::Query::new(rank_by, self.limit.unwrap_or(DEFAULT_LIMIT))
        });
        if self.search.is_none() && self.facets.is_empty() {
            return Ok(base);
        }
        Ok(Subquery::Search(Box::new(SearchQuery {
            base,
            search: self.search,
            facets: Some(self.facets).filter(|facets| !facets.is_empty()),
        })))
    }
}
