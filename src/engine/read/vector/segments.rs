//! Nearest-neighbour search in each segment by itself: by its own clusters if it has them, otherwise by exact scan.

use std::ops::Range;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::code_lists::{self, CodeBatch};
use super::exact::compare_part;
use super::inputs::{NearestQuery, ROWS_LOOKED_UP_MAX, batch_length};
use super::plan::VectorPlan;
use super::rerank::rerank;
use super::strategy::{CodesPlace, SegmentSearch, Strategy, codes_spare_reads};
use crate::boxed;
use crate::error::Result;
use crate::format::segment::VectorClusters;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::read::scan::INLINE_SCAN_BYTES;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{CandidateRow, Part};
use crate::read::warmup::WarmupJob;
use crate::runtime::Permit;
use crate::segment::{ClusterCodes, ResidentCodes, VECTOR_READ_BYTES};
use crate::store::StoreKind;
use crate::telemetry::Span;
use crate::types::AttrId;
use crate::vector::ivf::{ClusterBytes, ClusterProbe, Clusters, Search, SearchTarget, deviations};
use crate::vector::rabitq::CodeQuery;

/// Maximum bytes of codes that are fetched and held at a time, or scanned in one job, however many clusters a query probes.
const FETCHED_CODES_BYTES_MAX: u64 = 16 << 20;

/// Segments from which a search reads a large part of their codes, since it probes the nearest clusters of each.
const MANY_SEGMENTS: usize = 32;
/// The codes that a search may load before it runs: about half a second.
const LOADED_AT_ONCE_BYTES_MAX: u64 = 512 << 20;

/// A segment whose matching rows are to be searched by their codes.
#[derive(Debug, Clone)]
struct ClusteredPart {
    part: Part,
    clusters: Arc<VectorClusters>,
    /// The segment's codes, if fully resident.
    codes: Arc<ResidentCodes>,
    strategy: Strategy,
}

/// Records the bytes that were read in place of a segment's codes of `all_bytes`, and schedules their load if the segment is hot. Where
/// memory is lacking, each load would only evict the codes that the same search needs next.
fn record_reads(
    part: &Part,
    codes: &ResidentCodes,
    [n_bytes, all_bytes]: [u64; 2],
    nearest: NearestQuery<'_>,
    plan: &VectorPlan<'_>,
) {
    if codes.is_whole() {
        part.reader.count_codes(n_bytes);
    } else if !plan.lacks_memory
        && let Some(load) = codes.record_reads(n_bytes, all_bytes)
    {
        let job = WarmupJob::Codes(part.reader.clone(), nearest.attribute, nearest.metric, load);
        part.context.warmup.schedule(job);
    }
}

