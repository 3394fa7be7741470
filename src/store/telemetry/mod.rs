//! Telemetry of a node: metrics and traces.
//!
//! Owns: the registry, metric names and buckets, spans and their sampling.
//! Must not know: its callers, where spans and log lines go.
//! Read `metrics.rs` first.

pub mod metrics;
mod sampler;
mod trace;

#[cfg(test)]
mod tests;

pub use metrics::Metrics;
pub use trace::{Links, Span, install_tracer};
