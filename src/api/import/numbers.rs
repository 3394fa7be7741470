//! Compares numbered rows with the stored documents that they would replace.

use std::sync::Arc;

use super::target::Target;
use crate::engine::bind::bind;
use crate::error::{ErrorKind, Result};
use crate::files::Piece;
use crate::files::numbers::{collision_error, has_attributes, row_number};
use crate::query::reply::{Row, SubqueryResult};
use crate::query::request::{Include, Query, RankBy};
use crate::types::document::{Document, RawValue};
use crate::types::filter::{CompareOp, Filter};
use crate::types::write::WriteBatch;
use crate::types::{DocId, IdKind, NamespaceSchema, Timestamp};

/// Stored documents that are compared at a time.
const COMPARISON_PAGE_ROWS: usize = 1_024;

/// Checks that no numbered row would replace a different document. An equal one is from an earlier load of this file.
///
/// Errors: `InvalidRequest`; as `Engine::query`.
pub(super) async fn check_collisions(target: &dyn Target, piece: &Piece) -> Result<()> {
    let row_numbers = || piece.documents.iter().filter_map(row_number);
    let Some((first_id, last_id)) = row_numbers().next().zip(row_numbers().next_back()) else {
        return Ok(());
    };
    let schema = match target.describe().await {
        Ok(description) if description.schema.id_kind == Some(IdKind::Uint) => description.schema,
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => return Ok(()),
    };
    let mut page_start_id = first_id;
    let mut rows = Vec::new();
    for (document, line) in piece.documents.iter().zip(&piece.lines) {
        rows.extend(row_number(document).map(|row_id| (row_id, document, *line)));
    }
    loop {
        let stored_page = read_rows_between(target, page_start_id, last_id).await?;
        let Some(DocId::Uint(page_end_id)) = stored_page.last().map(|row| row.id.clone()) else {
            return Ok(());
        };
        let mut row_pairs = Vec::new();
        for stored_row in stored_page {
            if let DocId::Uint(id) = stored_row.id
                && let Ok(row_index) = rows.binary_search_by_key(&id, |(row_id, ..)| *row_id)
            {
                let (_, document, line) = rows[row_index];
                row_pairs.push((stored_row, document.clone(), id, line));
            }
        }
        let (schema, now) = (Arc::clone(&schema), target.clock().now());
        let find_collision = move || {
            let mut row_pairs = row_pairs.into_iter();
            row_pairs.find_map(|(stored_row, document, id, line)| {
                (!is_same_document(&schema, &stored_row, document, now)).then_some((id, line))
            })
        };
        if let Some((id, line)) = target.compute().run(find_collision).await? {
            return Err(collision_error(
                line,
                format!(
                    "the row's number, {id}, is the id of another document, since each load counts bare vectors and rows without \
                     ids (`number_rows`) anew: give the rows ids, load them into an empty namespace, or continue the count, with \
                     `row_offset` in a request, or by naming all files in one `elacsym import` if no row has been edited since"
                ),
            ));
        }
        page_start_id = page_end_id + 1;
    }
}

async fn read_rows_between(target: &dyn Target, first_id: u64, last_id: u64) -> Result<Vec<Row>> {
    let id_bound = |op, id| Filter::Compare {
        attribute: "id".to_owned(),
        op,
        value: RawValue::Uint(id),
    };
    let query = Query {
        filter: Some(Filter::And(vec![
            id_bound(CompareOp::Gte, first_id),
            id_bound(CompareOp::Lte, last_id),
        ])),
        include: Include::Everything,
        ..Query::new(RankBy::Id, COMPARISON_PAGE_ROWS)
    };
    let mut response = target.query(&mut query.into()).await?;
    Ok(response
        .found
        .pop()
        .map(SubqueryResult::into_rows)
        .unwrap_or_default())
}

/// Whether writing a document would store the attributes of a row.
fn is_same_document(
    schema: &NamespaceSchema,
    stored_row: &Row,
    document: Document,
    now: Timestamp,
) -> bool {
    // A vector that a model has added is not in the file. After a change of model, the earlier one's is a plain, optional vector.
    let is_added = |name: &str| {
        let mut values = document
            .attributes
            .iter()
            .filter(|(_, value)| *value != RawValue::Null);
        schema.get(name).is_some_and(|attribute| {
            let may_be_earlier =
                schema.has_embeddings() && attribute.kind.is_vector() && attribute.optional;
            attribute.embedding.is_some() || may_be_earlier
        }) && !values.any(|(other, _)| **other == *name)
    };
    let mut stored_attributes = stored_row.attributes.clone();
    stored_attributes.retain(|(name, _)| !is_added(name));
    let plain_schema = schema
        .has_embeddings()
        .then(|| schema.clone().without_embeddings());
    let schema = plain_schema.as_ref().unwrap_or(schema);
    let batch = WriteBatch {
        distance_metric: schema.metric,
        ..WriteBatch::upsert(vec![document])
    };
    bind(schema, &batch, now)
        .is_ok_and(|bound| has_attributes(&bound.schema, &bound.rows, &stored_attributes))
}
