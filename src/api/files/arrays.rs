//! Arrow arrays as the values that a client would send. Reads each type in place: `arrow-cast` would add minutes to a cold build.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Date64Type, Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type,
    DurationMicrosecondType, DurationMillisecondType, DurationNanosecondType, DurationSecondType,
    Float16Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    Time32MillisecondType, Time32SecondType, Time64MicrosecondType, Time64NanosecondType,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType,
    TimestampSecondType, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use arrow_array::{Array, ArrayRef, ArrowPrimitiveType, MapArray, OffsetSizeTrait, StructArray};
use arrow_schema::{DataType, TimeUnit};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use uuid::Uuid;

use super::decimals::Decimal;
use super::plan::{ROUNDED_COMPONENT_MAX, VECTOR_DIMS_MIN};
use crate::types::document::RawValue;
use crate::types::{AttributeType, ScalarType, Timestamp};

const DAY_MS: i64 = 86_400_000;
const SECOND_NS: i64 = 1_000_000_000;
const MILLISECOND_NS: i64 = 1_000_000;
pub(super) const UUID_BYTES: i32 = 16;

/// The reason why a column cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Unreadable {
    /// No attribute can hold this type.
    Type(DataType),
    /// This decimal does not fit the attribute's integer type.
    LargeInteger(String),
}

/// A way in which values differ from those of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Conversion {
    DroppedListNulls,
    MissingForNan,
    RoundedDecimals,
    TruncatedTimes,
    DurationsInSeconds,
    PeriodStarts,
}

/// The meaning of a column's lists. A null is left out of a list, but that would move the later components of a vector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ListKind {
    #[default]
    Plain,
    Vector,
    /// The attribute has no type yet.
    Undeclared,
}

type Values = Result<Vec<RawValue>, Unreadable>;

/// Reader of the values of one attribute.
#[derive(Debug, Default)]
pub(super) struct ValueReader {
    /// The type that decimals are read as, if it is declared.
    pub(super) decimal_type: Option<ScalarType>,
    pub(super) list_kind: ListKind,
    pub(super) conversions: BTreeSet<Conversion>,
}

/// The attribute type of a column, where its values alone would suggest another.
pub(super) fn attribute_type(kind: &DataType) -> Option<AttributeType> {
    let scalar = match kind {
        DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => ScalarType::Datetime,
        DataType::Float16 | DataType::Float32 | DataType::Float64 | DataType::Duration(_) => {
            ScalarType::Float
        }
        DataType::Decimal32(_, scale)
        | DataType::Decimal64(_, scale)
        | DataType::Decimal128(_, scale)
        | DataType::Decimal256(_, scale) => Decimal::default_type(*scale),
        DataType::UInt64 => ScalarType::Uint,
        DataType::FixedSizeBinary(UUID_BYTES) => ScalarType::Uuid,
        DataType::Binary
        | DataType::LargeBinary
        | DataType::BinaryView
        | DataType::FixedSizeBinary(_) => return Some(AttributeType::Bytes),
        DataType::Dictionary(_, entries) => return attribute_type(entries),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            return match attribute_type(item.data_type())? {
                // A list of floats may be a vector.
                AttributeType::Scalar(item) if item != ScalarType::Float => {
                    Some(AttributeType::Array(item))
                }
                _ => None,
            };
        }
        _ => return None,
    };
    Some(AttributeType::Scalar(scalar))
}

impl ValueReader {
    /// The values of a column.
    pub(super) fn values(&mut self, column: &dyn Array) -> Values {
        let values = self.convert(column)?;
        let n_missing = || {
            values
                .iter()
                .filter(|value| matches!(value, RawValue::Null))
                .count()
        };
        if column.data_type().is_floating() && n_missing() > column.null_count() {
            self.conversions.insert(Conversion::MissingForNan);
        }
        Ok(values)
    }

