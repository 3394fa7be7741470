//! The share of rows that a filter keeps, counted in the tail and in the attribute indexes of a few segments.

use std::collections::BTreeMap;

use futures::future::try_join_all;

use super::filter::narrow;
use super::policy::in_tail;
use super::prune::prune_segments;
use crate::boxed;
use crate::error::Result;
use crate::filter::{BoundFilter, Verdict};
use crate::namespace::{predicted_selectivity, with_segment_context};
use crate::read::source::{Part, Source};
use crate::store::cache::{BlockCache, CacheLimits};
use crate::telemetry::metrics::CacheMetrics;

/// Segments whose matches are counted, among those that their statistics leave in doubt. They stand for the others.
const COUNTED_SEGMENTS_MAX: usize = 4;
/// Enough for a footer and the blocks of a few attribute indexes.
const PRIVATE_CACHE_BYTES: u64 = 8 << 20;

/// The rows that match a filter.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct Matches {
    pub(in crate::read) in_segments: f64,
    pub(in crate::read) in_tail: f64,
}

impl Matches {
    pub(in crate::read) fn share_of(self, n_rows: u64) -> f64 {
        ((self.in_segments + self.in_tail) / n_rows.max(1) as f64).min(1.0)
    }
}

/// The share of the live rows that match in each counted segment, by its position.
pub(in crate::read) type SegmentShares = BTreeMap<usize, f64>;

/// Counts the matches. Reads no documents, so conditions without an index are guessed. Errors: from the readers. Cancel safe.
#[boxed]
pub(in crate::read) async fn count_matches(
    source: &Source,
    filter: &BoundFilter,
) -> Result<(Matches, SegmentShares)> {
    let (parts, _) = prune_segments(source, Some(filter));
    let (certain, mut uncertain): (Vec<_>, Vec<_>) = parts
        .into_iter()
        .partition(|(_, verdict)| *verdict == Verdict::Always);
    let n_rows = |parts: &[(Part, Verdict)]| {
        parts
            .iter()
            .map(|(part, _)| part.live_mask.count() as f64)
            .sum::<f64>()
    };
    let n_uncertain = n_rows(&uncertain);
    uncertain.sort_by_key(|(part, _)| std::cmp::Reverse(part.live_mask.count()));
    uncertain.truncate(COUNTED_SEGMENTS_MAX);
    let scale = n_uncertain / n_rows(&uncertain).max(1.0);
    isolate_cold_segments(&mut uncertain)?;
    let countings = (uncertain.iter()).map(|(part, _)| count_in_segment(part.clone(), filter));
    let counts = try_join_all(countings).await?;
    let matches = Matches {
        in_segments: n_rows(&certain) + scale * counts.iter().sum::<f64>(),
        in_tail: in_tail(source, filter.clone()).await?.count() as f64,
    };
    let mut shares = SegmentShares::new();
    for ((part, _), count) in uncertain.iter().zip(counts) {
        shares.insert(
            part.segment_number,
            count / part.live_mask.count().max(1) as f64,
        );
    }
    Ok((matches, shares))
}

/// Keeps the reads of cold segments out of the cache, whose state an estimate or a plan is about to describe.
fn isolate_cold_segments(parts: &mut [(Part, Verdict)]) -> Result<()> {
    for (part, _) in parts
        .iter_mut()
        .filter(|(part, _)| part.reader.cached().is_none())
    {
        let (limits, metrics) = (
            CacheLimits::of_total(PRIVATE_CACHE_BYTES),
            CacheMetrics::unregistered()?,
        );
        part.reader = part
            .reader
            .with_cache(|bucket| BlockCache::new(bucket, None, limits, metrics));
    }
    Ok(())
}

async fn count_in_segment(mut part: Part, filter: &BoundFilter) -> Result<f64> {
    let residual_filter = narrow(&mut part, filter, &[]).await;
    let segment = part.reader.segment();
    let residual_filter = residual_filter.map_err(|error| with_segment_context(error, segment))?;
    Ok(part.live_mask.count() as f64
        * residual_filter.map_or(1.0, |filter| predicted_selectivity(segment, &filter)))
}