/// Finds the nearest rows in segments, which are ascending.
///
/// Errors: from the readers, naming the segment. Cancel safe.
#[boxed]
pub(super) async fn search(
    parts: Vec<Part>,
    nearest: NearestQuery<'_>,
    plan: &VectorPlan<'_>,
) -> Result<Vec<SegmentTop>> {
    let (mut by_codes, mut by_vectors) = (Vec::with_capacity(parts.len()), Vec::new());
    let mut scanned_parts = Vec::new();
    let mut scanned_batches = Vec::new();
    let segment_search = |part: &Part| SegmentSearch {
        n_matches: part.live_mask.count(),
        k: nearest.k,
        place: CodesPlace::of(&part.reader, nearest.attribute),
        is_beside_index: plan.is_beside_index,
        has_far_filter: plan.has_far_filter,
        lacks_memory: plan.lacks_memory,
    };
    let searches = Vec::from_iter(parts.iter().map(segment_search));
    let by_footer = |(part, search): (&Part, &SegmentSearch)| match nearest.exact {
        true => Some(Strategy::ExactScan),
        false => Strategy::by_footer(&part.reader, nearest.attribute, *search),
    };
    let early_strategies = Vec::from_iter(parts.iter().zip(&searches).map(by_footer));
    let all_clusters = open_all(&parts, &early_strategies, nearest).await?;
    if parts.len() >= MANY_SEGMENTS {
        load_codes_at_once(&parts, &all_clusters, nearest.attribute).await;
    }
    for (position, (part, clusters)) in parts.iter().zip(all_clusters).enumerate() {
        let search = searches[position];
        let by_clusters = || Some(Strategy::choose(clusters.as_ref()?, search));
        let strategy = early_strategies[position].or_else(by_clusters);
        let Some(strategy) = strategy.filter(|_| !nearest.exact) else {
            by_vectors.push(part.clone());
            continue;
        };
        let codes = part.reader.resident_codes(nearest.attribute);
        let (batches, all_bytes) = match clusters {
            Some(clusters) if strategy.reads_row_codes() => {
                by_codes.push(ClusteredPart {
                    part: part.clone(),
                    clusters,
                    codes,
                    strategy,
                });
                continue;
            }
            Some(clusters) => {
                let is_scanned = strategy == Strategy::ScanCodes;
                let batches = is_scanned.then(|| CodeBatch::of_clusters(&clusters));
                (batches, clusters.codes_bytes())
            }
            None => {
                let footer = Box::pin(part.reader.footer_alone()).await?;
                let is_scored = strategy == Strategy::ScoreSigns;
                let of_signs = || CodeBatch::of_signs(&footer, nearest.attribute, &part.live_mask);
                let index = footer.vector_index(nearest.attribute);
                let all_bytes = index.map_or(0, |index| index.codes_bytes());
                (is_scored.then(of_signs).flatten(), all_bytes)
            }
        };
        if let Some(batches) = batches {
            let n_bytes = batches.iter().map(CodeBatch::bytes).sum();
            record_reads(part, &codes, [n_bytes, all_bytes], nearest, plan);
            scanned_batches.extend(
                batches
                    .into_iter()
                    .map(|batch| (scanned_parts.len(), batch)),
            );
            scanned_parts.push(part.clone());
        } else {
            if codes_spare_reads(search.n_matches, nearest.k) {
                let n_bytes = search.n_matches as u64 * VECTOR_READ_BYTES;
                record_reads(part, &codes, [n_bytes, all_bytes], nearest, plan);
            }
            by_vectors.push(part.clone());
        }
    }
    let exact_scans = stream::iter(by_vectors)
        .map(|part| async move { compare_part(&part, nearest).await })
        .buffered(SEGMENT_CONCURRENCY)
        .try_collect::<Vec<SegmentTop>>();
    let code_scans = async {
        if scanned_parts.is_empty() {
            return Ok(Vec::new());
        }
        let span = Span::child("search.clusters");
        span.set_number("elacsym.segments", scanned_parts.len());
        span.scope(code_lists::search(&scanned_parts, scanned_batches, nearest))
            .await
    };
    let probes = search_readable(&parts, by_codes, nearest, plan);
    let (mut tops, scanned_tops, probed_tops) =
        future::try_join3(exact_scans, code_scans, probes).await?;
    tops.extend(scanned_tops.into_iter().chain(probed_tops));
    Ok(tops)
}

/// Loads all codes of unfiltered segments from a local disk, if they fit easily. Reading them cluster by cluster first would copy most
/// of them twice, and a background load would wait behind the merges of these very segments.
#[boxed]
async fn load_codes_at_once(
    parts: &[Part],
    clusters: &[Option<Arc<VectorClusters>>],
    attribute: AttrId,
) {
    let n_bytes: u64 = clusters
        .iter()
        .flatten()
        .map(|clusters| clusters.codes_bytes())
        .sum();
    let reader = &parts[0].reader;
    if reader.bucket().kind() != StoreKind::Local
        || n_bytes > LOADED_AT_ONCE_BYTES_MAX.min(reader.cache().spare_bytes())
    {
        return;
    }
    for (part, clusters) in parts.iter().zip(clusters) {
        let codes = part.reader.resident_codes(attribute);
        if let Some(clusters) = clusters
            && 2 * part.live_mask.count() > part.live_mask.len()
            && !codes.is_whole()
            && let Some(load) = codes.begin_load()
        {
            // The search meets the same error, and works around it.
            let _ = part.reader.load_codes(attribute, clusters, load).await;
        }
    }
}

