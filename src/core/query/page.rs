//! Keyset pagination: turns a cursor position into a filter, so statistics and indexes skip earlier rows.

use super::cursor::invalid;
use super::key;
use super::request::Paging;
use crate::error::{Error, Result};
use crate::filter::{BoundFilter, Comparison, Target};
use crate::types::{AttributeType, IdKind, NamespaceSchema, ScalarType, Value};

/// A pagination key. Missing values compare below all others: first ascending, last descending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PageKey {
    pub(super) target: Target,
    pub(super) kind: ScalarType,
    pub(super) descending: bool,
}

impl PageKey {
    /// Resolves a key's type. Errors: `Internal` if the attribute is not sortable.
    pub(super) fn resolve(
        target: Target,
        descending: bool,
        schema: &NamespaceSchema,
    ) -> Result<Self> {
        let kind = match target {
            // A namespace without an id type has no documents, so any type works.
            Target::Id => match schema.id_kind.unwrap_or(IdKind::Uint) {
                IdKind::Uint => ScalarType::Uint,
                IdKind::Uuid => ScalarType::Uuid,
                IdKind::String => ScalarType::String,
            },
            Target::Attribute(attr) => match schema.by_id(attr).map(|attribute| attribute.kind) {
                Some(AttributeType::Scalar(kind)) => kind,
                other => {
                    let message = format!(
                        "pagination attribute {}: expected a scalar, found {other:?}",
                        attr.0
                    );
                    return Err(Error::internal(message));
                }
            },
        };
        Ok(Self {
            target,
            kind,
            descending,
        })
    }
}

/// Restricts a filter to the rows after the cursor position.
///
/// Errors: `InvalidRequest` with code `cursor_invalid` if the position does not fit the order.
pub(super) fn narrow(
    filter: Option<BoundFilter>,
    paging: &Paging,
    keys: &[PageKey],
) -> Result<Option<BoundFilter>> {
    let Paging::After(position) = paging else {
        return Ok(filter);
    };
    let values =
        decode(keys, position).ok_or_else(|| invalid("expected a position in this sort order"))?;
    let after_filter = after_filter(keys, &values);
    Ok(Some(match filter {
        None => after_filter,
        Some(filter) => BoundFilter::And(vec![after_filter, filter]),
    }))
}

/// Decodes a position into one value per key; `None` if it does not fit the keys.
fn decode(keys: &[PageKey], position: &[u8]) -> Option<Vec<Value>> {
    let inverted_key: Vec<u8> = position.iter().map(|byte| !byte).collect();
    let mut offset = 0;
    let mut values = Vec::with_capacity(keys.len());
    for key in keys {
        // A descending value is inverted bit by bit.
        let bytes: &[u8] = if key.descending {
            &inverted_key
        } else {
            position
        };
        let mut unread_bytes = bytes.get(offset..)?;
        let value = key::decode(key.kind, &mut unread_bytes)?;
        offset = position.len() - unread_bytes.len();
        let is_nan = matches!(value, Value::Float(value) if value.is_nan());
        let is_null_id = key.target == Target::Id && value == Value::Null;
        if is_nan || is_null_id {
            return None;
        }
        values.push(value);
    }
    (offset == position.len()).then_some(values)
}

/// A filter for the rows that sort lexicographically after `values`.
fn after_filter(keys: &[PageKey], values: &[Value]) -> BoundFilter {
    let (Some((key, keys)), Some((value, values))) = (keys.split_first(), values.split_first())
    else {
        return BoundFilter::Constant(false);
    };
    let strictly_after = strictly_after(*key, value);
    if keys.is_empty() {
        return strictly_after;
    }
    let equal_and_after = BoundFilter::And(vec![equal(*key, value), after_filter(keys, values)]);
    BoundFilter::Or(vec![strictly_after, equal_and_after])
}

fn strictly_after(key: PageKey, value: &Value) -> BoundFilter {
    let compare = |comparison| BoundFilter::Compare {
        target: key.target,
        comparison,
        operand: value.clone(),
    };
    match (key.descending, missing_filter(key.target, value)) {
        (false, None) => compare(Comparison::Gt),
        (true, None) => compare(Comparison::Lt),
        (false, Some(missing)) => BoundFilter::Not(Box::new(missing)),
        (true, Some(_)) => BoundFilter::Constant(false),
    }
}

fn equal(key: PageKey, value: &Value) -> BoundFilter {
    missing_filter(key.target, value).unwrap_or_else(|| BoundFilter::Compare {
        target: key.target,
        comparison: Comparison::Eq,
        operand: value.clone(),
    })
}

/// A filter for missing rows, if `value` is null. Ids are never missing.
fn missing_filter(target: Target, value: &Value) -> Option<BoundFilter> {
    match (target, value) {
        (Target::Attribute(attr), Value::Null) => Some(BoundFilter::Missing(attr)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
