//! Binds a query to a schema: resolves names, types values and validates the result.

use std::sync::Arc;

use super::attribute::{bind_metric, bind_vector, not_found};
use super::compute::{self, BoundCompute};
use super::late_interaction::LateInteraction;
use super::order::{self, BoundKey, BoundOrder, BoundPer, OrderBy};
use super::page::{self, PageKey};
use super::request::{Include, LimitPer, Paging, Query, RankBy};
use super::score::{BoundScore, TextClause};
use super::tiers::{BoundTiers, Tiers};
use crate::error::{Error, Result};
use crate::filter::{self, BoundFilter, Target};
use crate::types::multi_vector::encoded_list;
use crate::types::nesting::Container;
use crate::types::nesting::is_below;
use crate::types::{AttrId, DistanceMetric, NamespaceSchema, limits, system};

/// The ranking of a bound query.
#[derive(Debug, Clone, PartialEq)]
pub enum BoundRank {
    /// Nearest vectors, ascending distance, then by id.
    Vector {
        /// The vector attribute.
        attribute: AttrId,
        /// The metric of that attribute.
        metric: DistanceMetric,
        /// The query, finite, of the attribute's dimensions.
        vector: Vec<f32>,
        /// Whether an exact search was requested.
        exact: bool,
    },
    /// By attributes or a score, then by id.
    Order(Arc<BoundOrder>),
}

/// A query whose every part has been checked against a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundQuery {
    /// The ranking.
    pub rank: BoundRank,
    /// Maximum rows to return, up to 10,000.
    pub limit: usize,
    /// Rows to skip first; `offset + limit` is at most 10,000.
    pub offset: usize,
    /// Whether the query is paginated, so the response carries a cursor.
    pub paged: bool,
    /// Whether this page follows an earlier one.
    pub continues: bool,
    /// The filter, which also excludes earlier pages.
    pub filter: Option<BoundFilter>,
    /// Attributes to return, sorted by name.
    pub include: Vec<(Arc<str>, AttrId)>,
    /// Values to compute, with their names in the response.
    pub compute: Vec<(Arc<str>, BoundCompute)>,
    /// The text clauses of the ranking and of computed scores.
    pub texts: Vec<Arc<TextClause>>,
}

impl BoundQuery {
    /// Ranks by `tiers` before the score, if that has a text clause. Errors: as [`BoundTiers::bind`].
    pub fn with_tiers(mut self, tiers: &Arc<Tiers>, schema: &NamespaceSchema) -> Result<Self> {
        if let BoundRank::Order(order) = &mut self.rank
            && order.by_text().is_some()
        {
            Arc::make_mut(order).tiers = Some(Arc::new(BoundTiers::bind(tiers, schema)?));
        }
        Ok(self)
    }

    /// The tiers of its search box.
    pub fn tiers(&self) -> Option<&Arc<BoundTiers>> {
        match &self.rank {
            BoundRank::Order(order) => order.tiers.as_ref(),
            BoundRank::Vector { .. } => None,
        }
    }

    /// Whether per-row work is just a distance or a few keys, with no filter or score.
    pub fn is_cheap_per_row(&self) -> bool {
        let is_scored = match &self.rank {
            BoundRank::Vector { .. } => false,
            BoundRank::Order(order) => matches!(order.by, OrderBy::Score(_)),
        };
        self.filter.is_none() && !is_scored
    }

    /// Whether it ranks by a list of vectors.
    pub fn is_late_interaction(&self) -> bool {
        matches!(&self.rank, BoundRank::Order(order) if matches!(&order.by, OrderBy::Score(score) if score.is_late_interaction()))
    }

    /// Whether results carry only ids and ranking values.
    pub fn is_bare(&self) -> bool {
        self.include.is_empty() && self.compute.is_empty()
    }

    /// The number of rows to collect: `offset + limit`, plus one when paginating to detect the last page.
    pub fn wanted(&self) -> usize {
        self.offset + self.limit + usize::from(self.paged)
    }
}

/// Binds a query. Errors: `InvalidRequest` for everything schema, limits or rules forbid.
pub fn bind(query: &Query, schema: &NamespaceSchema) -> Result<BoundQuery> {
    check_limits(query)?;
    let filter = query
        .filter
        .as_ref()
        .map(|filter| filter::bind(filter, schema))
        .transpose()?;
    let mut texts = Vec::new();
    let rank = bind_rank(query, schema, &mut texts)?;
    let filter = if query.paging.is_on() {
        page::narrow(filter, &query.paging, &page_keys(query, &rank, schema)?)?
    } else {
        filter
    };
    Ok(BoundQuery {
        rank,
        limit: query.limit,
        offset: query.offset,
        paged: query.paging.is_on(),
        continues: matches!(query.paging, Paging::After(_)),
        filter,
        include: bind_include(&query.include, schema)?,
        compute: compute::bind(query, schema, &mut texts)?,
        texts,
    })
}

pub(super) fn check_limits(query: &Query) -> Result<()> {
    let max_limit = limits::QUERY_LIMIT_MAX;
    if !(1..=max_limit).contains(&query.limit) {
        return Err(Error::invalid(format!(
            "`limit`: expected 1 to {max_limit}, found {}",
            query.limit
        )));
    }
    if query.offset.saturating_add(query.limit) > max_limit {
        return Err(Error::invalid(format!(
            "`offset` + `limit`: expected at most {max_limit}, found {} + {}",
            query.offset, query.limit
        )));
    }
    Ok(())
}

