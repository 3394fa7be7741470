//! Runs the stages of a search.

use std::collections::{BTreeMap, BTreeSet};

use futures::FutureExt;
use futures::future::BoxFuture;

use super::Hit;
use super::examples::{Examples, diverse};
use super::formula::Formula;
use super::stage::{Ranking, Search, Stage};
use crate::collection::{Collection, PAYLOAD};
use crate::error::{Error, Result};
use crate::filter::everything;
use crate::point::{PointId, has_id};
use crate::runtime::SeededEntropy;
use crate::types::filter::Filter;
use crate::types::{Entropy, limits};
use crate::vector::{Space, Vector};
use elacsym_engine::query::reply::{Dist, Row};
use elacsym_engine::query::request::{Query, RankBy, ScoreExpr};

/// The points up to which a search by examples scores all, and the candidates that it else takes for its examples together.
const CANDIDATES: usize = 2_000;
/// The score of a point in a ranking without scores.
pub(super) const NO_SCORE: f64 = 1.0;

/// The input of a ranking.
struct Scope<'a> {
    collection: &'a Collection,
    filter: Option<Filter>,
    limit: usize,
    attributes: Vec<String>,
    is_exact: bool,
}

/// The points with the smallest random numbers so far.
struct Sample {
    entropy: SeededEntropy,
    limit: usize,
    drawn: BTreeMap<u128, PointId>,
}

impl Sample {
    fn draw(&mut self, row: &Row) -> Result<()> {
        self.drawn
            .insert(self.entropy.next_u128(), PointId::stored(&row.id));
        if self.drawn.len() > self.limit {
            self.drawn.pop_last();
        }
        Ok(())
    }
}

impl Search {
    /// The best points that also pass `filter`, with at least these attributes.
    pub(super) async fn run(
        &self,
        collection: &Collection,
        filter: Option<Filter>,
        limit: usize,
        attributes: Vec<String>,
    ) -> Result<Vec<Hit>> {
        collection.check_length(limit)?;
        self.stage
            .run(Scope {
                collection,
                filter,
                limit,
                attributes,
                is_exact: false,
            })
            .await
    }
}

/// Runs a query for the best rows. A larger limit than a query may have is no error while there are fewer rows.
pub(super) async fn best_rows(
    collection: &Collection,
    mut query: Query,
    attributes: &[String],
) -> Result<Vec<Row>> {
    let n_wanted = query.limit;
    query.limit = n_wanted.clamp(1, limits::QUERY_LIMIT_MAX);
    let mut rows = collection.rows(query, attributes).await?;
    if n_wanted > limits::QUERY_LIMIT_MAX && rows.len() == limits::QUERY_LIMIT_MAX {
        return Err(Error::invalid(format!(
            "`offset` + `limit`: a ranking has at most {} points, found {n_wanted}: use `scroll` to read more",
            limits::QUERY_LIMIT_MAX
        )));
    }
    rows.truncate(n_wanted);
    Ok(rows)
}

/// The highest scores first, and equal ones by id.
fn sorted(scores: BTreeMap<PointId, f64>) -> Vec<(PointId, f64)> {
    let mut scores = Vec::from_iter(scores);
    scores.sort_by(|first, second| second.1.total_cmp(&first.1));
    scores
}

impl Stage {
    fn run<'a>(&'a self, mut scope: Scope<'a>) -> BoxFuture<'a, Result<Vec<Hit>>> {
        async move {
            scope.collection.count_stages(1)?;
            scope.filter = Filter::both(scope.filter, self.filter.clone());
            let mut lists = Vec::new();
            for stage in &self.earlier {
                let earlier_scope = Scope {
                    filter: scope.filter.clone(),
                    limit: stage.limit,
                    attributes: Vec::new(),
                    ..scope
                };
                lists.push(Vec::from_iter(
                    stage
                        .run(earlier_scope)
                        .await?
                        .iter()
                        .map(|hit| (hit.id(), hit.score)),
                ));
            }
            scope.is_exact = self.is_exact || !lists.is_empty();
            if !lists.is_empty() {
                scope.filter = Some(has_id(BTreeSet::from_iter(
                    lists.iter().flatten().map(|(id, _)| id),
                )));
            }
            let passes = |score: f64| {
                self.threshold
                    .is_none_or(|threshold| score as f32 >= threshold as f32)
            };
            match &self.ranking {
                Ranking::None => {
                    let rows = scope
                        .collection
                        .first_rows(scope.filter, scope.limit, &scope.attributes)
                        .await?;
                    Ok(rows
                        .into_iter()
                        .map(|row| Hit::new(row, NO_SCORE))
                        .collect())
                }
                Ranking::Nearest(space, vector) => {
                    scope.nearest(space, vector, self.threshold).await
                }
                Ranking::Diverse {
                    space,
                    vector,
                    diversity,
                    n_candidates,
                } => {
                    let limit = scope.limit;
                    scope.limit = n_candidates.unwrap_or(limit);
                    scope.attributes.push(space.attribute.clone());
                    let candidates = scope.nearest(space, vector, self.threshold).await?;
                    let (space, vector, diversity) = (space.clone(), vector.clone(), *diversity);
                    scope
                        .collection
                        .compute(move || Ok(diverse(&space, vector, diversity, candidates, limit)))
                        .await
                }
                Ranking::Order(order) => {
                    order
                        .run(
                            scope.collection,
                            scope.filter,
                            scope.limit,
                            scope.attributes,
                            false,
                        )
                        .await
                }
                Ranking::Examples(examples) => {
                    scope
                        .complete(sorted(scope.by_examples(examples).await?), passes)
                        .await
                }
                Ranking::Fusion(fusion) => {
                    scope.complete(sorted(fusion.scores(&lists)), passes).await
                }
                Ranking::Formula(formula) => {
                    scope
                        .complete(sorted(scope.by_formula(formula, lists).await?), passes)
                        .await
                }
                Ranking::Random => scope.complete(scope.sample().await?, passes).await,
            }
        }
        .boxed()
    }
}

