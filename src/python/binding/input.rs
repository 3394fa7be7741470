//! Python's values as those of a request. They mean what they would after the turbopuffer client has made JSON of them.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use elacsym_engine::error::Error;
use elacsym_engine::types::document::RawValue;
use pyo3::buffer::{Element, PyUntypedBuffer};
use pyo3::exceptions::{PyRuntimeError, PyTypeError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple, PyType};
use serde_json::Value;

use super::errors::exception;

/// The nesting that JSON requests may have. It also ends a list that contains itself.
const DEPTH_MAX: usize = 128;
/// The length from which an array keeps its exact numbers. `_values.py` has the rule for shorter ones.
const EXACT_LENGTH_MIN: usize = 8;
/// The operators of filters that take a set of values.
const SET_OPERATORS: [&str; 4] = ["In", "NotIn", "ContainsAny", "NotContainsAny"];

pub(super) fn invalid(py: Python<'_>, message: impl Into<String>) -> PyErr {
    exception(py, &Error::invalid(message))
}

/// Converts a value of a document.
pub(super) fn to_raw(value: &Bound<'_, PyAny>) -> PyResult<RawValue> {
    convert(value, 0)
}

/// Converts any other part of a request.
pub(super) fn to_json(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    Ok(to_raw(value)?.to_json())
}

/// Converts the fields of a request.
pub(super) fn to_fields(fields: &Bound<'_, PyDict>) -> PyResult<Vec<(Arc<str>, RawValue)>> {
    convert_entries(fields, 0)
}

pub(super) fn to_name<'a>(name: &'a Bound<'_, PyAny>) -> PyResult<&'a str> {
    match name.cast::<PyString>() {
        Ok(name) => name.to_str(),
        Err(_) => Err(PyTypeError::new_err(format!(
            "expected a str as a key, found {}",
            name.repr()?
        ))),
    }
}

fn convert(value: &Bound<'_, PyAny>, depth: usize) -> PyResult<RawValue> {
    let py = value.py();
    if depth > DEPTH_MAX {
        return Err(invalid(
            py,
            format!("a value is nested more than {DEPTH_MAX} levels deep"),
        ));
    }
    if value.is_none() {
        Ok(RawValue::Null)
    } else if let Ok(text) = value.cast::<PyString>() {
        // A lone surrogate becomes U+FFFD, as in JSON.
        Ok(RawValue::String(text.to_string_lossy().into()))
    } else if let Ok(flag) = value.cast::<PyBool>() {
        Ok(RawValue::Bool(flag.is_true()))
    } else if value.is_instance_of::<PyInt>() {
        let integer = value
            .extract()
            .map(RawValue::Int)
            .or_else(|_| value.extract().map(RawValue::Uint));
        integer.map_err(|_| invalid(py, "expected an integer of at most 64 bits, found a larger one: send it as text or as a float"))
    } else if let Ok(list) = value.cast::<PyList>() {
        to_list(list.iter(), depth)
    } else if let Ok(tuple) = value.cast::<PyTuple>() {
        to_list(tuple.iter(), depth)
    } else if let Ok(entries) = value.cast::<PyDict>() {
        convert_entries(entries, depth + 1).map(RawValue::Object)
    } else if let Ok(number) = value.cast::<PyFloat>() {
        finite(py, number.value()).map(RawValue::Float)
    } else if let Ok(bytes) = value.cast::<PyBytes>() {
        Ok(RawValue::String(STANDARD.encode(bytes.as_bytes()).into()))
    } else if let Some(values) = float_array(value)? {
        if let Some(number) = values.iter().find(|number| !number.is_finite()) {
            finite(py, *number)?;
        }
        Ok(RawValue::Numbers {
            values,
            integers: false,
        })
    } else {
        static TO_PLAIN: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let to_plain = TO_PLAIN.import(py, "elacsym._values", "to_plain")?;
        convert(&to_plain.call1((value,))?, depth + 1)
    }
}

