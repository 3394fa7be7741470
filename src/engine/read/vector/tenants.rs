//! The search for some tenants' rows, in the codes that segments keep in the order of the tenants.

use std::sync::Arc;

use futures::future::join_all;
use futures::stream::{self, StreamExt};

use super::code_lists::{self, CodeBatch};
use super::inputs::NearestQuery;
use super::plan::TenantCoverage;
use crate::boxed;
use crate::error::Result;
use crate::filter::Verdict;
use crate::format::segment::{TenantCodes, TenantPiece};
use crate::index::tenants::Tenants;
use crate::namespace::SEGMENT_CONCURRENCY;
use crate::query::bind::BoundQuery;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{Part, Source};
use crate::segment::SegmentReader;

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

    /// Finds the nearest matching rows in segments that it covers, which are ascending. Errors: as [`code_lists::search`]. Cancel safe.
    pub(super) async fn search(
        &self,
        parts: &[Part],
        nearest: NearestQuery<'_>,
    ) -> Result<Vec<SegmentTop>> {
        let mut batches = Vec::new();
        for (position, part) in parts.iter().enumerate() {
            if let Some(segment) = self.segment(part) {
                let own_batches = CodeBatch::of_tenants(&segment.codes, &segment.pieces);
                batches.extend(own_batches.into_iter().map(|batch| (position, batch)));
            }
        }
        code_lists::search(parts, batches, nearest).await
    }
}