impl Scope<'_> {
    async fn nearest(
        &self,
        space: &Space,
        vector: &Vector,
        threshold: Option<f64>,
    ) -> Result<Vec<Hit>> {
        let (attribute, raw) = (space.attribute.clone(), vector.to_raw());
        let rank_by = match vector {
            Vector::Sparse(_) => RankBy::Score(ScoreExpr::Sparse {
                attribute,
                vector: raw,
            }),
            _ => RankBy::Vector {
                attribute,
                vector: raw.into(),
                exact: self.is_exact,
            },
        };
        let filter = self
            .filter
            .clone()
            .or_else(|| self.is_exact.then(everything));
        let rows = best_rows(
            self.collection,
            Query {
                filter,
                ..Query::new(rank_by, self.limit)
            },
            &self.attributes,
        )
        .await?;
        let hits = rows.into_iter().map(|row| {
            let score = match row.dist {
                Some(Dist::Distance(distance)) => space.score(distance, vector),
                Some(Dist::Score(score)) => score,
                None => NO_SCORE,
            };
            Hit::new(row, score)
        });
        let sign = if space.is_ascending() { -1.0 } else { 1.0 };
        Ok(hits
            .take_while(|hit| {
                threshold.is_none_or(|threshold| sign * hit.score as f32 > sign * threshold as f32)
            })
            .collect())
    }

    /// Reads the attributes of the first points whose scores pass.
    async fn complete(
        &self,
        mut scores: Vec<(PointId, f64)>,
        passes: impl Fn(f64) -> bool,
    ) -> Result<Vec<Hit>> {
        scores.retain(|(_, score)| passes(*score));
        scores.truncate(self.limit);
        let ids = Vec::from_iter(scores.iter().map(|(id, _)| id.clone()));
        let mut points = self.collection.fetch(&ids, &self.attributes).await?;
        Ok(scores
            .into_iter()
            .filter_map(|(id, score)| Some(Hit::new(points.remove(&id)?, score)))
            .collect())
    }

    /// No index knows these scores, so in a large collection only the neighbours of the examples get one.
    async fn by_examples(&self, examples: &Examples) -> Result<BTreeMap<PointId, f64>> {
        let (collection, space) = (self.collection, &examples.space);
        let attributes = vec![space.attribute.clone()];
        let mut rows = Vec::new();
        if self.is_exact || collection.count(self.filter.clone()).await? <= CANDIDATES as u64 {
            rows = collection
                .first_rows(self.filter.clone(), usize::MAX, &attributes)
                .await?;
        } else {
            let seeds = examples.seeds();
            collection.count_stages(seeds.len())?;
            let limit = (CANDIDATES / seeds.len().max(1))
                .max(self.limit)
                .min(collection.rows_max());
            let scope = Scope {
                filter: self.filter.clone(),
                limit,
                attributes,
                ..*self
            };
            for seed in seeds {
                rows.extend(
                    scope
                        .nearest(space, &seed, None)
                        .await?
                        .into_iter()
                        .map(|hit| hit.row),
                );
            }
        }
        let examples = examples.clone();
        collection.compute(move || Ok(examples.scores(&rows))).await
    }

    async fn by_formula(
        &self,
        formula: &Formula,
        lists: Vec<Vec<(PointId, f64)>>,
    ) -> Result<BTreeMap<PointId, f64>> {
        let collection = self.collection;
        collection.count_stages(formula.conditions().len())?;
        let attributes = Vec::from_iter(formula.reads_payload.then(|| PAYLOAD.to_owned()));
        let rows = collection
            .first_rows(self.filter.clone(), usize::MAX, &attributes)
            .await?;
        let mut matches = Vec::new();
        for condition in formula.conditions() {
            let filter = Filter::both(self.filter.clone(), Some(condition.clone()));
            let rows = collection.first_rows(filter, usize::MAX, &[]).await?;
            matches.push(rows.iter().map(|row| PointId::stored(&row.id)).collect());
        }
        let formula = formula.clone();
        let lists = Vec::from_iter(lists.into_iter().map(BTreeMap::from_iter));
        collection
            .compute(move || formula.scores(&rows, &lists, &matches))
            .await
    }

    async fn sample(&self) -> Result<Vec<(PointId, f64)>> {
        let entropy = self.collection.tenant.caller().service().entropy();
        let sample = Sample {
            entropy: SeededEntropy::new(entropy.next_u128() as u64),
            limit: self.limit.min(limits::QUERY_LIMIT_MAX),
            drawn: BTreeMap::new(),
        };
        let scan = self
            .collection
            .scan(self.filter.clone(), &[], sample, Sample::draw);
        let drawn = scan.await?.drawn;
        Ok(drawn.into_values().map(|id| (id, NO_SCORE)).collect())
    }
}
