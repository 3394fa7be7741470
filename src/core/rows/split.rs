//! Cuts rows into parts of bounded size.

use arrow_array::RecordBatch;

/// Cuts batches into the fewest parts of at most `max_rows`, about equal in size. Copies no row. No part is empty.
pub fn split_batches(batches: Vec<RecordBatch>, max_rows: usize) -> Vec<Vec<RecordBatch>> {
    let n_rows: usize = batches.iter().map(RecordBatch::num_rows).sum();
    let part_rows = n_rows.div_ceil(n_rows.div_ceil(max_rows.max(1)).max(1));
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut room = part_rows;
    for mut batch in batches {
        while batch.num_rows() > 0 {
            let n_taken = room.min(batch.num_rows());
            part.push(batch.slice(0, n_taken));
            batch = batch.slice(n_taken, batch.num_rows() - n_taken);
            room -= n_taken;
            if room == 0 {
                parts.push(std::mem::take(&mut part));
                room = part_rows;
            }
        }
    }
    if !part.is_empty() {
        parts.push(part);
    }
    parts
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::cast::AsArray;
    use arrow_array::types::UInt64Type;
    use arrow_array::{ArrayRef, UInt64Array};

    use super::*;

    #[test]
    fn parts_have_all_rows_in_order_and_about_equal_sizes() {
        let batch = |ids: std::ops::Range<u64>| {
            let column: ArrayRef = Arc::new(UInt64Array::from_iter_values(ids));
            RecordBatch::try_from_iter([("id", column)]).expect("a batch")
        };
        let ids_of = |part: Vec<RecordBatch>| -> Vec<u64> {
            let ids = |batch: &RecordBatch| {
                batch
                    .column(0)
                    .as_primitive::<UInt64Type>()
                    .values()
                    .to_vec()
            };
            part.iter().flat_map(ids).collect()
        };
        for (max_rows, expected) in [
            (10, vec![10]),
            (9, vec![5, 5]),
            (4, vec![4, 4, 2]),
            (0, vec![1; 10]),
        ] {
            let parts = split_batches(vec![batch(0..1), batch(1..1), batch(1..10)], max_rows);
            let parts = Vec::from_iter(parts.into_iter().map(ids_of));
            assert_eq!(Vec::from_iter(parts.iter().map(Vec::len)), expected);
            assert_eq!(parts.concat(), Vec::from_iter(0..10));
        }
        assert!(split_batches(vec![batch(0..0)], 5).is_empty());
    }
}
