//! Arrow and Parquet bodies. An Arrow stream is decoded as it arrives. Files have their index at the end, and a load with an
//! idempotency key needs the digest of its whole body: these are kept in a temporary file until they are complete.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufReader, Read, Seek, Write};

use arrow_array::{Array, RecordBatch, RecordBatchReader};
use arrow_buffer::Buffer;
use arrow_ipc::reader::{FileReader, StreamDecoder, StreamReader};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use sha2::{Digest, Sha256};

use super::super::extract::half_of;
use crate::error::{Error, Result};
use crate::files::columns::Columns;
use crate::files::{PIECE_BYTES, Piece};
use crate::types::document::SchemaSpec;

/// Rows that are decoded at a time.
const BATCH_ROWS: usize = 4_096;
/// Rows per small piece. A segment accepts batches half this size without copying.
const SMALL_PIECE_ROWS: usize = 2_048;
const PARQUET_MAGIC: &[u8] = b"PAR1";
const ARROW_MAGIC: &[u8] = b"ARROW1";
/// First byte of a message in an Arrow stream.
const STREAM_MARKER: u8 = 0xff;

/// A body spooled to an anonymous temporary file, which is deleted on drop.
pub(super) struct Spool {
    file: File,
    /// Hash of the body, if the load has an idempotency key.
    sum: Option<Sha256>,
    has_begun: bool,
    stream: Option<StreamDecoder>,
    digest: u128,
    columns: Columns,
    batches: Option<Box<dyn RecordBatchReader + Send>>,
    /// Batch slices not yet converted to pieces, with their sizes in bytes.
    parts: VecDeque<(RecordBatch, usize)>,
}

impl Spool {
    /// Errors: `Internal` if the temporary file cannot be created.
    pub(super) fn new(columns: Columns, is_keyed: bool) -> Result<Self> {
        Ok(Self {
            file: tempfile::tempfile().map_err(no_room)?,
            sum: is_keyed.then(Sha256::new),
            has_begun: false,
            stream: None,
            digest: 0,
            columns,
            batches: None,
            parts: VecDeque::new(),
        })
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        match &mut self.sum {
            Some(sum) => sum.update(bytes),
            None if !self.has_begun && bytes.first() == Some(&STREAM_MARKER) => {
                self.stream = Some(StreamDecoder::new())
            }
            None => {}
        }
        self.has_begun |= !bytes.is_empty();
        let Some(stream) = &mut self.stream else {
            return self.file.write_all(bytes).map_err(no_room);
        };
        let mut rest = Buffer::from(bytes);
        while !rest.is_empty() {
            let batch = stream
                .decode(&mut rest)
                .map_err(|error| damaged("Arrow", error))?;
            self.parts.extend(batch.iter().flat_map(parts));
        }
        Ok(())
    }

    /// Opens the completed file for reading. Errors: `InvalidRequest` if it is corrupt or in another format.
    pub(super) fn open(&mut self) -> Result<()> {
        if let Some(stream) = &mut self.stream {
            return stream.finish().map_err(|error| damaged("Arrow", error));
        }
        self.digest = self
            .sum
            .take()
            .map_or(0, |sum| half_of(sum.finalize().into()));
        let mut magic = Vec::new();
        self.file.rewind().map_err(no_room)?;
        let file = self.file.try_clone().map_err(no_room)?;
        file.take(ARROW_MAGIC.len() as u64)
            .read_to_end(&mut magic)
            .map_err(no_room)?;
        self.file.rewind().map_err(no_room)?;
        let file = self.file.try_clone().map_err(no_room)?;
        self.batches = Some(if magic.starts_with(PARQUET_MAGIC) {
            let builder = ParquetRecordBatchReaderBuilder::try_new(file);
            let reader = builder.and_then(|builder| builder.with_batch_size(BATCH_ROWS).build());
            Box::new(reader.map_err(|error| damaged("Parquet", error))?)
        } else if magic.starts_with(ARROW_MAGIC) {
            let reader = FileReader::try_new(BufReader::new(file), None);
            Box::new(reader.map_err(|error| damaged("Arrow", error))?)
        } else {
            let reader = StreamReader::try_new(BufReader::new(file), None);
            Box::new(reader.map_err(|error| damaged("Arrow or Parquet", error))?)
        });
        Ok(())
    }

    /// Returns the next piece and its size in memory; `None` if more input is needed or none is left.
    pub(super) fn piece(&mut self, is_small: bool) -> Result<Option<(Piece, usize)>> {
        while self.parts.is_empty() {
            let Some(batch) = self.batches.as_mut().and_then(Iterator::next) else {
                return Ok(None);
            };
            self.parts = parts(&batch.map_err(|error| damaged("valid Arrow or Parquet", error))?);
        }
        let Some((mut part, mut bytes)) = self.parts.pop_front() else {
            return Ok(None);
        };
        if is_small && part.num_rows() > SMALL_PIECE_ROWS {
            let (n_left, row_bytes) = (part.num_rows() - SMALL_PIECE_ROWS, bytes / part.num_rows());
            self.parts
                .push_front((part.slice(SMALL_PIECE_ROWS, n_left), n_left * row_bytes));
            (part, bytes) = (
                part.slice(0, SMALL_PIECE_ROWS),
                SMALL_PIECE_ROWS * row_bytes,
            );
        }
        Ok(Some((self.columns.piece(&part)?, bytes)))
    }

