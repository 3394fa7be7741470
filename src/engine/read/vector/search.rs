//! Runs a nearest-neighbour search in segments: filters them while the indexes open, plans, and takes each access path of the plan.

use std::pin::pin;
use std::sync::{Arc, LazyLock};

use futures::FutureExt;
use futures::future::{Either, join_all, select, try_join, try_join_all, try_join3};
use futures::stream::{self, StreamExt, TryStreamExt};

use super::filter::filter_part;
use super::inputs::NearestQuery;
use super::plan::{AccessPath, EarlyFetch, SegmentMatches, VectorPlan, VectorPlanner};
use super::tenants::TenantScan;
use super::{leaves, segments};
use crate::boxed;
use crate::error::Result;
use crate::filter::{BoundFilter, Verdict};
use crate::namespace::{SEGMENT_CONCURRENCY, predicted_selectivity, with_segment_context};
use crate::query::bind::BoundQuery;
use crate::read::scan::filter::matching_part;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{Part, Source, divide_cache_budget, find_part};
use crate::segment::{OpenVectorIndex, SegmentReader, VectorIndexReader};

/// A search, with all that it needs besides the filtered segments.
struct NearestSearch<'a> {
    source: &'a Source,
    nearest: NearestQuery<'a>,
    tenant_scan: &'a TenantScan,
    planner: VectorPlanner<'a>,
}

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
    let tenant_scan = TenantScan::for_query(source, &parts, query, nearest).await;
    let tenant_scan = tenant_scan.unwrap_or_default();
    let search = NearestSearch::new(source, nearest, &tenant_scan);
    let readers = &search.planner.indexes;
    // Only a search that waits for a remote store gains by a guess.
    let guess = LazyLock::new(|| search.guess_plan(query.filter.as_ref()));
    let is_opening_postponed =
        query.filter.is_some() && search.planner.postpones_opening(|| &*guess);
    let early_readers = if is_opening_postponed {
        &[][..]
    } else {
        readers
    };
    let is_filtered = |(_, verdict): &&(Part, Verdict)| *verdict != Verdict::Always;
    let filtered_segments = parts.iter().filter(is_filtered);
    let filtered_segments = Vec::from_iter(filtered_segments.map(|(part, _)| part.reader.clone()));
    let filtering = pin!(apply_filter(parts, query, !readers.is_empty()));
    let opening = pin!(open_indexes(source, early_readers));
    let (parts, mut indexes) = match select(filtering, opening).await {
        Either::Left((parts, opening)) => (parts?, opening.await?),
        Either::Right((indexes, filtering)) => {
            let indexes = indexes?;
            let fetching = async {
                if tenant_scan.coverage.suffices() {
                    tenant_scan.prefetch().await;
                } else if readers.iter().any(|reader| reader.is_remote()) {
                    search
                        .fetch_early(&guess, &indexes, &filtered_segments)
                        .await;
                }
            };
            (try_join(filtering, fetching.map(Ok)).await?.0, indexes)
        }
    };
    if is_opening_postponed {
        let plan = search.planner.predict(&search.matches_of(&parts));
        if plan.probes.is_empty() {
            // Only the probe of an index gives way.
            let tops = Box::pin(search.run_plan(&plan, &parts, &[])).await?;
            return Ok(tops.unwrap_or_default());
        }
        indexes = Box::pin(open_indexes(source, readers)).await?;
    }
    search.plan_and_run(&parts, indexes).await
}

/// Like [`scan`], among all visible rows of the source's segments.
pub(in crate::read) async fn scan_unfiltered(
    source: &Source,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let mut parts = source.parts();
    divide_cache_budget(source.context.scan_bytes, parts.iter_mut());
    let tenant_scan = TenantScan::default();
    let search = NearestSearch::new(source, nearest, &tenant_scan);
    let indexes = open_indexes(source, &search.planner.indexes).await?;
    search.plan_and_run(&parts, indexes).await
}

impl<'a> NearestSearch<'a> {
    fn new(source: &'a Source, nearest: NearestQuery<'a>, tenant_scan: &'a TenantScan) -> Self {
        Self {
            source,
            nearest,
            tenant_scan,
            planner: VectorPlanner::new(&*source.vector_indexes, &tenant_scan.coverage, nearest),
        }
    }

