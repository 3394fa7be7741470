//! The root's side: deals out the segments, and merges the results with the tail.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{try_join, try_join_all};

use super::task;
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::fleet::scans::{Scan, ScanResult, ScanTask, VectorSearch, VisibleRows};
use crate::index::Corpus;
use crate::peers::{Member, Peer};
use crate::query::reply::SubqueryResult;
use crate::query::request::Query;
use crate::query::totals::{PartialTotals, UnboundTotals};
use crate::query::{BoundQuery, BoundTotals, Totals};
use crate::read::aggregate::totals;
use crate::read::output::{ScanStats, SubqueryOutput};
use crate::read::scan::prune::prune_segments;
use crate::read::scan::tail;
use crate::read::scan::top::{SegmentTop, from_result};
use crate::read::search::{self, Ranking};
use crate::read::source::{Part, Source, Spread, remote_or_local};
use crate::read::text::postings::{count_terms, with_global_texts};
use crate::read::vector::inputs::NearestQuery;
use crate::read::vector::rerank::rerank;
use crate::segment::{VectorIndexReader, leaves_fit};
use crate::types::AttrId;

/// A server, and the numbers of its segments.
type Share = (Member, Vec<usize>);

/// Ranks the rows of a query, of which `bound` is the bound form, on the servers of the source. Errors and cancel safety: as
/// `search::rank`.
pub(in crate::read) async fn rank(
    source: &Source,
    query: &Query,
    bound: &Arc<BoundQuery>,
) -> Result<Ranking> {
    match &source.spread {
        Some(spread) if !probes_at_root(source, spread, bound) => {
            rank_in_shares(source, spread, query, bound).await
        }
        _ => search::rank(source, bound).await,
    }
}

/// Aggregates all namespaces of the source, each on its servers. Errors and cancel safety: as `totals::run`.
#[boxed]
pub(in crate::read) async fn aggregate(
    source: &Source,
    plan: &Arc<BoundTotals>,
) -> Result<SubqueryOutput<SubqueryResult>> {
    if source.spread.is_none() && source.others.is_empty() {
        return totals::run(source, plan).await;
    }
    let mut runs = vec![aggregate_member(source, Arc::clone(plan))];
    for other in source.others.iter() {
        let plan = UnboundTotals::new(plan).bind(&other.schema)?;
        runs.push(aggregate_member(other, Arc::new(plan)));
    }
    let (mut partials, mut stats) = (Vec::new(), ScanStats::default());
    for (more_partials, own_stats) in try_join_all(runs).await? {
        partials.extend(more_partials);
        stats.add(own_stats);
    }
    let mut total = Totals::new(Arc::clone(plan));
    let merge = move || {
        (partials.into_iter()).try_for_each(|partial| total.merge_partial(partial))?;
        total.finish()
    };
    let (result, next) = source.context.compute.run(merge).await??;
    Ok(SubqueryOutput {
        result,
        next,
        stats,
    })
}

async fn aggregate_member(
    source: &Source,
    plan: Arc<BoundTotals>,
) -> Result<(Vec<PartialTotals>, ScanStats)> {
    let (parts, stats) = prune_segments(source, plan.filter.as_ref());
    let Some(spread) = &source.spread else {
        let total = totals::aggregate(source, parts, &plan).await?;
        return Ok((vec![total.to_partial()], stats));
    };
    let shares = deal(spread, parts.iter().map(|(part, _)| part), []);
    let task = ScanTask::Totals(Arc::new(UnboundTotals::new(&plan)));
    let (results, in_tail) = try_join(
        run_shares(source, spread, &shares, task),
        totals::aggregate(source, Vec::new(), &plan),
    )
    .await?;
    let mut partials = vec![in_tail.to_partial()];
    for result in results {
        partials.push(result.totals.ok_or_else(unfit_result)?);
    }
    Ok((partials, stats))
}

