//! Nearest-neighbour search over segments: by clustered codes if a segment has them, otherwise by exact scan.
//!
//! Codes only select candidates. These are re-ranked by their full vectors, so every returned distance is exact.

use std::ops::Range;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::exact::{ROWS_LOOKED_UP_MAX, compare_part, rerank};
use super::inputs::{ClusteredPart, INLINE_SCAN_BYTES, NearestQuery};
use super::{joined, joining};
use crate::error::Result;
use crate::filter::Verdict;
use crate::format::segment::VectorClusters;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::bind::BoundQuery;
use crate::read::scan::filter::matching_part;
use crate::read::scan::top::SegmentTop;
use crate::read::source::Part;
use crate::read::warm::queue::{Index, WarmupJob};
use crate::segment::{ClusterCodes, Codes};
use crate::telemetry::Span;
use crate::types::AttrId;
use crate::vector::ivf::{
    ClusterBytes, ClusterProbe, Clusters, DEFAULT_MISS_RATE, RowSlot, Search, SearchTarget,
    deviations,
};
use crate::vector::rabitq::CodeQuery;

/// Maximum bytes of codes fetched and held at a time, however many clusters a query probes.
const CODES_AT_ONCE_BYTES: u64 = 16 << 20;

/// Finds the nearest rows in segments. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn scan(
    parts: Vec<(Part, Verdict)>,
    query: &BoundQuery,
    wanted: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let (mut indexed, mut compared) = (Vec::with_capacity(parts.len()), Vec::new());
    for (part, clusters) in open_all(parts, query, wanted).await? {
        let matching = part.live.count();
        match clusters {
            None => compared.push(part),
            Some(clusters) => indexed.push(ClusteredPart {
                codes: part.reader.resident_codes(wanted.attribute),
                part,
                clusters,
                matching,
                is_joined: false,
            }),
        }
    }
    let mut joined = joined::take(&mut indexed, wanted.attribute);
    joining::schedule_join(&indexed, &joined, wanted.attribute);
    joined::put_back(&mut joined, &mut indexed);
    if indexed.is_empty() && compared.is_empty() {
        return joined::search(joined, wanted).await;
    }
    // Boxed: this future is large and would be moved with every search.
    let unjoined = Box::pin(search_unjoined(indexed, compared, wanted));
    let (mut found, of_joined) =
        future::try_join(unjoined, Box::pin(joined::search(joined, wanted))).await?;
    found.extend(of_joined);
    Ok(found)
}

/// Searches segments that are not joined: by their own codes, or by comparing all vectors.
async fn search_unjoined(
    indexed: Vec<ClusteredPart>,
    mut compared: Vec<Part>,
    wanted: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let (mut by_codes, mut by_row) = (Vec::new(), Vec::new());
    for one in indexed {
        match strategy(&one.clusters, one.matching, wanted.count) {
            // Joined codes beat an exact scan however few rows match; per-segment codes do not.
            Strategy::ExactScan => compared.push(one.part),
            Strategy::CodesByRow => {
                by_row.push(one.part.number);
                by_codes.push(one);
            }
            Strategy::ProbeClusters => by_codes.push(one),
        }
    }
    let compared =
        stream::iter(compared).map(|part| async move { compare_part(&part, wanted).await });
    let compared = compared
        .buffered(SEGMENT_CONCURRENCY)
        .try_collect::<Vec<SegmentTop>>();
    let (mut compared, found) =
        future::try_join(compared, search_readable(by_codes, &by_row, wanted)).await?;
    compared.extend(found);
    Ok(compared)
}

/// The strategy for finding the nearest matching rows in a clustered segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) enum Strategy {
    /// Compare full vectors: so few rows match that codes would save nothing.
    ExactScan,
    /// Score the code of each matching row.
    CodesByRow,
    /// Scan the codes of the clusters near the query.
    ProbeClusters,
}

/// Chooses the strategy for finding the `wanted` nearest of `matching` rows.
pub(in crate::read) fn strategy(
    clusters: &VectorClusters,
    matching: usize,
    wanted: usize,
) -> Strategy {
    let clusters = &clusters.clusters;
    strategy_for(
        clusters.len(),
        clusters.clusters_near_matching(wanted, matching, DEFAULT_MISS_RATE),
        matching,
        wanted,
    )
}

