//! Arrow and Parquet bodies. An Arrow stream is decoded as it arrives. Files have their index at the end, and a load with an
//! idempotency key needs the digest of its whole body: these are kept in a temporary file until they are complete.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use arrow_array::RecordBatch;
use sha2::{Digest, Sha256};

use super::disk::SpoolFile;
use super::messages::{self, MessageReader};
use super::reader::{ReadOutcome, reserve_piece};
use super::row_groups::{self, RowGroupReader};
use crate::error::{Error, Result};
use crate::files::columns::Columns;
use crate::files::ipc::not_arrow;
use crate::files::pandas::RangeIndex;
use crate::files::size::Size;
use crate::files::{PIECE_ROWS, Piece};
use crate::runtime::{Lease, MemoryBudget};
use crate::types::document::{RawValue, SchemaSpec};
use crate::wire::idempotency::shorten;

/// Rows per piece of a Parquet file.
const PARQUET_PIECE_ROWS: usize = 4_096;
/// Rows per small piece. A segment accepts batches half this size without copying.
const SMALL_PIECE_ROWS: usize = 2_048;

/// Converter from a body to pieces.
pub(super) struct Spool {
    file: SpoolFile,
    /// Hash of the body, if the load has an idempotency key.
    hasher: Option<Sha256>,
    digest: u128,
    is_complete: bool,
    batches: Batches,
    budget: MemoryBudget,
    columns: Columns,
    range_index: Option<RangeIndex>,
    /// The rows of the last batch that are in no piece yet.
    remaining_rows: Option<RecordBatch>,
    /// The piece that is being filled, and its size.
    piece: Piece,
    size: Size,
}

/// The source of batches.
enum Batches {
    /// The format is not known yet.
    Unopened,
    /// A stream, and its bytes that have arrived but not been read.
    Stream(MessageReader, VecDeque<u8>),
    Arrow(MessageReader),
    Parquet(Box<RowGroupReader>),
}

impl Spool {
    pub(super) fn new(
        columns: Columns,
        file: SpoolFile,
        budget: MemoryBudget,
        is_keyed: bool,
    ) -> Self {
        Self {
            file,
            hasher: is_keyed.then(Sha256::new),
            digest: 0,
            is_complete: false,
            batches: Batches::Unopened,
            budget,
            columns,
            range_index: None,
            remaining_rows: None,
            piece: Piece::default(),
            size: Size::default(),
        }
    }

