//! The human-readable plan that `explain_query` returns. Reads segment footers but no rows.

use std::fmt::Write;

use crate::boxed;
use crate::error::Result;
use crate::filter::Verdict;
use crate::namespace::with_segment_context;
use crate::query::order::{BoundOrder, OrderBy};
use crate::query::plan::CostInputs;
use crate::query::request::{FuseBy, QueryRequest};
use crate::query::stage::RankingStage;
use crate::query::{BoundQuery, BoundRank};
use crate::read::bind::{BoundSubquery, PreparedSubquery};
use crate::read::scan::plan::{FilterUse, choose};
use crate::read::scan::prune::prune_segments;
use crate::read::scan::selectivity::{SegmentShares, count_matches};
use crate::read::source::{Part, Source};
use crate::read::vector::inputs::NearestQuery;
use crate::read::vector::plan::{
    AccessPath, SegmentAccess, SegmentMatches, VectorPlan, VectorPlanner,
};
use crate::read::vector::strategy::{CodesPlace, SegmentSearch, Strategy};
use crate::read::vector::tenants::TenantScan;
use crate::types::WalSeq;

/// Maximum segments that a plan lists individually.
const SEGMENTS_LISTED_MAX: usize = 100;
/// The factor by which the planner's guess of a segment's matches may be off before the count takes its place.
const GUESS_ERROR_MAX: f64 = 2.0;