    fn convert(&mut self, column: &dyn Array) -> Values {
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
            DataType::Float32 => {
                primitives::<Float32Type>(column, |value| float(as_printed(value)))
            }
            DataType::Float64 => primitives::<Float64Type>(column, float),
            DataType::Decimal32(_, scale) => self.decimals::<Decimal32Type>(column, *scale)?,
            DataType::Decimal64(_, scale) => self.decimals::<Decimal64Type>(column, *scale)?,
            DataType::Decimal128(_, scale) => self.decimals::<Decimal128Type>(column, *scale)?,
            DataType::Decimal256(_, scale) => self.decimals::<Decimal256Type>(column, *scale)?,
            DataType::Date32 => {
                primitives::<Date32Type>(column, |days| datetime(i64::from(days) * DAY_MS))
            }
            DataType::Date64 => primitives::<Date64Type>(column, datetime),
            DataType::Timestamp(unit, _) => self.timestamps(column, *unit),
            DataType::Time32(unit) | DataType::Time64(unit) => times_of_day(column, *unit),
            DataType::Duration(unit) => {
                self.conversions.insert(Conversion::DurationsInSeconds);
                durations(column, *unit)
            }
            DataType::Utf8 => cells(column.as_string::<i32>(), text),
            DataType::LargeUtf8 => cells(column.as_string::<i64>(), text),
            DataType::Utf8View => cells(column.as_string_view(), text),
            DataType::Binary => cells(column.as_binary::<i32>(), binary),
            DataType::LargeBinary => cells(column.as_binary::<i64>(), binary),
            DataType::BinaryView => cells(column.as_binary_view(), binary),
            DataType::FixedSizeBinary(_) => cells(column.as_fixed_size_binary(), |bytes| {
                Uuid::from_slice(bytes).map_or_else(|_| binary(bytes), |id| text(&id.to_string()))
            }),
            DataType::Dictionary(..) => {
                // Not `take`: it allocates for the average entry, however small the chosen ones are.
                let entries = column.as_any_dictionary().values();
                let value = |key: Option<usize>| match key {
                    Some(key) => Ok(self.values(&entries.slice(key, 1))?.swap_remove(0)),
                    None => Ok(RawValue::Null),
                };
                keys(column).map(value).collect::<Values>()?
            }
            DataType::List(_) => {
                let list = column.as_list::<i32>();
                self.lists(column, list.values(), &spans(list.offsets()))?
            }
            DataType::LargeList(_) => {
                let list = column.as_list::<i64>();
                self.lists(column, list.values(), &spans(list.offsets()))?
            }
            DataType::FixedSizeList(_, length) => {
                let start = |row: usize| row * *length as usize;
                let spans: Vec<_> = (0..column.len())
                    .map(|row| start(row)..start(row + 1))
                    .collect();
                self.lists(column, column.as_fixed_size_list().values(), &spans)?
            }
            DataType::Struct(_) => self.objects(column.as_struct())?,
            DataType::Map(..) => self.maps(column.as_map())?,
            other => return Err(Unreadable::Type(other.clone())),
        })
    }

    fn decimals<T: ArrowPrimitiveType<Native: Display>>(
        &mut self,
        column: &dyn Array,
        scale: i8,
    ) -> Values {
        let kind = self.decimal_type.unwrap_or(Decimal::default_type(scale));
        let read = |cell: Option<T::Native>| {
            let Some(digits) = &cell.map(|digits| digits.to_string()) else {
                return Ok(RawValue::Null);
            };
            let decimal = Decimal { digits, scale };
            let value = decimal.to_value(kind);
            let (value, is_exact) =
                value.ok_or_else(|| Unreadable::LargeInteger(decimal.to_text()))?;
            self.conversions
                .extend((!is_exact).then_some(Conversion::RoundedDecimals));
            Ok(value)
        };
        column.as_primitive::<T>().iter().map(read).collect()
    }

    /// Reads timestamps of any zone: Arrow stores them all in UTC.
    fn timestamps(&mut self, column: &dyn Array, unit: TimeUnit) -> Vec<RawValue> {
        let mut truncate = |ticks: i64, ticks_per_ms: i64| {
            let is_exact = ticks % ticks_per_ms == 0;
            self.conversions
                .extend((!is_exact).then_some(Conversion::TruncatedTimes));
            datetime(ticks.div_euclid(ticks_per_ms))
        };
        match unit {
            TimeUnit::Second => primitives::<TimestampSecondType>(column, |seconds| {
                datetime(seconds.saturating_mul(1_000))
            }),
            TimeUnit::Millisecond => primitives::<TimestampMillisecondType>(column, datetime),
            TimeUnit::Microsecond => {
                primitives::<TimestampMicrosecondType>(column, |us| truncate(us, 1_000))
            }
            TimeUnit::Nanosecond => {
                primitives::<TimestampNanosecondType>(column, |ns| truncate(ns, MILLISECOND_NS))
            }
        }
    }

    /// Reads lists, given the consecutive `spans` of their items.
    fn lists(&mut self, column: &dyn Array, items: &ArrayRef, spans: &[Range<usize>]) -> Values {
        if items.data_type().is_floating() {
            let mut lengths = (spans.iter().enumerate())
                .filter(|(row, _)| column.is_valid(*row))
                .map(|(_, span)| span.len());
            let dims = lengths.next().unwrap_or_default();
            let may_be_vectors = self.list_kind == ListKind::Undeclared
                && dims >= VECTOR_DIMS_MIN
                && lengths.all(|length| length == dims);
            let list = |(row, span): (usize, &Range<usize>)| match column.is_null(row) {
                true => Ok(RawValue::Null),
                false => self.float_list(&items.slice(span.start, span.len()), may_be_vectors),
            };
            return spans.iter().enumerate().map(list).collect();
        }
        let mut items = self.spanned_values(items, spans)?.into_iter();
        let list = |(row, span): (usize, &Range<usize>)| {
            let items = items.by_ref().take(span.len()).collect();
            match column.is_null(row) {
                true => RawValue::Null,
                false => self.without_nulls(items),
            }
        };
        Ok(spans.iter().enumerate().map(list).collect())
    }

    fn spanned_values(&mut self, items: &ArrayRef, spans: &[Range<usize>]) -> Values {
        let start = spans.first().map_or(0, |span| span.start);
        match spans.last().map_or(0, |span| span.end) - start {
            0 => Ok(Vec::new()),
            n_items => self.values(&items.slice(start, n_items)),
        }
    }

    fn float_list(
        &mut self,
        items: &dyn Array,
        may_be_vector: bool,
    ) -> Result<RawValue, Unreadable> {
        if items.null_count() > 0 || items.is_empty() {
            let items = self.values(items)?;
            // pandas saves NaN as null. The write refuses it, and names the row and the position.
            let component = |item: &RawValue| match item {
                RawValue::Float(number) => *number,
                _ => f64::NAN,
            };
            let values: Vec<f64> = items.iter().map(component).collect();
            let is_large = |number: &f64| number.abs() > ROUNDED_COMPONENT_MAX;
            let is_vector = self.list_kind == ListKind::Vector
                || (may_be_vector && !values.iter().any(is_large));
            if is_vector && !values.is_empty() {
                return Ok(RawValue::Numbers {
                    values,
                    integers: false,
                });
            }
            return Ok(self.without_nulls(items));
        }
        Ok(match items.data_type() {
            DataType::Float16 => numbers::<Float16Type>(items, f64::from),
            // A vector is stored in 32 bits again, and printing its components would take longer than all else.
            DataType::Float32 if items.len() >= VECTOR_DIMS_MIN => {
                numbers::<Float32Type>(items, f64::from)
            }
            DataType::Float32 => numbers::<Float32Type>(items, as_printed),
            _ => numbers::<Float64Type>(items, f64::from),
        })
    }

    fn without_nulls(&mut self, mut items: Vec<RawValue>) -> RawValue {
        let n_items = items.len();
        items.retain(|item| *item != RawValue::Null || self.list_kind == ListKind::Vector);
        self.conversions
            .extend((items.len() < n_items).then_some(Conversion::DroppedListNulls));
        RawValue::Array(items)
    }

    fn objects(&mut self, column: &StructArray) -> Values {
        let mut objects = vec![Vec::new(); column.len()];
        for (field, child) in column.fields().iter().zip(column.columns()) {
            let name: Arc<str> = field.name().as_str().into();
            for (entries, value) in objects.iter_mut().zip(self.values(child)?) {
                entries.push((Arc::clone(&name), value));
            }
        }
        let object = |(row, entries)| match column.is_null(row) {
            true => RawValue::Null,
            false => RawValue::Object(entries),
        };
        Ok(objects.into_iter().enumerate().map(object).collect())
    }

    fn maps(&mut self, column: &MapArray) -> Values {
        if column.key_type().is_nested() {
            return Err(Unreadable::Type(column.data_type().clone()));
        }
        let spans = spans(column.offsets());
        let names = self.spanned_values(column.keys(), &spans)?.into_iter();
        let names = names.map(|key| match key {
            RawValue::String(text) => text,
            other => other.to_string().into(),
        });
        let mut entries = names.zip(self.spanned_values(column.values(), &spans)?);
        let object = |(row, span): (usize, &Range<usize>)| {
            let entries = entries.by_ref().take(span.len()).collect();
            match column.is_null(row) {
                true => RawValue::Null,
                false => RawValue::Object(entries),
            }
        };
        Ok(spans.iter().enumerate().map(object).collect())
    }
}

