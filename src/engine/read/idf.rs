//! Weighs the queries of sparse vectors by the inverse document frequency of each dimension, before they are bound.

use std::sync::Arc;

use futures::future::try_join_all;

use super::scan::chunks::live_in_chunk;
use super::source::{Part, Source};
use crate::boxed;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::index::{IndexCoverage, SparseCounts};
use crate::query::request::{QueryRequest, ScoreExpr};
use crate::rows::sparse::Entry;
use crate::rows::{self, SparseColumn, raw};
use crate::types::document::RawValue;
use crate::types::{AttrId, NamespaceSchema};

/// Whether a request searches an attribute with `idf`.
pub(super) fn applies(request: &QueryRequest, schema: &NamespaceSchema) -> bool {
    fn searches(score: &ScoreExpr, schema: &NamespaceSchema) -> bool {
        matches!(score, ScoreExpr::Sparse { attribute, .. } if schema.get(attribute).is_some_and(|attribute| attribute.idf))
            || score.children().iter().any(|child| searches(child, schema))
    }
    schema.attributes.values().any(|attribute| attribute.idf)
        && request
            .subqueries
            .iter()
            .flat_map(|subquery| subquery.scores())
            .any(|score| searches(score, schema))
}

/// Returns the request with those weights, which count all rows that the reader sees. Errors: as for a query. Cancel safe.
#[boxed]
pub(super) async fn weigh(source: &Source, request: &QueryRequest) -> Result<QueryRequest> {
    let mut request = request.clone();
    let n_rows = source.live_rows() as f64;
    let queries = request
        .subqueries
        .iter_mut()
        .filter_map(|subquery| subquery.rows_mut());
    let mut scores = Vec::from_iter(queries.flat_map(|query| query.scores_mut()));
    while let Some(score) = scores.pop() {
        let ScoreExpr::Sparse { attribute, vector } = score else {
            scores.extend(score.children_mut());
            continue;
        };
        let attribute = source
            .schema
            .get(attribute)
            .filter(|attribute| attribute.idf);
        // Binding has refused an invalid query.
        let Some((attribute, query)) = attribute.zip(raw::sparse_query(vector).ok()) else {
            continue;
        };
        let query: Arc<[Entry]> = query.into();
        let counts = count_rows(source, attribute.id, &query).await?;
        let entries = query.iter().zip(counts).map(|((dim, weight), count)| {
            let idf = ((n_rows - count as f64 + 0.5) / (count as f64 + 0.5)).ln_1p();
            let largest = f64::from(f32::MAX);
            (
                Arc::clone(dim),
                RawValue::Float((f64::from(*weight) * idf).clamp(-largest, largest)),
            )
        });
        *vector = RawValue::Object(entries.collect());
    }
    Ok(request)
}

/// The visible rows with each dimension of a query.
async fn count_rows(source: &Source, attr: AttrId, query: &Arc<[Entry]>) -> Result<Vec<u64>> {
    let (tail_source, tail_query) = (source.clone(), Arc::clone(query));
    let mut counts = source
        .context
        .compute
        .run_sized(source.tail.live_bytes, move || {
            count_in_tail(&tail_source, attr, &tail_query)
        })
        .await?;
    let segments = source
        .parts()
        .into_iter()
        .map(|part| count_in_segment(part, attr, query));
    for more in try_join_all(segments).await? {
        counts
            .iter_mut()
            .zip(more)
            .for_each(|(count, more)| *count += more);
    }
    Ok(counts)
}

fn count_in_tail(source: &Source, attr: AttrId, query: &[Entry]) -> Vec<u64> {
    let mut counts = vec![0; query.len()];
    for chunk in source.tail.chunks.iter() {
        checkpoint();
        let Some(column) =
            rows::column(chunk.rows(), attr).and_then(|column| SparseColumn::of(column.as_ref()))
        else {
            continue;
        };
        for row in live_in_chunk(chunk, source)
            .iter()
            .filter(|row| !column.is_null(*row))
        {
            column
                .shared(row, query)
                .for_each(|(position, _)| counts[position] += 1);
        }
    }
    counts
}

async fn count_in_segment(part: Part, attr: AttrId, query: &Arc<[Entry]>) -> Result<Vec<u64>> {
    let footer = part.reader.footer().await?;
    match (footer.sparse(attr), footer.indexed(attr)) {
        (Some(index), _) => {
            let counts = SparseCounts::new(
                Arc::clone(index),
                Arc::clone(query),
                Arc::clone(&part.live_mask),
            );
            part.reader.run_rounds(counts, &part.scan).await
        }
        (None, IndexCoverage::Absent) => Ok(Vec::new()),
        (None, _) => Err(Error::unavailable(
            "`idf` needs the index of the sparse vectors, which a segment lacks: compact the namespace",
        )),
    }
}