/// Describes how the subqueries of a request would run on a source. Errors: from reading footers. Cancel safe.
#[boxed]
pub(in crate::read) async fn describe(
    source: &Source,
    seq: WalSeq,
    request: &QueryRequest,
    subqueries: &[PreparedSubquery<'_>],
) -> Result<String> {
    let mut text = String::new();
    let tail: usize = source.tail.chunks.iter().map(|chunk| chunk.len()).sum();
    let (rows, n_segments) = (source.live_rows(), source.segments.len());
    let layout = if source.is_restricted {
        String::new()
    } else {
        format!(
            ", {n_segments} segments, {tail} rows in the tail of which {} are live",
            source.tail.live_rows
        )
    };
    write_line(
        &mut text,
        0,
        format_args!("state: log position {seq}, {rows} rows live{layout}"),
    );
    for (
        number,
        PreparedSubquery {
            bound,
            plain: subquery,
            stage,
            ..
        },
    ) in subqueries.iter().enumerate()
    {
        write_line(
            &mut text,
            0,
            format_args!("query {number}: {}", describe_subquery(source, bound)),
        );
        if let Some(stage) = stage {
            write_line(&mut text, 1, format_args!("ranking stage: {stage}"));
        }
        let filter = bound.filter();
        let (parts, stats) = prune_segments(source, filter);
        match filter {
            None => write_line(&mut text, 1, format_args!("filter: none")),
            Some(_) => write_line(
                &mut text,
                1,
                format_args!("filter: {} patterns", subquery.patterns()),
            ),
        }
        if source.is_restricted {
            continue;
        }
        let mut counted_shares = SegmentShares::new();
        if let Some(filter) = filter {
            let matches;
            (matches, counted_shares) = count_matches(source, filter).await?;
            let share = matches.share_of(rows);
            write_line(
                &mut text,
                1,
                format_args!("selectivity: {share:.4} of the rows match, by their indexes"),
            );
        }
        write_line(
            &mut text,
            1,
            format_args!("tail: {tail} rows scanned in memory"),
        );
        let tenant_scan = describe_tenants(&mut text, source, &parts, bound).await;
        let matches = expected_matches(n_segments, &parts, &counted_shares);
        let vector_plan = approximate_search(bound).map(|nearest| {
            let planner =
                VectorPlanner::new(&*source.vector_indexes, &tenant_scan.coverage, nearest);
            let plan = planner.predict(&matches);
            (nearest, plan.within_memory(&*source.segments, nearest))
        });
        if let Some((_, plan)) = &vector_plan {
            describe_probes(&mut text, source, plan).await?;
        }
        for (part, verdict) in parts.iter().take(SEGMENTS_LISTED_MAX) {
            let segment = part.reader.segment();
            let description = async {
                let filter_text = describe_filter(part, *verdict, bound, &counted_shares).await?;
                let search_text = match &vector_plan {
                    Some((nearest, plan)) => {
                        let n_matches = matches[part.segment_number].n_rows;
                        describe_access(part, n_matches, *nearest, plan).await?
                    }
                    None => String::new(),
                };
                Ok(format!("{filter_text}{search_text}"))
            };
            let description = description
                .await
                .map_err(|error| with_segment_context(error, segment))?;
            write_line(
                &mut text,
                1,
                format_args!(
                    "segment {}: {} of {} rows live, {description}",
                    segment.id,
                    part.live_mask.count(),
                    segment.rows
                ),
            );
        }
        let n_unlisted = parts.len().saturating_sub(SEGMENTS_LISTED_MAX);
        if n_unlisted > 0 {
            write_line(&mut text, 1, format_args!("{n_unlisted} more segments"));
        }
        write_line(
            &mut text,
            1,
            format_args!("pruned by statistics: {} segments", stats.segments_pruned),
        );
    }
    if let Some(fuse) = &request.fuse {
        write_line(
            &mut text,
            0,
            format_args!(
                "fused: {}, weights {:?}, {} rows after {}",
                match fuse.by {
                    FuseBy::Ranks { constant } => format!("reciprocal ranks, constant {constant}"),
                    FuseBy::Scores if request.fused.is_semantic =>
                        "words by their match, meaning from 0 to 1".to_owned(),
                    FuseBy::Scores => "scores from 0 to 1".to_owned(),
                },
                fuse.weights,
                fuse.limit,
                fuse.offset
            ),
        );
    }
    if let Some(query) = request.fused_stage() {
        let stage = RankingStage::bind(&query, &source.schema)?;
        write_line(&mut text, 1, format_args!("ranking stage: {stage}"));
    }
    Ok(text)
}

/// The matches of each segment, by its position. The counted segments stand for the others that their statistics leave in doubt.
fn expected_matches(
    n_segments: usize,
    parts: &[(Part, Verdict)],
    counted_shares: &SegmentShares,
) -> Vec<SegmentMatches> {
    let mean_share = if counted_shares.is_empty() {
        1.0
    } else {
        counted_shares.values().sum::<f64>() / counted_shares.len() as f64
    };
    let mut matches = vec![SegmentMatches::all_of(0); n_segments];
    for (part, verdict) in parts {
        let share = match counted_shares.get(&part.segment_number) {
            Some(share) => *share,
            None if *verdict == Verdict::Always => 1.0,
            None => mean_share,
        };
        let n_rows = share * part.live_mask.count() as f64;
        matches[part.segment_number].n_rows = n_rows.round() as usize;
    }
    matches
}

/// Describes a segment's filter plan and its cost inputs.
async fn describe_filter(
    part: &Part,
    verdict: Verdict,
    bound: &BoundSubquery,
    counted_shares: &SegmentShares,
) -> Result<String> {
    let filter = bound.filter().filter(|_| verdict != Verdict::Always);
    let (filter, consumer) = match (filter, bound) {
        (None, _) | (_, BoundSubquery::Recall(_)) => {
            return Ok("no row needs the filter".to_owned());
        }
        (Some(filter), BoundSubquery::Rows(query)) => (filter, FilterUse::Rows(query)),
        (Some(filter), BoundSubquery::Totals(totals)) => (filter, FilterUse::Totals(totals)),
    };
    let choice = choose(part, filter, consumer, part.context.plan).await?;
    let (plan, costs) = (choice.plan.name(), choice.costs);
    let is_far_from_guess =
        |share: &f64| share.max(costs.share) > GUESS_ERROR_MAX * share.min(costs.share);
    Ok(match counted_shares.get(&part.segment_number).copied() {
        Some(share) if is_far_from_guess(&share) => format!(
            "{plan}: {}; planned for a share of {:.4}",
            CostInputs { share, ..costs },
            costs.share
        ),
        Some(_) => format!("{plan}: {costs}"),
        None => format!("{plan}: {costs}; the share is guessed"),
    })
}

/// The vector search of a subquery; `None` unless it is approximate.
fn approximate_search(bound: &BoundSubquery) -> Option<NearestQuery<'_>> {
    match bound {
        BoundSubquery::Rows(query) => {
            NearestQuery::from_query(query).filter(|nearest| !nearest.exact)
        }
        _ => None,
    }
}

/// Describes the codes of the tenants that a search is confined to, if it is.
async fn describe_tenants(
    text: &mut String,
    source: &Source,
    parts: &[(Part, Verdict)],
    bound: &BoundSubquery,
) -> TenantScan {
    let (BoundSubquery::Rows(query), Some(nearest)) = (bound, approximate_search(bound)) else {
        return TenantScan::default();
    };
    let Some(scan) = TenantScan::for_query(source, parts, query, nearest).await else {
        return TenantScan::default();
    };
    write_line(
        text,
        1,
        format_args!("tenants: {} bytes of codes", scan.coverage.bytes),
    );
    scan
}

/// Describes the vector indexes that a plan probes.
async fn describe_probes(text: &mut String, source: &Source, plan: &VectorPlan<'_>) -> Result<()> {
    for probe in &plan.probes {
        let reader = probe.reader;
        let probes = match reader.open().await.map(|index| index.leaves) {
            Ok(None) => "no row has a vector".to_owned(),
            Ok(Some(leaves)) => format!(
                "about {} of {} leaves are probed",
                probe.typical_probes(leaves.tree(), source.context.miss_rate),
                leaves.tree().probed_leaves_max()
            ),
            Err(error) if reader.is_damaged_by(&error) => {
                source.context.unreadable.record_vector_index(error);
                "unreadable: its segments are searched by themselves".to_owned()
            }
            Err(error) => return Err(error),
        };
        let (rows, n_segments) = (reader.index().live_rows, reader.members().len());
        write_line(
            text,
            1,
            format_args!("vector index: {rows} rows in {n_segments} segments, {probes}"),
        );
    }
    Ok(())
}

