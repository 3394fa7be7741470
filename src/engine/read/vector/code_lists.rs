//! The search that needs only 1-bit codes from a segment: those of some tenants, those of the matches, or all.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;

use super::exact::compare_part;
use super::inputs::{NearestQuery, batch_length};
use super::rerank::rerank;
use crate::boxed;
use crate::error::Result;
use crate::filter::RowMask;
use crate::format::segment::{Footer, SignList, TenantCodes, TenantPiece, VectorClusters};
use crate::namespace::{SCANNED_BYTES_MAX, with_segment_context};
use crate::read::scan::top::SegmentTop;
use crate::read::source::{CandidateRow, Part};
use crate::store::StoreKind;
use crate::types::AttrId;
use crate::vector::ivf::SearchWork;
use crate::vector::leaves::{BlockSearch, ListedBlock};

/// The pieces of tenants and of signs, and the bytes of clusters, that are scanned in one job: a few MiB.
const TENANT_BATCH_PIECES: usize = 32;
const SIGN_BATCH_PIECES: usize = 128;
const BATCH_BYTES: u64 = 8 << 20;

/// Codes of one segment that are fetched and scanned together.
#[derive(Debug)]
pub(super) enum CodeBatch {
    Tenants(Arc<TenantCodes>, Vec<TenantPiece>),
    Signs(Arc<SignList>, SignMatches),
    Clusters(Arc<VectorClusters>, Range<usize>),
}

/// Matching rows in a list of signs.
#[derive(Debug, Default)]
pub(super) struct SignMatches {
    /// The pieces that have their codes, ascending.
    pieces: Vec<usize>,
    /// Each row, with the number of its code among those of the pieces.
    rows: Vec<(u32, usize)>,
}

impl CodeBatch {
    /// Divides the codes of some tenants.
    pub(super) fn of_tenants(codes: &Arc<TenantCodes>, pieces: &[TenantPiece]) -> Vec<Self> {
        let batch = |pieces: &[TenantPiece]| Self::Tenants(Arc::clone(codes), pieces.to_vec());
        pieces.chunks(TENANT_BATCH_PIECES).map(batch).collect()
    }

    /// Divides the signs of a segment's matches; `None` if it has no list of signs.
    pub(super) fn of_signs(
        footer: &Footer,
        attribute: AttrId,
        mask: &RowMask,
    ) -> Option<Vec<Self>> {
        let list = footer.sign_list(attribute)?;
        let pages = footer.vector_pages(attribute)?;
        let piece_codes = list.piece_codes();
        let mut batches = Vec::new();
        let mut matches = SignMatches::default();
        // A segment's row count fits in a u32.
        for row in mask.iter().map(|row| row as u32) {
            let Some(vector) = pages.value_of(row) else {
                continue;
            };
            let piece = vector as usize / piece_codes;
            if matches.pieces.last() != Some(&piece) {
                if matches.pieces.len() == SIGN_BATCH_PIECES {
                    batches.push(Self::Signs(Arc::clone(list), std::mem::take(&mut matches)));
                }
                matches.pieces.push(piece);
            }
            let n_earlier_codes = (matches.pieces.len() - 1) * piece_codes;
            matches
                .rows
                .push((row, n_earlier_codes + vector as usize % piece_codes));
        }
        batches.push(Self::Signs(Arc::clone(list), matches));
        Some(batches)
    }

