//! The human-readable plan that `explain_query` returns. Reads segment footers but no rows.

use std::fmt::Write;

use crate::error::Result;
use crate::filter::Verdict;
use crate::namespace::with_segment_context;
use crate::query::order::{BoundOrder, OrderBy};
use crate::query::reply::SubqueryResult;
use crate::query::request::{FuseBy, QueryRequest};
use crate::query::{BoundQuery, BoundRank};
use crate::read::bind::{BoundSubquery, PreparedSubquery};
use crate::read::scan::plan::{FilterUse, choose};
use crate::read::scan::prune::prune_segments;
use crate::read::source::{Part, Source};
use crate::read::vector::segments::{Strategy, strategy};
use crate::types::WalSeq;

/// Maximum segments that a plan lists individually.
const SEGMENTS_LISTED_MAX: usize = 100;

/// Describes how the subqueries of a request would run on a source. Errors: from reading footers. Cancel safe.
pub(in crate::read) async fn describe(
    source: &Source,
    seq: WalSeq,
    request: &QueryRequest,
    subqueries: &[PreparedSubquery<'_>],
) -> Result<SubqueryResult> {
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
            ..
        },
    ) in subqueries.iter().enumerate()
    {
        write_line(
            &mut text,
            0,
            format_args!("query {number}: {}", describe_subquery(source, bound)),
        );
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
        write_line(
            &mut text,
            1,
            format_args!("tail: {tail} rows scanned in memory"),
        );
        for (part, verdict) in parts.iter().take(SEGMENTS_LISTED_MAX) {
            let segment = part.reader.segment();
            let description = async {
                let filter_text = describe_filter(part, *verdict, bound).await?;
                let search_text = describe_vector_search(part, bound).await?;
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
                    part.live.count(),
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
                    FuseBy::Scores => "scores from 0 to 1".to_owned(),
                },
                fuse.weights,
                fuse.limit,
                fuse.offset
            ),
        );
    }
    Ok(SubqueryResult::Plan(text))
}

/// Describes a segment's filter plan and its cost inputs.
async fn describe_filter(part: &Part, verdict: Verdict, bound: &BoundSubquery) -> Result<String> {
    let filter = bound.filter().filter(|_| verdict != Verdict::Always);
    let (filter, consumer) = match (filter, bound) {
        (None, _) | (_, BoundSubquery::Recall(_)) => {
            return Ok("no row needs the filter".to_owned());
        }
        (Some(filter), BoundSubquery::Rows(query)) => (filter, FilterUse::Rows(query)),
        (Some(filter), BoundSubquery::Totals(totals)) => (filter, FilterUse::Totals(totals)),
    };
    let choice = choose(part, filter, consumer, part.plan).await?;
    Ok(format!("{}: {}", choice.plan.name(), choice.costs))
}

/// Describes a segment's vector search strategy; empty unless the search is approximate.
async fn describe_vector_search(part: &Part, bound: &BoundSubquery) -> Result<String> {
    let BoundSubquery::Rows(query) = bound else {
        return Ok(String::new());
    };
    let BoundRank::Vector {
        attribute,
        metric,
        exact: false,
        ..
    } = query.rank
    else {
        return Ok(String::new());
    };
    let clusters = part.reader.clusters(attribute, metric).await;
    let Some(index) = part.or_fall_back(clusters)?.flatten() else {
        return Ok("; no clusters: its vectors are compared".to_owned());
    };
    let clusters = &index.clusters;
    match strategy(&index, part.live.count(), query.wanted()) {
        Strategy::ExactScan => {
            return Ok("; so few rows that their vectors are compared".to_owned());
        }
        Strategy::CodesByRow => {
            return Ok("; so few rows that the code of each is looked up".to_owned());
        }
        Strategy::ProbeClusters => {}
    }
    let n_probes = clusters.clusters_near(query.wanted() as f64, part.miss_rate(attribute));
    Ok(format!(
        "; {n_probes} of {} clusters are probed if all rows match",
        clusters.len()
    ))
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
            let (kind, how) = if *exact {
                ("kNN", "every vector that passes the filter is compared")
            } else {
                (
                    "ANN",
                    "by clusters of codes where a segment has them and enough rows match, else every vector is compared",
                )
            };
            let metric = metric.name();
            format!("nearest by `{name}` ({kind}, {metric}), {how}")
        }
        BoundRank::Order(order) => {
            let group_limit_note = if order.per.is_some() {
                ", limited per group"
            } else {
                ""
            };
            format!("{}{group_limit_note}", describe_order(order))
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
