//! The result of a query, which becomes Python objects or Arrow only when it is asked for.

use elacsym::query::reply::{QueryResponse, Row, SubqueryResult};
use elacsym_api::wire::query::body::ResponseFormat;
use elacsym_api::wire::query::reply::encode_summary;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyList;

use super::errors::exception;
use super::{output, tables};

/// The response to a query request.
#[pyclass(frozen, module = "elacsym._native")]
#[derive(Debug)]
pub(super) struct Response {
    response: QueryResponse,
    format: ResponseFormat,
    /// The time that the service took.
    #[pyo3(get)]
    elapsed_us: u64,
}

impl Response {
    pub(super) fn new(response: QueryResponse, format: ResponseFormat, elapsed_us: u64) -> Self {
        Self {
            response,
            format,
            elapsed_us,
        }
    }

    fn rows_at(&self, index: usize) -> Option<&[Row]> {
        match self.response.found.get(index)? {
            SubqueryResult::Rows(rows) => Some(rows),
            _ => None,
        }
    }
}

#[pymethods]
impl Response {
    /// The rows of one result as instances of `row_class`, with the values of the JSON format; `None` for aggregates.
    fn rows<'py>(
        &self,
        index: usize,
        row_class: &Bound<'py, PyAny>,
    ) -> PyResult<Option<Bound<'py, PyList>>> {
        let Some(rows) = self.rows_at(index) else {
            return Ok(None);
        };
        output::to_rows(rows, self.format.row_format(&self.response), row_class).map(Some)
    }

    /// The body of the HTTP response, without the rows.
    fn summary(&self, py: Python<'_>) -> PyResult<Vec<u8>> {
        encode_summary(&self.response, self.format, self.elapsed_us / 1_000)
            .map_err(|error| exception(py, &error))
    }

    /// Encodes one result of each response as a table in Arrow's stream format. With `is_numbered`, `$query` says whose each row is.
    #[staticmethod]
    fn to_arrow(
        py: Python<'_>,
        responses: Vec<Py<Self>>,
        index: usize,
        is_numbered: bool,
    ) -> PyResult<Vec<u8>> {
        let results = responses
            .iter()
            .map(|response| response.get().response.found.get(index));
        let results: Option<Vec<&SubqueryResult>> = results.collect();
        let results =
            results.ok_or_else(|| PyValueError::new_err(format!("there is no result {index}")))?;
        py.detach(|| tables::encode(&results, is_numbered))
            .map_err(|error| exception(py, &error))
    }
}
