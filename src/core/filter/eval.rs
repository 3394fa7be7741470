//! Evaluates a bound filter over the rows of a batch: one typed loop per leaf, one bitmap per node.

use std::cmp::Ordering;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ListArray, RecordBatch};
use arrow_buffer::NullBuffer;

use super::bound::{BoundFilter, Comparison, Target};
use super::json::PathTest;
use super::mask::RowMask;
use super::members::Members;
use super::tokens::TokenTest;
use crate::error::cancellation::checkpoint;
use crate::rows::{self, ScalarColumn};
use crate::types::{AttrId, Value};

/// Finds the rows a filter matches. A column missing from the batch is read as all null.
pub fn eval(filter: &BoundFilter, batch: &RecordBatch) -> RowMask {
    eval_with(filter, batch, &mut |_, _| None)
}

/// Like [`eval`], but reads texts only for the token tests whose rows `look_up` does not return.
pub fn eval_with(
    filter: &BoundFilter,
    batch: &RecordBatch,
    look_up: &mut dyn FnMut(AttrId, &TokenTest) -> Option<RowMask>,
) -> RowMask {
    checkpoint();
    let len = batch.num_rows();
    match filter {
        BoundFilter::Constant(true) => RowMask::all(len),
        BoundFilter::Constant(false) => RowMask::none(len),
        BoundFilter::And(children) => {
            let mut mask = RowMask::all(len);
            for child in children {
                let child_mask = match child {
                    // Parsing is the cost, so it skips the rows that have failed.
                    BoundFilter::Json { attr, test } => passes_json(batch, *attr, test, &mask),
                    _ => eval_with(child, batch, look_up),
                };
                mask.and(&child_mask);
            }
            mask
        }
        BoundFilter::Or(children) => {
            let mut mask = RowMask::none(len);
            for child in children {
                mask.or(&eval_with(child, batch, look_up));
            }
            mask
        }
        BoundFilter::Not(child) => {
            let mut mask = eval_with(child, batch, look_up);
            mask.not();
            mask
        }
        BoundFilter::Missing(attr) => {
            let mut mask = non_null_mask(column(batch, Target::Attribute(*attr)), len);
            mask.not();
            mask
        }
        BoundFilter::Compare {
            target,
            comparison,
            operand,
        } => {
            let Some(column) = column(batch, *target) else {
                return compare_absent_column(*comparison, len);
            };
            compare(column, *comparison, operand)
        }
        BoundFilter::In { target, members } => column(batch, *target)
            .map_or_else(|| RowMask::none(len), |column| is_in(column, members)),
        BoundFilter::AnyElement {
            attr,
            comparison,
            operand,
        } => column(batch, Target::Attribute(*attr)).map_or_else(
            || RowMask::none(len),
            |column| any_element(column, *comparison, operand),
        ),
        BoundFilter::AnyBetween { attr, texts } => column(batch, Target::Attribute(*attr))
            .map_or_else(
                || RowMask::none(len),
                |column| any_text(column, &|text| (&*texts.start..&*texts.end).contains(&text)),
            ),
        BoundFilter::Json { attr, test } => passes_json(batch, *attr, test, &RowMask::all(len)),
        BoundFilter::Tokens { attr, test } => match column(batch, Target::Attribute(*attr)) {
            Some(column) => look_up(*attr, test).unwrap_or_else(|| has_tokens(column, test)),
            None => RowMask::none(len),
        },
        BoundFilter::Matches { target, pattern } => column(batch, *target).map_or_else(
            || RowMask::none(len),
            |column| any_text(column, &|text| pattern.matches(text)),
        ),
    }
}

fn column(batch: &RecordBatch, target: Target) -> Option<&dyn Array> {
    match target {
        Target::Id => Some(rows::id_column(batch).as_ref()),
        Target::Attribute(attr) => rows::column(batch, attr).map(AsRef::as_ref),
    }
}

fn non_null_mask(column: Option<&dyn Array>, len: usize) -> RowMask {
    match column.map(Array::nulls) {
        None => RowMask::none(len),
        Some(None) => RowMask::all(len),
        Some(Some(nulls)) => validity(nulls),
    }
}

