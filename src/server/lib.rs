//! The Elacsym server: HTTP, gRPC, MCP, the console and the command line, as adapters of the service in `elacsym-api`.

pub mod cli;
#[cfg(feature = "grpc")]
pub mod grpc;
pub mod http;
#[cfg(feature = "mcp")]
mod mcp;
pub mod observability;

use elacsym_api::{access, tenancy};
use elacsym_engine::{
    config, engine, error, filter, fleet, format, node, query, runtime, store, telemetry, types,
    vector,
};
