//! A sans-I/O column reader: requests byte ranges, is fed their bytes, and returns batches.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow_schema::{DataType, Field, FieldRef, Schema, SchemaRef};
use bytes::Bytes;
use parquet::DecodeResult;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use parquet::arrow::push_decoder::{ParquetPushDecoder, ParquetPushDecoderBuilder};

use super::footer::Footer;
use super::parquet::with_field;
use crate::error::{Error, Fact, Result};
use crate::types::AttrId;

/// The name of the first column of a read without ids: the number of the row in the segment, UInt32.
pub const ROW_COLUMN: &str = "$row";

/// The result of one step of a column read.
#[derive(Debug)]
pub enum ColumnStep {
    /// Fetch these ranges of the Parquet file and `feed` them.
    Need(Vec<Range<u64>>),
    /// A batch in the layout of `rows`, in row order.
    Batch(RecordBatch),
    /// The read is complete.
    Done,
}

/// A read of selected columns and rows of a segment.
///
/// The caller must verify bytes against the footer's checksums before feeding them.
#[derive(Debug)]
pub struct ColumnRead {
    key: Arc<str>,
    /// `None` if no column of the file is read.
    decoder: Option<ParquetPushDecoder>,
    schema: SchemaRef,
    with_id: bool,
    rows: Rows,
    batch_rows: usize,
}

/// The row numbers still to be read.
#[derive(Debug)]
enum Rows {
    All(Range<u32>),
    Some { rows: Arc<[u32]>, next: usize },
}

impl ColumnRead {
    /// Prepares to read the attributes of `rows`, ascending, or of all rows.
    ///
    /// The first column is `id` if `with_id`, otherwise `ROW_COLUMN`, so that `rows::column` finds attributes at their usual
    /// positions. An attribute missing from the segment is omitted and reads as null. Errors: `Internal` if the rows are
    /// unsorted or out of range.
    pub fn new(
        footer: &Footer,
        attrs: &[AttrId],
        with_id: bool,
        rows: Option<&[u32]>,
    ) -> Result<Self> {
        let n_rows = footer.rows();
        let rows = match rows {
            None => Rows::All(0..n_rows),
            Some(rows) => {
                let is_ascending = rows.iter().zip(rows.iter().skip(1)).all(|(a, b)| a < b);
                let last_row = rows.last().copied();
                if !is_ascending || last_row.is_some_and(|last_row| last_row >= n_rows) {
                    return Err(Error::internal(format!(
                        "rows of segment `{}`: expected ascending numbers below {n_rows}, found others up to {last_row:?}",
                        footer.key()
                    )));
                }
                Rows::Some {
                    rows: rows.into(),
                    next: 0,
                }
            }
        };
        let (roots, schema) = projection(footer, attrs, with_id);
        let batch_rows = footer.batch_rows();
        let decoder = (!roots.is_empty())
            .then(|| decoder(footer, roots, &rows, batch_rows))
            .transpose()?;
        Ok(Self {
            key: Arc::clone(footer.key()),
            decoder,
            schema,
            with_id,
            rows,
            batch_rows,
        })
    }

    /// Advances as far as the bytes fed so far allow. Errors: `Corrupted` if they fail to decode.
    pub fn step(&mut self) -> Result<ColumnStep> {
        let Some(decoder) = &mut self.decoder else {
            let rows = self.rows.take_next(self.batch_rows);
            if rows.is_empty() {
                return Ok(ColumnStep::Done);
            }
            return self.batch(&[], rows).map(ColumnStep::Batch);
        };
        match decoder
            .try_decode()
            .map_err(|error| decode_error(&self.key, error))?
        {
            DecodeResult::NeedsData(ranges) => Ok(ColumnStep::Need(ranges)),
            DecodeResult::Data(batch) => {
                let rows = self.rows.take_next(batch.num_rows());
                self.batch(batch.columns(), rows).map(ColumnStep::Batch)
            }
            DecodeResult::Finished => match self.rows.remaining() {
                0 => Ok(ColumnStep::Done),
                remaining => Err(Error::corrupted(format!(
                    "object `{}` is damaged: it ends {remaining} rows early",
                    self.key
                ))),
            },
        }
    }

    /// Supplies the bytes of the ranges that `step` requested. Errors: `Internal` on a length mismatch.
    pub fn feed(&mut self, ranges: Vec<Range<u64>>, bytes: Vec<Bytes>) -> Result<()> {
        let lengths_match = ranges.len() == bytes.len()
            && ranges.iter().zip(&bytes).all(|(range, bytes)| {
                range.end.checked_sub(range.start) == Some(bytes.len() as u64)
            });
        if !lengths_match {
            return Err(Error::internal(format!(
                "bytes of `{}` do not match the requested ranges",
                self.key
            )));
        }
        match &mut self.decoder {
            Some(decoder) => decoder
                .push_ranges(ranges, bytes)
                .map_err(|error| decode_error(&self.key, error)),
            None => Ok(()),
        }
    }