    /// Divides all codes of a segment.
    pub(super) fn of_clusters(clusters: &Arc<VectorClusters>) -> Vec<Self> {
        let ranges = (0..clusters.clusters.len()).map(|cluster| clusters.scan_codes(cluster));
        let sizes: Vec<u64> = ranges.map(|range| range.end - range.start).collect();
        let mut batches = Vec::new();
        let mut start = 0;
        while start < sizes.len() {
            let end = start + batch_length(&sizes[start..], BATCH_BYTES);
            batches.push(Self::Clusters(Arc::clone(clusters), start..end));
            start = end;
        }
        batches
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Tenants(_, pieces) => pieces.iter().map(|piece| piece.blocks.len() as u64).sum(),
            Self::Signs(list, matches) => {
                (matches.pieces.len() * list.piece_codes() * list.code_bytes()) as u64
            }
            Self::Clusters(clusters, numbers) => {
                clusters.scan_codes(numbers.end - 1).end - clusters.scan_codes(numbers.start).start
            }
        }
    }

    fn query_norm(&self) -> f32 {
        match self {
            Self::Tenants(codes, _) => codes.query_norm,
            Self::Signs(list, _) => list.query_norm,
            Self::Clusters(clusters, _) => clusters.clusters.query_norm(),
        }
    }

    async fn read(&self, part: &Part) -> Result<Vec<Bytes>> {
        match self {
            Self::Tenants(_, pieces) => part.reader.tenant_pieces(pieces).await,
            Self::Signs(list, matches) => part.reader.signs(list, &matches.pieces).await,
            Self::Clusters(clusters, numbers) => {
                part.reader.scan_codes(clusters, numbers.clone()).await
            }
        }
    }

    /// Scans the `runs` that were read, as the list with the number `list`.
    fn scan(
        &self,
        runs: &[Bytes],
        (list, mask): (u32, &RowMask),
        search: &mut BlockSearch,
    ) -> SearchWork {
        let is_match = |row| mask.contains(row as usize);
        let mut work = SearchWork::default();
        match self {
            Self::Tenants(codes, _) => {
                let blocks = runs
                    .iter()
                    .flat_map(|run| ListedBlock::all_of_list(&codes.space, run));
                work.codes = search.scan(list, &codes.space, blocks, is_match);
            }
            Self::Signs(signs, matches) => {
                let centroids = &runs[0];
                let pieces = &runs[1..];
                let piece_codes = signs.piece_codes();
                let code_bytes = signs.code_bytes();
                let with_code = |&(row, code): &(u32, usize)| {
                    let start = code % piece_codes * code_bytes;
                    (row, &pieces[code / piece_codes][start..start + code_bytes])
                };
                let mut rows = Vec::from_iter(matches.rows.iter().map(with_code));
                search.score(list, &signs.space, centroids, &mut rows);
                work.codes = rows.len() as u64;
            }
            Self::Clusters(clusters, numbers) => {
                let blocks = numbers.clone().zip(runs).flat_map(|(cluster, run)| {
                    ListedBlock::all_of_cluster(
                        &clusters.clusters,
                        cluster,
                        clusters.split(cluster, run),
                    )
                });
                work.codes = search.scan(list, &clusters.space, blocks, is_match);
                work.clusters = numbers.len() as u64;
            }
        }
        work
    }
}

/// Finds the nearest matching rows in ascending segments. Each batch comes with the position of its segment in `parts`. A segment whose
/// codes are unreadable is compared exactly.
///
/// Errors: from the readers, naming the segment. Cancel safe.
#[boxed]
pub(super) async fn search(
    parts: &[Part],
    mut batches: Vec<(usize, CodeBatch)>,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let norms = batches.iter().map(|(_, batch)| batch.query_norm());
    let miss_rates = parts.iter().map(|part| part.miss_rate(nearest.attribute));
    let n_matches = parts.iter().map(|part| part.live_mask.count()).sum();
    let mut search = BlockSearch::new(
        nearest.vector,
        norms.fold(0.0, f32::max),
        nearest.k.min(n_matches),
        miss_rates.fold(1.0, f64::min),
    );
    // A large round saves round trips, which only a remote store has.
    let round_bytes_max = match parts[0].reader.bucket().kind() {
        StoreKind::Http => SCANNED_BYTES_MAX,
        StoreKind::Local | StoreKind::Memory => BATCH_BYTES,
    };
    let mut damaged = Vec::new();
    while !batches.is_empty() {
        let sizes: Vec<u64> = batches.iter().map(|(_, batch)| batch.bytes()).collect();
        let round = Vec::from_iter(batches.drain(..batch_length(&sizes, round_bytes_max)));
        let round_bytes = sizes[..round.len()].iter().sum();
        let _memory = parts[0].context.cache.reserve_step(round_bytes).await?;
        let mut reads = Vec::new();
        for (position, batch) in &round {
            reads.push(batch.read(&parts[*position]));
        }
        let outcomes = join_all(reads).await;
        for ((position, batch), outcome) in round.into_iter().zip(outcomes) {
            let part = &parts[position];
            let in_segment = |error| with_segment_context(error, part.reader.segment());
            let Some(runs) = part.or_fall_back(outcome).map_err(in_segment)? else {
                damaged.push(position);
                continue;
            };
            let n_bytes = batch.bytes();
            let mask = Arc::clone(&part.live_mask);
            let scan = move || {
                (
                    batch.scan(&runs, (position as u32, &mask), &mut search),
                    search,
                )
            };
            let work;
            (work, search) = part.context.compute.run_sized(n_bytes, scan).await?;
            part.context.count_work(work);
        }
    }
    damaged.dedup();
    let mut candidates = search.finish();
    candidates.retain(|(position, _)| !damaged.contains(position));
    let locate = |(position, row): (usize, u32)| CandidateRow {
        segment: parts[position].segment_number,
        row,
    };
    let candidates = candidates.into_iter().map(locate).collect();
    let mut tops = rerank(parts, candidates, nearest).await?;
    for position in damaged {
        tops.push(compare_part(&parts[position], nearest).await?);
    }
    Ok(tops)
}
