//! The rerank of candidates, on the servers that hold their full vectors.
//!
//! Those vectors are most of a namespace's bytes. They are dealt out in stripes, so even one segment with one index uses the memory
//! of all servers, and no leaf is probed twice. Only the root of a query calls for reranks, so each server gets one call however many
//! have scanned.

use futures::future::try_join_all;

use super::exact::rerank_locally;
use super::inputs::NearestQuery;
use crate::boxed;
use crate::error::Result;
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::fleet::scans::Rerank;
use crate::fleet::stripe_key;
use crate::peers::Member;
use crate::read::scan::top::{SegmentTop, from_result};
use crate::read::source::{CandidateRow, Part, Spread, find_part, remote_or_local};

/// Re-ranks distinct candidates, all in `parts` and likeliest first. Errors: from the readers. Cancel safe.
pub(in crate::read) async fn rerank(
    parts: &[Part],
    candidates: Vec<CandidateRow>,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let Some(spread) = nearest.spread else {
        return rerank_locally(parts, candidates, nearest).await;
    };
    let with_key = |candidate: CandidateRow| {
        let file = &find_part(parts, candidate.segment)?
            .reader
            .segment()
            .parquet;
        Some((stripe_key(file.hash, candidate.row), candidate))
    };
    let keyed_candidates = candidates.into_iter().filter_map(with_key);
    let (mut reranks, mut tops) = (Vec::new(), Vec::new());
    for (member, candidates) in spread.shards.deal_stripes(keyed_candidates) {
        // Vectors that are not cached would be fetched before those of the other servers, instead of beside them.
        let is_at_hand =
            || matches!(member, Member::Local) && is_cached(parts, &candidates, nearest);
        if nearest.is_share && !is_at_hand() {
            tops.push(SegmentTop::Candidates(candidates));
        } else {
            reranks.push(rerank_share(spread, member, parts, candidates, nearest));
        }
    }
    tops.extend(try_join_all(reranks).await?.into_iter().flatten());
    Ok(tops)
}

/// Guesses whether the vectors of candidates are cached, from the least likely one.
fn is_cached(parts: &[Part], candidates: &[CandidateRow], nearest: NearestQuery<'_>) -> bool {
    candidates.last().is_some_and(|candidate| {
        let part = find_part(parts, candidate.segment);
        let segment = part.and_then(|part| part.reader.cached());
        segment.is_some_and(|segment| segment.holds_vector(nearest.attribute, candidate.row))
    })
}

#[boxed]
async fn rerank_share(
    spread: &Spread,
    member: Member,
    parts: &[Part],
    candidates: Vec<CandidateRow>,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let Member::Remote(peer) = member else {
        return rerank_locally(parts, candidates, nearest).await;
    };
    let mut numbers: Vec<usize> = candidates
        .iter()
        .map(|candidate| candidate.segment)
        .collect();
    numbers.sort_unstable();
    numbers.dedup();
    let request = PeerRequest::Rerank(Box::new(Rerank {
        list: spread.list(
            numbers
                .iter()
                .filter_map(|number| Some(find_part(parts, *number)?.reader.segment())),
        ),
        candidates: candidates
            .iter()
            .map(|candidate| {
                (
                    numbers.partition_point(|number| *number < candidate.segment),
                    candidate.row,
                )
            })
            .collect(),
        attribute: nearest.attribute,
        metric: nearest.metric,
        vector: nearest.vector.to_vec(),
        k: nearest.k,
    }));
    let remote = async {
        match peer.call(&request).await {
            PeerResponse::Scanned(result) => from_result(result, &numbers),
            _ => None,
        }
    };
    remote_or_local(remote, rerank_locally(parts, candidates, nearest)).await
}

/// Runs the rerank of another server, given the segments of its list. Errors: from the readers. Cancel safe.
#[boxed]
pub(in crate::read) async fn rerank_for_peer(
    parts: &[Part],
    request: &Rerank,
) -> Result<Vec<SegmentTop>> {
    let locate = |(position, row): &(usize, u32)| {
        Some(CandidateRow {
            segment: parts.get(*position)?.segment_number,
            row: *row,
        })
    };
    let nearest = NearestQuery {
        attribute: request.attribute,
        metric: request.metric,
        vector: &request.vector,
        k: request.k,
        exact: false,
        // The root reads the ids.
        is_bare: false,
        spread: None,
        is_share: false,
    };
    rerank_locally(
        parts,
        request.candidates.iter().filter_map(locate).collect(),
        nearest,
    )
    .await
}