    /// The plan if the filter matched as many rows as the statistics suggest.
    fn guess_plan(&self, filter: Option<&BoundFilter>) -> VectorPlan<'a> {
        let segments = self.source.segments.iter().zip(&*self.source.live_masks);
        let matches = segments.map(|(reader, live_mask)| {
            let selectivity = filter.map_or(1.0, |filter| {
                predicted_selectivity(reader.segment(), filter)
            });
            SegmentMatches::all_of((selectivity * live_mask.count() as f64) as usize)
        });
        self.planner.predict(&Vec::from_iter(matches))
    }

    /// The matches of each segment of the source, of which only `parts` have any.
    fn matches_of(&self, parts: &[Part]) -> Vec<SegmentMatches> {
        let mut matches = vec![SegmentMatches::all_of(0); self.source.segments.len()];
        for part in parts {
            let ranges = part.deferred_ranges.as_ref();
            matches[part.segment_number] = SegmentMatches {
                n_rows: part.live_mask.count(),
                share: ranges.map_or(1.0, |ranges| ranges.share),
            };
        }
        matches
    }

    /// Fetches into the cache what a guessed plan reads first. The search meets the same errors, and works around them.
    #[boxed]
    async fn fetch_early(
        &self,
        guess: &VectorPlan<'_>,
        indexes: &[OpenVectorIndex],
        filtered_segments: &[SegmentReader],
    ) {
        let nearest = self.nearest;
        match guess.early_fetch(indexes) {
            EarlyFetch::Nothing => {}
            EarlyFetch::Leaves => {
                leaves::prefetch(self.source, indexes, &guess.probes, nearest).await
            }
            EarlyFetch::Centroids => {
                let mut openings = Vec::new();
                for reader in filtered_segments {
                    openings.push(async {
                        let footer = reader.footer_alone().await?;
                        // Signs come with centroids of their own.
                        match footer.sign_list(nearest.attribute).is_some() {
                            true => Ok(None),
                            false => reader.clusters(nearest.attribute, nearest.metric).await,
                        }
                    });
                }
                drop(join_all(openings).await);
            }
        }
    }

    /// Plans by the open indexes and runs the plan. Begins again without an index that turns out to be damaged, and without all
    /// if the filter leads away from the query.
    async fn plan_and_run(
        &self,
        parts: &[Part],
        mut indexes: Vec<OpenVectorIndex>,
    ) -> Result<Vec<SegmentTop>> {
        let matches = self.matches_of(parts);
        let mut has_far_filter = false;
        loop {
            let readers = indexes.iter().map(|index| &index.reader);
            let planner = VectorPlanner::new(readers, &self.tenant_scan.coverage, self.nearest);
            let mut plan = planner.plan(&matches, |reader, member| {
                let part = find_part(parts, reader.members()[member].position);
                let index = leaves::find_open(&indexes, reader);
                index.zip(part).map_or(0, |(index, part)| {
                    index.addresses.count_covered(member, &part.live_mask)
                })
            });
            plan = plan.within_memory(&*self.source.segments, self.nearest);
            plan.has_far_filter = has_far_filter;
            let error = match self.run_plan(&plan, parts, &indexes).await {
                Ok(Some(tops)) => return Ok(tops),
                Ok(None) => {
                    has_far_filter = true;
                    indexes.clear();
                    continue;
                }
                Err(error) => error,
            };
            let is_damaged = |index: &OpenVectorIndex| index.reader.is_damaged_by(&error);
            let Some(position) = indexes.iter().position(is_damaged) else {
                return Err(error);
            };
            indexes.remove(position);
            self.source.context.unreadable.record_vector_index(error);
        }
    }

    /// Returns `None` if the probe of the indexes has given way to the segments.
    async fn run_plan(
        &self,
        plan: &VectorPlan<'_>,
        parts: &[Part],
        indexes: &[OpenVectorIndex],
    ) -> Result<Option<Vec<SegmentTop>>> {
        let nearest = self.nearest;
        leaves::record_spared_search(
            self.source,
            &plan.cold_indexes,
            &self.planner.indexes,
            nearest,
        );
        let mut by_tenant_codes = Vec::new();
        let mut by_clusters = Vec::new();
        for part in parts {
            let parts_on_path = match plan.segments[part.segment_number].path {
                AccessPath::None => continue,
                AccessPath::TenantCodes => &mut by_tenant_codes,
                AccessPath::Clusters => &mut by_clusters,
            };
            parts_on_path.extend(without_probed_rows(part, plan, indexes));
        }
        // Boxed: this future is large and would be moved with every search.
        let in_indexes = Box::pin(leaves::search(indexes, &plan.probes, parts, nearest));
        let in_segments = async {
            if by_clusters.is_empty() {
                return Ok(Vec::new());
            }
            segments::search(by_clusters, nearest, plan).await
        };
        let in_tenants = async {
            if by_tenant_codes.is_empty() {
                return Ok(Vec::new());
            }
            self.tenant_scan.search(&by_tenant_codes, nearest).await
        };
        let (index_tops, mut tops, tenant_tops) =
            try_join3(in_indexes, in_segments, in_tenants).await?;
        Ok(index_tops.map(|index_tops| {
            tops.extend(index_tops.into_iter().chain(tenant_tops));
            tops
        }))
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
        let segment = Arc::clone(part.reader.segment());
        let span = part.span();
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

/// Opens indexes, and leaves out those that turn out to be damaged or unselective.
async fn open_indexes(
    source: &Source,
    readers: &[&VectorIndexReader],
) -> Result<Vec<OpenVectorIndex>> {
    let cached_indexes = readers.iter().map(|reader| reader.cached());
    if let Some(indexes) = cached_indexes.collect() {
        return Ok(indexes);
    }
    let mut openings = Vec::new();
    for reader in readers {
        openings.push(Box::pin(open_unless_damaged(source, reader)));
    }
    let indexes = try_join_all(openings).await?.into_iter().flatten();
    Ok(indexes
        .filter(|index| !index.reader.is_known_unselective())
        .collect())
}

async fn open_unless_damaged(
    source: &Source,
    reader: &VectorIndexReader,
) -> Result<Option<OpenVectorIndex>> {
    match reader.open().await {
        Err(error) if reader.is_damaged_by(&error) => {
            source.context.unreadable.record_vector_index(error);
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}

/// A segment with only the matching rows that no probed index covers; `None` if there are none.
fn without_probed_rows(
    part: &Part,
    plan: &VectorPlan<'_>,
    indexes: &[OpenVectorIndex],
) -> Option<Part> {
    let mut part = part.clone();
    for probe in &plan.probes {
        let mut members = probe.reader.members().iter();
        if let Some(member) = members.position(|member| member.position == part.segment_number)
            && let Some(index) = leaves::find_open(indexes, probe.reader)
        {
            part.live_mask = Arc::new(index.addresses.uncovered(member, &part.live_mask));
        }
    }
    if let Some(ranges) = part.deferred_ranges.take()
        && part.live_mask.count() > 0
    {
        part.live_mask = Arc::new(ranges.filter.narrow(&part.live_mask));
    }
    (part.live_mask.count() > 0).then_some(part)
}
