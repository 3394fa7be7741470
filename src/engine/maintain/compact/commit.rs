//! The commit of a merge, retried while flushes change the deletions of its inputs.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::discarded_error;
use crate::error::Result;
use crate::format::segment::MergePart;
use crate::lsm::{Deletions, Entry, MergeInput, Segment, State};
use crate::maintain::commit::commit_claimed;
use crate::maintain::upload::store_bitmap;
use crate::namespace::{Namespace, with_segment_context};
use crate::segment::SegmentReader;
use crate::types::WalSeq;

/// Attempts when flushes win the race. Each costs a slot but repeats no other work.
const COMMIT_ATTEMPTS_MAX: u32 = 8;

/// An input segment as of the claim.
pub(super) struct InputSegment {
    pub(super) segment: Arc<Segment>,
    /// Deleted rows at the segment's deletion generation.
    pub(super) deleted_rows: RoaringBitmap,
    pub(super) reader: SegmentReader,
}

/// An uploaded output segment.
pub(super) struct OutputSegment {
    pub(super) segment: Segment,
    /// The input rows it was built from.
    pub(super) output_plan: MergePart,
}

/// Replaces the inputs with the outputs and returns the resulting state.
///
/// Deletions committed since the inputs were read carry over to the outputs. Deletions still in the tail are looked up
/// in the outputs as in any segment.
pub(super) async fn commit_compaction(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    inputs: Vec<InputSegment>,
    outputs: &[OutputSegment],
) -> Result<Arc<State>> {
    let mut input_deletions: Vec<(u32, RoaringBitmap)> = inputs
        .into_iter()
        .map(|input| (input.segment.deletions.generation, input.deleted_rows))
        .collect();
    let (mut has_new_deletions, mut attempt, mut last_reason) =
        (false, 0, "no commit was attempted");
    let input_ids = namespace.view().state.merging.get(&claim).cloned();
    let input_ids = input_ids.ok_or_else(|| discarded_error(namespace, "its claim was revoked"))?;
    for _ in 0..COMMIT_ATTEMPTS_MAX {
        let state = Arc::clone(&namespace.view().state);
        for (id, input_deletions) in input_ids.iter().zip(&mut input_deletions) {
            let current_segment = state.segment(*id);
            let current_segment =
                current_segment.ok_or_else(|| discarded_error(namespace, "an input is gone"))?;
            if current_segment.deletions.generation != input_deletions.0 {
                let deleted_rows = namespace.read_deletions(current_segment).await;
                let deleted_rows =
                    deleted_rows.map_err(|error| with_segment_context(error, current_segment))?;
                *input_deletions = (current_segment.deletions.generation, deleted_rows);
                has_new_deletions = true;
            }
        }
        let deleted_rows: Vec<RoaringBitmap> = if has_new_deletions {
            input_deletions
                .iter()
                .map(|(_, deleted_rows)| deleted_rows.clone())
                .collect()
        } else {
            Vec::new()
        };
        let inputs = input_ids
            .iter()
            .zip(&input_deletions)
            .map(|(id, input_deletions)| MergeInput {
                segment: *id,
                generation: input_deletions.0,
            });
        let mut output_segments = Vec::with_capacity(outputs.len());
        for output in outputs {
            let newly_deleted_rows = output.output_plan.gone(&deleted_rows);
            if newly_deleted_rows.len() < output.segment.rows {
                let deletions =
                    output_deletions(namespace, claim, &mut attempt, newly_deleted_rows).await?;
                output_segments.push(Segment {
                    deletions,
                    ..output.segment.clone()
                });
            }
        }
        let entry = Entry::Compact {
            claim,
            inputs: inputs.collect(),
            outputs: output_segments,
        };
        match commit_claimed(namespace, claim, entry).await? {
            Ok(state) => return Ok(state),
            Err(reason) => last_reason = reason,
        }
        if !namespace.view().state.claims.contains_key(&claim) {
            return Err(discarded_error(namespace, "its claim was revoked"));
        }
    }
    Err(discarded_error(namespace, last_reason))
}

async fn output_deletions(
    namespace: &Namespace,
    claim: WalSeq,
    attempt: &mut u32,
    newly_deleted_rows: RoaringBitmap,
) -> Result<Deletions> {
    if newly_deleted_rows.is_empty() {
        return Ok(Deletions::default());
    }
    // Never reuse a key for different contents.
    let bitmap = store_bitmap(namespace, claim, *attempt, &newly_deleted_rows).await?;
    *attempt += 1;
    Ok(Deletions {
        generation: 1,
        rows: newly_deleted_rows.len(),
        bitmap,
    })
}
