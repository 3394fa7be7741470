//! Arrow arrays as the values that a client would send. Reads each type in place: `arrow-cast` would add minutes to a cold build.

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Date64Type, Decimal128Type, Float16Type, Float32Type, Float64Type, Int8Type,
    Int16Type, Int32Type, Int64Type, TimestampMicrosecondType, TimestampMillisecondType,
    TimestampNanosecondType, TimestampSecondType, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use arrow_array::{Array, ArrayRef, ArrowPrimitiveType};
use arrow_schema::{DataType, TimeUnit};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::types::Timestamp;
use crate::types::document::RawValue;

const DAY_MS: i64 = 86_400_000;

/// The values of a column. Errors: the column's type, if unsupported.
pub(super) fn values(column: &dyn Array) -> Result<Vec<RawValue>, DataType> {
    Ok(match column.data_type() {
        DataType::Null => vec![RawValue::Null; column.len()],
        DataType::Boolean => cells(column.as_boolean(), RawValue::Bool),
        DataType::Int8 => primitives::<Int8Type>(column, integer),
        DataType::Int16 => primitives::<Int16Type>(column, integer),
        DataType::Int32 => primitives::<Int32Type>(column, integer),
        DataType::Int64 => primitives::<Int64Type>(column, integer),
        DataType::UInt8 => primitives::<UInt8Type>(column, integer),
        DataType::UInt16 => primitives::<UInt16Type>(column, integer),
        DataType::UInt32 => primitives::<UInt32Type>(column, integer),
        DataType::UInt64 => primitives::<UInt64Type>(column, |value| {
            i64::try_from(value).map_or(RawValue::Uint(value), RawValue::Int)
        }),
        DataType::Float16 => primitives::<Float16Type>(column, float),
        DataType::Float32 => primitives::<Float32Type>(column, float),
        DataType::Float64 => primitives::<Float64Type>(column, float),
        DataType::Decimal128(_, scale) => {
            let unit = 10_f64.powi(i32::from(*scale));
            primitives::<Decimal128Type>(column, |value| float(value as f64 / unit))
        }
        DataType::Date32 => {
            primitives::<Date32Type>(column, |days| datetime(i64::from(days) * DAY_MS))
        }
        DataType::Date64 => primitives::<Date64Type>(column, datetime),
        DataType::Timestamp(unit, _) => timestamps(column, *unit),
        DataType::Utf8 => cells(column.as_string::<i32>(), text),
        DataType::LargeUtf8 => cells(column.as_string::<i64>(), text),
        DataType::Utf8View => cells(column.as_string_view(), text),
        DataType::Binary => cells(column.as_binary::<i32>(), binary),
        DataType::LargeBinary => cells(column.as_binary::<i64>(), binary),
        DataType::BinaryView => cells(column.as_binary_view(), binary),
        DataType::Dictionary(..) => {
            // Not `take`: it allocates for the average entry, however small the chosen ones are.
            let entries = column.as_any_dictionary().values();
            let value = |key: Option<usize>| match key {
                Some(key) => Ok(values(&entries.slice(key, 1))?.swap_remove(0)),
                None => Ok(RawValue::Null),
            };
            keys(column).map(value).collect::<Result<_, DataType>>()?
        }
        DataType::List(_) => lists(column.as_list::<i32>().iter())?,
        DataType::LargeList(_) => lists(column.as_list::<i64>().iter())?,
        DataType::FixedSizeList(..) => lists(column.as_fixed_size_list().iter())?,
        other => return Err(other.clone()),
    })
}

/// The keys of a dictionary column.
pub(super) fn keys(column: &dyn Array) -> impl Iterator<Item = Option<usize>> {
    let dictionary = column.as_any_dictionary();
    let keys = if dictionary.values().is_empty() {
        Vec::new()
    } else {
        dictionary.normalized_keys()
    };
    (0..column.len()).map(move |row| keys.get(row).copied().filter(|_| column.is_valid(row)))
}

fn cells<T>(
    cells: impl IntoIterator<Item = Option<T>>,
    value: impl Fn(T) -> RawValue,
) -> Vec<RawValue> {
    cells
        .into_iter()
        .map(|cell| cell.map_or(RawValue::Null, &value))
        .collect()
}

fn primitives<T: ArrowPrimitiveType>(
    column: &dyn Array,
    value: impl Fn(T::Native) -> RawValue,
) -> Vec<RawValue> {
    cells(column.as_primitive::<T>(), value)
}

/// Reads timestamps of any zone: Arrow stores them all in UTC.
fn timestamps(column: &dyn Array, unit: TimeUnit) -> Vec<RawValue> {
    match unit {
        TimeUnit::Second => primitives::<TimestampSecondType>(column, |seconds| {
            seconds.checked_mul(1_000).map_or(RawValue::Null, datetime)
        }),
        TimeUnit::Millisecond => primitives::<TimestampMillisecondType>(column, datetime),
        TimeUnit::Microsecond => {
            primitives::<TimestampMicrosecondType>(column, |us| datetime(us / 1_000))
        }
        TimeUnit::Nanosecond => {
            primitives::<TimestampNanosecondType>(column, |ns| datetime(ns / 1_000_000))
        }
    }
}

