//! Merge planning: maps input rows to output rows.
//!
//! The plan needs only the ids, which are sorted in every input. Documents are then read and sealed one output at a time, so
//! memory is bounded by the size of an output rather than of the inputs.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use arrow_array::{Array, ArrayRef};
use roaring::RoaringBitmap;

use crate::error::{Error, Result};
use crate::rows;
use crate::types::DocId;

/// Fractional bits of the fixed-point row weights.
const WEIGHT_SHIFT: u32 = 16;

/// An input of a merge.
#[derive(Debug, Clone)]
pub struct MergeSource {
    /// The name used in errors.
    pub name: String,
    /// All ids, in row order.
    pub ids: Vec<ArrayRef>,
    /// Deleted rows, which the merge drops.
    pub gone: RoaringBitmap,
    /// Total weight of the rows, in any unit common to all inputs.
    pub weight: u64,
}

/// The source of an output row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Origin {
    input: u16,
    row: u32,
}

/// The rows of one output, in id order. Takes 8 bytes per row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergePart {
    origins: Vec<Origin>,
}

impl MergePart {
    /// The row count, at least 1.
    pub fn rows(&self) -> u64 {
        self.origins.len() as u64
    }

    /// The input and the row in it of each output row.
    pub fn origins(&self) -> impl Iterator<Item = (usize, u32)> {
        let origins = self.origins.iter();
        origins.map(|origin| (usize::from(origin.input), origin.row))
    }

    /// The sorted rows taken from each of the `inputs` inputs.
    pub fn taken(&self, inputs: usize) -> Vec<Vec<u32>> {
        let mut rows_by_input = vec![Vec::new(); inputs];
        for origin in &self.origins {
            if let Some(rows) = rows_by_input.get_mut(usize::from(origin.input)) {
                rows.push(origin.row);
            }
        }
        rows_by_input
    }

    /// Maps the inputs' deleted rows to this output's row numbers.
    pub fn gone(&self, input_deletions: &[RoaringBitmap]) -> RoaringBitmap {
        let rows = self.origins.iter().zip(0_u32..);
        let deleted_rows = rows.filter(|(origin, _)| {
            let deletions = input_deletions.get(usize::from(origin.input));
            deletions.is_some_and(|bitmap| bitmap.contains(origin.row))
        });
        deleted_rows.map(|(_, row)| row).collect()
    }
}

/// A cursor over the live rows of an input.
struct Cursor<'a> {
    source: &'a MergeSource,
    chunk: usize,
    /// Position within the chunk.
    row_in_chunk: usize,
    /// Row number within the input.
    row: u32,
    previous_id: Option<DocId>,
}

impl Cursor<'_> {
    /// Returns the next live row. Errors: `Corrupted` if ids are out of order.
    fn next_live_row(&mut self) -> Result<Option<(DocId, u32)>> {
        while let Some(ids) = self.source.ids.get(self.chunk) {
            if self.row_in_chunk == ids.len() {
                (self.chunk, self.row_in_chunk) = (self.chunk + 1, 0);
                continue;
            }
            let (id, row) = (rows::id_at(ids, self.row_in_chunk), self.row);
            (self.row_in_chunk, self.row) = (self.row_in_chunk + 1, row.saturating_add(1));
            if self.previous_id.as_ref().is_some_and(|last| *last >= id) {
                return Err(Error::corrupted(format!(
                    "segment {}: expected ascending ids, found `{id}` in row {row} out of order",
                    self.source.name
                )));
            }
            self.previous_id = Some(id.clone());
            if !self.source.gone.contains(row) {
                return Ok(Some((id, row)));
            }
        }
        Ok(None)
    }
}

/// Plans a merge into about `parts` outputs of similar weight; none if no row is live.
///
/// Each live row appears in exactly one output. Uses 8 bytes per row, plus the ids. Errors: `Corrupted` naming the inputs if
/// ids are out of order or an id is live twice; `Internal` for more than 65,536 inputs.
pub fn plan_merge(sources: &[MergeSource], parts: u64) -> Result<Vec<MergePart>> {
    let mut cursors: Vec<Cursor<'_>> = sources.iter().map(cursor).collect();
    // Ordered by id, then input, so that duplicate ids are adjacent.
    let mut heap: BinaryHeap<Reverse<(DocId, u16, u32)>> = BinaryHeap::new();
    for (input, cursor) in cursors.iter_mut().enumerate() {
        let input = u16::try_from(input).map_err(|_| {
            Error::internal(format!(
                "merge inputs: expected at most 65536, found {}",
                sources.len()
            ))
        })?;
        if let Some((id, row)) = cursor.next_live_row()? {
            heap.push(Reverse((id, input, row)));
        }
    }
    let weights: Vec<u128> = sources.iter().map(row_weight).collect();
    let weighted_sources = sources.iter().zip(&weights);
    let total: u128 = weighted_sources
        .map(|(source, row)| row * u128::from(live_rows(source)))
        .sum();
    let mut outputs: Vec<MergePart> = Vec::new();
    let (mut weight, mut current_part) = (0_u128, None);
    let mut last_merged: Option<(DocId, u16)> = None;
    while let Some(Reverse((id, input, row))) = heap.pop() {
        if let Some((previous_id, previous_input)) = &last_merged
            && *previous_id == id
        {
            let name = |input: u16| {
                sources
                    .get(usize::from(input))
                    .map_or("", |source| &source.name)
            };
            return Err(Error::corrupted(format!(
                "segments {} and {}: expected unique live ids, found `{id}` in both",
                name(*previous_input),
                name(input)
            )));
        }
        let output = weight * u128::from(parts.max(1)) / total.max(1);
        if current_part != Some(output) {
            current_part = Some(output);
            outputs.push(MergePart::default());
        }
        if let Some(output) = outputs.last_mut() {
            output.origins.push(Origin { input, row });
        }
        weight += weights.get(usize::from(input)).copied().unwrap_or(0);
        last_merged = Some((id, input));
        if let Some((id, row)) = cursors
            .get_mut(usize::from(input))
            .map_or(Ok(None), Cursor::next_live_row)?
        {
            heap.push(Reverse((id, input, row)));
        }
    }
    Ok(outputs)
}

