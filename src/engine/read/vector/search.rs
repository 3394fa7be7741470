//! Runs a vector plan: filters the segments, probes the indexes, and searches the remaining rows segment by segment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::{join_all, try_join, try_join_all, try_join3};
use futures::stream::{self, StreamExt, TryStreamExt};

use super::filter::filter_part;
use super::inputs::NearestQuery;
use super::plan::{VectorPlan, usable_indexes};
use super::tenants::{TenantScan, tenants_of};
use super::{leaves, segments};
use crate::error::Result;
use crate::filter::{BoundFilter, Verdict};
use crate::namespace::{
    SCANNED_BYTES_MAX, SEGMENT_CONCURRENCY, predicted_selectivity, with_segment_context,
};
use crate::query::bind::BoundQuery;
use crate::read::scan::filter::matching_part;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{Part, Source, divide_cache_budget, find_part};
use crate::segment::{OpenVectorIndex, SegmentReader, VectorIndexReader};

/// Finds the nearest rows in segments. A damaged vector index is left out, and reported for repair.
///
/// Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn scan(
    source: &Source,
    parts: Vec<(Part, Verdict)>,
    query: &BoundQuery,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    if parts.is_empty() {
        return Ok(Vec::new());
    }
    let tenant_scan = match tenants_of(source, query, nearest) {
        Some(tenants) => {
            TenantScan::open(
                parts.iter().map(|(part, _)| part).collect(),
                &tenants,
                nearest,
            )
            .await
        }
        None => TenantScan::default(),
    };
    let mut readers = usable_indexes(&source.vector_indexes, nearest);
    readers.retain(|_| !tenant_scan.suffices());
    let may_defer = !readers.is_empty();
    let is_unopened = |reader: &&VectorIndexReader| reader.is_remote() && reader.cached().is_none();
    // A search that will probably scan the codes of all segments needs no directory.
    let postponed_readers = match &query.filter {
        Some(filter)
            if readers.iter().all(is_unopened)
                && guessed_plan(source, &readers, filter, nearest)
                    .cold_indexes
                    .len()
                    == readers.len() =>
        {
            std::mem::take(&mut readers)
        }
        _ => Vec::new(),
    };
    let is_filtered = |(_, verdict): &&(Part, Verdict)| *verdict != Verdict::Always;
    let filtered_segments = parts.iter().filter(is_filtered);
    let filtered_segments = Vec::from_iter(filtered_segments.map(|(part, _)| part.reader.clone()));
    let is_filter_done = AtomicBool::new(false);
    let filter_parts = async {
        let parts = apply_filter(parts, query, may_defer).await;
        is_filter_done.store(true, Ordering::Relaxed);
        parts
    };
    let open_and_prefetch = async {
        if tenant_scan.suffices() && !is_filter_done.load(Ordering::Relaxed) {
            tenant_scan.prefetch().await;
        }
        let indexes = open_indexes(source, readers).await?;
        if let Some(filter) = &query.filter
            && !is_filter_done.load(Ordering::Relaxed)
            && (!postponed_readers.is_empty()
                || indexes.iter().any(|index| index.reader.is_remote()))
        {
            Box::pin(prefetch(
                source,
                &indexes,
                &filtered_segments,
                filter,
                nearest,
            ))
            .await;
        }
        Ok(indexes)
    };
    let (parts, mut indexes) = try_join(filter_parts, open_and_prefetch).await?;
    if !postponed_readers.is_empty() {
        indexes = Box::pin(open_if_probed(source, postponed_readers, &parts, nearest)).await?;
    }
    search_intact(source, &parts, indexes, &tenant_scan, nearest).await
}

/// Like [`scan`], among all visible rows of the source's segments.
pub(in crate::read) async fn scan_unfiltered(
    source: &Source,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let mut parts = source.parts();
    divide_cache_budget(source.scan_bytes, parts.iter_mut());
    let indexes = open_indexes(source, usable_indexes(&source.vector_indexes, nearest)).await?;
    search_intact(source, &parts, indexes, &TenantScan::default(), nearest).await
}

