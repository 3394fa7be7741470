//! Counts the rows of each group while a search goes on.

use std::collections::BTreeMap;

use crate::error::{Error, Result};
use crate::query::key;
use crate::query::reply::Row;
use crate::query::request::{Include, LimitPer, Query, RankBy};
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter};
use crate::types::{NamespaceSchema, Value};

/// The groups that have rows so far.
#[derive(Debug)]
pub struct Groups {
    per: LimitPer,
    counts: BTreeMap<Vec<u8>, usize>,
    /// The values of each group that takes no more rows.
    full_groups: Vec<Vec<RawValue>>,
}

/// A search leaves out the full groups by a filter. Errors: `InvalidRequest`.
pub(super) fn check_filterable(per: &LimitPer, schema: &NamespaceSchema) -> Result<()> {
    let is_filterable = |name: &str| schema.get(name).is_some_and(|schema| schema.filterable);
    match per.attributes.iter().find(|name| !is_filterable(name)) {
        None => Ok(()),
        Some(name) => Err(Error::invalid(format!(
            "`limit.per` with a vector: attribute `{name}` is not filterable: set `filterable` in the schema"
        ))),
    }
}

impl Groups {
    pub(super) fn new(per: LimitPer) -> Self {
        Self {
            per,
            counts: BTreeMap::new(),
            full_groups: Vec::new(),
        }
    }

    /// The query for the rows that [`Self::admit`] takes.
    pub fn query(&self) -> Query {
        Query {
            include: Include::Only(self.per.attributes.clone()),
            ..Query::new(RankBy::Id, 1)
        }
    }

    /// Counts a row, unless its group is full. Returns whether it did.
    pub fn admit(&mut self, row: &Row) -> bool {
        let value = |name: &String| row.attribute(name).unwrap_or(&Value::Null);
        let mut key = Vec::new();
        for name in &self.per.attributes {
            key::encode_value(value(name), &mut key);
        }
        let count = self.counts.entry(key).or_default();
        *count += 1;
        if *count == self.per.limit {
            let values = self.per.attributes.iter().map(value);
            self.full_groups.push(values.map(operand).collect());
        }
        *count <= self.per.limit
    }

    /// The filter for the rows of all groups that are not full.
    pub fn open_groups(&self) -> Filter {
        let equals = |(name, value): (&String, &RawValue)| Filter::Compare {
            attribute: name.clone(),
            op: CompareOp::Eq,
            value: value.clone(),
        };
        let (mut values, mut filters) = (Vec::new(), Vec::new());
        for group in &self.full_groups {
            match &group[..] {
                [value] if *value != RawValue::Null => values.push(value.clone()),
                _ => {
                    let pairs = self.per.attributes.iter().zip(group);
                    filters.push(Filter::And(pairs.map(equals).collect()));
                }
            }
        }
        filters.extend((!values.is_empty()).then(|| Filter::In {
            attribute: self.per.attributes[0].clone(),
            values,
            negated: false,
        }));
        Filter::Not(Box::new(Filter::Or(filters)))
    }
}

fn operand(value: &Value) -> RawValue {
    match value {
        Value::Bool(value) => RawValue::Bool(*value),
        Value::Int(value) => RawValue::Int(*value),
        Value::Uint(value) => RawValue::Uint(*value),
        Value::Float(value) => RawValue::Float(*value),
        Value::Datetime(time) => RawValue::String(time.to_rfc3339().into()),
        Value::Uuid(value) => RawValue::String(value.to_string().into()),
        Value::String(text) => RawValue::String((**text).into()),
        // Binding admits only scalars.
        _ => RawValue::Null,
    }
}
