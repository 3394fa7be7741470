//! The query-level fields of a row's explanation.

use std::sync::Arc;

use super::source::Source;
use super::totals;
use crate::error::Result;
use crate::query::BoundTotals;
use crate::query::reply::{SubqueryResult, Total};
use crate::query::request::{Aggregate, Fold, Paging, Subquery};

/// Annotates result rows with the index of their subquery and the number of rows its filter excluded, which takes a separate
/// count query. Errors: as for a query. Cancel safe.
pub(super) async fn complete(
    source: &Source,
    at: usize,
    ask: &Subquery,
    found: &mut SubqueryResult,
) -> Result<()> {
    let (Subquery::Rows(query), SubqueryResult::Rows(rows)) = (ask, found) else {
        return Ok(());
    };
    let filtered_out = match &query.filter {
        None => 0,
        Some(filter) => {
            let count = Aggregate {
                offset: 0,
                folds: vec![("matching".to_owned(), Fold::Count)],
                groups: Vec::new(),
                limit: 1,
                paging: Paging::Off,
                filter: Some(filter.clone()),
            };
            let count = BoundTotals::bind(&count, &source.schema)?;
            let counted = totals::run(source, &Arc::new(count)).await?.found;
            let matching = match counted {
                SubqueryResult::Totals(totals) => match totals.first() {
                    Some((_, Total::Integer(count))) => u64::try_from(*count).unwrap_or(0),
                    _ => 0,
                },
                _ => 0,
            };
            source.live_rows().saturating_sub(matching)
        }
    };
    for explained in rows.iter_mut().flat_map(|row| &mut row.explained) {
        (explained.query, explained.filtered_out) = (at, filtered_out);
    }
    Ok(())
}