fn validity(nulls: &NullBuffer) -> RowMask {
    let words = nulls.inner().bit_chunks().iter_padded().collect();
    RowMask::from_words(words, nulls.len())
}

/// A missing value sorts below everything.
fn matches_missing(comparison: Comparison) -> bool {
    matches!(comparison, Comparison::Lt | Comparison::Lte)
}

fn compare_absent_column(comparison: Comparison, len: usize) -> RowMask {
    if matches_missing(comparison) {
        RowMask::all(len)
    } else {
        RowMask::none(len)
    }
}

fn compare(column: &dyn Array, comparison: Comparison, operand: &Value) -> RowMask {
    let mut mask = compare_values(column, comparison, operand);
    // Override the results computed from the undefined values under nulls.
    if let Some(nulls) = column.nulls() {
        let valid_rows = validity(nulls);
        if matches_missing(comparison) {
            let mut missing_rows = valid_rows;
            missing_rows.not();
            mask.or(&missing_rows);
        } else {
            mask.and(&valid_rows);
        }
    }
    mask
}

fn compare_values(column: &dyn Array, comparison: Comparison, operand: &Value) -> RowMask {
    let len = column.len();
    if let (Some(list), Value::Array(operands)) = (column.as_list_opt::<i32>(), operand) {
        return RowMask::from_fn(len, |row| list_equals(list, row, operands));
    }
    match (ScalarColumn::of(column), operand) {
        (Some(ScalarColumn::Int(array)), Value::Int(operand)) => {
            compare_numbers(array.values(), *operand, comparison)
        }
        (Some(ScalarColumn::Uint(array)), Value::Uint(operand)) => {
            compare_numbers(array.values(), *operand, comparison)
        }
        (Some(ScalarColumn::Float(array)), Value::Float(operand)) => {
            compare_numbers(array.values(), *operand, comparison)
        }
        (Some(ScalarColumn::Datetime(array)), Value::Datetime(operand)) => {
            compare_numbers(array.values(), operand.0, comparison)
        }
        (Some(ScalarColumn::Bool(array)), Value::Bool(operand)) => {
            RowMask::from_fn(len, |row| holds(comparison, array.value(row).cmp(operand)))
        }
        (Some(ScalarColumn::Uuid(array)), Value::Uuid(operand)) => {
            let (uuids, operand) = (array.value_data().as_chunks().0, operand.as_u128());
            RowMask::from_fn(len, |row| {
                holds(comparison, u128::from_be_bytes(uuids[row]).cmp(&operand))
            })
        }
        (Some(ScalarColumn::String(array)), Value::String(operand))
            if comparison == Comparison::Eq =>
        {
            let (offsets, bytes, operand) = (
                array.value_offsets(),
                array.value_data(),
                operand.as_bytes(),
            );
            RowMask::from_fn(len, |row| {
                let value = &bytes[offsets[row] as usize..offsets[row + 1] as usize];
                // Names and keys differ most often at their end.
                value.last() == operand.last() && value == operand
            })
        }
        (Some(ScalarColumn::String(array)), Value::String(operand)) => {
            let operand = operand.as_bytes();
            RowMask::from_fn(len, |row| {
                holds(comparison, array.value(row).as_bytes().cmp(operand))
            })
        }
        // Rows and operand of different types never compare; binding makes this unreachable.
        _ => RowMask::none(len),
    }
}

/// Uses a separate loop per comparison, so that each is a tight numeric loop.
fn compare_numbers<T: PartialOrd + Copy>(
    values: &[T],
    operand: T,
    comparison: Comparison,
) -> RowMask {
    let len = values.len();
    match comparison {
        Comparison::Eq => RowMask::from_fn(len, |row| values[row] == operand),
        Comparison::Lt => RowMask::from_fn(len, |row| values[row] < operand),
        Comparison::Lte => RowMask::from_fn(len, |row| values[row] <= operand),
        Comparison::Gt => RowMask::from_fn(len, |row| values[row] > operand),
        Comparison::Gte => RowMask::from_fn(len, |row| values[row] >= operand),
    }
}

