//! The ranking stage: takes the best rows of a search, and limits their groups, scores them again and makes them diverse.
//!
//! Owns: the queries that the stage needs, and its choice among their rows. Must not know: how those run. Read `RankingStage` first.

mod diversity;
mod groups;

use std::fmt;

use self::diversity::BoundDiversity;
pub use self::diversity::choose_diverse;
pub use self::groups::Groups;
use super::bind::{bind, bind_per, check_limits};
use super::reply::{ComputedValue, Dist, Row};
use super::request::{Compute, Include, LimitPer, Query, RankBy, Refinement, ScoreExpr};
use crate::error::{Error, Result};
use crate::types::filter::Filter;
use crate::types::{AttributeType, DistanceMetric, DocId, NamespaceSchema, limits};

/// Rows that the first search for groups takes beyond its candidates, for each row up to the end of the page.
const SPARE_ROWS_FACTOR: usize = 2;

/// The ranking stage of a query, checked against a schema.
#[derive(Debug, Clone)]
pub struct RankingStage {
    per: Option<LimitPer>,
    refinement: Refinement,
    n_candidates: usize,
    offset: usize,
    limit: usize,
    /// Whether the search itself limits the groups, as those by scores and sorts do.
    has_grouped_search: bool,
    /// The metric of the search, if it is by one vector.
    metric: Option<DistanceMetric>,
    diversity: Option<BoundDiversity>,
    /// The query for the new scores and the vectors of the candidates.
    inputs: Option<Query>,
}

/// A row of the page.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Choice {
    /// The position among the candidates.
    pub candidate: usize,
    /// The final distance or score.
    pub dist: Option<Dist>,
}

impl RankingStage {
    /// Whether a query needs more than its search.
    pub fn applies(query: &Query) -> bool {
        query.refinement.is_some()
            || (query.per.is_some() && matches!(query.rank_by, RankBy::Vector { .. }))
    }

    /// Binds the stage of a query. Errors: `InvalidRequest`.
    pub fn bind(query: &Query, schema: &NamespaceSchema) -> Result<Self> {
        check_limits(query)?;
        if query.paging.is_on() {
            return Err(Error::invalid(
                "`cursor` needs a plain order by attributes or ids: page with `offset`",
            ));
        }
        let refinement = query.refinement.as_deref().cloned().unwrap_or_default();
        let n_wanted = query.offset + query.limit;
        let (n_candidates, max) = (
            refinement.n_candidates(query.offset, query.limit),
            refinement.candidates_max(),
        );
        if n_wanted > max {
            return Err(Error::invalid(format!(
                "`offset` + `limit`: expected at most {max} with `diversity`, found {n_wanted}"
            )));
        }
        if !(n_wanted..=max).contains(&n_candidates) {
            return Err(Error::invalid(format!(
                "`candidates`: expected from `offset` + `limit`, which is {n_wanted}, to {max}, found {n_candidates}"
            )));
        }
        let vector = match &query.rank_by {
            RankBy::Vector { attribute, .. } => Some(attribute.as_str()),
            _ => None,
        };
        if let Some(per) = &query.per {
            bind_per(per, query, schema)?;
            if vector.is_some() {
                groups::check_filterable(per, schema)?;
            }
        }
        let has_grouped_search = vector.is_none();
        let is_dense = |name: &&str| {
            let kind = schema.get(name).map(|attribute| attribute.kind);
            matches!(kind, Some(AttributeType::Vector { .. }))
        };
        let vector = vector.filter(is_dense);
        let diversity = refinement.diversity.as_ref();
        let diversity = diversity.map(|request| BoundDiversity::bind(request, vector, schema));
        let diversity = diversity.transpose()?;
        let inputs = input_query(&refinement, diversity.as_ref(), schema);
        if let Some(inputs) = &inputs {
            bind(inputs, schema).map_err(|error| error.within("`rescore_by`"))?;
        }
        Ok(Self {
            per: query.per.clone(),
            refinement,
            n_candidates,
            offset: query.offset,
            limit: query.limit,
            has_grouped_search,
            metric: vector.and_then(|name| schema.metric_by_name(name)),
            diversity,
            inputs,
        })
    }

