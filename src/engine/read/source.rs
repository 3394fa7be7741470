//! The input of a query: the tail, the segments and their visible rows, all from one state.

use std::ops::Range;
use std::sync::Arc;

use futures::future;
use parking_lot::Mutex;

use super::policy::TailRows;
use super::text::Texts;
use super::unread::UnreadableIndexes;
use super::warmup::WarmupQueue;
use crate::error::Result;
use crate::filter::{BoundFilter, RowMask};
use crate::lsm::TailView;
use crate::namespace::{NodeState, RecallFloor, View, Visibility};
use crate::query::BoundQuery;
use crate::query::plan::Plan;
use crate::runtime::ComputePool;
use crate::segment::SegmentReader;
use crate::store::cache::{BlockCache, Purpose, ScanShare};
use crate::telemetry::Span;
use crate::types::system::Cutoffs;
use crate::types::{AttrId, NamespaceSchema};
use crate::vector::ivf::{MISSED, SearchWork};

/// A state to read from. Clones share the data.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) schema: Arc<NamespaceSchema>,
    pub(crate) tail: TailView,
    /// The predicates that hide rows of the tail.
    pub(crate) cutoffs: Cutoffs,
    /// The visible rows of the tail, if a row security policy has a filter.
    pub(super) tail_rows: Option<Arc<TailRows>>,
    /// Whether a row security policy applies, so that the response must not describe segments.
    pub(super) is_restricted: bool,
    pub(crate) segments: Arc<[SegmentReader]>,
    /// The visible rows of each segment.
    pub(crate) live: Arc<[Arc<RowMask>]>,
    pub(crate) compute: Arc<ComputePool>,
    pub(crate) cache: Arc<BlockCache>,
    /// The requested plan, used if applicable.
    pub(crate) plan: Option<Plan>,
    /// The share of the nearest rows that searches by codes may miss.
    pub(super) missed: f64,
    pub(super) floor: Arc<RecallFloor>,
    /// Indexes that this read found unreadable.
    pub(crate) unread: Arc<UnreadableIndexes>,
    /// Warm-up jobs for frequently searched vectors.
    pub(super) warmup: Arc<WarmupQueue>,
    /// Posting lists and scorers of text clauses, once loaded.
    pub(super) texts: Option<Arc<Texts>>,
    /// Bytes that its scans may bring into the cache.
    pub(super) scan_bytes: u64,
    /// The work of vector searches; set if result rows carry explanations.
    pub(super) work: Option<Arc<Mutex<SearchWork>>>,
}

/// The address of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum RowAddress {
    Tail { chunk: usize, row: usize },
    Segment { segment: usize, row: u32 },
}

/// Identifies a part of a source: a tail chunk or a segment.
#[derive(Debug, Clone, Copy)]
pub(super) enum PartId {
    Tail(usize),
    Segment(usize),
}

impl RowAddress {
    /// The row's part, and its number within that part.
    pub(super) fn part(self) -> (PartId, u32) {
        match self {
            // A chunk's row count fits in a u32.
            Self::Tail { chunk, row } => (PartId::Tail(chunk), row as u32),
            Self::Segment { segment, row } => (PartId::Segment(segment), row),
        }
    }
}

impl PartId {
    /// The address of a row of this part.
    pub(super) fn place(self, row: u32) -> RowAddress {
        match self {
            Self::Tail(chunk) => RowAddress::Tail {
                chunk,
                row: row as usize,
            },
            Self::Segment(segment) => RowAddress::Segment { segment, row },
        }
    }
}

impl Source {
    pub(crate) fn new(view: &View, visibility: Visibility, shared: &NodeState) -> Self {
        Self {
            schema: Arc::clone(&view.schema),
            tail: TailView {
                live_rows: view.tail.live_rows - visibility.hidden_in_tail,
                ..view.tail.clone()
            },
            cutoffs: visibility.period.cutoffs,
            tail_rows: None,
            is_restricted: false,
            segments: Arc::clone(&view.segments),
            live: visibility.segments,
            compute: Arc::clone(&shared.compute),
            cache: Arc::clone(&shared.cache),
            plan: None,
            missed: MISSED,
            floor: Arc::clone(&shared.recall_floor),
            unread: Arc::default(),
            warmup: Arc::default(),
            texts: None,
            scan_bytes: shared.cache.scan_bytes(),
            work: None,
        }
    }

    /// Sets the plan to use if applicable.
    pub(super) fn with_plan(mut self, plan: Option<Plan>) -> Self {
        self.plan = plan;
        self
    }

    /// Sets the average recall that vector searches aim for.
    pub(super) fn with_target_recall(mut self, target: Option<f64>) -> Self {
        self.missed = target.map_or(MISSED, |target| 1.0 - target);
        self
    }

    /// Sets whether result rows carry explanations, and restarts the count of work.
    pub(super) fn with_explanations(mut self, explains: bool) -> Self {
        self.work = explains.then(Arc::default);
        self
    }

    /// Returns a copy with the query's text clauses loaded. Errors: from the readers. Cancel safe.
    pub(super) async fn with_texts(&self, query: &BoundQuery) -> Result<Self> {
        let texts = match query.texts.is_empty() {
            true => None,
            false => Some(Arc::new(Box::pin(Texts::open(self, &query.texts)).await?)),
        };
        Ok(Self {
            texts,
            ..self.clone()
        })
    }

