//! The Elacsym server: the HTTP API, file import and the command line, on top of `elacsym-engine`.

pub mod access;
pub mod cli;
pub mod files;
pub mod http;
pub mod observability;
pub mod tenancy;

#[doc(hidden)]
pub use elacsym_engine::{
    background, config, db, engine, error, filter, format, index, lsm, manifest, query, rows,
    runtime, segment, store, telemetry, text, types, vector, wal,
};
