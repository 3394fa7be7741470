//! Reading inputs, sealing outputs, uploading them: one output at a time.
//!
//! Inputs are read in windows. Each block is verified against its checksum in the footer, and the footer against its hash
//! in the log. Whole-file hashes are not checked: that would take as much memory as the inputs, which may exceed an output.

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use futures::stream::TryStreamExt;

use super::commit::{InputSegment, OutputSegment, commit_compaction};
use super::discarded_error;
use crate::error::{Error, Result};
use crate::format::segment::{self as codec, MergePart, MergeSource, SealedSegment};
use crate::lsm::{Job, Segment, State};
use crate::maintain::clusters::clusters_to_share;
use crate::maintain::collect::consider_collection;
use crate::maintain::manifests::put_manifest;
use crate::maintain::truncate::clean_log;
use crate::maintain::upload::{SEAL_MEMORY_FACTOR, upload_and_cache_segment};
use crate::maintain::vector_index::MovedRows;
use crate::namespace::{Namespace, View, with_segment_context};
use crate::runtime::clock::sleep_ms;
use crate::runtime::{FailPoint, JobClaim};
use crate::segment::{SegmentReader, TwoThreadExecutor};
use crate::store::cache::{Purpose, ScanShare};
use crate::types::{AttrId, WalSeq};

/// Runs a claimed merge and returns the number of deleted rows removed.
pub(super) async fn run_claimed_compaction(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    view: &Arc<View>,
    job: &Job,
) -> Result<u64> {
    let began_ms = namespace.shared.clock.monotonic_ms();
    let mut inputs = Vec::with_capacity(job.inputs.len());
    for id in &job.inputs {
        let segment = view.state.segment(*id);
        let segment = segment.ok_or_else(|| discarded_error(namespace, "an input is gone"))?;
        inputs.push(open_input(namespace, segment).await?);
    }
    let mut outputs: Vec<OutputSegment> = Vec::new();
    let read_bytes: u64 = inputs.iter().map(|input| input.segment.parquet.bytes).sum();
    let mut moved_bytes = 0;
    let planned_outputs = plan_outputs(namespace, &inputs, &view.state).await?;
    let read_bytes_per_output = read_bytes / (planned_outputs.len() as u64).max(1);
    let input_segments: Vec<Arc<Segment>> = inputs
        .iter()
        .map(|input| Arc::clone(&input.segment))
        .collect();
    let mut moved_rows = MovedRows::read(namespace, claim, &input_segments).await?;
    for output_plan in planned_outputs {
        ensure_active(namespace, claim)?;
        let sealed_segment = build_output(namespace, &inputs, &output_plan, view).await?;
        let output_number = outputs.len() as u32;
        let mut segment = upload_and_cache_segment(
            namespace,
            claim,
            output_number,
            sealed_segment,
            FailPoint::UploadMerge,
            began_ms,
        )
        .await?;
        segment.vector_indexes = moved_rows.store(&output_plan).await?;
        moved_bytes += read_bytes_per_output + segment.parquet.bytes + segment.index.bytes;
        throttle(namespace, began_ms, moved_bytes).await?;
        outputs.push(OutputSegment {
            segment,
            output_plan,
        });
    }
    let removed_rows: u64 = inputs.iter().map(|input| input.deleted_rows.len()).sum();
    let metrics = &namespace.shared.metrics.compaction;
    let live_inputs = inputs.iter().filter(|input| input.segment.live_rows() > 0);
    metrics
        .read_bytes_total
        .inc_by(live_inputs.map(|input| input.segment.parquet.bytes).sum());
    let files = |output: &OutputSegment| output.segment.parquet.bytes + output.segment.index.bytes;
    metrics
        .written_bytes_total
        .inc_by(outputs.iter().map(files).sum());
    let state = commit_compaction(namespace, claim, inputs, &outputs).await?;
    // The manifest keeps the outputs alive for historical states after another merge replaces them.
    put_manifest(namespace, &state).await;
    clean_log(namespace).await;
    consider_collection(namespace);
    Ok(removed_rows)
}

/// Sleeps until `moved_bytes` bytes since `began_ms` are within the rate limit. Errors: `Unavailable` once the node drains.
async fn throttle(namespace: &Namespace, began_ms: u64, moved_bytes: u64) -> Result<()> {
    let rate = namespace.shared.options.compaction.bytes_per_second;
    let now = namespace.shared.clock.monotonic_ms();
    let wait_ms = wait_ms(moved_bytes, rate, now.saturating_sub(began_ms));
    tokio::select! {
        biased;
        () = sleep_ms(wait_ms), if wait_ms > 0 => Ok(()),
        () = namespace.shared.shutdown.triggered(), if wait_ms > 0 => {
            Err(discarded_error(namespace, "the server is shutting down"))
        }
        else => Ok(()),
    }
}

async fn open_input(namespace: &Namespace, segment: &Arc<Segment>) -> Result<InputSegment> {
    let deleted_rows = namespace.read_deletions(segment).await;
    Ok(InputSegment {
        deleted_rows: deleted_rows.map_err(|error| with_segment_context(error, segment))?,
        reader: namespace.shared.reader(segment).in_background(),
        segment: Arc::clone(segment),
    })
}

/// Fails on shutdown or a revoked claim, since a merge may take minutes.
fn ensure_active(namespace: &Namespace, claim: WalSeq) -> Result<()> {
    if namespace.shared.shutdown.is_triggered() {
        return Err(discarded_error(namespace, "the server is shutting down"));
    }
    let state: &State = &namespace.view().state;
    if state.claims.contains_key(&claim) {
        Ok(())
    } else {
        Err(discarded_error(namespace, "its claim was revoked"))
    }
}

