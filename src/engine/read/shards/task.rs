//! The work on one share of the segments.

use std::sync::Arc;

use crate::boxed;
use crate::error::Result;
use crate::fleet::scans::{ScanResult, ScanTask};
use crate::index::Corpus;
use crate::lsm::TailView;
use crate::query::{self, BoundQuery, BoundRank};
use crate::read::aggregate::totals::aggregate;
use crate::read::merge::{kth_in_segments, merge_segments};
use crate::read::scan::prune::prune_segments;
use crate::read::scan::top::{SegmentTop, into_result};
use crate::read::search::scan_segments;
use crate::read::source::Source;
use crate::read::text::postings::{count_terms, with_global_texts};
use crate::read::vector::inputs::NearestQuery;
use crate::read::vector::search::scan_unfiltered;

/// Runs a task on the segments with these numbers, which ascend. Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn run(source: &Source, numbers: &[usize], task: &ScanTask) -> Result<ScanResult> {
    let without_tail = || Source {
        tail: TailView::default(),
        ..source.with_share(numbers)
    };
    Ok(match task {
        ScanTask::Nearest(search) => {
            let nearest = NearestQuery::from_root(search, source.spread.as_deref());
            let tops = scan_unfiltered(&source.with_share(numbers), nearest).await?;
            let max_distance = kth_in_segments(search.k, &tops);
            into_result(tops, numbers, max_distance)
        }
        ScanTask::Statistics(query) => ScanResult {
            statistics: count_terms(&without_tail(), &query::bind(query, &source.schema)?).await?,
            ..ScanResult::default()
        },
        ScanTask::Rows(query, statistics) | ScanTask::Search(query, statistics, _) => {
            let mut query = query::bind(query, &source.schema)?;
            if let ScanTask::Search(_, _, tiers) = task {
                query = query.with_tiers(tiers, &source.schema)?;
            }
            let tops = best_rows(without_tail(), &query, statistics).await?;
            let max_distance = kth_in_segments(query.wanted(), &tops);
            into_result(tops, numbers, max_distance)
        }
        ScanTask::Totals(request) => {
            let (plan, source) = (Arc::new(request.bind(&source.schema)?), without_tail());
            let (parts, _) = prune_segments(&source, plan.filter.as_ref());
            ScanResult {
                totals: Some(aggregate(&source, parts, &plan).await?.to_partial()),
                ..ScanResult::default()
            }
        }
    })
}

#[boxed]
async fn best_rows(
    source: Source,
    query: &BoundQuery,
    statistics: &[Corpus],
) -> Result<Vec<SegmentTop>> {
    let source = with_global_texts(source, query, statistics).await?;
    let (parts, _) = prune_segments(&source, query.filter.as_ref());
    let tops = scan_segments(&source, parts, query).await?;
    let BoundRank::Order(order) = &query.rank else {
        return Ok(tops);
    };
    let rows = merge_segments(&source, query, order, tops).await?;
    Ok(vec![SegmentTop::Ordered(rows)])
}