    /// Appends input. Errors: as `SpoolFile::append`.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        if let Batches::Stream(_, unread) = &mut self.batches {
            unread.extend(bytes);
            return Ok(());
        }
        if let Some(hasher) = &mut self.hasher {
            hasher.update(bytes);
        } else if self.file.bytes() == 0 && bytes.first() == messages::CONTINUATION_MARKER.first() {
            let messages = MessageReader::for_stream(Lease::new(self.budget.clone()));
            self.batches = Batches::Stream(messages, bytes.to_vec().into());
            return Ok(());
        }
        self.file.append(bytes)
    }

    /// Marks the end of input.
    pub(super) fn end(&mut self) {
        self.is_complete = true;
        self.digest = self
            .hasher
            .take()
            .map_or(0, |hasher| shorten(hasher.finalize().into()));
    }

    /// Works towards the next piece, which comes with the bytes of its values. `lease` grows with its documents.
    ///
    /// Errors: `InvalidRequest`, `TooLarge`; `Unavailable` if memory is short, in which case the call can be repeated.
    pub(super) fn piece(
        &mut self,
        is_small_piece: bool,
        lease: &mut Lease,
    ) -> Result<ReadOutcome<(Piece, usize)>> {
        // The libraries panic on some invalid input. The error ends the load, so their state is not used again.
        let next_piece = catch_unwind(AssertUnwindSafe(|| self.fill(is_small_piece, lease)));
        next_piece.unwrap_or_else(|_| Err(not_arrow("its parts contradict each other")))
    }

    fn fill(
        &mut self,
        is_small_piece: bool,
        lease: &mut Lease,
    ) -> Result<ReadOutcome<(Piece, usize)>> {
        let batch = match &self.remaining_rows {
            Some(remaining_rows) => remaining_rows.clone(),
            None => match self.next_batch()? {
                ReadOutcome::Ready(batch) if batch.num_rows() == 0 => {
                    return Ok(ReadOutcome::Busy(batch.get_array_memory_size() as u64));
                }
                ReadOutcome::Ready(batch) => {
                    let batch = match &mut self.range_index {
                        Some(index) => index.add_to(batch)?,
                        None => batch,
                    };
                    self.remaining_rows.insert(batch).clone()
                }
                ReadOutcome::Busy(bytes) => return Ok(ReadOutcome::Busy(bytes)),
                ReadOutcome::NeedInput if self.piece.documents.is_empty() => {
                    return Ok(ReadOutcome::NeedInput);
                }
                ReadOutcome::NeedInput => return self.take_piece(),
            },
        };
        let is_parquet = matches!(self.batches, Batches::Parquet(_));
        let rows_max = match (is_small_piece, is_parquet) {
            (true, _) => SMALL_PIECE_ROWS,
            (false, true) => PARQUET_PIECE_ROWS,
            (false, false) => PIECE_ROWS,
        };
        let (mut size, rows_free) = (
            self.size,
            rows_max.saturating_sub(self.piece.documents.len()),
        );
        let n_rows = size.fill(&batch, rows_free)?;
        reserve_piece(lease, size.memory)?;
        let mut batch_piece = self.columns.piece(&batch.slice(0, n_rows))?;
        self.piece.documents.append(&mut batch_piece.documents);
        self.piece.lines.append(&mut batch_piece.lines);
        self.piece.notes.append(&mut batch_piece.notes);
        let (added_memory, n_left) = (size.memory - self.size.memory, batch.num_rows() - n_rows);
        (self.size, self.remaining_rows) =
            (size, (n_left > 0).then(|| batch.slice(n_rows, n_left)));
        // The batches of Parquet are as small as its row groups and its largest rows require.
        if is_parquet && n_left == 0 && n_rows < rows_free {
            return Ok(ReadOutcome::Busy(added_memory));
        }
        self.take_piece()
    }

    fn take_piece(&mut self) -> Result<ReadOutcome<(Piece, usize)>> {
        let (piece, size) = (
            std::mem::take(&mut self.piece),
            std::mem::take(&mut self.size),
        );
        if matches!(&self.batches, Batches::Parquet(groups) if groups.has_unchecked_text()) {
            for (document, line) in piece.documents.iter().zip(&piece.lines) {
                if !(is_utf8(&document.id)
                    && document.attributes.iter().all(|(_, value)| is_utf8(value)))
                {
                    return Err(Error::invalid(format!(
                        "row {line}: expected text in UTF-8, found other bytes"
                    )));
                }
            }
        }
        Ok(ReadOutcome::Ready((piece, size.bytes as usize)))
    }

    fn next_batch(&mut self) -> Result<ReadOutcome<RecordBatch>> {
        match &mut self.batches {
            Batches::Stream(messages, unread) => messages.next(unread, self.is_complete),
            Batches::Arrow(messages) => messages.next_from_file(&mut self.file),
            Batches::Parquet(groups) => groups.next(&mut self.file),
            Batches::Unopened if !self.is_complete => Ok(ReadOutcome::NeedInput),
            Batches::Unopened => {
                let lease = Lease::new(self.budget.clone());
                let magic = self.file.read(0, messages::MAGIC.len() as u64)?;
                self.batches = if magic.starts_with(row_groups::MAGIC) {
                    let groups = RowGroupReader::open(&mut self.file, lease)?;
                    self.range_index = groups.range_index();
                    Batches::Parquet(Box::new(groups))
                } else if magic == messages::MAGIC {
                    let messages = MessageReader::for_file(&mut self.file, lease)?;
                    self.range_index = messages.range_index(&mut self.file)?;
                    Batches::Arrow(messages)
                } else {
                    self.file.seek(0)?;
                    Batches::Arrow(MessageReader::for_stream(lease))
                };
                Ok(ReadOutcome::Busy(0))
            }
        }
    }

    /// Digest of the completed file.
    pub(super) fn digest(&self) -> u128 {
        self.digest
    }

    pub(super) fn labels(&self) -> &[String] {
        self.columns.labels()
    }

    pub(super) fn schema(&self) -> SchemaSpec {
        self.columns.schema().clone()
    }
}

