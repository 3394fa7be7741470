//! The tail (memtable): committed rows not yet flushed to a segment, held in memory and searched by every query.
//!
//! Rows are stored in immutable chunks. A commit adds a small chunk; neighbours are merged while the left one is small
//! and no larger than the right one, so a row is copied O(log n) times and chunks stay few. Each row carries the sequence
//! that inserted it (`insert_seqs`) and, once superseded, the one that deleted it (`delete_seqs`): a view at sequence s sees the rows
//! with born <= s < dead. A view's chunks change only through later deletes, which it does not see, so readers take no
//! lock.
//!
//! Readers wait while a commit is applied. So a writer may draft the chunks that its commit will form, and index them, beforehand.
//!
//! An id written or deleted in the tail shadows any row it has in a segment, so the tail records these ids in log order.
//!
//! Memory accounting covers the rows and all per-row overhead: both sequences, the id index and the list of touched ids
//! (`weight.rs`).

mod chunk;
#[cfg(test)]
mod draft_tests;

use std::sync::Arc;

use arrow_array::{Array, ArrayRef, RecordBatch};

pub use self::chunk::Chunk;
use super::id_index::{IdIndex, IdLocation};
use super::weight;
use crate::error::{Error, Result};
use crate::rows;
use crate::types::lock::RwLock;
use crate::types::{DocId, IdRef, NamespaceSchema, WalSeq, limits};

/// Chunks with at least this many rows are not merged: scans gain nothing from larger ones, large commits avoid a copy, and
/// their text indexes and vector codes last until the flush.
const UNMERGED_CHUNK_ROWS_MIN: usize = limits::CHUNK_ROWS_MAX / 8;

