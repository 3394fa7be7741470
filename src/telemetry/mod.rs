//! Telemetry of a node: metrics, traces and log lines.
//!
//! Owns: the registry, every metric's name and buckets, spans and their export, the log subscriber. Must not know: who records.
//! Read `metrics.rs` first.

pub mod log;
pub mod metrics;
pub mod otlp;
mod sampler;
mod trace;

#[cfg(test)]
mod tests;

pub use metrics::Metrics;
pub use trace::{Links, Span};
