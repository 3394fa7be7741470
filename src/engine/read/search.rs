//! Runs a bound query in two steps: ranks the rows of the tail and the segments, then fetches the ids and attributes of the best.

use std::pin::pin;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::fetch::{self, Winners};
use super::merge::{Contenders, kth_in_segments};
use super::output::{ScanStats, SubqueryOutput};
use super::scan::prune::prune_segments;
use super::scan::top::SegmentTop;
use super::scan::{segment, tail};
use super::source::{Part, Source};
use super::text::postings::{with_global_texts, with_texts};
use super::vector::{self, inputs::NearestQuery};
use crate::boxed;
use crate::error::Result;
use crate::filter::Verdict;
use crate::index::Corpus;
use crate::namespace::SEGMENT_CONCURRENCY;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::Row;
use crate::runtime::RequestTimes;

/// The most rows that a short query ranks. A query for more, such as a page of an export, yields to short ones from its start.
const SHORT_QUERY_ROWS_MAX: usize = 2_000;

/// The best rows of a query, before their ids and attributes are read.
pub(super) struct Ranking {
    /// With the query's texts, if this server has scored the rows.
    source: Source,
    query: Arc<BoundQuery>,
    contenders: Contenders,
    /// The term statistics by which other servers have scored the rows.
    shard_statistics: Option<Arc<[Corpus]>>,
    pub(super) stats: ScanStats,
}

/// Ranks and fetches. Errors and cancel safety: as [`rank`].
pub(super) async fn run(
    source: &Source,
    query: &Arc<BoundQuery>,
) -> Result<SubqueryOutput<Vec<Row>>> {
    rank(source, query).await?.fetch_rows().await
}

/// Ranks the rows on this server. Errors: `Corrupted` if rows do not fit their schema or an object is corrupt; `Unavailable` from the
/// store, with code `object_missing` if an object is gone. Cancel safe.
#[boxed]
pub(super) async fn rank(source: &Source, query: &Arc<BoundQuery>) -> Result<Ranking> {
    let source = with_texts(source, query).await?;
    if query.wanted() > SHORT_QUERY_ROWS_MAX {
        RequestTimes::mark_current_as_large();
    }
    let (parts, stats) = prune_segments(&source, query.filter.as_ref());
    let (tail, segments) = {
        let segments = pin!(scan_segments(&source, parts, query));
        if tail::uses_codes(&source, query) {
            // The segments hold most of the nearest rows, whose distances let the codes rule out nearly all of the tail.
            let segments = segments.await?;
            let max_distance = kth_in_segments(query.wanted(), &segments);
            let tail = pin!(tail::scan(&source, query, max_distance)).await?;
            (tail, segments)
        } else {
            future::try_join(pin!(tail::scan(&source, query, f64::INFINITY)), segments).await?
        }
    };
    Ok(Ranking::new(source, query, tail, segments, stats))
}

impl Ranking {
    /// Merges the best rows of the tail and of each segment.
    pub(super) fn new(
        source: Source,
        query: &Arc<BoundQuery>,
        tail: tail::TailTop,
        segments: Vec<SegmentTop>,
        stats: ScanStats,
    ) -> Self {
        let is_approximate = segments.iter().any(SegmentTop::is_by_codes);
        let contenders = Contenders::new(query, tail, segments);
        Self {
            source,
            query: Arc::clone(query),
            shard_statistics: None,
            stats: ScanStats {
                is_approximate,
                n_full_matches: contenders.n_full_matches(),
                ..stats
            },
            contenders,
        }
    }

    /// Notes that shards have scored the rows by these statistics, so that this server has none of their postings.
    pub(super) fn scored_by_shards(self, statistics: Arc<[Corpus]>) -> Self {
        Self {
            shard_statistics: Some(statistics),
            ..self
        }
    }

    /// Reads the ids, which decide ties. Errors and cancel safety: as [`rank`].
    #[boxed]
    pub(super) async fn fetch_winners(self) -> Result<SubqueryOutput<Winners>> {
        let (winners, next) = self.contenders.decide(&self.source, &self.query).await?;
        Ok(SubqueryOutput {
            result: winners,
            next,
            stats: self.stats,
        })
    }

    /// Reads the ids, and what the query includes and computes. Errors and cancel safety: as [`rank`].
    #[boxed]
    pub(super) async fn fetch_rows(self) -> Result<SubqueryOutput<Vec<Row>>> {
        let mut source = self.source;
        let query = &self.query;
        let (winners, next) = self.contenders.decide(&source, query).await?;
        if let Some(statistics) = &self.shard_statistics
            && !query.compute.is_empty()
        {
            // Scores and highlights need the postings of the winners.
            let of_winners = source.with_share(&winners.segments());
            let with_texts = Box::pin(with_global_texts(of_winners, query, statistics));
            source.texts = with_texts.await?.texts;
        }
        Ok(SubqueryOutput {
            result: fetch::rows(&source, query, winners).await?,
            next,
            stats: self.stats,
        })
    }
}

pub(super) async fn scan_segments(
    source: &Source,
    parts: Vec<(Part, Verdict)>,
    query: &BoundQuery,
) -> Result<Vec<SegmentTop>> {
    if let BoundRank::Order(order) = &query.rank {
        let scans =
            stream::iter(parts).map(|(part, verdict)| segment::scan(part, verdict, query, order));
        return scans.buffered(SEGMENT_CONCURRENCY).try_collect().await;
    }
    match NearestQuery::from_query(query) {
        Some(nearest) => {
            vector::search::scan(
                source,
                parts,
                query,
                NearestQuery {
                    spread: source.spread.as_deref(),
                    is_share: source.share.is_some(),
                    ..nearest
                },
            )
            .await
        }
        None => Ok(Vec::new()),
    }
}