/// The attribute that an approximate search ranks by.
fn indexed_attribute(query: &BoundQuery) -> Option<AttrId> {
    NearestQuery::from_query(query)
        .filter(|nearest| !nearest.exact)
        .map(|nearest| nearest.attribute)
}

/// Whether the root leads the search of all indexes. That saves a call, and spreads the scans of a single index. The leaves of a large
/// tree are scanned by the servers that hold their files.
fn probes_at_root(source: &Source, spread: &Spread, query: &BoundQuery) -> bool {
    let (attribute, indexes) = (indexed_attribute(query), source.vector_indexes.iter());
    let mut indexes = indexes
        .map(VectorIndexReader::index)
        .filter(|index| Some(index.attribute) == attribute);
    spread.shards.includes_this_server()
        && indexes.any(|index| {
            index.is_large() || leaves_fit(&source.vector_indexes, &source.context.cache)
        })
}

#[boxed]
async fn rank_in_shares(
    source: &Source,
    spread: &Spread,
    query: &Query,
    bound: &Arc<BoundQuery>,
) -> Result<Ranking> {
    let statistics = statistics(source, query, bound).await?;
    let (parts, stats) = prune_segments(source, bound.filter.as_ref());
    let parts: Vec<Part> = parts.into_iter().map(|(part, _)| part).collect();
    let (attribute, indexes) = (indexed_attribute(bound), source.vector_indexes.iter());
    let indexes = indexes.filter(|reader| Some(reader.index().attribute) == attribute);
    let shares = deal(spread, &parts, indexes);
    let in_tail = async {
        if bound.texts.is_empty() {
            return tail::scan(source, bound, f64::INFINITY).await;
        }
        let tail = with_global_texts(source.with_share(&[]), bound, &statistics).await?;
        tail::scan(&tail, bound, f64::INFINITY).await
    };
    let task = rows_task(query, bound, &statistics);
    let (results, tail_top) = try_join(run_shares(source, spread, &shares, task), in_tail).await?;
    let (mut tops, mut candidates) = (Vec::new(), Vec::new());
    for (result, (_, numbers)) in results.into_iter().zip(&shares) {
        for top in from_result(result, numbers).ok_or_else(unfit_result)? {
            match top {
                SegmentTop::Candidates(more) => candidates.extend(more),
                top => tops.push(top),
            }
        }
    }
    if let Some(nearest) = NearestQuery::from_query(bound).filter(|_| !candidates.is_empty()) {
        let nearest = NearestQuery {
            spread: Some(spread),
            ..nearest
        };
        tops.extend(rerank(&parts, candidates, nearest).await?);
    }
    Ok(Ranking::new(source.clone(), bound, tail_top, tops, stats).scored_by_shards(statistics))
}

/// The task that finds the best rows of a share.
fn rows_task(query: &Query, bound: &BoundQuery, statistics: &Arc<[Corpus]>) -> ScanTask {
    match NearestQuery::from_query(bound) {
        Some(nearest) if !nearest.exact && bound.filter.is_none() => {
            ScanTask::Nearest(Arc::new(VectorSearch {
                attribute: nearest.attribute,
                metric: nearest.metric,
                vector: nearest.vector.to_vec(),
                k: nearest.k,
            }))
        }
        _ => {
            let (query, statistics) = (Arc::new(query.clone()), Arc::clone(statistics));
            match bound.tiers() {
                Some(tiers) => ScanTask::Search(query, statistics, Arc::clone(&tiers.unbound)),
                None => ScanTask::Rows(query, statistics),
            }
        }
    }
}

/// The term statistics by which the rows of a source are scored. Errors: from the readers. Cancel safe.
pub(in crate::read) async fn statistics(
    source: &Source,
    query: &Query,
    bound: &BoundQuery,
) -> Result<Arc<[Corpus]>> {
    match (&source.statistics, &source.spread) {
        _ if bound.texts.is_empty() => Ok(Arc::default()),
        (Some(statistics), _) => Ok(Arc::clone(statistics)),
        (None, Some(spread)) => sum_statistics(source, spread, query, bound).await,
        (None, None) => Ok(Box::pin(count_terms(source, bound)).await?.into()),
    }
}

