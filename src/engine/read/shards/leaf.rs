//! The leaf's side: finds the root's segments in its own view, and scans them with the root's masks.

use std::sync::Arc;

use super::task;
use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::fleet::messages::PeerResponse;
use crate::fleet::scans::{LeafScan, Rerank, Scan, ScanResult, SegmentList, VisibleRows};
use crate::namespace::{Namespace, ReportDue, View, Visibility};
use crate::read::merge::kth_in_segments;
use crate::read::scan::top::into_result;
use crate::read::source::{Source, Spread};
use crate::read::vector::rerank::rerank_for_peer;
use crate::read::vector::shared_leaves::scan_for_peer;
use crate::read::warmup::spawn_warmup;
use crate::segment::SegmentReader;

/// Runs a root's scan. Errors: as for a query; `Unavailable` if a segment has been replaced. Cancel safe.
#[boxed]
pub(crate) async fn answer_scan(
    namespace: &Arc<Namespace>,
    scan: Scan,
    report: ReportDue,
) -> Result<PeerResponse> {
    let (view, numbers) = locate(namespace, &scan.list).await?;
    let (mut masks, mut missing_masks) = (empty_masks(&view), Vec::new());
    for (position, (number, rows)) in numbers.iter().zip(scan.visible_rows).enumerate() {
        match resolve_mask(&view.segments[*number], rows) {
            Some(mask) => masks[*number] = mask,
            None => missing_masks.push(position),
        }
    }
    if !missing_masks.is_empty() {
        return Ok(PeerResponse::MissingMasks(missing_masks));
    }
    let mut source = Source {
        spread: Spread::new(namespace, &view),
        ..Source::new(&view, Visibility::all_live(masks.into()), &namespace.shared)
            .with_plan(scan.plan)
            .with_miss_rate(scan.miss_rate)
    };
    if let Some(schema) = scan.schema {
        source.schema = schema;
    }
    let result = task::run(&source, &numbers, &scan.task).await?;
    Ok(finish(namespace, &source, report, result))
}

/// Runs a root's rerank. Errors and cancel safety: as `answer_scan`.
#[boxed]
pub(crate) async fn answer_rerank(
    namespace: &Arc<Namespace>,
    request: Rerank,
    report: ReportDue,
) -> Result<PeerResponse> {
    let (view, numbers) = locate(namespace, &request.list).await?;
    let source = Source {
        share: Some(numbers.as_slice().into()),
        ..Source::new(
            &view,
            Visibility::all_live(empty_masks(&view).into()),
            &namespace.shared,
        )
    };
    let tops = rerank_for_peer(&source.parts(), &request).await?;
    let max_distance = kth_in_segments(request.k, &tops);
    Ok(finish(
        namespace,
        &source,
        report,
        into_result(tops, &numbers, max_distance),
    ))
}

/// Scans leaves of a tree for another server. Errors: as `scan_for_peer`; `Unavailable` if the tree has been replaced.
#[boxed]
pub(crate) async fn answer_leaves(
    namespace: &Arc<Namespace>,
    request: LeafScan,
) -> Result<PeerResponse> {
    let find = |view: &View| {
        view.vector_indexes
            .iter()
            .find(|reader| reader.index().key() == request.directory)
            .cloned()
    };
    let view = namespace.view();
    let reader = match find(&view) {
        None if view.seq < request.list.seq => find(&*namespace.current_view().await?),
        reader => reader,
    };
    let reader = reader.ok_or_else(|| Error::unavailable("a vector index has been replaced"))?;
    let hits = scan_for_peer(&reader, request, &namespace.shared.compute).await?;
    Ok(PeerResponse::Hits(hits))
}

/// Returns a view that has the segments, and their numbers in it. Reads the log only if one is new.
async fn locate(namespace: &Arc<Namespace>, list: &SegmentList) -> Result<(Arc<View>, Vec<usize>)> {
    let mut view = namespace.view();
    if view.seq < list.seq && list.locate(&view.state.segments).is_none() {
        view = namespace.current_view().await?;
    }
    let numbers = list
        .locate(&view.state.segments)
        .ok_or_else(|| Error::unavailable("a segment has been replaced"))?;
    Ok((view, numbers))
}

/// Placeholders for the segments that are not read.
fn empty_masks(view: &View) -> Vec<Arc<RowMask>> {
    std::iter::repeat_n(Arc::new(RowMask::none(0)), view.segments.len()).collect()
}

/// Finds or builds a mask; `None` if the root must send it.
fn resolve_mask(reader: &SegmentReader, rows: VisibleRows) -> Option<Arc<RowMask>> {
    let VisibleRows::Mask(digest, words) = rows else {
        return Some(Arc::clone(reader.all_rows()));
    };
    let (cache, key) = (reader.cache(), format!("mask/{digest:032x}"));
    cache.selected(&key).or_else(|| {
        let mask = Arc::new(RowMask::from_words(words?, reader.segment().rows as usize));
        cache.keep_selected(
            &key,
            Arc::clone(&mask),
            (size_of_val(mask.words()) + size_of::<RowMask>() + key.len()) as u64,
        );
        Some(mask)
    })
}

fn finish(
    namespace: &Arc<Namespace>,
    source: &Source,
    report: ReportDue,
    result: ScanResult,
) -> PeerResponse {
    source
        .context
        .unreadable
        .report_for_repair(namespace, report);
    spawn_warmup(namespace, &source.context.warmup, report);
    PeerResponse::Scanned(result)
}