/// Runs the plan, and again without each index that turns out to be damaged.
async fn search_intact(
    source: &Source,
    parts: &[Part],
    mut indexes: Vec<OpenVectorIndex>,
    tenant_scan: &TenantScan,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    loop {
        let error = match run_plan(parts, &indexes, tenant_scan, nearest).await {
            Ok(tops) => return Ok(tops),
            Err(error) => error,
        };
        let is_damaged = |index: &OpenVectorIndex| index.reader.is_damaged_by(&error);
        let Some(position) = indexes.iter().position(is_damaged) else {
            return Err(error);
        };
        indexes.remove(position);
        source.unreadable.record_vector_index(error);
    }
}

/// The plan if the filter matched as many rows as the statistics suggest.
fn guessed_plan(
    source: &Source,
    readers: &[&VectorIndexReader],
    filter: &BoundFilter,
    nearest: NearestQuery<'_>,
) -> VectorPlan {
    VectorPlan::predicted(readers, nearest.k, |position| {
        let selectivity = predicted_selectivity(source.segments[position].segment(), filter);
        (selectivity * source.live_masks[position].count() as f64) as usize
    })
}

/// Opens the indexes only if the filtered segments have enough matches to probe one.
async fn open_if_probed(
    source: &Source,
    readers: Vec<&VectorIndexReader>,
    parts: &[Part],
    nearest: NearestQuery<'_>,
) -> Result<Vec<OpenVectorIndex>> {
    let plan = VectorPlan::predicted(&readers, nearest.k, |position| {
        let n_matches = |part: &Part| deferred_share(part) * part.live_mask.count() as f64;
        find_part(parts, position).map_or(0.0, n_matches) as usize
    });
    if !plan.probes.is_empty() {
        return open_indexes(source, readers).await;
    }
    record_spared_search(&plan, &readers, parts, nearest);
    Ok(Vec::new())
}

/// The share of a segment's rows that its deferred ranges admit.
fn deferred_share(part: &Part) -> f64 {
    let ranges = part.deferred_ranges.as_ref();
    ranges.map_or(1.0, |ranges| ranges.share)
}

fn record_spared_search(
    plan: &VectorPlan,
    readers: &[&VectorIndexReader],
    parts: &[Part],
    nearest: NearestQuery<'_>,
) {
    if let Some(part) = parts.first() {
        let cold_readers = plan.cold_indexes.iter().map(|index| readers[*index]);
        leaves::record_spared_search(cold_readers.collect(), readers, part, nearest);
    }
}

/// Fetches the leaves that the search would probe if the filter matched as many rows as the statistics suggest, or else the
/// centroids of the segments.
async fn prefetch(
    source: &Source,
    indexes: &[OpenVectorIndex],
    segments: &[SegmentReader],
    filter: &BoundFilter,
    nearest: NearestQuery<'_>,
) {
    let readers: Vec<&VectorIndexReader> = indexes.iter().map(|index| &index.reader).collect();
    let plan = guessed_plan(source, &readers, filter, nearest);
    if !plan.probes.is_empty() {
        return leaves::prefetch(source, indexes, &plan.probes, nearest).await;
    }
    // Statistics cannot tell a large tenant from a small one, and with many centroids a wrong guess is dear.
    if readers
        .iter()
        .map(|reader| reader.scan_code_bytes())
        .sum::<u64>()
        <= SCANNED_BYTES_MAX
    {
        // The search meets the same error, and works around it.
        let mut openings = Vec::new();
        for reader in segments {
            openings.push(reader.clusters(nearest.attribute, nearest.metric));
        }
        drop(join_all(openings).await);
    }
}

/// Narrows each segment to its matching rows, preserving order. Only a vector index can test deferred ranges cheaply.
async fn apply_filter(
    parts: Vec<(Part, Verdict)>,
    query: &BoundQuery,
    may_defer: bool,
) -> Result<Vec<Part>> {
    if parts.iter().all(|(_, verdict)| *verdict == Verdict::Always) {
        return Ok(parts.into_iter().map(|(part, _)| part).collect());
    }
    let narrow = |(part, verdict): (Part, Verdict)| async move {
        let (segment, span) = (Arc::clone(part.reader.segment()), part.span());
        let filter_result = if may_defer {
            span.scope(Box::pin(filter_part(part, verdict, query)))
                .await
        } else {
            span.scope(Box::pin(matching_part(part, verdict, query)))
                .await
        };
        filter_result.map_err(|error| with_segment_context(error, &segment))
    };
    let filtered_parts = stream::iter(parts)
        .map(narrow)
        .buffered(SEGMENT_CONCURRENCY);
    Box::pin(filtered_parts.try_collect()).await
}