fn spans<T: OffsetSizeTrait>(offsets: &[T]) -> Vec<Range<usize>> {
    let span = |pair: &[T]| pair[0].as_usize()..pair[1].as_usize();
    offsets.windows(2).map(span).collect()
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
    mut value: impl FnMut(T) -> RawValue,
) -> Vec<RawValue> {
    cells
        .into_iter()
        .map(|cell| cell.map_or(RawValue::Null, &mut value))
        .collect()
}

fn primitives<T: ArrowPrimitiveType>(
    column: &dyn Array,
    value: impl FnMut(T::Native) -> RawValue,
) -> Vec<RawValue> {
    cells(column.as_primitive::<T>(), value)
}

/// Reads times of day as text, which sorts like them.
fn times_of_day(column: &dyn Array, unit: TimeUnit) -> Vec<RawValue> {
    let time = |ticks: i64, tick_ns: i64| {
        let ns = ticks.saturating_mul(tick_ns);
        let (seconds, fraction) = (ns / SECOND_NS, ns % SECOND_NS);
        let (hour, minute, second) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
        let clock = format!("{hour:02}:{minute:02}:{second:02}.{fraction:09}");
        text(clock.trim_end_matches('0').trim_end_matches('.'))
    };
    match unit {
        TimeUnit::Second => primitives::<Time32SecondType>(column, |s| time(s.into(), SECOND_NS)),
        TimeUnit::Millisecond => {
            primitives::<Time32MillisecondType>(column, |ms| time(ms.into(), MILLISECOND_NS))
        }
        TimeUnit::Microsecond => primitives::<Time64MicrosecondType>(column, |us| time(us, 1_000)),
        TimeUnit::Nanosecond => primitives::<Time64NanosecondType>(column, |ns| time(ns, 1)),
    }
}

