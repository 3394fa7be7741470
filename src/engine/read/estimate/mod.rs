//! Predicts the cost of a query from the log's state and the cache. Only the count of a filter's matches reads the store.
//!
//! The model replays the reads of a query on each segment's layout. Rows, terms and clusters, which only the data could name, get
//! pseudo-random stand-ins. Read `model.rs` for the steps of a query, then `trace.rs` for their requests.

mod late_interaction;
mod model;
mod nearest;
mod text;
mod trace;
mod vector_index;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::model::{PlannedSearch, SegmentModel};
use self::nearest::{predict_coverage, tenant_condition};
use self::trace::{Stage, Trace};
use self::vector_index::IndexReads;
use super::bind::{BoundSubquery, PreparedSubquery, bind_off_loop};
use super::scan::selectivity::{Matches, count_matches};
use super::source::Source;
use super::vector::inputs::NearestQuery;
use super::vector::plan::{SegmentMatches, VectorPlanner};
use crate::boxed;
use crate::error::Result;
use crate::filter::BoundFilter;
use crate::index::tenants::Tenants;
use crate::lsm::state::Lifecycle;
use crate::namespace::{Namespace, Prefetch, Repetition, View, not_found};
use crate::query::BoundRank;
use crate::query::request::{Consistency, QueryRequest};
use crate::segment::SegmentReader;
use crate::store::StoreKind;
use crate::types::NamespaceSchema;
use crate::vector::ivf::SearchWork;

/// A filter that keeps more rows than this share costs a vector search too little for a warning.
const OVERFETCH_SHARE_MAX: f64 = 2.0 / 3.0;

/// Segments that are modelled; the others are assumed to cost the same.
const SEGMENTS_MAX: usize = 64;
/// Requests and waves that open a namespace, besides its unflushed slots: the name, the manifest hint, the end of the log.
const OPEN_REQUESTS: u64 = 5;
const OPEN_WAVES: u64 = 2;
/// Typical size of a manifest: a base, and a reference with statistics for each segment.
const MANIFEST_BYTES: u64 = 1_500;
const SEGMENT_REFERENCE_BYTES: u64 = 1_200;
/// Typical latency of a wave, milliseconds.
const WAVE_MS_HTTP: f64 = 30.0;
const WAVE_MS_LOCAL: f64 = 0.1;
/// Typical CPU time in milliseconds: of a request, of a distance or a scanned row, and of a byte from the store.
const REQUEST_MS: f64 = 0.1;
const COMPUTED_VALUE_MS: f64 = 2e-5;
const BYTE_MS: f64 = 2e-6;

/// The store traffic of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreCost {
    /// Requests.
    pub requests: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Sequential waves of requests.
    pub waves: u64,
}

/// The predicted cost of a query.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Estimate {
    /// The cost on a node that has neither opened the namespace nor cached any of it.
    pub cold: StoreCost,
    /// The cost on this node, as its cache is.
    pub cached: StoreCost,
    /// The work of the vector searches.
    pub work: SearchWork,
    /// The duration on this node, milliseconds.
    pub duration_ms: f64,
    /// The approximate number of documents.
    pub rows: u64,
    /// The largest number of rows that a subquery collects.
    pub limit: usize,
    /// Whether a subquery has a filter.
    pub is_filtered: bool,
    /// The smallest share of rows that the filter of an approximate vector search keeps; `None` unless such a search passes half as
    /// many candidates again.
    pub vector_selectivity: Option<f64>,
    /// The smallest share of rows that a filter keeps; `None` without a filter.
    pub selectivity: Option<f64>,
}

/// The source of a filter's selectivity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Basis {
    /// The statistics of the segments, which take values to be equally frequent.
    Statistics,
    /// The attribute indexes, which may have to be read.
    Counts,
}

/// The counted rows of a subquery. `None` where statistics must do: also after an error, which a query would report.
#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    matches: Option<Matches>,
    /// The rows of the tenants that the filter of a vector search narrows further.
    in_tenants: Option<Matches>,
}

