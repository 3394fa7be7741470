//! The tail (memtable): committed rows not yet flushed to a segment, held in memory and searched by every query.
//!
//! Rows are stored in immutable chunks. A commit adds a small chunk; neighbours are merged while the left one is small
//! and no larger than the right one, so a row is copied O(log n) times and chunks stay few. Each row carries the sequence
//! that inserted it (`insert_seqs`) and, once superseded, the one that deleted it (`delete_seqs`): a view at sequence s sees the rows
//! with born <= s < dead. A view's chunks change only through later deletes, which it does not see, so readers take no
//! lock.
//!
//! An id written or deleted in the tail shadows any row it has in a segment, so the tail records these ids in log order.
//!
//! Memory accounting covers the rows and all per-row overhead: both sequences, the id index and the list of touched ids
//! (`weight.rs`).

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arrow_array::{Array, ArrayRef, RecordBatch};

use super::id_index::{IdIndex, IdLocation};
use super::weight;
use crate::error::{Error, Result};
use crate::rows;
use crate::types::lock::{Mutex, RwLock};
use crate::types::{Analysis, AttrId, DocId, IdRef, NamespaceSchema, WalSeq, limits};

/// Chunks with at least this many rows are not merged: scans gain nothing from larger ones, large commits avoid a copy, and
/// their text indexes and vector codes last until the flush.
const UNMERGED_CHUNK_ROWS_MIN: usize = limits::CHUNK_ROWS_MAX / 8;

/// The same with full-text search, since a query looks up each of its terms in every chunk.
pub const UNMERGED_TEXT_CHUNK_ROWS_MIN: usize = limits::CHUNK_ROWS_MAX / 2;

/// The `delete_seqs` value of a live row.
const NOT_DELETED: u64 = u64::MAX;

/// A run of tail rows, in commit order.
#[derive(Debug)]
pub struct Chunk {
    first_ordinal: u64,
    rows: RecordBatch,
    insert_seqs: InsertSeqs,
    /// The insert sequence of the last row, and so the newest. Every read asks for it.
    last_insert_seq: u64,
    /// The delete sequence of each row; allocated on the first delete.
    delete_seqs: OnceLock<Box<[AtomicU64]>>,
    derived: Arc<DerivedData>,
}

/// The insert sequences of a chunk's rows.
#[derive(Debug)]
enum InsertSeqs {
    /// All rows come from the same entry.
    Uniform(u64),
    PerRow(Box<[u64]>),
}

/// Text indexes and vector codes of a chunk, built lazily by readers.
#[derive(Default)]
struct DerivedData {
    indexes: Mutex<BTreeMap<(AttrId, Analysis), Arc<dyn Any + Send + Sync>>>,
    codes: Mutex<BTreeMap<AttrId, CodeSlot>>,
    /// Total size of the indexes and codes.
    bytes: AtomicU64,
}

/// The codes of one vector attribute, and the searches that had to do without them.
#[derive(Default)]
struct CodeSlot {
    n_searches: u64,
    codes: Option<Arc<dyn Any + Send + Sync>>,
}

impl fmt::Debug for DerivedData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DerivedData").finish_non_exhaustive()
    }
}

impl Chunk {
    fn new(first_ordinal: u64, rows: RecordBatch, insert_seq: WalSeq) -> Self {
        Self {
            first_ordinal,
            rows,
            insert_seqs: InsertSeqs::Uniform(insert_seq.0),
            last_insert_seq: insert_seq.0,
            delete_seqs: OnceLock::new(),
            derived: Arc::default(),
        }
    }

    /// The documents, in the layout of the schema when they were written.
    pub fn rows(&self) -> &RecordBatch {
        &self.rows
    }

    /// Number of rows, including deleted ones.
    pub fn len(&self) -> usize {
        self.rows.num_rows()
    }

