//! The commit of a merge, retried while flushes change the deletions of its inputs.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::discarded;
use super::merge::{Input, Output};
use crate::error::Result;
use crate::lsm::{Deletions, Entry, MergeInput, Segment, State};
use crate::maintain::commit::commit_claimed;
use crate::maintain::upload::place_bitmap;
use crate::namespace::{Namespace, of_segment};
use crate::types::WalSeq;

/// Attempts when flushes win the race. Each costs a slot but repeats no other work.
const TRIES_MAX: u32 = 8;

/// Replaces the inputs with the outputs and returns the resulting state.
///
/// Deletions committed since the inputs were read carry over to the outputs. Deletions still in the tail are looked up
/// in the outputs as in any segment.
pub(super) async fn commit_merge(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    inputs: Vec<Input>,
    outputs: &[Output],
) -> Result<Arc<State>> {
    let mut known: Vec<(u32, RoaringBitmap)> = inputs
        .into_iter()
        .map(|input| (input.segment.deletions.generation, input.gone))
        .collect();
    let (mut moved, mut attempt, mut last) = (false, 0, "no commit was attempted");
    let taken = namespace.view().state.merging.get(&claim).cloned();
    let taken = taken.ok_or_else(|| discarded(namespace, "its claim was revoked"))?;
    for _ in 0..TRIES_MAX {
        let state = Arc::clone(&namespace.view().state);
        for (id, known) in taken.iter().zip(&mut known) {
            let live = state.segment(*id);
            let live = live.ok_or_else(|| discarded(namespace, "an input is gone"))?;
            if live.deletions.generation != known.0 {
                let gone = namespace.read_deletions(live).await;
                let gone = gone.map_err(|error| of_segment(error, live))?;
                *known = (live.deletions.generation, gone);
                moved = true;
            }
        }
        let gone: Vec<RoaringBitmap> = match moved {
            true => known.iter().map(|(_, gone)| gone.clone()).collect(),
            false => Vec::new(),
        };
        let inputs = taken.iter().zip(&known).map(|(id, known)| MergeInput {
            segment: *id,
            generation: known.0,
        });
        let mut committed = Vec::with_capacity(outputs.len());
        for output in outputs {
            let died = output.part.gone(&gone);
            if died.len() < output.segment.rows {
                let deletions = deletions_of_output(namespace, claim, &mut attempt, died).await?;
                committed.push(Segment {
                    deletions,
                    ..output.segment.clone()
                });
            }
        }
        let entry = Entry::Compact {
            claim,
            inputs: inputs.collect(),
            outputs: committed,
        };
        match commit_claimed(namespace, claim, entry).await? {
            Ok(state) => return Ok(state),
            Err(reason) => last = reason,
        }
        if !namespace.view().state.claims.contains_key(&claim) {
            return Err(discarded(namespace, "its claim was revoked"));
        }
    }
    Err(discarded(namespace, last))
}

async fn deletions_of_output(
    namespace: &Namespace,
    claim: WalSeq,
    attempt: &mut u32,
    died: RoaringBitmap,
) -> Result<Deletions> {
    if died.is_empty() {
        return Ok(Deletions::default());
    }
    // Never reuse a key for different contents.
    let bitmap = place_bitmap(namespace, claim, *attempt, &died).await?;
    *attempt += 1;
    Ok(Deletions {
        generation: 1,
        rows: died.len(),
        bitmap,
    })
}
