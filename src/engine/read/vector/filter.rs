//! Applies the filter of a vector search to a segment. Numeric ranges, which tend to be new each time, are served from sorted
//! columns once they are common: a broad one is left to be tested on the candidates, and a narrow one lists its matches.

use std::sync::Arc;

use crate::error::Result;
use crate::filter::{BoundFilter, Verdict};
use crate::index::{RangeFilter, split_ranges};
use crate::query::bind::BoundQuery;
use crate::read::scan::filter::{matching_part, matching_rows, narrow};
use crate::read::source::{DeferredRanges, Part};
use crate::read::warmup::WarmupJob;

/// Ranges are deferred if at least one row in this many matches. A vector index is then probed, and tests few rows.
const DEFERRED_DIVISOR: usize = 20;
/// The cost of testing a row, in bytes of a scan. Several thousand take as long as two thread switches.
const TESTED_ROW_BYTES: u64 = 8;

/// Narrows a segment to the rows that match, apart from the ranges that it defers. Errors: from the reader.
pub(super) async fn filter_part(part: Part, verdict: Verdict, query: &BoundQuery) -> Result<Part> {
    if let Some(filter) = query.filter.as_ref().filter(|_| verdict != Verdict::Always)
        && !part.reader.has_selected(filter)
        && let Some((ranges, residual_filter)) = resident_ranges(&part, filter)
    {
        return filter_by_ranges(part, ranges, residual_filter).await;
    }
    matching_part(part, verdict, query).await
}

/// Splits a filter into its ranges and the rest, if their columns are resident. Otherwise schedules their load when it is due.
fn resident_ranges(
    part: &Part,
    filter: &BoundFilter,
) -> Option<(RangeFilter, Option<BoundFilter>)> {
    let cached_segment = part.reader.cached()?;
    let (ranges, residual_filter) =
        split_ranges(filter, &|attr| cached_segment.footer().indexed(attr));
    let range_filter = part.reader.range_filter(&ranges);
    if range_filter.is_none()
        && !ranges.is_empty()
        && let Some(load) = part.reader.record_column_scan()
    {
        let job = WarmupJob::Columns(part.reader.clone(), ranges, load);
        part.context.warmup.schedule(job);
    }
    Some((range_filter?, residual_filter))
}

async fn filter_by_ranges(
    mut part: Part,
    ranges: RangeFilter,
    residual_filter: Option<BoundFilter>,
) -> Result<Part> {
    let residual = match &residual_filter {
        Some(residual_filter) => narrow(&mut part, residual_filter, &[]).await?,
        None => None,
    };
    let (n_matches, n_tested) = ranges.estimate(&part.live_mask);
    if residual.is_none() && n_matches > part.live_mask.len() / DEFERRED_DIVISOR {
        part.deferred_ranges = Some(Arc::new(DeferredRanges {
            share: n_matches as f64 / part.live_mask.count() as f64,
            filter: ranges,
        }));
        return Ok(part);
    }
    let live_mask = Arc::clone(&part.live_mask);
    let list_matches = move || Arc::new(ranges.narrow(&live_mask));
    let job_bytes = n_tested as u64 * TESTED_ROW_BYTES;
    part.live_mask = part
        .context
        .compute
        .run_sized(job_bytes, list_matches)
        .await?;
    if let Some(residual) = residual {
        part.live_mask = Arc::new(matching_rows(&part, &residual).await?);
    }
    Ok(part)
}
