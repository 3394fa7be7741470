//! Exact comparison of numbers of different types.
//!
//! An operand is replaced by the nearest values of the attribute's own type, so that scans, indexes and statistics only ever
//! compare values of one type.

use std::cmp::Ordering;

use super::bound::Comparison;
use crate::types::document::RawValue;
use crate::types::{ScalarType, Value};

/// The values of one type that enclose a number. Both are the number itself if the type can hold it.
#[derive(Debug)]
pub(super) struct Neighbours {
    /// The greatest value that is at most the number.
    below: Option<Value>,
    /// The least value that is at least the number.
    above: Option<Value>,
}

impl Neighbours {
    /// Encloses an operand; `None` unless both it and `kind` are numeric.
    pub(super) fn of(kind: ScalarType, operand: &RawValue) -> Option<Self> {
        let (floor, ceiling) = match *operand {
            RawValue::Int(integer) => (i128::from(integer), i128::from(integer)),
            RawValue::Uint(integer) => (i128::from(integer), i128::from(integer)),
            // The casts saturate far outside the range of any attribute.
            RawValue::Float(float) if float.is_finite() => {
                (float.floor() as i128, float.ceil() as i128)
            }
            _ => return None,
        };
        match (kind, operand) {
            (ScalarType::Int, _) => Some(Self {
                below: i64::try_from(floor.min(i64::MAX.into()))
                    .ok()
                    .map(Value::Int),
                above: i64::try_from(ceiling.max(i64::MIN.into()))
                    .ok()
                    .map(Value::Int),
            }),
            (ScalarType::Uint, _) => Some(Self {
                below: u64::try_from(floor.min(u64::MAX.into()))
                    .ok()
                    .map(Value::Uint),
                above: u64::try_from(ceiling.max(0)).ok().map(Value::Uint),
            }),
            (ScalarType::Float, RawValue::Float(float)) => Some(Self::floats(*float, *float)),
            (ScalarType::Float, _) => {
                let nearest = floor as f64;
                Some(match (nearest as i128).cmp(&floor) {
                    Ordering::Less => Self::floats(nearest, nearest.next_up()),
                    Ordering::Equal => Self::floats(nearest, nearest),
                    Ordering::Greater => Self::floats(nearest.next_down(), nearest),
                })
            }
            _ => None,
        }
    }

    fn floats(below: f64, above: f64) -> Self {
        // Adding zero turns -0.0 into 0.0, as it is stored.
        Self {
            below: Some(Value::Float(below + 0.0)),
            above: Some(Value::Float(above + 0.0)),
        }
    }

    /// The test that holds for the same values as `comparison` with the number; `None` if it holds for none.
    pub(super) fn test(self, comparison: Comparison) -> Option<(Comparison, Value)> {
        match comparison {
            _ if self.below == self.above => Some((comparison, self.below?)),
            Comparison::Eq => None,
            Comparison::Lt | Comparison::Lte => Some((Comparison::Lte, self.below?)),
            Comparison::Gt | Comparison::Gte => Some((Comparison::Gte, self.above?)),
        }
    }
}

/// For each element of a list, the equal value of `kind`, if there is one. `None` unless all are numeric.
pub(super) fn equal_elements(kind: ScalarType, list: &RawValue) -> Option<Vec<Option<Value>>> {
    let equal_value = |element: &RawValue| {
        let test = Neighbours::of(kind, element)?.test(Comparison::Eq);
        Some(test.map(|(_, value)| value))
    };
    match list {
        RawValue::Numbers { values, .. } => values
            .iter()
            .map(|number| equal_value(&RawValue::Float(*number)))
            .collect(),
        RawValue::Array(elements) => elements.iter().map(equal_value).collect(),
        _ => None,
    }
}