/// The same with full-text search, since a query looks up each of its terms in every chunk.
pub const UNMERGED_TEXT_CHUNK_ROWS_MIN: usize = limits::CHUNK_ROWS_MAX / 2;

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

    /// The visible rows in commit order, each with the sequence that wrote it (`AttrId::SEQ`).
    /// Errors: `Internal` if they cannot be copied.
    pub fn visible(&self) -> Result<Vec<RecordBatch>> {
        let chunks = self.chunks.iter().map(|chunk| {
            let rows = chunk.visible_rows(self.seq);
            let batch = match rows.len() {
                0 => return Ok(None),
                n if n == chunk.len() => chunk.rows().clone(),
                _ => rows::take_rows(chunk.rows(), &rows)?,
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
    /// The ordinal from which rows belong to no claimed flush. No chunk is merged across it.
    first_unclaimed_ordinal: u64,
    draft: Option<Box<Draft>>,
}

/// The chunks that one write will form.
#[derive(Debug)]
struct Draft {
    /// The write's own column, whose address identifies the write.
    ids: ArrayRef,
    schema: Arc<NamespaceSchema>,
    chunks: Vec<Arc<Chunk>>,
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
        let draft = self.draft.take();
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
        let is_of_this_write = |draft: &Draft| {
            Arc::ptr_eq(&draft.ids, rows::id_column(batch)) && *draft.schema == *schema
        };
        let drafts = match draft {
            Some(draft) if is_of_this_write(&draft) => draft.chunks,
            _ => Vec::new(),
        };
        for piece in pieces(batch) {
            self.push(seq, rows::align(&piece, schema)?, &drafts)?;
        }
        self.merge_small(schema, &drafts)
    }

    /// The size of the rows in the chunks that a write of `upserts` would form.
    pub fn draft_bytes(&self, upserts: &RecordBatch, schema: &NamespaceSchema) -> u64 {
        let merged_chunks = self.chunks_to_merge(&self.chunks, upserts.num_rows(), schema);
        let batches = merged_chunks.iter().map(|chunk| chunk.rows());
        let bytes: usize = batches.chain([upserts]).map(rows::memory_bytes).sum();
        bytes as u64
    }

    /// Forms the chunks that a write of `upserts` would. If that write is applied next, under the same schema, it takes their rows and
    /// their indexes. Nothing else changes.
    ///
    /// Errors: `Corrupted` if the rows do not match the schema.
    pub fn draft(
        &mut self,
        upserts: &RecordBatch,
        schema: &Arc<NamespaceSchema>,
    ) -> Result<Vec<Arc<Chunk>>> {
        let mut merged_chunks = self.chunks_to_merge(&self.chunks, upserts.num_rows(), schema);
        let mut ordinal = merged_chunks
            .first()
            .map_or(self.next_ordinal, |chunk| chunk.first_ordinal);
        let mut chunks = Vec::new();
        for piece in pieces(upserts) {
            let earlier_chunks = std::mem::take(&mut merged_chunks).iter();
            let mut batches = Vec::from_iter(earlier_chunks.map(|chunk| chunk.rows().clone()));
            batches.push(piece);
            let chunk = Chunk::new(ordinal, rows::concat(&batches, schema)?, WalSeq(0));
            ordinal += chunk.len() as u64;
            chunks.push(Arc::new(chunk));
        }
        self.draft = Some(Box::new(Draft {
            ids: Arc::clone(rows::id_column(upserts)),
            schema: Arc::clone(schema),
            chunks: chunks.clone(),
        }));
        Ok(chunks)
    }

    /// Notes that a flush has claimed all rows so far. Later rows form chunks of their own, which outlast that flush with their indexes.
    pub fn claim(&mut self) {
        self.first_unclaimed_ordinal = self.next_ordinal;
    }

    fn push(&mut self, seq: WalSeq, batch: RecordBatch, drafts: &[Arc<Chunk>]) -> Result<()> {
        let first_ordinal = self.next_ordinal;
        self.next_ordinal += batch.num_rows() as u64;
        self.live_bytes += rows::logical_bytes(&batch);
        self.live_rows += batch.num_rows() as u64;
        let ids = Arc::clone(rows::id_column(&batch));
        self.touched_bytes += self.touched.push(seq, &ids)?;
        let mut chunk = Chunk::new(first_ordinal, batch, seq);
        if let Some(draft) = find_draft(drafts, first_ordinal, chunk.len()) {
            chunk = chunk.with_contents_of(draft);
        }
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
        let bytes = rows::row_bytes(chunk.rows(), row);
        self.chunk_bytes += chunk.delete(row, seq);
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
                self.merge_small(schema, &[])?;
            }
        }
        Ok(())
    }

    fn adopt_chunk(&mut self, chunk: Chunk) {
        let chunk = Arc::new(chunk);
        self.next_ordinal += chunk.len() as u64;
        self.chunk_bytes += chunk.memory_bytes();
        self.live_bytes += rows::logical_bytes(chunk.rows());
        self.chunks.push(Arc::clone(&chunk));
        for row in 0..chunk.len() {
            if chunk.is_live(row) {
                self.live_rows += 1;
                self.index_row(rows::id_column(chunk.rows()), row, chunk.first_ordinal);
            } else {
                let bytes = rows::row_bytes(chunk.rows(), row);
                self.live_bytes = self.live_bytes.saturating_sub(bytes);
            }
        }
    }

    /// The last of `earlier_chunks`, with which a following chunk of `n_rows` is merged.
    fn chunks_to_merge<'a>(
        &self,
        earlier_chunks: &'a [Arc<Chunk>],
        mut n_rows: usize,
        schema: &NamespaceSchema,
    ) -> &'a [Arc<Chunk>] {
        let unmerged_rows_min = match schema.texts().next() {
            Some(_) => UNMERGED_TEXT_CHUNK_ROWS_MIN,
            None => UNMERGED_CHUNK_ROWS_MIN,
        };
        let mut first = earlier_chunks.len();
        for left in earlier_chunks.iter().rev() {
            let is_merged = left.len() <= n_rows
                && left.len() < unmerged_rows_min
                && left.len() + n_rows <= limits::CHUNK_ROWS_MAX
                && left.first_ordinal >= self.first_unclaimed_ordinal;
            if !is_merged {
                break;
            }
            n_rows += left.len();
            first -= 1;
        }
        &earlier_chunks[first..]
    }

    /// Merges the last chunk with its small neighbours.
    fn merge_small(&mut self, schema: &NamespaceSchema, drafts: &[Arc<Chunk>]) -> Result<()> {
        let Some((last_chunk, earlier_chunks)) = self.chunks.split_last() else {
            return Ok(());
        };
        let neighbours = self.chunks_to_merge(earlier_chunks, last_chunk.len(), schema);
        let Some(first_ordinal) = neighbours.first().map(|chunk| chunk.first_ordinal) else {
            return Ok(());
        };
        let parts = Vec::from_iter(neighbours.iter().chain([last_chunk]).map(Arc::as_ref));
        let n_rows = parts.iter().map(|chunk| chunk.len()).sum();
        let merged_chunk = if let Some(draft) = find_draft(drafts, first_ordinal, n_rows) {
            Chunk::join(first_ordinal, &parts, draft.rows().clone()).with_contents_of(draft)
        } else {
            let batches = Vec::from_iter(parts.iter().map(|chunk| chunk.rows().clone()));
            Chunk::join(first_ordinal, &parts, rows::concat(&batches, schema)?)
        };
        let old_bytes = parts.iter().map(|chunk| chunk.memory_bytes()).sum();
        self.chunk_bytes =
            (self.chunk_bytes + merged_chunk.memory_bytes()).saturating_sub(old_bytes);
        let n_kept = self.chunks.len() - parts.len();
        self.chunks.truncate(n_kept);
        self.chunks.push(Arc::new(merged_chunk));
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
                    rows::take_rows(chunk.rows(), &[row as u32]).map(TailLookup::Document)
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
        let index_bytes: u64 = self.chunks.iter().map(|chunk| chunk.derived_bytes()).sum();
        self.chunk_bytes + index_bytes + self.touched_bytes + self.id_index.memory_bytes()
    }
}

/// Cuts the rows of a write to the size of chunks.
fn pieces(batch: &RecordBatch) -> impl Iterator<Item = RecordBatch> {
    let starts = (0..batch.num_rows()).step_by(limits::CHUNK_ROWS_MAX);
    starts.map(|start| {
        let n_rows = (batch.num_rows() - start).min(limits::CHUNK_ROWS_MAX);
        batch.slice(start, n_rows)
    })
}

fn find_draft(drafts: &[Arc<Chunk>], first_ordinal: u64, n_rows: usize) -> Option<&Chunk> {
    let mut drafts = drafts.iter().map(Arc::as_ref);
    drafts.find(|draft| draft.first_ordinal == first_ordinal && draft.len() == n_rows)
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
        .is_some_and(|(chunk, row)| rows::id_ref_at(rows::id_column(chunk.rows()), row) == id)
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
