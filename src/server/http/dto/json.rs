//! JSON body parsing and its errors: 400 for invalid JSON, 422 with the field's path for a wrong shape.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::escapes;
use super::not_json::not_json;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::runtime::Meter;

/// Maximum characters of input quoted in a message.
const QUOTED_CHARS_MAX: usize = 100;

/// The UTF-8 byte order mark, which Windows programs write.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Initial capacity of a list.
const LIST_FIRST: usize = 4;

/// Upper bound on per-allocation overhead: header and rounding.
pub(super) const HEAP_BYTES: usize = 32;

/// Size of a B-tree node: eleven keys and values, twelve edges, parent and length.
const NODE_BYTES: usize =
    11 * (size_of::<String>() + size_of::<Value>()) + 12 * size_of::<usize>() + 16 + HEAP_BYTES;

/// Lower bound on keys per additional node: non-root nodes hold at least five, and one node in five is internal.
const KEYS_A_NODE: usize = 4;

/// Upper bound on a typed request's size relative to its JSON tree: no part is larger than its source value, and a list may have
/// twice the capacity it needs.
const TYPED_SIZE_FACTOR: u64 = 2;

/// Heap size of a list with this capacity.
pub(super) fn room<T>(capacity: usize) -> usize {
    match capacity {
        0 => 0,
        _ => capacity
            .saturating_mul(size_of::<T>())
            .saturating_add(HEAP_BYTES),
    }
}

/// A name shared among rows.
pub(super) type Name = Arc<str>;

/// A segment of a JSON path.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Field(Name),
    Index(usize),
}

/// Parser state: the current path, and any error other than a shape mismatch.
///
/// A failed step is not popped, so the final path locates the failure.
#[derive(Debug)]
pub(super) struct Scope<'a> {
    path: RefCell<Vec<Step>>,
    refusal: RefCell<Option<Error>>,
    meter: &'a Meter,
}

impl<'a> Scope<'a> {
    /// Starts at the root, charging allocations to `meter`.
    pub(super) fn new(meter: &'a Meter) -> Self {
        Self {
            path: RefCell::default(),
            refusal: RefCell::default(),
            meter,
        }
    }

    /// Charges for an upcoming allocation.
    pub(super) fn charge<E: serde::de::Error>(&self, bytes: usize) -> std::result::Result<(), E> {
        self.lift(self.meter.charge(bytes as u64))
    }

    /// Pushes onto a list, charging for its growth.
    pub(super) fn push<T, E: serde::de::Error>(
        &self,
        list: &mut Vec<T>,
        value: T,
    ) -> std::result::Result<(), E> {
        let old = list.capacity();
        if list.len() == old {
            let new = old.saturating_mul(2).max(LIST_FIRST);
            // The old and new buffers coexist during the copy.
            self.charge(room::<T>(new))?;
            list.reserve_exact(new - old);
            self.meter.refund(room::<T>(old) as u64);
        }
        list.push(value);
        Ok(())
    }

    /// Shrinks a finished list and refunds the spare capacity.
    pub(super) fn seal<T>(&self, list: &mut Vec<T>) {
        let before = room::<T>(list.capacity());
        list.shrink_to_fit();
        let after = room::<T>(list.capacity());
        self.meter.refund(before.saturating_sub(after) as u64);
    }

    /// Refunds the charge for a list with this capacity.
    pub(super) fn refund<T>(&self, capacity: usize) {
        self.meter.refund(room::<T>(capacity) as u64);
    }

    /// Runs `parse` one step deeper.
    pub(super) fn within<T, E>(
        &self,
        step: Step,
        parse: impl FnOnce() -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        self.path.borrow_mut().push(step);
        let value = parse()?;
        self.path.borrow_mut().pop();
        Ok(value)
    }