/// The pagination keys. Errors: `InvalidRequest` if the order cannot be paginated.
fn page_keys(query: &Query, rank: &BoundRank, schema: &NamespaceSchema) -> Result<Vec<PageKey>> {
    let BoundRank::Order(order) = rank else {
        return Err(pagination_unsupported("a ranking by vector"));
    };
    let OrderBy::Keys(keys) = &order.by else {
        return Err(pagination_unsupported("a score"));
    };
    if order.per.is_some() {
        return Err(pagination_unsupported("`limit.per`"));
    }
    if query.offset > 0 {
        return Err(pagination_unsupported("`offset`"));
    }
    let id_key = BoundKey {
        target: Target::Id,
        descending: false,
    };
    let keys = keys.iter().chain([&id_key]);
    keys.map(|key| PageKey::resolve(key.target, key.descending, schema))
        .collect()
}

fn pagination_unsupported(what: &str) -> Error {
    Error::invalid(format!(
        "`cursor` needs an order by attributes or ids: not supported with {what}"
    ))
}

fn bind_rank(
    query: &Query,
    schema: &NamespaceSchema,
    texts: &mut Vec<Arc<TextClause>>,
) -> Result<BoundRank> {
    let is_by_vector = matches!(query.rank_by, RankBy::Vector { .. });
    if query.distance_metric.is_some() && !is_by_vector {
        return Err(Error::invalid(
            "`distance_metric` needs a ranking by vector",
        ));
    }
    let group_limit = query.per.as_ref().map(|per| bind_per(per, query, schema));
    let group_limit = group_limit.transpose()?;
    let order_by = match &query.rank_by {
        RankBy::Id => OrderBy::Keys(Vec::new()),
        RankBy::Order(keys) => match BoundScore::json_order(keys, schema)? {
            Some(_) if query.paging.is_on() => {
                return Err(pagination_unsupported("a path into JSON"));
            }
            Some(score) => OrderBy::Score(score),
            None => OrderBy::Keys(order::bind_order(keys, schema)?),
        },
        RankBy::Score(expr) if expr.reads_relevance() => {
            return Err(Error::invalid("`Relevance` belongs in `rescore_by`"));
        }
        RankBy::Score(expr) => OrderBy::Score(BoundScore::bind(expr, schema, texts)?),
        RankBy::Vector {
            attribute,
            vector,
            exact,
        } => {
            if *exact && query.filter.is_none() {
                return Err(Error::invalid("`kNN` needs `filters`"));
            }
            if group_limit.is_some() {
                return Err(Error::internal(
                    "the groups of a vector search need the ranking stage",
                ));
            }
            if let Some(ranking) = LateInteraction::bind(query, schema)? {
                let by = OrderBy::Score(BoundScore::late_interaction(ranking));
                return Ok(BoundRank::Order(Arc::new(BoundOrder::new(by, None))));
            }
            let (attribute, vector) = bind_vector(schema, attribute, vector.values()?)?;
            return Ok(BoundRank::Vector {
                attribute,
                metric: bind_metric(query.distance_metric, attribute, schema)?,
                vector,
                exact: *exact,
            });
        }
    };
    Ok(BoundRank::Order(Arc::new(BoundOrder::new(
        order_by,
        group_limit,
    ))))
}

pub(super) fn bind_per(
    per: &LimitPer,
    query: &Query,
    schema: &NamespaceSchema,
) -> Result<BoundPer> {
    let bound = BoundPer::bind(per, schema)?;
    for name in &per.attributes {
        let is_returned = match &query.include {
            Include::Nothing => false,
            Include::Everything => true,
            Include::Only(names) => names
                .iter()
                .any(|path| path == name || is_below(name, path)),
            Include::Except(names) => !names.contains(name),
        };
        if !is_returned {
            return Err(Error::invalid(format!(
                "`limit.per`: attribute `{name}` must be among the returned attributes"
            )));
        }
    }
    Ok(bound)
}

/// Resolves the attributes to return, sorted by name. `id` is always returned, so naming it has no effect.
fn bind_include(include: &Include, schema: &NamespaceSchema) -> Result<Vec<(Arc<str>, AttrId)>> {
    let all_attributes = || {
        schema
            .attributes
            .iter()
            .filter(|(name, _)| {
                *name != system::DELETED_AT
                    && encoded_list(name).is_none()
                    && schema.nesting.source_list(name).is_none()
            })
            .map(|(name, attribute)| (Arc::<str>::from(name.as_str()), attribute.id))
    };
    match include {
        Include::Nothing => Ok(Vec::new()),
        Include::Everything => Ok(all_attributes().collect()),
        Include::Except(names) if names.iter().any(|name| name == "id") => Err(Error::invalid(
            "`exclude_attributes`: `id` is always returned",
        )),
        Include::Except(names) => Ok(all_attributes()
            .filter(|(name, _)| !names.iter().any(|path| schema.nesting.covers(path, name)))
            .collect()),
        Include::Only(names) => {
            let mut included_attributes = Vec::with_capacity(names.len());
            for name in names.iter().filter(|name| *name != "id") {
                match schema.get(name).filter(|_| !schema.nesting.is_terms(name)) {
                    Some(attribute) => {
                        included_attributes.push((Arc::from(name.as_str()), attribute.id))
                    }
                    None if schema.nesting.get(name) == Some(Container::Object) => {
                        included_attributes.extend(
                            all_attributes()
                                .filter(|(inner, _)| schema.nesting.covers(name, inner)),
                        );
                    }
                    None if name == system::EXPIRES_AT => {}
                    None => return Err(not_found(name)),
                }
            }
            included_attributes.sort();
            included_attributes.dedup();
            Ok(included_attributes)
        }
    }
}

#[cfg(test)]
mod tests;