/// Like [`strategy`], for an index of `n_clusters` of which a search would probe `n_near`.
pub(in crate::read) fn strategy_for(
    n_clusters: usize,
    n_near: usize,
    matching: usize,
    wanted: usize,
) -> Strategy {
    let few = wanted.max(2 * n_clusters).min(ROWS_LOOKED_UP_MAX);
    match Clusters::is_few_for(n_near, matching, wanted) {
        true if matching <= few => Strategy::ExactScan,
        true => Strategy::CodesByRow,
        false => Strategy::ProbeClusters,
    }
}

/// Opens segments concurrently, preserving order. No future is created for a segment that needs no I/O.
async fn open_all(
    parts: Vec<(Part, Verdict)>,
    query: &BoundQuery,
    wanted: NearestQuery<'_>,
) -> Result<Vec<(Part, Option<Arc<VectorClusters>>)>> {
    let (mut opened, mut cold) = (Vec::with_capacity(parts.len()), Vec::new());
    for (part, verdict) in parts {
        let is_plain = verdict == Verdict::Always && !wanted.exact;
        match is_plain
            .then(|| part.reader.cached_clusters(wanted.attribute))
            .flatten()
        {
            Some(clusters) => opened.push((part, Some(clusters))),
            None => cold.push((part, verdict)),
        }
    }
    if !cold.is_empty() {
        let cold =
            stream::iter(cold).map(|(part, verdict)| Box::pin(open(part, verdict, query, wanted)));
        opened.extend(
            cold.buffered(SEGMENT_CONCURRENCY)
                .try_collect::<Vec<_>>()
                .await?,
        );
        opened.sort_unstable_by_key(|(part, _)| part.number);
    }
    Ok(opened)
}

/// Applies the filter to a segment and opens its clusters.
async fn open(
    part: Part,
    verdict: Verdict,
    query: &BoundQuery,
    wanted: NearestQuery<'_>,
) -> Result<(Part, Option<Arc<VectorClusters>>)> {
    let (segment, span) = (Arc::clone(part.reader.segment()), part.span());
    let opened = async {
        let part = matching_part(part, verdict, query).await?;
        if wanted.exact || part.live.count() == 0 {
            return Ok((part, None));
        }
        let clusters = part.reader.clusters(wanted.attribute, wanted.metric).await;
        let clusters = part.or_fall_back(clusters)?.flatten();
        Ok((part, clusters))
    };
    span.scope(opened)
        .await
        .map_err(|error| with_segment_context(error, &segment))
}

/// Searches segments by their codes, falling back to an exact scan for a segment whose codes are unreadable.
async fn search_readable(
    mut indexed: Vec<ClusteredPart>,
    by_row: &[usize],
    wanted: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let mut found = Vec::new();
    while !indexed.is_empty() {
        let all: Arc<[ClusteredPart]> = indexed.into();
        let span = Span::child("search.clusters");
        let error = match span
            .number("elacsym.segments", all.len())
            .scope(search(&all, by_row, wanted))
            .await
        {
            Ok(more) => {
                found.extend(more);
                break;
            }
            Err(error) => error,
        };
        let is_of = |one: &&ClusteredPart| {
            let path = one.part.reader.segment().index.path.as_str();
            error.object() == Some(path)
        };
        let Some(unread) = all.iter().find(is_of).map(|one| one.part.clone()) else {
            return Err(error);
        };
        unread.or_fall_back::<()>(Err(error))?;
        found.push(compare_part(&unread, wanted).await?);
        let others = all.iter().filter(|one| one.part.number != unread.number);
        indexed = others.cloned().collect();
    }
    Ok(found)
}

