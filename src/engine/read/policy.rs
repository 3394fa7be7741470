//! Row-level security: narrows the visible rows and the schema of a source.
//!
//! The policy is not joined to the query's filter. Text statistics, spelling corrections, counts and explanations are all computed
//! from the visible rows, so they reveal nothing about the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::segment::matching;
use super::source::{Part, Source};
use super::tail;
use crate::error::{Error, Result};
use crate::filter::{self, BoundFilter, RowMask, Verdict};
use crate::lsm::Chunk;
use crate::namespace::{SEGMENTS_AT_ONCE, of_segment};
use crate::query::request::QueryRequest;
use crate::types::NamespaceSchema;
use crate::types::policy::RowPolicy;

/// The rows of a tail that a policy shows, by the address of their chunk.
#[derive(Debug)]
pub(super) struct TailRows(BTreeMap<usize, RowMask>);

impl TailRows {
    pub(super) fn of(&self, chunk: &Chunk) -> RowMask {
        let rows = self.0.get(&address(chunk)).cloned();
        rows.unwrap_or_else(|| RowMask::none(chunk.len()))
    }
}

fn address(chunk: &Chunk) -> usize {
    std::ptr::from_ref(chunk).addr()
}

/// The schema that a request may see.
pub(super) fn schema_of(
    request: &QueryRequest,
    schema: &Arc<NamespaceSchema>,
) -> Arc<NamespaceSchema> {
    match &request.policy {
        Some(policy) if !policy.hidden.is_empty() => Arc::new(policy.restrict(schema)),
        _ => Arc::clone(schema),
    }
}

/// Hides the rows that fail the policy's filter, then replaces the schema. Errors: from the readers. Cancel safe.
pub(super) async fn restrict(
    mut source: Source,
    policy: &RowPolicy,
    schema: Arc<NamespaceSchema>,
) -> Result<Source> {
    if let Some(filter) = &policy.filter {
        // A filter that does not fit this namespace shows nothing: its error would describe hidden attributes.
        let filter = filter::bind(filter, &source.schema).unwrap_or(BoundFilter::Constant(false));
        let parts: Vec<_> = source
            .parts()
            .into_iter()
            .map(|part| in_segment(part, &filter))
            .collect();
        let live: Vec<_> = stream::iter(parts)
            .buffered(SEGMENTS_AT_ONCE)
            .try_collect()
            .await?;
        let rows = in_tail(&source, filter).await?;
        source.tail.live_rows = rows.0.values().map(|mask| mask.count() as u64).sum();
        (source.live, source.tail_rows) = (live.into(), Some(Arc::new(rows)));
    }
    source.schema = schema;
    source.is_restricted = true;
    Ok(source)
}

async fn in_tail(source: &Source, filter: BoundFilter) -> Result<TailRows> {
    if source.tail.chunks.is_empty() {
        return Ok(TailRows(BTreeMap::new()));
    }
    let scanned = source.clone();
    let scan = move || {
        let masks = scanned.tail.chunks.iter().map(|chunk| {
            Ok((
                address(chunk),
                tail::visible(chunk, &scanned, Some(&filter))?,
            ))
        });
        masks.collect::<Result<_>>().map(TailRows)
    };
    source.compute.run(scan).await?
}

async fn in_segment(mut part: Part, filter: &BoundFilter) -> Result<Arc<RowMask>> {
    let segment = Arc::clone(part.reader.segment());
    let rows = async {
        Ok::<_, Error>(match filter::prune(filter, &segment.stats) {
            Verdict::Always => part.live,
            Verdict::Never => Arc::new(RowMask::none(part.live.len())),
            Verdict::Maybe => match part.narrow(filter, &[]).await? {
                Some(rest) => Arc::new(matching(&part, &rest).await?),
                None => part.live,
            },
        })
    };
    rows.await.map_err(|error| of_segment(error, &segment))
}