fn holds(comparison: Comparison, order: Ordering) -> bool {
    match comparison {
        Comparison::Eq => order.is_eq(),
        Comparison::Lt => order.is_lt(),
        Comparison::Lte => order.is_le(),
        Comparison::Gt => order.is_gt(),
        Comparison::Gte => order.is_ge(),
    }
}

/// The elements of a row's list as a range of the child array.
fn elements(list: &ListArray, row: usize) -> std::ops::Range<usize> {
    let offsets = list.value_offsets();
    let row_start = |row: usize| usize::try_from(offsets[row]).unwrap_or(0);
    row_start(row)..row_start(row + 1)
}

fn list_equals(list: &ListArray, row: usize, expected: &[Value]) -> bool {
    let range = elements(list, row);
    if range.len() != expected.len() {
        return false;
    }
    let child = ScalarColumn::of(list.values().as_ref());
    range
        .zip(expected)
        .all(|(element, expected)| match (child, expected) {
            (Some(ScalarColumn::Int(array)), Value::Int(expected)) => {
                array.value(element) == *expected
            }
            (Some(ScalarColumn::Uint(array)), Value::Uint(expected)) => {
                array.value(element) == *expected
            }
            (Some(ScalarColumn::Float(array)), Value::Float(expected)) => {
                array.value(element) == *expected
            }
            (Some(ScalarColumn::Datetime(array)), Value::Datetime(expected)) => {
                array.value(element) == expected.0
            }
            (Some(ScalarColumn::Bool(array)), Value::Bool(expected)) => {
                array.value(element) == *expected
            }
            (Some(ScalarColumn::Uuid(array)), Value::Uuid(expected)) => {
                array.value(element) == expected.as_bytes()
            }
            (Some(ScalarColumn::String(array)), Value::String(expected)) => {
                array.value(element) == expected.as_ref()
            }
            _ => false,
        })
}

fn is_in(column: &dyn Array, members: &Members) -> RowMask {
    present_rows_where(column, |slots, scan| with_member_test(slots, members, scan))
}

fn any_element(column: &dyn Array, comparison: Comparison, operand: &Value) -> RowMask {
    present_rows_where(column, |slots, scan| {
        with_order_test(slots, operand, &|order| holds(comparison, order), scan)
    })
}

fn passes_json(batch: &RecordBatch, attr: AttrId, test: &PathTest, rows: &RowMask) -> RowMask {
    RowMask::from_fn(batch.num_rows(), |row| {
        rows.contains(row) && test.holds(rows::json::value_at(batch, attr, row).as_ref())
    })
}

fn any_text(column: &dyn Array, passes: &impl Fn(&str) -> bool) -> RowMask {
    present_rows_where(column, |slots, scan| match slots {
        ScalarColumn::String(array) => Some(scan(&|slot| passes(array.value(slot)))),
        _ => None,
    })
}

fn has_tokens(column: &dyn Array, test: &TokenTest) -> RowMask {
    let list = column.as_list_opt::<i32>();
    let values = match list {
        Some(list) => ScalarColumn::of(list.values().as_ref()),
        None => ScalarColumn::of(column),
    };
    let Some(ScalarColumn::String(values)) = values else {
        return RowMask::none(column.len());
    };
    let mut matcher = test.matcher();
    RowMask::from_fn(column.len(), |row| {
        let slots = match list {
            _ if column.is_null(row) => return false,
            Some(list) => elements(list, row),
            None => row..row + 1,
        };
        matcher.matches_texts(slots.map(|slot| values.value(slot)))
    })
}

/// Applies a per-slot predicate to the rows of a column.
type Scan<'a> = &'a dyn Fn(&dyn Fn(usize) -> bool) -> RowMask;