async fn open_indexes(
    source: &Source,
    readers: Vec<&VectorIndexReader>,
) -> Result<Vec<OpenVectorIndex>> {
    let cached_indexes = readers.iter().map(|reader| reader.cached());
    if let Some(indexes) = cached_indexes.collect() {
        return Ok(indexes);
    }
    let mut openings = Vec::new();
    for reader in readers {
        openings.push(Box::pin(open_unless_damaged(source, reader)));
    }
    Ok(try_join_all(openings)
        .await?
        .into_iter()
        .flatten()
        .filter(|index| !index.reader.is_known_unselective())
        .collect())
}

async fn open_unless_damaged(
    source: &Source,
    reader: &VectorIndexReader,
) -> Result<Option<OpenVectorIndex>> {
    match reader.open().await {
        Err(error) if reader.is_damaged_by(&error) => {
            source.unreadable.record_vector_index(error);
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}

async fn run_plan(
    parts: &[Part],
    indexes: &[OpenVectorIndex],
    tenant_scan: &TenantScan,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let readers: Vec<&VectorIndexReader> = indexes.iter().map(|index| &index.reader).collect();
    let plan = VectorPlan::new(&readers, nearest.k, |index, member| {
        let part = find_part(parts, readers[index].members()[member].position);
        part.map_or(0, |part| {
            let n_covered = indexes[index]
                .addresses
                .count_covered(member, &part.live_mask);
            (deferred_share(part) * n_covered as f64) as usize
        })
    });
    record_spared_search(&plan, &readers, parts, nearest);
    let (tenant_parts, remaining_parts): (Vec<Part>, Vec<Part>) = parts
        .iter()
        .filter_map(|part| without_probed_rows(part, &plan, indexes))
        .partition(|part| tenant_scan.covers(part));
    let in_tenants = async {
        match tenant_parts.is_empty() {
            true => Ok(Vec::new()),
            false => tenant_scan.search(&tenant_parts, nearest).await,
        }
    };
    // Boxed: this future is large and would be moved with every search.
    let in_indexes = Box::pin(leaves::search(indexes, &plan.probes, parts, nearest));
    let in_segments = async {
        if remaining_parts.is_empty() {
            return Ok(Vec::new());
        }
        let n_rows = |parts: &[Part]| {
            parts
                .iter()
                .map(|part| part.live_mask.count())
                .sum::<usize>()
        };
        let is_beside_index = 2 * n_rows(&remaining_parts) < n_rows(parts);
        segments::search(remaining_parts, nearest, is_beside_index).await
    };
    let (index_tops, mut tops, tenant_tops) =
        try_join3(in_indexes, in_segments, in_tenants).await?;
    tops.extend(index_tops.into_iter().chain(tenant_tops));
    Ok(tops)
}

/// A segment with only the matching rows that no probed index covers; `None` if there are none.
fn without_probed_rows(
    part: &Part,
    plan: &VectorPlan,
    indexes: &[OpenVectorIndex],
) -> Option<Part> {
    if plan.indexed_matches(part.segment_number) == part.live_mask.count() {
        return None;
    }
    let mut part = part.clone();
    for index in plan.probes.iter().map(|probe| &indexes[probe.index]) {
        let mut members = index.reader.members().iter();
        if let Some(member) = members.position(|member| member.position == part.segment_number) {
            part.live_mask = Arc::new(index.addresses.uncovered(member, &part.live_mask));
        }
    }
    if let Some(ranges) = part
        .deferred_ranges
        .take()
        .filter(|_| part.live_mask.count() > 0)
    {
        part.live_mask = Arc::new(ranges.filter.narrow(&part.live_mask));
    }
    (part.live_mask.count() > 0).then_some(part)
}