/// Opens the clusters of each segment that has no strategy yet, concurrently. No future is created if none needs I/O.
async fn open_all(
    parts: &[Part],
    strategies: &[Option<Strategy>],
    nearest: NearestQuery<'_>,
) -> Result<Vec<Option<Arc<VectorClusters>>>> {
    let cached = |(part, strategy): (&Part, &Option<Strategy>)| match strategy {
        Some(_) => Some(None),
        None => part.reader.cached_clusters(nearest.attribute).map(Some),
    };
    if let Some(clusters) = parts.iter().zip(strategies).map(cached).collect() {
        return Ok(clusters);
    }
    let openings = stream::iter(0..parts.len()).map(|position| async move {
        match strategies[position] {
            Some(_) => Ok(None),
            None => open(&parts[position], nearest).await,
        }
    });
    Box::pin(openings.buffered(SEGMENT_CONCURRENCY).try_collect()).await
}

/// Opens the clusters of a segment; `None` if it has none, or they are unreadable.
async fn open(part: &Part, nearest: NearestQuery<'_>) -> Result<Option<Arc<VectorClusters>>> {
    let clusters = part.reader.clusters(nearest.attribute, nearest.metric);
    let clusters = part.or_fall_back(part.span().scope(clusters).await);
    let clusters = clusters.map_err(|error| with_segment_context(error, part.reader.segment()))?;
    Ok(clusters.flatten())
}

/// Searches segments by their codes, falling back to an exact scan for a segment whose codes are unreadable.
async fn search_readable(
    parts: &[Part],
    mut indexed: Vec<ClusteredPart>,
    nearest: NearestQuery<'_>,
    plan: &VectorPlan<'_>,
) -> Result<Vec<SegmentTop>> {
    let mut tops = Vec::new();
    while !indexed.is_empty() {
        let segments: Arc<[ClusteredPart]> = indexed.into();
        let span = Span::child("search.clusters");
        let error = match span
            .set_number("elacsym.segments", segments.len())
            .scope(search_by_codes(parts, &segments, nearest, plan))
            .await
        {
            Ok(tops_by_codes) => {
                tops.extend(tops_by_codes);
                break;
            }
            Err(error) => error,
        };
        let is_damaged = |segment: &&ClusteredPart| {
            let path = segment.part.reader.segment().index.path.as_str();
            error.object() == Some(path)
        };
        let Some(damaged_part) = segments
            .iter()
            .find(is_damaged)
            .map(|segment| segment.part.clone())
        else {
            return Err(error);
        };
        damaged_part.or_fall_back::<()>(Err(error))?;
        tops.push(compare_part(&damaged_part, nearest).await?);
        let intact_segments = segments
            .iter()
            .filter(|segment| segment.part.segment_number != damaged_part.segment_number);
        indexed = intact_segments.cloned().collect();
    }
    Ok(tops)
}

