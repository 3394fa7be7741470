//! The values of system attributes in a batch of rows.

use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::TimestampMillisecondType;

use super::layout;
use crate::types::system::Cutoff;
use crate::types::{AttrId, Timestamp};

/// The rows that have a value of a datetime attribute, with that value.
pub fn times(batch: &RecordBatch, attr: AttrId) -> impl Iterator<Item = (usize, Timestamp)> {
    let column = layout::column(batch, attr).filter(|column| column.null_count() < column.len());
    let values = column.and_then(|column| column.as_primitive_opt::<TimestampMillisecondType>());
    values
        .into_iter()
        .flatten()
        .enumerate()
        .filter_map(|(row, ms)| Some((row, Timestamp(ms?))))
}

/// The rows that match a cutoff.
pub fn due(batch: &RecordBatch, cutoff: Cutoff) -> impl Iterator<Item = usize> {
    times(batch, cutoff.attr).filter_map(move |(row, time)| (time <= cutoff.until).then_some(row))
}
