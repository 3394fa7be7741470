//! Gathers the planner's cost inputs: estimates from a segment's footer, without reading rows.

use std::ops::Range;
use std::sync::Arc;

use super::filter::filter_columns;
use crate::error::Result;
use crate::filter::BoundFilter;
use crate::format::segment::{Footer, RowOrder};
use crate::index::{self, AttributeIndex, Column, IndexCoverage, Sources, TopKey};
use crate::lsm::Segment;
use crate::query::order::BoundOrder;
use crate::query::plan::{CostInputs, Plan};
use crate::query::{BoundQuery, BoundRank, BoundTotals};
use crate::read::source::Part;
use crate::segment::{is_id_leaf, is_indexed_token_leaf};

/// The consumer of a filter's matches.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) enum FilterUse<'a> {
    /// A top-k query.
    Rows(&'a BoundQuery),
    /// Aggregates over all matches.
    Totals(&'a BoundTotals),
}

/// A plan, its cost inputs, and the ranges that may be prefetched.
#[derive(Debug)]
pub(in crate::read) struct Choice {
    pub(in crate::read) plan: Plan,
    pub(in crate::read) costs: CostInputs,
    /// Ranges of the index file that the ranking reads.
    prefetch_ranges: Vec<Range<u64>>,
}

impl Choice {
    /// Ranges to prefetch while the filter is evaluated.
    pub(in crate::read) fn prefetch_ranges(&self) -> &[Range<u64>] {
        match self.plan {
            Plan::Together => &self.prefetch_ranges,
            Plan::FilterFirst | Plan::ScanFirst => &[],
        }
    }
}

/// Chooses the plan for a segment. Errors: from the reader. Cancel safe.
pub(in crate::read) async fn choose(
    part: &Part,
    filter: &BoundFilter,
    consumer: FilterUse<'_>,
    requested: Option<Plan>,
) -> Result<Choice> {
    let footer = part.reader.footer().await?;
    let columns = match consumer {
        FilterUse::Rows(query) => match &query.rank {
            BoundRank::Order(order) => order_columns(&footer, order),
            BoundRank::Vector { .. } => None,
        },
        FilterUse::Totals(totals) => aggregate_columns(&footer, totals),
    };
    let prefetch_ranges: Vec<Range<u64>> =
        columns.iter().flatten().filter_map(column_range).collect();
    let n_bytes = filter.weight();
    let (reader, filter, rows) = (
        part.reader.clone(),
        filter.clone(),
        part.live_mask.count() as u64,
    );
    let estimate = move || estimate_costs(&footer, reader.segment(), &filter, rows);
    let cost_estimate = part.context.compute.run_sized(n_bytes, estimate).await?;
    let costs = CostInputs {
        wanted: match consumer {
            // The top rows belong to earlier pages and are all skipped.
            FilterUse::Rows(query) if query.continues => None,
            FilterUse::Rows(query) => Some(query.wanted() as u64),
            FilterUse::Totals(_) => None,
        },
        absent_bytes: part.reader.absent_bytes(&prefetch_ranges).await?,
        rank_bytes: columns.map(|columns| {
            let bytes = columns.iter().filter_map(|index| index.column());
            bytes.map(Column::bytes).sum()
        }),
        ..cost_estimate
    };
    Ok(Choice {
        plan: costs.choose(requested),
        costs,
        prefetch_ranges,
    })
}

/// Estimates the selectivity and cost of a filter over `rows` rows of a segment.
fn estimate_costs(
    footer: &Footer,
    segment: &Segment,
    filter: &BoundFilter,
    rows: u64,
) -> CostInputs {
    let stats = &segment.stats;
    let lookup = |attr| footer.indexed(attr);
    let sources = Sources {
        lookup: &lookup,
        is_known: &|leaf| is_id_leaf(leaf) || is_indexed_token_leaf(segment, footer, leaf),
    };
    let (indexed_filter, residual_filter) = index::split(filter, sources);
    let index_estimate = indexed_filter
        .as_ref()
        .map(|indexed_filter| index::estimate(indexed_filter, stats, &lookup));
    let column_bytes = |filter: Option<&BoundFilter>| match filter_columns(filter) {
        columns if columns.attrs.is_empty() && !columns.id => 0,
        columns => footer.column_bytes(&columns.attrs(), columns.id),
    };
    CostInputs {
        rows,
        wanted: None,
        share: index::estimate(filter, stats, &lookup).share,
        share_by_index: index_estimate.map_or(1.0, |index_estimate| index_estimate.share),
        filter_bytes: index_estimate.map_or(0, |index_estimate| index_estimate.bytes),
        rest_bytes: column_bytes(residual_filter.as_ref()),
        filtered_bytes: column_bytes(Some(filter)),
        rank_bytes: None,
        absent_bytes: 0,
    }
}

/// The columns that a sort reads; `None` if columns alone do not determine the order.
fn order_columns(footer: &Footer, order: &BoundOrder) -> Option<Vec<Arc<AttributeIndex>>> {
    let RowOrder::Ids = footer.row_order();
    let keys = order.by_columns(&|attr| footer.indexed(attr))?;
    let columns = keys.into_iter().filter_map(|key| match key {
        TopKey::Column { index, .. } => Some(index),
        TopKey::Row { .. } => None,
    });
    Some(columns.collect())
}

/// The columns that aggregates read; `None` if an attribute has no column.
fn aggregate_columns(footer: &Footer, totals: &BoundTotals) -> Option<Vec<Arc<AttributeIndex>>> {
    let mut columns = Vec::new();
    for attr in totals.attributes() {
        match footer.indexed(attr) {
            IndexCoverage::Absent => {}
            IndexCoverage::By(index) => columns.push(index),
            IndexCoverage::Not => return None,
        }
    }
    Some(columns)
}

fn column_range(index: &Arc<AttributeIndex>) -> Option<Range<u64>> {
    let column = index.column()?;
    let last_group = column.n_groups().checked_sub(1)?;
    Some(column.range(0).start..column.range(last_group).end)
}