/// Selects candidates by their codes and re-ranks them.
async fn search_by_codes(
    parts: &[Part],
    indexed: &Arc<[ClusteredPart]>,
    nearest: NearestQuery<'_>,
    plan: &VectorPlan<'_>,
) -> Result<Vec<SegmentTop>> {
    let clusters = indexed.iter().map(|segment| &*segment.clusters.clusters);
    let vector = Clusters::query(clusters, nearest.vector);
    let targets = indexed.iter().map(|segment| {
        let miss_rate = segment.part.miss_rate(nearest.attribute);
        let query = CodeQuery::new(&segment.clusters.space, &vector);
        SearchTarget {
            clusters: Arc::clone(&segment.clusters.clusters),
            query: Arc::new(query.with_deviations(deviations(miss_rate))),
            matching: segment.part.live_mask.count(),
            missed: miss_rate,
        }
    });
    let mut search = Search::new(targets.collect(), nearest.k);
    // Bytes of codes read per segment.
    let mut read_bytes = vec![0; indexed.len()];
    for (index, segment) in (0..).zip(indexed.iter()) {
        if segment.strategy == Strategy::CodesByRow {
            read_bytes[index as usize] = score_rows(&mut search, index, segment, nearest.attribute)
                .await
                .map_err(|error| with_segment_context(error, segment.part.reader.segment()))?;
        }
    }
    while let Some(probes) = search.clusters() {
        let mut sizes = Vec::with_capacity(probes.len());
        for probe in &probes {
            let (segment, cluster) = (&indexed[probe.index as usize], probe.cluster as usize);
            let scan_bytes = length(&segment.clusters.scan_codes(cluster));
            let all_bytes = scan_bytes + length(&segment.clusters.row_codes(cluster));
            read_bytes[probe.index as usize] += all_bytes;
            sizes.push(match segment.codes.is_whole() {
                true => scan_bytes,
                false => all_bytes,
            });
        }
        let (mut probes, mut sizes) = (&probes[..], &sizes[..]);
        while !probes.is_empty() {
            let (batch, later_probes) =
                probes.split_at(batch_length(sizes, FETCHED_CODES_BYTES_MAX));
            search = probe_clusters(indexed, search, batch).await?;
            (probes, sizes) = (later_probes, &sizes[batch.len()..]);
        }
    }
    for (segment, n_bytes) in indexed.iter().zip(read_bytes) {
        let sizes = [n_bytes, segment.clusters.codes_bytes()];
        record_reads(&segment.part, &segment.codes, sizes, nearest, plan);
    }
    indexed[0].part.context.count_work(search.work());
    let candidates = search.finish().into_iter().map(|candidate| CandidateRow {
        segment: indexed[candidate.index as usize].part.segment_number,
        row: candidate.row,
    });
    let candidates = candidates.collect();
    rerank(parts, candidates, nearest).await
}

/// Scores the code of each matching row of a segment. Returns the bytes of codes read.
async fn score_rows(
    search: &mut Search,
    index: u32,
    segment: &ClusteredPart,
    attribute: AttrId,
) -> Result<u64> {
    let (reader, clusters) = (&segment.part.reader, &segment.clusters);
    let slots = reader.slots(attribute, clusters).await?;
    // A segment's row count fits in a u32.
    let rows: Vec<u32> = segment
        .part
        .live_mask
        .iter()
        .map(|row| row as u32)
        .collect();
    let mut row_slots = slots.place_all(&rows);
    if let Some(codes) = segment.codes.row_codes() {
        search.score_scattered_rows(index, &row_slots, codes);
        if row_slots.len() > ROWS_LOOKED_UP_MAX {
            // Reading resident codes never yields, and there may be many segments.
            tokio::task::yield_now().await;
        }
        return Ok((row_slots.len() * clusters.clusters.row_bytes()) as u64);
    }
    let mut members = Vec::new();
    clusters
        .clusters
        .by_cluster(&mut row_slots, |cluster, row_slots| {
            members.push((cluster, row_slots.len()));
        });
    let sizes = members.iter();
    let sizes = sizes.map(|(cluster, _)| length(&clusters.row_codes(*cluster)));
    let sizes: Vec<u64> = sizes.collect();
    let read_bytes = sizes.iter().sum();
    let (mut later_slots, mut members, mut sizes) = (&row_slots[..], &members[..], &sizes[..]);
    while !members.is_empty() {
        let (batch, later_members) = members.split_at(batch_length(sizes, FETCHED_CODES_BYTES_MAX));
        (members, sizes) = (later_members, &sizes[batch.len()..]);
        let cluster_numbers: Vec<usize> = batch.iter().map(|(cluster, _)| *cluster).collect();
        let cluster_codes = reader.row_codes(clusters, &cluster_numbers).await?;
        for ((cluster, count), codes) in batch.iter().zip(cluster_codes) {
            let row_slots;
            (row_slots, later_slots) = later_slots.split_at(*count);
            search.score_rows(index, *cluster, row_slots, &codes);
        }
        // Reading cached codes never yields, and there may be a hundred thousand rows.
        tokio::task::yield_now().await;
    }
    Ok(read_bytes)
}

fn length(range: &Range<u64>) -> u64 {
    range.end - range.start
}

