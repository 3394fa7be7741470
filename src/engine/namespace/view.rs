//! Immutable snapshots of a namespace, for readers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::OnceCell;

use super::jobs::CompactionScope;
use super::log::Log;
use super::options::{Compaction, EngineOptions};
use super::visibility::Visibility;
use crate::ThreadSafe;
use crate::filter::RowMask;
use crate::lsm::{self, Segment, State, TailView, vector_policy};
use crate::segment::{IndexStorage, SegmentReader, VectorIndexReader};
use crate::types::lock::Mutex;
use crate::types::{NamespaceSchema, WalSeq};
use crate::wal::Proof;

/// A reader's snapshot of one state and its tail. Immutable once published, except for proof renewal.
#[derive(Debug, ThreadSafe)]
pub(crate) struct View {
    pub(crate) seq: WalSeq,
    pub(crate) schema: Arc<NamespaceSchema>,
    pub(crate) state: Arc<State>,
    pub(crate) tail: TailView,
    /// A reader for each live segment, in the order of the state.
    pub(crate) segments: Arc<[SegmentReader]>,
    /// A reader for each vector index of those segments.
    pub(crate) vector_indexes: Arc<[VectorIndexReader]>,
    /// The most recent result of hiding rows.
    pub(super) visibility: tokio::sync::Mutex<Option<Visibility>>,
    /// The live rows of each segment, computed lazily.
    pub(crate) live_rows: OnceCell<Arc<[Arc<RowMask>]>>,
    /// Whether a segment lacks an index that the schema requires, computed lazily.
    lacks_index: OnceLock<bool>,
    /// Whether a vector index is due to be built or dropped, computed lazily.
    needs_vector_index: OnceLock<bool>,
    /// Number of reads that triggers a merge, computed lazily. 0 means immediately.
    compact_after_reads: OnceLock<u64>,
    /// Number of queries that read this view's segments.
    reads: AtomicU64,
    /// Whether those queries have asked for a flush.
    has_asked_for_flush: AtomicBool,
    /// The probe that checks whether this view is current.
    pub(crate) probe: lsm::Probe,
    /// The proof of this exact state. A newer state's proof would make a stale view look current.
    proof: Mutex<Proof>,
}

impl View {
    /// Builds the view of a log, reusing the segment readers of `previous_view` and their caches.
    pub(crate) fn from_log(
        log: &Log,
        previous_view: Option<&Self>,
        storage: &IndexStorage,
    ) -> Self {
        let state = &log.state;
        let old_readers: &[SegmentReader] = previous_view.map_or(&[], |view| &view.segments);
        // Both lists are sorted by id.
        let reader = |segment: &Arc<Segment>| match old_readers
            .binary_search_by_key(&segment.id, |reader| reader.segment().id)
        {
            // Compare index files: the index may have been rebuilt.
            Ok(index) if old_readers[index].segment().index == segment.index => {
                old_readers[index].clone()
            }
            _ => storage.segment_reader(segment),
        };
        let old_indexes: &[VectorIndexReader] =
            previous_view.map_or(&[], |view| &view.vector_indexes);
        Self {
            segments: state.segments.iter().map(reader).collect(),
            vector_indexes: storage.readers(state, old_indexes).into(),
            needs_vector_index: OnceLock::new(),
            live_rows: OnceCell::new(),
            visibility: tokio::sync::Mutex::default(),
            lacks_index: OnceLock::new(),
            compact_after_reads: OnceLock::new(),
            reads: AtomicU64::new(0),
            has_asked_for_flush: AtomicBool::new(false),
            seq: state.seq,
            schema: Arc::clone(&state.schema),
            state: Arc::clone(state),
            tail: log.tail.view(state.seq),
            probe: lsm::Probe::of(state),
            proof: Mutex::new(log.proof),
        }
    }