    /// Returns a copy that reads at low priority and bypasses the cache: no query needs the blocks of a sampled exact search.
    pub(super) fn in_background(&self) -> Self {
        let segments = self.segments.iter().map(SegmentReader::in_background);
        Self {
            segments: segments.collect(),
            scan_bytes: 0,
            work: None,
            ..self.clone()
        }
    }

    /// The segments with their numbers and visible rows. Each gets the scan's full cache budget.
    pub(super) fn parts(&self) -> Vec<Part> {
        let parts = self.segments.iter().zip(self.live.iter()).enumerate();
        parts
            .map(|(number, (reader, live))| Part {
                number,
                reader: reader.clone(),
                live: Arc::clone(live),
                scan: Purpose::Scan(ScanShare::new(self.scan_bytes)),
                plan: self.plan,
                missed: self.missed,
                floor: Arc::clone(&self.floor),
                unread: Arc::clone(&self.unread),
                warmup: Arc::clone(&self.warmup),
                texts: self.texts.clone(),
                work: self.work.clone(),
                compute: Arc::clone(&self.compute),
            })
            .collect()
    }

    /// Counts the work of a vector search in the tail, for explanations.
    pub(super) fn count_work(&self, work: SearchWork) {
        count(self.work.as_ref(), work);
    }

    /// Rows that are visible, in the tail and in segments.
    pub(super) fn live_rows(&self) -> u64 {
        let segments = self.live.iter().map(|live| live.count() as u64);
        self.tail.live_rows + segments.sum::<u64>()
    }

    /// Logical bytes of the visible rows, prorated for segments with deletions.
    pub(super) fn live_bytes(&self) -> u64 {
        let segments = self.segments.iter().zip(self.live.iter());
        let bytes = segments.map(|(reader, live)| {
            let segment = reader.segment();
            let bytes = u128::from(segment.logical_bytes) * live.count() as u128;
            // Cannot overflow, as live rows never exceed total rows.
            u64::try_from(bytes / u128::from(segment.rows.max(1))).unwrap_or(u64::MAX)
        });
        self.tail.live_bytes.saturating_add(bytes.sum())
    }
}

/// A segment of a source.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub(super) number: usize,
    pub(super) reader: SegmentReader,
    /// The rows to scan: initially the live rows, later narrowed by the filter.
    pub(super) live: Arc<RowMask>,
    pub(super) scan: Purpose,
    /// The requested plan, used if applicable.
    pub(super) plan: Option<Plan>,
    /// The share of the nearest rows that a search by codes may miss.
    missed: f64,
    floor: Arc<RecallFloor>,
    pub(super) unread: Arc<UnreadableIndexes>,
    pub(super) warmup: Arc<WarmupQueue>,
    pub(super) texts: Option<Arc<Texts>>,
    work: Option<Arc<Mutex<SearchWork>>>,
    pub(super) compute: Arc<ComputePool>,
}

fn count(total: Option<&Arc<Mutex<SearchWork>>>, work: SearchWork) {
    if let Some(total) = total {
        total.lock().add(work);
    }
}

impl Part {
    /// Counts the work of a vector search, for explanations.
    pub(super) fn count_work(&self, work: SearchWork) {
        count(self.work.as_ref(), work);
    }

    /// Starts the span of a search in this segment.
    pub(super) fn span(&self) -> Span {
        let span = Span::child("search.segment");
        span.text("elacsym.key", &self.reader.segment().parquet.path);
        span
    }

    /// The target miss rate for an approximate search on `attr`.
    pub(super) fn missed(&self, attr: AttrId) -> f64 {
        let index = self.reader.segment().index.hash;
        self.floor.aim((index, attr), self.missed)
    }

    /// Unwraps a read of the index file; `None` if the file is unreadable and the caller should scan the documents instead.
    /// Errors: the read's, if the documents are no substitute or are too many.
    pub(super) fn or_documents<T>(&self, read: Result<T>) -> Result<Option<T>> {
        self.unread.or_documents(self.reader.segment(), read)
    }

    /// Narrows the rows by index while prefetching `ahead`, and returns the residual filter: the whole filter if the indexes are
    /// unreadable. Errors: from the reader. Cancel safe.
    pub(super) async fn narrow(
        &mut self,
        filter: &BoundFilter,
        ahead: &[Range<u64>],
    ) -> Result<Option<BoundFilter>> {
        let (reader, scan) = (&self.reader, &self.scan);
        let fetch = async {
            match ahead {
                [] => Ok(()),
                ahead => Box::pin(reader.fetch_ahead(ahead, scan)).await,
            }
        };
        let read = future::try_join(reader.select(filter, scan), fetch).await;
        let Some((selected, ())) = self.or_documents(read)? else {
            return Ok(Some(filter.clone()));
        };
        self.live = selected.among(&self.live);
        Ok(selected.rest.clone())
    }
}

/// Divides a scan's cache budget among its segments in proportion to their sizes.
pub(super) fn divide<'a>(scan_bytes: u64, parts: impl Iterator<Item = &'a mut Part>) {
    let parts: Vec<&mut Part> = parts.collect();
    let bytes_of = |part: &Part| part.reader.segment().parquet.bytes;
    let all = parts.iter().map(|part| bytes_of(part));
    let all = all.fold(0, u64::saturating_add);
    for part in parts {
        let share = ScanShare::for_file(scan_bytes, bytes_of(part), all);
        part.scan = Purpose::Scan(share);
    }
}