/// Describes the access path of a segment.
async fn describe_access(
    part: &Part,
    n_matches: usize,
    nearest: NearestQuery<'_>,
    plan: &VectorPlan<'_>,
) -> Result<String> {
    let SegmentAccess { n_indexed, path } = plan.segments[part.segment_number];
    match path {
        AccessPath::None if n_matches == 0 => return Ok("; no match is expected".to_owned()),
        AccessPath::None => return Ok("; its rows are found in the vector index".to_owned()),
        AccessPath::TenantCodes => return Ok("; the codes of its tenants are scanned".to_owned()),
        AccessPath::Clusters => {}
    }
    let clusters = part
        .reader
        .clusters(nearest.attribute, nearest.metric)
        .await;
    let search = SegmentSearch {
        n_matches: n_matches - n_indexed,
        k: nearest.k,
        place: CodesPlace::of(&part.reader, nearest.attribute),
        is_beside_index: plan.is_beside_index,
        has_far_filter: false,
        lacks_memory: plan.lacks_memory,
    };
    let by_footer = Strategy::by_footer(&part.reader, nearest.attribute, search);
    let strategy = match part.or_fall_back(clusters)?.flatten() {
        None => "no clusters: its vectors are compared".to_owned(),
        Some(index) => match by_footer.unwrap_or_else(|| Strategy::choose(&index, search)) {
            Strategy::ExactScan => "so few rows that their vectors are compared".to_owned(),
            Strategy::CodesByRow => "so few rows that the code of each is looked up".to_owned(),
            Strategy::ScanCodes => "all short codes are scanned".to_owned(),
            Strategy::ScoreSigns => "the short code of each match is scored".to_owned(),
            Strategy::ProbeClusters => format!(
                "{} of {} clusters are probed if all rows match",
                (index.clusters).clusters_near(nearest.k as f64, part.miss_rate(nearest.attribute)),
                index.clusters.len()
            ),
        },
    };
    Ok(match n_indexed {
        0 => format!("; {strategy}"),
        _ => format!(
            "; {n_indexed} rows are found in the vector index, and for the others: {strategy}"
        ),
    })
}

fn write_line(text: &mut String, depth: usize, args: std::fmt::Arguments<'_>) {
    // Writing into a string cannot fail.
    let _ = writeln!(text, "{:indent$}{args}", "", indent = 2 * depth);
}

fn describe_subquery(source: &Source, bound: &BoundSubquery) -> String {
    match bound {
        BoundSubquery::Totals(_) => "aggregates".to_owned(),
        BoundSubquery::Recall(_) => "recall".to_owned(),
        BoundSubquery::Rows(query) => format!(
            "{}, {} rows after {}, {} attributes, {} computed",
            describe_ranking(source, query),
            query.limit,
            query.offset,
            query.include.len(),
            query.compute.len()
        ),
    }
}

fn describe_ranking(source: &Source, query: &BoundQuery) -> String {
    match &query.rank {
        BoundRank::Vector {
            attribute,
            metric,
            exact,
            ..
        } => {
            let name = source.schema.name_of(*attribute).unwrap_or("?");
            let (kind, method) = if *exact {
                ("kNN", "every vector that passes the filter is compared")
            } else {
                (
                    "ANN",
                    "by clusters of codes where a segment has them and enough rows match, else every vector is compared",
                )
            };
            let metric = metric.name();
            format!("nearest by `{name}` ({kind}, {metric}), {method}")
        }
        BoundRank::Order(order) => {
            let group_limit_note = if order.per.is_some() {
                ", limited per group"
            } else {
                ""
            };
            let tier_note = match order.tiers {
                Some(_) => "rows with all words first, by their spellings and positions, then ",
                None => "",
            };
            format!("{tier_note}{}{group_limit_note}", describe_order(order))
        }
    }
}

fn describe_order(order: &BoundOrder) -> String {
    match (&order.by, order.by_id()) {
        (OrderBy::Score(score), _) if score.is_found_by_text() => {
            "by score, from the posting lists of the query's tokens".to_owned()
        }
        (OrderBy::Score(_), _) => "by score, every row that passes the filter is scored".to_owned(),
        (OrderBy::Keys(_), Some(_)) => "by id, in the order of the segments".to_owned(),
        (OrderBy::Keys(keys), None) => {
            format!(
                "by {} keys, from columns where segments have them",
                keys.len()
            )
        }
    }
}