/// Sums the term statistics of all visible rows, so that the number of shards never changes a score.
#[boxed]
async fn sum_statistics(
    source: &Source,
    spread: &Spread,
    query: &Query,
    bound: &BoundQuery,
) -> Result<Arc<[Corpus]>> {
    let mut parts = source.parts();
    parts.retain(|part| part.live_mask.count() > 0);
    let (shares, tail) = (deal(spread, &parts, []), source.with_share(&[]));
    let task = ScanTask::Statistics(Arc::new(query.clone()));
    let (results, mut sums) = try_join(
        run_shares(source, spread, &shares, task),
        count_terms(&tail, bound),
    )
    .await?;
    for result in results {
        if result.statistics.len() != sums.len() {
            return Err(unfit_result());
        }
        sums.iter_mut()
            .zip(&result.statistics)
            .for_each(|(sum, corpus)| sum.add(corpus));
    }
    Ok(sums.into())
}

/// Deals out segments. Those of one of these vector indexes stay together.
fn deal<'a>(
    spread: &Spread,
    parts: impl IntoIterator<Item = &'a Part>,
    indexes: impl IntoIterator<Item = &'a VectorIndexReader>,
) -> Vec<Share> {
    // A segment's reader may be older than its index, and not know of it.
    let mut largest_indexes: BTreeMap<usize, (u64, u128)> = BTreeMap::new();
    for reader in indexes {
        for member in reader.members() {
            let largest = largest_indexes.entry(member.position).or_default();
            *largest = (*largest).max((member.indexed.rows, reader.index().directory.hash));
        }
    }
    let key = |part: &Part| match largest_indexes.get(&part.segment_number) {
        Some((_, hash)) => *hash as u64,
        None => part.reader.segment().parquet.hash as u64,
    };
    let keyed_numbers = parts
        .into_iter()
        .map(|part| (key(part), part.segment_number));
    spread.shards.deal(keyed_numbers)
}

#[boxed]
async fn run_shares(
    source: &Source,
    spread: &Spread,
    shares: &[Share],
    task: ScanTask,
) -> Result<Vec<ScanResult>> {
    let mut runs = Vec::new();
    for (member, numbers) in shares {
        let task = &task;
        runs.push(async move {
            // Boxing the scan costs too much for a fallback that seldom runs.
            let local = async { task::run(source, numbers, task).await };
            match member {
                Member::Local => local.await,
                Member::Remote(peer) => {
                    remote_or_local(call_leaf(peer, source, spread, numbers, task), local).await
                }
            }
        });
    }
    try_join_all(runs).await
}

async fn call_leaf(
    peer: &Peer,
    source: &Source,
    spread: &Spread,
    numbers: &[usize],
    task: &ScanTask,
) -> Option<ScanResult> {
    let request = |missing_masks: &[usize]| {
        let masks = numbers
            .iter()
            .map(|number| &source.live_masks[*number])
            .enumerate();
        PeerRequest::Scan(Box::new(Scan {
            list: spread.list(
                numbers
                    .iter()
                    .map(|number| source.segments[*number].segment()),
            ),
            visible_rows: masks
                .map(|(position, mask)| VisibleRows::new(mask, missing_masks.contains(&position)))
                .collect(),
            schema: (!matches!(task, ScanTask::Nearest(_))).then(|| Arc::clone(&source.schema)),
            plan: source.context.plan,
            miss_rate: source.context.miss_rate,
            task: task.clone(),
        }))
    };
    let mut response = peer.call(&request(&[])).await;
    if let PeerResponse::MissingMasks(positions) = &response {
        response = peer.call(&request(positions)).await;
    }
    match response {
        PeerResponse::Scanned(result) => Some(result),
        _ => None,
    }
}

fn unfit_result() -> Error {
    Error::internal("the result of a shard does not fit its request")
}
