//! Telemetry of a node: metrics, traces and log lines.
//!
//! Owns: the registry, metric names and buckets, spans and their export, the log subscriber.
//! Must not know: its callers.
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