    /// The same rows, for a query that binds to another schema. The state keeps its own, which decides the indexes.
    pub(crate) fn with_schema(&self, schema: Arc<NamespaceSchema>) -> Self {
        Self {
            segments: Arc::clone(&self.segments),
            vector_indexes: Arc::clone(&self.vector_indexes),
            needs_vector_index: OnceLock::new(),
            live_rows: self.live_rows.clone(),
            visibility: tokio::sync::Mutex::default(),
            lacks_index: OnceLock::new(),
            compact_after_reads: OnceLock::new(),
            reads: AtomicU64::new(0),
            has_asked_for_flush: AtomicBool::new(false),
            seq: self.seq,
            schema,
            state: Arc::clone(&self.state),
            tail: self.tail.clone(),
            probe: self.probe,
            proof: Mutex::new(self.proof()),
        }
    }

    /// Frees the codes of segments that had no vector index, and have been indexed or merged away in a later state.
    pub(super) fn evict_codes_superseded_in(&self, later_state: &State) {
        let is_unindexed = |segment: &Arc<Segment>| segment.vector_indexes.is_empty();
        for (reader, segment) in self.segments.iter().zip(&self.state.segments) {
            if is_unindexed(segment) && !later_state.segment(segment.id).is_some_and(is_unindexed) {
                reader.evict_codes();
            }
        }
    }

    /// The first entry that changed a document and is not flushed yet.
    pub(crate) fn first_unflushed_seq(&self) -> Option<WalSeq> {
        self.unflushed_seqs().first().copied()
    }

    /// The entries that changed documents and are not flushed yet, ascending.
    pub(crate) fn unflushed_seqs(&self) -> Vec<WalSeq> {
        let touched_ids = self.tail.touched.between(self.state.flushed_seq, self.seq);
        touched_ids.iter().map(|(seq, _)| *seq).collect()
    }

    /// Whether a segment lacks an index that the schema requires.
    pub(crate) fn lacks_index(&self) -> bool {
        *self
            .lacks_index
            .get_or_init(|| lsm::indexing::is_lacking(&self.state))
    }

    /// Whether a node with these options should build or drop a vector index by itself, ignoring active claims.
    pub(crate) fn needs_vector_index(&self, options: &EngineOptions) -> bool {
        *self.needs_vector_index.get_or_init(|| {
            let sizes = options.vector_index_sizes();
            options.compaction.enabled
                && (vector_policy::pick_obsolete(&self.state, options.vector_index.min_rows)
                    .is_some()
                    || vector_policy::pick_build(&self.state, sizes, |_| true).is_some())
        })
    }

    /// Counts a query that reads this view's segments.
    pub(crate) fn note_read(&self) {
        self.reads.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn has_reads(&self) -> bool {
        self.reads.load(Ordering::Relaxed) > 0
    }

    /// Counts as many reads as make a merge of small segments due, on another server's word.
    pub(crate) fn note_many_reads(&self) {
        self.reads.store(u64::MAX / 2, Ordering::Relaxed);
    }

    /// Returns `true` once, when so many queries have scanned a large tail that a flush pays.
    pub(crate) fn take_flush_request(&self, flush_bytes: u64) -> bool {
        lsm::pick::break_even_tail_reads(self.tail.memory_bytes, flush_bytes)
            .is_some_and(|n_reads| self.reads.load(Ordering::Relaxed) >= n_reads)
            && !self.has_asked_for_flush.swap(true, Ordering::Relaxed)
    }

    /// Returns the merge due under the node's policy and the namespace's settings.
    pub(crate) fn due_compaction(&self, compaction: &Compaction) -> Option<CompactionScope> {
        let reads_threshold = *self.compact_after_reads.get_or_init(|| {
            let Compaction {
                enabled, policy, ..
            } = compaction.of(&self.state.settings().merging);
            if !enabled {
                return u64::MAX;
            }
            if lsm::pick::is_due(&self.state, &policy) {
                0
            } else {
                lsm::pick::break_even_reads(&self.state, &policy).unwrap_or(u64::MAX)
            }
        });
        match reads_threshold {
            0 => Some(CompactionScope::Due),
            _ => (self.reads.load(Ordering::Relaxed) >= reads_threshold)
                .then_some(CompactionScope::Small),
        }
    }

    pub(crate) fn proof(&self) -> Proof {
        *self.proof.lock()
    }

    /// Renews the proof after a probe of this view.
    pub(crate) fn renew(&self, proof: Proof) {
        let mut current_proof = self.proof.lock();
        *current_proof = current_proof.newer(proof);
    }
}
