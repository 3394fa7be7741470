//! Deserializes attribute values. Number lists stay flat, because most are vectors.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue as RawJson;

use super::numbers;
use super::reader::{HEAP_BYTES, Name, Scope, list_bytes};
use crate::error::{Error, Result};
use crate::types::document::RawValue;
use crate::types::{RowMap, limits, schema, system};

/// Overhead of an `Arc<str>`: two reference counts and the allocation.
const SHARED_TEXT_BYTES: usize = 2 * size_of::<usize>() + HEAP_BYTES;

/// Reads one value and charges for its memory. Slices out the raw JSON first, since serde takes twice as long to parse a vector
/// element by element.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AnyRaw<'a>(pub(crate) &'a Scope<'a>);

impl<'de> DeserializeSeed<'de> for AnyRaw<'_> {
    type Value = RawValue;

    fn deserialize<D: Deserializer<'de>>(
        self,
        reader: D,
    ) -> std::result::Result<RawValue, D::Error> {
        self.read(<&RawJson>::deserialize(reader)?.get())
    }
}

impl AnyRaw<'_> {
    /// Reads the JSON text of one value.
    pub(crate) fn read<E: serde::de::Error>(self, text: &str) -> std::result::Result<RawValue, E> {
        let scope = self.0;
        if let Some(n_numbers) = numbers::count(text) {
            scope.charge(list_bytes::<f64>(n_numbers))?;
            match numbers::read(text, n_numbers) {
                Some((values, integers)) => return Ok(RawValue::Numbers { values, integers }),
                None => scope.refund::<f64>(n_numbers),
            }
        }
        // Usually a base64 vector.
        if let Some(plain_text) = unescaped(text) {
            scope.charge(plain_text.len() + SHARED_TEXT_BYTES)?;
            return Ok(RawValue::String(plain_text.into()));
        }
        let mut reader = serde_json::Deserializer::from_str(text);
        // On a syntax error, reparsing the whole body recovers the position.
        ValueVisitor {
            scope,
            keeps_integers: false,
        }
        .deserialize(&mut reader)
        .map_err(E::custom)
    }
}

/// The content of a JSON string, if it has no escapes.
fn unescaped(text: &str) -> Option<&str> {
    let plain_text = text.strip_prefix('"')?.strip_suffix('"')?;
    (!plain_text.as_bytes().contains(&b'\\')).then_some(plain_text)
}

/// The general parser: reads a value element by element.
#[derive(Debug, Clone, Copy)]
struct ValueVisitor<'a> {
    scope: &'a Scope<'a>,
    /// Whether a list keeps its integers beside floats. Outside objects such a list is mostly a vector.
    keeps_integers: bool,
}

