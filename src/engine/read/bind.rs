//! Binds the subqueries of a request to a schema.

use std::borrow::Cow;
use std::sync::Arc;

use super::recall::measure::BoundRecall;
use super::source::Source;
use crate::error::{Error, Result};
use crate::filter::{BoundFilter, Columns};
use crate::lsm::indexing;
use crate::namespace::View;
use crate::query::late_interaction::LateInteraction;
use crate::query::order::OrderBy;
use crate::query::request::{Query, QueryRequest, Subquery};
use crate::query::search::{StoredSpellings, Translation};
use crate::query::stage::{RankingStage, result_query};
use crate::query::tiers::Tiers;
use crate::query::{self, BoundQuery, BoundRank, BoundTotals};
use crate::runtime::ComputePool;
use crate::types::{AttrId, NamespaceSchema, limits};

/// The most that is bound on the event loop, which is about a millisecond of work: the memory of the subqueries, and the bytes of a
/// search box times its fields.
const INLINE_BYTES_MAX: u64 = 256 << 10;
const INLINE_SEARCH_BYTES_MAX: usize = 512;

/// A subquery with its search box and facets, bound to the schema of a view.
pub(super) struct PreparedSubquery<'a> {
    /// The subquery after its search box was applied.
    pub(super) plain: Cow<'a, Subquery>,
    /// The query that is bound in its place, if it ranks by a list of vectors and takes its candidates from an index.
    pub(super) first_pass: Option<Box<Query>>,
    /// The ranking stage. With one, `bound` is only its first search.
    pub(super) stage: Option<Box<RankingStage>>,
    pub(super) bound: BoundSubquery,
    pub(super) translation: Option<Box<Translation>>,
    /// The aggregations behind the facets.
    pub(super) facets: Vec<Arc<BoundTotals>>,
}

impl<'a> PreparedSubquery<'a> {
    /// Binds a subquery, with the stored `spellings` of the words of its search box. Errors: `InvalidRequest`.
    ///
    /// Cancel safe.
    pub(super) async fn bind_with(
        subquery: &'a Subquery,
        schema: &Arc<NamespaceSchema>,
        spellings: &StoredSpellings,
        compute: &ComputePool,
    ) -> Result<Self> {
        // One letter may have thousands of synonyms.
        if spellings.thesaurus.is_none() && is_cheap(std::slice::from_ref(subquery), schema) {
            return Self::bind(subquery, schema, spellings);
        }
        let (subquery, schema, spellings) =
            (subquery.clone(), Arc::clone(schema), spellings.clone());
        let bind = move || {
            PreparedSubquery::bind(&subquery, &schema, &spellings).map(PreparedSubquery::into_owned)
        };
        compute.run(bind).await?
    }

    fn into_owned(self) -> PreparedSubquery<'static> {
        PreparedSubquery {
            plain: Cow::Owned(self.plain.into_owned()),
            first_pass: self.first_pass,
            stage: self.stage,
            bound: self.bound,
            translation: self.translation,
            facets: self.facets,
        }
    }

    fn bind(
        subquery: &'a Subquery,
        schema: &NamespaceSchema,
        spellings: &StoredSpellings,
    ) -> Result<Self> {
        let (translation, facets) = match subquery {
            Subquery::Search(query) => (query.translate(schema, spellings)?, query.facets.as_ref()),
            _ => (None, None),
        };
        let translation = translation.map(Box::new);
        let plain = match &translation {
            Some(translation) => Cow::Owned(translation.apply(subquery.base())),
            None => Cow::Borrowed(subquery.base()),
        };
        let tiers = translation
            .as_ref()
            .and_then(|translation| translation.tiers_for(subquery.base()));
        let (mut search, mut stage) = (Cow::Borrowed(&*plain), None);
        if let Subquery::Rows(query) = &*plain
            && RankingStage::applies(query)
        {
            let bound_stage = RankingStage::bind(query, schema)?;
            query::bind(&result_query(query), schema)?;
            search = Cow::Owned(Subquery::Rows(bound_stage.search(query, 0, None)));
            stage = Some(Box::new(bound_stage));
        }
        let (mut bound, mut first_pass) = (BoundSubquery::bind(&search, tiers, schema)?, None);
        if let Subquery::Rows(query) = &*search
            && let Some(ranking) = LateInteraction::bind(query, schema)?
            && let Some(query) = ranking.first_pass(query)
        {
            bound = BoundSubquery::Rows(Arc::new(query::bind(&query, schema)?));
            first_pass = Some(Box::new(query));
        }
        let facets = facets
            .map(|facets| query::facets::bind(facets, &plain, schema))
            .transpose()?;
        Ok(Self {
            bound,
            facets: facets.unwrap_or_default(),
            plain,
            translation,
            first_pass,
            stage,
        })
    }

    /// The query behind `bound`. Errors: `Internal` if it asks for no rows.
    pub(super) fn row_query(&self) -> Result<&Query> {
        match (self.first_pass.as_deref(), &*self.plain) {
            (Some(query), _) | (None, Subquery::Rows(query)) => Ok(query),
            _ => Err(Error::internal("the subquery asks for no rows")),
        }
    }
}

