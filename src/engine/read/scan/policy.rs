//! Row-level security: narrows the visible rows and the schema of a source.
//!
//! The policy is not joined to the query's filter. Text statistics, spelling corrections, counts and explanations are all computed
//! from the visible rows, so they reveal nothing about the others.

use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::chunks::matching_in_chunk;
use super::filter::{matching_rows, narrow};
use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::{self, BoundFilter, RowMask, Verdict};
use crate::index::tenants::Tenants;
use crate::namespace::{SEGMENT_CONCURRENCY, View, with_segment_context};
use crate::query::request::QueryRequest;
use crate::read::source::{Part, Source, TailRows};
use crate::types::NamespaceSchema;
use crate::types::policy::RowPolicy;

/// The schema of a view that a request may see.
pub(crate) fn visible_schema(request: &QueryRequest, view: &View) -> Arc<NamespaceSchema> {
    match &request.policy {
        Some(policy) => restrict_schema(policy, view),
        None => Arc::clone(&view.schema),
    }
}

pub(in crate::read) fn restrict_schema(policy: &RowPolicy, view: &View) -> Arc<NamespaceSchema> {
    if policy.hidden.is_empty() {
        return Arc::clone(&view.schema);
    }
    let origins = Vec::from_iter(view.state.noted_embeddings());
    Arc::new(policy.restrict(&view.schema, &origins))
}

/// Hides the rows that fail the policy's filter. Errors: from the readers. Cancel safe.
#[boxed]
pub(in crate::read) async fn restrict(mut source: Source, policy: &RowPolicy) -> Result<Source> {
    if let Some(filter) = &policy.filter {
        // A filter that does not fit this namespace shows nothing: its error would describe hidden attributes.
        let filter = filter::bind(filter, &source.schema).unwrap_or(BoundFilter::Constant(false));
        source.tenants = Tenants::of(&filter, &source.schema);
        let mask_futures: Vec<_> = source
            .parts()
            .into_iter()
            .map(|part| in_segment(part, &filter))
            .collect();
        let live_masks: Vec<_> = stream::iter(mask_futures)
            .buffered(SEGMENT_CONCURRENCY)
            .try_collect()
            .await?;
        let rows = in_tail(&source, filter).await?;
        source.tail.live_rows = rows.count();
        (source.live_masks, source.tail_rows) = (live_masks.into(), Some(Arc::new(rows)));
    }
    source.is_restricted = true;
    Ok(source)
}

pub(super) async fn in_tail(source: &Source, filter: BoundFilter) -> Result<TailRows> {
    if source.tail.chunks.is_empty() {
        return Ok(TailRows::default());
    }
    let scanned_source = source.clone();
    let scan = move || {
        let mut rows = TailRows::default();
        for chunk in scanned_source.tail.chunks.iter() {
            rows.insert(
                chunk,
                matching_in_chunk(chunk, &scanned_source, Some(&filter))?,
            );
        }
        Ok::<_, Error>(rows)
    };
    source.context.compute.run(scan).await?
}

async fn in_segment(mut part: Part, filter: &BoundFilter) -> Result<Arc<RowMask>> {
    let segment = Arc::clone(part.reader.segment());
    let rows = async {
        Ok::<_, Error>(match filter::prune(filter, &segment.stats) {
            Verdict::Always => part.live_mask,
            Verdict::Never => Arc::new(RowMask::none(part.live_mask.len())),
            Verdict::Maybe => match narrow(&mut part, filter, &[]).await? {
                Some(residual_filter) => Arc::new(matching_rows(&part, &residual_filter).await?),
                None => part.live_mask,
            },
        })
    };
    rows.await
        .map_err(|error| with_segment_context(error, &segment))
}
