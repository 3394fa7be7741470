//! The values that pandas keeps in the metadata of Arrow and Parquet: an index that only counts, and the meaning of periods.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Int64Type, TimestampMicrosecondType};
use arrow_array::{ArrayRef, Int64Array, RecordBatch};
use arrow_schema::{DataType, Field, Schema};
use chrono::NaiveDate;
use serde::Deserialize;

use super::excerpt;
use super::ipc::not_arrow;
use super::size::children;
use crate::error::{Error, Result};

/// The key of pandas in the metadata of a schema.
pub(crate) const METADATA_KEY: &str = "pandas";
const PERIOD_TYPE: &str = "pandas.period";
const DAY_US: i64 = 86_400_000_000;
const MONTHS: [&str; 12] = [
    "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// A named `RangeIndex`, from the next row on.
#[derive(Debug, Deserialize)]
pub(crate) struct RangeIndex {
    name: String,
    start: i64,
    stop: i64,
    step: i64,
}

impl RangeIndex {
    /// Reads the index from the metadata of pandas; `None` if it is a column or has no name.
    pub(crate) fn parse(metadata: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct Metadata {
            index_columns: (RangeIndex,),
        }
        let metadata: Metadata = serde_json::from_str(metadata).ok()?;
        Some(metadata.index_columns.0)
    }

    /// Whether it has a value for each row. A table that was filtered keeps the metadata of all rows, which pandas then ignores.
    pub(crate) fn fits(&self, n_rows: i64) -> bool {
        let distance =
            (i128::from(self.stop) - i128::from(self.start)) * i128::from(self.step.signum());
        let step = i128::from(self.step).abs();
        (distance + step - 1).checked_div(step) == Some(n_rows.into())
    }

    /// Adds the index to the next rows, unless a column has its name. Errors: `InvalidRequest` for a batch that contradicts itself.
    pub(crate) fn add_to(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        let (schema, mut columns, n_rows) = batch.clone().into_parts();
        if schema.column_with_name(&self.name).is_some() {
            return Ok(batch);
        }
        let values = (0..n_rows).map(|_| {
            let value = self.start;
            self.start = value.saturating_add(self.step);
            value
        });
        columns.push(Arc::new(Int64Array::from_iter_values(values)));
        let mut fields = schema.fields().to_vec();
        fields.push(Field::new(&self.name, DataType::Int64, false).into());
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(not_arrow)
    }
}

/// The length of a period, and the start of the one that pandas numbers 0, from the beginning of 1970.
#[derive(Debug, Clone, Copy)]
enum Frequency {
    Months { length: i64, first: i64 },
    Microseconds { length: i64, first: i64 },
    Nanosecond,
    Workday,
}

impl Frequency {
    /// Parses a name such as `M` or `Q-MAR`. A multiple, such as `15min`, counts in its unit.
    fn parse(name: &str) -> Option<Self> {
        let name = name.trim_start_matches(|sign: char| sign.is_ascii_digit());
        let (unit, end) = name.split_once('-').unwrap_or((name, ""));
        let position = |names: &[&str]| Some(names.iter().position(|name| *name == end)? as i64);
        let months = |length| {
            let first = position(&MONTHS)? - 11;
            Some(Self::Months { length, first })
        };
        let fixed = |length| Some(Self::Microseconds { length, first: 0 });
        match unit {
            "Y" | "A" => months(12),
            "Q" => months(3),
            "M" => Some(Self::Months {
                length: 1,
                first: 0,
            }),
            "W" => Some(Self::Microseconds {
                length: 7 * DAY_US,
                first: (position(&WEEKDAYS)? - 10) * DAY_US,
            }),
            "B" => Some(Self::Workday),
            "D" => fixed(DAY_US),
            "h" | "H" => fixed(3_600_000_000),
            "min" | "T" => fixed(60_000_000),
            "s" | "S" => fixed(1_000_000),
            "ms" | "L" => fixed(1_000),
            "us" | "U" => fixed(1),
            "ns" | "N" => Some(Self::Nanosecond),
            _ => None,
        }
    }

    /// The start of a period, in microseconds of Unix time; `None` if it is out of range.
    fn start_us(self, ordinal: i64) -> Option<i64> {
        match self {
            Self::Months { length, first } => {
                let month = ordinal.checked_mul(length)?.checked_add(first)?;
                let year = i32::try_from(month.div_euclid(12) + 1970).ok()?;
                let day = NaiveDate::from_ymd_opt(year, month.rem_euclid(12) as u32 + 1, 1)?;
                Some(day.and_hms_opt(0, 0, 0)?.and_utc().timestamp_micros())
            }
            Self::Microseconds { length, first } => ordinal.checked_mul(length)?.checked_add(first),
            Self::Nanosecond => Some(ordinal.div_euclid(1_000)),
            Self::Workday => {
                // 1970 began on a Thursday.
                let since_monday = ordinal.checked_add(3)?;
                let week_start = since_monday.div_euclid(5).checked_mul(7)?;
                (week_start.checked_add(since_monday.rem_euclid(5) - 3)?).checked_mul(DAY_US)
            }
        }
    }
}

fn is_period(field: &Field) -> bool {
    field.extension_type_name() == Some(PERIOD_TYPE)
}

/// The limit on the nesting of a schema bounds the recursion.
fn holds_periods(kind: &DataType) -> bool {
    let mut fields = children(kind).into_iter();
    fields.any(|field| is_period(field) || holds_periods(field.data_type()))
}

/// The starts of a column's periods; `None` if it has other values. The fields of a struct are columns of their own.
///
/// Errors: `InvalidRequest` for periods that cannot be read, since their numbers mean nothing by themselves.
pub(super) fn period_starts(field: &Field, column: &ArrayRef) -> Result<Option<ArrayRef>> {
    #[derive(Deserialize)]
    struct PeriodType {
        freq: String,
    }
    let refusal = |found: &str| {
        Error::invalid(format!(
            "column `{}`: expected periods that are dates, found {found}: convert them, as with `to_timestamp()`",
            excerpt(field.name())
        ))
    };
    if !is_period(field) {
        if column.as_struct_opt().is_none() && holds_periods(field.data_type()) {
            return Err(refusal("periods inside a list"));
        }
        return Ok(None);
    }
    let description = field.extension_type_metadata().unwrap_or_default();
    let period_type = serde_json::from_str::<PeriodType>(description).ok();
    let frequency = period_type.and_then(|period_type| Frequency::parse(&period_type.freq));
    let (frequency, ordinals) = frequency
        .zip(column.as_primitive_opt::<Int64Type>())
        .ok_or_else(|| refusal(&format!("the type {}", excerpt(description))))?;
    let start = |ordinal| {
        frequency
            .start_us(ordinal)
            .ok_or_else(|| refusal("one out of range"))
    };
    let starts = ordinals.try_unary::<_, TimestampMicrosecondType, _>(start)?;
    Ok(Some(Arc::new(starts)))
}