/// Probes the clusters in `probes` that may still hold a nearer row.
async fn probe_clusters(
    indexed: &Arc<[ClusteredPart]>,
    mut search: Search,
    probes: &[ClusterProbe],
) -> Result<Search> {
    let probes = probes.iter().filter(|probe| search.may_improve(probe));
    let probes: Vec<ClusterProbe> = probes.copied().collect();
    let is_absent = |probe: &&ClusterProbe| !indexed[probe.index as usize].codes.is_whole();
    let absent_probes: Vec<ClusterProbe> = probes.iter().filter(is_absent).copied().collect();
    let (fetched_codes, _memory) = if absent_probes.is_empty() {
        (Vec::new(), None)
    } else {
        let memory = reserve_codes(indexed, &absent_probes).await?;
        (fetch(indexed, &absent_probes).await?, Some(memory))
    };
    let segments = Arc::clone(indexed);
    let scan_sizes = probes.iter().map(|probe| {
        let clusters = &indexed[probe.index as usize].clusters;
        length(&clusters.scan_codes(probe.cluster as usize))
    });
    let n_bytes: u64 = scan_sizes.sum();
    let scan_clusters = move || {
        let mut fetched_codes = fetched_codes.iter();
        let with_bytes = |probe: ClusterProbe| {
            let (segment, cluster) = (&segments[probe.index as usize], probe.cluster as usize);
            let resident = segment.codes.of(&segment.clusters, cluster);
            let codes = resident.or_else(|| fetched_codes.next().map(ClusterCodes::as_codes))?;
            let (scan, rows) = segment.clusters.split(cluster, codes.scan);
            let codes = codes.rows;
            Some((probe, ClusterBytes { rows, scan, codes }))
        };
        let probes = Vec::from_iter(probes.into_iter().filter_map(with_bytes));
        let mut runs = probes.chunk_by(|a, b| a.0.index == b.0.index).peekable();
        while let Some(run) = runs.next() {
            if let Some([(_, next_bytes), ..]) = runs.peek() {
                ClusterBytes::prefetch(next_bytes.scan);
            }
            let live_mask = &segments[run[0].0.index as usize].part.live_mask;
            let has_all_rows = live_mask.count() == live_mask.len();
            let matches: &dyn Fn(u32) -> bool = &|row| live_mask.contains(row as usize);
            search.scan_clusters(run, (!has_all_rows).then_some(matches));
        }
        search
    };
    let compute = &indexed[0].part.context.compute;
    match n_bytes <= INLINE_SCAN_BYTES {
        true => compute.run_sized(0, scan_clusters).await,
        false => compute.run(scan_clusters).await,
    }
}

/// Reserves memory for the codes of clusters, which exist twice while they are cut from their blocks.
async fn reserve_codes(indexed: &[ClusteredPart], probes: &[ClusterProbe]) -> Result<Permit> {
    let sizes = probes.iter().map(|probe| {
        let clusters = &indexed[probe.index as usize].clusters;
        let cluster = probe.cluster as usize;
        length(&clusters.scan_codes(cluster)) + length(&clusters.row_codes(cluster))
    });
    let n_bytes: u64 = sizes.sum();
    indexed[0]
        .part
        .context
        .cache
        .reserve_step(2 * n_bytes)
        .await
}

/// Fetches the codes of clusters, in their order.
async fn fetch(indexed: &[ClusteredPart], probes: &[ClusterProbe]) -> Result<Vec<ClusterCodes>> {
    let segment_codes = indexed
        .iter()
        .enumerate()
        .map(|(index, segment)| async move {
            let clusters = probes.iter().filter(|probe| probe.index as usize == index);
            let clusters: Vec<usize> = clusters.map(|probe| probe.cluster as usize).collect();
            if clusters.is_empty() {
                return Ok(Vec::new());
            }
            let reader = &segment.part.reader;
            let codes = reader.cluster_codes(&segment.clusters, &clusters).await;
            codes.map_err(|error| with_segment_context(error, reader.segment()))
        });
    let mut segment_codes: Vec<_> = future::try_join_all(segment_codes)
        .await?
        .into_iter()
        .map(Vec::into_iter)
        .collect();
    Ok(probes
        .iter()
        .filter_map(|probe| segment_codes[probe.index as usize].next())
        .collect())
}
