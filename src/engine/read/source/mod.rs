//! The input of a query: the tail, the segments and their visible rows, all from one state.
//!
//! Owns: the data that the steps of a read share. Must not know: how any of it is loaded or searched. Read `Source` first, then
//! `context.rs` and `part.rs`.

mod address;
mod context;
mod part;
mod spread;
mod tail_rows;
mod texts;

use std::sync::Arc;

use crate::ThreadSafe;
use crate::filter::RowMask;
use crate::index::Corpus;
use crate::index::tenants::Tenants;
use crate::lsm::TailView;
use crate::namespace::{NodeState, View, Visibility};
use crate::query::plan::Plan;
use crate::query::reply::Row;
use crate::query::search::synonyms::Thesaurus;
use crate::segment::{SegmentReader, VectorIndexReader};
use crate::store::cache::{Purpose, ScanShare};
use crate::types::NamespaceSchema;
use crate::types::system::Cutoffs;

pub(super) use self::address::{CandidateRow, PartId, RowAddress};
pub(super) use self::context::ReadContext;
pub(super) use self::part::{DeferredRanges, Part, divide_cache_budget, find_part};
pub(super) use self::spread::{Spread, remote_or_local};
pub(super) use self::tail_rows::TailRows;
pub(super) use self::texts::{Clause, ScoreColumns, Texts};

/// A state to read from. Clones share the data.
#[derive(Debug, Clone, ThreadSafe)]
pub(crate) struct Source {
    pub(crate) schema: Arc<NamespaceSchema>,
    pub(crate) tail: TailView,
    /// The predicates that hide rows of the tail.
    pub(crate) cutoffs: Cutoffs,
    /// The visible rows of the tail, if a row security policy has a filter.
    pub(super) tail_rows: Option<Arc<TailRows>>,
    /// Whether a row security policy applies, so that the response must not describe segments.
    pub(super) is_restricted: bool,
    /// The tenants that such a policy confines the rows to.
    pub(super) tenants: Option<Tenants>,
    pub(crate) segments: Arc<[SegmentReader]>,
    pub(crate) vector_indexes: Arc<[VectorIndexReader]>,
    /// The visible rows of each segment.
    pub(crate) live_masks: Arc<[Arc<RowMask>]>,
    /// Posting lists and scorers of text clauses, once loaded.
    pub(super) texts: Option<Arc<Texts>>,
    /// The synonyms of the namespace, if the request has a search box.
    pub(super) thesaurus: Option<Arc<Thesaurus>>,
    /// The servers that share the work; `None` if this one does it all.
    pub(super) spread: Option<Arc<Spread>>,
    /// The name that its rows carry, in a query over several namespaces.
    pub(super) name: Option<Arc<str>>,
    /// The other namespaces of such a query. Only the steps that say so read them.
    pub(super) others: Arc<[Source]>,
    /// The term statistics of the next search, if they count more rows than this server has in this namespace.
    pub(super) statistics: Option<Arc<[Corpus]>>,
    /// The numbers of the segments to read, ascending; `None` for all.
    pub(super) share: Option<Arc<[usize]>>,
    pub(super) context: Arc<ReadContext>,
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
            tenants: None,
            segments: Arc::clone(&view.segments),
            vector_indexes: Arc::clone(&view.vector_indexes),
            live_masks: visibility.segments,
            texts: None,
            thesaurus: None,
            spread: None,
            name: None,
            others: Arc::default(),
            statistics: None,
            share: None,
            context: Arc::new(ReadContext::new(shared)),
        }
    }

    /// Sets the plan to use if applicable.
    pub(super) fn with_plan(mut self, plan: Option<Plan>) -> Self {
        Arc::make_mut(&mut self.context).plan = plan;
        self
    }

    /// Sets the share of the nearest rows that searches by codes may miss.
    pub(super) fn with_miss_rate(mut self, miss_rate: f64) -> Self {
        Arc::make_mut(&mut self.context).miss_rate = miss_rate;
        self
    }

    /// Sets whether result rows carry explanations, and restarts the count of work.
    pub(super) fn with_explanations(mut self, should_explain: bool) -> Self {
        Arc::make_mut(&mut self.context).work = should_explain.then(Arc::default);
        if !self.others.is_empty() {
            let others = self.others.iter().cloned();
            self.others = others
                .map(|other| other.with_explanations(should_explain))
                .collect();
        }
        self
    }

    pub(super) fn without_explanations(&self) -> Self {
        self.clone().with_explanations(false)
    }

    /// The sources of all namespaces of the query, this one first.
    pub(super) fn members(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.others.iter())
    }

    /// The position of a row's namespace among the members.
    pub(super) fn member_of(&self, row: &Row) -> usize {
        let position = (self.members()).position(|member| member.name.as_ref() == row.namespace());
        position.unwrap_or(0)
    }

    /// Returns a copy without the other namespaces.
    pub(super) fn alone(&self) -> Self {
        Self {
            others: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns a copy that reads at low priority and bypasses the cache: no query needs the blocks of a sampled exact search.
    pub(super) fn in_background(&self) -> Self {
        let segments = self.segments.iter().map(SegmentReader::in_background);
        Self {
            segments: segments.collect(),
            spread: None,
            context: Arc::new(ReadContext {
                scan_bytes: 0,
                work: None,
                ..ReadContext::clone(&self.context)
            }),
            ..self.clone()
        }
    }

    /// Returns a copy with the tail and only these segments, which keep their numbers.
    pub(super) fn with_share(&self, numbers: &[usize]) -> Self {
        let has_member = |reader: &&VectorIndexReader| {
            reader
                .members()
                .iter()
                .any(|member| numbers.binary_search(&member.position).is_ok())
        };
        Self {
            vector_indexes: self
                .vector_indexes
                .iter()
                .filter(has_member)
                .cloned()
                .collect(),
            share: Some(numbers.into()),
            ..self.clone()
        }
    }

    /// The segments with their numbers and visible rows. Each gets the scan's full cache budget.
    pub(super) fn parts(&self) -> Vec<Part> {
        let parts = self.segments.iter().zip(self.live_masks.iter()).enumerate();
        parts
            .filter(|(number, _)| {
                self.share
                    .as_ref()
                    .is_none_or(|share| share.binary_search(number).is_ok())
            })
            .map(|(segment_number, (reader, live_mask))| Part {
                segment_number,
                reader: reader.clone(),
                live_mask: Arc::clone(live_mask),
                deferred_ranges: None,
                scan: Purpose::Scan(
                    ScanShare::new(self.context.scan_bytes).within(&self.context.in_flight),
                ),
                texts: self.texts.clone(),
                context: Arc::clone(&self.context),
            })
            .collect()
    }

    /// Rows that are visible, in the tail and in segments.
    pub(super) fn live_rows(&self) -> u64 {
        let segments = self
            .live_masks
            .iter()
            .map(|live_mask| live_mask.count() as u64);
        self.tail.live_rows + segments.sum::<u64>()
    }

    /// Logical bytes of the visible rows, prorated for segments with deletions.
    pub(super) fn live_bytes(&self) -> u64 {
        let segments = self.segments.iter().zip(self.live_masks.iter());
        let bytes = segments.map(|(reader, live_mask)| {
            let segment = reader.segment();
            let bytes = u128::from(segment.logical_bytes) * live_mask.count() as u128;
            // Cannot overflow, as live rows never exceed total rows.
            u64::try_from(bytes / u128::from(segment.rows.max(1))).unwrap_or(u64::MAX)
        });
        self.tail.live_bytes.saturating_add(bytes.sum())
    }
}
