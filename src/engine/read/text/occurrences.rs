//! Loads the rows and positions of terms.

use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use crate::boxed;
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::{FieldTerms, Occurrences, TextDetail};
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::read::scan::chunks::{live_in_chunk, occurrences_in_chunk};
use crate::read::source::{Part, Source};

/// Loads the terms of each field from a segment. Errors: from the reader, naming the segment. Cancel safe.
#[boxed]
pub(super) async fn in_segment(
    part: &Part,
    fields: &[FieldTerms],
    detail: TextDetail,
) -> Result<Vec<Occurrences>> {
    let loads = Vec::from_iter(fields.iter().map(|field| read_field(part, field, detail)));
    let fields = future::try_join_all(loads).await;
    fields.map_err(|error| with_segment_context(error, part.reader.segment()))
}

async fn read_field(part: &Part, field: &FieldTerms, detail: TextDetail) -> Result<Occurrences> {
    let reader = &part.reader;
    if reader.segment().serves_text(field.attr, &field.analysis)
        && let Some(occurrences) = part.or_fall_back(
            reader
                .occurrences(field.attr, &field.terms, detail, false)
                .await,
        )?
    {
        return Ok(occurrences);
    }
    Box::pin(reader.text_of_documents(field.attr, field.analysis))
        .await?
        .occurrences(&field.terms, detail)
}

/// A function of the terms of each field in a part, and of its visible rows.
pub(in crate::read) type PartFunction<T> =
    Arc<dyn Fn(&[Occurrences], &RowMask) -> Result<T> + Send + Sync>;

/// Calls `function` for each part of one namespace. Errors: as [`in_segment`], and those of `function`. Cancel safe.
pub(in crate::read) async fn map_parts<T: Send + 'static>(
    source: &Source,
    fields: Arc<[FieldTerms]>,
    detail: TextDetail,
    function: PartFunction<T>,
) -> Result<Vec<T>> {
    let mut calls = Vec::new();
    for part in source.parts() {
        let fields = Arc::clone(&fields);
        let function = Arc::clone(&function);
        calls.push(async move {
            let fields = in_segment(&part, &fields, detail).await?;
            let n_postings: u64 = fields.iter().map(Occurrences::total_postings).sum();
            let n_bytes = n_postings + part.live_mask.len() as u64 / 8;
            let live_mask = Arc::clone(&part.live_mask);
            let call = move || function(&fields, &live_mask);
            part.context.compute.run_sized(n_bytes, call).await?
        });
    }
    let in_segments = stream::iter(calls).buffered(SEGMENT_CONCURRENCY);
    let own_source = source.clone();
    let call_in_tail = move || {
        let chunks = own_source.tail.chunks.iter();
        let results = chunks.map(|chunk| {
            function(
                &occurrences_in_chunk(chunk, &fields, detail)?,
                &live_in_chunk(chunk, &own_source),
            )
        });
        results.collect::<Result<Vec<T>>>()
    };
    let in_tail = source
        .context
        .compute
        .run_sized(source.tail.memory_bytes, call_in_tail);
    let (mut results, in_tail) =
        future::try_join(in_segments.try_collect::<Vec<T>>(), in_tail).await?;
    results.extend(in_tail?);
    Ok(results)
}