    /// Whether the chunk has no rows; never true in a tail.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the text index for an attribute and analysis; the first caller builds it while others block. The index is
    /// dropped with the chunk, and the size that `make` reports counts as tail memory. Errors: those of `make`.
    pub fn derived<T: Any + Send + Sync>(
        &self,
        key: (AttrId, Analysis),
        make: impl FnOnce() -> Result<(T, u64)>,
    ) -> Result<Arc<T>> {
        let mut indexes = self.derived.indexes.lock();
        let cached_index = indexes.get(&key).map(Arc::clone);
        if let Some(cached_index) =
            cached_index.and_then(|cached_index| cached_index.downcast::<T>().ok())
        {
            return Ok(cached_index);
        }
        let (new_index, bytes) = make()?;
        let new_index = Arc::new(new_index);
        self.derived.bytes.fetch_add(bytes, Ordering::Relaxed);
        indexes.insert(key, Arc::clone(&new_index) as Arc<dyn Any + Send + Sync>);
        Ok(new_index)
    }

    /// The codes of a vector attribute, if a reader has made them.
    pub fn codes<T: Any + Send + Sync>(&self, attr: AttrId) -> Option<Arc<T>> {
        let codes = self.derived.codes.lock().get(&attr)?.codes.clone()?;
        codes.downcast().ok()
    }

    /// Counts a search of a vector attribute without codes, and returns its number, from 1. No two callers get the same number, so
    /// it can elect the one that makes the codes while the others go on.
    pub fn count_search(&self, attr: AttrId) -> u64 {
        let mut slots = self.derived.codes.lock();
        let slot = slots.entry(attr).or_default();
        slot.n_searches += 1;
        slot.n_searches
    }

