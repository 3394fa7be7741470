//! Runs the ranking stage of a query or of a fused list, and any row query over several namespaces.
//!
//! Owns: the rounds of a search for groups, and the reads between the steps. Must not know: which rows a step chooses
//! (`query::stage`), how a search runs. Read `run` first, then `hits.rs`.

mod hits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::hits::{Hit, Hits};
use super::output::{ScanStats, SubqueryOutput};
use super::source::Source;
use crate::boxed;
use crate::error::Result;
use crate::query::reply::{Dist, Row};
use crate::query::request::{Query, RankBy};
use crate::query::stage::{Choice, Groups, RankingStage, result_query};
use crate::query::tiers::Tiers;
use crate::rows::raw;
use crate::types::filter::Filter;

/// Runs a query with its ranking stage. Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn run(
    source: &Source,
    query: &Query,
    tiers: Option<&Arc<Tiers>>,
) -> Result<SubqueryOutput<Vec<Row>>> {
    let stage = RankingStage::bind(query, &source.schema)?;
    let Hits {
        hits: candidates,
        stats,
    } = find_candidates(source, query, tiers, &stage).await?;
    let choices = choose(source, &stage, &candidates).await?;
    let chosen_hits = Vec::from_iter(
        choices
            .iter()
            .map(|choice| candidates[choice.candidate].clone()),
    );
    let mut rows = hits::fetch(source, &result_query(query), &chosen_hits).await?;
    for ((row, choice), hit) in rows.iter_mut().zip(choices).zip(chosen_hits) {
        row.dist = choice.dist;
        (row.explained.iter_mut()).for_each(|explanation| explanation.rank = choice.candidate + 1);
        if let Some(name) =
            (source.members().nth(hit.member)).and_then(|member| member.name.as_ref())
        {
            row.set_namespace(name);
        }
    }
    Ok(SubqueryOutput {
        result: rows,
        next: None,
        stats,
    })
}

/// Searches until the stage has its candidates. Each round leaves out the groups that are full, so it fills at least one more.
async fn find_candidates(
    source: &Source,
    query: &Query,
    tiers: Option<&Arc<Tiers>>,
    stage: &RankingStage,
) -> Result<Hits> {
    let (mut candidates, mut stats) = (Vec::<Hit>::new(), ScanStats::default());
    let mut groups = stage.groups();
    for round in 0.. {
        let open_groups = groups.as_ref().filter(|_| round > 0);
        let search = stage.search(query, round, open_groups.map(Groups::open_groups));
        let Hits {
            mut hits,
            stats: more,
        } = hits::find(source, &search, tiers).await?;
        stats.add(more);
        // Beyond that many, rows of one namespace may be missing between those of another.
        if !stage.has_grouped_search() {
            hits.truncate(search.limit);
        }
        hits.retain(|hit| stage.is_near(hit.winner.dist));
        let is_last = stage.has_grouped_search() || hits.len() < search.limit;
        let known_rows = BTreeSet::from_iter(
            candidates
                .iter()
                .map(|hit| (hit.member, hit.winner.address)),
        );
        hits.retain(|hit| {
            let is_excluded = hit.member == 0 && stage.excludes(&hit.winner.id);
            !is_excluded && !known_rows.contains(&(hit.member, hit.winner.address))
        });
        let Some(groups) = &mut groups else {
            candidates = hits;
            break;
        };
        let n_missing = stage.n_candidates() - candidates.len();
        let admitted_hits = admit(source, groups, &hits, n_missing).await?;
        let has_progress = !admitted_hits.is_empty();
        candidates.extend(admitted_hits);
        if is_last || !has_progress || candidates.len() >= stage.n_candidates() {
            break;
        }
    }
    // An approximate search may find in a later round what it has missed before.
    hits::sort_by_distance(&mut candidates);
    candidates.truncate(stage.n_candidates());
    hits::scale_scores(&mut candidates);
    Ok(Hits {
        hits: candidates,
        stats,
    })
}

