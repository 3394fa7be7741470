//! Row groups of a Parquet file, written column by column.
//!
//! Arrow's writer buffers a whole row group, and derives two levels and an index for each component of a vector. Columns of `f32`
//! vectors without nulls go to the file directly instead, with the same levels for every row.

use arrow_array::cast::AsArray;
use arrow_array::types::Float32Type;
use arrow_array::{Array, ArrayRef, RecordBatch};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::compute_leaves;
use parquet::data_type::FloatType;
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedColumnWriter;

/// Vectors per call to the column writer.
const WRITE_BATCH_ROWS: usize = 256;

/// Components per call to Arrow's writer, which takes over 40 bytes for each `f16`: half a gigabyte for a whole row group.
const WRITE_COMPONENTS_MAX: usize = 1 << 18;

/// Writes batches of the writer's schema in row groups of `group_rows` rows, and returns the file.
pub(super) fn write(
    writer: ArrowWriter<Vec<u8>>,
    batches: &[RecordBatch],
    group_rows: usize,
) -> Result<Vec<u8>> {
    let (mut file, factory) = writer.into_serialized_writer()?;
    let descriptor = file.schema_descr();
    let roots: Vec<usize> = (0..descriptor.num_columns())
        .map(|leaf| descriptor.get_column_root_idx(leaf))
        .collect();
    let fields = batches
        .first()
        .map(|batch| batch.schema_ref().fields().clone())
        .unwrap_or_default();
    for (group_index, batches) in groups(batches, group_rows).iter().enumerate() {
        let mut leaf_writers = factory.create_column_writers(group_index)?.into_iter();
        let mut group = file.next_row_group()?;
        for (root, (field, leaves)) in fields.iter().zip(roots.chunk_by(|a, b| a == b)).enumerate()
        {
            let mut writers: Vec<_> = leaf_writers.by_ref().take(leaves.len()).collect();
            let columns = batches.iter().map(|batch| batch.column(root));
            if let Some(vectors) = columns
                .clone()
                .map(dense_vectors)
                .collect::<Option<Vec<_>>>()
            {
                let missing_column_error =
                    || ParquetError::General(format!("no column for `{}`", field.name()));
                write_vectors(
                    group.next_column()?.ok_or_else(missing_column_error)?,
                    &vectors,
                )?;
                continue;
            }
            for column in columns.flat_map(slices) {
                for (writer, leaf) in writers.iter_mut().zip(compute_leaves(field, &column)?) {
                    writer.write(&leaf)?;
                }
            }
            for writer in writers {
                writer.close()?.append_to_row_group(&mut group)?;
            }
        }
        group.close()?;
    }
    file.into_inner()
}

/// Slices batches into groups of `max_rows` rows, without copying.
fn groups(batches: &[RecordBatch], max_rows: usize) -> Vec<Vec<RecordBatch>> {
    let (mut groups, mut group, mut free_rows) = (Vec::new(), Vec::new(), max_rows);
    for batch in batches {
        let mut start = 0;
        while start < batch.num_rows() {
            let count = free_rows.min(batch.num_rows() - start);
            group.push(batch.slice(start, count));
            (start, free_rows) = (start + count, free_rows - count);
            if free_rows == 0 {
                groups.push(std::mem::take(&mut group));
                free_rows = max_rows;
            }
        }
    }
    groups.extend((!group.is_empty()).then_some(group));
    groups
}

/// Slices a column, without copying, into parts of one row or at most [`WRITE_COMPONENTS_MAX`] components.
fn slices(column: &ArrayRef) -> Vec<ArrayRef> {
    let n_rows = column.len();
    if n_rows < 2 || n_components(column) <= WRITE_COMPONENTS_MAX {
        return vec![ArrayRef::clone(column)];
    }
    let half = n_rows / 2;
    let halves = [column.slice(0, half), column.slice(half, n_rows - half)];
    halves.iter().flat_map(slices).collect()
}

/// The components in a column of vectors or of lists of vectors, and 0 for any other.
fn n_components(column: &ArrayRef) -> usize {
    let dims = |array: &ArrayRef| {
        array
            .as_fixed_size_list_opt()
            .map_or(0, |vectors| vectors.value_length() as usize)
    };
    match column.as_list_opt::<i32>() {
        Some(lists) => lists.offsets().lengths().sum::<usize>() * dims(lists.values()),
        None => column.len() * dims(column),
    }
}