/// A subquery bound to the schema of a view.
pub(super) enum BoundSubquery {
    Rows(Arc<BoundQuery>),
    Totals(Arc<BoundTotals>),
    Recall(Arc<BoundRecall>),
}

impl BoundSubquery {
    fn bind(
        subquery: &Subquery,
        tiers: Option<&Arc<Tiers>>,
        schema: &NamespaceSchema,
    ) -> Result<Self> {
        Ok(match subquery {
            Subquery::Rows(query) => {
                let query = query::bind(query, schema)?;
                let n_terms: usize = query.texts.iter().map(|text| text.tokens.len()).sum();
                if n_terms > limits::QUERY_TERMS_MAX {
                    return Err(Error::invalid(format!(
                        "terms in the texts of one query: expected at most {}, found {n_terms}: search fewer attributes or words",
                        limits::QUERY_TERMS_MAX
                    )));
                }
                Self::Rows(Arc::new(match tiers {
                    Some(tiers) => query.with_tiers(tiers, schema)?,
                    None => query,
                }))
            }
            Subquery::Totals(request) => {
                Self::Totals(Arc::new(BoundTotals::bind(request, schema)?))
            }
            Subquery::Recall(request) => {
                Self::Recall(Arc::new(BoundRecall::bind(request, schema)?))
            }
            Subquery::Search(_) => return Err(Error::internal("a search box was not applied")),
        })
    }

    /// The attributes whose indexes the subquery uses if segments have them: filter, sort and group keys. Sums, scores and
    /// per-group limits read every matching row regardless.
    pub(super) fn indexed_attributes(&self) -> Columns {
        let (filter, mut needed_attrs) = match self {
            Self::Rows(query) => {
                let mut columns = Columns::default();
                if let BoundRank::Order(order) = &query.rank
                    && order.per.is_none()
                    && let OrderBy::Keys(keys) = &order.by
                {
                    keys.iter().for_each(|key| columns.add(key.target));
                }
                columns
                    .texts
                    .extend(query.texts.iter().map(|text| text.attr));
                (query.filter.as_ref(), columns)
            }
            Self::Totals(totals) => {
                let mut columns = Columns::default();
                columns.attrs.extend(totals.group_attributes());
                (totals.filter.as_ref(), columns)
            }
            Self::Recall(measurement) => (measurement.filter(), Columns::default()),
        };
        if let Some(filter) = filter {
            filter.columns(&mut needed_attrs);
        }
        needed_attrs
    }

    /// The attribute that the subquery searches by `ANN`.
    pub(super) fn ann_attribute(&self) -> Option<AttrId> {
        let Self::Rows(query) = self else {
            return None;
        };
        match query.rank {
            BoundRank::Vector {
                attribute,
                exact: false,
                ..
            } => Some(attribute),
            _ => None,
        }
    }

    /// The filter that selects rows; a recall measurement has its own searches.
    pub(super) fn filter(&self) -> Option<&BoundFilter> {
        match self {
            Self::Rows(query) => query.filter.as_ref(),
            Self::Totals(totals) => totals.filter.as_ref(),
            Self::Recall(_) => None,
        }
    }

    /// Whether it ranks the rows that have all words of a search box first.
    pub(super) fn has_tiers(&self) -> bool {
        matches!(self, Self::Rows(query) if query.tiers().is_some())
    }

    /// The metric label for this kind of subquery.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Rows(query) => match &query.rank {
                BoundRank::Vector { .. } => "vector",
                BoundRank::Order(order) => match order.by {
                    OrderBy::Keys(_) => "order",
                    OrderBy::Score(_) => "score",
                },
            },
            Self::Totals(_) => "aggregate",
            Self::Recall(_) => "recall",
        }
    }
}