/// The first `n_wanted` hits whose groups have room. Reads the groups of the spare rows only if the first ones do not suffice.
async fn admit(
    source: &Source,
    groups: &mut Groups,
    hits: &[Hit],
    n_wanted: usize,
) -> Result<Vec<Hit>> {
    let (source, query) = (source.without_explanations(), groups.query());
    let (first_hits, spare_hits) = hits.split_at(hits.len().min(n_wanted + n_wanted / 2));
    let mut admitted_hits = Vec::new();
    for hits in [first_hits, spare_hits] {
        if admitted_hits.len() < n_wanted && !hits.is_empty() {
            let rows = hits::fetch(&source, &query, hits).await?;
            let pairs = hits.iter().zip(&rows).filter(|(_, row)| groups.admit(row));
            admitted_hits.extend(pairs.map(|(hit, _)| hit.clone()));
        }
    }
    admitted_hits.truncate(n_wanted);
    Ok(admitted_hits)
}

async fn choose(source: &Source, stage: &RankingStage, candidates: &[Hit]) -> Result<Vec<Choice>> {
    let dists = Vec::from_iter(candidates.iter().map(|hit| hit.winner.dist));
    let Some(query) = stage.inputs() else {
        return Ok(stage.choose(&dists, &[]));
    };
    let mut hits = candidates.to_vec();
    for Hit { winner, .. } in &mut hits {
        winner.dist = Some(Dist::Score(stage.relevance(winner.dist)));
    }
    let inputs = hits::fetch(&source.without_explanations(), query, &hits).await?;
    let has_vectors = inputs.iter().any(|row| !row.attributes.is_empty());
    let (stage, n_bytes) = (stage.clone(), if has_vectors { u64::MAX } else { 0 });
    let choose = move || stage.choose(&dists, &inputs);
    source.context.compute.run_sized(n_bytes, choose).await
}

/// Runs the ranking stage on all rows of a fusion, best first. Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn run_on_fused(
    source: &Source,
    stage: &RankingStage,
    rows: Vec<Row>,
) -> Result<Vec<Row>> {
    let mut candidates = locate(source, &rows).await?;
    if let Some(mut groups) = stage.groups() {
        candidates = admit(source, &mut groups, &candidates, stage.n_candidates()).await?;
    }
    candidates.truncate(stage.n_candidates());
    let choices = choose(source, stage, &candidates).await?;
    let mut rows = BTreeMap::from_iter(
        rows.into_iter()
            .map(|row| ((source.member_of(&row), row.id.clone()), row)),
    );
    let chosen_rows = choices.into_iter().filter_map(|choice| {
        let hit = &candidates[choice.candidate];
        let mut row = rows.remove(&(hit.member, hit.winner.id.clone()))?;
        row.dist = choice.dist;
        for explanation in &mut row.explained {
            let steps = &mut Arc::make_mut(&mut explanation.profile).ranking_stage;
            let own_steps = steps.take().map(|steps| steps + "; ");
            *steps = Some(format!("{}fused; {stage}", own_steps.unwrap_or_default()));
        }
        Some(row)
    });
    Ok(chosen_rows.collect())
}

/// Finds the rows again, by their ids.
async fn locate(source: &Source, rows: &[Row]) -> Result<Vec<Hit>> {
    let mut winners = BTreeMap::new();
    for (member, own_source) in source.members().enumerate() {
        let own_rows = rows.iter().filter(|row| source.member_of(row) == member);
        let ids = Vec::from_iter(own_rows.map(|row| raw::of_id(&row.id)));
        if ids.is_empty() {
            continue;
        }
        let query = Query {
            limit: ids.len(),
            filter: Some(Filter::In {
                attribute: "id".to_owned(),
                values: ids,
                negated: false,
            }),
            ..Query::new(RankBy::Id, 1)
        };
        let hits = hits::find(&own_source.alone(), &query, None).await?.hits;
        winners.extend(
            hits.into_iter()
                .map(|hit| ((member, hit.winner.id.clone()), hit.winner)),
        );
    }
    let hits = rows.iter().filter_map(|row| {
        let member = source.member_of(row);
        let mut winner = winners.remove(&(member, row.id.clone()))?;
        winner.dist = row.dist;
        Some(Hit {
            member,
            tier: 0.0,
            winner,
        })
    });
    Ok(hits.collect())
}