fn integer(value: impl Into<i64>) -> RawValue {
    RawValue::Int(value.into())
}

fn float(value: impl Into<f64>) -> RawValue {
    match value.into() {
        // NaN conventionally marks a missing number.
        value if value.is_nan() => RawValue::Null,
        value => RawValue::Float(value),
    }
}

fn datetime(ms: i64) -> RawValue {
    text(&Timestamp(ms).to_rfc3339())
}

fn text(text: &str) -> RawValue {
    RawValue::String(text.into())
}

fn binary(bytes: &[u8]) -> RawValue {
    text(&STANDARD.encode(bytes))
}

fn lists(lists: impl Iterator<Item = Option<ArrayRef>>) -> Result<Vec<RawValue>, DataType> {
    lists
        .map(|items| items.map_or(Ok(RawValue::Null), |items| list(&items)))
        .collect()
}

fn list(items: &dyn Array) -> Result<RawValue, DataType> {
    let is_dense = items.null_count() == 0 && !items.is_empty();
    Ok(match items.data_type() {
        DataType::Float16 if is_dense => vector::<Float16Type>(items),
        DataType::Float32 if is_dense => vector::<Float32Type>(items),
        DataType::Float64 if is_dense => vector::<Float64Type>(items),
        _ => {
            let mut items = values(items)?;
            items.retain(|item| *item != RawValue::Null);
            RawValue::Array(items)
        }
    })
}

fn vector<T: ArrowPrimitiveType<Native: Into<f64>>>(items: &dyn Array) -> RawValue {
    let components = items.as_primitive::<T>().values().iter();
    RawValue::Numbers {
        values: components.map(|component| (*component).into()).collect(),
        integers: false,
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::*;

    use super::*;

    #[test]
    fn arrow_arrays_of_any_width_unit_or_encoding_give_the_same_value_and_keep_nulls() {
        let check = |expected_value: RawValue, columns: &[&dyn Array]| {
            for column in columns {
                assert_eq!(
                    values(*column),
                    Ok(vec![expected_value.clone()]),
                    "{column:?}"
                );
                assert_eq!(
                    values(&new_null_array(column.data_type(), 1)),
                    Ok(vec![RawValue::Null]),
                    "{column:?}"
                );
            }
        };
        check(
            RawValue::Int(7),
            &[
                &Int8Array::from(vec![7]),
                &Int16Array::from(vec![7]),
                &Int32Array::from(vec![7]),
                &UInt8Array::from(vec![7]),
                &UInt16Array::from(vec![7]),
                &UInt32Array::from(vec![7]),
                &UInt64Array::from(vec![7]),
            ],
        );
        let decimal = Decimal128Array::from(vec![150])
            .with_precision_and_scale(5, 2)
            .unwrap();
        check(
            RawValue::Float(1.5),
            &[
                &Float16Array::from(vec![half::f16::from_f32(1.5)]),
                &Float32Array::from(vec![1.5]),
                &decimal,
            ],
        );
        check(RawValue::Null, &[&Float64Array::from(vec![f64::NAN])]);
        check(
            datetime(86_400_000),
            &[
                &Date32Array::from(vec![1]),
                &Date64Array::from(vec![DAY_MS]),
                &TimestampSecondArray::from(vec![86_400]).with_timezone("+02:00"),
                &TimestampMillisecondArray::from(vec![DAY_MS]),
                &TimestampMicrosecondArray::from(vec![DAY_MS * 1_000]),
                &TimestampNanosecondArray::from(vec![DAY_MS * 1_000_000]),
            ],
        );
        let (base64_texts, bytes) = (vec!["YQ=="], vec![&b"a"[..]]);
        check(
            text("YQ=="),
            &[
                &LargeStringArray::from(base64_texts.clone()),
                &StringViewArray::from(base64_texts.clone()),
                &Int8DictionaryArray::from_iter(base64_texts),
                &BinaryArray::from(bytes.clone()),
                &LargeBinaryArray::from(bytes.clone()),
                &BinaryViewArray::from(bytes),
            ],
        );
        check(
            RawValue::Numbers {
                values: vec![0.5],
                integers: false,
            },
            &[
                &LargeListArray::from_iter_primitive::<Float64Type, _, _>([Some([Some(0.5)])]),
                &FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(
                    [Some([Some(0.5)])],
                    1,
                ),
            ],
        );
        check(
            RawValue::Array(vec![RawValue::Int(1)]),
            &[&ListArray::from_iter_primitive::<Int32Type, _, _>([Some(
                [None, Some(1)],
            )])],
        );
    }
}