    /// The rows that it chooses from.
    pub fn n_candidates(&self) -> usize {
        self.n_candidates
    }

    /// The counter of the groups, if they are limited.
    pub fn groups(&self) -> Option<Groups> {
        self.per.clone().map(Groups::new)
    }

    /// Whether one search is enough for the groups.
    pub fn has_grouped_search(&self) -> bool {
        self.has_grouped_search
    }

    /// The search of `query` in a round, counted from 0, among the rows that pass `filter` too.
    pub fn search(&self, query: &Query, round: u32, filter: Option<Filter>) -> Query {
        let per = self.per.clone().filter(|_| self.has_grouped_search);
        let n_spare_rows = match self.per.is_some() && per.is_none() {
            true => SPARE_ROWS_FACTOR * (self.offset + self.limit),
            false => 0,
        };
        let limit = self.n_candidates + n_spare_rows + self.refinement.excluded_ids.len();
        let include = per.as_ref().map(|per| per.attributes.clone());
        Query {
            per,
            filter: Filter::both(query.filter.clone(), filter),
            include: include.map_or(Include::Nothing, Include::Only),
            distance_metric: query.distance_metric,
            ..Query::new(
                query.rank_by.clone(),
                (limit << round.min(16)).min(limits::QUERY_LIMIT_MAX),
            )
        }
    }

    /// Whether a row of the request's own namespace is left out.
    pub fn excludes(&self, id: &DocId) -> bool {
        self.refinement.excluded_ids.contains(id)
    }

    /// Whether a row is within `max_distance`, at the precision with which a response shows it.
    pub fn is_near(&self, dist: Option<Dist>) -> bool {
        match (dist, self.refinement.max_distance) {
            (Some(Dist::Distance(distance)), Some(max)) => distance as f32 <= max as f32,
            _ => true,
        }
    }

    /// The query for what [`Self::choose`] needs of the candidates; `None` if it needs nothing.
    pub fn inputs(&self) -> Option<&Query> {
        self.inputs.as_ref()
    }

    /// The value of `Relevance`: a score as it is, or a similarity.
    pub fn relevance(&self, dist: Option<Dist>) -> f64 {
        match (dist, self.metric) {
            (None, _) => 1.0,
            (Some(Dist::Score(score)), _) => score,
            (Some(Dist::Distance(distance)), Some(DistanceMetric::Cosine)) => {
                (1.0 - distance).max(0.0)
            }
            (Some(Dist::Distance(distance)), Some(DistanceMetric::EuclideanSquared)) => {
                1.0 / (1.0 + distance.max(0.0).sqrt())
            }
            (Some(Dist::Distance(distance)), Some(DistanceMetric::Manhattan)) => {
                1.0 / (1.0 + distance)
            }
            (Some(Dist::Distance(distance)), Some(_)) => (-distance).max(0.0),
            (Some(Dist::Distance(distance)), None) => super::late_interaction::score_of(distance),
        }
    }

    /// Chooses the page, given the distance or score of each candidate and their rows for [`Self::inputs`]. Ties keep their order.
    pub fn choose(&self, dists: &[Option<Dist>], inputs: &[Row]) -> Vec<Choice> {
        let choice = |(candidate, dist): (usize, &Option<Dist>)| {
            let new_score = inputs.get(candidate).and_then(|row| row.computed.first());
            let dist = match new_score {
                Some((_, ComputedValue::Dist(score))) => Some(*score),
                _ => *dist,
            };
            Choice { candidate, dist }
        };
        let choices: Vec<Choice> = dists.iter().enumerate().map(choice).collect();
        let end = self.offset + self.limit;
        let size = self.refinement.window(self.limit);
        // A window keeps its places even if `min_score` empties some, since an earlier page has not seen the next window.
        let windows = (0..end).step_by(size).zip(choices.chunks(size));
        let mut page = Vec::new();
        for (start, window) in windows.skip(self.offset / size) {
            let rows = self.order(window.to_vec(), inputs, end - start);
            page.extend(rows.into_iter().skip(self.offset.saturating_sub(start)));
        }
        page
    }

