//! A record of a call's arguments, which tells whether a later call has the same ones without converting them.

use std::slice;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple};

/// Larger arguments are not recorded, so that a long filter is not kept alive.
const PARTS_MAX: usize = 256;

/// A value. The items of a container follow it.
#[derive(Debug)]
enum Part {
    Scalar(Py<PyAny>),
    /// Compared by identity: equal times in two zones have different text.
    DateOrUuid(Py<PyAny>),
    Sequence {
        length: usize,
    },
    Dict {
        length: usize,
    },
    Vector,
}

/// Arguments with a gap for one vector.
///
/// Only types of the standard library count, and no subclass: others may have changed, or be used up by reading.
#[derive(Debug)]
pub(super) struct Arguments(Vec<Part>);

impl Arguments {
    /// Returns `None` if a value has another type, or `vector` does not occur exactly once.
    pub(super) fn record(arguments: &Bound<'_, PyDict>, vector: &Bound<'_, PyAny>) -> Option<Self> {
        let mut parts = Vec::new();
        let is_recorded = record(arguments, vector, &mut parts);
        let vectors = parts.iter().filter(|part| matches!(part, Part::Vector));
        (is_recorded && vectors.count() == 1).then_some(Self(parts))
    }

    /// Returns what `arguments` has in place of the vector, if all else is the same.
    pub(super) fn vector_in<'py>(
        &self,
        arguments: &Bound<'py, PyDict>,
    ) -> Option<Bound<'py, PyAny>> {
        let mut vector = None;
        let is_same = is_same(arguments, &mut self.0.iter(), &mut vector);
        vector.filter(|_| is_same)
    }
}

fn record(value: &Bound<'_, PyAny>, vector: &Bound<'_, PyAny>, parts: &mut Vec<Part>) -> bool {
    if parts.len() == PARTS_MAX {
        false
    } else if value.is(vector) {
        parts.push(Part::Vector);
        true
    } else if let Ok(tuple) = value.cast_exact::<PyTuple>() {
        parts.push(Part::Sequence {
            length: tuple.len(),
        });
        tuple.iter().all(|item| record(&item, vector, parts))
    } else if let Ok(list) = value.cast_exact::<PyList>() {
        parts.push(Part::Sequence { length: list.len() });
        list.iter().all(|item| record(&item, vector, parts))
    } else if let Ok(dict) = value.cast_exact::<PyDict>() {
        parts.push(Part::Dict { length: dict.len() });
        dict.iter()
            .all(|(key, item)| record(&key, vector, parts) && record(&item, vector, parts))
    } else if is_scalar(value) {
        parts.push(Part::Scalar(value.clone().unbind()));
        true
    } else {
        parts.push(Part::DateOrUuid(value.clone().unbind()));
        is_date_or_uuid(value)
    }
}

fn is_date_or_uuid(value: &Bound<'_, PyAny>) -> bool {
    static TYPES: PyOnceLock<Py<PyTuple>> = PyOnceLock::new();
    let types = TYPES.import(value.py(), "elacsym._values", "DATE_AND_UUID_TYPES");
    types.is_ok_and(|types| types.iter().any(|class| class.is(value.get_type())))
}

fn is_scalar(value: &Bound<'_, PyAny>) -> bool {
    value.is_none()
        || value.is_exact_instance_of::<PyString>()
        || value.is_exact_instance_of::<PyInt>()
        || value.is_exact_instance_of::<PyBool>()
        || value.is_exact_instance_of::<PyFloat>()
}

fn is_same<'py>(
    value: &Bound<'py, PyAny>,
    parts: &mut slice::Iter<'_, Part>,
    vector: &mut Option<Bound<'py, PyAny>>,
) -> bool {
    match parts.next() {
        Some(Part::Scalar(scalar)) => value.is(scalar) || is_equal(value, scalar.bind(value.py())),
        Some(Part::DateOrUuid(object)) => value.is(object),
        Some(Part::Sequence { length }) => match value.cast_exact::<PyTuple>() {
            Ok(tuple) => {
                tuple.len() == *length
                    && tuple
                        .iter_borrowed()
                        .all(|item| is_same(&item, parts, vector))
            }
            Err(_) => value.cast_exact::<PyList>().is_ok_and(|list| {
                list.len() == *length && list.iter().all(|item| is_same(&item, parts, vector))
            }),
        },
        Some(Part::Dict { length }) => value.cast_exact::<PyDict>().is_ok_and(|dict| {
            dict.len() == *length
                && dict.iter().all(|(key, item)| {
                    is_same(&key, parts, vector) && is_same(&item, parts, vector)
                })
        }),
        Some(Part::Vector) => {
            *vector = Some(value.clone());
            true
        }
        None => false,
    }
}

/// Unlike Python, tells `1` from `1.0` and `True`, and `0.0` from `-0.0`.
fn is_equal(value: &Bound<'_, PyAny>, scalar: &Bound<'_, PyAny>) -> bool {
    match (
        value.cast_exact::<PyFloat>(),
        scalar.cast_exact::<PyFloat>(),
    ) {
        (Ok(left), Ok(right)) => left.value().to_bits() == right.value().to_bits(),
        _ => value.get_type().is(scalar.get_type()) && value.eq(scalar).unwrap_or(false),
    }
}
