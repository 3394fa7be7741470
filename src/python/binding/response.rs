//! The result of a query, which becomes Python objects or Arrow only when it is asked for.

use std::sync::OnceLock;

use elacsym_api::wire::query::body::ResponseFormat;
use elacsym_api::wire::query::reply::encode_summary;
use elacsym_engine::query::reply::{QueryResponse, SubqueryResult};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyList;

use super::errors::exception;
use super::{output, tables};

/// The response of the service, with its format and the time that it took.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) response: QueryResponse,
    pub(super) format: ResponseFormat,
    pub(super) elapsed_us: u64,
}

/// The response to a query request. It can be allocated before the query runs, and filled afterwards.
#[pyclass(frozen, module = "elacsym._native")]
#[derive(Debug, Default)]
pub(super) struct Response(OnceLock<Outcome>);

impl From<Outcome> for Response {
    fn from(outcome: Outcome) -> Self {
        Self(outcome.into())
    }
}

impl Response {
    pub(super) fn fill(&self, outcome: Outcome) {
        self.0.set(outcome).expect("a response is filled once");
    }

    fn outcome(&self) -> &Outcome {
        self.0.get().expect("a call returns only filled responses")
    }

    fn result_at(&self, index: usize) -> Option<&SubqueryResult> {
        self.outcome().response.found.get(index)
    }
}

#[pymethods]
impl Response {
    /// The time that the service took.
    #[getter]
    fn elapsed_us(&self) -> u64 {
        self.outcome().elapsed_us
    }

    /// The rows of one result as instances of `row_class`, with the values of the JSON format; `None` for aggregates.
    fn rows<'py>(
        &self,
        index: usize,
        row_class: &Bound<'py, PyAny>,
    ) -> PyResult<Option<Bound<'py, PyList>>> {
        let Some(SubqueryResult::Rows(rows)) = self.result_at(index) else {
            return Ok(None);
        };
        let outcome = self.outcome();
        output::to_rows(
            rows,
            outcome.format.row_format(&outcome.response),
            row_class,
        )
        .map(Some)
    }

    /// The body of the HTTP response, without the rows.
    fn summary(&self, py: Python<'_>) -> PyResult<Vec<u8>> {
        let outcome = self.outcome();
        encode_summary(
            &outcome.response,
            outcome.format,
            outcome.elapsed_us / 1_000,
        )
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
            .map(|response| response.get().result_at(index));
        let results: Option<Vec<&SubqueryResult>> = results.collect();
        let results =
            results.ok_or_else(|| PyValueError::new_err(format!("there is no result {index}")))?;
        py.detach(|| tables::encode(&results, is_numbered))
            .map_err(|error| exception(py, &error))
    }
}