/// Selects candidates by their codes and re-ranks them. `by_row` has the numbers of the segments to score row by row.
async fn search(
    indexed: &Arc<[ClusteredPart]>,
    by_row: &[usize],
    wanted: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let clusters = indexed.iter().map(|one| &*one.clusters.clusters);
    let vector = Clusters::query(clusters, wanted.vector);
    let searched = indexed.iter().map(|one| {
        let missed = one.part.miss_rate(wanted.attribute);
        let query = CodeQuery::new(&one.clusters.space, &vector);
        SearchTarget {
            clusters: Arc::clone(&one.clusters.clusters),
            query: Arc::new(query.with_deviations(deviations(missed))),
            matching: one.matching,
            missed,
        }
    });
    let mut search = Search::new(searched.collect(), wanted.count);
    // Bytes of codes read per segment.
    let mut read = vec![0; indexed.len()];
    for (index, one) in (0..).zip(indexed.iter()) {
        if by_row.contains(&one.part.number) {
            read[index as usize] = score_rows(&mut search, index, one, wanted.attribute)
                .await
                .map_err(|error| with_segment_context(error, one.part.reader.segment()))?;
        }
    }
    while let Some(near) = search.clusters() {
        let mut sizes = Vec::with_capacity(near.len());
        for near in &near {
            let (clusters, cluster) = (
                &indexed[near.index as usize].clusters,
                near.cluster as usize,
            );
            let size = length(&clusters.scan_codes(cluster)) + length(&clusters.row_codes(cluster));
            read[near.index as usize] += size;
            sizes.push(size);
        }
        let (mut near, mut sizes) = (&near[..], &sizes[..]);
        while !near.is_empty() {
            let (next, later) = near.split_at(at_once(sizes));
            search = probe_clusters(indexed, search, next).await?;
            (near, sizes) = (later, &sizes[next.len()..]);
        }
    }
    note_read(indexed, &read, wanted.attribute);
    indexed[0].part.count_work(search.work());
    rerank(indexed, search.finish(), wanted).await
}

/// Records the bytes of codes read per segment, and schedules hot segments for loading.
fn note_read(indexed: &[ClusteredPart], read: &[u64], attribute: AttrId) {
    for (one, n_bytes) in indexed.iter().zip(read) {
        let (part, clusters) = (&one.part, &one.clusters);
        if one.codes.is_whole() {
            part.reader.count_codes(*n_bytes);
            one.codes.note_searched(*n_bytes);
        } else if !one.is_joined && one.codes.note_fetched(*n_bytes, clusters) {
            let index = Index::new(&part.reader, attribute, clusters);
            part.warmup.schedule(WarmupJob::Load(index));
        }
    }
}

/// Scores the code of each matching row of a segment. Returns the bytes of codes read.
async fn score_rows(
    search: &mut Search,
    index: u32,
    indexed: &ClusteredPart,
    attribute: AttrId,
) -> Result<u64> {
    let (reader, clusters) = (&indexed.part.reader, &indexed.clusters);
    let slots = reader.slots(attribute, clusters).await?;
    // A segment's row count fits in a u32.
    let rows = indexed.part.live.iter().map(|row| row as u32);
    let mut places: Vec<RowSlot> = rows.filter_map(|row| slots.place(row)).collect();
    let mut members = Vec::new();
    clusters
        .clusters
        .by_cluster(&mut places, |cluster, places| {
            members.push((cluster, places.len()));
        });
    let sizes = members.iter();
    let sizes = sizes.map(|(cluster, _)| length(&clusters.row_codes(*cluster)));
    let sizes: Vec<u64> = sizes.collect();
    let read = sizes.iter().sum();
    let (mut rest, mut members, mut sizes) = (&places[..], &members[..], &sizes[..]);
    while !members.is_empty() {
        let (next, later) = members.split_at(at_once(sizes));
        (members, sizes) = (later, &sizes[next.len()..]);
        let wanted: Vec<usize> = next.iter().map(|(cluster, _)| *cluster).collect();
        let fetched = match indexed.codes.is_whole() {
            true => Vec::new(),
            false => reader.row_codes(clusters, &wanted).await?,
        };
        for (at, (cluster, count)) in next.iter().enumerate() {
            let places;
            (places, rest) = rest.split_at(*count);
            let resident = indexed.codes.of(clusters, *cluster).map(|codes| codes.rows);
            let codes = resident.or(fetched.get(at).map(|codes| &codes[..]));
            search.score_rows(index, *cluster, places, codes.unwrap_or_default());
        }
        // Reading resident codes never yields, and there may be a hundred thousand rows.
        tokio::task::yield_now().await;
    }
    Ok(read)
}

