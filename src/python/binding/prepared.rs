//! The arguments of `Namespace.query`, parsed.
//!
//! A program mostly repeats a query with other vectors, so each thread keeps its last one.

use std::cell::Cell;

use elacsym::types::document::RawValue;
use elacsym::types::limits::VECTOR_DIMS_MAX;
use elacsym_api::wire::query::body::QueryBody;
use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};

use super::arguments::Arguments;
use super::errors::exception;
use super::{input, queries};

thread_local! {
    static LAST_QUERY: Cell<Option<Box<PreparedQuery>>> = const { Cell::new(None) };
}

#[derive(Debug)]
pub(super) struct PreparedQuery {
    pub(super) body: QueryBody,
    /// In seconds.
    pub(super) timeout: Option<f64>,
    /// `None` unless `body` serves for any other vector.
    arguments: Option<Arguments>,
}

impl PreparedQuery {
    pub(super) fn of(arguments: &Bound<'_, PyDict>) -> PyResult<Box<Self>> {
        if let Some(mut query) = LAST_QUERY.take() {
            if query.take_vector_from(arguments) {
                return Ok(query);
            }
            query.keep();
        }
        Self::parse(arguments).map(Box::new)
    }

    /// Keeps the query for the next call of this thread, if that can use it.
    pub(super) fn keep(self: Box<Self>) {
        if self.arguments.is_some() {
            LAST_QUERY.set(Some(self));
        }
    }

    /// Returns whether `arguments` are this query with a valid vector, which then replaces the last one.
    fn take_vector_from(&mut self, arguments: &Bound<'_, PyDict>) -> bool {
        let vector = self
            .arguments
            .as_ref()
            .and_then(|last| last.vector_in(arguments));
        let (Some(vector), Some(RawValue::Numbers { values, integers })) =
            (vector, queries::vector_of(&mut self.body))
        else {
            return false;
        };
        *integers = false;
        input::read_floats(&vector, VECTOR_DIMS_MAX, values)
    }

    #[cold]
    fn parse(arguments: &Bound<'_, PyDict>) -> PyResult<Self> {
        let (fields, timeout) = split_options(arguments.clone())?;
        let record =
            vector_argument(&fields).and_then(|vector| Arguments::record(arguments, &vector));
        let (py, mut fields) = (fields.py(), input::to_fields(&fields)?);
        let (body, arguments) = match queries::parse_apart_from_vector(&mut fields) {
            Some(body) => (body, record),
            None => (
                queries::parse_whole(&fields).map_err(|error| exception(py, &error))?,
                None,
            ),
        };
        Ok(Self {
            body,
            timeout,
            arguments,
        })
    }
}

/// The last item of a `rank_by` like `("vector", "ANN", numbers)`.
fn vector_argument<'py>(fields: &Bound<'py, PyDict>) -> Option<Bound<'py, PyAny>> {
    let rank_by = fields.get_item(intern!(fields.py(), "rank_by")).ok()??;
    let is_built_in =
        rank_by.is_exact_instance_of::<PyTuple>() || rank_by.is_exact_instance_of::<PyList>();
    is_built_in.then(|| rank_by.get_item(2).ok())?
}

/// Separates the fields of the request, with those of `extra_body`, from the timeout.
fn split_options(arguments: Bound<'_, PyDict>) -> PyResult<(Bound<'_, PyDict>, Option<f64>)> {
    let py = arguments.py();
    if !arguments.contains(intern!(py, "timeout"))?
        && !arguments.contains(intern!(py, "extra_body"))?
    {
        return Ok((arguments, None));
    }
    let fields = arguments.copy()?;
    let timeout = fields.call_method1("pop", ("timeout", py.None()))?;
    let extra_body = fields.call_method1("pop", ("extra_body", py.None()))?;
    if extra_body.is_truthy()? {
        fields.update(extra_body.cast()?)?;
    }
    let timeout = timeout.extract().map_err(|_| {
        PyTypeError::new_err(format!(
            "`timeout`: expected seconds or None, found {timeout:?}"
        ))
    })?;
    Ok((fields, timeout))
}