fn is_utf8(value: &RawValue) -> bool {
    let is_valid = |text: &str| std::str::from_utf8(text.as_bytes()).is_ok();
    match value {
        RawValue::String(text) => is_valid(text),
        RawValue::Array(items) => items.iter().all(is_utf8),
        RawValue::Object(entries) => entries
            .iter()
            .all(|(name, value)| is_valid(name) && is_utf8(value)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, StringArray, UInt64Array};
    use arrow_ipc::writer::StreamWriter;

    use super::*;
    use crate::files::Names;

    fn budget() -> MemoryBudget {
        MemoryBudget::new("tests", 1 << 30, 0)
    }

    fn spool(is_keyed: bool) -> Spool {
        Spool::new(
            Columns::new(Names::default(), false),
            SpoolFile::unlimited(),
            budget(),
            is_keyed,
        )
    }

    fn next(spool: &mut Spool, is_small_piece: bool) -> Result<Option<(Piece, usize)>> {
        loop {
            match spool.piece(is_small_piece, &mut Lease::new(budget()))? {
                ReadOutcome::Ready(piece) => return Ok(Some(piece)),
                ReadOutcome::Busy(_) => {}
                ReadOutcome::NeedInput => return Ok(None),
            }
        }
    }

    #[test]
    fn arrow_stream_decodes_incrementally_and_fails_if_truncated() {
        let ids: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..100));
        let batch = RecordBatch::try_from_iter([("id", ids)]).expect("a batch");
        let mut stream = StreamWriter::try_new(Vec::new(), &batch.schema()).expect("a stream");
        for batch in [&batch, &batch.slice(0, 0), &batch] {
            stream.write(batch).expect("written");
        }
        let stream = stream.into_inner().expect("whole");
        for frame_bytes in [1, 7, stream.len()] {
            // The end marker has 8 bytes, and is optional.
            for (cut, expected_outcome) in [(0, (200, true)), (8, (200, true)), (50, (100, false))]
            {
                let mut spool = spool(false);
                let mut n_rows = 0;
                for frame in stream[..stream.len() - cut].chunks(frame_bytes) {
                    spool.push(frame).expect("Arrow");
                    while let Some((piece, _)) = next(&mut spool, false).expect("rows") {
                        n_rows += piece.documents.len();
                    }
                }
                spool.end();
                assert_eq!(
                    (n_rows, next(&mut spool, false).is_ok()),
                    expected_outcome,
                    "frames of {frame_bytes}, {cut} cut"
                );
            }
        }
    }

    #[test]
    fn spool_yields_every_row_once_in_order_when_the_piece_size_changes() {
        let ids: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..9_000));
        let batch = RecordBatch::try_from_iter([("id", ids)]).expect("a batch");
        let mut stream = StreamWriter::try_new(Vec::new(), &batch.schema()).expect("a stream");
        stream.write(&batch).expect("written");
        let mut spool = spool(false);
        spool
            .push(&stream.into_inner().expect("whole"))
            .expect("Arrow");
        for (is_small_piece, ids) in [
            (true, 0..2_048),
            (true, 2_048..4_096),
            (false, 4_096..9_000),
        ] {
            let (piece, bytes) = next(&mut spool, is_small_piece)
                .expect("rows")
                .expect("a piece");
            assert_eq!(bytes, 8 * piece.documents.len());
            assert!(
                piece
                    .documents
                    .into_iter()
                    .map(|row| row.id)
                    .eq(ids.map(RawValue::Int))
            );
        }
    }

    #[test]
    fn large_record_batch_is_split_into_several_pieces() {
        let n_rows = 40_000;
        let ids: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..n_rows));
        let text = "x".repeat(1_000);
        let texts: ArrayRef = Arc::new(StringArray::from_iter_values((0..n_rows).map(|_| &text)));
        let batch = RecordBatch::try_from_iter([("id", ids), ("t", texts)]).expect("a batch");
        let mut file = StreamWriter::try_new(Vec::new(), &batch.schema()).expect("a file");
        file.write(&batch).expect("written");
        let mut spool = spool(true);
        spool
            .push(&file.into_inner().expect("whole"))
            .expect("kept");
        spool.end();
        let mut sizes = Vec::new();
        while let Some((piece, _)) = next(&mut spool, false).expect("rows") {
            sizes.push(piece.documents.len() as u64);
        }
        assert_eq!(sizes.iter().sum::<u64>(), n_rows);
        assert!((4..=6).contains(&sizes.len()), "{sizes:?}");
    }
}