async fn count_all(
    namespace: &Namespace,
    view: &Arc<View>,
    subqueries: &[PreparedSubquery<'_>],
    basis: Basis,
) -> Vec<Counts> {
    let mut counts = Vec::new();
    for subquery in subqueries {
        // Counting the words of a search box would be most of the search.
        if basis == Basis::Statistics || subquery.translation.is_some() {
            counts.push(Counts::default());
            continue;
        }
        let tenant_filter = tenant_condition(&subquery.bound, &view.schema);
        counts.push(Counts {
            matches: count(namespace, view, subquery.bound.filter()).await,
            in_tenants: count(namespace, view, tenant_filter).await,
        });
    }
    counts
}

async fn count(
    namespace: &Namespace,
    view: &Arc<View>,
    filter: Option<&BoundFilter>,
) -> Option<Matches> {
    let filter = filter?;
    let cutoffs = namespace.cutoffs(view);
    let visibility = namespace.visibility(view, cutoffs).await.ok()?;
    let source = Source::new(view, visibility, &namespace.shared);
    Some(count_matches(&source, filter).await.ok()?.0)
}

/// Estimates a request on the view that this node last saw, under the schema that it may see. Errors: `InvalidRequest` as for the query; `NotFound`.
#[boxed]
pub(crate) async fn estimate(
    namespace: &Namespace,
    request: &QueryRequest,
    schema: &Arc<NamespaceSchema>,
    basis: Basis,
) -> Result<Estimate> {
    let (view, shared) = (namespace.view(), &namespace.shared);
    if view.state.life != Lifecycle::Live {
        return Err(not_found(&namespace.name));
    }
    let subqueries = bind_off_loop(request, schema, &shared.compute).await?;
    let counts = count_all(namespace, &view, &subqueries, basis).await;
    let is_remote = shared.bucket.kind() == StoreKind::Http;
    let prefetch = Prefetch::for_request(request, &view.schema).among(&view.state);
    let replay = |is_cold| {
        let index_reads = IndexReads::new(is_remote, is_cold);
        Replay::run(&view, &subqueries, &counts, index_reads, |reader| {
            Trace::new(reader, &view.schema, &prefetch, is_remote, is_cold)
        })
    };
    let cold = replay(true);
    let repetition = shared.query_state.results.repetition(
        namespace.id(),
        request,
        &view,
        namespace.cutoffs(&view),
    );
    let cached_cost = match repetition {
        Repetition::New => replay(false).cost,
        Repetition::SameSegments | Repetition::SameResult => StoreCost::default(),
    };
    let is_fresh = match request.consistency {
        Consistency::Strong | Consistency::Session { .. } | Consistency::PostgresLsn(_) => false,
        Consistency::Eventual {
            max_staleness_seconds,
        } => namespace.staleness_ms() / 1_000 < max_staleness_seconds,
    };
    let cached_cost = if is_fresh {
        cached_cost
    } else {
        with_freshness_check(cached_cost, is_remote)
    };
    let computed_values = if repetition == Repetition::SameResult {
        0
    } else {
        cold.work.distances() + cold.scanned_rows
    };
    let wave_ms = if is_remote {
        WAVE_MS_HTTP
    } else {
        WAVE_MS_LOCAL
    };
    let limits = subqueries
        .iter()
        .filter_map(|prepared| match &prepared.bound {
            BoundSubquery::Rows(query) => Some(query.offset + query.limit),
            _ => None,
        });
    Ok(Estimate {
        cold: with_opening(cold.cost, &view),
        cached: cached_cost,
        work: cold.work,
        duration_ms: REQUEST_MS
            + wave_ms * cached_cost.waves as f64
            + COMPUTED_VALUE_MS * computed_values as f64
            + BYTE_MS * cached_cost.bytes as f64,
        rows: live_rows(&view),
        limit: limits.max().unwrap_or(0),
        is_filtered: subqueries
            .iter()
            .any(|prepared| prepared.plain.filter().is_some()),
        vector_selectivity: cold
            .vector_selectivity
            .filter(|share| *share <= OVERFETCH_SHARE_MAX),
        selectivity: cold.selectivity,
    })
}

/// The distance between the segments that are modelled.
fn sample_step(view: &View) -> usize {
    view.segments.len().div_ceil(SEGMENTS_MAX).max(1)
}

fn live_rows(view: &View) -> u64 {
    view.tail.live_rows
        + view
            .state
            .segments
            .iter()
            .map(|segment| segment.live_rows())
            .sum::<u64>()
}

/// Adds the probe of the log, which runs beside the query on a remote store.
fn with_freshness_check(cost: StoreCost, is_remote: bool) -> StoreCost {
    let waves = if is_remote {
        cost.waves.max(1)
    } else {
        cost.waves + 1
    };
    StoreCost {
        requests: cost.requests + 1,
        waves,
        ..cost
    }
}

fn with_opening(cost: StoreCost, view: &View) -> StoreCost {
    let n_slots = view.seq.0.saturating_sub(view.state.flushed_seq.0);
    StoreCost {
        requests: cost.requests + OPEN_REQUESTS + n_slots,
        bytes: cost.bytes
            + MANIFEST_BYTES
            + SEGMENT_REFERENCE_BYTES * view.segments.len() as u64
            + view.tail.live_bytes,
        // Footers are read beside the log.
        waves: OPEN_WAVES + cost.waves.saturating_sub(1),
    }
}

/// The modelled execution of a request on all segments.
#[derive(Debug, Default)]
struct Replay {
    cost: StoreCost,
    index_reads: IndexReads,
    work: SearchWork,
    /// Rows that are scored or aggregated one by one, vectors aside.
    scanned_rows: u64,
    selectivity: Option<f64>,
    vector_selectivity: Option<f64>,
}

impl Replay {
    fn run<'a>(
        view: &'a View,
        subqueries: &[PreparedSubquery<'_>],
        counts: &[Counts],
        index_reads: IndexReads,
        trace: impl Fn(&'a SegmentReader) -> Trace<'a>,
    ) -> Self {
        let sample = view.segments.iter().step_by(sample_step(view));
        let mut models: Vec<SegmentModel<'_>> = sample
            .map(|reader| SegmentModel::new(trace(reader), &view.schema))
            .collect();
        let scale = view.segments.len() as f64 / models.len().max(1) as f64;
        let mut replay = Self {
            index_reads,
            ..Self::default()
        };
        for (prepared, counts) in subqueries.iter().zip(counts) {
            if let Some(translation) = &prepared.translation {
                let n_rows = view.segments.iter().map(|reader| reader.segment().rows);
                let n_rows = n_rows.sum::<u64>().max(1) as f64;
                for model in &mut models {
                    let share = model.trace.reader.segment().rows as f64 / n_rows;
                    model.look_up_words(&translation.words);
                    model.look_up_variants(&translation.typed_words, share);
                }
            }
            let facets = prepared
                .facets
                .iter()
                .map(|facet| BoundSubquery::Totals(Arc::clone(facet)))
                .collect::<Vec<_>>();
            let n_matches = replay.add(view, &prepared.bound, *counts, &mut models, scale);
            replay.work.vectors +=
                late_interaction::n_distances(view, &view.schema, prepared, n_matches);
            for facet in &facets {
                replay.add(view, facet, *counts, &mut models, scale);
            }
        }
        let scaled_sum = |count: fn(&Trace<'_>) -> u64| {
            (scale * models.iter().map(|model| count(&model.trace)).sum::<u64>() as f64) as u64
        };
        let stages: BTreeSet<Stage> = models
            .iter()
            .flat_map(|model| &model.trace.stages)
            .chain(&replay.index_reads.stages)
            .copied()
            .collect();
        replay.cost = StoreCost {
            requests: scaled_sum(|trace| trace.requests) + replay.index_reads.requests,
            bytes: scaled_sum(|trace| trace.bytes) + replay.index_reads.bytes,
            waves: stages.len() as u64,
        };
        replay
    }

    /// Plans the vector search of a subquery, if it has one. Adds its probes of vector indexes, and tells each model its part.
    /// A scan of tenants takes all of their codes, which are `codes_per_match` times the matches.
    fn plan_vector_search(
        &mut self,
        view: &View,
        subquery: &BoundSubquery,
        models: &mut [SegmentModel<'_>],
        matching_rows: &[f64],
        codes_per_match: f64,
    ) {
        let BoundSubquery::Rows(query) = subquery else {
            return;
        };
        let Some(nearest) = NearestQuery::from_query(query) else {
            return;
        };
        let step = sample_step(view);
        let positions = 0..view.segments.len();
        let matches = positions
            .map(|position| SegmentMatches::all_of(matching_rows[position / step].ceil() as usize));
        let matches: Vec<SegmentMatches> = matches.collect();
        let tenants = match &query.filter {
            Some(filter) if !nearest.exact => Tenants::of(filter, &view.schema),
            _ => None,
        };
        let coverage = tenants.as_ref().map(|tenants| {
            predict_coverage(
                tenants,
                nearest.attribute,
                models,
                step,
                &matches,
                codes_per_match,
            )
        });
        let coverage = coverage.unwrap_or_default();
        let plan = VectorPlanner::new(&*view.vector_indexes, &coverage, nearest).predict(&matches);
        let readers = (0..matches.len()).map(|position| models[position / step].trace.reader);
        let plan = plan.within_memory(readers, nearest);
        for probe in &plan.probes {
            self.work.add(self.index_reads.probe(probe));
        }
        for (model, access) in models.iter_mut().zip(plan.segments.iter().step_by(step)) {
            model.vector_search = PlannedSearch {
                access: *access,
                is_beside_index: plan.is_beside_index,
                lacks_memory: plan.lacks_memory,
                tenants: tenants.clone(),
                codes_per_match,
            };
        }
    }

    /// Adds the work of a subquery, and returns the number of its matches.
    fn add(
        &mut self,
        view: &View,
        subquery: &BoundSubquery,
        counts: Counts,
        models: &mut [SegmentModel<'_>],
        scale: f64,
    ) -> f64 {
        let mut matching_rows: Vec<f64> = models
            .iter()
            .map(|model| model.matching(subquery.filter()))
            .collect();
        let predicted_matches = scale * matching_rows.iter().sum::<f64>();
        let tail_share = match (subquery.filter(), live_rows(view) - view.tail.live_rows) {
            (None, _) => 1.0,
            (Some(_), 0) => model::TAIL_SELECTIVITY,
            (Some(_), rows) => (predicted_matches / rows as f64).min(1.0),
        };
        let matches = counts.matches.unwrap_or(Matches {
            in_segments: predicted_matches,
            in_tail: tail_share * view.tail.live_rows as f64,
        });
        let (segment_matches, tail_matches) = (matches.in_segments, matches.in_tail);
        for (rows, model) in matching_rows
            .iter_mut()
            .zip(&*models)
            .filter(|(rows, _)| **rows > 0.0)
        {
            *rows = (*rows * (segment_matches / predicted_matches)).min(model.matching(None));
        }
        let selectivity = matches.share_of(live_rows(view));
        let lower = |lowest: &mut Option<f64>| {
            *lowest = Some(lowest.map_or(selectivity, |lowest| lowest.min(selectivity)))
        };
        if subquery.filter().is_some() {
            lower(&mut self.selectivity);
        }
        let total_matching = (segment_matches + tail_matches).max(1.0);
        let tenant_rows = match (counts.in_tenants, tenant_condition(subquery, &view.schema)) {
            (Some(counted), _) => counted.in_segments,
            (None, Some(condition)) => {
                let predicted = models.iter().map(|model| model.matching(Some(condition)));
                scale * predicted.sum::<f64>()
            }
            (None, None) => segment_matches,
        };
        let codes_per_match = (tenant_rows / segment_matches.max(1.0)).max(1.0);
        self.plan_vector_search(view, subquery, models, &matching_rows, codes_per_match);
        for (model, matching_rows) in models.iter_mut().zip(matching_rows) {
            self.work
                .add(model.run(subquery, matching_rows, total_matching));
        }
        match subquery {
            BoundSubquery::Rows(query) if matches!(query.rank, BoundRank::Vector { .. }) => {
                self.work.add(SearchWork::exact(tail_matches as usize));
                if matches!(query.rank, BoundRank::Vector { exact: false, .. })
                    && query.filter.is_some()
                {
                    lower(&mut self.vector_selectivity);
                }
            }
            // Posting lists and sorted indexes skip most rows.
            BoundSubquery::Rows(_) => {
                self.scanned_rows += view.tail.live_rows + segment_matches as u64 / 16
            }
            _ => self.scanned_rows += total_matching as u64,
        }
        total_matching
    }
}