    fn batch(&self, columns: &[ArrayRef], rows: Vec<u32>) -> Result<RecordBatch> {
        let count = rows.len();
        let row_numbers: Option<ArrayRef> =
            (!self.with_id).then(|| Arc::new(UInt32Array::from(rows)) as ArrayRef);
        let columns = row_numbers.iter().chain(columns).zip(self.schema.fields());
        let columns = columns
            .map(|(column, field)| with_field(column, field))
            .collect::<Result<Vec<_>>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options).map_err(
            |error| {
                Error::corrupted(format!(
                    "object `{}` is damaged: rows do not match the schema",
                    self.key
                ))
                .with_source(error)
            },
        )
    }
}

impl Rows {
    fn remaining(&self) -> usize {
        match self {
            Self::All(range) => range.len(),
            Self::Some { rows, next } => rows.len().saturating_sub(*next),
        }
    }

    /// The numbers of the next `count` rows, fewer at the end.
    fn take_next(&mut self, count: usize) -> Vec<u32> {
        match self {
            Self::All(range) => range.by_ref().take(count).collect(),
            Self::Some { rows, next } => {
                let next_rows: Vec<u32> = rows.iter().skip(*next).take(count).copied().collect();
                *next += next_rows.len();
                next_rows
            }
        }
    }
}

/// The root columns of the file that a read needs, and the schema of its batches.
pub(super) fn projection(
    footer: &Footer,
    attrs: &[AttrId],
    with_id: bool,
) -> (Vec<usize>, SchemaRef) {
    let requested_attrs: BTreeSet<AttrId> = attrs.iter().copied().collect();
    let mut roots = Vec::new();
    let mut fields: Vec<FieldRef> = Vec::new();
    if with_id {
        roots.push(0);
        fields.push(Arc::clone(footer.id_field()));
    } else {
        fields.push(Arc::new(Field::new(ROW_COLUMN, DataType::UInt32, false)));
    }
    for column in footer
        .columns()
        .iter()
        .filter(|column| requested_attrs.contains(&column.attr))
    {
        roots.push(column.root);
        fields.push(Arc::clone(&column.field));
    }
    (roots, Arc::new(Schema::new(fields)))
}

fn decoder(
    footer: &Footer,
    roots: Vec<usize>,
    rows: &Rows,
    batch_rows: usize,
) -> Result<ParquetPushDecoder> {
    let metadata = footer.parquet().clone();
    let mask = ProjectionMask::roots(metadata.parquet_schema(), roots);
    let mut builder = ParquetPushDecoderBuilder::new_with_metadata(metadata)
        .with_projection(mask)
        .with_batch_size(batch_rows);
    if let Rows::Some { rows, .. } = rows {
        builder = builder.with_row_selection(selection(rows, footer.rows()));
    }
    builder
        .build()
        .map_err(|error| decode_error(footer.key(), error))
}

/// Converts row numbers to runs of selected and skipped rows.
fn selection(rows: &[u32], n_rows: u32) -> RowSelection {
    let mut selectors: Vec<RowSelector> = Vec::new();
    let mut next_row = 0;
    for row in rows {
        if *row > next_row || selectors.is_empty() {
            if *row > next_row {
                selectors.push(RowSelector::skip((row - next_row) as usize));
            }
            selectors.push(RowSelector::select(1));
        } else if let Some(last) = selectors.last_mut() {
            last.row_count += 1;
        }
        next_row = row + 1;
    }
    if next_row < n_rows {
        selectors.push(RowSelector::skip((n_rows - next_row) as usize));
    }
    RowSelection::from(selectors)
}

fn decode_error(key: &str, error: parquet::errors::ParquetError) -> Error {
    Error::corrupted(format!(
        "object `{key}` is damaged: cannot decode its columns"
    ))
    .with_fact(Fact::Object(key.into()))
    .with_source(error)
}

/// Runs a read against an in-memory file and returns all rows.
///
/// Errors: like `step`; `Corrupted` if the file is too short for a range.
pub fn read_all(read: &mut ColumnRead, file: &Bytes) -> Result<Vec<RecordBatch>> {
    let mut batches = Vec::new();
    read_each(read, file, |batch| {
        batches.push(batch);
        Ok(())
    })?;
    Ok(batches)
}

/// Drives a read as [`read_all`] does, but holds one batch at a time.
pub(super) fn read_each(
    read: &mut ColumnRead,
    file: &Bytes,
    mut on_batch: impl FnMut(RecordBatch) -> Result<()>,
) -> Result<()> {
    loop {
        match read.step()? {
            ColumnStep::Done => return Ok(()),
            ColumnStep::Batch(batch) => on_batch(batch)?,
            ColumnStep::Need(ranges) => {
                let bytes = ranges.iter().map(|range| {
                    let (start, end) = (usize::try_from(range.start), usize::try_from(range.end));
                    let (start, end) = (start.unwrap_or(usize::MAX), end.unwrap_or(usize::MAX));
                    if start > end || end > file.len() {
                        return Err(Error::corrupted(format!(
                            "object `{}` is damaged: expected {end} bytes or more, found {}",
                            read.key,
                            file.len()
                        )));
                    }
                    Ok(file.slice(start..end))
                });
                let bytes = bytes.collect::<Result<Vec<_>>>()?;
                read.feed(ranges, bytes)?;
            }
        }
    }
}