    /// The first `n_rows` of a window.
    fn order(&self, mut choices: Vec<Choice>, inputs: &[Row], n_rows: usize) -> Vec<Choice> {
        if self.refinement.rescore_by.is_some() {
            choices.sort_by(|a, b| self.relevance(b.dist).total_cmp(&self.relevance(a.dist)));
        }
        if let Some(min) = self.refinement.min_score {
            choices
                .retain(|choice| !matches!(choice.dist, Some(Dist::Score(score)) if score < min));
        }
        if let Some(diversity) = &self.diversity {
            choices = diversity.choose(choices, inputs, n_rows);
        }
        choices.truncate(n_rows);
        choices
    }
}

/// The query for the attributes and computed values of rows that `query` has found.
pub fn result_query(query: &Query) -> Query {
    let mut rank_by = query.rank_by.clone();
    if let RankBy::Vector { exact, .. } = &mut rank_by {
        *exact = false;
    }
    let mut compute = query.compute.clone();
    let rescore_by = query
        .refinement
        .as_ref()
        .and_then(|refinement| refinement.rescore_by.as_ref());
    for (_, value) in &mut compute {
        // The words to highlight may be only in the second score.
        if let Compute::Highlight {
            attribute,
            rank_by: words @ None,
            ..
        } = value
            && !matches!(&rank_by, RankBy::Score(score) if !score.texts_of(attribute).is_empty())
        {
            *words = rescore_by.map(|score| {
                ScoreExpr::Sum(score.texts_of(attribute).into_iter().cloned().collect())
            });
        }
    }
    Query {
        include: query.include.clone(),
        compute,
        ..Query::new(rank_by, query.limit)
    }
}

fn input_query(
    refinement: &Refinement,
    diversity: Option<&BoundDiversity>,
    schema: &NamespaceSchema,
) -> Option<Query> {
    let is_free = |name: &String| schema.get(name).is_none() && schema.nesting.get(name).is_none();
    let names = (0..).map(|number: usize| format!("score {number}"));
    let scores = refinement.rescore_by.clone().map(Compute::Score);
    let vectors = diversity.map(|diversity| vec![diversity.attribute.clone()]);
    (scores.is_some() || vectors.is_some()).then(|| Query {
        include: vectors.map_or(Include::Nothing, Include::Only),
        compute: names.filter(is_free).zip(scores).collect(),
        ..Query::new(RankBy::Id, 1)
    })
}

/// The steps, for plans and explanations.
impl fmt::Display for RankingStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let refinement = &self.refinement;
        if !refinement.excluded_ids.is_empty() {
            write!(f, "without {} given rows; ", refinement.excluded_ids.len())?;
        }
        if let Some(max) = refinement.max_distance {
            write!(f, "distances up to {max}; ")?;
        }
        if let Some(LimitPer { attributes, limit }) = &self.per {
            write!(f, "at most {limit} rows per `{}`", attributes.join("`, `"))?;
            f.write_str(match self.has_grouped_search {
                true => "; ",
                false => ", searching on without the full groups; ",
            })?;
        }
        if self.inputs.is_some() {
            write!(f, "{} candidates; ", self.n_candidates)?;
        }
        if refinement.rescore_by.is_some() {
            f.write_str("scored again; ")?;
        }
        if let Some(min) = refinement.min_score {
            write!(f, "scores from {min}; ")?;
        }
        if let Some(diversity) = &self.diversity {
            let (weight, name) = (diversity.weight, &diversity.attribute);
            write!(f, "diversity {weight} by `{name}`; ")?;
        }
        write!(f, "{} rows after {}", self.limit, self.offset)
    }
}
