//! The Elacsym server: HTTP, the console and the command line, as adapters of the service in `elacsym-api`.

pub mod cli;
pub mod http;
pub mod observability;

#[doc(hidden)]
pub use elacsym_api::{access, files, tenancy};
#[doc(hidden)]
pub use elacsym_engine::{
    background, config, db, engine, error, filter, format, index, lsm, manifest, query, rows,
    runtime, segment, store, telemetry, text, types, vector, wal,
};
