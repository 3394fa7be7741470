//! JSON body parsing and its errors: 400 for invalid JSON, 422 with the field's path for a wrong shape.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::escapes;
use super::syntax::not_json;
use crate::error::json::at_path;
pub(crate) use crate::error::json::{clip, wrong_type};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::Meter;

/// The UTF-8 byte order mark, which Windows programs write.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Initial capacity of a list.
const INITIAL_LIST_CAPACITY: usize = 4;

/// Upper bound on per-allocation overhead: header and rounding.
pub(crate) const HEAP_BYTES: usize = 32;

/// Size of a key and a value in a B-tree node.
const ENTRY_BYTES: usize = size_of::<String>() + size_of::<Value>();

/// Capacity of a B-tree node.
const NODE_ENTRIES: usize = 11;

/// Size of a B-tree node: its entries, edges, parent and length.
const NODE_BYTES: usize =
    NODE_ENTRIES * ENTRY_BYTES + (NODE_ENTRIES + 1) * size_of::<usize>() + 16 + HEAP_BYTES;

/// Lower bound on keys per additional node: non-root nodes hold at least five, and one node in five is internal.
const MIN_KEYS_PER_NODE: usize = 4;

/// Upper bound on a typed request's size relative to its JSON tree: no part is larger than its source value, and a list may have
/// twice the capacity it needs.
const TYPED_SIZE_FACTOR: u64 = 2;

/// Heap size of a list with this capacity.
pub(crate) fn list_bytes<T>(capacity: usize) -> usize {
    match capacity {
        0 => 0,
        _ => capacity
            .saturating_mul(size_of::<T>())
            .saturating_add(HEAP_BYTES),
    }
}

/// Upper bound on the growth of a map's nodes when a key is added to `n_keys` others.
fn node_growth_bytes(n_keys: usize) -> usize {
    match n_keys {
        0 => NODE_BYTES,
        1..NODE_ENTRIES => 0,
        // The only node splits, and gets a parent.
        NODE_ENTRIES => 2 * NODE_BYTES,
        _ => NODE_BYTES / MIN_KEYS_PER_NODE,
    }
}

/// A name shared among rows.
pub(crate) type Name = Arc<str>;

/// A segment of a JSON path.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    Field(Name),
    Index(usize),
}

/// Parser state: the current path, and any error other than a shape mismatch.
///
/// A failed step is not popped, so the final path locates the failure.
#[derive(Debug)]
pub(crate) struct Scope<'a> {
    path: RefCell<Vec<Step>>,
    refusal: RefCell<Option<Error>>,
    meter: &'a Meter,
    /// The bytes charged for the nodes of maps, beyond their entries.
    spare_node_bytes: Cell<usize>,
}

impl<'a> Scope<'a> {
    /// Starts at the root, charging allocations to `meter`.
    pub(crate) fn new(meter: &'a Meter) -> Self {
        Self {
            path: RefCell::default(),
            refusal: RefCell::default(),
            meter,
            spare_node_bytes: Cell::new(0),
        }
    }

    /// Charges for an upcoming allocation.
    pub(crate) fn charge<E: serde::de::Error>(&self, bytes: usize) -> std::result::Result<(), E> {
        self.to_serde_result(self.meter.charge(bytes as u64))
    }

    /// Pushes onto a list, charging for its growth.
    pub(crate) fn push<T, E: serde::de::Error>(
        &self,
        list: &mut Vec<T>,
        value: T,
    ) -> std::result::Result<(), E> {
        let old_capacity = list.capacity();
        if list.len() == old_capacity {
            let new_capacity = old_capacity.saturating_mul(2).max(INITIAL_LIST_CAPACITY);
            // The old and new buffers coexist during the copy.
            self.charge(list_bytes::<T>(new_capacity))?;
            list.reserve_exact(new_capacity - old_capacity);
            self.meter.refund(list_bytes::<T>(old_capacity) as u64);
        }
        list.push(value);
        Ok(())
    }

    /// Shrinks a finished list and refunds the spare capacity.
    pub(crate) fn shrink<T>(&self, list: &mut Vec<T>) {
        let bytes_before = list_bytes::<T>(list.capacity());
        list.shrink_to_fit();
        let bytes_after = list_bytes::<T>(list.capacity());
        self.meter
            .refund(bytes_before.saturating_sub(bytes_after) as u64);
    }

    /// Refunds the charge for a list with this capacity.
    pub(crate) fn refund<T>(&self, capacity: usize) {
        self.meter.refund(list_bytes::<T>(capacity) as u64);
    }

