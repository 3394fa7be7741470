//! `elacsym._native`: the service for Python. The package in `package/` gives it the shape of the turbopuffer client.
//!
//! Queries, writes and uploads call the service directly, without JSON text on the way in. All else goes through the HTTP router in
//! this process, so the package offers what the API does. Read `binding/database.rs` first.

mod binding;

use std::ffi::OsString;

use pyo3::prelude::*;

/// Runs the command line, and returns its exit code. `program` starts it once more.
#[pyfunction]
fn main(py: Python<'_>, command_line: Vec<OsString>, program: Vec<OsString>) -> u8 {
    elacsym::cli::set_program(program);
    py.detach(|| elacsym::cli::run_with(command_line))
}

#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    elacsym_engine::runtime::allocator::restore_huge_pages();
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    module.add_function(wrap_pyfunction!(main, module)?)?;
    binding::register(module)
}
