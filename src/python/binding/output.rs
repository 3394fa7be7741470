//! Rows as Python objects. Attributes and distances are read from their JSON, so each value is the one that a client of the server gets.

use std::fmt;

use elacsym_api::wire::query::distance::DistView;
use elacsym_api::wire::query::views::{RowFormat, RowView};
use elacsym_engine::query::reply::Row;
use elacsym_engine::types::DocId;
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString, PyTuple};
use serde::Serialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// Makes instances of a Python class without running its `__init__`.
#[derive(Debug)]
pub(super) struct Instances {
    new: Py<PyAny>,
    arguments: Py<PyTuple>,
}

impl Instances {
    pub(super) fn of(class: &Bound<'_, PyAny>) -> PyResult<Self> {
        let py = class.py();
        Ok(Self {
            new: class.getattr(intern!(py, "__new__"))?.unbind(),
            arguments: PyTuple::new(py, [class])?.unbind(),
        })
    }

    pub(super) fn create<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.new.bind(py).call1(self.arguments.bind(py))
    }
}

/// Turns rows into instances of `class`, whose attributes are the fields.
pub(super) fn to_rows<'py>(
    rows: &[Row],
    format: RowFormat<'_>,
    class: &Bound<'py, PyAny>,
) -> PyResult<Bound<'py, PyList>> {
    let (py, instances) = (class.py(), Instances::of(class)?);
    let (mut objects, mut json) = (Vec::with_capacity(rows.len()), Vec::new());
    for row in rows {
        let object = instances.create(py)?;
        if row.attributes.is_empty() && row.computed.is_empty() && row.explained.is_empty() {
            set_id_and_distance(&object, row, &mut json)?;
        } else {
            write_json(&RowView { row, format }, &mut json)?;
            let fields = Objects(py).deserialize(&mut serde_json::Deserializer::from_slice(&json));
            object.setattr(intern!(py, "__dict__"), fields.map_err(conversion_error)?)?;
        }
        objects.push(object);
    }
    PyList::new(py, objects)
}

/// Fills a row that has nothing else, as in most vector queries. Python then makes no `dict` for it.
fn set_id_and_distance(object: &Bound<'_, PyAny>, row: &Row, json: &mut Vec<u8>) -> PyResult<()> {
    let (py, id_name) = (object.py(), intern!(object.py(), "id"));
    match &row.id {
        DocId::Uint(id) => object.setattr(id_name, id)?,
        DocId::Uuid(id) => object.setattr(id_name, id.as_hyphenated().to_string())?,
        DocId::String(id) => object.setattr(id_name, &**id)?,
    }
    let Some(dist) = row.dist else {
        return Ok(());
    };
    write_json(&DistView(dist), json)?;
    // JSON has `null` for what is not finite.
    object.setattr(
        intern!(py, "$dist"),
        fast_float2::parse::<f64, _>(json).ok(),
    )
}

fn write_json(value: &impl Serialize, json: &mut Vec<u8>) -> PyResult<()> {
    json.clear();
    serde_json::to_writer(json, value).map_err(conversion_error)
}

fn conversion_error(error: serde_json::Error) -> PyErr {
    PyValueError::new_err(format!("cannot convert a row: {error}"))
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
