//! Results as Arrow tables. A column has the type of its values, and a nested attribute is a column named by its path.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use arrow_array::builder::{Float32Builder, MapBuilder, StringBuilder};
use arrow_array::{
    ArrayRef, BooleanArray, FixedSizeListArray, Float32Array, Float64Array, Int64Array,
    LargeBinaryArray, LargeStringArray, ListArray, NullArray, RecordBatch, RecordBatchOptions,
    TimestampMillisecondArray, UInt64Array,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_ipc::writer::StreamWriter;
use arrow_schema::{ArrowError, Field, Schema};
use elacsym_engine::error::{Error, Result};
use elacsym_engine::query::reply::{ComputedValue, Dist, Row, SubqueryResult, Total};
use elacsym_engine::types::{DocId, Value};

/// Columns in the order of their first values.
#[derive(Default)]
struct Table {
    columns: Vec<(String, Vec<Value>)>,
    positions: BTreeMap<String, usize>,
    n_rows: usize,
}

impl Table {
    fn column(&mut self, name: &str) -> &mut Vec<Value> {
        let position = self.positions.get(name).copied().unwrap_or_else(|| {
            self.positions.insert(name.to_owned(), self.columns.len());
            self.columns.push((name.to_owned(), Vec::new()));
            self.columns.len() - 1
        });
        &mut self.columns[position].1
    }

    /// Sets a value of the row under construction.
    fn set(&mut self, name: &str, value: Value) {
        let n_rows = self.n_rows;
        let column = self.column(name);
        column.resize(n_rows, Value::Null);
        column.push(value);
    }

    fn set_row(&mut self, row: &Row) {
        let id = match &row.id {
            DocId::Uint(id) => Value::Uint(*id),
            DocId::Uuid(id) => Value::Uuid(*id),
            DocId::String(id) => Value::String(Arc::from(&**id)),
        };
        self.set("id", id);
        if let Some(dist) = row.dist {
            self.set("$dist", dist_value(dist));
        }
        for (name, value) in &row.attributes {
            self.set(name, value.clone());
        }
        for (name, computed) in &row.computed {
            let value = match computed {
                ComputedValue::Dist(dist) => dist_value(*dist),
                ComputedValue::Change(change) => Value::String(change.name().into()),
                ComputedValue::Fragments(fragments) => Value::Array(
                    fragments
                        .iter()
                        .map(|fragment| Value::String((*fragment.text).into()))
                        .collect(),
                ),
            };
            self.set(name, value);
        }
    }

    fn end_row(&mut self, query: Option<usize>) {
        if let Some(query) = query {
            self.set("$query", Value::Int(query as i64));
        }
        self.n_rows += 1;
    }

    fn encode(mut self) -> Result<Vec<u8>, ArrowError> {
        let (mut fields, mut arrays) = (Vec::new(), Vec::new());
        for (name, values) in &mut self.columns {
            values.resize(self.n_rows, Value::Null);
            let array = to_array(&Vec::from_iter(&*values))?;
            fields.push(Field::new(name.as_str(), array.data_type().clone(), true));
            arrays.push(array);
        }
        let (schema, options) = (
            Arc::new(Schema::new(fields)),
            RecordBatchOptions::new().with_row_count(Some(self.n_rows)),
        );
        let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
        writer.write(&RecordBatch::try_new_with_options(
            schema, arrays, &options,
        )?)?;
        writer.into_inner()
    }
}

/// Encodes results as one table in Arrow's stream format. With `is_numbered`, the column `$query` has the index of each row's result.
pub(super) fn encode(results: &[&SubqueryResult], is_numbered: bool) -> Result<Vec<u8>> {
    let mut table = Table::default();
    for (index, result) in results.iter().enumerate() {
        let query = is_numbered.then_some(index);
        match result {
            SubqueryResult::Rows(rows) => {
                table.column("id");
                for row in rows {
                    table.set_row(row);
                    table.end_row(query);
                }
            }
            SubqueryResult::Totals(totals) => {
                for (label, total) in totals {
                    table.set(label, total_value(label, *total)?);
                }
                table.end_row(query);
            }
            SubqueryResult::Groups {
                keys,
                labels,
                groups,
            } => {
                keys.iter()
                    .chain(labels.iter())
                    .for_each(|name| _ = table.column(name));
                for group in groups {
                    keys.iter()
                        .zip(&group.key)
                        .for_each(|(name, value)| table.set(name, value.clone()));
                    for (label, total) in labels.iter().zip(&group.totals) {
                        table.set(label, total_value(label, *total)?);
                    }
                    table.end_row(query);
                }
            }
            SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => {
                return Err(Error::invalid("this result is no table"));
            }
        }
    }
    table
        .encode()
        .map_err(|error| Error::invalid("cannot make a table of the result").with_source(error))
}

fn dist_value(dist: Dist) -> Value {
    let (Dist::Distance(number) | Dist::Score(number)) = dist;
    Value::Float(number)
}

fn total_value(label: &str, total: Total) -> Result<Value> {
    Ok(match total {
        Total::Integer(total) => Value::Int(i64::try_from(total).map_err(|_| {
            Error::invalid(format!("`{label}` is {total}, which does not fit a column of 64 bits: read it from the response"))
        })?),
        Total::Float(total) => Value::Float(total),
        Total::Datetime(time) => Value::Datetime(time),
        Total::Missing => Value::Null,
    })
}

/// The cells of `values` that are of one variant, as an iterator of options.
macro_rules! cells {
    ($values:expr, $variant:pat => $cell:expr) => {
        $values.iter().map(|value| match value {
            $variant => Some($cell),
            _ => None,
        })
    };
}

fn to_array(values: &[&Value]) -> Result<ArrayRef, ArrowError> {
    let mut present_values = values.iter().filter(|value| !matches!(value, Value::Null));
    let Some(first) = present_values.next() else {
        return Ok(Arc::new(NullArray::new(values.len())));
    };
    if present_values.any(|value| discriminant(*value) != discriminant(*first)) {
        return Err(ArrowError::SchemaError(
            "the type of an attribute changed between the queries".to_owned(),
        ));
    }
    let nulls = || {
        Some(NullBuffer::from_iter(
            values.iter().map(|value| !matches!(value, Value::Null)),
        ))
    };
    let item = |items: &ArrayRef| Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(match first {
        Value::Null | Value::Bool(_) => Arc::new(BooleanArray::from_iter(
            cells!(values, Value::Bool(value) => *value),
        )),
        Value::Int(_) => Arc::new(Int64Array::from_iter(
            cells!(values, Value::Int(value) => *value),
        )),
        Value::Uint(_) => Arc::new(UInt64Array::from_iter(
            cells!(values, Value::Uint(value) => *value),
        )),
        Value::Float(_) => Arc::new(Float64Array::from_iter(
            cells!(values, Value::Float(value) => *value),
        )),
        Value::Datetime(_) => Arc::new(
            TimestampMillisecondArray::from_iter(cells!(values, Value::Datetime(time) => time.0))
                .with_timezone("UTC"),
        ),
        Value::Uuid(_) => Arc::new(LargeStringArray::from_iter(
            cells!(values, Value::Uuid(id) => id.to_string()),
        )),
        Value::String(_) => Arc::new(LargeStringArray::from_iter(
            cells!(values, Value::String(text) => &**text),
        )),
        Value::Bytes(_) => Arc::new(LargeBinaryArray::from_iter(
            cells!(values, Value::Bytes(bytes) => &**bytes),
        )),
        Value::Vector(first) => {
            let mut numbers = Vec::with_capacity(values.len() * first.len());
            for vector in cells!(values, Value::Vector(vector) => vector) {
                match vector {
                    Some(vector) => numbers.extend_from_slice(vector),
                    None => numbers.resize(numbers.len() + first.len(), 0.0),
                }
            }
            let numbers: ArrayRef = Arc::new(Float32Array::from(numbers));
            Arc::new(FixedSizeListArray::try_new(
                item(&numbers),
                first.len() as i32,
                numbers,
                nulls(),
            )?)
        }
        Value::Array(_) => {
            let lists =
                || cells!(values, Value::Array(items) => &**items).map(Option::unwrap_or_default);
            let items = to_array(&Vec::from_iter(lists().flatten()))?;
            Arc::new(ListArray::try_new(
                item(&items),
                OffsetBuffer::from_lengths(lists().map(<[Value]>::len)),
                items,
                nulls(),
            )?)
        }
        Value::Sparse(_) => {
            let mut maps = MapBuilder::new(None, StringBuilder::new(), Float32Builder::new());
            for weights in cells!(values, Value::Sparse(weights) => weights) {
                for (name, weight) in weights.iter().flat_map(|weights| weights.iter()) {
                    maps.keys().append_value(name);
                    maps.values().append_value(*weight);
                }
                maps.append(weights.is_some())?;
            }
            Arc::new(maps.finish())
        }
    })
}