/// Finds the non-null rows whose value, or any list element, satisfies a predicate. `with_test` receives the value array
/// and a scan to run its predicate with; it returns `None` on a type mismatch.
fn present_rows_where(
    column: &dyn Array,
    with_test: impl FnOnce(ScalarColumn<'_>, Scan<'_>) -> Option<RowMask>,
) -> RowMask {
    let len = column.len();
    let matches = if let Some(list) = column.as_list_opt::<i32>() {
        ScalarColumn::of(list.values().as_ref()).and_then(|child| {
            with_test(child, &|test| {
                RowMask::from_fn(len, |row| elements(list, row).any(test))
            })
        })
    } else {
        ScalarColumn::of(column)
            .and_then(|scalar| with_test(scalar, &|test| RowMask::from_fn(len, test)))
    };
    let mut mask = matches.unwrap_or_else(|| RowMask::none(len));
    if let Some(nulls) = column.nulls() {
        mask.and(&validity(nulls));
    }
    mask
}

/// Calls `scan` with a predicate that compares one slot with the operand; `None` on a type mismatch.
fn with_order_test(
    column: ScalarColumn<'_>,
    operand: &Value,
    holds: &dyn Fn(Ordering) -> bool,
    scan: Scan<'_>,
) -> Option<RowMask> {
    Some(match (column, operand) {
        (ScalarColumn::Bool(array), Value::Bool(operand)) => {
            scan(&|slot| holds(array.value(slot).cmp(operand)))
        }
        (ScalarColumn::Int(array), Value::Int(operand)) => {
            scan(&|slot| holds(array.value(slot).cmp(operand)))
        }
        (ScalarColumn::Uint(array), Value::Uint(operand)) => {
            scan(&|slot| holds(array.value(slot).cmp(operand)))
        }
        (ScalarColumn::Float(array), Value::Float(operand)) => {
            scan(&|slot| array.value(slot).partial_cmp(operand).is_some_and(holds))
        }
        (ScalarColumn::Datetime(array), Value::Datetime(operand)) => {
            scan(&|slot| holds(array.value(slot).cmp(&operand.0)))
        }
        (ScalarColumn::Uuid(array), Value::Uuid(operand)) => {
            scan(&|slot| holds(array.value(slot).cmp(operand.as_bytes())))
        }
        (ScalarColumn::String(array), Value::String(operand)) => {
            scan(&|slot| holds(array.value(slot).as_bytes().cmp(operand.as_bytes())))
        }
        _ => return None,
    })
}

/// Calls `scan` with a membership predicate on one slot; `None` on a type mismatch.
fn with_member_test(
    column: ScalarColumn<'_>,
    members: &Members,
    scan: Scan<'_>,
) -> Option<RowMask> {
    Some(match (column, members) {
        (ScalarColumn::Bool(array), Members::Bools(is_member)) => {
            scan(&|slot| is_member[usize::from(array.value(slot))])
        }
        (ScalarColumn::Int(array), Members::Ints(sorted)) => {
            scan(&|slot| sorted.binary_search(&array.value(slot)).is_ok())
        }
        (ScalarColumn::Datetime(array), Members::Ints(sorted)) => {
            scan(&|slot| sorted.binary_search(&array.value(slot)).is_ok())
        }
        (ScalarColumn::Uint(array), Members::Uints(sorted)) => {
            scan(&|slot| sorted.binary_search(&array.value(slot)).is_ok())
        }
        (ScalarColumn::Float(array), Members::Floats(sorted)) => scan(&|slot| {
            let value = array.value(slot) + 0.0;
            sorted
                .binary_search_by(|member| member.total_cmp(&value))
                .is_ok()
        }),
        (ScalarColumn::Uuid(array), Members::Uuids(sorted)) => scan(&|slot| {
            sorted
                .binary_search_by(|member| member.as_bytes()[..].cmp(array.value(slot)))
                .is_ok()
        }),
        (ScalarColumn::String(array), Members::Strings(sorted)) => scan(&|slot| {
            sorted
                .binary_search_by(|member| member.as_bytes().cmp(array.value(slot).as_bytes()))
                .is_ok()
        }),
        _ => return None,
    })
}
