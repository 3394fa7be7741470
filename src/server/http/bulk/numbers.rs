//! Compares numbered rows with the stored documents that they would replace.

use std::sync::Arc;

use super::super::tenant::Tenant;
use crate::engine::bind::bind;
use crate::error::{ErrorKind, Result};
use crate::files::Piece;
use crate::files::numbers::{collision, has_attributes, number_of};
use crate::query::reply::{Row, SubqueryResult};
use crate::query::request::{Include, Query, RankBy};
use crate::types::document::{Document, RawValue, WriteBatch};
use crate::types::filter::{CompareOp, Filter};
use crate::types::{DocId, IdKind, NamespaceSchema, Timestamp};

/// Stored documents that are compared at a time.
const COMPARED_ROWS: usize = 1_024;

/// Checks that no numbered row would replace a different document. An equal one is from an earlier load of this file.
///
/// Errors: `InvalidRequest`; as `Engine::query`.
pub(super) async fn check_stored(tenant: &Tenant, piece: &Piece) -> Result<()> {
    let numbers = || piece.documents.iter().filter_map(number_of);
    let Some((first, last)) = numbers().next().zip(numbers().next_back()) else {
        return Ok(());
    };
    let schema = match tenant.describe().await {
        Ok(described) if described.schema.id_kind == Some(IdKind::Uint) => described.schema,
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => return Ok(()),
    };
    let (state, mut from) = (tenant.state(), first);
    let mut rows = Vec::new();
    for (document, line) in piece.documents.iter().zip(&piece.lines) {
        rows.extend(number_of(document).map(|number| (number, document, *line)));
    }
    loop {
        let stored = stored_between(tenant, from, last).await?;
        let Some(DocId::Uint(end)) = stored.last().map(|row| row.id.clone()) else {
            return Ok(());
        };
        let mut pairs = Vec::new();
        for stored in stored {
            if let DocId::Uint(id) = stored.id
                && let Ok(at) = rows.binary_search_by_key(&id, |(number, ..)| *number)
            {
                let (_, document, line) = rows[at];
                pairs.push((stored, document.clone(), id, line));
            }
        }
        let (schema, now) = (Arc::clone(&schema), state.clock.now());
        let compare = move || {
            let mut pairs = pairs.into_iter();
            pairs.find_map(|(stored, document, id, line)| {
                (!is_same(&schema, &stored, document, now)).then_some((id, line))
            })
        };
        if let Some((id, line)) = state.compute.run(compare).await? {
            return Err(collision(
                line,
                format!(
                    "the row's number, {id}, is the id of another document (`number_rows`): give the rows ids, or load them \
                     into an empty namespace"
                ),
            ));
        }
        from = end + 1;
    }
}

async fn stored_between(tenant: &Tenant, first: u64, last: u64) -> Result<Vec<Row>> {
    let bound = |op, id| Filter::Compare {
        attribute: "id".to_owned(),
        op,
        value: RawValue::Uint(id),
    };
    let query = Query {
        filter: Some(Filter::And(vec![
            bound(CompareOp::Gte, first),
            bound(CompareOp::Lte, last),
        ])),
        include: Include::Everything,
        ..Query::new(RankBy::Id, COMPARED_ROWS)
    };
    let mut response = Box::pin(tenant.run(&mut query.into())).await?;
    Ok(response
        .found
        .pop()
        .map(SubqueryResult::into_rows)
        .unwrap_or_default())
}

/// Whether writing a document would store the attributes of a row.
fn is_same(schema: &NamespaceSchema, stored: &Row, document: Document, now: Timestamp) -> bool {
    let batch = WriteBatch {
        upserts: vec![document],
        has_upserts: true,
        distance_metric: schema.metric,
        ..WriteBatch::default()
    };
    bind(schema, &batch, now)
        .is_ok_and(|bound| has_attributes(&bound.schema, &bound.rows, &stored.attributes))
}