/// The number of clusters to fetch together, given the sizes of their codes; at least one.
fn at_once(sizes: &[u64]) -> usize {
    let mut n_bytes = 0;
    let fits = |size: &&u64| {
        n_bytes += **size;
        n_bytes <= CODES_AT_ONCE_BYTES
    };
    sizes.iter().take_while(fits).count().max(1)
}

fn length(range: &Range<u64>) -> u64 {
    range.end - range.start
}

/// Probes the clusters in `near` that may still hold a nearer row.
async fn probe_clusters(
    indexed: &Arc<[ClusteredPart]>,
    mut search: Search,
    near: &[ClusterProbe],
) -> Result<Search> {
    let near = near.iter().filter(|near| search.may_improve(near));
    let near: Vec<ClusterProbe> = near.copied().collect();
    let is_absent = |near: &&ClusterProbe| !indexed[near.index as usize].codes.is_whole();
    let absent: Vec<ClusterProbe> = near.iter().filter(is_absent).copied().collect();
    let fetched = match absent.is_empty() {
        true => Vec::new(),
        false => fetch(indexed, &absent).await?,
    };
    let all = Arc::clone(indexed);
    let scanned = near.iter().map(|near| {
        let clusters = &indexed[near.index as usize].clusters;
        length(&clusters.scan_codes(near.cluster as usize))
    });
    let n_bytes: u64 = scanned.sum();
    let look = move || {
        let mut fetched = fetched.iter();
        let codes = near.iter().map(|near| {
            let one = &all[near.index as usize];
            let resident = one.codes.of(&one.clusters, near.cluster as usize);
            resident.or_else(|| fetched.next().map(ClusterCodes::as_codes))
        });
        let codes: Vec<Option<Codes<'_>>> = codes.collect();
        let mut next = codes.iter().skip(1);
        for (near, codes) in near.iter().zip(&codes) {
            if let Some(Some(codes)) = next.next() {
                ClusterBytes::prefetch(codes.scan);
            }
            if let Some(codes) = codes {
                probe_cluster(&mut search, &all[near.index as usize], near, *codes);
            }
        }
        search
    };
    let compute = &indexed[0].part.compute;
    match n_bytes <= INLINE_SCAN_BYTES {
        true => compute.run_sized(0, look).await,
        false => compute.run(look).await,
    }
}

/// Fetches the codes of clusters, in their order.
async fn fetch(indexed: &[ClusteredPart], near: &[ClusterProbe]) -> Result<Vec<ClusterCodes>> {
    let of_each = indexed.iter().enumerate().map(|(index, one)| async move {
        let clusters = near.iter().filter(|near| near.index as usize == index);
        let clusters: Vec<usize> = clusters.map(|near| near.cluster as usize).collect();
        if clusters.is_empty() {
            return Ok(Vec::new());
        }
        let reader = &one.part.reader;
        let codes = reader.cluster_codes(&one.clusters, &clusters).await;
        codes.map_err(|error| with_segment_context(error, reader.segment()))
    });
    let mut of_each: Vec<_> = future::try_join_all(of_each)
        .await?
        .into_iter()
        .map(Vec::into_iter)
        .collect();
    Ok(near
        .iter()
        .filter_map(|near| of_each[near.index as usize].next())
        .collect())
}

fn probe_cluster(
    search: &mut Search,
    indexed: &ClusteredPart,
    near: &ClusterProbe,
    codes: Codes<'_>,
) {
    if !search.may_improve(near) {
        return;
    }
    let (scan, rows) = indexed.clusters.split(near.cluster as usize, codes.scan);
    let bytes = ClusterBytes {
        rows,
        scan,
        codes: codes.rows,
    };
    let live = &indexed.part.live;
    let all = indexed.matching == live.len();
    let matches = |row| live.contains(row as usize);
    let matches: &dyn Fn(u32) -> bool = &matches;
    search.scan_cluster(near, &bytes, (!all).then_some(matches));
}