/// Checks that each subquery may scan the segments that lack an index it needs.
///
/// Errors: `Unavailable` with code `index_building`, for the first that may not.
pub(super) fn check_unindexed_scan(subqueries: &[PreparedSubquery<'_>], view: &View) -> Result<()> {
    if !view.lacks_index() {
        return Ok(());
    }
    let check = |bound: &BoundSubquery| {
        let needed_attributes = bound.indexed_attributes();
        indexing::check_unindexed_scan(
            &view.state,
            &view.schema,
            &needed_attributes.attrs,
            &needed_attributes.texts,
        )
    };
    subqueries.iter().try_for_each(|subquery| {
        check(&subquery.bound)?;
        subquery
            .facets
            .iter()
            .try_for_each(|facet| check(&BoundSubquery::Totals(Arc::clone(facet))))
    })
}

/// The memory of the filters that the facets of a subquery bind, each for itself.
fn facet_filter_bytes(subquery: &Subquery) -> u64 {
    /// Memory for each byte of a text whose tokens are single letters.
    const TOKEN_EXPANSION: usize = 25;
    let n_facets = match subquery {
        Subquery::Search(search) => search.facets.as_ref().map_or(0, Vec::len),
        _ => return 0,
    };
    let bound_bytes = subquery.token_bytes() * TOKEN_EXPANSION
        + subquery.patterns() * limits::PATTERN_PROGRAM_BYTES_MAX;
    n_facets.min(limits::FACETS_MAX) as u64 * (subquery.memory_bytes() + bound_bytes as u64)
}

/// Whether subqueries bind so quickly that the event loop may do it. A short pattern can take milliseconds to compile.
fn is_cheap(subqueries: &[Subquery], schema: &NamespaceSchema) -> bool {
    let search_bytes = |subquery: &Subquery| {
        let Subquery::Search(query) = subquery else {
            return None;
        };
        let search = query.search.as_ref()?;
        let n_fields = if search.fields.is_empty() {
            let attributes = schema.attributes.values();
            attributes
                .filter(|attribute| attribute.full_text.is_some())
                .count()
        } else {
            search.fields.len()
        };
        Some(search.text.len().saturating_mul(n_fields.max(1)))
    };
    let bytes = |subquery: &Subquery| subquery.memory_bytes() + facet_filter_bytes(subquery);
    let mut all = subqueries.iter();
    all.clone().map(bytes).sum::<u64>() <= INLINE_BYTES_MAX
        && all.clone().filter_map(search_bytes).sum::<usize>() <= INLINE_SEARCH_BYTES_MAX
        && all.all(|subquery| subquery.patterns() == 0)
}

/// Binds all subqueries of a request, on the compute pool unless that is cheap. Cancel safe.
///
/// Errors: `InvalidRequest` for no or too many subqueries, for more patterns in total than one filter may have, and for any
/// invalid subquery.
pub(super) async fn bind_off_loop<'a>(
    request: &'a QueryRequest,
    schema: &Arc<NamespaceSchema>,
    compute: &ComputePool,
) -> Result<Vec<PreparedSubquery<'a>>> {
    if is_cheap(&request.subqueries, schema) {
        return bind_all(request, schema);
    }
    let (request, schema) = (request.clone(), Arc::clone(schema));
    let bind = move || -> Result<Vec<PreparedSubquery<'static>>> {
        let subqueries = bind_all(&request, &schema)?.into_iter();
        Ok(subqueries.map(PreparedSubquery::into_owned).collect())
    };
    compute.run(bind).await?
}

/// Binds a query without a ranking stage for a source, on the compute pool unless that is cheap. Errors: `InvalidRequest`.
pub(super) async fn bind_rows(
    source: &Source,
    query: &Query,
    tiers: Option<&Arc<Tiers>>,
) -> Result<Arc<BoundQuery>> {
    let (subquery, schema) = (Subquery::Rows(query.clone()), Arc::clone(&source.schema));
    let is_cheap = is_cheap(std::slice::from_ref(&subquery), &schema);
    let tiers = tiers.cloned();
    let bind = move || match BoundSubquery::bind(&subquery, tiers.as_ref(), &schema)? {
        BoundSubquery::Rows(bound) => Ok(bound),
        _ => Err(Error::internal("the subquery asks for no rows")),
    };
    let n_bytes = if is_cheap { 0 } else { u64::MAX };
    source.context.compute.run_sized(n_bytes, bind).await?
}

