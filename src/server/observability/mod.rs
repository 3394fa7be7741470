//! Process-wide outputs of the server: log lines and exported traces.
//!
//! Owns: the log subscriber and the OTLP exporter. Must not know: what is logged or traced. Read `log.rs` first.

pub mod log;
#[cfg(feature = "grpc")]
pub mod otlp;
