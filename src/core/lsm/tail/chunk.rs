//! A run of rows in the tail, with the indexes that are derived from them.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arrow_array::RecordBatch;

use crate::error::Result;
use crate::rows;
use crate::types::lock::Mutex;
use crate::types::{Analysis, AttrId, WalSeq};

/// The `delete_seqs` value of a live row.
const NOT_DELETED: u64 = u64::MAX;

/// A run of tail rows, in commit order.
#[derive(Debug)]
pub struct Chunk {
    pub(super) first_ordinal: u64,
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

/// Text indexes and vector codes of a chunk, built before the commit or by the first reader.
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
    pub(super) fn new(first_ordinal: u64, rows: RecordBatch, insert_seq: WalSeq) -> Self {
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

    pub(super) fn memory_bytes(&self) -> u64 {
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
    pub(super) fn visible_rows(&self, seq: WalSeq) -> Vec<u32> {
        let rows = (0..self.len()).filter(|row| self.is_visible(*row, seq));
        rows.map(|row| row as u32).collect()
    }

    /// Whether no later entry has deleted or replaced a row.
    pub(super) fn is_live(&self, row: usize) -> bool {
        self.dead_at(row) == NOT_DELETED
    }

    /// Hides a row from the views at `seq` and later. Returns the bytes by which the chunk has grown.
    pub(super) fn delete(&self, row: usize, seq: WalSeq) -> u64 {
        let mut added_bytes = 0;
        let all_live = || {
            added_bytes = self.dead_bytes() as u64;
            (0..self.len())
                .map(|_| AtomicU64::new(NOT_DELETED))
                .collect()
        };
        self.delete_seqs.get_or_init(all_live)[row].store(seq.0, Ordering::Release);
        added_bytes
    }

    /// The rows inserted after `seq`, as a chunk starting at `first_ordinal`; `None` if none of them is live.
    ///
    /// A chunk without earlier rows keeps its deleted rows, and so its indexes.
    pub(super) fn inserted_after(&self, seq: WalSeq, first_ordinal: u64) -> Result<Option<Self>> {
        let is_live_and_later = |row: &u32| {
            let row = *row as usize;
            self.born_at(row) > seq.0 && self.is_live(row)
        };
        let rows: Vec<u32> = (0..self.len() as u32).filter(is_live_and_later).collect();
        let Some(last_row) = rows.last() else {
            return Ok(None);
        };
        if self.born_at(0) > seq.0 {
            let chunk = Self::join(first_ordinal, &[self], self.rows.clone());
            return Ok(Some(chunk.with_contents_of(self)));
        }
        Ok(Some(Self {
            first_ordinal,
            // Copy, because a slice would keep the whole batch alive.
            rows: rows::take_rows(&self.rows, &rows)?,
            insert_seqs: InsertSeqs::PerRow(
                rows.iter().map(|row| self.born_at(*row as usize)).collect(),
            ),
            last_insert_seq: self.born_at(*last_row as usize),
            delete_seqs: OnceLock::new(),
            derived: Arc::default(),
        }))
    }

    /// Joins consecutive chunks. `rows` are all of theirs.
    pub(super) fn join(first_ordinal: u64, parts: &[&Self], rows: RecordBatch) -> Self {
        let all_rows = || {
            let parts = parts.iter().copied();
            parts.flat_map(|chunk| (0..chunk.len()).map(move |row| (chunk, row)))
        };
        let has_dead = parts.iter().any(|chunk| chunk.delete_seqs.get().is_some());
        let delete_seq = |(chunk, row): (&Self, usize)| AtomicU64::new(chunk.dead_at(row));
        Self {
            first_ordinal,
            rows,
            insert_seqs: InsertSeqs::PerRow(
                all_rows().map(|(chunk, row)| chunk.born_at(row)).collect(),
            ),
            last_insert_seq: parts.last().map_or(0, |chunk| chunk.last_insert_seq),
            delete_seqs: if has_dead {
                OnceLock::from(all_rows().map(delete_seq).collect::<Box<[_]>>())
            } else {
                OnceLock::new()
            },
            derived: Arc::default(),
        }
    }

    /// Shares the rows and the indexes of a chunk with equal rows.
    pub(super) fn with_contents_of(self, twin: &Self) -> Self {
        Self {
            rows: twin.rows.clone(),
            derived: Arc::clone(&twin.derived),
            ..self
        }
    }

    /// The size of the text indexes and vector codes.
    pub(super) fn derived_bytes(&self) -> u64 {
        self.derived.bytes.load(Ordering::Relaxed)
    }
}