/// Like [`bind_off_loop`], on the calling thread.
pub(super) fn bind_all<'a>(
    request: &'a QueryRequest,
    schema: &NamespaceSchema,
) -> Result<Vec<PreparedSubquery<'a>>> {
    let check_range = |subject: &str, min: usize, max: usize, count: usize| match count {
        count if (min..=max).contains(&count) => Ok(()),
        _ => Err(Error::invalid(format!(
            "{subject}: expected {min} to {max}, found {count}"
        ))),
    };
    check_range(
        "`queries`",
        1,
        limits::SUBQUERIES_MAX,
        request.subqueries.len(),
    )?;
    let patterns = request.subqueries.iter().map(Subquery::patterns).sum();
    let max = limits::FILTER_PATTERNS_MAX;
    check_range("patterns of one request", 0, max, patterns)?;
    let clauses = request.subqueries.iter().map(Subquery::clauses).sum();
    let max = limits::REQUEST_CLAUSES_MAX;
    check_range("clauses of scores in one request", 0, max, clauses)?;
    let token_bytes = request.subqueries.iter().map(Subquery::token_bytes).sum();
    let max = limits::FILTER_TOKEN_BYTES_MAX;
    check_range(
        "bytes of text for the token filters of one request",
        0,
        max,
        token_bytes,
    )?;
    let facet_bytes: u64 = request.subqueries.iter().map(facet_filter_bytes).sum();
    if facet_bytes > limits::FACET_FILTER_BYTES_MAX {
        return Err(Error::invalid(format!(
            "`facets`: each has a copy of the filters: expected at most {} bytes of them in memory, found {facet_bytes}: use fewer facets or smaller filters",
            limits::FACET_FILTER_BYTES_MAX
        )));
    }
    if let Some(fuse) = &request.fuse {
        query::fuse::check(fuse, request.subqueries.len())?;
        if let Some(query) = request.fused_stage() {
            RankingStage::bind(&query, schema)?;
        }
        if !request
            .subqueries
            .iter()
            .all(|subquery| matches!(subquery.base(), Subquery::Rows(_)))
        {
            return Err(Error::invalid(
                "`rerank_by`: `aggregate_by` returns no rows",
            ));
        }
    }
    if request.subqueries.len() > 1
        && request
            .subqueries
            .iter()
            .any(|subquery| subquery.paging().is_on())
    {
        return Err(Error::invalid(
            "`cursor` needs a single query: not allowed in `queries`",
        ));
    }
    let bound = request
        .subqueries
        .iter()
        .enumerate()
        .map(|(index, subquery)| {
            let bound = PreparedSubquery::bind(subquery, schema, &StoredSpellings::default());
            bound.map_err(|error| match request.subqueries.len() {
                1 => error,
                _ => error.within(&format!("queries[{index}]")),
            })
        });
    bound.collect()
}

#[cfg(test)]
mod tests {
    use super::bind_all;
    use crate::query::request::{Compute, Query, QueryRequest, RankBy, ScoreExpr};
    use crate::types::{AttributeType, NamespaceSchema, ScalarType};

    /// A query that computes sums with the given clause counts, each including the sum itself.
    fn query_with_clauses(clauses: &[usize]) -> Query {
        let sum = |clauses: &usize| {
            let clause = ScoreExpr::Attribute("u".to_owned());
            Compute::Score(ScoreExpr::Sum(vec![clause; clauses - 1]))
        };
        let sums = clauses.iter().map(sum);
        Query {
            compute: (0..).map(|n: u32| format!("c{n}")).zip(sums).collect(),
            ..Query::new(RankBy::Id, 1)
        }
    }

    #[test]
    fn score_clause_limit_applies_to_the_whole_request() {
        let mut schema = NamespaceSchema::default();
        let kind = AttributeType::Scalar(ScalarType::Uint);
        schema.add("u", kind, true).expect("legal");
        let largest_request = QueryRequest::from(query_with_clauses(&[256; 4]));
        assert_eq!(bind_all(&largest_request, &schema).expect("binds").len(), 1);
        let too_many = QueryRequest::from(query_with_clauses(&[205; 5]));
        let bind_result = bind_all(&too_many, &schema);
        let error = bind_result.err().expect("refused");
        let expected = "clauses of scores in one request: expected 0 to 1024, found 1025";
        assert!(error.message().contains(expected), "{error}");
    }
}
