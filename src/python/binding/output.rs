//! Rows as Python objects. They are read from their JSON, so each value is the one that a client of the server gets.

use std::fmt;

use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// Turns a JSON list of objects into instances of `class`, whose attributes are the fields.
pub(super) fn to_rows<'py>(json: &[u8], class: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyList>> {
    let py = class.py();
    let rows = Objects(py).deserialize(&mut serde_json::Deserializer::from_slice(json));
    let rows =
        rows.map_err(|error| PyValueError::new_err(format!("cannot convert the rows: {error}")))?;
    let rows = rows.cast_into::<PyList>()?;
    let new_instance = class.getattr(intern!(py, "__new__"))?;
    for (index, fields) in rows.iter().enumerate() {
        let row = new_instance.call1((class,))?;
        row.setattr(intern!(py, "__dict__"), fields)?;
        rows.set_item(index, row)?;
    }
    Ok(rows)
}

/// A reader of any JSON value.
#[derive(Clone, Copy)]
struct Objects<'py>(Python<'py>);

impl<'py> Objects<'py> {
    fn scalar<E: Error>(self, value: impl IntoPyObject<'py>) -> Result<Bound<'py, PyAny>, E> {
        value.into_bound_py_any(self.0).map_err(E::custom)
    }
}

impl<'de, 'py> DeserializeSeed<'de> for Objects<'py> {
    type Value = Bound<'py, PyAny>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de, 'py> Visitor<'de> for Objects<'py> {
    type Value = Bound<'py, PyAny>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(self.0.None().into_bound(self.0))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        self.scalar(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        self.scalar(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        self.scalar(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        self.scalar(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Self::Value, E> {
        // The keys of nearly every row.
        let text = match value {
            "id" => intern!(self.0, "id").clone(),
            "$dist" => intern!(self.0, "$dist").clone(),
            _ => PyString::new(self.0, value),
        };
        Ok(text.into_any())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let list = PyList::empty(self.0);
        while let Some(item) = items.next_element_seed(self)? {
            list.append(item).map_err(Error::custom)?;
        }
        Ok(list.into_any())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let fields = PyDict::new(self.0);
        while let Some((name, value)) = entries.next_entry_seed(self, self)? {
            fields.set_item(name, value).map_err(Error::custom)?;
        }
        Ok(fields.into_any())
    }
}
