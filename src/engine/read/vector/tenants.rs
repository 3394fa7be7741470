//! The search for some tenants' rows, in the codes that segments keep in the order of the tenants.

use std::sync::Arc;

use futures::future::join_all;
use futures::stream::{self, StreamExt};

use super::exact::compare_part;
use super::inputs::NearestQuery;
use super::plan::TenantCoverage;
use super::rerank::rerank;
use crate::boxed;
use crate::error::Result;
use crate::filter::Verdict;
use crate::format::segment::{TenantCodes, TenantPiece};
use crate::index::tenants::Tenants;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::bind::BoundQuery;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{CandidateRow, Part, Source};
use crate::segment::SegmentReader;
use crate::vector::ivf::SearchWork;
use crate::vector::leaves::BlockSearch;

/// Pieces of one segment that are fetched and scanned together: about 2 MiB.
const BATCH_PIECES: usize = 32;

/// The codes of the tenants that a query is confined to.
#[derive(Debug, Default)]
pub(in crate::read) struct TenantScan {
    /// Ascending.
    segments: Vec<TenantSegment>,
    pub(in crate::read) coverage: TenantCoverage,
}

#[derive(Debug)]
struct TenantSegment {
    number: usize,
    reader: SegmentReader,
    codes: Arc<TenantCodes>,
    pieces: Vec<TenantPiece>,
}

impl TenantScan {
    /// Finds the codes of the tenants that an approximate search is confined to, by its filter or by its key's; `None` if it is not.
    pub(in crate::read) async fn for_query(
        source: &Source,
        parts: &[(Part, Verdict)],
        query: &BoundQuery,
        nearest: NearestQuery<'_>,
    ) -> Option<Self> {
        if nearest.exact {
            return None;
        }
        let filter = query.filter.as_ref();
        let named = filter.and_then(|filter| Tenants::of(filter, &source.schema));
        let tenants = named.as_ref().or(source.tenants.as_ref())?;
        Some(Self::open(parts, tenants, nearest).await)
    }

    /// A segment whose footer is unreadable is left to the search, which reports it.
    #[boxed]
    async fn open(parts: &[(Part, Verdict)], tenants: &Tenants, nearest: NearestQuery<'_>) -> Self {
        let mut reads = Vec::new();
        for (part, _) in parts {
            reads.push(part.reader.footer_alone());
        }
        let footers: Vec<_> = stream::iter(reads)
            .buffered(SEGMENT_CONCURRENCY)
            .collect()
            .await;
        let mut segments = Vec::new();
        let mut is_complete = true;
        for ((part, _), footer) in parts.iter().zip(footers) {
            let footer = footer.ok();
            let codes = footer
                .as_ref()
                .and_then(|footer| footer.tenant_codes(nearest.attribute));
            let shape = (nearest.metric, nearest.vector.len());
            let codes = codes.filter(|codes| (codes.space.metric(), codes.space.dims()) == shape);
            match codes.and_then(|codes| Some((codes, codes.pieces(tenants)?))) {
                Some((codes, pieces)) => segments.push(TenantSegment {
                    number: part.segment_number,
                    reader: part.reader.clone(),
                    codes: Arc::clone(codes),
                    pieces,
                }),
                None => {
                    is_complete &= footer
                        .is_some_and(|footer| footer.vector_index(nearest.attribute).is_none())
                }
            }
        }
        let pieces = segments.iter().flat_map(|segment| &segment.pieces);
        let coverage = TenantCoverage {
            segments: segments.iter().map(|segment| segment.number).collect(),
            bytes: pieces.map(|piece| piece.blocks.len() as u64).sum(),
            is_complete,
        };
        Self { segments, coverage }
    }

    fn segment(&self, part: &Part) -> Option<&TenantSegment> {
        let position = self
            .segments
            .binary_search_by_key(&part.segment_number, |segment| segment.number);
        self.segments.get(position.ok()?)
    }

    /// Fetches the codes into the cache, while the filter is still being evaluated. Errors are left to the search. Cancel safe.
    #[boxed]
    pub(super) async fn prefetch(&self) {
        let mut reads = Vec::new();
        for segment in &self.segments {
            reads.push(segment.reader.tenant_pieces(&segment.pieces));
        }
        drop(join_all(reads).await);
    }

    /// Finds the nearest matching rows in segments that it covers, which are ascending. One whose codes are unreadable is compared
    /// exactly.
    ///
    /// Errors: from the readers, naming the segment. Cancel safe.
    #[boxed]
    pub(super) async fn search(
        &self,
        parts: &[Part],
        nearest: NearestQuery<'_>,
    ) -> Result<Vec<SegmentTop>> {
        let mut reads = Vec::new();
        for (position, part) in parts.iter().enumerate() {
            let Some(segment) = self.segment(part) else {
                continue;
            };
            for pieces in segment.pieces.chunks(BATCH_PIECES) {
                reads.push(async move {
                    (
                        position,
                        &segment.codes,
                        segment.reader.tenant_pieces(pieces).await,
                    )
                });
            }
        }
        let norms = self.segments.iter().map(|segment| segment.codes.query_norm);
        let miss_rates = parts.iter().map(|part| part.miss_rate(nearest.attribute));
        let k = nearest
            .k
            .min(parts.iter().map(|part| part.live_mask.count()).sum());
        let mut search = BlockSearch::new(
            nearest.vector,
            norms.fold(0.0, f32::max),
            k,
            miss_rates.fold(1.0, f64::min),
        );
        let (mut reads, mut damaged) = (
            stream::iter(reads).buffered(SEGMENT_CONCURRENCY),
            Vec::new(),
        );
        while let Some((position, codes, blocks)) = reads.next().await {
            let part = &parts[position];
            let blocks = part
                .or_fall_back(blocks)
                .map_err(|error| with_segment_context(error, part.reader.segment()));
            let Some(blocks) = blocks? else {
                damaged.push(position);
                continue;
            };
            let (codes, mask) = (Arc::clone(codes), Arc::clone(&part.live_mask));
            let n_bytes = blocks.iter().map(|run| run.len() as u64).sum();
            let scan = move || {
                let runs = blocks.iter().map(|run| &run[..]);
                (
                    search.scan(position as u32, &codes.space, runs, |row| {
                        mask.contains(row as usize)
                    }),
                    search,
                )
            };
            let n_codes;
            (n_codes, search) = part.context.compute.run_sized(n_bytes, scan).await?;
            part.context.count_work(SearchWork {
                codes: n_codes,
                ..SearchWork::default()
            });
        }
        damaged.dedup();
        let intact = search
            .finish()
            .into_iter()
            .filter(|(position, _)| !damaged.contains(position));
        let candidates = intact.map(|(position, row)| CandidateRow {
            segment: parts[position].segment_number,
            row,
        });
        let candidates = candidates.collect();
        let mut tops = rerank(parts, candidates, nearest).await?;
        for position in damaged {
            tops.push(compare_part(&parts[position], nearest).await?);
        }
        Ok(tops)
    }
}
