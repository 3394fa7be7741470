//! The classes of the extension module. `package/elacsym/_native.pyi` declares them for Python.
//!
//! Owns: the runtime, the GIL, signals, conversions between Python and the service. Must not know: the engine. No thread of the
//! runtime ever calls into Python. Read `database.rs` first, then `session.rs`.

mod allocator;
mod chunks;
mod database;
mod documents;
mod errors;
mod inherited;
mod input;
mod namespace;
mod output;
mod queries;
mod response;
mod server;
mod session;
mod tables;
mod upload;

use pyo3::prelude::*;

pub(crate) fn register(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_class::<chunks::Chunker>()?;
    module.add_class::<database::Database>()?;
    module.add_class::<namespace::Namespace>()?;
    module.add_class::<response::Response>()?;
    module.add_class::<server::Server>()?;
    module.add_class::<session::Cancellation>()?;
    module.add_class::<upload::Upload>()?;
    module.add_function(wrap_pyfunction!(upload::format_of_path, module)?)
}
