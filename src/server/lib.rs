//! The Elacsym server: HTTP, gRPC, MCP, the console and the command line, as adapters of the service in `elacsym-api`.

pub mod cli;
#[cfg(feature = "grpc")]
pub mod grpc;
pub mod http;
#[cfg(feature = "mcp")]
mod mcp;
pub mod observability;

#[doc(hidden)]
pub use elacsym_api::{access, files, tenancy};
#[doc(hidden)]
pub use elacsym_engine::{
    background, config, db, engine, error, filter, fleet, format, index, lsm, manifest, models,
    query, rows, runtime, segment, store, telemetry, text, types, vector, wal,
};
