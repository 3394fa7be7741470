//! Operand sets for membership tests.

use std::sync::Arc;

use uuid::Uuid;

use crate::types::Value;

/// The operands of a membership test, all of one type, sorted and distinct.
#[derive(Debug, Clone, PartialEq)]
pub enum Members {
    /// Membership of `false` and of `true`.
    Bools([bool; 2]),
    /// Signed integers, and datetimes as milliseconds.
    Ints(Vec<i64>),
    /// Unsigned integers.
    Uints(Vec<u64>),
    /// Floats without `-0.0` and NaN, by total order.
    Floats(Vec<f64>),
    /// UUIDs.
    Uuids(Vec<Uuid>),
    /// Text.
    Strings(Vec<Arc<str>>),
}

impl Members {
    /// Number of members.
    pub fn len(&self) -> usize {
        match self {
            Self::Bools(is_member) => is_member.iter().filter(|is_member| **is_member).count(),
            Self::Ints(sorted) => sorted.len(),
            Self::Uints(sorted) => sorted.len(),
            Self::Floats(sorted) => sorted.len(),
            Self::Uuids(sorted) => sorted.len(),
            Self::Strings(sorted) => sorted.len(),
        }
    }

    /// Whether the set is empty; never true for a result of [`Members::of`].
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Sorts and deduplicates operands; `None` if there are none or their types differ.
    pub fn of(operands: &[Value]) -> Option<Self> {
        fn extract_all<T>(
            operands: &[Value],
            extract: impl Fn(&Value) -> Option<T>,
        ) -> Option<Vec<T>> {
            operands.iter().map(extract).collect()
        }
        fn sorted<T: Ord>(mut values: Vec<T>) -> Vec<T> {
            values.sort_unstable();
            values.dedup();
            values
        }
        let members = match operands.first()? {
            Value::Bool(_) => {
                let is_member = |flag| operands.contains(&Value::Bool(flag));
                extract_all(operands, |value| {
                    matches!(value, Value::Bool(_)).then_some(())
                })?;
                Self::Bools([is_member(false), is_member(true)])
            }
            Value::Int(_) => Self::Ints(sorted(extract_all(operands, |value| match value {
                Value::Int(value) => Some(*value),
                _ => None,
            })?)),
            Value::Datetime(_) => Self::Ints(sorted(extract_all(operands, |value| match value {
                Value::Datetime(value) => Some(value.0),
                _ => None,
            })?)),
            Value::Uint(_) => Self::Uints(sorted(extract_all(operands, |value| match value {
                Value::Uint(value) => Some(*value),
                _ => None,
            })?)),
            Value::Uuid(_) => Self::Uuids(sorted(extract_all(operands, |value| match value {
                Value::Uuid(value) => Some(*value),
                _ => None,
            })?)),
            Value::String(_) => {
                Self::Strings(sorted(extract_all(operands, |value| match value {
                    Value::String(value) => Some(value.clone()),
                    _ => None,
                })?))
            }
            Value::Float(_) => {
                let mut floats = extract_all(operands, |value| match value {
                    Value::Float(value) => Some(*value + 0.0),
                    _ => None,
                })?;
                floats.sort_unstable_by(f64::total_cmp);
                floats.dedup();
                Self::Floats(floats)
            }
            Value::Null
            | Value::Array(_)
            | Value::Bytes(_)
            | Value::Sparse(_)
            | Value::Vector(_) => return None,
        };
        Some(members)
    }
}