    /// Aborts the parse; the caller receives `error` instead of serde's.
    pub(super) fn refuse<E: serde::de::Error>(&self, error: Error) -> E {
        let carrier = E::custom(error.message());
        *self.refusal.borrow_mut() = Some(error);
        carrier
    }

    /// Converts a crate result to a serde result.
    pub(super) fn lift<T, E: serde::de::Error>(
        &self,
        result: Result<T>,
    ) -> std::result::Result<T, E> {
        result.map_err(|error| self.refuse(error))
    }

    fn path(&self) -> String {
        let mut text = String::new();
        for step in self.path.borrow().iter() {
            match step {
                Step::Field(name) if text.is_empty() => text.push_str(name),
                Step::Field(name) => {
                    text.push('.');
                    text.push_str(name);
                }
                Step::Index(idx) => text.push_str(&format!("[{idx}]")),
            }
        }
        text
    }
}

/// Parses a body with `seed`. Skips a byte order mark and reads lone surrogates as U+FFFD (see [`escapes`]).
///
/// Errors: `InvalidRequest` for invalid JSON (including trailing bytes and nesting over 128 levels), `Malformed` for a wrong
/// shape, or the seed's error; each names the path.
pub(super) fn parse<T, S>(body: &[u8], scope: &Scope<'_>, seed: S) -> Result<T>
where
    S: for<'de> DeserializeSeed<'de, Value = T>,
{
    let body = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let escapes = escapes::survey(body);
    // The reader copies a string that has escapes, into a buffer that grows by doubling.
    let copied = match escapes.has_halves {
        true => body.len(),
        false => 0,
    };
    let scratch = (2 * escapes.longest_text + copied) as u64;
    scope.meter.charge(scratch)?;
    let replaced = escapes.has_halves.then(|| escapes::replace_halves(body));
    let body = replaced.as_deref().unwrap_or(body);
    let mut reader = serde_json::Deserializer::from_slice(body);
    let parsed = seed.deserialize(&mut reader);
    let parsed = parsed.and_then(|value| reader.end().map(|()| value));
    drop(reader);
    let parsed = parsed.map_err(|error| explain(body, scope, error));
    scope.meter.refund(scratch);
    parsed
}

fn explain(body: &[u8], scope: &Scope<'_>, error: serde_json::Error) -> Error {
    if error.classify() != serde_json::error::Category::Data {
        return not_json(body, &error);
    }
    // Memory errors are unrelated to path or shape.
    let no_memory =
        |error: &mut Error| matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::Unavailable);
    if let Some(refusal) = scope.refusal.borrow_mut().take_if(no_memory) {
        return refusal;
    }
    // A syntax error later in the body takes precedence over the shape error.
    if let Err(error) = serde_json::from_slice::<WellFormed>(body) {
        return not_json(body, &error);
    }
    let path = scope.path();
    match scope.refusal.borrow_mut().take() {
        Some(refusal) => at_path(refusal, &path),
        None => at_path(Error::malformed(error.to_string()), &path),
    }
}

/// Validates and discards any JSON value. `IgnoredAny` does not check escapes, number ranges or depth.
struct WellFormed;