    /// Runs `parse` one step deeper.
    pub(crate) fn within<T, E>(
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
    pub(crate) fn refuse<E: serde::de::Error>(&self, error: Error) -> E {
        let serde_error = E::custom(error.message());
        *self.refusal.borrow_mut() = Some(error);
        serde_error
    }

    /// Converts a crate result to a serde result.
    pub(crate) fn to_serde_result<T, E: serde::de::Error>(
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
pub(crate) fn parse<T, S>(body: &[u8], scope: &Scope<'_>, seed: S) -> Result<T>
where
    S: for<'de> DeserializeSeed<'de, Value = T>,
{
    let body = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let escapes = escapes::scan(body);
    // The reader copies a string that has escapes, into a buffer that grows by doubling.
    let copy_bytes = if escapes.has_lone_surrogates {
        body.len()
    } else {
        0
    };
    let scratch_bytes = (2 * escapes.longest_string_bytes + copy_bytes) as u64;
    scope.meter.charge(scratch_bytes)?;
    let repaired_body = escapes
        .has_lone_surrogates
        .then(|| escapes::replace_lone_surrogates(body));
    let body = repaired_body.as_deref().unwrap_or(body);
    let mut reader = serde_json::Deserializer::from_slice(body);
    let parse_result = seed.deserialize(&mut reader);
    let parse_result = parse_result.and_then(|value| reader.end().map(|()| value));
    drop(reader);
    let parse_result = parse_result.map_err(|error| classify_error(body, scope, error));
    scope.meter.refund(scratch_bytes);
    parse_result
}

fn classify_error(body: &[u8], scope: &Scope<'_>, error: serde_json::Error) -> Error {
    if error.classify() != serde_json::error::Category::Data {
        return not_json(body, &error);
    }
    // Memory errors are unrelated to path or shape.
    let is_memory_error =
        |error: &mut Error| matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::Unavailable);
    if let Some(refusal) = scope.refusal.borrow_mut().take_if(is_memory_error) {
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

/// 400: a field, value or form that this version does not support.
pub(crate) fn unsupported(feature: impl fmt::Display) -> Error {
    let message = format!("{feature} is not supported by this version");
    Error::new(ErrorKind::InvalidRequest, Code::Unsupported, message)
}

/// 422: an unknown variant.
pub(crate) fn unknown_variant(path: &str, variant: &str, variants: &[&str]) -> Error {
    at_path(
        Error::malformed(unknown_variant_message(variant, variants)),
        path,
    )
}

/// The message of [`unknown_variant`].
pub(crate) fn unknown_variant_message(variant: &str, variants: &[&str]) -> String {
    let quoted_variants: Vec<String> = variants.iter().map(|name| format!("`{name}`")).collect();
    let expected_variants = match quoted_variants.as_slice() {
        [one] => one.clone(),
        [one, two] => format!("{one} or {two}"),
        _ => format!("one of {}", quoted_variants.join(", ")),
    };
    format!(
        "unknown variant `{}`, expected {expected_variants}",
        clip(variant)
    )
}

/// 400 at a path.
pub(crate) fn invalid(path: &str, message: impl Into<String>) -> Error {
    at_path(Error::invalid(message), path)
}

/// 422 at a path.
pub(crate) fn malformed(path: &str, message: impl Into<String>) -> Error {
    at_path(Error::malformed(message), path)
}

/// 400: an unknown field, suggesting the closest known one.
pub(crate) fn unknown_field(name: &str, field_names: &[&str]) -> Error {
    let closest_name = field_names
        .iter()
        .map(|field| (strsim::damerau_levenshtein(&clip(name), field), *field))
        .min();
    let hint = match closest_name {
        Some((distance, field)) if distance <= 1 + name.len() / 3 => {
            format!("; did you mean `{field}`?")
        }
        _ => String::new(),
    };
    unknown_field_error(name, &hint)
}

/// 400: another engine's field, suggesting its equivalent here.
pub(crate) fn unknown_field_suggesting(name: &str, form: &str) -> Error {
    unknown_field_error(name, &format!("; did you mean `{form}`?"))
}

fn unknown_field_error(name: &str, hint: &str) -> Error {
    let message = format!("unknown field `{}`{hint}", clip(name));
    Error::new(ErrorKind::InvalidRequest, Code::UnknownField, message)
}

/// Reads any value, rejecting duplicate keys as ambiguous.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AnyValue<'a>(pub(crate) &'a Scope<'a>);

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
        let mut appender = ListAppender {
            scope,
            list: &mut values,
        };
        while seq.next_element_seed(&mut appender)?.is_some() {
            // Update the path in place: a vector has thousands of elements.
            if let Some(Step::Index(idx)) = scope.path.borrow_mut().last_mut() {
                *idx += 1;
            }
        }
        scope.path.borrow_mut().pop();
        scope.shrink(&mut values);
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> std::result::Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            let step = Step::Field(Name::from(name.as_str()));
            self.0.within(step, || {
                if fields.contains_key(&name) {
                    return Err(self.0.refuse(duplicate_field_error(&name)));
                }
                let node_bytes = node_growth_bytes(fields.len());
                self.0.charge(node_bytes + name.len() + HEAP_BYTES)?;
                let spare_bytes = &self.0.spare_node_bytes;
                spare_bytes.set(spare_bytes.get() + node_bytes - ENTRY_BYTES);
                fields.insert(name, map.next_value_seed(self)?);
                Ok(())
            })?;
        }
        Ok(Value::Object(fields))
    }
}

/// Reads a value directly onto the end of a list. Most are vector components, and returning each would copy it several times.
struct ListAppender<'a, 'b> {
    scope: &'a Scope<'a>,
    list: &'b mut Vec<Value>,
}

impl ListAppender<'_, '_> {
    fn push<E: serde::de::Error>(&mut self, value: Value) -> std::result::Result<(), E> {
        self.scope.push(self.list, value)
    }
}

impl<'de> DeserializeSeed<'de> for &mut ListAppender<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> std::result::Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut ListAppender<'_, '_> {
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
pub(crate) fn duplicate_field_error(name: &str) -> Error {
    Error::invalid(format!("duplicate field `{}`", clip(name)))
}

/// Parses a body that must be an object, also charging for its typed form. Errors: as `parse`.
pub fn parse_object(body: &[u8], meter: &Meter) -> Result<Map<String, Value>> {
    let scope = Scope::new(meter);
    let tree = parse(body, &scope, AnyValue(&scope))?;
    meter.charge(TYPED_SIZE_FACTOR * meter.charged())?;
    into_object(tree)
}

/// Like [`parse_object`], for a body of many small objects whose typed form keeps only their entries, in lists. The spare room
/// in the tree's maps, which is most of such a tree, is charged only once.
pub fn parse_object_of_records(body: &[u8], meter: &Meter) -> Result<Map<String, Value>> {
    let scope = Scope::new(meter);
    let tree = parse(body, &scope, AnyValue(&scope))?;
    let spare_bytes = scope.spare_node_bytes.get() as u64;
    meter.charge(TYPED_SIZE_FACTOR * meter.charged().saturating_sub(spare_bytes))?;
    into_object(tree)
}

fn into_object(tree: Value) -> Result<Map<String, Value>> {
    match tree {
        Value::Object(fields) => Ok(fields),
        other => Err(wrong_type("", &other, "a map")),
    }
}

/// Reads any value as [`AnyValue`] does, also charging for its typed form.
pub(crate) fn next_tree<'de, A: MapAccess<'de>>(
    scope: &Scope<'_>,
    map: &mut A,
) -> std::result::Result<Value, A::Error> {
    let bytes_before = scope.meter.charged();
    let value = map.next_value_seed(AnyValue(scope))?;
    let tree_bytes = scope.meter.charged().saturating_sub(bytes_before);
    scope.to_serde_result(scope.meter.charge(TYPED_SIZE_FACTOR * tree_bytes))?;
    Ok(value)
}

/// Names seen in one object.
#[derive(Debug, Default)]
pub(crate) struct KeySet(BTreeSet<String>);

impl KeySet {
    /// Records a name. Errors: rejects a duplicate.
    pub(crate) fn insert_unique<E: serde::de::Error>(
        &mut self,
        scope: &Scope<'_>,
        name: &str,
    ) -> std::result::Result<(), E> {
        if self.0.insert(name.to_owned()) {
            return Ok(());
        }
        Err(scope.refuse(duplicate_field_error(name)))
    }
}

/// 422 from within a visitor: a type mismatch.
pub(crate) fn type_mismatch_error<E: serde::de::Error>(
    unexpected_value: serde::de::Unexpected<'_>,
    expected_type: &str,
) -> E {
    E::invalid_type(unexpected_value, &expected_type)
}

/// 422 from within a visitor, with a custom message.
pub(crate) fn shape_error<E: serde::de::Error>(message: impl fmt::Display) -> E {
    E::custom(message)
}
