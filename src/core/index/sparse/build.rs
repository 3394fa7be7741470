//! Sparse index builder. Uses about 12 bytes per entry and 24 per dimension on top of the output.

use arrow_array::RecordBatch;

use super::list::{put_block, put_list};
use super::{Section, SparseIndex};
use crate::error::{Error, Result};
use crate::index::dictionary::DictionaryWriter;
use crate::index::postings::ListForm;
use crate::rows::sparse::Width;
use crate::rows::{self, SparseColumn};
use crate::types::{AttrId, RowMap};

/// A newly built sparse index: its directory and its sections, to be written consecutively.
#[derive(Debug, Clone)]
pub struct SparseDraft {
    /// The sections and their bytes, in directory order.
    pub sections: Vec<(Section, Vec<u8>)>,
    /// The directory.
    pub index: SparseIndex,
}

/// Builds the posting lists of a sparse vector attribute over `chunks`, with sections starting at file offset `start`. Returns
/// `None` if a weight is not finite or a row repeats a dimension. Writes reject such values; should one occur, searches fall
/// back to a scan and the flush still succeeds.
///
/// Errors: `Internal` if the entry count overflows `u32`.
pub fn build_sparse(
    chunks: &[RecordBatch],
    attr: AttrId,
    width: Width,
    start: u64,
) -> Result<Option<SparseDraft>> {
    let n_rows: usize = chunks.iter().map(RecordBatch::num_rows).sum();
    let n_rows = u32::try_from(n_rows).map_err(|_| too_many_entries_error())?;
    let mut ids_by_dim: RowMap<&str, u32> = RowMap::default();
    let mut dim_ids: Vec<u32> = Vec::new();
    let mut counts: Vec<usize> = Vec::new();
    let mut all_finite = true;
    each_row(chunks, attr, |_, entries| {
        for (dim, weight) in entries {
            all_finite &= weight.is_finite();
            let next_id = counts.len() as u32;
            let dim_id = *ids_by_dim.entry(dim).or_insert(next_id);
            match counts.get_mut(dim_id as usize) {
                Some(count) => *count += 1,
                None => counts.push(1),
            }
            dim_ids.push(dim_id);
        }
    });
    if !all_finite {
        return Ok(None);
    }
    u32::try_from(dim_ids.len()).map_err(|_| too_many_entries_error())?;
    // The write position of each dimension.
    let mut positions = Vec::with_capacity(counts.len());
    let mut end = 0;
    for count in &counts {
        positions.push(end);
        end += count;
    }
    let (mut rows, mut weights) = (vec![0_u32; end], vec![0.0; end]);
    let mut dim_ids = dim_ids.into_iter();
    each_row(chunks, attr, |row, entries| {
        for ((_, weight), dim_id) in entries.zip(&mut dim_ids) {
            let Some(position) = positions.get_mut(dim_id as usize) else {
                continue;
            };
            if let Some((row_slot, weight_slot)) =
                rows.get_mut(*position).zip(weights.get_mut(*position))
            {
                (*row_slot, *weight_slot) = (row, weight);
            }
            *position += 1;
        }
    });
    let mut dims: Vec<(&str, u32)> = ids_by_dim.into_iter().collect();
    dims.sort_unstable();
    let mut writer = DictionaryWriter::default();
    for (dim, dim_id) in dims {
        let end = positions.get(dim_id as usize).copied().unwrap_or(0);
        let count = counts.get(dim_id as usize).copied().unwrap_or(0);
        let range = end - count..end;
        let list = rows.get(range.clone()).zip(weights.get(range));
        let (rows, weights) = list.unwrap_or_default();
        if !rows.is_sorted_by(|a, b| a < b) {
            return Ok(None);
        }
        writer.push_list(dim.as_bytes(), count, |out, is_inline| {
            if is_inline {
                put_block(out, width, None, rows, weights)
            } else {
                put_list(out, width, rows, weights)
            }
            Ok(ListForm::Varints)
        })?;
    }
    let (entries, lists, dictionary) = writer.finish(|entries, lists| {
        let middle = start + entries;
        (start..middle, middle..middle + lists)
    });
    Ok(Some(SparseDraft {
        sections: vec![(Section::Dictionary, entries), (Section::Lists, lists)],
        index: SparseIndex {
            n_rows,
            dictionary,
            width,
            is_positive: width == Width::Single && weights.iter().all(|weight| *weight > 0.0),
        },
    }))
}

/// Calls `visit` with every row's entries, in order; a row without a vector has none.
pub(super) fn each_row<'a>(
    chunks: &'a [RecordBatch],
    attr: AttrId,
    mut visit: impl FnMut(u32, &mut dyn Iterator<Item = (&'a str, f32)>),
) {
    let mut row = 0_u32;
    for chunk in chunks {
        let column = rows::column(chunk, attr);
        let column = column.and_then(|column| SparseColumn::of(column.as_ref()));
        for chunk_row in 0..chunk.num_rows() {
            let column = column.filter(|column| !column.is_null(chunk_row));
            visit(
                row,
                &mut column
                    .into_iter()
                    .flat_map(|column| column.entries(chunk_row)),
            );
            row = row.saturating_add(1);
        }
    }
}

fn too_many_entries_error() -> Error {
    Error::internal("too many entries for a sparse index")
}