impl<'de> DeserializeSeed<'de> for ValueVisitor<'_> {
    type Value = RawValue;

    fn deserialize<D: Deserializer<'de>>(
        self,
        reader: D,
    ) -> std::result::Result<RawValue, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueVisitor<'_> {
    type Value = RawValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> std::result::Result<RawValue, E> {
        Ok(RawValue::Null)
    }

    fn visit_bool<E>(self, value: bool) -> std::result::Result<RawValue, E> {
        Ok(RawValue::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> std::result::Result<RawValue, E> {
        Ok(RawValue::Int(value))
    }

    fn visit_u64<E>(self, value: u64) -> std::result::Result<RawValue, E> {
        Ok(i64::try_from(value).map_or(RawValue::Uint(value), RawValue::Int))
    }

    fn visit_f64<E>(self, value: f64) -> std::result::Result<RawValue, E> {
        Ok(RawValue::Float(value))
    }

    fn visit_str<E: serde::de::Error>(self, value: &str) -> std::result::Result<RawValue, E> {
        self.scope.charge(value.len() + SHARED_TEXT_BYTES)?;
        Ok(RawValue::String(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> std::result::Result<RawValue, A::Error> {
        let mut numbers = Vec::new();
        let mut integers = true;
        while let Some(value) = seq.next_element_seed(self)? {
            match exact_f64(&value).filter(|(_, integer)| {
                !self.keeps_integers || numbers.is_empty() || *integer == integers
            }) {
                Some((number, integer)) => {
                    self.scope.push(&mut numbers, number)?;
                    integers &= integer;
                }
                None => return read_mixed_list(self, numbers, integers, value, seq),
            }
        }
        if numbers.is_empty() {
            return Ok(RawValue::Array(Vec::new()));
        }
        self.scope.shrink(&mut numbers);
        Ok(RawValue::Numbers {
            values: numbers,
            integers,
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> std::result::Result<RawValue, A::Error> {
        let scope = self.scope;
        let mut entries = Vec::new();
        // One entry over the sparse vector limit is enough to reject it later.
        while entries.len() <= limits::SPARSE_ENTRIES_MAX {
            let Some(name) = map.next_key::<Cow<'de, str>>()? else {
                scope.shrink(&mut entries);
                return Ok(RawValue::Object(entries));
            };
            scope.charge(name.len() + SHARED_TEXT_BYTES)?;
            let value = map.next_value_seed(Self {
                keeps_integers: true,
                ..self
            })?;
            scope.push(&mut entries, (Name::from(name), value))?;
        }
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(RawValue::Object(entries))
    }
}

/// The number as f64 and whether it was an integer, if no other integer has the same f64.
fn exact_f64(value: &RawValue) -> Option<(f64, bool)> {
    match value {
        RawValue::Int(int) => {
            let number = *int as f64;
            RawValue::integer_of(number).map(|_| (number, true))
        }
        RawValue::Float(number) => Some((*number, false)),
        // Far above 2^53.
        RawValue::Uint(_)
        | RawValue::Null
        | RawValue::Bool(_)
        | RawValue::String(_)
        | RawValue::Numbers { .. }
        | RawValue::Array(_)
        | RawValue::Object(_) => None,
    }
}

/// Continues a list that turned out to contain more than numbers.
fn read_mixed_list<'de, A: SeqAccess<'de>>(
    visitor: ValueVisitor<'_>,
    numbers: Vec<f64>,
    integers: bool,
    first_non_number: RawValue,
    mut seq: A,
) -> std::result::Result<RawValue, A::Error> {
    let to_raw_number = |number: f64| {
        if integers {
            RawValue::Int(number as i64)
        } else {
            RawValue::Float(number)
        }
    };
    let scope = visitor.scope;
    let (n_numbers, old_capacity) = (numbers.len(), numbers.capacity());
    scope.charge(list_bytes::<RawValue>(n_numbers))?;
    let mut values = Vec::with_capacity(n_numbers);
    values.extend(numbers.into_iter().map(to_raw_number));
    scope.refund::<f64>(old_capacity);
    scope.push(&mut values, first_non_number)?;
    while let Some(value) = seq.next_element_seed(visitor)? {
        scope.push(&mut values, value)?;
    }
    scope.shrink(&mut values);
    Ok(RawValue::Array(values))
}

/// Interner for a request's attribute names. Validates each once and tracks the last row that used it.
#[derive(Debug, Default)]
pub(crate) struct Names {
    interned_names: RefCell<RowMap<Name, (Name, usize)>>,
}

impl Names {
    /// The number of interned names.
    pub(crate) fn len(&self) -> usize {
        self.interned_names.borrow().len()
    }

    /// Looks up or adds a name.
    ///
    /// Errors: `InvalidRequest` for an illegal name, too many names, or a duplicate in row `row_idx`.
    pub(crate) fn intern(&self, name: &str, row_idx: usize) -> Result<Name> {
        let mut interned_names = self.interned_names.borrow_mut();
        if let Some((shared_name, last_row)) = interned_names.get_mut(name) {
            if std::mem::replace(last_row, row_idx + 1) == row_idx + 1 {
                return Err(super::reader::duplicate_field_error(name));
            }
            return Ok(Arc::clone(shared_name));
        }
        if name != "id" && !system::is_expiry_field(name) {
            schema::validate_attribute_name(name)?;
        }
        // One more for `id`.
        if interned_names.len() > limits::ATTRIBUTES_MAX {
            let message = format!(
                "too many attributes: expected at most {}",
                limits::ATTRIBUTES_MAX
            );
            return Err(Error::invalid(message));
        }
        let shared_name = Name::from(name);
        interned_names.insert(
            Arc::clone(&shared_name),
            (Arc::clone(&shared_name), row_idx + 1),
        );
        Ok(shared_name)
    }
}