fn durations(column: &dyn Array, unit: TimeUnit) -> Vec<RawValue> {
    let seconds = |ticks_per_second: f64| move |ticks: i64| float(ticks as f64 / ticks_per_second);
    match unit {
        TimeUnit::Second => primitives::<DurationSecondType>(column, seconds(1.0)),
        TimeUnit::Millisecond => primitives::<DurationMillisecondType>(column, seconds(1e3)),
        TimeUnit::Microsecond => primitives::<DurationMicrosecondType>(column, seconds(1e6)),
        TimeUnit::Nanosecond => primitives::<DurationNanosecondType>(column, seconds(1e9)),
    }
}

/// Widens a float to the one that prints the same, so that a filter for 0.1 matches 0.1.
fn as_printed(value: f32) -> f64 {
    let printed: Option<f64> = value.to_string().parse().ok();
    let printed = printed.filter(|printed| *printed as f32 == value);
    printed.unwrap_or(value.into())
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

fn numbers<T: ArrowPrimitiveType>(items: &dyn Array, widen: impl Fn(T::Native) -> f64) -> RawValue {
    let components = items.as_primitive::<T>().values().iter();
    RawValue::Numbers {
        values: components.map(|component| widen(*component)).collect(),
        integers: false,
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::*;

    use super::*;

    fn values(column: &dyn Array) -> Values {
        ValueReader::default().values(column)
    }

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
