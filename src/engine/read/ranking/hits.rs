//! Finds rows without their attributes, in all namespaces of a source, and fetches those of a chosen few later.

use std::sync::Arc;

use futures::future::try_join_all;

use crate::boxed;
use crate::error::Result;
use crate::index::Corpus;
use crate::query::late_interaction::{self, LateInteraction};
use crate::query::reply::{Dist, Row};
use crate::query::request::Query;
use crate::query::tiers::{Tiers, descending_scores};
use crate::query::{BoundQuery, BoundRank};
use crate::read::bind::bind_rows;
use crate::read::fetch::{self, Winner, Winners};
use crate::read::output::ScanStats;
use crate::read::shards::root;
use crate::read::source::Source;
use crate::read::text::postings::with_texts;

/// A row that a search has found.
#[derive(Debug, Clone)]
pub(super) struct Hit {
    /// The position of its namespace in [`Source::members`].
    pub(super) member: usize,
    /// The tier that a search box gives the row; 0 in other searches.
    pub(super) tier: f64,
    pub(super) winner: Winner,
}

/// The best rows of each namespace, in one order.
pub(super) struct Hits {
    pub(super) hits: Vec<Hit>,
    pub(super) stats: ScanStats,
}

/// A query, bound for one namespace.
struct Search {
    /// The namespace alone, with the term statistics of all.
    source: Source,
    query: Query,
    bound: Arc<BoundQuery>,
}

/// Binds a query for each namespace. `needs_scores` is false if no text clause will be scored.
async fn prepare(
    source: &Source,
    query: &Query,
    tiers: Option<&Arc<Tiers>>,
    needs_scores: bool,
) -> Result<Vec<Search>> {
    let mut searches = Vec::new();
    for member in source.members() {
        searches.push(Search {
            bound: bind_rows(member, query, tiers).await?,
            query: query.clone(),
            source: member.alone(),
        });
    }
    let is_divided = searches.len() > 1 || source.spread.is_some();
    if is_divided && needs_scores && !searches[0].bound.texts.is_empty() {
        let mut counts = Vec::new();
        for search in &searches {
            counts.push(root::statistics(
                &search.source,
                &search.query,
                &search.bound,
            ));
        }
        let mut sums = vec![Corpus::default(); searches[0].bound.texts.len()];
        for statistics in try_join_all(counts).await? {
            (sums.iter_mut().zip(statistics.iter())).for_each(|(sum, corpus)| sum.add(corpus));
        }
        let sums: Arc<[Corpus]> = sums.into();
        for search in &mut searches {
            search.source.statistics = Some(Arc::clone(&sums));
        }
    }
    Ok(searches)
}

/// Finds the `limit` best rows of each namespace. Their scores are not yet scaled by [`scale_scores`].
///
/// Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn find(
    source: &Source,
    query: &Query,
    tiers: Option<&Arc<Tiers>>,
) -> Result<Hits> {
    let searches = prepare(source, query, tiers, true).await?;
    let mut runs = Vec::new();
    for search in &searches {
        runs.push(find_in_member(search));
    }
    let (mut hits, mut stats) = (Vec::new(), ScanStats::default());
    for (member, (winners, own_stats)) in try_join_all(runs).await?.into_iter().enumerate() {
        hits.extend(winners.into_iter().map(|winner| Hit {
            member,
            tier: 0.0,
            winner,
        }));
        stats.add(own_stats);
    }
    let bound = &searches[0].bound;
    if let BoundRank::Order(order) = &bound.rank {
        hits.sort_by(|a, b| a.winner.key.cmp(&b.winner.key));
        for hit in &mut hits {
            if let Some(key) = &hit.winner.key
                && let Some(score) = order.score_of(key)
            {
                hit.tier = order.tier_of(key);
                hit.winner.dist = Some(if bound.is_late_interaction() {
                    Dist::Distance(late_interaction::distance_of(score))
                } else {
                    Dist::Score(score)
                });
            }
        }
    }
    sort_by_distance(&mut hits);
    Ok(Hits { hits, stats })
}

/// Makes the scores descend from tier to tier. A score depends on the rows before it, so `hits` must lack the rows of full groups.
pub(super) fn scale_scores(hits: &mut [Hit]) {
    let ranks = hits.iter().map_while(|hit| match hit.winner.dist {
        Some(Dist::Score(score)) => Some((hit.tier, score)),
        _ => None,
    });
    let scores: Vec<f64> = descending_scores(ranks).collect();
    for (hit, score) in hits.iter_mut().zip(scores) {
        hit.winner.dist = Some(Dist::Score(score));
    }
}

/// Sorts the rows of a vector search, and leaves others as they are.
pub(super) fn sort_by_distance(hits: &mut [Hit]) {
    hits.sort_by(|a, b| match (a.winner.dist, b.winner.dist) {
        (Some(Dist::Distance(first)), Some(Dist::Distance(second))) => first
            .total_cmp(&second)
            .then_with(|| (&a.winner.id, a.member).cmp(&(&b.winner.id, b.member))),
        _ => std::cmp::Ordering::Equal,
    });
}

async fn find_in_member(search: &Search) -> Result<(Vec<Winner>, ScanStats)> {
    let Search {
        source,
        query,
        bound,
    } = search;
    let ranking = LateInteraction::bind(query, &source.schema)?;
    let ranked_rows = match ranking.and_then(|ranking| ranking.first_pass(query)) {
        None => root::rank(source, query, bound).await?,
        Some(first_pass) => {
            let bound = bind_rows(source, &first_pass, None).await?;
            let candidates = root::rank(source, &first_pass, &bound)
                .await?
                .fetch_rows()
                .await?;
            let query = late_interaction::second_pass(query, &candidates.result);
            let bound = bind_rows(source, &query, None).await?;
            root::rank(source, &query, &bound).await?
        }
    };
    let output = ranked_rows.fetch_winners().await?;
    let (Winners::Ranked(winners) | Winners::Fetched(winners, _)) = output.result;
    Ok((winners, output.stats))
}

/// Returns a row for each hit, with what `query` includes and computes. Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn fetch(source: &Source, query: &Query, hits: &[Hit]) -> Result<Vec<Row>> {
    let needs_scores = !query.compute.is_empty() || source.context.explains_rows();
    let searches = prepare(source, query, None, needs_scores).await?;
    let mut fetches = Vec::new();
    for (member, search) in searches.into_iter().enumerate() {
        let own_hits = hits.iter().filter(|hit| hit.member == member);
        let winners = own_hits.map(|hit| hit.winner.clone()).collect();
        fetches.push(fetch_in_member(search, winners, needs_scores));
    }
    let rows = try_join_all(fetches).await?;
    let mut rows: Vec<_> = rows.into_iter().map(Vec::into_iter).collect();
    Ok(Vec::from_iter(
        hits.iter().filter_map(|hit| rows[hit.member].next()),
    ))
}

async fn fetch_in_member(
    search: Search,
    winners: Vec<Winner>,
    needs_scores: bool,
) -> Result<Vec<Row>> {
    if winners.is_empty() {
        return Ok(Vec::new());
    }
    let bound = Arc::new(BoundQuery {
        limit: winners.len(),
        ..Arc::unwrap_or_clone(search.bound)
    });
    let (mut source, winners) = (search.source, Winners::Ranked(winners));
    if needs_scores {
        source.texts = match source.statistics {
            Some(_) => with_texts(&source.with_share(&winners.segments()), &bound).await?,
            None => with_texts(&source, &bound).await?,
        }
        .texts;
    }
    fetch::rows(&source, &bound, winners).await
}