fn cursor(source: &MergeSource) -> Cursor<'_> {
    Cursor {
        source,
        chunk: 0,
        row_in_chunk: 0,
        row: 0,
        previous_id: None,
    }
}

fn total_rows(source: &MergeSource) -> u64 {
    source.ids.iter().map(|ids| ids.len() as u64).sum()
}

fn live_rows(source: &MergeSource) -> u64 {
    total_rows(source).saturating_sub(source.gone.len())
}

fn row_weight(source: &MergeSource) -> u128 {
    let weight =
        (u128::from(source.weight) << WEIGHT_SHIFT) / u128::from(total_rows(source).max(1));
    weight.max(1)
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "tests index what they made")]
mod tests {
    use super::*;
    use crate::error::ErrorKind;
    use crate::types::IdKind;

    fn source(name: &str, chunks: &[&[u64]], gone: &[u32]) -> MergeSource {
        let ids = |chunk: &&[u64]| {
            let ids: Vec<DocId> = chunk.iter().copied().map(DocId::Uint).collect();
            rows::id_array(IdKind::Uint, &ids).expect("ids")
        };
        MergeSource {
            name: name.to_owned(),
            ids: chunks.iter().map(ids).collect(),
            gone: gone.iter().copied().collect(),
            weight: 100 * chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>(),
        }
    }

    #[test]
    fn compaction_plan_takes_each_live_row_once_in_id_order() {
        let sources = [
            source("a", &[&[1, 4], &[], &[9, 10]], &[2]),
            source("b", &[&[2, 3, 4, 11]], &[2]),
            source("c", &[&[5]], &[0]),
            source("d", &[], &[]),
        ];
        let plan = plan_merge(&sources, 1).expect("a plan");
        assert_eq!(plan.len(), 1);
        let origins: Vec<(u16, u32)> = plan[0]
            .origins
            .iter()
            .map(|one| (one.input, one.row))
            .collect();
        assert_eq!(origins, [(0, 0), (1, 0), (1, 1), (0, 1), (0, 3), (1, 3)]);
        assert_eq!(
            plan[0].taken(4),
            [vec![0, 1, 3], vec![0, 1, 3], vec![], vec![]]
        );
        // Later deletions in the inputs, including rows that the merge dropped.
        let later_deletions = [
            [1_u32, 2].into_iter().collect(),
            RoaringBitmap::from([0, 2, 3]),
        ];
        assert_eq!(
            plan[0].gone(&later_deletions),
            RoaringBitmap::from([1, 3, 5])
        );
        assert!(plan[0].gone(&[]).is_empty());
    }

    #[test]
    fn compaction_plan_splits_rows_evenly_between_outputs() {
        let even_ids: Vec<u64> = (0..100).map(|id| 2 * id).collect();
        let odd_ids: Vec<u64> = (0..100).map(|id| 2 * id + 1).collect();
        let sources = [
            source("a", &[&even_ids], &[]),
            source("b", &[&odd_ids], &[]),
        ];
        for parts in [1, 2, 3, 7, 200] {
            let plan = plan_merge(&sources, parts).expect("a plan");
            assert_eq!(plan.len() as u64, parts);
            let rows: Vec<u64> = plan.iter().map(MergePart::rows).collect();
            assert_eq!(rows.iter().sum::<u64>(), 200);
            let (least, most) = (rows.iter().min(), rows.iter().max());
            assert!(
                most.expect("parts") - least.expect("parts") <= 1,
                "{rows:?}"
            );
        }
        // No more parts than rows.
        let plan = plan_merge(&sources[..1], 1_000).expect("a plan");
        assert_eq!(plan.len(), 100);
    }

    #[test]
    fn compaction_plan_without_live_rows_is_empty() {
        assert_eq!(plan_merge(&[], 3).expect("a plan"), []);
        let sources = [source("a", &[&[1, 2]], &[0, 1])];
        assert_eq!(plan_merge(&sources, 3).expect("a plan"), []);
    }

    #[test]
    fn compaction_plan_refuses_duplicate_or_unsorted_ids() {
        for (sources, names) in [
            (
                vec![source("a", &[&[1, 2]], &[]), source("b", &[&[2]], &[])],
                "a and b",
            ),
            (vec![source("a", &[&[2, 1]], &[])], "segment a"),
            (vec![source("a", &[&[1], &[1]], &[])], "segment a"),
        ] {
            let error = plan_merge(&sources, 1).expect_err("refused");
            assert_eq!(error.kind(), ErrorKind::Corrupted);
            assert!(error.message().contains(names), "{error}");
        }
        // A duplicate is allowed if one copy is deleted.
        let sources = [source("a", &[&[1, 2]], &[1]), source("b", &[&[2]], &[])];
        assert_eq!(plan_merge(&sources, 1).expect("a plan")[0].rows(), 2);
    }
}
