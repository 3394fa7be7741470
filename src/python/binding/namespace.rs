//! `Namespace.query` as a native method. A warm query is so short that frames of Python around it would count.

use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyTuple};

use super::database::{Database, parse_query, run_query};
use super::output::Instances;
use super::response::Response;

/// The base of the package's `Namespace`, which adds the other calls.
#[pyclass(frozen, subclass, module = "elacsym._native")]
#[derive(Debug)]
pub(super) struct Namespace {
    #[pyo3(get, name = "_native")]
    database: Py<Database>,
    /// The name of the namespace.
    #[pyo3(get)]
    id: String,
}

#[pymethods]
impl Namespace {
    #[new]
    fn new(database: Py<Database>, id: String) -> Self {
        Self { database, id }
    }

    /// For `copy.copy`.
    fn __getnewargs__(&self) -> (&Py<Database>, &str) {
        (&self.database, &self.id)
    }

    /// Searches by vector or text, filters, sorts or aggregates.
    // With any other signature, PyO3 copies the keywords.
    #[pyo3(
        signature = (*positional, **fields),
        text_signature = "($self, *, timeout=None, extra_body=None, **fields)"
    )]
    fn query<'py>(
        &self,
        positional: &Bound<'py, PyTuple>,
        fields: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        static RESPONSES: PyOnceLock<Instances> = PyOnceLock::new();
        let py = positional.py();
        if !positional.is_empty() {
            return Err(PyTypeError::new_err(
                "`query` takes only keyword arguments, as in query(rank_by=..., limit=10)",
            ));
        }
        let session = self.database.get().session(py)?;
        let (fields, timeout) =
            split_options(fields.map_or_else(|| PyDict::new(py), Bound::clone))?;
        let mut body = parse_query(&fields)?;
        // Before the search, which evicts Python's allocator from the processor's caches.
        let responses = RESPONSES.get_or_try_init(py, || {
            Instances::of(&py.import("elacsym.results")?.getattr("QueryResponse")?)
        })?;
        let (result, response) = (responses.create(py)?, Bound::new(py, Response::default())?);
        result.setattr(intern!(py, "_response"), &response)?;
        let work = run_query(session.caller(), &self.id, &mut body);
        response.get().fill(session.run(py, timeout, work)?);
        Ok(result)
    }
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
