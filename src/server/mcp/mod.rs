//! The adapter for the Model Context Protocol: tools over the operations of the service.
//!
//! Owns: the tools, their descriptions, the size of their results. Must not know: the engine, the transport. Read `tools.rs` first.

mod bound;
mod read;
mod server;
mod tools;
mod write;

pub(crate) use server::{ToolServer, server_info};