    /// Keeps the first codes made for a vector attribute. They are dropped with the chunk, and their `bytes` count as tail memory.
    pub fn keep_codes<T: Any + Send + Sync>(&self, attr: AttrId, codes: T, bytes: u64) {
        let mut slots = self.derived.codes.lock();
        let slot = slots.entry(attr).or_default();
        if slot.codes.is_none() {
            slot.codes = Some(Arc::new(codes));
            self.derived.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn memory_bytes(&self) -> u64 {
        let insert_seq_bytes = match &self.insert_seqs {
            InsertSeqs::Uniform(_) => 0,
            InsertSeqs::PerRow(seqs) => size_of_val::<[u64]>(seqs),
        };
        let delete_seq_bytes = self.delete_seqs.get().map_or(0, |_| self.dead_bytes());
        (rows::memory_bytes(&self.rows) + insert_seq_bytes + delete_seq_bytes + size_of::<Self>())
            as u64
    }

    /// Size of the `delete_seqs` array.
    fn dead_bytes(&self) -> usize {
        self.len() * size_of::<AtomicU64>()
    }

    /// The position of the entry that wrote a row.
    #[inline]
    pub fn born_at(&self, row: usize) -> u64 {
        match &self.insert_seqs {
            InsertSeqs::Uniform(seq) => *seq,
            InsertSeqs::PerRow(seqs) => seqs[row],
        }
    }

    #[inline]
    fn dead_at(&self, row: usize) -> u64 {
        let delete_seqs = self.delete_seqs.get();
        delete_seqs.map_or(NOT_DELETED, |delete_seqs| {
            delete_seqs[row].load(Ordering::Acquire)
        })
    }

    /// Whether a view at `seq` sees the row.
    #[inline]
    pub fn is_visible(&self, row: usize, seq: WalSeq) -> bool {
        row < self.len() && self.born_at(row) <= seq.0 && self.dead_at(row) > seq.0
    }

    /// Whether a view at `seq` is guaranteed to see all rows.
    pub fn is_all_visible(&self, seq: WalSeq) -> bool {
        self.delete_seqs.get().is_none() && self.last_insert_seq <= seq.0
    }

    /// The rows that a view at `seq` sees.
    fn visible_rows(&self, seq: WalSeq) -> Vec<u32> {
        let rows = (0..self.len()).filter(|row| self.is_visible(*row, seq));
        rows.map(|row| row as u32).collect()
    }

    /// The live rows inserted after `seq`, as a chunk starting at `first_ordinal`; `None` if there are none.
    fn inserted_after(&self, seq: WalSeq, first_ordinal: u64) -> Result<Option<Self>> {
        let is_live_and_later = |row: &u32| {
            let row = *row as usize;
            self.born_at(row) > seq.0 && self.dead_at(row) == NOT_DELETED
        };
        let rows: Vec<u32> = (0..self.len() as u32).filter(is_live_and_later).collect();
        let Some(last_row) = rows.last() else {
            return Ok(None);
        };
        // Copy, because a slice would keep the whole batch alive.
        let keeps_all_rows = rows.len() == self.len();
        let batch = if keeps_all_rows {
            self.rows.clone()
        } else {
            rows::take_rows(&self.rows, &rows)?
        };
        Ok(Some(Self {
            first_ordinal,
            rows: batch,
            insert_seqs: InsertSeqs::PerRow(
                rows.iter().map(|row| self.born_at(*row as usize)).collect(),
            ),
            last_insert_seq: self.born_at(*last_row as usize),
            delete_seqs: OnceLock::new(),
            derived: if keeps_all_rows {
                Arc::clone(&self.derived)
            } else {
                Arc::default()
            },
        }))
    }

    fn merge(left: &Self, right: &Self, schema: &NamespaceSchema) -> Result<Self> {
        let rows = rows::concat(&[left.rows.clone(), right.rows.clone()], schema)?;
        let both_chunks = || [left, right].into_iter();
        let all_rows =
            || both_chunks().flat_map(|chunk| (0..chunk.len()).map(move |row| (chunk, row)));
        let has_dead = both_chunks().any(|chunk| chunk.delete_seqs.get().is_some());
        let delete_seq = |(chunk, row): (&Self, usize)| AtomicU64::new(chunk.dead_at(row));
        Ok(Self {
            first_ordinal: left.first_ordinal,
            rows,
            insert_seqs: InsertSeqs::PerRow(
                all_rows().map(|(chunk, row)| chunk.born_at(row)).collect(),
            ),
            last_insert_seq: right.last_insert_seq,
            delete_seqs: if has_dead {
                OnceLock::from(all_rows().map(delete_seq).collect::<Box<[_]>>())
            } else {
                OnceLock::new()
            },
            derived: Arc::default(),
        })
    }
}

/// Ids written or deleted in the tail, in log order. Appended to while views share it.
#[derive(Debug, Default)]
pub struct TouchedIds(RwLock<Vec<(WalSeq, ArrayRef)>>);

impl TouchedIds {
    /// Returns the sequence and id column of the entries with `after < seq <= up_to`.
    pub fn between(&self, after: WalSeq, up_to: WalSeq) -> Vec<(WalSeq, ArrayRef)> {
        let entries = self.0.read();
        let start = entries.partition_point(|(seq, _)| *seq <= after);
        let end = entries.partition_point(|(seq, _)| *seq <= up_to);
        entries.get(start..end).unwrap_or_default().to_vec()
    }

    fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    /// Records ids and returns their memory usage.
    fn push(&self, seq: WalSeq, ids: &ArrayRef) -> Result<u64> {
        let ids = rows::detached(ids)?;
        let bytes = weight::ids(&ids);
        self.0.write().push((seq, ids));
        Ok(bytes)
    }
}

/// The result of looking up an id in the tail.
#[derive(Debug, Clone)]
pub enum TailLookup {
    /// The current document, as a one-row batch.
    Document(RecordBatch),
    /// A tombstone.
    Deleted,
    /// Not in the tail; a segment may have the id.
    Unknown,
}

/// A reader's view of the tail: chunks and totals at one sequence.
#[derive(Debug, Clone, Default)]
pub struct TailView {
    /// The view's sequence.
    pub seq: WalSeq,
    /// All chunks, in commit order.
    pub chunks: Arc<[Arc<Chunk>]>,
    /// Live rows.
    pub live_rows: u64,
    /// Logical bytes of the live rows.
    pub live_bytes: u64,
    /// Memory usage in bytes.
    pub memory_bytes: u64,
    /// Ids touched after the last flush.
    pub touched: Arc<TouchedIds>,
}

impl TailView {
    /// Whether entries after the last flush touched any document.
    pub fn is_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    /// The visible rows in commit order, each with the sequence that wrote it ([`AttrId::SEQ`]).
    /// Errors: `Internal` if they cannot be copied.
    pub fn visible(&self) -> Result<Vec<RecordBatch>> {
        let chunks = self.chunks.iter().map(|chunk| {
            let rows = chunk.visible_rows(self.seq);
            let batch = match rows.len() {
                0 => return Ok(None),
                n if n == chunk.len() => chunk.rows.clone(),
                _ => rows::take_rows(&chunk.rows, &rows)?,
            };
            let seqs = rows.iter().map(|row| chunk.born_at(*row as usize));
            rows::with_seqs(&batch, seqs.collect()).map(Some)
        });
        chunks.filter_map(Result::transpose).collect()
    }
}

/// The writer's side of the tail: the chunks and the id index.
#[derive(Debug, Default)]
pub struct Tail {
    chunks: Vec<Arc<Chunk>>,
    id_index: IdIndex,
    touched: Arc<TouchedIds>,
    live_rows: u64,
    next_ordinal: u64,
    live_bytes: u64,
    chunk_bytes: u64,
    touched_bytes: u64,
}

impl Tail {
    /// Applies the rows of the write entry at `seq`; `schema` is the one after it.
    ///
    /// Errors: `Corrupted` if the rows do not match the schema; the tail must then be discarded.
    pub fn apply(
        &mut self,
        seq: WalSeq,
        upserts: Option<&RecordBatch>,
        deletes: Option<&ArrayRef>,
        schema: &NamespaceSchema,
    ) -> Result<()> {
        if let Some(ids) = deletes {
            self.touched_bytes += self.touched.push(seq, ids)?;
            for row in 0..ids.len() {
                let (chunks, id) = (&self.chunks, rows::id_ref_at(ids, row));
                let previous_ordinal = self
                    .id_index
                    .put_tombstone(id, seq, |row| has_id(chunks, row, id));
                self.supersede(previous_ordinal, seq);
            }
        }
        let Some(batch) = upserts else { return Ok(()) };
        let mut start = 0;
        while start < batch.num_rows() {
            let n = (batch.num_rows() - start).min(limits::CHUNK_ROWS_MAX);
            self.push(seq, rows::align(&batch.slice(start, n), schema)?)?;
            start += n;
        }
        self.merge_small(schema)
    }

    fn push(&mut self, seq: WalSeq, batch: RecordBatch) -> Result<()> {
        let first_ordinal = self.next_ordinal;
        self.next_ordinal += batch.num_rows() as u64;
        self.live_bytes += rows::logical_bytes(&batch);
        self.live_rows += batch.num_rows() as u64;
        let ids = Arc::clone(rows::id_column(&batch));
        self.touched_bytes += self.touched.push(seq, &ids)?;
        let chunk = Chunk::new(first_ordinal, batch, seq);
        self.chunk_bytes += chunk.memory_bytes();
        self.chunks.push(Arc::new(chunk));
        for row in 0..ids.len() {
            let previous_ordinal = self.index_row(&ids, row, first_ordinal);
            self.supersede(previous_ordinal, seq);
        }
        Ok(())
    }

    /// Adds a chunk's row to the id index and returns the id's previous ordinal.
    fn index_row(&mut self, ids: &ArrayRef, row: usize, first_ordinal: u64) -> Option<u64> {
        let (chunks, id) = (&self.chunks, rows::id_ref_at(ids, row));
        let ordinal = first_ordinal + row as u64;
        self.id_index
            .put_row(id, ordinal, |row| has_id(chunks, row, id))
    }

    fn supersede(&mut self, previous_ordinal: Option<u64>, seq: WalSeq) {
        let Some((chunk, row)) = previous_ordinal.and_then(|ordinal| locate(&self.chunks, ordinal))
        else {
            return;
        };
        let bytes = rows::row_bytes(&chunk.rows, row);
        if chunk.delete_seqs.get().is_none() {
            self.chunk_bytes += chunk.dead_bytes() as u64;
        }
        let all_live = || {
            (0..chunk.len())
                .map(|_| AtomicU64::new(NOT_DELETED))
                .collect()
        };
        chunk.delete_seqs.get_or_init(all_live)[row].store(seq.0, Ordering::Release);
        self.live_bytes = self.live_bytes.saturating_sub(bytes);
        self.live_rows = self.live_rows.saturating_sub(1);
    }

    /// Releases the flushed entries, up to `up_to`. Existing views are unaffected.
    ///
    /// Errors: `Internal` if rows cannot be copied; the tail must then be discarded.
    pub fn forget(&mut self, up_to: WalSeq, schema: &NamespaceSchema) -> Result<()> {
        let old_tail = std::mem::take(self);
        let later_ids = old_tail.touched.between(up_to, WalSeq(u64::MAX));
        self.touched_bytes = later_ids.iter().map(|(_, ids)| weight::ids(ids)).sum();
        self.touched = Arc::new(TouchedIds(RwLock::new(later_ids)));
        self.id_index = old_tail.id_index;
        self.id_index.forget(up_to);
        for chunk in &old_tail.chunks {
            if let Some(chunk) = chunk.inserted_after(up_to, self.next_ordinal)? {
                self.adopt_chunk(chunk);
                self.merge_small(schema)?;
            }
        }
        Ok(())
    }

    fn adopt_chunk(&mut self, chunk: Chunk) {
        self.next_ordinal += chunk.len() as u64;
        self.chunk_bytes += chunk.memory_bytes();
        self.live_rows += chunk.len() as u64;
        self.live_bytes += rows::logical_bytes(&chunk.rows);
        let (ids, first_ordinal) = (
            Arc::clone(rows::id_column(&chunk.rows)),
            chunk.first_ordinal,
        );
        self.chunks.push(Arc::new(chunk));
        for row in 0..ids.len() {
            self.index_row(&ids, row, first_ordinal);
        }
    }

    fn merge_small(&mut self, schema: &NamespaceSchema) -> Result<()> {
        let unmerged_rows_min = match schema.texts().next() {
            Some(_) => UNMERGED_TEXT_CHUNK_ROWS_MIN,
            None => UNMERGED_CHUNK_ROWS_MIN,
        };
        while let [.., left, right] = self.chunks.as_slice() {
            let fits_chunk = left.len() + right.len() <= limits::CHUNK_ROWS_MAX;
            if left.len() > right.len() || left.len() >= unmerged_rows_min || !fits_chunk {
                break;
            }
            let merged_chunk = Chunk::merge(left, right, schema)?;
            let old_bytes = left.memory_bytes() + right.memory_bytes();
            self.chunk_bytes =
                (self.chunk_bytes + merged_chunk.memory_bytes()).saturating_sub(old_bytes);
            self.chunks.truncate(self.chunks.len() - 2);
            self.chunks.push(Arc::new(merged_chunk));
        }
        Ok(())
    }

    /// Looks up an id.
    ///
    /// Errors: `Internal` if the row cannot be copied.
    pub fn get(&self, id: &DocId) -> Result<TailLookup> {
        let id = id.as_id_ref();
        let location = self.id_index.find(id, |row| has_id(&self.chunks, row, id));
        match location {
            None => Ok(TailLookup::Unknown),
            Some(IdLocation::Deleted(_)) => Ok(TailLookup::Deleted),
            Some(IdLocation::Row(ordinal)) => match locate(&self.chunks, ordinal) {
                Some((chunk, row)) => {
                    rows::take_rows(&chunk.rows, &[row as u32]).map(TailLookup::Document)
                }
                None => Err(Error::internal("a row of the tail is not in its chunk")),
            },
        }
    }

    /// Creates a view at `seq`, which must be the newest sequence applied.
    pub fn view(&self, seq: WalSeq) -> TailView {
        TailView {
            seq,
            chunks: self.chunks.clone().into(),
            live_rows: self.live_rows,
            live_bytes: self.live_bytes,
            memory_bytes: self.memory_bytes(),
            touched: Arc::clone(&self.touched),
        }
    }

    /// Whether entries after the last flush touched any document.
    pub fn is_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    /// Memory usage in bytes: rows, per-row overhead, text indexes, vector codes and the id index.
    pub fn memory_bytes(&self) -> u64 {
        let index_bytes = |chunk: &Arc<Chunk>| chunk.derived.bytes.load(Ordering::Relaxed);
        let index_bytes: u64 = self.chunks.iter().map(index_bytes).sum();
        self.chunk_bytes + index_bytes + self.touched_bytes + self.id_index.memory_bytes()
    }
}

/// Resolves an ordinal to its chunk and the row within it.
fn locate(chunks: &[Arc<Chunk>], ordinal: u64) -> Option<(&Arc<Chunk>, usize)> {
    let next_chunk = chunks.partition_point(|chunk| chunk.first_ordinal <= ordinal);
    let chunk = chunks.get(next_chunk.checked_sub(1)?)?;
    let row = usize::try_from(ordinal - chunk.first_ordinal).ok()?;
    (row < chunk.len()).then_some((chunk, row))
}

fn has_id(chunks: &[Arc<Chunk>], ordinal: u64, id: IdRef<'_>) -> bool {
    locate(chunks, ordinal)
        .is_some_and(|(chunk, row)| rows::id_ref_at(rows::id_column(&chunk.rows), row) == id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::RowsBuilder;
    use crate::types::IdKind;

    fn schema() -> NamespaceSchema {
        NamespaceSchema {
            id_kind: Some(IdKind::String),
            ..NamespaceSchema::default()
        }
    }

    fn id(n: u64) -> DocId {
        DocId::String(format!("a document of the name {n}").into())
    }

    /// Recomputes the memory usage from scratch.
    fn walked(tail: &Tail) -> u64 {
        let chunks = tail.chunks.iter().map(|chunk| chunk.memory_bytes());
        let touched = tail.touched.between(WalSeq(0), WalSeq(u64::MAX));
        let touched = touched.iter().map(|(_, ids)| weight::ids(ids));
        chunks.sum::<u64>() + touched.sum::<u64>() + tail.id_index.memory_bytes()
    }

    #[test]
    fn tail_memory_counter_matches_a_recount_after_every_change() {
        let (schema, mut tail) = (schema(), Tail::default());
        for seq in 1..=300_u64 {
            let some = (0..1 + seq % 7).map(|n| (seq * 31 + n * 7) % 2_000);
            if seq % 5 == 0 {
                let gone: Vec<DocId> = some.map(id).collect();
                let gone = rows::id_array(IdKind::String, &gone).expect("ids");
                let applied = tail.apply(WalSeq(seq), None, Some(&gone), &schema);
                applied.expect("applied");
            } else {
                let mut builder = RowsBuilder::new(&schema, 8);
                some.for_each(|n| builder.end_row(id(n)));
                let rows = builder.finish().expect("rows").1;
                let applied = tail.apply(WalSeq(seq), Some(&rows), None, &schema);
                applied.expect("applied");
            }
            if seq % 97 == 0 {
                tail.forget(WalSeq(seq - 20), &schema).expect("forgotten");
            }
            assert_eq!(tail.memory_bytes(), walked(&tail), "after {seq}");
        }
        // Each id is stored in its chunk and in the touched list, and has an entry in the id index.
        let least = tail.live_rows * (2 * 24 + 16);
        assert!(tail.memory_bytes() > least, "{}", tail.memory_bytes());
        tail.forget(WalSeq(300), &schema).expect("forgotten");
        assert_eq!(tail.memory_bytes(), 0);
    }
}
