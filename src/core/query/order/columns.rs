//! The sort key columns of one batch.

use arrow_array::{Float64Array, RecordBatch};

use super::BoundKey;
use crate::filter::Target;
use crate::query::key;
use crate::rows::ComputedColumn;
use crate::rows::{self, ScalarColumn};

/// The columns of an order's keys, types resolved; the id comes last.
pub(super) struct KeyColumns<'a> {
    columns: Vec<(Option<ScalarColumn<'a>>, bool)>,
}

impl<'a> KeyColumns<'a> {
    /// Resolves the columns for an order by attributes; an absent column reads as missing.
    pub(super) fn for_keys(keys: &[BoundKey], batch: &'a RecordBatch) -> Self {
        let id = ScalarColumn::of(rows::id_column(batch).as_ref());
        let mut columns: Vec<_> = keys
            .iter()
            .map(|key| {
                let column = match key.target {
                    Target::Id => id,
                    Target::Attribute(attr) => scalar_column(attr, batch),
                };
                (column, key.descending)
            })
            .collect();
        columns.push((id, false));
        Self { columns }
    }

    /// Resolves the columns for an order by score, given one score per row.
    pub(super) fn for_scores(
        has_tiers: bool,
        scores: &'a Float64Array,
        batch: &'a RecordBatch,
    ) -> Self {
        let id = ScalarColumn::of(rows::id_column(batch).as_ref());
        let tiers = has_tiers.then(|| (scalar_column(ComputedColumn::Tier.id(), batch), true));
        let columns = tiers
            .into_iter()
            .chain([(Some(ScalarColumn::Float(scores)), true), (id, false)]);
        Self {
            columns: columns.collect(),
        }
    }

    /// Writes the key of a row.
    pub(super) fn encode(&self, row: usize, out: &mut Vec<u8>) {
        out.clear();
        for (column, descending) in &self.columns {
            let start = out.len();
            key::encode(*column, row, out);
            if *descending {
                out[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
    }
}

/// The scalars of an attribute in a batch.
pub(super) fn scalar_column(
    attr: crate::types::AttrId,
    batch: &RecordBatch,
) -> Option<ScalarColumn<'_>> {
    rows::column(batch, attr).and_then(|column| ScalarColumn::of(column.as_ref()))
}