    /// Digest of the completed file.
    pub(super) fn digest(&self) -> u128 {
        self.digest
    }

    pub(super) fn schema(&self) -> SchemaSpec {
        self.columns.schema().clone()
    }
}

/// Splits a batch into piece-sized slices.
fn parts(batch: &RecordBatch) -> VecDeque<(RecordBatch, usize)> {
    // Columns may share a buffer, so count only each column's slice of it.
    let columns = batch.columns().iter();
    let sizes = columns.map(|column| column.to_data().get_slice_memory_size().unwrap_or(0));
    let row_bytes = (sizes.sum::<usize>() / batch.num_rows().max(1)).max(1);
    let n_rows = (PIECE_BYTES / row_bytes).max(1);
    let starts = (0..batch.num_rows()).step_by(n_rows);
    let part = |start| {
        let part = batch.slice(start, n_rows.min(batch.num_rows() - start));
        let bytes = part.num_rows() * row_bytes;
        (part, bytes)
    };
    starts.map(part).collect()
}

fn no_room(error: std::io::Error) -> Error {
    // Not retryable: the bytes received so far are lost.
    Error::internal("cannot spool the body to a temporary file").with_source(error)
}

fn damaged(format: &str, error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::invalid(format!("the body is not {format}, or is truncated")).with_source(error)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, StringArray, UInt64Array};
    use arrow_ipc::writer::StreamWriter;

    use super::*;
    use crate::files::Names;
    use crate::types::document::RawValue;

    #[test]
    fn arrow_stream_gives_rows_as_it_arrives_and_is_refused_where_it_breaks_off() {
        let ids: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..100));
        let batch = RecordBatch::try_from_iter([("id", ids)]).expect("a batch");
        let mut stream = StreamWriter::try_new(Vec::new(), &batch.schema()).expect("a stream");
        for batch in [&batch, &batch.slice(0, 0), &batch] {
            stream.write(batch).expect("written");
        }
        let stream = stream.into_inner().expect("whole");
        for frame_bytes in [1, 7, stream.len()] {
            // The end marker has 8 bytes, and is optional.
            for (cut, expected) in [(0, (200, true)), (8, (200, true)), (50, (100, false))] {
                let mut spool =
                    Spool::new(Columns::new(Names::default(), false), false).expect("a file");
                let mut n_rows = 0;
                for frame in stream[..stream.len() - cut].chunks(frame_bytes) {
                    spool.push(frame).expect("Arrow");
                    while let Some((piece, _)) = spool.piece(false).expect("rows") {
                        n_rows += piece.documents.len();
                    }
                }
                assert_eq!(
                    (n_rows, spool.open().is_ok()),
                    expected,
                    "frames of {frame_bytes}, {cut} cut"
                );
            }
        }
    }

    #[test]
    fn small_and_large_pieces_in_turns_give_every_row_once_in_order() {
        let ids: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..9_000));
        let batch = RecordBatch::try_from_iter([("id", ids)]).expect("a batch");
        let mut stream = StreamWriter::try_new(Vec::new(), &batch.schema()).expect("a stream");
        stream.write(&batch).expect("written");
        let mut spool = Spool::new(Columns::new(Names::default(), false), false).expect("a file");
        spool
            .push(&stream.into_inner().expect("whole"))
            .expect("Arrow");
        for (is_small, ids) in [
            (true, 0..2_048),
            (true, 2_048..4_096),
            (false, 4_096..9_000),
        ] {
            let (piece, bytes) = spool.piece(is_small).expect("rows").expect("a piece");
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
    fn batch_of_a_whole_file_is_cut_into_pieces_of_one_size() {
        let n_rows = 40_000;
        let ids: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..n_rows));
        let text = "x".repeat(1_000);
        let texts: ArrayRef = Arc::new(StringArray::from_iter_values((0..n_rows).map(|_| &text)));
        let batch = RecordBatch::try_from_iter([("id", ids), ("t", texts)]).expect("a batch");
        let mut file = StreamWriter::try_new(Vec::new(), &batch.schema()).expect("a file");
        file.write(&batch).expect("written");
        let mut spool = Spool::new(Columns::new(Names::default(), false), true).expect("a file");
        spool
            .push(&file.into_inner().expect("whole"))
            .expect("kept");
        spool.open().expect("it is whole");
        let mut sizes = Vec::new();
        while let Some((piece, _)) = spool.piece(false).expect("rows") {
            sizes.push(piece.documents.len() as u64);
        }
        assert_eq!(sizes.iter().sum::<u64>(), n_rows);
        assert!((4..=6).contains(&sizes.len()), "{sizes:?}");
    }
}