/// The components and dimensions of a column of `f32` vectors without nulls.
fn dense_vectors(column: &ArrayRef) -> Option<(&[f32], usize)> {
    let lists = column
        .as_fixed_size_list_opt()
        .filter(|lists| lists.null_count() == 0)?;
    let components = lists.values().as_primitive_opt::<Float32Type>()?;
    Some((components.values(), lists.value_length() as usize))
}

fn write_vectors(mut column: SerializedColumnWriter<'_>, parts: &[(&[f32], usize)]) -> Result<()> {
    let writer = column.typed::<FloatType>();
    let dims = parts.first().map_or(1, |(_, dims)| *dims);
    let definition_levels = vec![writer.get_descriptor().max_def_level(); WRITE_BATCH_ROWS * dims];
    // Repetition level 0 starts a row.
    let repetition_levels: Vec<i16> = (0..dims)
        .map(|component| i16::from(component > 0))
        .collect();
    let repetition_levels = repetition_levels.repeat(WRITE_BATCH_ROWS);
    for components in parts
        .iter()
        .flat_map(|(part, _)| part.chunks(WRITE_BATCH_ROWS * dims))
    {
        writer.write_batch(
            components,
            definition_levels.get(..components.len()),
            repetition_levels.get(..components.len()),
        )?;
    }
    column.close()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::builder::{FixedSizeListBuilder, Float32Builder, ListBuilder};
    use arrow_array::{FixedSizeListArray, UInt64Array};
    use arrow_select::concat::concat_batches;
    use bytes::Bytes;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

    use super::*;

    #[test]
    fn row_groups_with_and_without_null_vectors_read_back_as_written() {
        let vector =
            |row: u16| (row != 700).then(|| [0.0, 0.25, 0.5].map(|x| Some(x + f32::from(row))));
        let vectors =
            FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>((0..1_000).map(vector), 3);
        let numbers: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..1_000));
        let all = [
            ("a", Arc::clone(&numbers)),
            ("v", Arc::new(vectors)),
            ("z", numbers),
        ];
        let all = RecordBatch::try_from_iter(all).expect("a batch");
        let batches = [all.slice(0, 10), all.slice(10, 0), all.slice(10, 990)];
        for (group_rows, n_groups) in [(300, 4), (500, 2), (5_000, 1)] {
            let writer = ArrowWriter::try_new(Vec::new(), all.schema(), None).expect("a writer");
            let file = Bytes::from(write(writer, &batches, group_rows).expect("a file"));
            let reader = ParquetRecordBatchReaderBuilder::try_new(file).expect("Parquet");
            assert_eq!(reader.metadata().num_row_groups(), n_groups);
            let read: Vec<_> = reader
                .build()
                .expect("a reader")
                .map(|batch| batch.expect("rows"))
                .collect();
            assert_eq!(
                concat_batches(&all.schema(), &read).expect("one schema"),
                all
            );
        }
    }

    #[test]
    fn wide_vectors_and_lists_of_them_are_written_in_bounded_slices() {
        const DIMS: i32 = 1_024;
        let builder = || FixedSizeListBuilder::new(Float32Builder::new(), DIMS);
        let (mut vectors, mut lists) = (builder(), ListBuilder::new(builder()));
        for row in 0..600_u16 {
            let vector = [f32::from(row); DIMS as usize];
            vectors.values().append_slice(&vector);
            vectors.append(row != 7);
            for _ in 0..row % 4 {
                lists.values().values().append_slice(&vector);
                lists.values().append(true);
            }
            lists.append(true);
        }
        let columns: [(&str, ArrayRef); 2] = [
            ("v", Arc::new(vectors.finish())),
            ("l", Arc::new(lists.finish())),
        ];
        for ((_, column), n_vectors) in columns.iter().zip([600, 900]) {
            let sizes: Vec<usize> = slices(column).iter().map(n_components).collect();
            assert_eq!(sizes.iter().sum::<usize>(), n_vectors * DIMS as usize);
            assert!(sizes.iter().all(|size| *size <= WRITE_COMPONENTS_MAX));
        }
        let all = RecordBatch::try_from_iter(columns).expect("a batch");
        let writer = ArrowWriter::try_new(Vec::new(), all.schema(), None).expect("a writer");
        let file = write(writer, std::slice::from_ref(&all), 600).expect("a file");
        let reader = ParquetRecordBatchReaderBuilder::try_new(Bytes::from(file)).expect("Parquet");
        let read = reader.build().expect("a reader").next();
        assert_eq!(read.expect("a batch").expect("rows"), all);
    }
}