/// Reads all ids and assigns rows to outputs.
async fn plan_outputs(
    namespace: &Namespace,
    inputs: &[InputSegment],
    state: &State,
) -> Result<Vec<MergePart>> {
    let shared = &namespace.shared;
    let policy = namespace.compaction_policy(state);
    let mut sources = Vec::with_capacity(inputs.len());
    let (mut rows, mut bytes) = (0_u64, 0_u64);
    for input in inputs {
        let segment = &input.segment;
        (rows, bytes) = (rows + segment.live_rows(), bytes + segment.live_bytes());
        let ids = match segment.live_rows() {
            0 => Ok(Vec::new()),
            _ => read_ids(&input.reader).await,
        };
        sources.push(MergeSource {
            name: segment.id.to_string(),
            ids: ids.map_err(|error| with_segment_context(error, segment))?,
            gone: input.deleted_rows.clone(),
            weight: policy.weight(segment),
        });
    }
    let n_outputs = policy.parts(rows, bytes);
    let merge_plan = shared
        .compute
        .run_background(move || codec::plan_merge(&sources, n_outputs))
        .await??;
    let planned_rows: u64 = merge_plan.iter().map(MergePart::rows).sum();
    if planned_rows == rows {
        Ok(merge_plan)
    } else {
        Err(Error::internal(format!(
            "a merge of namespace `{}`: expected {rows} live rows, found {planned_rows}",
            namespace.name
        )))
    }
}

/// Reads the rows of one output and seals them.
async fn build_output(
    namespace: &Namespace,
    inputs: &[InputSegment],
    output_plan: &MergePart,
    view: &View,
) -> Result<SealedSegment> {
    let schema = view.schema.with_seq();
    let attributes = schema.attributes.values();
    let attrs: Vec<AttrId> = attributes.map(|attribute| attribute.id).collect();
    let taken_rows = output_plan.taken(inputs.len());
    let taken_bytes = |(input, rows): (&InputSegment, &Vec<u32>)| {
        let logical_bytes = input.segment.logical_bytes / input.segment.rows.max(1);
        logical_bytes.max(schema.row_width()) * rows.len() as u64
    };
    let row_bytes: u64 = inputs.iter().zip(&taken_rows).map(taken_bytes).sum();
    let output_memory = tokio::select! {
        biased;
        claim = JobClaim::wait_for((1 + SEAL_MEMORY_FACTOR) * row_bytes) => claim,
        () = namespace.shared.shutdown.triggered() => {
            return Err(discarded_error(namespace, "the server is shutting down"));
        }
    };
    let mut batches = Vec::new();
    for (input, input_rows) in inputs.iter().zip(taken_rows) {
        if input_rows.is_empty() {
            continue;
        }
        let input_batches = read_batches(&input.reader, &attrs, input_rows.into()).await;
        batches.extend(input_batches.map_err(|error| with_segment_context(error, &input.segment))?);
    }
    // The rows are resident now.
    let seal_memory = JobClaim::at_once(SEAL_MEMORY_FACTOR * row_bytes);
    drop(output_memory);
    let rows = output_plan.rows();
    let shared = clusters_to_share(namespace, view, rows).await;
    let seal = move || {
        let _memory = seal_memory;
        codec::seal_with_clusters(&batches, &schema, &shared, &TwoThreadExecutor)
    };
    let sealed_segment = namespace.shared.compute.run_background(seal).await??;
    if sealed_segment.rows == rows {
        Ok(sealed_segment)
    } else {
        Err(Error::internal(format!(
            "a merge of namespace `{}`: expected {rows} rows in an output, found {}",
            namespace.name, sealed_segment.rows
        )))
    }
}

/// Milliseconds to wait to stay within `rate` bytes per second. A rate of 0 means unlimited.
fn wait_ms(moved_bytes: u64, rate: u64, elapsed_ms: u64) -> u64 {
    let due_ms = u128::from(moved_bytes) * 1_000 / u128::from(rate.max(1));
    match rate {
        0 => 0,
        _ => u64::try_from(due_ms)
            .unwrap_or(u64::MAX)
            .saturating_sub(elapsed_ms),
    }
}

/// Merge reads bypass the cache, since queries will read the outputs.
fn uncached_scan() -> Purpose {
    Purpose::Scan(ScanShare::new(0))
}

async fn read_ids(reader: &SegmentReader) -> Result<Vec<ArrayRef>> {
    reader.id_columns().await?.try_collect().await
}

async fn read_batches(
    reader: &SegmentReader,
    attrs: &[AttrId],
    rows: Arc<[u32]>,
) -> Result<Vec<RecordBatch>> {
    let purpose = uncached_scan();
    let batch_stream = reader.columns(attrs, true, Some(rows), &purpose, |decoded_batch| {
        Ok(decoded_batch.batch)
    });
    batch_stream.await?.try_collect().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_waits_long_enough_to_keep_the_byte_rate() {
        for (moved_bytes, rate, elapsed_ms, expected) in [
            (1_000, 0, 0, 0),
            (1_000, 1_000, 0, 1_000),
            (1_000, 1_000, 400, 600),
            (1_000, 1_000, 1_001, 0),
            (u64::MAX, 1, 0, u64::MAX),
        ] {
            assert_eq!(
                wait_ms(moved_bytes, rate, elapsed_ms),
                expected,
                "{moved_bytes} at {rate}"
            );
        }
    }
}