impl<'de> Deserialize<'de> for WellFormed {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> std::result::Result<Self, D::Error> {
        reader.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for WellFormed {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> std::result::Result<Self, A::Error> {
        while seq.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> std::result::Result<Self, A::Error> {
        while map.next_entry::<Self, Self>()?.is_some() {}
        Ok(self)
    }
}

fn at_path(error: Error, path: &str) -> Error {
    if path.is_empty() {
        return error;
    }
    error
        .within(&format!("`{path}`"))
        .with_fact(Fact::Path(path.into()))
}

/// 400: a field, value or form that this version does not support.
pub(super) fn unsupported(what: impl fmt::Display) -> Error {
    let message = format!("{what} is not supported by this version");
    Error::new(ErrorKind::InvalidRequest, Code::Unsupported, message)
}

/// 422: a type mismatch, worded as serde does.
pub(super) fn wrong_type(path: &str, found: &Value, expected: &str) -> Error {
    let message = format!("invalid type: {}, expected {expected}", describe(found));
    at_path(Error::malformed(message), path)
}

/// 422: an unknown variant.
pub(super) fn unknown_variant(path: &str, found: &str, known: &[&str]) -> Error {
    at_path(Error::malformed(variant_text(found, known)), path)
}

/// The message of [`unknown_variant`].
pub(super) fn variant_text(found: &str, known: &[&str]) -> String {
    let quoted: Vec<String> = known.iter().map(|name| format!("`{name}`")).collect();
    let expected = match quoted.as_slice() {
        [one] => one.clone(),
        [one, two] => format!("{one} or {two}"),
        _ => format!("one of {}", quoted.join(", ")),
    };
    format!("unknown variant `{}`, expected {expected}", clip(found))
}

/// 400 at a path.
pub(super) fn invalid(path: &str, message: impl Into<String>) -> Error {
    at_path(Error::invalid(message), path)
}

/// 422 at a path.
pub(super) fn malformed(path: &str, message: impl Into<String>) -> Error {
    at_path(Error::malformed(message), path)
}

/// 400: an unknown field, suggesting the closest known one.
pub(super) fn unknown_field(name: &str, known: &[&str]) -> Error {
    let near = known
        .iter()
        .map(|field| (strsim::damerau_levenshtein(&clip(name), field), *field))
        .min();
    let hint = match near {
        Some((distance, field)) if distance <= 1 + name.len() / 3 => {
            format!("; did you mean `{field}`?")
        }
        _ => String::new(),
    };
    unknown(name, &hint)
}

/// 400: another engine's field, suggesting its equivalent here.
pub(super) fn unknown_field_for(name: &str, form: &str) -> Error {
    unknown(name, &format!("; did you mean `{form}`?"))
}

fn unknown(name: &str, hint: &str) -> Error {
    let message = format!("unknown field `{}`{hint}", clip(name));
    Error::new(ErrorKind::InvalidRequest, Code::UnknownField, message)
}

/// Truncates input for quoting in a message.
pub(super) fn clip(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).collect()
}

fn describe(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(value) => format!("boolean `{value}`"),
        Value::Number(number) if number.is_f64() => format!("floating point `{number}`"),
        Value::Number(number) => format!("integer `{number}`"),
        Value::String(text) => format!("string {:?}", clip(text)),
        Value::Array(_) => "sequence".to_owned(),
        Value::Object(_) => "map".to_owned(),
    }
}

/// Reads any value, rejecting duplicate keys as ambiguous.
#[derive(Debug, Clone, Copy)]
pub(super) struct AnyValue<'a>(pub(super) &'a Scope<'a>);

impl<'de> DeserializeSeed<'de> for AnyValue<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> std::result::Result<Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for AnyValue<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> std::result::Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> std::result::Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> std::result::Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> std::result::Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> std::result::Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: serde::de::Error>(self, value: &str) -> std::result::Result<Value, E> {
        self.0.charge(value.len() + HEAP_BYTES)?;
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> std::result::Result<Value, A::Error> {
        let (scope, mut values) = (self.0, Vec::new());
        scope.path.borrow_mut().push(Step::Index(0));
        let mut end = ListEnd {
            scope,
            list: &mut values,
        };
        while seq.next_element_seed(&mut end)?.is_some() {
            // Update the path in place: a vector has thousands of elements.
            if let Some(Step::Index(idx)) = scope.path.borrow_mut().last_mut() {
                *idx += 1;
            }
        }
        scope.path.borrow_mut().pop();
        scope.seal(&mut values);
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> std::result::Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            let step = Step::Field(Name::from(name.as_str()));
            self.0.within(step, || {
                if fields.contains_key(&name) {
                    return Err(self.0.refuse(duplicate(&name)));
                }
                let node = match fields.len() {
                    0 => NODE_BYTES,
                    _ => NODE_BYTES / KEYS_A_NODE,
                };
                self.0.charge(node + name.len() + HEAP_BYTES)?;
                fields.insert(name, map.next_value_seed(self)?);
                Ok(())
            })?;
        }
        Ok(Value::Object(fields))
    }
}

