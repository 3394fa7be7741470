//! Errors as Python's exceptions, whose classes are in `elacsym._errors`.

use elacsym::http::status_code;
use elacsym_api::wire::status::ErrorReply;
use elacsym_engine::error::Error;
use pyo3::prelude::*;

const MODULE: &str = "elacsym._errors";

/// The exception for an error of the service: the same as for its HTTP response.
pub(super) fn exception(py: Python<'_>, error: &Error) -> PyErr {
    let mut body = serde_json::json!(ErrorReply::new(error, ""));
    // There is no server's log to look up the cause in.
    body["error"] = error.chain().into();
    let arguments = (status_code(error), body.to_string());
    raise(
        py.import(MODULE)
            .and_then(|module| module.call_method1("from_response", arguments)),
    )
}

/// An exception of the package by the name of its class.
pub(super) fn named(py: Python<'_>, class: &str, message: &str) -> PyErr {
    raise(
        py.import(MODULE)
            .and_then(|module| module.call_method1(class, (message,))),
    )
}

fn raise(exception: PyResult<Bound<'_, PyAny>>) -> PyErr {
    exception.map_or_else(|error| error, PyErr::from_value)
}