fn convert_entries(
    entries: &Bound<'_, PyDict>,
    depth: usize,
) -> PyResult<Vec<(Arc<str>, RawValue)>> {
    let n_entries = entries.len();
    let mut converted = Vec::with_capacity(n_entries);
    // A conversion may run Python code. The iterator panics if that changes the size, or replaces keys so that more come.
    for (name, value) in entries.iter().take(n_entries) {
        let name = to_name(&name)?;
        converted.push((Arc::from(name), convert(&value, depth)?));
        if entries.len() != n_entries {
            return Err(PyRuntimeError::new_err(format!(
                "a dict changed its size while its value `{name:.100}` was read: pass a copy"
            )));
        }
    }
    Ok(converted)
}

fn finite(py: Python<'_>, number: f64) -> PyResult<f64> {
    match number.is_finite() {
        true => Ok(number),
        false => Err(invalid(
            py,
            format!("expected a finite number, found {number}: use None for a missing value"),
        )),
    }
}

/// The numbers of a one-dimensional array of floats that may be a vector; `None` for anything else.
fn float_array(value: &Bound<'_, PyAny>) -> PyResult<Option<Vec<f64>>> {
    let Some(buffer) = is_plain_array(value)?
        .then(|| PyUntypedBuffer::get(value).ok())
        .flatten()
    else {
        return Ok(None);
    };
    let is_vector = buffer.dimensions() == 1 && buffer.item_count() >= EXACT_LENGTH_MIN;
    let values = match buffer.format().to_bytes() {
        b"f" if is_vector => read_buffer::<f32>(value.py(), &buffer)?,
        b"d" if is_vector => read_buffer::<f64>(value.py(), &buffer)?,
        _ => None,
    };
    buffer.release(value.py());
    Ok(values)
}

fn read_buffer<T: Element + Into<f64>>(
    py: Python<'_>,
    buffer: &PyUntypedBuffer,
) -> PyResult<Option<Vec<f64>>> {
    let Ok(buffer) = buffer.as_typed::<T>() else {
        return Ok(None);
    };
    Ok(Some(buffer.to_vec(py)?.into_iter().map(T::into).collect()))
}

/// Whether it is a NumPy array, and of no subclass: a masked array has the same memory, but not all of it counts.
fn is_plain_array(value: &Bound<'_, PyAny>) -> PyResult<bool> {
    static ARRAY: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    let (py, class) = (value.py(), value.get_type());
    // By its name, so that a program without arrays need not import NumPy.
    if ARRAY.get(py).is_none() && class.fully_qualified_name()? == "numpy.ndarray" {
        ARRAY.get_or_init(py, || class.clone().unbind());
    }
    Ok(ARRAY.get(py).is_some_and(|array| class.is(array)))
}

/// Whether `items` are the attribute and the operator of a filter whose operand is a set.
fn takes_set(items: &[RawValue]) -> bool {
    matches!(items, [RawValue::String(_), RawValue::String(operator)] if SET_OPERATORS.contains(&&**operator))
}

fn to_candidates<'py>(operand: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    static TO_CANDIDATES: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let function = TO_CANDIDATES.import(operand.py(), "elacsym._values", "to_candidates")?;
    function.call1((operand,))
}

/// Converts a list. One of numbers stays flat, as the JSON reader leaves it.
fn to_list<'py>(
    objects: impl Iterator<Item = Bound<'py, PyAny>>,
    depth: usize,
) -> PyResult<RawValue> {
    let mut items = Vec::with_capacity(objects.size_hint().0);
    for object in objects {
        let item = match object.cast_exact::<PyFloat>() {
            Ok(number) => RawValue::Float(finite(object.py(), number.value())?),
            Err(_) if takes_set(&items) => convert(&to_candidates(&object)?, depth + 1)?,
            Err(_) => convert(&object, depth + 1)?,
        };
        items.push(item);
    }
    let exact_number = |item: &RawValue| match item {
        RawValue::Float(number) => Some(*number),
        RawValue::Int(integer) => RawValue::integer_of(*integer as f64).map(|_| *integer as f64),
        _ => None,
    };
    // JSON keeps integers beside floats.
    let is_integer = |item: &RawValue| matches!(item, RawValue::Int(_));
    let integers = items.iter().all(is_integer);
    let is_uniform = integers || !items.iter().any(is_integer);
    Ok(
        match items.iter().map(exact_number).collect::<Option<Vec<f64>>>() {
            Some(values) if is_uniform && !values.is_empty() => {
                RawValue::Numbers { values, integers }
            }
            _ => RawValue::Array(items),
        },
    )
}