/// Reads a value directly onto the end of a list. Most are vector components, and returning each would copy it several times.
struct ListEnd<'a, 'b> {
    scope: &'a Scope<'a>,
    list: &'b mut Vec<Value>,
}

impl ListEnd<'_, '_> {
    fn push<E: serde::de::Error>(&mut self, value: Value) -> std::result::Result<(), E> {
        self.scope.push(self.list, value)
    }
}

impl<'de> DeserializeSeed<'de> for &mut ListEnd<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> std::result::Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut ListEnd<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        AnyValue(self.scope).expecting(f)
    }

    fn visit_unit<E: serde::de::Error>(self) -> std::result::Result<(), E> {
        self.push(Value::Null)
    }

    fn visit_bool<E: serde::de::Error>(self, value: bool) -> std::result::Result<(), E> {
        self.push(value.into())
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> std::result::Result<(), E> {
        self.push(value.into())
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> std::result::Result<(), E> {
        self.push(value.into())
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> std::result::Result<(), E> {
        self.push(value.into())
    }

    fn visit_str<E: serde::de::Error>(self, value: &str) -> std::result::Result<(), E> {
        let text = AnyValue(self.scope).visit_str(value)?;
        self.push(text)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> std::result::Result<(), A::Error> {
        let list = AnyValue(self.scope).visit_seq(seq)?;
        self.push(list)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> std::result::Result<(), A::Error> {
        let fields = AnyValue(self.scope).visit_map(map)?;
        self.push(fields)
    }
}

/// 400: a duplicate key.
pub(super) fn duplicate(name: &str) -> Error {
    Error::invalid(format!("duplicate field `{}`", clip(name)))
}

/// Parses a body that must be an object, also charging for its typed form. Errors: as [`parse`].
pub(super) fn parse_object(body: &[u8], meter: &Meter) -> Result<Map<String, Value>> {
    let scope = Scope::new(meter);
    let tree = parse(body, &scope, AnyValue(&scope))?;
    meter.charge(TYPED_SIZE_FACTOR * meter.charged())?;
    match tree {
        Value::Object(fields) => Ok(fields),
        other => Err(wrong_type("", &other, "a map")),
    }
}

/// Reads any value as [`AnyValue`] does, also charging for its typed form.
pub(super) fn next_tree<'de, A: MapAccess<'de>>(
    scope: &Scope<'_>,
    map: &mut A,
) -> std::result::Result<Value, A::Error> {
    let before = scope.meter.charged();
    let value = map.next_value_seed(AnyValue(scope))?;
    let tree = scope.meter.charged().saturating_sub(before);
    scope.lift(scope.meter.charge(TYPED_SIZE_FACTOR * tree))?;
    Ok(value)
}

/// Names seen in one object.
#[derive(Debug, Default)]
pub(super) struct KeySet(BTreeSet<String>);

impl KeySet {
    /// Records a name. Errors: rejects a duplicate.
    pub(super) fn note<E: serde::de::Error>(
        &mut self,
        scope: &Scope<'_>,
        name: &str,
    ) -> std::result::Result<(), E> {
        if self.0.insert(name.to_owned()) {
            return Ok(());
        }
        Err(scope.refuse(duplicate(name)))
    }
}

/// 422 from within a visitor: a type mismatch.
pub(super) fn expected<E: serde::de::Error>(found: serde::de::Unexpected<'_>, what: &str) -> E {
    E::invalid_type(found, &what)
}

/// 422 from within a visitor, with a custom message.
pub(super) fn shape<E: serde::de::Error>(message: impl fmt::Display) -> E {
    E::custom(message)
}
