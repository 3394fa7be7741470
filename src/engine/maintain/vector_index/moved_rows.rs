//! Carries vector indexes over a merge. Rows keep their numbers and their leaves; each output records where they now are.

use std::sync::Arc;

use super::files::{IndexFiles, NO_NUMBER};
use crate::error::{ErrorKind, Result};
use crate::format::segment::MergePart;
use crate::lsm::{IndexedRows, Segment, VectorIndex};
use crate::namespace::{Namespace, is_missing};
use crate::types::WalSeq;

/// The numbers that one index gives the rows of a merge's inputs.
struct InputNumbers {
    index: Arc<VectorIndex>,
    /// By input, then by row; empty for an input that the index does not cover.
    row_numbers: Vec<Vec<u32>>,
}

/// The indexed rows of a merge.
pub(in crate::maintain) struct MovedRows<'a> {
    files: IndexFiles<'a>,
    indexes: Vec<InputNumbers>,
}

impl<'a> MovedRows<'a> {
    /// Reads the numbers of the inputs' rows. Those of an unreadable row map are left without an index, and get a new one later.
    pub(in crate::maintain) async fn read(
        namespace: &'a Namespace,
        claim: WalSeq,
        inputs: &[Arc<Segment>],
    ) -> Result<Self> {
        let (storage, mut indexes) = (namespace.shared.index_storage(), Vec::<InputNumbers>::new());
        for (input, segment) in inputs.iter().enumerate() {
            for indexed in &segment.vector_indexes {
                let member_rows = match storage.member_rows(indexed, segment.rows).await {
                    Err(error) if error.kind() == ErrorKind::Corrupted || is_missing(&error) => {
                        namespace.shared.report_damage(&error);
                        continue;
                    }
                    outcome => outcome?,
                };
                let mut row_numbers = vec![NO_NUMBER; segment.rows as usize];
                // A segment's row count fits in a u32.
                member_rows.for_each(segment.rows as u32, |entry| {
                    row_numbers[entry.row as usize] = entry.number;
                });
                let is_same_index =
                    |earlier_input: &InputNumbers| earlier_input.index == indexed.index;
                let position = indexes
                    .iter()
                    .position(is_same_index)
                    .unwrap_or(indexes.len());
                if position == indexes.len() {
                    indexes.push(InputNumbers {
                        index: Arc::clone(&indexed.index),
                        row_numbers: vec![Vec::new(); inputs.len()],
                    });
                }
                indexes[position].row_numbers[input] = row_numbers;
            }
        }
        Ok(Self {
            files: IndexFiles::new(namespace, claim),
            indexes,
        })
    }

    /// Returns the indexes that cover the rows of an output, after uploading their row maps.
    pub(in crate::maintain) async fn store(
        &mut self,
        output: &MergePart,
    ) -> Result<Vec<IndexedRows>> {
        let mut output_indexes = Vec::new();
        for InputNumbers { index, row_numbers } in &self.indexes {
            let output_numbers: Vec<u32> = output
                .origins()
                .map(|(input, row)| {
                    row_numbers[input]
                        .get(row as usize)
                        .copied()
                        .unwrap_or(NO_NUMBER)
                })
                .collect();
            if let Some((rows, numbering)) = self.files.store_numbers(output_numbers).await? {
                output_indexes.push(IndexedRows {
                    index: Arc::clone(index),
                    rows,
                    numbering,
                });
            }
        }
        Ok(output_indexes)
    }
}
