//! Applying patches to a batch of rows.

use arrow_array::{Array, RecordBatch};
use arrow_schema::ArrowError;
use arrow_select::interleave;

use super::layout;
use crate::error::{Error, Result};
use crate::types::AttrId;

/// The rows of a patch batch that set an attribute, possibly to null.
#[derive(Debug, Clone)]
pub struct PatchedAttribute {
    /// The attribute.
    pub attr: AttrId,
    /// Row numbers in the patch batch, ascending.
    pub rows: Vec<u32>,
}

/// Returns `batch` with the patches applied; `patch_rows` maps each row of `batch` to its row in `patches`.
///
/// Both batches must have the same schema. Errors: `Internal` if they do not, or if a row is out of range.
pub fn overlay(
    batch: &RecordBatch,
    patches: &RecordBatch,
    patched: &[PatchedAttribute],
    patch_rows: &[u32],
) -> Result<RecordBatch> {
    if patch_rows.len() != batch.num_rows() {
        return Err(Error::internal(format!(
            "{} patches for {} rows",
            patch_rows.len(),
            batch.num_rows()
        )));
    }
    let mut columns = batch.columns().to_vec();
    for attribute in patched {
        let name = layout::column_name(attribute.attr);
        let column_index = batch.schema_ref().index_of(&name).map_err(arrow_error)?;
        let source = layout::column(patches, attribute.attr)
            .ok_or_else(|| Error::internal(format!("patches have no column `{name}`")))?;
        let is_patched = |row: u32| attribute.rows.binary_search(&row).is_ok();
        if !patch_rows.iter().any(|row| is_patched(*row)) {
            continue;
        }
        if let Some(row) = patch_rows.iter().find(|row| **row as usize >= source.len()) {
            let text = format!("row {row} of {} patches", source.len());
            return Err(Error::internal(text));
        }
        let indices: Vec<(usize, usize)> = patch_rows
            .iter()
            .enumerate()
            .map(|(row, patch)| {
                if is_patched(*patch) {
                    (1, *patch as usize)
                } else {
                    (0, row)
                }
            })
            .collect();
        let sources = [columns[column_index].as_ref(), source.as_ref()];
        columns[column_index] = interleave::interleave(&sources, &indices).map_err(arrow_error)?;
    }
    RecordBatch::try_new(batch.schema(), columns).map_err(arrow_error)
}

fn arrow_error(error: ArrowError) -> Error {
    Error::internal("cannot patch a batch of rows").with_source(error)
}

#[cfg(test)]
mod tests {
    use arrow_array::cast::AsArray;
    use arrow_array::types::Int64Type;

    use super::*;
    use crate::error::ErrorKind;
    use crate::rows::RowsBuilder;
    use crate::types::{AttributeType, DocId, IdKind, NamespaceSchema, ScalarType, Value};

    const A: AttrId = AttrId(0);
    const B: AttrId = AttrId(1);

    fn schema(names: &[&str]) -> NamespaceSchema {
        let mut schema = NamespaceSchema {
            id_kind: Some(IdKind::Uint),
            ..NamespaceSchema::default()
        };
        for name in names {
            let kind = AttributeType::Scalar(ScalarType::Int);
            schema.add(name, kind, true).expect("there is room");
        }
        schema
    }

    /// Rows of `a` and `b`, ids from 0.
    fn batch(rows: &[[Option<i64>; 2]]) -> RecordBatch {
        let mut builder = RowsBuilder::new(&schema(&["a", "b"]), rows.len());
        for (id, row) in (0..).zip(rows) {
            for (at, cell) in row.iter().enumerate() {
                let column = builder.column(at).expect("a column");
                match cell {
                    None => column.push_null(),
                    Some(value) => column.push(&Value::Int(*value)).expect("an integer"),
                }
            }
            builder.end_row(DocId::Uint(id));
        }
        builder.finish().expect("a batch").1
    }

    fn cells(batch: &RecordBatch) -> Vec<[Option<i64>; 2]> {
        let of = |attr| {
            layout::column(batch, attr)
                .expect("a column")
                .as_primitive::<Int64Type>()
        };
        of(A).iter().zip(of(B)).map(|(a, b)| [a, b]).collect()
    }

    fn given(attr: AttrId, rows: &[u32]) -> PatchedAttribute {
        let rows = rows.to_vec();
        PatchedAttribute { attr, rows }
    }

    #[test]
    fn overlay_applies_patched_values_including_null_and_keeps_the_rest() {
        let current = batch(&[[Some(1), Some(2)], [Some(3), None], [None, Some(6)]]);
        let patches = batch(&[[Some(10), None], [None, None], [None, Some(12)]]);
        // Row 0 names `a`, row 1 both, row 2 `b`; one of them patches two rows.
        let given = [given(A, &[0, 1]), given(B, &[1, 2])];
        for (patch_rows, expected) in [
            (
                [0, 1, 2],
                [[Some(10), Some(2)], [None, None], [None, Some(12)]],
            ),
            (
                [2, 2, 0],
                [
                    [Some(1), Some(12)],
                    [Some(3), Some(12)],
                    [Some(10), Some(6)],
                ],
            ),
            ([1, 0, 1], [[None, None], [Some(10), None], [None, None]]),
        ] {
            let patched = overlay(&current, &patches, &given, &patch_rows).expect("a batch");
            assert_eq!(cells(&patched), expected, "{patch_rows:?}");
            assert_eq!(patched.column(0), current.column(0), "{patch_rows:?}");
        }
    }

    #[test]
    fn overlay_of_empty_patch_or_empty_batch_changes_nothing() {
        let current = batch(&[[Some(1), Some(2)]]);
        let patches = batch(&[[Some(9), Some(9)]]);
        let same = overlay(&current, &patches, &[given(A, &[])], &[0]).expect("a batch");
        assert_eq!(cells(&same), [[Some(1), Some(2)]]);
        let none = overlay(&batch(&[]), &patches, &[given(A, &[0])], &[]).expect("a batch");
        assert_eq!(none.num_rows(), 0);
    }

    #[test]
    fn overlay_of_mismatched_batches_is_an_internal_error() {
        let current = batch(&[[Some(1), Some(2)], [None, None]]);
        let patches = batch(&[[Some(9), Some(9)]]);
        let narrow = RowsBuilder::new(&schema(&["a"]), 0);
        let narrow = narrow.finish().expect("a batch").1;
        for (what, current, patches, given, patch_rows) in [
            ("too few rows", &current, &patches, given(A, &[0]), vec![0]),
            (
                "a row beyond",
                &current,
                &patches,
                given(A, &[0, 1]),
                vec![0, 1],
            ),
            (
                "no such patch",
                &current,
                &narrow,
                given(B, &[0]),
                vec![0, 0],
            ),
            ("no such column", &narrow, &patches, given(B, &[0]), vec![]),
        ] {
            let error = overlay(current, patches, &[given], &patch_rows).expect_err(what);
            assert_eq!(error.kind(), ErrorKind::Internal, "{what}: {error}");
        }
    }
}
