//! Finds the rows that a load replaces: in older segments, and in its own earlier ones.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use futures::stream::{BoxStream, TryStreamExt};
use roaring::RoaringBitmap;

use crate::error::Result;
use crate::rows;
use crate::segment::SegmentReader;
use crate::types::DocId;

/// The ids of a segment, in the order of its rows, which is ascending.
struct IdCursor {
    columns: BoxStream<'static, Result<arrow_array::ArrayRef>>,
    ids: std::vec::IntoIter<DocId>,
    n_read: u32,
}

impl IdCursor {
    /// Returns the next id and its row.
    async fn next(&mut self) -> Result<Option<(DocId, u32)>> {
        loop {
            if let Some(id) = self.ids.next() {
                self.n_read += 1;
                return Ok(Some((id, self.n_read - 1)));
            }
            match self.columns.try_next().await? {
                Some(column) => self.ids = rows::ids_of(&column).into_iter(),
                None => return Ok(None),
            }
        }
    }
}

/// Returns, for each of `older` and then of `loaded`, the rows whose id a later segment of `loaded` has.
///
/// Merges the sorted ids of all segments that overlap another, so the work grows with their rows, however the ids are spread.
pub(super) async fn replaced_rows(
    older: &[SegmentReader],
    loaded: &[SegmentReader],
) -> Result<Vec<RoaringBitmap>> {
    let readers: Vec<&SegmentReader> = older.iter().chain(loaded).collect();
    let (mut cursors, mut next_ids) = (Vec::new(), BinaryHeap::new());
    for (number, reader) in readers.iter().enumerate() {
        let first_rival = if number < older.len() { older.len() } else { 0 };
        let mut rivals = readers.iter().enumerate().skip(first_rival);
        if !rivals.any(|(other, rival)| other != number && overlap(reader, rival)) {
            continue;
        }
        let mut cursor = IdCursor {
            columns: reader.id_columns().await?,
            ids: Vec::new().into_iter(),
            n_read: 0,
        };
        let first_id = cursor.next().await?;
        next_ids
            .extend(first_id.map(|(id, row)| Reverse((id, Reverse(number), row, cursors.len()))));
        cursors.push(cursor);
    }
    let mut replaced = vec![RoaringBitmap::new(); readers.len()];
    // Of equal ids, that of the last segment comes first.
    let mut loaded_id: Option<DocId> = None;
    while let Some(Reverse((id, Reverse(number), row, cursor))) = next_ids.pop() {
        if loaded_id.as_ref() == Some(&id) {
            replaced[number].insert(row);
        } else if number >= older.len() {
            loaded_id = Some(id);
        }
        let next_id = cursors[cursor].next().await?;
        next_ids.extend(next_id.map(|(id, row)| Reverse((id, Reverse(number), row, cursor))));
    }
    Ok(replaced)
}

/// Like [`replaced_rows`] for one small segment, whose ids are looked up.
pub(super) async fn replaced_rows_of_small(
    older: &SegmentReader,
    loaded: &[SegmentReader],
) -> Result<RoaringBitmap> {
    let (mut replaced, mut first_row) = (RoaringBitmap::new(), 0);
    let mut columns = older.id_columns().await?;
    while let Some(column) = columns.try_next().await? {
        let ids = rows::ids_of(&column);
        for reader in loaded.iter().filter(|reader| overlap(older, reader)) {
            let rows = (first_row..).zip(reader.find(&ids).await?);
            replaced.extend(rows.filter_map(|(row, loaded_row)| loaded_row.and(Some(row))));
        }
        first_row += ids.len() as u32;
    }
    Ok(replaced)
}

fn overlap(reader: &SegmentReader, other: &SegmentReader) -> bool {
    let stats = &other.segment().stats;
    let bounds = stats.id_min.to_id().zip(stats.id_max.to_id());
    bounds.is_none_or(|(min, max)| reader.overlaps(&min, &max))
}
